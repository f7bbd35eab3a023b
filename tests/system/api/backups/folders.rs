//! Things that people and failures do to a directory of backups.

use std::fs;
use std::sync::mpsc;
use std::sync::{Mutex, PoisonError};
use std::thread;

use ringway::admin::backup::{
    BackupError, BackupOptions, BackupSource, Backups, HeldShard, NodeError, RestoreOptions, SourceCluster,
    SourceFile, SourceVersion,
};
use ringway::{Engine, ShardId};

use super::{
    all_stored, back_up, cluster_with, document, edit, incomplete, keep, names, open, partly, restored,
    scratch, stored,
};
use crate::calls::ShortCalls;
use crate::nodes::register;
use support::binary::{files, write};

/// Node that passes each chunk through a function.
struct Disturbed<'a, F>(&'a Engine, F);
struct DisturbedShard<'a, F>(Box<dyn HeldShard + 'a>, &'a F);

impl<F: Fn(&str, Vec<u8>) -> Result<Vec<u8>, NodeError> + Sync> BackupSource for Disturbed<'_, F> {
    fn describe(&self) -> Result<SourceCluster, NodeError> {
        self.0.describe()
    }

    fn hold(
        &self,
        shard: ShardId,
        stale: bool,
    ) -> Result<(SourceVersion, Box<dyn HeldShard + '_>), NodeError> {
        let (version, held) = self.0.hold(shard, stale)?;
        Ok((version, Box::new(DisturbedShard(held, &self.1))))
    }
}

impl<F: Fn(&str, Vec<u8>) -> Result<Vec<u8>, NodeError> + Sync> HeldShard for DisturbedShard<'_, F> {
    fn chunk(&self, file: &SourceFile, chunk: u32) -> Result<Vec<u8>, NodeError> {
        self.1(&file.path, self.0.chunk(file, chunk)?)
    }

    fn keep_alive(&self) -> Result<(), NodeError> {
        self.0.keep_alive()
    }
}

/// A backup into a directory that people used deleted every file in its folder `files`.
#[test]
fn a_directory_whose_names_others_use_is_refused_and_left_as_it_is() {
    let nodes = cluster_with(&["a"]);
    for foreign in ["files/report.pdf", "backups/notes.json", "copied", "files"] {
        let dir = scratch();
        write(dir.path(), foreign, b"precious");
        let refused = Backups::create(dir.path(), nodes.engine(1), &keep(1));
        assert!(matches!(refused, Err(BackupError::Unusable { .. })), "{foreign}: {refused:?}");
        assert_eq!(
            files(dir.path()).into_iter().collect::<Vec<_>>(),
            [(foreign.to_owned(), b"precious".to_vec())]
        );
    }
}

#[test]
fn foreign_files_among_backups_stay_and_disturb_nothing() {
    let (dir, nodes) = (scratch(), cluster_with(&["a"]));
    let dir = dir.path();
    write(dir, "README", b"precious");
    let first = back_up(dir, nodes.engine(1), &keep(1)).backup;
    let (apple, like_content) = (format!("backups/._{first}.json"), format!("files/00/{}", "0".repeat(64)));
    let foreign =
        ["README", "files/report.pdf", "files/00/Thumbs.db", "backups/notes.json", &apple, &like_content];
    foreign.iter().for_each(|path| write(dir, path, b"precious"));
    fs::create_dir(dir.join("backups/folder.json")).expect("made");
    // A document that goes names a file outside of the content.
    edit(dir, &first, |value| value["shards"][0]["segments"][0]["sha256"] = "../README".into());
    write(dir, "ringway-backups.json", b"");
    let second = back_up(dir, nodes.engine(1), &keep(1));
    assert_eq!((second.number, second.removed, second.unreadable), (2, vec![first], Vec::new()));
    foreign.iter().for_each(|path| assert_eq!(fs::read(dir.join(path)).expect(path), b"precious"));

    // An editor on Windows has saved the document.
    let text = fs::read_to_string(document(dir, &second.backup)).expect("readable");
    fs::write(document(dir, &second.backup), format!("\u{feff}{}\r\n", text.replace(',', ",\r\n  ")))
        .expect("saved");
    assert_eq!(restored(dir, &RestoreOptions::default()), ["a"]);
}

#[test]
fn a_run_that_failed_half_way_leaves_no_backup_and_its_files_are_used_or_removed() {
    let (dir, nodes) = (scratch(), cluster_with(&["a", "b", "c", "d"]));
    let (dir, engine) = (dir.path(), nodes.engine(1));
    let fails_at_last = Disturbed(engine, |path: &str, bytes: Vec<u8>| match path {
        "d" => {
            support::wait::until("the others are stored", || {
                ["a", "b", "c"].iter().all(|path| stored(dir, &nodes, path).exists())
            });
            Err(NodeError::Unreachable("the cable is cut".to_owned()))
        }
        _ => Ok(bytes),
    });
    assert!(matches!(Backups::create(dir, &fails_at_last, &keep(1)), Err(BackupError::Node(_))));
    assert_eq!((names(dir).len(), all_stored(dir).len()), (0, 3));
    // The power was cut too, before the files were durable.
    fs::write(stored(dir, &nodes, "a"), b"\0").expect("written");
    let journal = fs::read(dir.join("copied")).expect("readable");
    write(dir, "copied", &[&journal[..], b"{\"path\":\"\xff"].concat());
    write(dir, "files/new-2", b"half");
    nodes.shard(1).delete("b", "merged", Default::default()).wait().expect("deleted");
    assert_eq!(back_up(dir, engine, &BackupOptions::default()).files_copied, 2);
    let mut contents: Vec<Vec<u8>> = all_stored(dir).into_values().collect();
    contents.sort();
    assert_eq!(contents, [b"a", b"c", b"d"]);
}

/// Every later backup referred to a stored file that `check` had found damaged.
#[test]
fn a_stored_file_that_a_check_or_a_restore_found_damaged_is_written_again() {
    let (dir, nodes) = (scratch(), cluster_with(&["a", "b"]));
    let (dir, engine) = (dir.path(), nodes.engine(1));
    back_up(dir, engine, &keep(9));
    for by_check in [true, false] {
        fs::write(stored(dir, &nodes, "b"), b"x").expect("written");
        match by_check {
            true => assert!(matches!(open(dir).check(), Err(BackupError::Damaged(_)))),
            false => drop(partly(open(dir).restore_to(scratch().path(), &RestoreOptions::default()))),
        }
        assert_eq!(back_up(dir, engine, &keep(9)).files_copied, 1);
        assert_eq!(back_up(dir, engine, &keep(9)).files_copied, 0);
        open(dir).check().expect("the earlier backups are sound again");
    }
}

#[test]
fn a_file_that_arrives_damaged_is_named_and_the_complete_backup_stays() {
    let (dir, nodes) = (scratch(), cluster_with(&["a"]));
    let (dir, engine) = (dir.path(), nodes.engine(1));
    let complete = back_up(dir, engine, &keep(1)).backup;
    ["b", "c"].iter().for_each(|path| drop(register(&nodes.shard(1), path, path.as_bytes())));
    let rotten =
        Disturbed(engine, |path: &str, bytes: Vec<u8>| Ok(if path == "b" { b"x".to_vec() } else { bytes }));
    let first = incomplete(Backups::create(dir, &rotten, &keep(1)));
    assert_eq!((first.files, first.missing[0].path.as_deref(), first.removed.len()), (2, Some("b"), 0));
    assert_eq!(incomplete(Backups::create(dir, &rotten, &keep(1))).removed, [first.backup]);
    let report = partly(open(dir).restore_to(scratch().path(), &RestoreOptions::default()));
    assert_eq!((report.files, report.missing, &report.others[0].backup), (2, first.missing, &complete));
}

#[test]
fn two_backups_do_not_write_to_one_directory_with_locks_or_without() {
    let nodes = cluster_with(&["a"]);
    for has_locks in [true, false] {
        let dir = scratch();
        let (dir, engine) = (dir.path(), nodes.engine(1));
        let (answer, answered) = mpsc::channel();
        let answer = Mutex::new(answer);
        let second = Disturbed(engine, |_: &str, bytes: Vec<u8>| {
            let done = Backups::create(dir, engine, &keep(1));
            answer.lock().unwrap_or_else(PoisonError::into_inner).send(done).expect("it is read");
            Ok(bytes)
        });
        thread::scope(|scope| {
            scope.spawn(|| {
                if !has_locks {
                    super::restoring::as_on_a_network_share();
                }
                Backups::create(dir, &second, &keep(1)).expect("the first one goes on");
            });
        });
        let refused = answered.try_recv().expect("the second one has run");
        assert!(
            matches!(&refused, Err(BackupError::Busy { claim, .. }) if claim.is_none() == has_locks),
            "{refused:?}"
        );
        assert_eq!(back_up(dir, engine, &keep(1)).removed.len(), 1);
    }
}
