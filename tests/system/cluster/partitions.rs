//! Runs each node in its own network namespace and cuts their links under load, in both directions and in one.

use std::thread;
use std::time::Duration;

use crate::cluster::fleet::Fleet;
use crate::cluster::space::Net;
use crate::cluster::writers::Writers;
use support::binary::{content, write};
use support::wait::PATIENCE;

/// Prepares three nodes, each in a network namespace. Returns nothing if the machine does not allow that.
pub fn in_namespaces() -> Option<(Net, Fleet)> {
    let skip = |why| support::skip(format!("network namespaces with veth links and a bridge ({why})"));
    let (net, spaces) = Net::new(3).map_err(skip).ok()?;
    let at = net.addresses();
    Some((net, Fleet::known_as(&at, &at, spaces)))
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_leader_cut_off_refuses_writes_while_the_others_go_on_and_catches_up_when_it_is_back() {
    let Some((net, mut fleet)) = in_namespaces() else { return };
    fleet.found();
    let leader = fleet.wait_leader();
    let writers = Writers::at(fleet.others(leader), &fleet.asked());
    writers.wait_for(3, fleet.others(leader));
    net.cut(leader);
    writers.wait_for(3, fleet.others(leader));
    fleet.wait_other_leader(leader);
    fleet.wait("it knows that it is alone", |fleet| {
        let is_led = fleet.group(leader).expect("it answers")["leader"].is_u64();
        !is_led && !fleet.is_ready(leader)
    });
    write(&fleet.segments(leader), "cut-off", &content(1, 5000));
    let refused = fleet.register(leader, "cut-off", Duration::from_secs(1)).expect_err("it is alone");
    assert_eq!(refused.status, 503);
    assert!(refused.says_what_to_do(), "{}", refused.why);
    net.heal(leader);
    fleet.wait("it follows", |fleet| fleet.group(leader).is_some_and(|group| group["role"] == "follower"));
    fleet.register(leader, "cut-off", PATIENCE).expect("asking again is safe");
    writers.end();
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_leader_that_no_longer_hears_or_is_no_longer_heard_is_followed_by_another() {
    let Some((net, mut fleet)) = in_namespaces() else { return };
    fleet.found();
    for is_heard in [false, true] {
        let leader = fleet.wait_leader();
        let writers = Writers::at(fleet.others(leader), &fleet.asked());
        writers.wait_for(3, fleet.others(leader));
        let way = |other| if is_heard { (other, leader) } else { (leader, other) };
        fleet.others(leader).map(way).for_each(|(from, to)| net.lose(from, to));
        writers.wait_for(3, fleet.others(leader));
        fleet.wait_other_leader(leader);
        fleet.others(leader).map(way).for_each(|(from, to)| net.lose_no_more(from, to));
        writers.end();
    }
}

/// Without protection this node would be a candidate forever, and each of its terms would cost the others their leader.
/// The third node reaches both, and takes the lead once.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_follower_that_hears_nothing_of_its_leader_gets_one_that_it_hears() {
    let Some((net, mut fleet)) = in_namespaces() else { return };
    fleet.found();
    let leader = fleet.wait_leader();
    let deaf = leader % 3 + 1;
    let writers = Writers::at(fleet.others(deaf), &fleet.asked());
    writers.wait_for(3, fleet.others(deaf));
    let term = || fleet.group(leader).expect("it answers")["term"].as_u64().expect("a number");
    let before = term();
    net.lose(leader, deaf);
    write(&fleet.segments(deaf), "deaf", &content(1, 5000));
    fleet.register(deaf, "deaf", PATIENCE).expect("the third node takes the lead");
    thread::sleep(Duration::from_secs(3));
    writers.wait_for(3, fleet.others(deaf));
    // The term may rise a little, because a busy machine can miss a heartbeat. It must not rise with every election
    // timeout of the deaf node.
    assert!(term() < before + 4, "from {before} to {}", term());
    net.lose_no_more(leader, deaf);
    writers.end();
}
