//! Fetches single chunks into memory, for readers that do not wait for the whole segment. Nothing is staged.

use std::rc::Rc;

use crate::base::config::Work;
use crate::base::digest::VerifiedChunks;
use crate::base::ids::NodeId;
use crate::base::wire::{Body, Refusal};
use crate::store::segment::Want;
use crate::uring::Core;

use super::driver::Driver;
use super::failure::Failure;
use super::serve::KEEP_CHUNK;
use super::session::{Lane, Request};

/// Verified chunk in memory.
#[derive(Debug)]
pub struct SingleChunk {
    /// Chunk list of the segment.
    pub list: Rc<VerifiedChunks>,
    /// Content of the chunk.
    pub content: Vec<u8>,
}

impl Driver {
    /// Returns the best node to ask for a chunk, except for those that were tried.
    pub fn source_of_chunk(&self, want: &Want, origin: NodeId, tried: &[NodeId]) -> Option<NodeId> {
        let now = Core::current().now();
        self.with_sources(|sources| {
            let first = match sources.listed(origin, want.path.as_str(), now) {
                Some(listed) if listed.is_empty() => return None,
                listed => listed.and_then(|listed| sources.first_of(&listed, tried, now)),
            };
            first.or_else(|| sources.choose(want.id, origin, tried, now))
        })
    }

    /// Asks a node to keep a version for a reader on this one, and returns whether it does.
    ///
    /// # Errors
    /// The reason why the node has not answered.
    pub async fn ask_to_keep(&self, source: NodeId, want: &Want) -> Result<bool, Failure> {
        match self.refusal_of(source, want, KEEP_CHUNK).await? {
            Refusal::BadRange => Ok(true),
            Refusal::NotHere | Refusal::Superseded | Refusal::Damaged | Refusal::NotAllowed => Ok(false),
            Refusal::Busy | Refusal::ShuttingDown => Err(Failure::Busy),
        }
    }

    /// Returns whether a node answers that it has no file of a version. The node keeps nothing because of that.
    pub(crate) async fn is_absent_from(&self, source: NodeId, want: &Want) -> Result<bool, Failure> {
        Ok(self.refusal_of(source, want, KEEP_CHUNK - 1).await? == Refusal::NotHere)
    }

    /// Asks for a chunk that no segment has.
    async fn refusal_of(&self, source: NodeId, want: &Want, chunk: u32) -> Result<Refusal, Failure> {
        let to = (source, Lane::Read, Work::Live);
        let peer = self.peer(source).ok_or(Failure::Unreachable)?;
        let Request { asker, mut answers } = self.fetcher().sessions.request(to, peer).await?;
        asker.ask(want, chunk..chunk, false).await?;
        answers.refusal().await
    }

    /// Fetches and verifies one chunk. `list` is the segment's chunk list, if the caller has it.
    ///
    /// # Errors
    /// The reason why the source has not served the chunk.
    pub async fn fetch_chunk(
        &self,
        source: NodeId,
        want: &Want,
        index: u32,
        list: Option<Rc<VerifiedChunks>>,
    ) -> Result<SingleChunk, Failure> {
        let fetcher = self.fetcher();
        let peer = self.peer(source).ok_or(Failure::Unreachable)?;
        let to = (source, Lane::Read, Work::Live);
        let Request { asker, mut answers } = fetcher.sessions.request(to, peer).await?;
        asker.ask(want, index..index + 1, list.is_none()).await?;
        let list = match list {
            Some(list) => list,
            None => Rc::new(answers.chunk_list(want).await?),
        };
        let message = answers.receive().await?;
        let (Ok(Body::Chunk(_)), Some(payload)) = (message.decode(), &message.payload) else {
            return Err(Failure::Corrupt);
        };
        // The shard's own counter tells the progress of landings.
        fetcher.stats.peers.count(source, |peer| peer.bytes_fetched.add(payload.filled().len() as u64));
        if let Err(error) = list.check(fetcher.store.kernel(), index, payload.filled()) {
            fetcher.count_damaged(want.id, source, &error);
            return Err(Failure::Corrupt);
        }
        // The payload's buffer belongs to the connections.
        Ok(SingleChunk { list, content: payload.filled().to_vec() })
    }
}
