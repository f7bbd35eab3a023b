//! Growing files in backups and restores. A backup once left them out, with all of their acknowledged appends.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::Mutex;

use ringway::admin::backup::{
    BackupOptions, BackupSource, Backups, GapKind, HeldShard, NodeError, RestoreOptions, SourceCluster,
    SourceVersion,
};
use ringway::admin::duties::{LeaseKind, LeaseMode, LeaseRule};
use ringway::testing::TestCluster;
use ringway::{Durability, Engine, NewSegment, ShardId, TailBytes, TailPlace};

use super::{all_stored, back_up, cluster_with, incomplete, keep, open, partly, scratch};
use crate::nodes::{Appender, patient, register};
use support::binary::{content, files};
use support::wait::{PATIENCE, until, until_some};

/// Returns the files of the newest backup.
#[track_caller]
fn contents(dir: &Path) -> BTreeMap<String, Vec<u8>> {
    let to = scratch();
    open(dir).restore_to(to.path(), &RestoreOptions::default()).expect("a complete restore");
    files(&to.path().join("shard-0000"))
}

fn of(files: &[(&str, &[u8])]) -> BTreeMap<String, Vec<u8>> {
    files.iter().map(|(path, bytes)| ((*path).to_owned(), bytes.to_vec())).collect()
}

/// Node that calls a function before each read of a growing file.
struct Meddled<'a, F>(&'a Engine, Mutex<F>);

impl<F: FnMut(TailPlace) + Send> BackupSource for Meddled<'_, F> {
    fn describe(&self) -> Result<SourceCluster, NodeError> {
        self.0.describe()
    }

    fn hold(
        &self,
        shard: ShardId,
        stale: bool,
    ) -> Result<(SourceVersion, Box<dyn HeldShard + '_>), NodeError> {
        self.0.hold(shard, stale)
    }

    fn follow(&self, shard: ShardId, path: &str, place: TailPlace) -> Result<TailBytes, NodeError> {
        self.1.lock().expect("sound")(place);
        self.0.follow(shard, path, place)
    }
}

/// Backs up a file `wal` with these bytes. The engine acts once, before the backup reads at this offset.
fn meddled(
    bytes: &[u8],
    offset: u64,
    act: impl FnOnce(&TestCluster, Appender) + Send,
) -> BTreeMap<String, Vec<u8>> {
    let (dir, nodes) = (scratch(), cluster_with(&[]));
    let mut once = Some((act, Appender::with(&nodes.shard(1), "wal", bytes)));
    let act = |place: TailPlace| {
        once.take_if(|_| place.offset >= offset).into_iter().for_each(|(act, wal)| act(&nodes, wal));
    };
    Backups::create(dir.path(), &Meddled(nodes.engine(1), Mutex::new(act)), &keep(1)).expect("complete");
    assert!(once.is_none(), "the engine has acted");
    contents(dir.path())
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_backup_has_the_acknowledged_appends_that_its_node_has_missed_also_without_a_writer() {
    let (dir, mut nodes) = (scratch(), TestCluster::new(3));
    let (first, second) = (content(1, 1000), content(2, 1_500_000));
    let mut wal = Appender::with(&nodes.shard(1), "log/wal", &first);
    let report = back_up(dir.path(), nodes.engine(2), &keep(1));
    assert_eq!((report.files, report.growing.len(), &*report.growing_included[0].path), (1, 0, "log/wal"));
    assert!(contents(dir.path()) == of(&[("log/wal", &first)]));
    assert_eq!(back_up(dir.path(), nodes.engine(1), &keep(1)).files_copied, 0);
    nodes.stop(3);
    wal.append(&second);
    drop((wal, Appender::with(&nodes.shard(1), "empty", b"")));
    nodes.open(3);
    until("a leader answers", || Backups::create(dir.path(), nodes.engine(3), &keep(1)).is_ok());
    assert!(contents(dir.path()) == of(&[("empty", b""), ("log/wal", &[first, second].concat())]));
    assert_eq!(all_stored(dir.path()).len(), 2, "the shorter content went with its backups");
}

#[test]
fn a_file_that_grows_or_is_sealed_while_it_is_read_is_in_the_backup() {
    assert_eq!(meddled(b"old", 0, |_, mut wal| wal.append(b"new")), of(&[("wal", b"old")]));
    let sealed = meddled(b"old", 0, |_, mut wal| {
        wal.append(b"new");
        wal.tail.seal(NewSegment::at("wal"), patient(Durability::Committed)).wait().expect("sealed");
    });
    assert_eq!(sealed, of(&[("wal", b"old")]));
}

/// The engine moves the records into a segment that the first version of the backup lacks.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_file_that_is_cut_or_removed_while_it_is_read_leaves_no_hole() {
    let (old, new) = (content(1, 1_200_000), content(2, 1_300_000));
    for offset in [0, 1] {
        let cut = meddled(&old, offset, |nodes, mut wal| {
            register(&nodes.shard(1), "table", b"old");
            wal.cut();
            wal.append(&new);
        });
        assert!(cut == of(&[("table", b"old"), ("wal", &new)]), "{offset}: {:?}", cut.keys());
    }
    let removed = meddled(b"old", 0, |nodes, _| {
        register(&nodes.shard(1), "table", b"old");
        Appender::with(&nodes.shard(1), "next", b"new");
        assert_eq!(nodes.shard(1).admin().remove_tail("wal", PATIENCE).wait(), Ok(true));
    });
    assert_eq!(removed, of(&[("next", b"new"), ("table", b"old")]));
}

#[test]
fn a_file_that_is_cut_at_every_attempt_is_named_and_makes_the_backup_incomplete() {
    let (dir, nodes) = (scratch(), cluster_with(&[]));
    let mut wal = Appender::with(&nodes.shard(1), "wal", b"record");
    let mut other = Appender::with(&nodes.shard(1), "other", b"x");
    let act = |place: TailPlace| {
        if place.offset == 0 {
            wal.cut();
            wal.append(b"record");
            other.append(b"x");
        }
    };
    let report =
        incomplete(Backups::create(dir.path(), &Meddled(nodes.engine(1), Mutex::new(act)), &keep(1)));
    let [gap] = &report.missing[..] else { panic!("{report:?}") };
    assert_eq!((gap.path.as_deref(), &*report.growing[0].path, report.files), (Some("wal"), "wal", 1));
    back_up(dir.path(), nodes.engine(1), &keep(1));
    assert_eq!(all_stored(dir.path()).len(), 2, "the content of the other attempts is gone");
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_restored_file_is_on_a_majority_and_grows_on_under_the_writer_lease() {
    let (dir, old, mut new) = (scratch(), cluster_with(&["table"]), TestCluster::new(3));
    let (saved, all) = (content(1, 300_000), RestoreOptions::default());
    Appender::with(&old.shard(1), "log/wal", &saved);
    back_up(dir.path(), old.engine(1), &BackupOptions::default());
    let rule = LeaseRule { mode: LeaseMode::Automatic, ..LeaseRule::default() };
    until("the lease is on", || {
        new.engine(1).admin().set_lease(LeaseKind::Writer, rule, PATIENCE).wait().is_ok()
    });
    let holder = |new: &TestCluster, gone| {
        (1..=3).find(|node| *node != gone && new.engine(*node).primary_writer().is_some())
    };
    let first = until_some("a node has the lease", || holder(&new, 0));
    for _ in 0..2 {
        let report = open(dir.path()).restore(new.engine(first), &all).expect("restored");
        assert_eq!((report.files, report.growing_included.len()), (2, 1));
    }
    new.stop(first);
    let next = until_some("another node has the lease", || holder(&new, first));
    let mut wal = Appender::with(&new.shard(next), "log/wal", b"on");
    let part = all.paths(["log"]);
    assert_eq!(open(dir.path()).restore(new.engine(next), &part).expect("it begins so").files, 1);
    wal.append(b" and on");
    let file = new.shard(next).directory().join("log/wal");
    assert!(fs::read(file).expect("there") == [&saved[..], b"on and on"].concat());
}

#[test]
fn a_restore_names_other_content_and_damage_and_completes_an_interrupted_one() {
    let (dir, old, new) = (scratch(), cluster_with(&[]), cluster_with(&["sealed"]));
    let paths = ["damaged", "empty", "interrupted", "other", "sealed", "shorter", "stray"];
    let saved = |path: &str| format!("saved {path}").into_bytes();
    paths.iter().for_each(|path| drop(Appender::with(&old.shard(1), path, &saved(path))));
    back_up(dir.path(), old.engine(1), &BackupOptions::default());
    fs::write(super::stored(dir.path(), &old, "damaged"), b"saved DAMAGED").expect("written");
    let shard = new.shard(1);
    let mut writers = [("empty", &b""[..]), ("other", b"a longer, other content"), ("shorter", b"saved")]
        .map(|(path, bytes)| Appender::with(&shard, path, bytes));
    drop(Appender::with(&shard, "interrupted", b""));
    fs::write(shard.directory().join("interrupted"), saved("interrupted")).expect("written");
    fs::write(shard.directory().join("stray"), b"stray").expect("written");
    let report = partly(open(dir.path()).restore(new.engine(1), &RestoreOptions::default()));
    let failed: BTreeMap<_, _> = report.failed.iter().map(|gap| (gap.path.as_deref(), gap.kind)).collect();
    let kind = |path| if path == "damaged" { GapKind::Damaged } else { GapKind::Occupied };
    let named = paths.into_iter().filter(|path| *path != "interrupted");
    assert_eq!(failed, named.map(|path| (Some(path), kind(path))).collect());
    writers.iter_mut().for_each(|writer| writer.append(b"!"));
    let start = Appender::with(&shard, "interrupted", b"").tail.start();
    assert_eq!(start.offset, saved("interrupted").len() as u64);
    assert_eq!(fs::read(shard.directory().join("shorter")).expect("there"), b"saved!");
}
