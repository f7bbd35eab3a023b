//! Runs the streams of large puts on other cores than their shard's, so that the bytes of one shard use the whole node.
//!
//! Such a core hashes, writes and sends the bytes. It talks to one core of each peer, which does the same. The shard's
//! core keeps the drafts, and gives the voters and the index for each confirmation.

use std::future::pending;
use std::pin::pin;
use std::rc::Rc;

use futures_util::future::select;

use super::cores::{StreamCores, StreamHelper, StreamOrder};
use super::home::Home;
use super::outflow::Outflow;
use super::receive::receive;
use super::remote::Remote;
use super::site::{Holders, Terms};
use super::state::Streams;
use crate::base::ids::{LogIndex, Nanos, NodeId};
use crate::net::transport::{Stream, Transport};
use crate::shard::types::content::StreamWrite;
use crate::uring::{MailReceiver, MailSender};

/// Permission for a stream of a shard on another core.
pub(crate) struct Pass {
    terms: Terms,
    generation: LogIndex,
    /// Number of cores that run the shard's large streams.
    cores: u64,
    shard: Remote<Streams>,
}

impl Pass {
    /// Returns the permission for one stream on another core, and the future that serves the stream on this one.
    pub(crate) fn of(streams: &Rc<Streams>) -> (Self, impl Future<Output = ()> + use<>) {
        let (shard, serving) = Remote::of(Rc::clone(streams));
        let pass = Self {
            terms: streams.site.terms.clone(),
            generation: streams.site.transport.generation(),
            cores: streams.cores.get().map_or(1, StreamCores::count),
            shard,
        };
        (pass, serving)
    }

    /// Returns the order to run the proposer's end of a stream, until the shard's core drops the handle that it gets by
    /// `answer`. `writes` has the bytes of a content that its writer sends straight to the other core.
    pub(super) fn into_order(
        self,
        holders: Holders,
        timeout: Nanos,
        answer: MailSender<Remote<Outflow>>,
        writes: MailReceiver<StreamWrite>,
    ) -> StreamOrder {
        Box::new(move |helper, transport| {
            let home = self.into_home(helper, transport);
            Box::pin(async move {
                let outflow = Rc::new(Outflow::open(home, holders, timeout));
                let (handle, serving) = Remote::of(Rc::clone(&outflow));
                drop(answer.try_send(handle));
                drop(answer);
                let writing = async {
                    outflow.take_writes(writes).await;
                    pending::<()>().await;
                };
                select(pin!(serving), pin!(writing)).await;
            })
        })
    }

    /// Serves a peer's stream until it ends.
    pub(crate) async fn receive(
        self,
        helper: &StreamHelper,
        transport: &Transport,
        peer: NodeId,
        stream: Stream,
    ) {
        receive(self.into_home(helper, transport), peer, stream).await;
    }

    fn into_home(self, helper: &StreamHelper, transport: &Transport) -> Home {
        Home::There(helper.site(self.terms, self.generation, self.cores, transport), self.shard)
    }
}
