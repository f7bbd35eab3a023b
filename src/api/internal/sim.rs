//! A node without threads, for the simulator. The simulator makes and drives the node's cores, and everything that runs
//! on them is the code of the product.

use std::rc::Rc;
use std::sync::Arc;

use crate::base::config::NodeConfig;
use crate::base::ids::{GroupId, Incarnation, Nanos, ShardId};
use crate::handles::engine::{Engine, Hosts};
use crate::handles::shard::{PinnedSegment, Shard};
use crate::net::auth::{Secret, SecretSet};
use crate::node::calls::find::land_and_locate;
use crate::node::offline::generation::recover::{
    Disks, RecoverError, RecoverRequest, Recovery, recover_root,
};
use crate::node::offline::rejoin::{RejoinError, Rejoining, set_aside};
use crate::node::offline::seal::{SealError, seal_root, take_seal};
use crate::node::open::{self, Opened};
use crate::node::state::core_parts::{CoreParts, HOST_SIMULATOR};
use crate::node::state::duty_board::DutyBoard;
use crate::node::state::request::{Need, Request};
use crate::node::state::test_hooks::{Hooks, Watch};
use crate::shard::types::error::{LocateError, OpenError};
use crate::shard::types::lookup::SegmentRef;
use crate::shard::types::reply::{Reply, reply};
use crate::store::segment::{TrashIndex, TrashRules};
use crate::uring::{Core, MailReceiver, Priority};

/// Time without a change after which a group sleeps. It is short, so that the groups of every test sleep and wake.
const SLEEP_AFTER: Nanos = Nanos::from_millis(400);

/// Node that is being opened, core by core.
pub struct Opening {
    parts: CoreParts,
    mailboxes: std::vec::IntoIter<MailReceiver<Request>>,
    hooks: Hooks,
    next: u16,
}

impl Opening {
    /// Begins to open a node of this configuration. The node's directories must exist.
    ///
    /// # Errors
    /// The configuration or the secret is not valid.
    pub fn new(
        config: NodeConfig,
        secret: &str,
        boot: [u8; 16],
        watch: Rc<dyn Watch>,
    ) -> Result<Self, OpenError> {
        config.check().map_err(OpenError::Config)?;
        let secret = Secret::parse(secret.as_bytes());
        let secret = secret.map_err(|error| OpenError::Secret { why: error.to_string() })?;
        let secrets = SecretSet::new(secret, None).with_plain_beyond_loopback(true);
        let (defaults, mailboxes) = CoreParts::new(config, secrets, boot, SLEEP_AFTER)?;
        let parts = CoreParts { duties: Arc::new(DutyBoard::simulated()), host: HOST_SIMULATOR, ..defaults };
        Ok(Self { parts, mailboxes: mailboxes.into_iter(), hooks: Hooks { watch: Some(watch) }, next: 0 })
    }

    /// Gives the node a trash. Call this before the first core starts.
    pub fn use_trash(&mut self, rules: TrashRules) {
        self.parts.trash = Some(TrashIndex::new(rules));
    }

    /// Configures a number of copies, as `Builder::copies` does. Call this before the first core starts.
    pub fn copies(&mut self, copies: u32) {
        self.parts.first_copies = copies;
    }

    /// Gives the node sections, as `Builder::cut_shards` does. Call this before the first core starts.
    pub fn cut_shards(&mut self, shards: impl IntoIterator<Item = ShardId>) {
        self.parts.duties.add_sections(shards);
    }

    /// Starts the next core, after the core before it has answered. Returns `None` when all cores are started.
    pub fn start(&mut self, core: &Core) -> Option<Reply<Opened, OpenError>> {
        let mail = self.mailboxes.next()?;
        let parts = self.parts.for_core(self.next);
        self.next += 1;
        let (replier, waiting) = reply();
        let run = open::run_watched(parts, self.hooks.clone(), mail, replier);
        drop(core.spawn(Priority::Urgent, run));
        Some(waiting)
    }

    /// Returns the number of the core that is started next.
    #[must_use]
    pub fn next_core(&self) -> Option<u16> {
        (self.next < self.parts.config.cores.count).then_some(self.next)
    }

    /// Returns the node's handle, as an embedder has it. `first` is the answer of the first core.
    #[must_use]
    pub fn engine(self, first: Opened) -> Engine {
        Engine::new(self.parts, first, Hosts::Threads(Vec::new()))
    }
}

impl Shard {
    /// Pins a segment whose file is on this node, as `Object::pin` does, but in one visit to the core. So a reply that
    /// nobody polls holds the pin too.
    #[doc(hidden)]
    pub fn pin_file(&self, which: impl Into<SegmentRef>) -> Reply<PinnedSegment, LocateError> {
        let which = which.into();
        let directory = self.directory().to_owned();
        self.ask_with(Need::Pin, async move |shard, replier| {
            let located = land_and_locate(shard, &which).await;
            replier.answer(located.map(|located| {
                let pin = shard.replication.pin(located.id);
                PinnedSegment::new(located, &directory, pin)
            }));
        })
    }
}

/// Sets groups of a stopped node aside, as `ringway rejoin` does, on the core that runs this.
///
/// # Errors
/// `RejoinError`.
pub async fn rejoin_here(config: &NodeConfig, groups: &[GroupId]) -> Result<Rejoining, RejoinError> {
    set_aside(config, groups).await
}

/// Seals the root of a stopped node, or removes the seal with `take`, as `ringway seal` and `ringway take --undo` do.
/// The work is done on the calling core. A node does not start in between.
///
/// # Errors
/// `SealError`.
pub async fn seal_here(config: &NodeConfig, take: bool) -> Result<Incarnation, SealError> {
    if take { take_seal(config, true).await } else { seal_root(config).await }
}

/// Recovers a cluster on the root of a stopped node, as `ringway recover` does, on the core that runs this.
///
/// # Errors
/// `RecoverError`.
pub async fn recover_here(request: RecoverRequest, secret: &str) -> Result<Recovery, RecoverError> {
    let secret = Secret::parse(secret.as_bytes());
    let secret = secret.map_err(|error| RecoverError::Secret { why: error.to_string() })?;
    recover_root(request, SecretSet::new(secret, None).with_plain_beyond_loopback(true), Disks::Simulated)
        .await
}
