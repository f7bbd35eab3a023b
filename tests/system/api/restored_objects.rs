//! Objects that come back from a backup or from the trash are objects again.

use std::fs;

use ringway::admin::backup::{BackupOptions, Backups, RestoreOptions};
use ringway::admin::trash::{TrashRules, TrashSelection};
use ringway::internal::{RestoredFiles, RestoredObject};
use ringway::testing::TestCluster;
use ringway::{Batch, ChangeError, NodeId, Shard, ShardId};

use support::binary::{content, files};
use support::wait::{PATIENCE, until};

const OBJECTS: [(&str, usize); 3] = [("d/empty", 0), ("d/large", 1_200_000), ("d/e/small", 900)];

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

/// Regression test: a restore verified a content while it staged it, and then put whatever the disk returned.
#[test]
fn a_content_that_changes_after_a_restore_has_staged_it_becomes_no_object() {
    let cluster = TestCluster::new(1);
    let shard = cluster.shard(1).within(PATIENCE);
    fs::create_dir_all(shard.directory().join(".ringway")).expect("made");
    for bytes in [900, 40_000] {
        shard.put("original", content(1, bytes)).wait().expect("committed");
        let root = shard.get("original").wait().expect("it exists").info().root;
        let restore = |seed| {
            let object = RestoredObject {
                path: bytes.to_string(),
                staged: format!("restoring-{bytes}{seed}"),
                put_at: 1,
                tier: 0,
                labels: Vec::new(),
                replaces: None,
                root: Some(root.to_string()),
            };
            let staged = shard.directory().join(".ringway").join(&object.staged);
            fs::write(staged, content(seed, bytes)).expect("written");
            shard.finish_restore(&RestoredFiles { objects: vec![object], ..RestoredFiles::default() })
        };
        assert!(matches!(restore(2), Err(ChangeError::Disk { .. })));
        restore(1).expect("the path is still free");
    }
}
