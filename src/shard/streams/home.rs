//! Way from a stream to its shard, which runs on the same core or on another one.

use std::future::pending;
use std::rc::Rc;

use super::remote::Remote;
use super::site::{Site, Terms};
use super::state::Streams;
use super::stream_draft::StreamDraft;
use crate::base::ids::Nanos;
use crate::net::transport::{Class, DialError, Peer, Purpose, Stream};
use crate::shard::replica::{FullDisks, disk_failure};
use crate::shard::types::change::ChangeError;
use crate::uring::{Core, Priority};

/// Longest wait for the latest entries, before a node says that it has no room.
const CATCH_UP: Nanos = Nanos::from_millis(500);

/// Shard of a stream.
pub(super) enum Home {
    Here(Rc<Streams>),
    There(Rc<Site>, Remote<Streams>),
}

impl Home {
    pub(super) fn site(&self) -> &Site {
        match self {
            Self::Here(streams) => &streams.site,
            Self::There(site, _) => site,
        }
    }

    pub(super) fn terms(&self) -> &Terms {
        &self.site().terms
    }

    /// Returns the shard, for work that only its own core does: joins, and private files.
    pub(super) fn here(&self) -> Result<&Streams, ChangeError> {
        match self {
            Self::Here(streams) => Ok(streams),
            Self::There(..) => Err(ChangeError::Refused {
                ordinal: None,
                why: "this step needs the shard's core".to_owned(),
            }),
        }
    }

    /// Returns the result of a function on the shard's core.
    pub(super) async fn call<R: Send + 'static>(
        &self,
        work: impl FnOnce(&Streams) -> R + Send + 'static,
    ) -> Result<R, ChangeError> {
        match self {
            Self::Here(streams) => Ok(work(streams)),
            Self::There(_, shard) => Box::pin(shard.call(work)).await,
        }
    }

    /// Has a function run on the shard's core. Nothing may depend on it but figures and early news.
    pub(super) fn tell(&self, work: impl FnOnce(&Streams) + Send + 'static) {
        match self {
            Self::Here(streams) => work(streams),
            Self::There(_, shard) => shard.tell(work),
        }
    }

    /// Runs a lane. One on another core ends with its stream, which ends with the shard.
    pub(super) fn begin_task(&self, lane: impl Future<Output = ()> + 'static) {
        match self {
            Self::Here(streams) => streams.replica.spawn(Priority::Bulk, lane),
            Self::There(..) => Site::begin_task(lane),
        }
    }

    /// Returns whether the shard is known to have stopped. On another core, the next call tells.
    pub(super) fn is_stopped(&self) -> bool {
        self.here().is_ok_and(|streams| streams.replica.is_stopped())
    }

    /// Returns when a shard on another core is closed. On this core, that ends the caller's task.
    pub(super) async fn until_closed(&self) {
        match self {
            Self::Here(_) => pending().await,
            Self::There(_, shard) => drop(Box::pin(shard.ask(async |_| pending::<()>().await)).await),
        }
    }

    pub(super) async fn open_stream(&self, peer: Peer) -> Result<Stream, DialError> {
        let transport = &self.site().transport;
        let group = self.terms().shard.group();
        match self {
            Self::Here(_) => transport.open_stream(peer, group, Class::Bulk, Purpose::Put).await,
            Self::There(..) => Box::pin(transport.open_put_beside(peer, group)).await,
        }
    }

    /// Checks that this node could store so many bytes, after all that gives way to them. Nothing gives way yet.
    pub(super) async fn check_room(&self, bytes: u64) -> Result<(), ChangeError> {
        let ask = async move |streams: &Streams| {
            let replica = &streams.replica;
            // The client may have deleted a key or ended a promise, which this node has not applied yet.
            replica.store.drafts.could_hold(bytes).await
                || (replica.become_current(Core::current().now().plus(CATCH_UP)).await.is_some()
                    && replica.store.drafts.could_hold(bytes).await)
        };
        let fits = match self {
            Self::Here(streams) => Box::pin(ask(streams)).await,
            Self::There(_, shard) => Box::pin(shard.ask(ask)).await?,
        };
        if fits { Ok(()) } else { Err(FullDisks::Own.into()) }
    }

    pub(super) async fn create_draft(&self, expected_bytes: Option<u64>) -> Result<StreamDraft, ChangeError> {
        match self {
            Self::Here(streams) => streams
                .replica
                .store
                .drafts
                .create_draft(expected_bytes)
                .await
                .map(StreamDraft::Here)
                .map_err(disk_failure),
            Self::There(_, shard) => Box::pin(StreamDraft::create_there(shard, expected_bytes)).await,
        }
    }
}
