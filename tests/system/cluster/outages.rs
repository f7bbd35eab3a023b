//! Tests nodes that stop, die, freeze and return while the other nodes accept writes.

use std::thread;
use std::time::{Duration, Instant};

use crate::cluster::asked::says_what_to_do;
use crate::cluster::fleet::Fleet;
use crate::cluster::writers::{Writers, verified};
use crate::processes::segments_of;
use support::binary::{content, errors, exited, write};
use support::wait::PATIENCE;

/// Restarts one node after the other. Each stops cleanly at SIGTERM, and the others accept registrations without it. It
/// has to be ready again before the next one stops.
fn restart_one_by_one(nodes: u8) {
    let mut fleet = Fleet::founded(nodes);
    let writers = Writers::start(&fleet.asked());
    for number in fleet.numbers() {
        writers.wait_for(3, fleet.numbers());
        fleet.stop(number);
        writers.wait_for(3, fleet.others(number));
        fleet.start(number);
        fleet.wait("it is ready again", |fleet| fleet.is_ready(number));
    }
    writers.wait_for(3, fleet.numbers());
    writers.end();
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_three_nodes_restarted_one_by_one_under_load_lose_no_registration() {
    restart_one_by_one(3);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_five_nodes_restarted_one_by_one_under_load_lose_no_registration() {
    restart_one_by_one(5);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_leader_killed_under_load_is_followed_by_another_and_nothing_acknowledged_is_lost() {
    let mut fleet = Fleet::founded(3);
    for _ in 0..3 {
        let leader = fleet.wait_leader();
        let writers = Writers::at(fleet.others(leader), &fleet.asked());
        writers.wait_for(3, fleet.others(leader));
        fleet.kill(leader);
        writers.wait_for(3, fleet.others(leader));
        fleet.wait_other_leader(leader);
        fleet.start(leader);
        fleet.wait("it is ready again", |fleet| fleet.is_ready(leader));
        writers.end();
    }
}

/// When a frozen leader continues, it still considers itself the leader, and requests are waiting in its sockets.
#[test]
fn a_leader_frozen_for_three_seconds_is_followed_by_another_and_steps_down() {
    let fleet = Fleet::founded(3);
    let writers = Writers::start(&fleet.asked());
    writers.wait_for(3, fleet.numbers());
    let leader = fleet.wait_leader();
    let since = Instant::now();
    fleet.signal(leader, libc::SIGSTOP);
    writers.wait_for(3, fleet.others(leader));
    thread::sleep(Duration::from_secs(3).saturating_sub(since.elapsed()));
    fleet.signal(leader, libc::SIGCONT);
    fleet.wait("it follows", |fleet| fleet.group(leader).is_some_and(|group| group["role"] == "follower"));
    writers.wait_for(3, fleet.numbers());
    writers.end();
}

/// Time for which the test's registrations may wait for a leader.
const SHORT: Duration = Duration::from_secs(1);

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_without_a_quorum_a_registration_is_refused_in_time_and_writes_resume_when_one_returns() {
    let mut fleet = Fleet::founded(3);
    let leader = fleet.wait_leader();
    let (second, third) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    for (round, (one, gone)) in [(leader, [second, third]), (second, [leader, third])].into_iter().enumerate()
    {
        fleet.at_rest();
        let segments = fleet.segments(one);
        gone.iter().for_each(|number| fleet.kill(*number));
        for name in ["by-http", "by-command", "in-between"] {
            write(&segments, &format!("{name}-{round}"), &content(round as u64 + 1, 5000));
        }
        let refused =
            fleet.register(one, &format!("by-http-{round}"), SHORT).expect_err("nobody can commit it");

        assert_eq!(refused.status, 503);
        assert!(refused.says_what_to_do(), "{}", refused.why);
        let output = fleet.register_by_command(one, &format!("by-command-{round}"), 1);
        exited(&output, 6);
        assert!(says_what_to_do(&errors(&output)), "{}", errors(&output));
        fleet.wait("it says what is missing", |fleet| {
            let status = fleet.status(one).expect("reading goes on");
            status["ready"] == false && status["not_ready"][0] == "shard 0 has no leader"
        });
        // This request waits until there is a quorum. It is not repeated.
        let asked = fleet.asked();
        let waiting = thread::spawn(move || asked.register(one, &format!("in-between-{round}"), PATIENCE));
        fleet.start(gone[0]);
        waiting.join().expect("it ends well").expect("two are a quorum");
        fleet.start(gone[1]);
        for name in ["by-http", "by-command"] {
            fleet.register(one, &format!("{name}-{round}"), PATIENCE).expect("asking again is safe");
        }
    }
    fleet.at_rest();
    for number in fleet.numbers() {
        assert_eq!(segments_of(&fleet.root, number, 1).len(), 6);
    }
    verified(&fleet.root);
}
