//! Checks that each freeze ends exactly once: after the copy, when its lease expires, or when the caller drops its
//! request.

use std::fs;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use ringway::Durability;
use ringway::admin::checkpoint::{ActiveFile, ActiveFiles, CaptureMode, CheckpointError, Frozen};
use ringway::internal::BOOTSTRAP_TIMEOUT;
use ringway::testing::TestCluster;

use super::engine::{Engine, LEASE, ask, endless, nothing_left, within};
use crate::disk::Disk;
use crate::nodes::patient;
use support::wait::{PATIENCE, until, with_enough_time};

#[test]
fn a_lease_that_ends_while_files_are_copied_thaws_and_leaves_nothing() {
    with_enough_time("the engine is thawed when it is told", Duration::from_millis(150), expires_in_the_copy);
}

/// Returns `None` if the lease has ended before the hook had frozen the engine, which is then thawed later.
fn expires_in_the_copy(lease: Duration) -> Option<()> {
    let nodes = TestCluster::new(1);
    let (_memory, active) = endless();
    let small = nodes.root(1).join("small");
    fs::write(&small, b"small").expect("written");
    let first = ActiveFile::new(&small, "small", CaptureMode::Link);
    let engine = Engine::of(vec![first.clone(), active]);
    let asked = Instant::now();
    let error = within(&nodes.shard(1), &engine, lease);
    assert_eq!(error, CheckpointError::LeaseExpired { after: lease });
    let calls = engine.calls();
    if (calls.frozen, calls.thawed) != (1, 1) {
        return None;
    }
    assert!(asked.elapsed() >= lease, "{:?}", asked.elapsed());
    nothing_left(&nodes, 1);
    let status = nodes.engine(1).status().wait().expect("it runs").shards[0].checkpoints;
    assert_eq!((status.made, status.failed, status.expired), (0, 1, 1));
    assert!(status.frozen_micros_max >= 150_000, "{status:?}");
    until("the next one may begin", || ask(&nodes.shard(1), &Engine::of(vec![first.clone()])).wait().is_ok());
    Some(())
}

/// The disk of the shard accepts no writes any more. So the thread that copies hangs and cannot check the lease.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_disk_that_hangs_does_not_keep_the_engine_frozen() {
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a directory");
    let Some(_disk) = Disk::mount(dir.path(), 64) else { return };
    let mut nodes = TestCluster::unfounded(1, 1);
    let segments = dir.path().join("segments");
    nodes.open_as(1, |builder| builder.segments(ringway::ShardId(0), segments));
    assert_eq!(nodes.engine(1).admin().bootstrap_within(BOOTSTRAP_TIMEOUT).wait(), Ok(()));
    nodes.leader();
    let source = nodes.root(1).join("active");
    fs::write(&source, b"active").expect("written");
    let at = dir.path().to_owned();

    let files = vec![ActiveFile::new(source, "active", CaptureMode::Copy { bytes: 6 })];
    let engine = Engine::of(files.clone());
    // Whatever happens to the test, this ends the freeze of the disk, so that no process stays blocked.
    let unfreeze = format!("timeout {} cat; fsfreeze --unfreeze {}", PATIENCE.as_secs(), at.display());
    let mut help = Command::new("sh");
    help.args(["-c", &unfreeze]).stdin(Stdio::piped());
    let mut help = help.spawn().expect("it runs");
    assert!(Command::new("fsfreeze").arg("--freeze").arg(&at).status().expect("fsfreeze").success());
    // The hook has to return within the lease, also on a busy machine.
    let lease = Duration::from_secs(3);
    let error = catch_unwind(AssertUnwindSafe(|| within(&nodes.shard(1), &engine, lease)));
    let (calls, while_hung) = (engine.calls(), Engine::of(files.clone()));
    let busy = catch_unwind(AssertUnwindSafe(|| within(&nodes.shard(1), &while_hung, lease)));
    // The wait closes the standard input of the helper.
    assert!(help.wait().expect("it ends").success());
    assert_eq!(error.expect("an error"), CheckpointError::LeaseExpired { after: lease });
    assert_eq!((calls.frozen, calls.thawed), (1, 1));
    assert_eq!(busy.expect("an error"), CheckpointError::Busy, "while the copy has not come back");
    nothing_left(&nodes, 1);
    until("the next one may begin", || ask(&nodes.shard(1), &Engine::of(files.clone())).wait().is_ok());
}

#[test]
fn a_freeze_that_returns_after_its_lease_is_thawed_then() {
    let nodes = TestCluster::new(1);
    let (goes_on, waits) = std::sync::mpsc::channel::<()>();
    let waits = std::sync::Mutex::new(waits);
    let engine = Engine::new(move || {
        waits.lock().expect("once").recv_timeout(PATIENCE).expect("told to");
        Ok(Frozen::default())
    });
    let lease = Duration::from_millis(100);
    assert_eq!(within(&nodes.shard(1), &engine, lease), CheckpointError::LeaseExpired { after: lease });
    assert_eq!(engine.calls().thawed, 0, "told before it came back");
    goes_on.send(()).expect("it waits");
    engine.until("thawed", |calls| calls.thawed == 1);
    nothing_left(&nodes, 1);
}

#[test]
fn dropping_the_reply_ends_the_freeze_at_once() {
    let nodes = TestCluster::new(1);
    let (_memory, active) = endless();
    for panics in [false, true] {
        let engine = Engine::of(vec![active.clone()]);

        thread::scope(|scope| {
            let (shard, engine) = (nodes.shard(1), &engine);
            let asker = scope.spawn(move || {
                let asked = shard.admin().checkpoint(
                    Arc::clone(engine) as Arc<dyn ActiveFiles>,
                    LEASE,
                    patient(Durability::Committed),
                );
                engine.until("frozen", |calls| calls.frozen == 1);
                assert!(!panics, "on purpose");
                drop(asked);
            });
            assert_eq!(asker.join().is_err(), panics);
        });
        engine.until("thawed long before the lease ends", |calls| calls.thawed == 1);
        nothing_left(&nodes, 1);
        assert_eq!(engine.calls().thawed, 1);
        let free =
            || !matches!(ask(&nodes.shard(1), &Engine::of(Vec::new())).wait(), Err(CheckpointError::Busy));
        until("the shard is free", free);
    }
}

#[test]
fn a_checkpoint_whose_reply_is_dropped_after_the_thaw_is_still_registered() {
    let nodes = TestCluster::new(1);
    let file = nodes.root(1).join("active");
    fs::write(&file, b"active").expect("written");
    let engine = Engine::of(vec![ActiveFile::new(file, "active", CaptureMode::Copy { bytes: 6 })]);
    let asked = ask(&nodes.shard(1), &engine);
    engine.until("thawed", |calls| calls.thawed == 1);
    drop(asked);
    until("it is registered", || {
        nodes.shard(1).segments(None, 1).wait().expect("a page").segments.len() == 1
    });
    assert_eq!(engine.calls().thawed, 1);
}

#[test]
fn a_freeze_that_fails_is_not_thawed_and_one_that_panics_is() {
    let nodes = TestCluster::new(1);
    let freeze = |engine: &Arc<Engine>| {
        let error = within(&nodes.shard(1), engine, LEASE);
        let CheckpointError::Freeze { why } = error else { panic!("{error:?}") };
        (why, engine.calls().thawed)
    };
    let engine = Engine::new(|| Err("compacting".to_owned()));
    assert_eq!(freeze(&engine), ("compacting".to_owned(), 0));
    let engine = Engine::new(|| panic!("on purpose"));
    assert_eq!(freeze(&engine), ("its hook panicked".to_owned(), 1));
    nothing_left(&nodes, 1);
    assert_eq!(nodes.engine(1).status().wait().expect("it runs").shards[0].checkpoints.failed, 2);
}

#[test]
fn a_node_that_stops_meanwhile_thaws_all_the_same() {
    let mut nodes = TestCluster::new(1);
    let file = nodes.root(1).join("active");
    fs::write(&file, b"active").expect("written");
    let (goes_on, waits) = std::sync::mpsc::channel::<()>();
    let waits = std::sync::Mutex::new(waits);
    let engine = Engine::new(move || {
        waits.lock().expect("once").recv_timeout(PATIENCE).expect("told to");
        Ok(vec![ActiveFile::new(&file, "active", CaptureMode::Copy { bytes: 6 })].into())
    });
    let asked = ask(&nodes.shard(1), &engine);
    engine.until("it is being frozen", |calls| calls.frozen == 1);
    nodes.stop(1);
    goes_on.send(()).expect("it waits");
    assert_eq!(asked.wait(), Err(CheckpointError::Stopped));
    assert_eq!(engine.calls().thawed, 1);
    nodes.open(1);
    nothing_left(&nodes, 1);
}
