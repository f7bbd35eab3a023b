//! Opens a journal, and sees to it that its shard has a writer lease.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use super::steps::Journal;
use super::watch::refuse_cuts;
use crate::base::ids::{Nanos, ShardId};
use crate::embed::log::{LogFiles, check_level};
use crate::handles::engine::Engine;
use crate::node::state::request::{ask_control, from_now};
use crate::shard::types::duties::DutyError;
use crate::shard::types::log::{LogError, LogOptions};
use crate::shard::types::reply::Reply;
use crate::state::cluster::{LeaseId, LeaseKind, LeaseMode, LeaseRule};
use crate::uring::{Core, sleep};

/// Pause before the cluster's leader is asked again.
const RETRY: Nanos = Nanos::from_millis(20);
/// Folders of a journal.
const LOG_FOLDER: &str = "wal";
const FILES_FOLDER: &str = "files";

/// Value for the last opening of each journal on a node. Two journals of one name would replace each other's writers.
#[derive(Default)]
struct Latest(Mutex<BTreeMap<(ShardId, String), Arc<()>>>);

impl Engine {
    /// Opens the [`Journal`] with this name in shard 0, with the default options.
    pub fn journal(&self, name: impl Into<String>) -> Reply<Journal, LogError> {
        Journal::open(self, ShardId(0), name, LogOptions::default())
    }
}

impl Journal {
    /// Opens a journal on this node. The name is a folder in the shard's directory, and need not exist. An earlier
    /// journal of that name on this node ends.
    ///
    /// If the shard has no writer lease, the call gives it an automatic one. From then on, only the holder changes
    /// that shard. So open the journal on every node whose duty includes writing.
    ///
    /// # Errors
    /// The name is no path, the shard does not exist or replicates cuts, or no majority answers within the options'
    /// time for an opening.
    pub fn open(
        engine: &Engine,
        shard: ShardId,
        name: impl Into<String>,
        options: LogOptions,
    ) -> Reply<Self, LogError> {
        let engine = engine.clone();
        let name = name.into();
        Reply::of(async move {
            let handle = engine.shard(shard).map_err(|error| LogError::Refused { why: error.to_string() })?;
            LogFiles { shard: handle.clone(), name: name.clone() }.check_name()?;
            if name.split('/').skip(1).any(|folder| [LOG_FOLDER, FILES_FOLDER].contains(&folder)) {
                let why =
                    format!("the folders {LOG_FOLDER:?} and {FILES_FOLDER:?} belong to another journal");
                return Err(LogError::Name { why });
            }
            let has_lease = has_lease(&engine, shard, options.open_timeout).await?;
            check_level(&handle).await?;
            refuse_cuts(&handle)?;
            if !has_lease {
                let rule = LeaseRule { mode: LeaseMode::Automatic, ..LeaseRule::default() };
                let set =
                    engine.admin().set_shard_lease(shard, LeaseKind::Writer, rule, options.open_timeout);
                set.await.map_err(without_lease)?;
            }
            let log = LogFiles { shard: handle, name: format!("{name}/{LOG_FOLDER}") };
            log.check_name()?;
            let latest = Arc::new(());
            let is_latest = Arc::downgrade(&latest);
            engine.local::<Latest>().0.lock().insert((shard, name.clone()), latest);
            Ok(Self::new(engine, log, format!("{name}/{FILES_FOLDER}/"), options, is_latest))
        })
    }
}

/// Returns whether the writer lease of a shard is on. An outdated "no" would replace the rule of an operator.
fn has_lease(engine: &Engine, shard: ShardId, timeout: Nanos) -> Reply<bool, LogError> {
    ask_control(engine.first_core(), async move |control| {
        let until = from_now(timeout);
        while control.group.read_barrier(until.since(Core::current().now())).await.is_err() {
            if Core::current().now() >= until {
                return Err(LogError::TimedOut);
            }
            sleep(RETRY).await;
        }
        Ok(control.group.state().lease(LeaseId::writer(shard)).is_on())
    })
}

fn without_lease(error: DutyError) -> LogError {
    match error {
        DutyError::NoLeader { .. } | DutyError::OutcomeUnknown => LogError::TimedOut,
        DutyError::Stopped => LogError::Stopped,
        DutyError::Busy => LogError::Busy,
        DutyError::NotFounded
        | DutyError::LevelTooLow
        | DutyError::Refused { .. }
        | DutyError::Unknown { .. }
        | DutyError::NoSuccessor
        | DutyError::HandOverWaits => {
            LogError::Refused { why: format!("the shard cannot get a writer lease: {error}") }
        }
    }
}
