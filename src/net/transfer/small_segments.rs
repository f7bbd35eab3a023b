//! Small segments of one source, which are fetched together. They are requested in one go and digested in the lanes of
//! one call of the digest kernel. Then they are staged and landed together.
//!
//! A segment of one chunk needs no chunk list, because its root follows from the digest of its content. The source
//! would have to hash it for a list. One that is larger than half a chunk fills enough lanes, and is a batch of its
//! own. A segment that is staged already is fetched like a large one, and so is one that may not fit the disk.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Deref;

use futures_util::future::{join_all, try_join};

use crate::base::broken::{self, Broken};
use crate::base::config::Work;
use crate::base::digest::{ChunkList, chunk_digests};
use crate::base::ids::{Digest, NodeId, SegmentId};
use crate::base::limits::{CHUNK_BYTES, CHUNK_LEAVES, INLINE_CHANGES_MAX, LEAF_BYTES};
use crate::base::log_target;
use crate::base::wire::Body;
use crate::store::segment::{self, Landing, VerifiedChunk, WholeSegment};
use crate::uring::{Buffer, Core, Member, join_in_groups, yield_now};

use super::failure::{Failure, Fetched};
use super::fetch::{Fetcher, Route, unstaged, unwritten};
use super::plan::Want;
use super::session::{Answers, Lane, Request, Unwritten};

/// Size up to which a segment is fetched together with others.
const SMALL_BYTES_MAX: u64 = CHUNK_BYTES as u64 / 2;

/// Segments that are sorted by size among themselves. More of them would spread a folder over several landings.
const SORTED_MAX: usize = 512;

/// Bytes that a file counts as in a convoy, if there are no spare descriptors. A round then takes half of the plan's
/// places, and the other files arrive during its flush.
const NARROW_FILE_BYTES: u64 = 128 << 10;

/// Small segments that can begin, by kind of work and by source.
#[derive(Default)]
pub(super) struct Batches(BTreeMap<(Work, NodeId), Vec<Want>>);

impl Batches {
    pub(super) fn add(&mut self, source: NodeId, want: Want) {
        self.0.entry((want.work, source)).or_default().push(want);
    }

    /// Returns batches that have a lane for each leaf. Segments of similar size go together: the longest leaf sets the
    /// time of all lanes, and the source packs the shortest segments into one send.
    pub(super) fn split(self) -> Vec<((Work, NodeId), Vec<Want>)> {
        let mut batches = Vec::new();
        for (of, wants) in self.0 {
            let mut wants = wants.into_iter();
            while !wants.as_slice().is_empty() {
                let some = pack(wants.by_ref().take(SORTED_MAX).collect());
                batches.extend(some.into_iter().map(|batch| (of, batch)));
            }
        }
        batches
    }
}

/// Returns batches by ascending size. They are filled from the largest segment on, so that the empty lanes of the last
/// batch cost the least.
fn pack(mut wants: Vec<Want>) -> Vec<Vec<Want>> {
    wants.sort_by_key(|want| Reverse(want.bytes));
    let mut batches = Vec::<Vec<Want>>::new();
    let mut free = 0;
    for want in wants {
        let leaves = want.bytes.div_ceil(LEAF_BYTES as u64);
        if leaves > free {
            batches.push(Vec::new());
            free = CHUNK_LEAVES as u64;
        }
        free -= leaves;
        batches.last_mut().expect("a small segment has a leaf").push(want);
    }
    batches.sort_by_key(|batch| batch[0].bytes);
    batches
}

/// Result of each segment.
pub type Outcomes = Vec<(SegmentId, Result<Fetched, Failure>)>;

impl Fetcher {
    /// Whether a segment is fetched in a batch with others.
    pub(super) fn is_small(&self, want: &Want) -> bool {
        want.bytes <= SMALL_BYTES_MAX && self.is_one_chunk(want)
    }

    /// Whether `fetch_together` can bring a segment.
    pub(super) fn is_one_chunk(&self, want: &Want) -> bool {
        (1..=CHUNK_BYTES as u64).contains(&want.bytes)
            && !self.store.staging.is_staged(want.id, want.root)
            && !self.may_not_fit(want.bytes)
            // A broken build skips the verification in `Landing::verify` alone.
            && !broken::is(Broken::ChunksUnverified)
    }

    /// Fetches, verifies and lands small segments of one source. A segment that is no longer wanted when its content
    /// is staged is dropped, and has no result. Once it has called `received`, the future has to run to its end for
    /// that.
    pub(super) async fn fetch_together(
        &self,
        wants: Vec<segment::Want>,
        from: Route,
        is_wanted: &dyn Fn(SegmentId) -> bool,
        received: &dyn Fn(),
    ) -> Outcomes {
        let sizes = wants.iter().map(|want| want.len);
        let kind = (from.work, from.source, sizes.clone().all(|bytes| bytes <= SMALL_BYTES_MAX));
        let least = if Core::current().spare_descriptors().has_room() { 0 } else { NARROW_FILE_BYTES };
        let sizes = sizes.map(|bytes| bytes.max(least));
        let member = self.convoys.borrow_mut().entry(kind).or_default().join(sizes);
        let mut done = Outcomes::with_capacity(wants.len());
        let mut missing = Vec::with_capacity(wants.len());
        for want in wants {
            match self.stands(&want).await {
                Ok(false) => missing.push(want),
                stands => done.push((want.id, stands.map(|_| Fetched::Held))),
            }
        }
        let (came, unwritten) = self.receive_together(&missing, from).await;
        received();
        let mut verified = Vec::with_capacity(missing.len());
        for (id, came) in self.verify_together(missing, came, from.source) {
            match came {
                Ok(one) if is_wanted(id) => verified.push(one),
                Ok(_) => {} // The segment was forgotten: no task waits for its result.
                Err(failure) => done.push((id, Err(failure))),
            }
        }
        let smallest = verified.iter().map(|one| one.want.len).min();
        let complete = self.stage_together(verified, &mut done).await;
        if let Some(bytes) = smallest
            && done.iter().any(|(_, done)| *done == Err(Failure::DiskFull))
        {
            self.note_unfit(bytes);
        }
        drop(unwritten);
        // A removal waits for a staged segment. One that came while the batch waited for the disk has found nothing.
        let (complete, forgotten): (Vec<_>, Vec<_>) =
            complete.into_iter().partition(|landing| is_wanted(landing.want().id));
        let failed = done.iter().map(|(id, _)| *id).filter(|id| !is_wanted(*id));
        for id in forgotten.into_iter().map(|landing| landing.want().id).chain(failed) {
            if let Err(error) = Box::pin(self.store.staging.discard_staged(id)).await {
                tracing::debug!(
                    target: log_target::TRANSFER, %error, segment = %id, "left for the next start"
                );
            }
        }
        self.land_together(complete, Some(member), &mut done).await;
        done
    }

    /// Returns the content or the failure of each segment, in their order. If the stream fails, so do all segments that
    /// have not arrived yet.
    async fn receive_together(
        &self,
        wants: &[segment::Want],
        from: Route,
    ) -> (Vec<Result<Buffer, Failure>>, Option<Unwritten>) {
        let mut came = Vec::with_capacity(wants.len());
        if wants.is_empty() {
            return (came, None);
        }
        let received = self.receive_all(wants, from, &mut came).await;
        let unwritten = received.map_err(|failure| came.resize_with(wants.len(), || Err(failure))).ok();
        (came, unwritten)
    }

    async fn receive_all(
        &self,
        wants: &[segment::Want],
        Route { source, peer, work }: Route,
        came: &mut Vec<Result<Buffer, Failure>>,
    ) -> Result<Unwritten, Failure> {
        let Request { asker, mut answers } = self.sessions.request((source, Lane::Whole, work), peer).await?;
        let unwritten = asker.admit(wants.iter().map(|want| want.len as usize).sum()).await?;
        if wants.iter().any(|want| self.may_not_fit(want.len)) {
            return Err(Failure::DiskFull);
        }
        let ask = async {
            for want in wants {
                asker.ask(want, 0..1, false).await?;
            }
            Ok(())
        };
        let take = async {
            for want in wants {
                came.push(self.take_whole(want, source, &mut answers).await?);
            }
            Ok(())
        };
        try_join(ask, take).await.map(|_| unwritten)
    }

    /// Returns the content of the next segment, or the reason why the source refuses it. The outer error ends all of
    /// them.
    async fn take_whole(
        &self,
        want: &segment::Want,
        source: NodeId,
        answers: &mut Answers,
    ) -> Result<Result<Buffer, Failure>, Failure> {
        let message = match answers.next().await? {
            Ok(message) => message,
            Err(refusal) => return Ok(Err(refusal)),
        };
        let Ok(Body::Chunk(chunk)) = message.decode() else { return Err(Failure::Corrupt) };
        let bytes = message.payload.as_ref().map_or(0, |payload| payload.filled().len() as u64);
        self.count_bytes(source, bytes);
        // Content of another length is dropped here, before the digests are computed.
        match message.payload.filter(|_| chunk.chunk == 0 && bytes == want.len) {
            Some(payload) => Ok(Ok(payload)),
            None => {
                self.stats.bytes_refetched.add(bytes);
                tracing::warn!(
                    target: log_target::TRANSFER,
                    segment = %want.id,
                    %source,
                    bytes,
                    "a segment arrived with another length"
                );
                Ok(Err(Failure::Corrupt))
            }
        }
    }

    /// Digests all received contents in one call, and compares each with its root.
    fn verify_together(
        &self,
        wants: Vec<segment::Want>,
        came: Vec<Result<Buffer, Failure>>,
        source: NodeId,
    ) -> Vec<(SegmentId, Result<WholeSegment, Failure>)> {
        let contents: Vec<&[u8]> = came.iter().flatten().map(Buffer::filled).collect();
        let mut digests = vec![Digest::default(); contents.len()];
        chunk_digests(self.store.kernel(), &contents, &mut digests);
        if contents.len() > 1 {
            self.stats.chunks_together.add(contents.len() as u64);
        }
        let mut digests = digests.into_iter();
        let verify = |(want, came): (segment::Want, Result<Buffer, Failure>)| {
            let id = want.id;
            let proven = came.and_then(|content| {
                let digest = digests.next().expect("one for each that came");
                self.verify(want, digest, content, source)
            });
            (id, proven)
        };
        wants.into_iter().zip(came).map(verify).collect()
    }

    fn verify(
        &self,
        want: segment::Want,
        digest: Digest,
        content: Buffer,
        source: NodeId,
    ) -> Result<WholeSegment, Failure> {
        let list = ChunkList { len: want.len, chunks: vec![digest] };
        match list.verify(want.root) {
            Ok(chunks) => Ok(WholeSegment { want, chunks, digest, content }),
            Err(error) => {
                self.stats.bytes_refetched.add(want.len);
                self.count_damaged(want.id, source, &error);
                Err(Failure::Corrupt)
            }
        }
    }

    /// Verifies and lands small segments whose contents are on this node. The error is `Failure::Corrupt` for a content
    /// that is not the segment's.
    pub async fn land_contents(&self, files: Vec<(segment::Want, Buffer)>) -> Outcomes {
        let mut files = files.into_iter();
        let parts = std::iter::from_fn(|| {
            Some(Vec::from_iter(files.by_ref().take(INLINE_CHANGES_MAX))).filter(|part| !part.is_empty())
        });
        let land = async |(turn, part)| {
            // Each part is digested in a turn of its own, so that urgent tasks run between them.
            for _ in 0..turn {
                yield_now().await;
            }
            self.land_part(part).await
        };
        join_all(parts.enumerate().map(land)).await.into_iter().flatten().collect()
    }

    async fn land_part(&self, files: Vec<(segment::Want, Buffer)>) -> Outcomes {
        let mut contents: Vec<&[u8]> = files.iter().map(|(_, content)| content.filled()).collect();
        contents.retain(|content| !content.is_empty());
        let mut digests = vec![Digest::default(); contents.len()];
        chunk_digests(self.store.kernel(), &contents, &mut digests);
        let mut done = Outcomes::with_capacity(files.len());
        let mut verified = Vec::with_capacity(files.len());
        let mut digests = digests.into_iter();
        for (want, content) in files {
            // An empty content has no chunk.
            let digest = if content.filled().is_empty() { None } else { digests.next() };
            match self.stands(&want).await {
                Ok(false) => {}
                stands => {
                    done.push((want.id, stands.map(|_| Fetched::Held)));
                    continue;
                }
            }
            match (ChunkList { len: want.len, chunks: Vec::from_iter(digest) }).verify(want.root) {
                Ok(chunks) => {
                    verified.push(WholeSegment { want, chunks, digest: digest.unwrap_or_default(), content });
                }
                Err(_) => done.push((want.id, Err(Failure::Corrupt))),
            }
        }
        let complete = self.stage_together(verified, &mut done).await;
        self.land_together(complete, None, &mut done).await;
        done
    }

    /// Stages and writes the verified segments. Returns those that can land, and adds the others to `done`.
    async fn stage_together(&self, verified: Vec<WholeSegment>, done: &mut Outcomes) -> Vec<Landing> {
        let (mut complete, rest) = self.store.lander.stage_whole(verified).await;
        self.stage_named(rest, &mut complete, done).await;
        complete
    }

    /// Lands staged segments with the other batches of their round.
    async fn land_together(&self, complete: Vec<Landing>, member: Option<Member>, done: &mut Outcomes) {
        if !complete.is_empty() {
            if let Some(member) = member {
                member.arrive().await;
            }
            let ids: Vec<SegmentId> = complete.iter().map(|landing| landing.want().id).collect();
            done.extend(ids.into_iter().zip(self.lander.land(complete).await));
        }
    }

    /// Writes segments to files in `staging/`, and adds each one to `complete` or to `done`.
    async fn stage_named(
        &self,
        verified: Vec<WholeSegment>,
        complete: &mut Vec<Landing>,
        done: &mut Outcomes,
    ) {
        let begin = async |one: WholeSegment| (one.want.id, self.begin(one).await);
        let mut landings = Vec::new();
        let mut chunks = Vec::new();
        for (id, begun) in join_in_groups(verified.into_iter().map(begin)).await {
            match begun {
                Ok(Some((landing, None))) => complete.push(landing),
                Ok(Some((landing, Some(chunk)))) => {
                    landings.push(landing);
                    chunks.push(chunk);
                }
                other => done.push((id, other.map(|_| Fetched::Held))),
            }
        }
        if landings.is_empty() {
            return;
        }
        let written =
            self.store.staging.write_together(landings.iter().map(Deref::deref).zip(chunks).collect()).await;
        complete.reserve(landings.len());
        for (landing, written) in landings.into_iter().zip(written) {
            match written {
                Ok(()) => complete.push(landing),
                Err(error) => {
                    let id = landing.want().id;
                    done.push((id, Err(unwritten(id, &error))));
                }
            }
        }
    }

    /// Begins to stage a segment, and returns its chunk if it has one. Returns `None` if the segment is held by now.
    async fn begin(
        &self,
        verified: WholeSegment,
    ) -> Result<Option<(Landing, Option<VerifiedChunk>)>, Failure> {
        let WholeSegment { want, chunks, digest, content } = verified;
        let id = want.id;
        let landing = match self.store.lander.begin(want, chunks).await {
            Ok(landing) => landing,
            Err(segment::BeginError::Held) => return Ok(None),
            Err(error) => return Err(unstaged(id, &error)),
        };
        let chunk = (landing.want().len > 0).then(|| landing.prove(0, digest, content));
        let chunk = chunk.transpose().map_err(|(error, _)| unwritten(id, &error))?;
        Ok(Some((landing, chunk)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn want(ordinal: u32, bytes: u64) -> Want {
        let id = SegmentId { ordinal, ..SegmentId::default() };
        Want { id, path: "a".into(), bytes, root: Digest::default(), origin: NodeId(1), work: Work::Live }
    }

    /// Returns the batches that begin, as source and sizes, when these segments are added in turn.
    fn batches(added: &[(u64, u64)]) -> Vec<(u64, Vec<u64>)> {
        let mut batches = Batches::default();
        let sizes = |((_, source), wants): ((Work, NodeId), Vec<Want>)| {
            (source.0, wants.into_iter().map(|want| want.bytes).collect::<Vec<_>>())
        };
        for (ordinal, (source, bytes)) in (0..).zip(added) {
            batches.add(NodeId(*source), want(ordinal, *bytes));
        }
        batches.split().into_iter().map(sizes).collect()
    }

    #[test]
    fn a_batch_has_a_lane_for_each_leaf_and_one_source() {
        let leaf = LEAF_BYTES as u64;
        let added: Vec<_> = (0..20).map(|index| (1 + index % 2, leaf)).collect();
        assert_eq!(batches(&added), [(1, vec![leaf; 10]), (2, vec![leaf; 10])], "each source has its own");
        let found = batches(&[(1, leaf); 40]);
        assert_eq!(found.iter().map(|(_, sizes)| sizes.len()).collect::<Vec<_>>(), [16, 16, 8]);
        let mixed = [(1, 8 * leaf), (1, leaf + 1), (1, 1), (1, 5 * leaf), (1, 1)];
        let expected = [(1, vec![1]), (1, vec![8 * leaf, 5 * leaf, leaf + 1, 1])];
        assert_eq!(batches(&mixed), expected, "the smallest segment is left over");
        let alternating: Vec<_> = (0..32).map(|index| (1, [100, leaf][index % 2])).collect();
        assert_eq!(batches(&alternating), [(1, vec![100; 16]), (1, vec![leaf; 16])]);
        assert_eq!(batches(&[]), []);
    }
}
