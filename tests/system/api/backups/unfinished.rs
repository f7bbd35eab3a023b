//! Restores into a cluster that has gone on meanwhile.

use ringway::TailOptions;
use ringway::admin::backup::{BackupError, BackupOptions, GapKind, RestoreOptions};

use super::{back_up, cluster_with, open, partly, scratch};
use support::wait::PATIENCE;

/// A scheduled backup saved a half-restored cluster. The repeated restore took that backup, and succeeded.
#[test]
fn a_backup_of_a_half_restored_cluster_is_not_taken_for_the_one_to_restore() {
    let dir = scratch();
    let whole = back_up(dir.path(), cluster_with(&["a", "b"]).engine(1), &BackupOptions::default()).backup;
    let new = cluster_with(&[]);
    open(dir.path()).restore(new.engine(1), &RestoreOptions::default().paths(["a"])).expect("a part");
    back_up(dir.path(), new.engine(1), &BackupOptions::default());
    let repeated = open(dir.path()).restore(new.engine(1), &RestoreOptions::default());
    assert!(matches!(&repeated, Err(BackupError::Request { why }) if why.contains(&whole)), "{repeated:?}");
    let named = open(dir.path()).restore(new.engine(1), &RestoreOptions::default().backup(whole));
    assert_eq!(named.expect("all of it").files, 2);
}

/// A restore registered an old log under the path of a growing file, which ended every copy of that file.
#[test]
fn a_restore_leaves_a_growing_file_alone() {
    let dir = scratch();
    back_up(dir.path(), cluster_with(&["a", "wal"]).engine(1), &BackupOptions::default());
    let new = cluster_with(&[]);
    let _tail = new.shard(1).open_tail("wal", TailOptions::default().within(PATIENCE)).wait().expect("open");
    let report = partly(open(dir.path()).restore(new.engine(1), &RestoreOptions::default()));
    let [gap] = &report.failed[..] else { panic!("{report:?}") };
    assert_eq!((report.files, gap.kind, gap.path.as_deref()), (1, GapKind::Occupied, Some("wal")));
    assert!(gap.why.contains("growing file"), "{}", gap.why);
}
