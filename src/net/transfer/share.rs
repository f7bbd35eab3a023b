//! Shares: parts of a segment that come from other nodes than its source, at the same time as the source's own part.
//!
//! A node is responsible for its share only. The node may send something else, send the share too late, or not send it
//! at all. This is then reported for the node ([`Told`]), and the source is asked for the missing chunks.

use std::cell::Cell;
use std::ops::Range;
use std::pin::pin;

use futures_util::future::{Either, select};
use futures_util::stream::{self, StreamExt};

use crate::base::config::Work;
use crate::base::ids::NodeId;
use crate::base::limits::{SPREAD_ASKS_MAX, SPREAD_PAUSE};
use crate::base::log_target;
use crate::net::transport::Peer;
use crate::store::segment::Landing;
use crate::uring::{Core, deadline, sleep};

use super::failure::Failure;
use super::fetch::{Fetcher, Receiving, WHOLE, lacking, missing};
use super::session::{Lane, Request};
use super::spread::{Part, Patience};

/// Part of a segment, and the address of its node.
#[derive(Clone, Debug)]
pub struct Share {
    /// Part of the segment.
    pub part: Part,
    /// Address of the part's node.
    pub peer: Peer,
}

/// Progress of a share.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Told {
    /// The node is asked for the share. One of the other values follows.
    Asked,
    /// All of the share has arrived.
    Came,
    /// The node does not deliver the share.
    Failed(Failure),
    /// The share came more slowly than the source would have sent it.
    Late,
    /// The fetch of the segment ended before the share did. That says nothing about the node.
    GivenUp,
}

/// Callback for the progress of each share.
pub(super) type Tell<'a> = &'a dyn Fn(NodeId, Told);

/// Share that its node was asked for. Its end is reported at the latest when this is dropped.
struct Asked<'a> {
    node: NodeId,
    tell: Tell<'a>,
    is_late: &'a Cell<bool>,
    is_told: bool,
}

impl<'a> Asked<'a> {
    fn of(node: NodeId, tell: Tell<'a>, is_late: &'a Cell<bool>) -> Self {
        tell(node, Told::Asked);
        Self { node, tell, is_late, is_told: false }
    }

    fn end(mut self, told: Told) {
        self.is_told = true;
        (self.tell)(self.node, told);
    }
}

impl Drop for Asked<'_> {
    fn drop(&mut self) {
        if !self.is_told {
            (self.tell)(self.node, if self.is_late.get() { Told::Late } else { Told::GivenUp });
        }
    }
}

impl Fetcher {
    /// Receives the source's own part and the other nodes' shares at once, and then the missing chunks from the source.
    /// If the source's own part is present already, the source is asked for everything, because it would have nothing
    /// to do meanwhile.
    pub(super) async fn receive_spread(
        &self,
        from: &mut Receiving<'_>,
        own: Range<u32>,
        asked: Range<u32>,
        others: &[Share],
        tell: Tell<'_>,
    ) -> Result<(), Failure> {
        let landing = from.landing;
        let work = from.work;
        let begun = Core::current().now();
        let is_late = Cell::new(false);
        let count = lacking(landing, &own);
        if count > 0 {
            let own = pin!(self.receive_own(from, own, asked));
            let shares = pin!(self.receive_shares(others, work, landing, tell, &is_late));
            match select(own, shares).await {
                Either::Left((done, shares)) => {
                    done?;
                    let now = Core::current().now();
                    let patience = Patience::new(count, now.since(begun), now);
                    is_late.set(!wait(shares, patience, landing).await);
                }
                Either::Right(((), own)) => own.await?,
            }
        }
        self.receive_own(from, WHOLE, 0..0).await
    }

    /// Receives the shares of all nodes other than the source at once.
    async fn receive_shares(
        &self,
        shares: &[Share],
        work: Work,
        landing: &Landing,
        tell: Tell<'_>,
        is_late: &Cell<bool>,
    ) {
        let one = async |share: &Share| {
            let asked = Asked::of(share.part.node, tell, is_late);
            let told = match self.receive_share(share, work, landing).await {
                Ok(()) => Told::Came,
                Err(failure) => {
                    let segment = landing.want().id;
                    let node = share.part.node;
                    tracing::debug!(
                        target: log_target::TRANSFER,
                        %segment,
                        %node,
                        failure = failure.word(),
                        "a share does not come from its node"
                    );
                    // The fetch may still succeed, and would then hide the error of this node's disk.
                    if matches!(failure, Failure::Disk | Failure::DiskFull) {
                        self.stats.failed.count();
                        self.stats.failures[failure.place()].count();
                    }
                    Told::Failed(failure)
                }
            };
            asked.end(told);
        };
        let shares = shares.iter().filter(|share| missing(landing, &share.part.chunks).next().is_some());
        stream::iter(shares).for_each_concurrent(None, one).await;
    }

    /// Receives one share. A replica may learn of the segment later than this node, so it is asked again for a while.
    /// Each time uses a new request: a refused request may receive more refusals, one for each range.
    async fn receive_share(&self, share: &Share, work: Work, landing: &Landing) -> Result<(), Failure> {
        let Share { part, peer } = share;
        let once = async || {
            let request = self.sessions.request((part.node, Lane::Share, work), *peer).await?;
            let Request { asker, mut answers } = request;
            let asker = &asker;
            let answers = &mut answers;
            let mut from = Receiving {
                asker,
                answers,
                source: part.node,
                peer: *peer,
                work,
                landing,
                hired: Vec::new(),
            };
            // If the share is late, its remaining answers would occupy the stream for nothing.
            let middle = asker.or_hang_up();
            let ended = self.receive_missing(&mut from, part.chunks.clone(), false).await;
            middle.keep();
            ended
        };
        let mut asked = 0;
        loop {
            match once().await {
                Err(Failure::NotHere) if asked < SPREAD_ASKS_MAX => asked += 1,
                ended => return ended,
            }
            sleep(SPREAD_PAUSE).await;
        }
    }
}

/// Waits for shares as long as `patience` allows. Returns whether they have ended.
pub(super) async fn wait(
    mut shares: impl Future<Output = ()> + Unpin,
    mut patience: Patience,
    landing: &Landing,
) -> bool {
    let core = Core::current();
    let before = landing.written_count();
    while patience.until() > core.now() {
        if deadline(patience.until(), &mut shares).await.is_ok() {
            return true;
        }
        patience.came(landing.written_count() - before, core.now());
    }
    false
}
