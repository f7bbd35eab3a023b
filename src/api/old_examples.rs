//! Second names that examples in the documentation of 0.1.19 use. A program that was copied from there keeps compiling
//! (`tests/system/released/manual/frozen`). Nothing else may use them.

use std::sync::Arc;

use crate::base::ids::Nanos;
use crate::base::limits::BOOTSTRAP_TIMEOUT;
use crate::embed::checkpoint::{ActiveFiles, Checkpointing};
use crate::handles::engine::Engine;
use crate::handles::shard::Shard;
use crate::shard::types::change::ChangeOptions;
use crate::shard::types::error::{BootstrapError, LocateError};
use crate::shard::types::health::ScrubReport;
use crate::shard::types::reply::Reply;

/// Both names are at the crate root.
pub mod engine {
    pub use crate::shard::types::change::{ChangeOptions, Durability};
}

impl Engine {
    #[doc(hidden)]
    #[deprecated = "call `admin().bootstrap_within`"]
    pub fn bootstrap(&self) -> Reply<(), BootstrapError> {
        self.admin().bootstrap_within(BOOTSTRAP_TIMEOUT)
    }
}

impl Shard {
    #[doc(hidden)]
    #[deprecated = "call `admin().checkpoint`"]
    pub fn checkpoint(
        &self,
        hooks: Arc<dyn ActiveFiles>,
        lease: impl Into<Nanos>,
        options: ChangeOptions,
    ) -> Checkpointing {
        self.admin().checkpoint(hooks, lease, options)
    }

    #[doc(hidden)]
    #[deprecated = "call `admin().scrub`"]
    pub fn scrub(&self, timeout: impl Into<Nanos>) -> Reply<ScrubReport, LocateError> {
        self.admin().scrub(timeout)
    }
}
