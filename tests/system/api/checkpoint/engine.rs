//! Engine for the tests of checkpoints, with files that the test chooses. It counts its freezes and thaws.

use std::fs;
use std::path::Path;
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

use ringway::admin::checkpoint::{
    ActiveFile, ActiveFiles, CaptureMode, CheckpointError, Checkpointing, Frozen,
};
use ringway::testing::TestCluster;
use ringway::{Durability, Shard};
use tempfile::TempDir;

use crate::nodes::patient;
use support::wait::{NEVER, PATIENCE, until};

/// Lease that no test waits out.
pub const LEASE: Duration = NEVER;
/// Size of a file that no test can copy completely.
pub const ENDLESS: u64 = 8 << 30;

type Freeze = Box<dyn Fn() -> Result<Frozen, String> + Send + Sync>;

/// Hook of the test, with a record of the calls.
pub struct Engine {
    freeze: Freeze,
    calls: Mutex<Calls>,
    changed: Condvar,
}

#[derive(Clone, Copy, Default, Debug)]
pub struct Calls {
    pub frozen: u32,
    pub thawed: u32,
}

impl Engine {
    pub fn new(freeze: impl Fn() -> Result<Frozen, String> + Send + Sync + 'static) -> Arc<Self> {
        Arc::new(Self { freeze: Box::new(freeze), calls: Mutex::default(), changed: Condvar::new() })
    }

    /// Returns an engine that always has the same files.
    pub fn of(files: Vec<ActiveFile>) -> Arc<Self> {
        Self::new(move || Ok(files.clone().into()))
    }

    pub fn calls(&self) -> Calls {
        *self.calls.lock().expect("nobody panics with it")
    }

    /// Waits until the calls fulfil a condition.
    #[track_caller]
    pub fn until(&self, what: &str, is_so: impl Fn(&Calls) -> bool) -> Calls {
        let calls = self.calls.lock().expect("nobody panics with it");
        let waited = self.changed.wait_timeout_while(calls, PATIENCE, |calls| !is_so(calls));
        let (calls, waited) = waited.expect("nobody panics with it");
        assert!(!waited.timed_out(), "not in time: {what}: {calls:?}");
        *calls
    }
}

impl ActiveFiles for Engine {
    fn freeze(&self) -> Result<Frozen, String> {
        {
            let mut calls = self.calls.lock().expect("nobody panics with it");
            calls.frozen += 1;
        }
        self.changed.notify_all();
        (self.freeze)()
    }

    fn thaw(&self) {
        {
            let mut calls = self.calls.lock().expect("nobody panics with it");
            calls.thawed += 1;
        }
        self.changed.notify_all();
    }
}

/// Starts a checkpoint of an engine with a long lease.
pub fn ask(shard: &Shard, engine: &Arc<Engine>) -> Checkpointing {
    shard.admin().checkpoint(
        Arc::clone(engine) as Arc<dyn ActiveFiles>,
        LEASE,
        patient(Durability::Committed),
    )
}

/// Runs a checkpoint that has to fail, with the given lease, and returns its error.
pub fn within(shard: &Shard, engine: &Arc<Engine>, lease: Duration) -> CheckpointError {
    let asked = shard.admin().checkpoint(
        Arc::clone(engine) as Arc<dyn ActiveFiles>,
        lease,
        patient(Durability::Committed),
    );
    asked.wait().expect_err("there is none")
}

/// Returns a file whose copy takes longer than any lease. It is on a file system in memory, so the copy cannot share
/// its blocks.
pub fn endless() -> (TempDir, ActiveFile) {
    let dir = tempfile::tempdir_in("/dev/shm").expect("a directory in memory");
    let file = dir.path().join("endless");
    fs::File::create(&file).and_then(|file| file.set_len(ENDLESS)).expect("sparse");
    (dir, ActiveFile::new(file, "endless", CaptureMode::Copy { bytes: ENDLESS }))
}

fn names(folder: &Path) -> Vec<String> {
    let list = fs::read_dir(folder).expect("it is there");
    list.map(|entry| entry.expect("readable").file_name().to_string_lossy().into_owned()).collect()
}

/// Checks that a failed checkpoint leaves nothing: no captured file, no pin and no segment.
#[track_caller]
pub fn nothing_left(nodes: &TestCluster, node: usize) {
    let private = nodes.shard(node).directory().parent().expect("below its shard").join(".ringway");
    let of = |folder: &str| names(&private.join(folder));
    until("what was captured is gone", || of("checkpoints").is_empty());
    assert_eq!(of("pins"), [""; 0]);
    assert_eq!(names(nodes.shard(node).directory()), [""; 0]);
    assert!(nodes.shard(node).segments(None, 10).wait().expect("a page").segments.is_empty());
}
