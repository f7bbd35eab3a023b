//! Serving: answers the requests of one stream chunk by chunk. The next chunk is read while one is sent.
//!
//! The source computes no digests. They exist since the segment was registered, and the receiver checks them.

use std::borrow::Cow;
use std::pin::Pin;
use std::rc::Rc;

use futures_util::future::join;
use futures_util::{FutureExt, StreamExt, stream};

use crate::base::digest::{Kernel, VerifiedChunks};
use crate::base::ids::{Digest, Nanos, SegmentId};
use crate::base::limits::{
    CHUNK_BYTES, FRAME_DIGESTS_MAX, PACE_WAIT_MAX, PAYLOAD_PACKED_BYTES_MAX, PEER_SERVES_MAX, PLACE_WAIT,
    SERVES_MAX,
};
use crate::base::log_target;
use crate::base::stats::TransferStats;
use crate::base::wire::{Body, Chunk, ChunkList, Cursor, Fetch, FetchRefused, ListPage, ListReply, Refusal};
use crate::net::transport::{Message, Stream, StreamError, StreamSender, Who};
use crate::store::segment::{
    ChunkUnread, ChunkedFile, NotReady, Partial, ReadError, Reader, SegmentVersion, Store, WriteError,
    healing,
};
use crate::uring::{Buffer, Core, Extent, Permit, QuotaPool, Semaphore, deadline, timeout};

use super::directory::Directory;
use super::pace::Pace;

/// Small segments of one stream that are sent together with one permit, and how many of them are open at a time
/// without spare descriptors.
const TOGETHER_MAX: usize = 32;
const READS_MAX: usize = 4;

/// First chunk of a request that only asks the source to keep the segment. No segment has it, so every release answers
/// `BadRange` if it has the segment.
pub(super) const KEEP_CHUNK: u32 = u32::MAX;

/// Storage that segments are served from.
#[derive(Clone)]
pub enum Holdings {
    /// A shard's store.
    Store(Rc<Store>),
    /// A plain directory with the digests of its files.
    Directory(Rc<Directory>),
}

/// Segment that is open for reading.
enum Open {
    Held(Reader),
    /// File of a plain directory, or a version that has lost its name and is kept for readers.
    Plain(ChunkedFile),
    /// Draft of an object that has not landed.
    Drafted(ChunkedFile, VerifiedChunks),
    /// Segment under repair. Its sound chunks are served, so that nodes with different damage repair each other.
    Damaged(ChunkedFile, VerifiedChunks, Kernel),
    /// Segment that is still being fetched. Its chunks are served as they arrive.
    Partial(Partial, Rc<Store>, SegmentId, Digest),
}

/// Permit among the segments that are served at a time. The permit is released in two cases:
/// - The node waits for a chunk that it is still fetching itself. So nodes that relay to each other cannot deadlock.
/// - A rate limit delays the chunk. Otherwise delayed catch-up work would take up all permits.
struct ServePermit<'a> {
    places: &'a Semaphore,
    place: Option<Permit>,
    pace: &'a Pace,
}

/// Stream of one peer, with the segments, limits and counters by which its requests are answered.
struct Serving<'a> {
    sender: &'a StreamSender,
    /// Permits for the segments that this peer is served at a time.
    places: &'a Semaphore,
    pace: &'a Pace,
    holdings: &'a Holdings,
    stats: &'a TransferStats,
    who: Who,
}

/// Chunk that is ready to be sent.
enum Loaded {
    /// Chunk in the page cache.
    Cached(Extent),
    /// Chunk in a buffer: its size, the buffer, and the permit for a payload in memory.
    Read(usize, Buffer, Permit),
}

/// Limits the segments that a core serves at a time, over all of its streams.
#[derive(Debug)]
pub struct ServeLimiter(QuotaPool<Who>);

impl Default for ServeLimiter {
    fn default() -> Self {
        Self(QuotaPool::new(SERVES_MAX, PEER_SERVES_MAX))
    }
}

impl ServeLimiter {
    /// Returns the number of segments that are served now.
    #[must_use]
    pub fn serving(&self) -> u32 {
        u32::try_from(self.0.taken()).unwrap_or(u32::MAX)
    }
}

/// Callback that returns the page after a cursor, with at most this number of entries.
pub type Pages = Rc<dyn Fn(Vec<u8>, usize) -> Pin<Box<dyn Future<Output = Page>>>>;

/// One page of a listing.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Page {
    /// Entries, in the format that the requester reads.
    pub entries: Vec<u8>,
    /// Cursor of the next page; empty at the end.
    pub next: Vec<u8>,
}

/// Answers requests until the peer ends the stream, no faster than `pace`. If there are `pages`, peers may list them. A
/// segment for which `serve_limiter` has no permit is refused as busy.
pub async fn serve(
    stream: Stream,
    holdings: Holdings,
    pages: Option<Pages>,
    serve_limiter: Rc<ServeLimiter>,
    pace: Pace,
    stats: Rc<TransferStats>,
) {
    let who = stream.who();
    let places = serve_limiter.0.of(who);
    let (sender, mut receiver) = stream.split();
    let serving =
        Serving { sender: &sender, places: &places, pace: &pace, holdings: &holdings, stats: &stats, who };
    let mut next = None;
    loop {
        let message = match next.take() {
            Some(message) => message,
            None => receiver.receive().await,
        };
        let Ok(message) = message else { return };
        let done = match (message.decode(), &pages) {
            (Ok(Body::Fetch(first)), _) if pace.is_free() && holdings.is_small(&first) => {
                let mut fetches = vec![first];
                while fetches.len() < TOGETHER_MAX
                    && next.is_none()
                    && let Some(more) = receiver.receive().now_or_never()
                {
                    match more.as_ref().map(Message::decode) {
                        Ok(Ok(Body::Fetch(fetch))) if holdings.is_small(&fetch) => fetches.push(fetch),
                        _ => next = Some(more),
                    }
                }
                serving.answer_together(&fetches).await
            }
            (Ok(Body::Fetch(fetch)), _) => serving.answer(&fetch).await,
            (Ok(Body::ListPage(request)), Some(pages)) => list(&sender, pages, &request).await,
            _ => {
                tracing::warn!(
                    target: log_target::TRANSFER,
                    peer = ?who,
                    kind = %message.kind,
                    "a peer sent an invalid request for segments"
                );
                return;
            }
        };
        if let Err(error) = done {
            tracing::debug!(
                target: log_target::TRANSFER, peer = ?who, %error, "a peer that fetches has gone away"
            );
            return;
        }
    }
}

async fn list(sender: &StreamSender, pages: &Pages, request: &ListPage<'_>) -> Result<(), StreamError> {
    // The page is made only when the stream can take it.
    sender.ready().await?;
    let page = pages(request.after.0.to_vec(), usize::try_from(request.limit).unwrap_or(usize::MAX)).await;
    let entries = &page.entries[..];
    let next = Cursor(&page.next);
    let end = page.next.is_empty();
    sender.send(ListReply { request: request.request, end, entries, next }).await
}

impl Serving<'_> {
    /// Answers requests for small segments in their order. All are read before the first is sent, so that they share
    /// the calls to the kernel. A request that cannot be served in this way is answered alone.
    async fn answer_together(&self, fetches: &[Fetch]) -> Result<(), StreamError> {
        let Self { sender, places, holdings, .. } = *self;
        sender.ready().await?;
        let permit = places.try_take();
        let reads = fetches.iter().filter(|_| permit.is_some()).map(|fetch| holdings.read_small(fetch));
        let mut sent = 0;
        let mut last = None;
        let spare = Vec::from_iter(
            (READS_MAX..fetches.len()).map_while(|_| Core::current().spare_descriptors().try_take()),
        );
        let contents: Vec<_> = stream::iter(reads).buffered(READS_MAX + spare.len()).collect().await;
        drop(spare);
        for content in contents.into_iter().map_while(|content| content) {
            let body = Chunk { request: fetches[sent].request, chunk: 0 };
            let bytes = content.filled().len();
            last = Some(sender.start_payload(body, content, 0..bytes).await.map_err(|(error, _)| error)?);
            self.count_served(bytes);
            sent += 1;
        }
        if let Some(delivery) = last {
            delivery.await.0?;
        }
        drop(permit);
        for fetch in &fetches[sent..] {
            Box::pin(self.answer(fetch)).await?;
        }
        Ok(())
    }

    fn count_served(&self, bytes: usize) {
        self.stats.bytes_served.add(bytes as u64);
        if let Who::Node(node) = self.who {
            self.stats.peers.count(node, |peer| peer.bytes_served.add(bytes as u64));
        }
    }

    async fn answer(&self, fetch: &Fetch) -> Result<(), StreamError> {
        let Self { sender, places, pace, holdings, stats, who } = *self;
        let refuse = async |code| sender.send(FetchRefused { request: fetch.request, code }).await;
        if let (KEEP_CHUNK, Holdings::Store(store)) = (fetch.first_chunk, holdings) {
            let is_kept = store.pins.keep_for_peer(SegmentVersion { id: fetch.segment, root: fetch.root });
            return refuse(if is_kept { Refusal::BadRange } else { Refusal::NotHere }).await;
        }
        if !places.has_room() {
            tracing::debug!(
                target: log_target::TRANSFER, peer = ?who, segment = %fetch.segment, "refused as one too many"
            );
            return refuse(Refusal::Busy).await;
        }
        let mut permit = ServePermit { places, place: Some(places.take()), pace };
        let fetch = &Fetch { segment: holdings.segment_for(fetch), ..fetch.clone() };
        let mut open = match holdings.open(fetch.segment, fetch.root).await {
            Ok(open) => open,
            Err(code) => return refuse(code).await,
        };
        if fetch.want_list {
            match open.chunk_list(holdings, fetch).await {
                Ok(chunks) => send_list(sender, fetch.request, &chunks).await?,
                Err(code) => return refuse(code).await,
            }
        }
        let end = fetch.first_chunk.saturating_add(fetch.chunk_count).min(open.chunk_count());
        if fetch.first_chunk > end {
            return refuse(Refusal::BadRange).await;
        }
        let mut ahead = None;
        for chunk in fetch.first_chunk..end {
            let loaded = match ahead.take() {
                Some(loaded) => loaded,
                None => {
                    sender.ready().await?;
                    open.load(sender, &mut permit, chunk).await?
                }
            };
            let loaded = match loaded {
                Ok(loaded) => loaded,
                Err(code) => return refuse(code).await,
            };
            let bytes = loaded.bytes();
            let is_relayed = matches!(open, Open::Partial(..));
            let send = loaded.send(sender, Chunk { request: fetch.request, chunk });
            // A buffer is taken only when the peer has granted credit: its own payloads arrive in the same buffers.
            let next = async {
                if chunk + 1 >= end || sender.ready().await.is_err() {
                    return None;
                }
                Some(open.load(sender, &mut permit, chunk + 1).await)
            };
            let (sent, loaded) = join(send, next).await;
            sent?;
            self.count_served(bytes);
            if is_relayed {
                stats.bytes_relayed.add(bytes as u64);
            }
            ahead = loaded.transpose()?;
        }
        Ok(())
    }
}

async fn send_list(sender: &StreamSender, request: u32, chunks: &VerifiedChunks) -> Result<(), StreamError> {
    let mut first = 0;
    // An empty segment has an empty list, in one frame.
    loop {
        let rest = &chunks.digests()[first..];
        let part = rest.len().min(FRAME_DIGESTS_MAX);
        let list = ChunkList {
            request,
            len: chunks.len(),
            first: u32::try_from(first).expect("bounded by SEGMENT_CHUNKS_MAX"),
            digests: Cow::Borrowed(&rest[..part]),
        };
        sender.send(list).await?;
        first += part;
        if first >= chunks.digests().len() {
            return Ok(());
        }
    }
}

impl Holdings {
    /// Returns the segment that serves a request. A request for no content asks about the very segment.
    fn segment_for(&self, fetch: &Fetch) -> SegmentId {
        let other = match self {
            Self::Store(store) if fetch.want_list || fetch.chunk_count > 0 => {
                store.inventory.stand_in_for(fetch.segment, fetch.root)
            }
            Self::Store(_) | Self::Directory(_) => None,
        };
        other.unwrap_or(fetch.segment)
    }

    /// Returns whether a request is for the whole of a small segment that is here.
    fn is_small(&self, fetch: &Fetch) -> bool {
        let bytes = || match self {
            Self::Store(store) => store.record(fetch.segment).map(|record| record.len),
            Self::Directory(directory) => directory.bytes(fetch.root),
        };
        (fetch.first_chunk, fetch.chunk_count, fetch.want_list) == (0, 1, false)
            && bytes().is_some_and(|bytes| (1..=PAYLOAD_PACKED_BYTES_MAX as u64).contains(&bytes))
    }

    /// Returns the content of a small segment.
    async fn read_small(&self, fetch: &Fetch) -> Option<Buffer> {
        let (is_read, content) = match self.open(fetch.segment, fetch.root).await.ok()? {
            Open::Held(reader) => {
                let (read, content) = reader.read_chunk(0, Buffer::heap(reader.span(0))).await;
                (read.is_ok(), content)
            }
            Open::Plain(file) | Open::Drafted(file, _) => {
                let (read, content) = file.read(0, Buffer::heap(file.span(0))).await;
                (read.is_ok(), content)
            }
            Open::Damaged(..) | Open::Partial(..) => return None,
        };
        is_read.then_some(content)
    }

    async fn open(&self, id: SegmentId, root: Digest) -> Result<Open, Refusal> {
        // The entry need not be applied here. The draft of a segment under repair may be its damaged file.
        if let Self::Store(store) = self
            && store.drafts.has_draft(root)
            && store.inventory.root_of(id).is_none()
            && let Some((file, chunks)) = Box::pin(store.drafts.open_drafted(root)).await
        {
            return Ok(Open::Drafted(file, chunks));
        }
        match self {
            Self::Store(store) => match (store.record(id), store.staging.partial(id, root)) {
                (None, Some(partial)) => Ok(Open::Partial(partial, Rc::clone(store), id, root)),
                (None, None) => match healing::open_damaged(store, id, root).await {
                    Some((file, chunks)) => Ok(Open::Damaged(file, chunks, store.kernel())),
                    None => Box::pin(store.pins.open_kept(id, root))
                        .await
                        .map(Open::Plain)
                        .ok_or(Refusal::NotHere),
                },
                (Some(_), _) => held(store, id, root).await,
            },
            Self::Directory(directory) => directory.open(root).await.map(Open::Plain),
        }
    }

    async fn chunk_list(&self, id: SegmentId, root: Digest) -> Result<VerifiedChunks, Refusal> {
        match self {
            Self::Store(store) if store.pins.place_of_kept(id, root).is_some() => {
                Box::pin(store.pins.kept_chunk_list(id, root)).await.ok_or(Refusal::NotHere)
            }
            Self::Store(store) => store.files.chunk_list(id).await.map_err(|error| refusal(id, &error)),
            Self::Directory(directory) => directory.chunk_list(root),
        }
    }
}

impl Open {
    fn chunk_count(&self) -> u32 {
        match self {
            Self::Held(reader) => reader.chunk_count(),
            Self::Plain(reader) | Self::Drafted(reader, _) | Self::Damaged(reader, ..) => {
                reader.chunk_count()
            }
            Self::Partial(partial, ..) => partial.chunk_count(),
        }
    }

    async fn chunk_list(&self, holdings: &Holdings, fetch: &Fetch) -> Result<VerifiedChunks, Refusal> {
        let kept = match self {
            Self::Partial(partial, ..) => partial.chunks(),
            Self::Damaged(_, chunks, _) | Self::Drafted(_, chunks) => Some(chunks.clone()),
            Self::Held(_) | Self::Plain(_) => None,
        };
        match kept {
            Some(chunks) => Ok(chunks),
            None => holdings.chunk_list(fetch.segment, fetch.root).await,
        }
    }

    /// Waits until a chunk of a segment that is being fetched here is present. A segment that has landed meanwhile is
    /// opened from the store.
    async fn await_chunk(&mut self, permit: &mut ServePermit<'_>, chunk: u32) -> Result<(), Refusal> {
        let Self::Partial(partial, store, id, root) = self else { return Ok(()) };
        if partial.is_there(chunk) {
            return Ok(());
        }
        permit.leave();
        let ready = partial.ready(chunk).await;
        if ready == Err(NotReady::Stalled) {
            return Err(Refusal::NotHere);
        }
        permit.come_back().await?;
        if ready == Err(NotReady::Ended) {
            *self = held(store, *id, *root).await?;
        }
        Ok(())
    }

    /// Waits until a chunk is present and the rate limit lets it pass. Returns its extent if it is in the page cache,
    /// and otherwise a buffer with its content.
    async fn load(
        &mut self,
        sender: &StreamSender,
        permit: &mut ServePermit<'_>,
        chunk: u32,
    ) -> Result<Result<Loaded, Refusal>, StreamError> {
        let until = Core::current().now().plus(PACE_WAIT_MAX);
        if let Err(code) = self.await_chunk(permit, chunk).await {
            return Ok(Err(code));
        }
        let span = match self {
            Self::Held(reader) => reader.span(chunk),
            Self::Plain(file) | Self::Drafted(file, _) | Self::Damaged(file, ..) => file.span(chunk),
            Self::Partial(..) => CHUNK_BYTES,
        };
        if let Err(code) = permit.pay(span, until).await {
            return Ok(Err(code));
        }
        let cached = match self {
            Self::Held(reader) => reader.cached_chunk(chunk).await,
            Self::Plain(file) | Self::Drafted(file, _) => file.cached(chunk).await,
            Self::Partial(..) | Self::Damaged(..) => None,
        };
        if let Some(extent) = cached {
            return Ok(Ok(Loaded::Cached(extent)));
        }
        let place = sender.load().await?;
        // The connections' permits bound how much memory outside of the slab is used.
        let buffer = Core::current().slab().spare_or_scratch(span);
        let (read, buffer) = match self {
            Self::Held(reader) => {
                let id = reader.record().id;
                let (read, buffer) = reader.read_chunk(chunk, buffer).await;
                (read.map_err(|error| refusal(id, &error)), buffer)
            }
            Self::Plain(file) | Self::Drafted(file, _) => {
                let (read, buffer) = file.read(chunk, buffer).await;
                (read.map_err(unread), buffer)
            }
            Self::Damaged(file, chunks, kernel) => {
                let (read, buffer) = file.read(chunk, buffer).await;
                let is_sound = read.is_ok() && chunks.check(*kernel, chunk, buffer.filled()).is_ok();
                (if is_sound { read.map_err(unread) } else { Err(Refusal::NotHere) }, buffer)
            }
            Self::Partial(partial, _, id, _) => {
                let (read, buffer) = partial.read_chunk(chunk, buffer).await;
                (read.map_err(|error| unstaged(*id, &error)), buffer)
            }
        };
        Ok(read.map(|count| Loaded::Read(count, buffer, place)))
    }
}

impl ServePermit<'_> {
    fn leave(&mut self) {
        self.place = None;
    }

    /// Waits until `bytes` may leave. The count may exceed the chunk's size, for a file that is read in blocks and for
    /// a segment that is being fetched. A request that would wait too long is refused as busy, and the peer repeats it.
    /// Otherwise, where streams share a low limit, each peer would take the source for silent.
    async fn pay(&mut self, bytes: usize, until: Nanos) -> Result<(), Refusal> {
        if self.pace.is_free() {
            return Ok(());
        }
        self.leave();
        deadline(until, self.pace.pass(bytes)).await.map_err(|_| Refusal::Busy)?;
        self.come_back().await
    }

    async fn come_back(&mut self) -> Result<(), Refusal> {
        let places = self.places;
        let free = places.until(|| places.has_room().then(|| places.take()));
        self.place = Some(timeout(PLACE_WAIT, free).await.map_err(|_| Refusal::Busy)?);
        Ok(())
    }
}

impl Loaded {
    fn bytes(&self) -> usize {
        match self {
            Self::Cached(extent) => extent.bytes,
            Self::Read(count, ..) => *count,
        }
    }

    /// Sends the chunk. Its buffer is freed as soon as it is sent. If streams kept a buffer while they wait for the
    /// next one, they would wait for each other.
    async fn send(self, sender: &StreamSender, body: Chunk) -> Result<(), StreamError> {
        match self {
            Self::Cached(extent) => sender.send_extent(body, extent).await,
            Self::Read(count, buffer, _place) => sender.send_payload(body, buffer, 0..count).await.0,
        }
    }
}

async fn held(store: &Rc<Store>, id: SegmentId, root: Digest) -> Result<Open, Refusal> {
    let reader = store.files.open_segment(id).await.map_err(|error| refusal(id, &error))?;
    if reader.record().root == root { Ok(Open::Held(reader)) } else { Err(Refusal::Superseded) }
}

/// Returns the refusal for a staged chunk that cannot be read. A chunk whose staging file went away between the check
/// and the read counts as not present.
fn unstaged(segment: SegmentId, error: &WriteError) -> Refusal {
    if !matches!(error, WriteError::Missing { .. }) {
        tracing::warn!(target: log_target::TRANSFER, %error, %segment, "a staged chunk cannot be read");
    }
    Refusal::NotHere
}

fn refusal(segment: SegmentId, error: &ReadError) -> Refusal {
    if matches!(error, ReadError::NotHeld) {
        return Refusal::NotHere;
    }
    tracing::warn!(target: log_target::TRANSFER, %error, %segment, "cannot serve a segment");
    Refusal::Damaged
}

fn unread(unread: ChunkUnread) -> Refusal {
    match unread {
        ChunkUnread::Range(_) => Refusal::BadRange,
        ChunkUnread::Short { .. } => Refusal::Superseded,
        ChunkUnread::Disk(errno) => {
            tracing::warn!(target: log_target::TRANSFER, %errno, "a chunk cannot be read");
            Refusal::Damaged
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::ids::NodeId;

    #[test]
    fn one_peer_gets_at_most_half_of_the_permits_and_every_peer_gets_its_first() {
        let serve_limiter = ServeLimiter::default();
        let peers: Vec<_> = (1..=4).map(|node| serve_limiter.0.of(Who::Node(NodeId(node)))).collect();
        let all = |places: &Semaphore| -> Vec<Permit> {
            std::iter::from_fn(|| places.has_room().then(|| places.take())).collect()
        };
        let held: Vec<_> = peers.iter().map(all).collect();
        let counts: Vec<_> = held.iter().map(Vec::len).collect();
        assert_eq!(counts, [PEER_SERVES_MAX, PEER_SERVES_MAX, 1, 1]);
        assert_eq!(serve_limiter.serving() as usize, SERVES_MAX + 2);
    }
}
