//! Objects that come back from a backup or from the trash are objects again.

use std::collections::BTreeSet;
use std::fs;

use ringway::admin::backup::{BackupError, BackupOptions, Backups, GapKind, RestoreOptions};
use ringway::admin::duties::{LeaseKind, LeaseMode, LeaseRule};
use ringway::admin::trash::{TrashRules, TrashSelection};
use ringway::testing::TestCluster;
use ringway::{Batch, ChangeError, NodeId, Shard, ShardId};

use support::binary::{content, files, flip_bit};
use support::wait::{PATIENCE, until, until_some};

const OBJECTS: [(&str, usize); 3] = [("d/empty", 0), ("d/large", 4_200_000), ("d/e/small", 900)];

/// Returns the time and the labels of each object.
fn described(shard: &Shard) -> Vec<(u64, Vec<(String, String)>)> {
    let describe = |(path, bytes): (&str, usize)| {
        let object = shard.get(path).wait().expect("it exists");
        assert!(object.read(..).wait().expect("read") == content(1, bytes));
        assert_eq!(object.info().origin, NodeId(0), "{path} is no engine's file");
        (object.info().sealed_at.0, object.info().labels.clone())
    };
    OBJECTS.map(describe).to_vec()
}

fn delete_all(shard: &Shard) {
    shard
        .commit(OBJECTS.iter().fold(Batch::new(), |all, (path, _)| all.delete(*path)))
        .wait()
        .expect("deleted");
    until("the deletion frees all", || files(shard.directory()).is_empty());
}

/// Regression test: restored objects were files of the engine, which a deletion leaves alone, and had new times.
#[test]
fn objects_return_with_their_labels_and_times_and_a_deletion_frees_them() {
    let mut rules = TrashRules::default();
    rules.free_percent = 0;
    let (cluster, dir) =
        (TestCluster::with(1, |builder| builder.trash(rules)), tempfile::tempdir().expect("made"));
    let shard = cluster.shard(1).within(PATIENCE);
    let put =
        |all: Batch, (path, bytes): &(&str, usize)| all.put(*path, content(1, *bytes)).label("of", *path);
    shard.commit(OBJECTS.iter().fold(Batch::new(), put)).wait().expect("committed");
    let before = described(&shard);
    Backups::create(dir.path(), cluster.engine(1), &BackupOptions::default()).expect("backed up");
    delete_all(&shard);

    let restored = cluster.engine(1).admin().restore_trashed(ShardId(0), &TrashSelection::default());
    assert_eq!(restored.expect("restored").restored, 3);
    assert_eq!(described(&shard), before);
    delete_all(&shard);

    for _repetition in 0..2 {
        let restored =
            Backups::open(dir.path()).expect("there").restore(cluster.engine(1), &RestoreOptions::default());
        assert_eq!(restored.expect("restored").files, 3);
        assert_eq!(described(&shard), before);
    }
    delete_all(&shard);
}

#[test]
fn a_restore_names_damaged_objects_and_newer_ones_and_brings_all_others() {
    let cluster = TestCluster::new(1);
    let dir = tempfile::tempdir().expect("made");
    let shard = cluster.shard(1).within(PATIENCE);
    let sizes = [("cut", 900), ("file/below", 901), ("newer", 902), ("rotten", 40_000), ("whole", 903)];
    let put = sizes.iter().fold(Batch::new(), |all, (path, bytes)| all.put(*path, content(1, *bytes)));
    shard.commit(put).wait().expect("committed");
    Backups::create(dir.path(), cluster.engine(1), &BackupOptions::default()).expect("backed up");
    let deletion = sizes.iter().fold(Batch::new(), |all, (path, _)| all.delete(*path));
    shard.commit(deletion.put("newer", "newer").put("file", "a file")).wait().expect("committed");
    for (name, stored) in files(&dir.path().join("files")) {
        let path = dir.path().join("files").join(name);
        match stored.len() {
            900 => fs::write(path, &stored[..899]).expect("written"),
            40_000 => flip_bit(&path, 39_999),
            _ => {}
        }
    }

    let restored =
        Backups::open(dir.path()).expect("there").restore(cluster.engine(1), &RestoreOptions::default());
    let Err(BackupError::PartlyRestored(report)) = restored else { panic!("{restored:?}") };
    let failed = BTreeSet::from_iter(report.failed.iter().map(|gap| (gap.path.as_deref(), gap.kind)));
    let expected = [
        ("cut", GapKind::Damaged),
        ("file/below", GapKind::Refused),
        ("newer", GapKind::Occupied),
        ("rotten", GapKind::Damaged),
    ];
    assert_eq!((failed, report.files), (expected.map(|(path, kind)| (Some(path), kind)).into(), 1));
    let read = |path: &str| shard.get(path).wait().ok().map(|object| object.read(..).wait().expect("read"));
    assert_eq!(
        ["cut", "rotten", "newer", "whole"].map(read),
        [None, None, Some(b"newer".to_vec()), Some(content(1, 903))]
    );
}

/// Regression test: the restore sent the objects again and again, and then called the shard unavailable.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_without_the_lease_refuses_objects_if_the_writer_takes_no_transfers() {
    let old = TestCluster::new(1);
    let dir = tempfile::tempdir().expect("made");
    old.shard(1).within(PATIENCE).commit(Batch::new().put("object", "saved")).wait().expect("committed");
    Backups::create(dir.path(), old.engine(1), &BackupOptions::default()).expect("backed up");
    let new = TestCluster::new(3);
    let rule = LeaseRule { mode: LeaseMode::Automatic, ..LeaseRule::default() };
    until("the lease is on", || {
        new.engine(1).admin().set_lease(LeaseKind::Writer, rule, PATIENCE).wait().is_ok()
    });
    let holder = || (1..=3).find(|node| new.engine(*node).primary_writer().is_some());
    let writer = until_some("a node has the lease", holder);
    let other = writer % 3 + 1;
    until("the other node knows the lease", || {
        let put = new.shard(other).commit(Batch::new().put("probe", "probe")).wait();
        matches!(put, Err(ChangeError::NotHolder { .. }))
    });

    let backups = Backups::open(dir.path()).expect("there");
    let restored = backups.restore(new.engine(other), &RestoreOptions::default());
    let Err(BackupError::PartlyRestored(report)) = restored else { panic!("{restored:?}") };
    let failed = Vec::from_iter(report.failed.iter().map(|gap| (gap.path.as_deref(), gap.kind)));
    assert_eq!(failed, [(None, GapKind::Refused)], "{report:?}");
    assert_eq!(backups.restore(new.engine(writer), &RestoreOptions::default()).expect("restored").files, 1);
}
