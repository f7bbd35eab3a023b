//! Tells other replicas the digest of this node's manifest, and compares theirs with it. The engine's summaries of its
//! own data go along.

use std::rc::Rc;

use super::state::Health;
use crate::base::ids::{LogIndex, Nanos, NodeId, SegmentId};
use crate::base::limits::{SUMMARY_BYTES_MAX, SUSPECTS_MAX};
use crate::base::wire::{Compare, Suspect};
use crate::net::transport::{Stream, StreamError};
use crate::state::manifest::ManifestMark;
use crate::uring::Core;

/// Interval at which replicas compare their manifests.
const INTERVAL: Nanos = Nanos::from_secs(60);

impl Health {
    /// Sends the digest of the manifest if it is due, and the segments that arrived damaged from this node.
    pub(crate) async fn send_health(
        &self,
        node: NodeId,
        stream: &Stream,
        last: &mut Option<Nanos>,
    ) -> Result<(), StreamError> {
        if !self.replica.gate.is_open() {
            return Ok(());
        }
        let suspects = self.suspects.borrow_mut().remove(&node);
        for segment in suspects.into_iter().flatten() {
            stream.send(Suspect { shard: self.replica.id, segment }).await?;
        }
        let now = Core::current().now();
        if last.is_some_and(|last| now.since(last) < INTERVAL) || !self.replica.manifest().is_summed() {
            return Ok(());
        }
        *last = Some(now);
        let (mark, earlier) = {
            let state = self.replica.manifest();
            (state.mark(), state.earlier_mark())
        };
        let mut summary = match &self.options.own_data {
            Some(own) => own.summary(self.replica.id),
            None => Vec::new(),
        };
        if summary.len() > SUMMARY_BYTES_MAX {
            tracing::warn!(
                bytes = summary.len(),
                "the engine's summary of its own data is too long, and is not sent"
            );
            summary.clear();
        }
        let earlier = earlier.unwrap_or(ManifestMark { index: LogIndex(0), digest: mark.digest });
        let compare = Compare {
            shard: self.replica.id,
            applied: mark.index,
            digest: mark.digest,
            earlier: earlier.index,
            earlier_digest: earlier.digest,
            summary: &summary,
        };
        stream.send(compare).await
    }

    /// Takes the digests of another replica.
    pub(crate) fn receive_digests(&self, node: NodeId, told: &Compare<'_>) {
        let marks = [(told.applied, told.digest), (told.earlier, told.earlier_digest)];
        let marks = marks.into_iter().filter(|(index, _)| index.0 > 0);
        let marks = marks.map(|(index, digest)| ManifestMark { index, digest }).collect();
        self.comparisons.borrow_mut().take(node, marks);
        self.compare_manifests();
        if let Some(own) = self.options.own_data.as_ref().filter(|_| !told.summary.is_empty()) {
            own.compare(self.replica.id, node, told.summary);
        }
    }

    /// Compares the digests that this node has come to.
    fn compare_manifests(&self) {
        let members = self.replica.members();
        let state = self.replica.manifest();
        let mut comparisons = self.comparisons.borrow_mut();
        comparisons.keep(|node| members.contains(&node));
        for parted in comparisons.compare(|index| state.digest_at(index)) {
            tracing::debug!(
                shard = %self.replica.id, node = %parted.node, index = %parted.index,
                "the manifests differ"
            );
        }
    }

    /// Reads a segment again because another node has received damaged chunks of it from here.
    pub(crate) fn suspect(self: &Rc<Self>, id: SegmentId) {
        let mut asked = self.asked.borrow_mut();
        if asked.len() < SUSPECTS_MAX && self.replica.store.record(id).is_some() && !asked.has(id) {
            asked.add(id);
            self.figures.borrow_mut().asked += 1;
            self.wake.notify();
        }
    }

    /// Notes the segments whose chunks arrived damaged, so that their senders are told.
    pub(crate) fn note_senders(&self) {
        let Some(driver) = self.replication.driver() else { return };
        for (node, id) in driver.take_damaged() {
            let mut suspects = self.suspects.borrow_mut();
            let of_node: &mut std::collections::BTreeSet<SegmentId> = suspects.entry(node).or_default();
            if of_node.len() < SUSPECTS_MAX {
                of_node.insert(id);
            }
        }
    }
}
