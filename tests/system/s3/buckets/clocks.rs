//! Tests restores on a node whose clock jumps. libfaketime changes the clock of the node's process only.

use std::fs;
use std::time::{Duration, SystemTime};

use super::calls::moment;
use crate::cluster::clock_jumps::with_clock;
use crate::s3::store::Store;
use support::binary::{has_program, write};
use support::s3::Request;

const DAY: Duration = Duration::from_hours(24);

/// Regression test: a clock that was behind for seconds blocked all restores, also those of the next day.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_each_time_of_a_sole_node_is_restored_after_its_clock_has_jumped_both_ways() {
    if !has_program("faketime") {
        return support::skip("faketime, for a clock that jumps");
    }
    let mut store = Store::found(1, "1");
    let root = store.fleet.root.clone();
    write(&root, "clock", b"+0");
    store.fleet.kill(1);
    store.fleet.start_with(1, |command| _ = with_clock(command, &root));
    store.fleet.all_ready();
    store.done(1, "PUT /data", b"");
    let mut states = Vec::new();
    for (number, days) in [0_i32, 400, 0, -30, 0].into_iter().enumerate() {
        write(&root, "clock.new", format!("{days:+}d").as_bytes());
        fs::rename(root.join("clock.new"), root.join("clock")).expect("renamed");
        let error = DAY * days.unsigned_abs();
        let content = format!("version {number}");
        // The node takes this signature once it has the new time.
        store.fleet.wait("the put succeeds", |_| {
            let time = if days < 0 { SystemTime::now() - error } else { SystemTime::now() + error };
            Request { time, ..store.request(1, "PUT /data/key") }.send(content.as_bytes()).status == 200
        });
        // A change between two jumps is placed no more exactly than a commit lasts.
        moment();
        states.push((moment(), content));
        moment();
    }
    for (number, (at, content)) in states.into_iter().enumerate() {
        store.told(1, &format!("bucket restore data --at {at} --as copy-{number}"));
        assert_eq!(store.done(1, &format!("GET /copy-{number}/key"), b"").text(), content, "{at}");
    }
}
