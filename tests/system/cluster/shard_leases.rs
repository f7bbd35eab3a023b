//! Test of the commands for the lease of one shard, with real processes.

use std::time::Duration;

use crate::cluster::fleet::Fleet;
use support::binary::{errors, json, write};

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_lease_of_one_shard_is_switched_on_handed_over_shown_and_switched_off() {
    let fleet = Fleet::founded(3);
    let run = |line: &str| fleet.run(1, &line.split(' ').collect::<Vec<_>>());
    let writes = |node: u64, path: &str| {
        write(&fleet.segments(node), path, b"row");
        fleet.register(node, path, Duration::from_secs(5)).is_ok()
    };
    let unknown = run("cluster lease writer --mode manual --shard 7");
    assert!(errors(&unknown).contains("there is no shard 7"), "{}", errors(&unknown));
    fleet.retry_line(1, "cluster lease writer --mode manual --shard 0 --silence 9000");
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
    fleet.retry_line(1, "cluster lease writer --mode off --shard 0");
    fleet.wait("every node writes", |_| writes(2, "second"));
}
