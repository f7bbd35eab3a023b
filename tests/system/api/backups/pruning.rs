//! Backups that `keep` removed once, although no newer one replaced them.

use std::fs;
use std::path::Path;

use ringway::admin::backup::{
    BackupOptions, BackupSource, Backups, HeldShard, NodeError, RestoreOptions, SourceCluster, SourceVersion,
};
use ringway::{Durability, Engine, ShardId};

use super::{all_stored, back_up, cluster_with, dated, document, keep, names, open, restored, scratch};
use crate::calls::ShortCalls;
use crate::nodes::{patient, register};
use support::binary::{copy_tree, write};

/// Names of the backups in the directory that commit 4b1cdbf has written.
const OLD: [&str; 2] = ["20261226T124438Z", "20261226T124439Z"];

fn old_directory(dir: &Path) {
    copy_tree(&Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/system/released/backups"), dir);
}

/// Source that gives backups without a founding, as early releases have made them.
struct WithoutFounding<'a>(&'a Engine);

impl BackupSource for WithoutFounding<'_> {
    fn describe(&self) -> Result<SourceCluster, NodeError> {
        let mut cluster = self.0.describe()?;
        cluster.founding = None;
        Ok(cluster)
    }

    fn hold(
        &self,
        shard: ShardId,
        stale: bool,
    ) -> Result<(SourceVersion, Box<dyn HeldShard + '_>), NodeError> {
        self.0.hold(shard, stale)
    }
}

/// After a total loss, the scheduled backup met the new, empty cluster and removed the only backup of the lost one.
#[test]
fn a_cluster_that_is_founded_again_removes_no_backup_of_the_lost_one() {
    let (lost, new) = (cluster_with(&["table"]), cluster_with(&[]));
    for has_id in [true, false] {
        let dir = scratch();
        let create = |engine: &Engine| {
            let source: &dyn BackupSource = if has_id { engine } else { &WithoutFounding(engine) };
            Backups::create(dir.path(), source, &keep(1)).expect("complete")
        };
        let replaced = create(lost.engine(1)).backup;
        let last = create(lost.engine(1));
        assert_eq!(last.removed, [replaced]);
        let first = create(new.engine(1));
        assert_eq!((first.removed.len(), &first.spared[0].backup), (0, &last.backup));
        if has_id {
            assert_eq!(
                restored(dir.path(), &RestoreOptions::default()),
                ["table"],
                "the empty one is passed over"
            );
            register(&new.shard(1), "other", b"other");
        }
        // A backup with an id of the founding replaces those of the same cluster without one.
        assert_eq!(back_up(dir.path(), new.engine(1), &keep(1)).removed, [first.backup]);
        assert_eq!(restored(dir.path(), &RestoreOptions::default().backup(last.backup)), ["table"]);
    }
}

#[test]
fn the_last_backup_with_files_is_not_removed_for_empty_ones() {
    let (dir, nodes) = (scratch(), cluster_with(&["table"]));
    let full = back_up(dir.path(), nodes.engine(1), &keep(1)).backup;
    nodes.shard(1).delete("table", "mistake", patient(Durability::Committed)).wait().expect("deleted");
    let empty = back_up(dir.path(), nodes.engine(1), &keep(1)).backup;
    assert_eq!(back_up(dir.path(), nodes.engine(1), &keep(1)).removed, [empty]);
    register(&nodes.shard(1), "new", b"new");
    assert!(back_up(dir.path(), nodes.engine(1), &keep(1)).removed.contains(&full));
    assert_eq!(all_stored(dir.path()).into_values().collect::<Vec<_>>(), [b"new"]);
}

/// Regression test: the hidden note on a directory's empty folders counted as a file.
#[test]
fn a_backup_with_only_folders_replaces_none_with_files() {
    let (dir, nodes) = (scratch(), cluster_with(&["table"]));
    back_up(dir.path(), nodes.engine(1), &keep(1));
    register(&nodes.shard(1), &format!("{}1", ringway::internal::Outline::PREFIX), b"folders");
    nodes.shard(1).delete("table", "mistake", patient(Durability::Committed)).wait().expect("deleted");
    assert_eq!(back_up(dir.path(), nodes.engine(1), &keep(1)).removed, [""; 0]);
    assert_eq!(restored(dir.path(), &RestoreOptions::default()), ["table"]);
}

/// After one backup with a clock in the future, each later one removed itself.
#[test]
fn numbers_and_not_clocks_say_which_backup_is_the_newest() {
    let (dir, nodes) = (scratch(), cluster_with(&["a"]));
    let (dir, engine) = (dir.path(), nodes.engine(1));
    let future = dated(dir, &back_up(dir, engine, &keep(9)).backup, "29990101T000000Z");
    register(&nodes.shard(1), "b", b"b");
    let past = dated(dir, &back_up(dir, engine, &keep(9)).backup, "19700101T000000Z");
    assert_eq!(restored(dir, &RestoreOptions::default()), ["a", "b"]);
    let by_days = back_up(dir, engine, &BackupOptions::default().keep_days(7));
    assert_eq!((by_days.number, by_days.removed.len()), (3, 0), "the clock may have jumped");
    assert_eq!(back_up(dir, engine, &keep(2)).removed, [future, past]);
    let last = names(dir).pop().expect("a backup");
    let old = [dated(dir, &by_days.backup, "20200101T000000Z"), dated(dir, &last, "20200201T000000Z")];
    assert_eq!(back_up(dir, engine, &BackupOptions::default().keep_days(7)).removed, old[..1]);
}

#[test]
fn a_copied_document_keeps_its_backup_and_a_broken_one_stops_all_removals() {
    let (dir, nodes) = (scratch(), cluster_with(&["a"]));
    let (dir, engine) = (dir.path(), nodes.engine(1));
    let first = back_up(dir, engine, &keep(1)).backup;
    let text = fs::read(document(dir, &first)).expect("readable");
    write(dir, "backups/before the migration.json", &text);
    fs::write(document(dir, &first), &text[..text.len() / 2]).expect("cut");
    nodes.shard(1).delete("a", "merged", patient(Durability::Committed)).wait().expect("deleted");
    register(&nodes.shard(1), "b", b"b");
    let second = back_up(dir, engine, &keep(1));
    let third = back_up(dir, engine, &keep(1));
    assert_eq!((third.number, third.removed.len(), &third.unreadable[0].backup), (3, 0, &first));
    assert!(open(dir).check().is_err_and(|error| error.to_string().contains(&first)));
    fs::write(document(dir, &first), &text).expect("mended");
    assert_eq!(back_up(dir, engine, &keep(1)).removed, [first, second.backup, third.backup]);
    assert_eq!(restored(dir, &RestoreOptions::default().backup("before the migration")), ["a"]);
}

#[test]
fn a_directory_of_an_older_version_is_restored_continued_and_pruned() {
    let (place, nodes) = (scratch(), cluster_with(&[]));
    let (dir, engine) = (&place.path().join("old"), nodes.engine(1));
    old_directory(dir);
    assert_eq!((open(dir).check().expect("sound").files, names(dir)), (3, OLD.map(str::to_owned).to_vec()));
    assert_eq!(restored(dir, &RestoreOptions::default().backup(OLD[0])), ["a", "db/b"]);
    assert_eq!(open(dir).restore(engine, &RestoreOptions::default()).expect("restored").files, 2);
    let first = back_up(dir, engine, &keep(2));
    assert_eq!((first.number, first.files_copied, first.removed), (1, 0, vec![OLD[0].to_owned()]));
    assert_eq!(all_stored(dir).len(), 2);

    // The older version writes to the directory once more, by a clock that is behind.
    fs::copy(document(dir, OLD[1]), document(dir, "20010101T000000Z")).expect("copied");
    assert_eq!(names(dir), [OLD[1], &first.backup, "20010101T000000Z"]);

    // Nothing tells which of two foundings the old backups are of.
    let other = cluster_with(&["new"]);
    assert_eq!(back_up(dir, other.engine(1), &keep(1)).removed.len(), 0);
}

#[test]
fn backups_of_an_older_version_with_another_cluster_id_stay() {
    let (place, nodes) = (scratch(), cluster_with(&["new"]));
    let dir = &place.path().join("old");
    old_directory(dir);
    super::edit(dir, OLD[0], |value| value["cluster"] = "f".repeat(32).into());
    assert_eq!(back_up(dir, nodes.engine(1), &keep(1)).removed, [OLD[1]]);
    assert_eq!(restored(dir, &RestoreOptions::default().backup(OLD[0])), ["a", "db/b"]);
}
