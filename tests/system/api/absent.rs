//! Tests a node that does not have a shard open: the shard has moved away, waits for a reader, or cannot be opened.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use ringway::admin::ShardError;
use ringway::admin::backup::{BackupError, BackupOptions, Backups};
use ringway::admin::checkpoint::{ActiveFiles, Frozen};
use ringway::admin::directory::{CommitError, DirectoryAdapter, SealRule};
use ringway::admin::duties::PlanChange;
use ringway::admin::members::{PlacementChange, RemovalOptions};
use ringway::admin::offline::{RejoinError, RootError, rejoin};
use ringway::admin::repair::{ShardRecoveryOptions, SyncError};
use ringway::admin::trash::TrashRules;
use ringway::internal::{BOOTSTRAP_TIMEOUT, WaitError};
use ringway::status::{GroupId, Problem, ProblemKind};
use ringway::testing::TestCluster;
use ringway::{
    Change, ChangeError, Durability, Engine, EventCursor, EventsError, LocateError, Log, LogError, LogIndex,
    LogOptions, LogPosition, NewSegment, NoAnswer, NodeId, OpenError, SegmentFilter, Shard, ShardId, Tail,
    TailOptions, Ticket, View, ViewError, block_on,
};

use crate::calls::ShortCalls;
use crate::nodes::{Appender, FETCHED_BYTES, patient, register, seal};
use support::wait::{PATIENCE, until, until_some};

const SHORT: Duration = Duration::from_millis(100);

struct Idle;

impl ActiveFiles for Idle {
    fn freeze(&self) -> Result<Frozen, String> {
        Err("the shard was not to be open".to_owned())
    }

    fn thaw(&self) {}
}

/// Handles from the time when the shard was open.
struct Handles {
    cursor: EventCursor,
    view: View,
    tail: Tail,
    log: Log,
}

impl Handles {
    fn of(shard: &Shard, name: &str) -> Self {
        let log = shard.open_log(format!("log-{name}"), LogOptions::default()).wait().expect("a writer");
        log.append(b"record").wait().expect("durable");
        let tail = Appender::with(shard, &format!("tail-{name}"), b"bytes").tail;
        let cursor = shard.events_now().wait().expect("it is open");
        Self { cursor, view: shard.view().wait().expect("a view"), tail, log }
    }

    fn errors(&self) -> Vec<(&'static str, String)> {
        let options = patient(Durability::Committed);
        vec![
            ("view.find", text(self.view.find(SegmentFilter::All, None).wait())),
            ("view.open", text(self.view.open("a").wait())),
            ("tail.wait_majority", text(self.tail.wait_majority(SHORT).wait())),
            ("tail.wait_durable", text(self.tail.wait_durable(1, SHORT).wait())),
            ("tail.cut", text(self.tail.cut(0).wait())),
            ("tail.seal", text(self.tail.seal(NewSegment::at("t"), options).wait())),
            ("log.append", text(self.log.append(b"more").wait())),
            ("log.rotate", text(self.log.rotate().wait())),
            ("log.trim", text(self.log.trim(LogPosition::default()).wait())),
        ]
    }
}

fn text<T>(answer: Result<T, impl Display>) -> String {
    answer.map_or_else(|error| error.to_string(), |_| "it succeeds".to_owned())
}

/// Makes every call of a shard that sends a request, and returns the errors.
fn errors(engine: &Engine, shard: &Shard, cursor: EventCursor) -> Vec<(&'static str, String)> {
    let (options, paths) = (patient(Durability::Committed), || vec!["a".to_owned()]);
    let (put, any) = (|| Change::register("a"), NodeId(1));
    let tails = shard.admin().tails().wait().expect("it has no error for that");
    vec![
        ("check_open", text(shard.admin().check_open().wait())),
        ("register", text(shard.register("a".into(), options).wait())),
        ("delete", text(shard.delete("a", "", options).wait())),
        ("apply_if", text(shard.apply_if([], [put()], options).wait())),
        ("apply_once", text(shard.apply_once("token", [], [put()], options).wait())),
        ("compact", text(shard.compact("job", Vec::new(), paths(), options).wait())),
        ("are_registered", text(shard.are_registered(paths(), SHORT).wait())),
        ("checkpoint", text(shard.admin().checkpoint(Arc::new(Idle), PATIENCE, options).wait())),
        ("wait_installed", text(shard.wait_installed(LogIndex(1), SHORT).wait())),
        ("segments", text(shard.segments(None, 1).or_elsewhere().wait())),
        ("find", text(shard.find(SegmentFilter::All, None).or_elsewhere().wait())),
        ("events_now", text(shard.events_now().or_elsewhere().wait())),
        ("events", text(shard.next_events(cursor).wait())),
        ("open_file", text(shard.open_file("a").wait())),
        ("open_within", text(shard.open_within("a", SHORT).wait())),
        ("pin_file", text(shard.pin_file("a").wait())),
        ("chunks", text(shard.admin().chunks("a").wait())),
        ("view", text(shard.view().wait())),
        ("current_partial_view", text(shard.admin().current_partial_view(SHORT).wait())),
        ("view_for_backup", text(shard.view_for_backup(true))),
        ("enqueue", text(shard.enqueue(put()).wait())),
        ("registrar", text(shard.admin().registrar().or_elsewhere().wait())),
        ("refused", text(shard.admin().refused(Ticket(0)).or_elsewhere().wait())),
        ("drain", text(shard.admin().drain(SHORT).or_elsewhere().wait())),
        ("health", text(shard.admin().health().or_elsewhere().wait())),
        ("verified_at", text(shard.verified_at(paths()).or_elsewhere().wait())),
        ("scrub", text(shard.admin().scrub(SHORT).wait())),
        ("restore_file", text(shard.admin().restore_file("a").wait())),
        ("restore_missing_files", text(shard.admin().restore_missing_files(paths(), SHORT).wait())),
        ("open_tail", text(shard.open_tail("t", TailOptions::default()).wait())),
        ("remove_tail", text(shard.admin().remove_tail("t", SHORT).wait())),
        ("growing_files", text(shard.admin().growing_files(SHORT).wait())),
        ("catch_up_tail", text(shard.admin().catch_up_tail("t", SHORT).wait())),
        ("accept_tail_loss", text(shard.admin().accept_tail_loss("t").or_elsewhere().wait())),
        ("tails", text(tails.elsewhere.map_or(Ok(()), Err))),
        ("follow_tail", text(block_on(shard.follow_tail("t").next(SHORT)))),
        ("open_log", text(shard.open_log("l", LogOptions::default()).wait())),
        ("follow_log", text(block_on(shard.follow_log("l", LogPosition::default()).next(SHORT)))),
        ("transfer_leader", text(engine.admin().transfer_leader(shard.id().group(), any).wait())),
    ]
}

#[track_caller]
fn all_say(errors: Vec<(&str, String)>, words: &str) {
    let others: Vec<_> = errors.into_iter().filter(|(_, error)| !error.contains(words)).collect();
    assert!(others.is_empty(), "these do not say {words:?}: {others:#?}");
}

fn of(nodes: &TestCluster, node: usize, id: u32) -> Shard {
    nodes.engine(node).shard(ShardId(id)).expect("it exists")
}

fn set_copies(nodes: &TestCluster, copies: u32) {
    let mut change = PlacementChange::default();
    change.copies = Some(copies);
    until("a leader takes the rules", || {
        nodes.engine(1).admin().set_placement(change, PATIENCE).wait().is_ok()
    });
}

/// Waits until so many of three nodes have closed a shard, and returns these.
fn without(nodes: &TestCluster, id: u32, count: usize) -> Vec<usize> {
    until_some("nodes close the shard", || {
        let closed = (1..=3).filter(|node| of(nodes, *node, id).admin().check_open().wait().is_err());
        Some(closed.collect::<Vec<_>>()).filter(|closed| closed.len() == count)
    })
}

fn problem(nodes: &TestCluster, node: usize, kind: ProblemKind) -> Option<Problem> {
    nodes.engine(node).problems().into_iter().find(|problem| problem.kind == kind)
}

fn is_ready(nodes: &TestCluster, node: usize) -> bool {
    nodes.engine(node).status().wait().expect("it runs").ready
}

/// Registers the file `a` on node 1, and waits until all nodes have it.
fn fill(nodes: &TestCluster, id: u32) {
    let shard = of(nodes, 1, id);
    seal(&shard, "a", &[7; FETCHED_BYTES]);
    let done = shard.register("a".into(), patient(Durability::Landed(3))).wait().expect("committed");
    for node in 1..=3 {
        of(nodes, node, id).wait_installed(done.index, PATIENCE).wait().expect("it lands");
    }
}

/// A dozen calls said "the node has stopped" on a node without the shard. Calls that waited when the shard was closed
/// did so too, or never ended. A view outlived its shard, and then listed another manifest.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_every_call_on_a_node_that_the_shard_has_left_names_the_holders() {
    let nodes = TestCluster::new(3);
    fill(&nodes, 0);
    let handles: Vec<Handles> =
        (1..=3).map(|node| Handles::of(&nodes.shard(node), &node.to_string())).collect();
    let far = LogIndex(u64::MAX / 2);
    let waits = |node| {
        (nodes.shard(node).wait_installed(far, PATIENCE * 9), nodes.shard(node).view_from(far, PATIENCE * 9))
    };
    let mut waiting: Vec<_> = (1..=3).map(waits).collect();
    set_copies(&nodes, 2);
    let away = without(&nodes, 0, 1)[0];
    let (shard, own) = (nodes.shard(away), &handles[away - 1]);
    let others: Vec<String> = (1..=3).filter(|node| *node != away).map(|node| node.to_string()).collect();
    let words = format!("the shard is elsewhere, on these nodes: {}", others.join(", "));
    let (installed, view) = waiting.swap_remove(away - 1);
    assert!(matches!(installed.wait(), Err(WaitError::Elsewhere(_))));
    assert!(matches!(view.wait(), Err(ViewError::Elsewhere(_))));
    all_say(errors(nodes.engine(away), &shard, own.cursor), &words);
    all_say(own.errors(), &words);
    assert_eq!(shard.segments(None, 1).wait(), Err(NoAnswer::Stopped), "programs match this value");
    let no_member = SyncError::NotAMember { node: nodes.engine(away).config().node };
    assert_eq!(shard.admin().sync(SHORT).wait().err(), Some(no_member), "and this one");
    assert_eq!(block_on(nodes.engine(away).admin().sync_all(PATIENCE)).failed, []);
    until("no file of the shard stays open", || open_below(&nodes.root(away).join("shard-0000")).is_empty());
    // `verify` took the missing inventory for damage.
    until("the inventory is gone", || !nodes.root(away).join("shard-0000/.ringway/inventory").exists());
    let verified = support::binary::run(&["verify", "--root", nodes.root(away).to_str().expect("UTF-8")]);
    assert!(verified.status.success(), "{verified:?}");

    set_copies(&nodes, 3);
    until("the shard is back", || shard.admin().sync(PATIENCE).wait().is_ok());
    assert_eq!(own.view.find(SegmentFilter::All, None).wait().err(), Some(ViewError::Ended));
    let appended = own.log.append(b"late").wait();
    assert!(matches!(appended, Err(LogError::Elsewhere(_) | LogError::NotWriter { .. })), "{appended:?}");
}

/// The deletion of a shard waited for a pin in the only task that opened and deleted the shards of its core.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_pin_delays_no_other_shard_and_not_the_return_of_its_own() {
    let nodes = TestCluster::with(3, |builder| builder.shards(3));
    (0..3).for_each(|id| fill(&nodes, id));
    let mut pins: Vec<_> = (1..=3).map(|node| nodes.shard(node).pin_file("a").wait().ok()).collect();
    let events = |node| nodes.shard(node).events_now().wait().expect("it is open");
    let cursors: Vec<_> = (1..=3).map(events).collect();
    set_copies(&nodes, 1);
    let [first, second] = without(&nodes, 0, 2)[..] else { unreachable!("there are two") };
    let is_deleted = |node, id: u32| nodes.root(node).join(format!("shard-{id:04}/elsewhere")).exists();
    for id in 1..3 {
        without(&nodes, id, 2).into_iter().for_each(|node| until("it goes", || is_deleted(node, id)));
    }
    let waited = nodes.shard(second).next_events(cursors[second - 1]).wait();
    assert!(matches!(waited, Err(EventsError::Elsewhere(_))), "{waited:?}");
    assert!(matches!(nodes.shard(second).pin_file("a").wait(), Err(LocateError::Elsewhere(_))));
    let is_told = |one: &Problem| one.path.as_deref() == Some("a") && one.message.contains("pinned");
    until("the pin is a problem", || nodes.engine(second).problems().iter().any(is_told));
    assert!(is_ready(&nodes, second) && !is_deleted(first, 0));
    pins[first - 1] = None;
    until("the copy goes with its pin", || is_deleted(first, 0));

    set_copies(&nodes, 3);
    let shard = nodes.shard(second);
    until("the shard is back", || {
        (1..=3).all(|node| nodes.shard(node).admin().sync(PATIENCE).wait().is_ok())
    });
    let later = register(&nodes.shard(first), "later", b"x");
    shard.wait_installed(later.index, PATIENCE).wait().expect("it lands");
    for path in ["a", "later"] {
        shard.delete(path, "", patient(Durability::Committed)).wait().expect("committed");
    }
    until("a file without a pin goes", || !shard.directory().join("later").exists());
    assert!(shard.directory().join("a").exists(), "the pin still holds");
    assert!(!nodes.engine(second).problems().iter().any(is_told));
}

/// The adapter of a node whose shard had left and returned deleted the files that were not fetched again yet.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_an_adapter_deletes_nothing_because_its_shard_left_and_returned() {
    let nodes = TestCluster::new(3);
    fill(&nodes, 0);
    let adapter =
        |node| block_on(DirectoryAdapter::of(&nodes.shard(node), SealRule::All)).expect("it is open");
    let mut adapters: Vec<_> = (1..=3).map(adapter).collect();
    set_copies(&nodes, 1);
    let away = without(&nodes, 0, 2)[1];
    let (shard, adapter, options) =
        (nodes.shard(away), &mut adapters[away - 1], patient(Durability::Committed));
    until("the copy is deleted", || !shard.directory().join("a").exists());
    let refused = block_on(adapter.commit(&shard, options));
    assert!(matches!(refused, Err(CommitError::Change(ChangeError::Elsewhere(_)))), "{refused:?}");
    set_copies(&nodes, 3);
    until("the file is back", || {
        let _any_outcome = block_on(adapter.commit(&shard, options.within(SHORT)));
        shard.open_file("a").wait().is_ok()
    });
    assert_eq!(shard.are_registered(vec!["a".to_owned()], PATIENCE).wait(), Ok(vec![true]));
}

/// The adapter remembered a file as registered, although the shard had been recovered without it.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_an_adapter_registers_the_files_again_that_a_recovery_of_its_shard_has_lost() {
    let mut nodes = TestCluster::new(3);
    let change_options = patient(Durability::Committed);
    let mut adapter = block_on(DirectoryAdapter::of(&nodes.shard(3), SealRule::All)).expect("it is open");
    seal(&nodes.shard(3), "a", b"x");
    block_on(adapter.commit(&nodes.shard(3), change_options)).expect("committed").expect("news");
    (1..=3).for_each(|node| nodes.stop(node));
    for node in [1, 2] {
        fs::remove_dir_all(nodes.root(node).join("shard-0000")).expect("it exists");
        nodes.open(node);
    }
    let mut options = ShardRecoveryOptions::default();
    (options.confirmed, options.accept_loss) = (true, true);
    until("the shard goes on", || {
        nodes.engine(1).admin().recover_shard(ShardId(0), options, PATIENCE).wait().is_ok()
    });
    nodes.open(3);
    until("the file is registered again", || {
        let _any_outcome = block_on(adapter.commit(&nodes.shard(3), change_options.within(SHORT * 10)));
        nodes.shard(1).open_file("a").wait().is_ok()
    });
}

/// Flips a bit in the first record of a log. More batches follow it.
fn damage_log(shard: &Path) {
    let log = shard.join("raft/log-0000000000000001.ring");
    let mut bytes = fs::read(&log).expect("there");
    bytes[4096 + 34] ^= 1;
    fs::write(&log, bytes).expect("ours");
}

/// Returns the files below a folder that this process has open.
fn open_below(folder: &Path) -> BTreeSet<PathBuf> {
    let all = fs::read_dir("/proc/self/fd").expect("Linux").flatten();
    all.filter_map(|fd| fs::read_link(fd.path()).ok()).filter(|path| path.starts_with(folder)).collect()
}

/// One damaged shard kept the whole node from starting.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_runs_beside_a_damaged_shard_and_rejoin_brings_that_back_without_a_stop() {
    let mut nodes = TestCluster::with(3, |builder| builder.shards(2));
    (0..2).for_each(|id| fill(&nodes, id));
    let cursor = nodes.shard(3).events_now().wait().expect("it is open");
    nodes.stop(3);
    damage_log(&nodes.root(3).join("shard-0000"));
    nodes.open(3);
    let found = problem(&nodes, 3, ProblemKind::ShardUnopened).expect("it is a problem at once");
    assert!(found.shard == Some(0) && found.message.contains("log-"), "{found}");
    assert!(found.remedy.contains("ringway rejoin --config FILE --shard 0"), "{found}");
    register(&of(&nodes, 3, 1), "b", b"the other shard works");
    let status = nodes.engine(3).status().wait().expect("it runs");
    assert!(status.not_ready.iter().any(|why| why.starts_with("shard 0 cannot be opened")), "{status:?}");
    let shard = nodes.shard(3);
    all_say(errors(nodes.engine(3), &shard, cursor), "its log or snapshot is damaged");
    let failed = block_on(nodes.engine(3).admin().sync_all(PATIENCE)).failed;
    assert!(matches!(failed[..], [(ShardId(0), SyncError::Elsewhere(holders))] if holders.is_unopened()));
    assert!(
        nodes.engine(3).admin().raise_level(PATIENCE).wait().is_ok(),
        "the node knows that all groups exist"
    );
    let backups = nodes.root(3).with_file_name("backups");
    let backup = Backups::create(&backups, nodes.engine(3), &BackupOptions::default());
    let Err(BackupError::Incomplete(report)) = backup else { panic!("a shard is missing: {backup:?}") };
    assert_eq!(report.missing.iter().map(|gap| gap.shard).collect::<Vec<_>>(), [0]);
    // The node's copy counts neither as a good one nor as an empty one.
    for (asked, node) in [(3, 2), (1, 2), (3, 3), (1, 3)] {
        let mut options = RemovalOptions::default();
        options.wait = Some(SHORT.into());
        let removed = nodes.engine(asked).admin().remove_member_with(NodeId(node), options, PATIENCE).wait();
        let refused = text(removed);
        assert!(refused.contains("shard 0") && !refused.contains("shard 1"), "{asked}, {node}: {refused}");
        let undone = nodes.engine(1).admin().plan_member(NodeId(node), PlanChange::Drained(false), PATIENCE);
        undone.wait().expect("committed");
    }

    let second = nodes.config(3);
    assert!(matches!(nodes.builder(3).open(), Err(OpenError::InUse { .. })), "the root is in use");
    for in_use in [GroupId::CLUSTER, ShardId(1).group()] {
        let refused = rejoin(second.clone(), vec![ShardId(0).group(), in_use]);
        assert!(matches!(refused, Err(RejoinError::Root(RootError::InUse { .. }))), "{refused:?}");
    }
    assert_eq!(rejoin(second, vec![ShardId(0).group()]).expect("it is not open").aside.len(), 1);
    until("the node is ready", || is_ready(&nodes, 3));
    assert_eq!(problem(&nodes, 3, ProblemKind::ShardUnopened), None);
    register(&shard, "c", b"this one works again");
    assert_eq!(nodes.engine(3).status().wait().expect("it runs").shards[0].bytes_fetched, 0);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_shard_opens_by_itself_when_its_files_are_repaired_and_holds_nothing_open_until_then() {
    let mut nodes = TestCluster::unfounded(1, 5);
    let disk = nodes.root(1).with_file_name("disk");
    let open = |nodes: &mut TestCluster| {
        _ = nodes.open_as(1, |builder| builder.segments(ShardId(3), disk.join("data")))
    };
    open(&mut nodes);
    nodes.found();
    for id in 0..5 {
        seal(&of(&nodes, 1, id), "a", b"x");
        of(&nodes, 1, id).enqueue(Change::register("a")).wait().expect("queued");
        assert_eq!(of(&nodes, 1, id).admin().drain(PATIENCE).wait(), Ok(0));
    }
    nodes.stop(1);
    let root = nodes.root(1);
    let broken =
        ["shard-0001/queue", "shard-0002", "../disk", "log-mark.shard-0004"].map(|name| root.join(name));
    let kept = |path: &Path| PathBuf::from(format!("{}.kept", path.display()));
    for path in &broken {
        fs::rename(path, kept(path)).expect("ours");
        fs::write(path, [0x55; 8192]).expect("written");
    }
    open(&mut nodes);
    let unopened = |nodes: &TestCluster| -> Vec<u32> {
        let problems = nodes.engine(1).problems().into_iter();
        problems.filter(|one| one.kind == ProblemKind::ShardUnopened).filter_map(|one| one.shard).collect()
    };
    assert_eq!(unopened(&nodes), [1, 2, 3, 4]);
    register(&nodes.shard(1), "b", b"x");
    let refused = of(&nodes, 1, 3).admin().check_open().wait();
    assert!(matches!(refused, Err(ShardError::Elsewhere(holders)) if holders.is_unopened()), "{refused:?}");
    // The queue is read last, when the shard's group runs already.
    until("a failed attempt leaves no file open", || open_below(&root.join("shard-0001")).is_empty());
    for path in &broken {
        fs::remove_file(path).expect("ours");
        if fs::rename(kept(path), path).is_err() {
            // The node has made the folder anew in between.
            fs::remove_dir_all(path).and_then(|()| fs::rename(kept(path), path)).expect("ours");
        }
    }
    until("all shards are open", || is_ready(&nodes, 1));
    assert_eq!(unopened(&nodes), [0; 0]);
    (0..5).for_each(|id| assert!(of(&nodes, 1, id).open_file("a").wait().is_ok(), "shard {id}"));
}

/// Only the start read the trash, so the files in it were forgotten if their disk was mounted later.
#[test]
fn a_shard_whose_disk_comes_late_has_its_trash() {
    let mut nodes = TestCluster::unfounded(2, 2);
    let (disk, away) = (nodes.root(2).with_file_name("disk"), nodes.root(2).with_file_name("away"));
    let open = |nodes: &mut TestCluster| {
        let mut rules = TrashRules::default();
        rules.free_percent = 0;
        nodes.open_as(2, |builder| builder.trash(rules).segments(ShardId(0), disk.join("data")));
    };
    let trashed = |nodes: &TestCluster| nodes.engine(2).admin().trash_status().wait().expect("it runs").files;
    nodes.open(1);
    open(&mut nodes);
    nodes.found();
    register(&nodes.shard(1), "a", &[7; FETCHED_BYTES]);
    nodes.shard(2).admin().sync(PATIENCE).wait().expect("it lands");
    nodes.shard(1).delete("a", "", patient(Durability::Committed)).wait().expect("committed");
    until("the file is in the trash", || trashed(&nodes) == 1);
    nodes.stop(2);
    fs::rename(&disk, &away).and_then(|()| std::os::unix::fs::symlink("nowhere", &disk)).expect("ours");
    open(&mut nodes);
    assert_eq!(trashed(&nodes), 0);
    fs::remove_file(&disk).and_then(|()| fs::rename(&away, &disk)).expect("ours");
    until("the shard opens", || nodes.shard(2).admin().check_open().wait().is_ok());
    assert_eq!(trashed(&nodes), 1);
}

#[test]
fn a_node_that_can_open_no_shard_does_not_start_and_one_that_lacks_a_shard_founds_no_cluster() {
    let mut nodes = TestCluster::unfounded(1, 2);
    let blocked = [0, 1].map(|id| nodes.root(1).join(format!("shard-000{id}/raft")));
    for path in &blocked {
        fs::create_dir_all(path.parent().expect("in the root"))
            .and_then(|()| fs::write(path, ""))
            .expect("made");
    }
    let refused = nodes.builder(1).open();
    assert!(
        matches!(&refused, Err(OpenError::Files { path, .. }) if path.ends_with("shard-0000")),
        "{refused:?}"
    );
    fs::remove_file(&blocked[0]).expect("ours");
    let refused = text(nodes.open(1).admin().bootstrap_within(BOOTSTRAP_TIMEOUT).wait());
    assert!(refused.contains("cannot open the shard"), "{refused}");
    fs::remove_file(&blocked[1]).expect("ours");
    until("the shard opens", || of(&nodes, 1, 1).admin().check_open().wait().is_ok());
    nodes.found();
    register(&of(&nodes, 1, 1), "a", b"x");
}
