//! Restores that stopped at the first damage, could not be repeated, or lost their backup.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::{MetadataExt, chown, symlink};
use std::thread;

use ringway::admin::backup::{BackupError, GapKind, NodeError, RestoreOptions, RestoreReport, RestoreTarget};
use ringway::admin::config::NodeConfig;
use ringway::status::PlacementReport;
use ringway::{Durability, Engine, NewSegment, SegmentFilter, ShardId};

use super::{back_up, cluster_with, document, edit, keep, open, partly, restored, scratch, stored};
use crate::calls::ShortCalls;
use crate::nodes::{patient, register, seal};
use support::binary::{chmod, files, write};
use support::without::Forbidden;

/// Makes this thread and its children lack the calls that network file systems often lack.
pub(super) fn as_on_a_network_share() {
    Forbidden::always(libc::SYS_flock, libc::ENOLCK).here();
    Forbidden::always(libc::SYS_syncfs, libc::ENOSYS).here();
    Forbidden { call: libc::SYS_renameat2, errno: libc::EINVAL, with: &[(4, libc::RENAME_NOREPLACE)] }.here();
    for call in [libc::SYS_linkat, libc::SYS_fchmod, libc::SYS_fchmodat, libc::SYS_fchown] {
        Forbidden::always(call, libc::EPERM).here();
    }
}

/// Node that calls a function before each registration.
struct Watched<'a, F>(&'a Engine, F);

impl<F: Fn(&[NewSegment]) -> Result<(), NodeError>> RestoreTarget for Watched<'_, F> {
    fn node_config(&self) -> &NodeConfig {
        self.0.config()
    }

    fn placed_shards(&self) -> Result<PlacementReport, NodeError> {
        self.0.placed_shards()
    }

    fn registered(&self, shard: ShardId) -> Result<BTreeMap<String, String>, NodeError> {
        self.0.registered(shard)
    }

    fn growing(&self, shard: ShardId) -> Result<Vec<String>, NodeError> {
        self.0.growing(shard)
    }

    fn register_restored(&self, shard: ShardId, files: Vec<NewSegment>) -> Result<(), NodeError> {
        self.1(&files).and_then(|()| self.0.register_restored(shard, files))
    }
}

fn registered(engine: &Engine) -> Vec<String> {
    engine.registered(ShardId(0)).expect("listed").into_keys().collect()
}

fn failed(report: &RestoreReport) -> Vec<(&str, GapKind)> {
    report.failed.iter().map(|gap| (gap.path.as_deref().unwrap_or_default(), gap.kind)).collect()
}

#[test]
fn a_restore_goes_on_past_damage_and_other_files_and_names_them() {
    let (dir, old, new) = (scratch(), cluster_with(&["a", "b", "c", "d", "e", "f"]), cluster_with(&[]));
    let (dir, all) = (dir.path(), RestoreOptions::default());
    seal(&old.shard(1), "g", b"g");
    let labelled = NewSegment::at("g").label("level", "3");
    old.shard(1).register(labelled, patient(Durability::Committed)).wait().expect("registered");
    let name = back_up(dir, old.engine(1), &keep(1)).backup;
    fs::remove_file(stored(dir, &old, "a")).expect("removed");
    fs::write(stored(dir, &old, "b"), b"x").expect("written");
    edit(dir, &name, |value| value["shards"][0]["segments"][2]["path"] = "../c".into());
    register(&new.shard(1), "d", b"newer");
    seal(&new.shard(1), "e", b"not registered yet");
    let report = partly(open(dir).restore(new.engine(1), &all));
    let damaged = [("a", GapKind::Damaged), ("b", GapKind::Damaged), ("../c", GapKind::Damaged)];
    assert_eq!(
        failed(&report),
        [&damaged[..], &[("d", GapKind::Occupied), ("e", GapKind::Occupied)]].concat()
    );
    assert!(report.failed[0].why.contains(stored(dir, &old, "a").to_str().expect("utf-8")), "{report:?}");
    assert_eq!(registered(new.engine(1)), ["d", "f", "g"]);
    let found = new.shard(1).find(SegmentFilter::label("level", "3"), None).wait().expect("listed");
    assert_eq!(found.segments.len(), 1);
    let here = files(new.shard(1).directory());
    assert_eq!(here.into_values().collect::<Vec<_>>(), [&b"newer"[..], b"not registered yet", b"f", b"g"]);

    let to = scratch();
    assert_eq!(failed(&partly(open(dir).restore_to(to.path(), &all))), damaged);
    assert_eq!(files(&to.path().join("shard-0000")).into_keys().collect::<Vec<_>>(), ["d", "e", "f", "g"]);
}

#[test]
fn a_file_that_the_node_refuses_delays_no_other_and_a_refused_shard_is_named_once() {
    let (dir, old, new) = (scratch(), cluster_with(&["a", "b", "c", "d", "e"]), cluster_with(&[]));
    let all = RestoreOptions::default();
    back_up(dir.path(), old.engine(1), &keep(1));
    let no_lease = Watched(new.engine(1), |_: &[NewSegment]| Err(NodeError::Refused("no lease".to_owned())));
    assert_eq!(failed(&partly(open(dir.path()).restore(&no_lease, &all))), [("", GapKind::Refused)]);
    let not_b =
        Watched(new.engine(1), |files: &[NewSegment]| match files.iter().any(|file| file.path == "b") {
            true => Err(NodeError::Refused("b is refused".to_owned())),
            false => Ok(()),
        });
    assert_eq!(failed(&partly(open(dir.path()).restore(&not_b, &all))), [("b", GapKind::Refused)]);
    assert_eq!(registered(new.engine(1)), ["a", "c", "d", "e"]);
    assert_eq!(open(dir.path()).restore(new.engine(1), &all).expect("it can be repeated").files, 5);
}

#[test]
fn a_restore_takes_shards_and_paths_and_mixes_no_versions() {
    let (dir, to, nodes) = (scratch(), scratch(), cluster_with(&["db/1", "db/2", "db2", "log"]));
    let (dir, only) = (dir.path(), |paths: &[&str]| RestoreOptions::default().paths(paths));
    let first = back_up(dir, nodes.engine(1), &keep(9)).backup;
    assert_eq!(restored(dir, &only(&["./db/", "log"]).shards([ShardId(0)])), ["db/1", "db/2", "log"]);
    let absent = open(dir).restore_to(to.path(), &only(&[]).backup("none"));
    assert!(matches!(absent, Err(BackupError::NotFound { .. })), "{absent:?}");
    for unknown in [only(&["d"]), only(&["db", "typo"]), only(&[]).shards([ShardId(1)])] {
        let refused = open(dir).restore_to(to.path(), &unknown);
        assert!(matches!(refused, Err(BackupError::Request { .. })), "{unknown:?}: {refused:?}");
    }
    for path in ["db2", "log"] {
        open(dir).restore_to(to.path(), &only(&[path])).expect("restored");
    }
    assert_eq!(fs::read_to_string(to.path().join("SHA256SUMS")).expect("readable").lines().count(), 2);
    nodes.shard(1).delete("log", "mistake", patient(Durability::Committed)).wait().expect("deleted");
    fs::remove_file(nodes.shard(1).directory().join("log")).expect("removed");
    back_up(dir, nodes.engine(1), &keep(9));
    assert!(matches!(open(dir).restore_to(to.path(), &only(&[])), Err(BackupError::Request { .. })));
    assert_eq!(
        open(dir).restore(nodes.engine(1), &only(&["log"])).expect("an older backup has it").backup,
        first
    );
    assert_eq!(registered(nodes.engine(1)).len(), 4);
}

#[test]
fn a_restore_says_that_it_passed_over_a_broken_newer_document() {
    let (dir, nodes) = (scratch(), cluster_with(&["a"]));
    let [_, newer] = [(); 2].map(|()| back_up(dir.path(), nodes.engine(1), &keep(9)).backup);
    fs::write(document(dir.path(), &newer), b"").expect("emptied");
    let report = partly(open(dir.path()).restore_to(scratch().path(), &RestoreOptions::default()));
    assert_eq!((report.files, &report.maybe_newer[0].backup), (1, &newer));
}

#[test]
fn no_backup_is_removed_while_a_restore_reads_it_with_locks_or_without() {
    for has_locks in [true, false] {
        let (dir, old, new) = (scratch(), cluster_with(&["db/a"]), cluster_with(&[]));
        let dir = dir.path();
        let scene = || {
            if !has_locks {
                as_on_a_network_share();
            }
            let read = back_up(dir, old.engine(1), &keep(1)).backup;
            let meanwhile = Watched(new.engine(1), |_: &[NewSegment]| {
                let report = back_up(dir, old.engine(1), &keep(1));
                assert!(
                    report.removed.is_empty() && report.spared[0].why.contains("a restore"),
                    "{report:?}"
                );
                Ok(())
            });
            assert_eq!(open(dir).restore(&meanwhile, &RestoreOptions::default()).expect("restored").files, 1);
            assert_eq!(back_up(dir, old.engine(1), &keep(1)).removed[0], read);
            assert_eq!(restored(dir, &RestoreOptions::default()), ["db/a"]);
        };
        thread::scope(|scope| drop(scope.spawn(scene)));
    }
}

/// After a restore by root, the node's user could not add a file to a restored folder.
#[test]
fn restored_files_belong_to_the_owner_of_the_directory_and_no_link_is_followed() {
    let (dir, outside) = (scratch(), scratch());
    let (old, new) = (cluster_with(&["db/deep/1", "linked/2"]), cluster_with(&[]));
    back_up(dir.path(), old.engine(1), &keep(1));
    let shard = new.shard(1);
    if chown(shard.directory(), Some(65_534), Some(65_534)).is_err() {
        support::skip("only root can give a directory to another user");
    }
    chmod(shard.directory(), 0o770);
    symlink(outside.path(), shard.directory().join("linked")).expect("linked");
    write(shard.directory(), ".ringway/restoring-0", b"half of a file of a restore that was killed");
    let report = partly(open(dir.path()).restore(new.engine(1), &RestoreOptions::default()));
    assert_eq!((failed(&report), files(outside.path()).len()), (vec![("linked/2", GapKind::Occupied)], 0));
    let facts = |path: &str| {
        fs::metadata(shard.directory().join(path))
            .map(|facts| (facts.uid(), facts.gid(), facts.mode() & 0o777))
            .ok()
    };
    let (user, group, _) = facts("").expect("the directory");
    let expected = [Some((user, group, 0o770)), Some((user, group, 0o770)), Some((user, group, 0o660)), None];
    assert_eq!(["db", "db/deep", "db/deep/1", ".ringway"].map(facts), expected);
}
