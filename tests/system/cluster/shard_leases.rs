//! Test of the commands for the lease of one shard, with real processes.

use std::time::Duration;

use crate::cluster::fleet::{Fleet, loopback};
use crate::processes::Place;
use support::binary::{errors, json, write};

#[test]
#[ignore = "CI tier"]
fn slow_the_lease_of_one_shard_is_switched_on_handed_over_shown_and_switched_off() {
    let place = Place::new();
    let mut fleet = Fleet::new(&place.root, &loopback(3));
    fleet.found();
    let run = |line: &str| fleet.run(1, &line.split(' ').collect::<Vec<_>>());
    let succeeds = |line: &str| fleet.wait(line, |_| run(line).status.success());
    let writes = |node: u64, path: &str| {
        write(&fleet.segments(node), path, b"row");
        fleet.register(node, path, Duration::from_secs(5)).is_ok()
    };
    let unknown = run("cluster lease writer --mode manual --shard 7");
    assert!(errors(&unknown).contains("there is no shard 7"), "{}", errors(&unknown));
    succeeds("cluster lease writer --mode manual --shard 0 --silence 9000");
    fleet.wait("node 3 writes", |_| {
        run("cluster hand-over writer --shard 0 --to 3").status.success() && writes(3, "first")
    });
    assert!(!writes(2, "second"));
    fleet.wait("the table names the writer", |_| {
        String::from_utf8_lossy(&run("cluster").stdout).contains("writer of shard 0: node 3 (manual)")
    });
    let report = json(&run("cluster -o json"));
    let lease = &report["shard_leases"][0];
    assert_eq!((&lease["has_own_rule"], &lease["silence_millis"]), (&true.into(), &9000.into()));
    assert_eq!(report["leases"][0]["mode"], "off");
    succeeds("cluster lease writer --mode off --shard 0");
    fleet.wait("every node writes", |_| writes(2, "second"));
}
