//! Runs openraft's storage suite on the log and the state machine storage.

use std::rc::Rc;

use openraft::StorageError;
use openraft::testing::log::{StoreBuilder, Suite};

use crate::base::ids::GroupId;
use crate::base::limits::LOG_FILE_BYTES;
use crate::state::manifest::State;
use crate::uring::Notify;

use super::log::Log;
use super::own_log::OwnLog;
use super::state_store::StateMachineStore;
use super::testing::{on_core, open, scratch};
use super::types::Types;

struct Stores;

impl StoreBuilder<Types, Log, StateMachineStore<State>, tempfile::TempDir> for Stores {
    async fn build(&self) -> Result<(tempfile::TempDir, Log, StateMachineStore<State>), StorageError<Types>> {
        let folder = scratch();
        let group = GroupId(1);
        let changed = Rc::new(Notify::default());
        let log = Log::open(open(&folder).await, group, LOG_FILE_BYTES).await.expect("an empty directory");
        let state_store = StateMachineStore::open(group, OwnLog::NOBODY, open(&folder).await, None, changed);
        Ok((folder, log, state_store.await.expect("an empty directory")))
    }
}

#[test]
fn log_and_state_pass_openrafts_suite() {
    on_core(Suite::test_all(Stores)).expect("the suite passes");
}
