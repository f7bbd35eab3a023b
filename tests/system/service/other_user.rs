//! Tests files that the node may read, but not link: another user owns them.

use std::fs;
use std::os::unix::fs::chown;
use std::process::Command;

use super::pair::{replicate, silent};
use crate::cluster::fleet::Fleet;
use crate::processes::has_segment;
use support::binary::{chmod, content, errors, files, overwrite};
use support::wait::until;
use support::without::without_capability;

/// Size that is read with direct I/O, and is no multiple of a block.
const BYTES: usize = (1 << 20) + 777;
const NOBODY: u32 = 65534;

/// Returns the program without CAP_CHOWN, CAP_DAC_OVERRIDE and CAP_FOWNER. Root is then a user like any other.
fn unprivileged() -> Command {
    let mut command = silent();
    [0, 1, 3].into_iter().for_each(|capability| without_capability(&mut command, capability));
    command
}

/// Starts two nodes, and replicates files of another user. File `n` has `content(n, BYTES)`.
fn replicated(count: u64) -> Option<Fleet> {
    let mut pair = Fleet::temporary(2);
    let probe = tempfile::NamedTempFile::new_in(&pair.root).expect("a file");
    let are_links_protected = fs::read("/proc/sys/fs/protected_hardlinks").is_ok_and(|value| value == b"1\n");
    if !are_links_protected || chown(probe.path(), Some(NOBODY), None).is_err() {
        support::skip("root and fs.protected_hardlinks, for a file of another user");
        return None;
    }
    pair.start_by(1, &mut unprivileged());
    pair.start_by(2, &mut silent());
    pair.all_ready();
    for number in 0..count {
        let (path, bytes) = (pair.segments(1).join(number.to_string()), content(number, BYTES));
        fs::write(&path, &bytes).expect("written");
        chmod(&path, 0o644);
        chown(&path, Some(NOBODY), Some(NOBODY)).expect("this is root");
        replicate(&pair, &number.to_string(), &bytes);
    }
    assert_eq!(pair.told(1, &["status"])["shards"][0]["links"], false);
    Some(pair)
}

/// Regression test: the node held the file open for direct I/O, and read it as a buffered one. The read of its end
/// failed, so no replica got it. A backup failed if the engine had removed the file's name.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_file_of_another_user_is_replicated_scrubbed_and_backed_up_also_without_its_name() {
    let Some(pair) = replicated(2) else { return };
    fs::remove_file(pair.segments(1).join("1")).expect("it was there");
    pair.told(1, &["scrub"]);
    let backups = pair.root.join("backups");
    pair.told(1, &["backup", "create", backups.to_str().expect("utf-8")]);
    let stored = files(&backups);
    assert!((0..2).all(|number| stored.values().any(|bytes| *bytes == content(number, BYTES))));
    assert_eq!(pair.told(1, &["status"])["shards"][0]["bytes_fetched"], 0, "no file counted as damaged");
}

#[test]
fn a_file_of_another_user_is_served_after_a_restart_and_repaired_beside_its_name() {
    let Some(mut pair) = replicated(1) else { return };
    let bytes = content(0, BYTES);
    pair.stop(1);
    pair.stop(2);
    fs::remove_file(pair.segments(2).join("0")).expect("it was there");
    pair.start_by(1, &mut unprivileged());
    pair.start_by(2, &mut silent());
    until("node 2 has the file", || has_segment(&pair.root, 2, "0", &bytes));
    pair.all_ready();
    overwrite(&pair.segments(1).join("0"), BYTES as u64 - 3, b"rot");
    let scrubbed = pair.run_json(1, &["scrub"]);
    let told = String::from_utf8_lossy(&scrubbed.stdout);
    assert!(told.contains(r#""path":"0""#), "{told}{}", errors(&scrubbed));
    until("the node has the registered content again", || pair.run_json(1, &["fetch", "0"]).stdout == bytes);
}
