//! Files that the engine of an embedded node changes.

use std::fs::{self, File};
use std::time::{Duration, SystemTime};

use ringway::status::{Problem, ProblemKind};
use ringway::{Batch, ShardId};

use super::{found, read, start};
use crate::cluster::fleet::Fleet;
use support::binary::{content, write};
use support::wait::until;

/// `ringway node` would replace the file, because it has no engine that could register it next. The report comes with
/// the node's first look at its files, after a minute.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_file_that_the_engine_has_changed_stays() {
    let fleet = Fleet::temporary(2);
    let mut nodes = found(&fleet);
    write(&fleet.segments(1), "table", &content(1, 100_000));
    let shard = nodes[0].shard(ShardId(0)).expect("there");
    shard.commit(Batch::new().register("table")).wait().expect("both have it");
    fleet.at_rest();
    drop(nodes.remove(1));
    write(&fleet.segments(2), "table", b"the next version");
    // The engine gets five minutes to register a change, counted from the file's time.
    let changed = File::open(fleet.segments(2).join("table")).expect("there");
    changed.set_modified(SystemTime::now() - Duration::from_secs(3600)).expect("the test owns it");
    let node = start(&fleet, 2);
    until("the node reports the file", || {
        let is_reported = |problem: &Problem| {
            problem.kind == ProblemKind::FileChanged && problem.path.as_deref() == Some("table")
        };
        node.engine().problems().iter().any(is_reported)
    });
    fleet.at_rest();
    assert_eq!(read(&node, "table"), content(1, 100_000));
    assert_eq!(fs::read(fleet.segments(2).join("table")).expect("there"), b"the next version");
}
