//! A node whose port cannot be reached, while its own connections work.

use std::fs;

use crate::access::fleet::{NODES, replicate, start, tls};
use support::binary::content;
use support::wait::until;

/// The leader kept leading, and the other two nodes could not register anything. All three were shown as healthy.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_all_nodes_write_over_tls_while_the_relay_of_their_leader_is_stopped() {
    let (fleet, recording) = start(&tls("require"));
    replicate(&fleet, "before", &content(0, 200_000), &[]);
    let status = |node| fleet.told(node, &["status"]);
    until("the level has risen", || {
        (1..=NODES).map(status).all(|status| status["level"]["level"] == status["level"]["supported"])
    });
    let groups = status(1)["groups"].as_array().expect("a list").clone();
    let leader = groups.iter().find(|group| group["group"] == 1).and_then(|group| group["leader"].as_u64());
    let leader = leader.expect("the shard has a leader");
    recording.stop(Some(fleet.listen[usize::try_from(leader).expect("few") - 1]));
    for node in 1..=NODES {
        let path = format!("from-{node}");
        fs::write(fleet.segments(node).join(&path), content(node, 200_000)).expect("written");
        let report = fleet.told(node, &["register", "--durability", "all", "--timeout", "60", &path]);
        assert_eq!(report["reached"], true, "node {node}: {report}");
    }
    let other = leader % NODES + 1;
    let is_told =
        || status(other).to_string().contains(&format!("node {other} cannot dial node {leader} at 127."));
    until("the direction is a problem", is_told);
    recording.stop(None);
    until("the problem has ended", || !is_told());
}
