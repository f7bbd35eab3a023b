//! Waits for segments to land on other nodes: the sources of a batch before its commit, and its files after it.

use super::plan::Plan;
use super::state::Objects;
use crate::base::ids::Nanos;
use crate::base::limits::INLINE_CHANGES_MAX;
use crate::shard::commits::Patience;
use crate::shard::replica::FullDisks;
use crate::shard::replication::time_to_hash;
use crate::shard::types::batch::{Batch, Step};
use crate::shard::types::change::{ChangeError, Committed, Durability};

/// Wait for the announcements of a source, after which the voters are asked for it.
const ANNOUNCED_WITHIN: Nanos = Nanos::from_secs(1);

impl Objects {
    /// Waits until a majority has the sources. A small one that has not landed yet travels in the entry again,
    /// unless the batch is one of a restore.
    pub(super) async fn secure_sources(
        &self,
        batch: &Batch,
        plan: &mut Plan,
        timeout: Nanos,
    ) -> Result<(), ChangeError> {
        let has_landed = |id| self.replication.has_reached(Durability::LandedQuorum, &[id]);
        let logged = plan
            .sources
            .iter()
            .filter(|_| !batch.is_of_restore)
            .filter(|(_, source)| self.replication.is_inline(source) && !has_landed(source.id));
        for (at, source) in logged.take(INLINE_CHANGES_MAX) {
            let found =
                self.replication.inline_file(source).await.map(|file| self.digest_inline(file.content));
            if let Some((object, found)) = plan.objects[*at].as_mut().zip(found) {
                object.inline = found.inline.filter(|_| found.root == source.root);
            }
        }
        let (ids, paths): (Vec<_>, Vec<_>) = plan.awaited().unzip();
        // A missing version hides all later ones from the announcements, so the wait for these would be in vain.
        let are_hidden = batch.is_of_restore && self.replication.missing_versions() > 0;
        if are_hidden && self.copies.has_majority(&ids).await {
            return Ok(());
        }
        // Announcements go by log entries, so a file that stays missing hides the others of its entry.
        if timeout > ANNOUNCED_WITHIN {
            let announced = self
                .replication
                .wait_while_bytes_move(&ids, Durability::LandedQuorum, ANNOUNCED_WITHIN)
                .await;
            if announced.is_ok() || self.copies.has_majority(&ids).await {
                return Ok(());
            }
        }
        // A node that has equal bytes hashes them, and fetches nothing.
        let bytes: u64 = plan.sources.values().map(|source| source.bytes).sum();
        let timeout = timeout.plus(time_to_hash(bytes));
        let landed = self.replication.wait_while_bytes_move(&ids, Durability::LandedQuorum, timeout).await;
        landed.map_err(|at| match self.replication.lacks_majority_with_space() {
            true if self.replica.is_reserve_reached() => ChangeError::from(FullDisks::Own),
            true => ChangeError::from(FullDisks::Others),
            false => ChangeError::NoMajority { path: paths[at].to_owned() },
        })
    }

    /// Waits until a majority has the segments of these paths. The time-out limits each wait in which no bytes move.
    pub(crate) async fn wait_for_majority(
        &self,
        paths: &[String],
        timeout: Nanos,
    ) -> Result<(), ChangeError> {
        let machine = self.replica.group().machine();
        let listed = paths.iter().filter_map(|path| Some((machine.borrow().by_path(path)?.id, path)));
        let (ids, paths): (Vec<_>, Vec<_>) = listed.unzip();
        match self.replication.wait_while_bytes_move(&ids, Durability::LandedQuorum, timeout).await {
            // Announcements go by log entries, so a file that stays missing hides the others of its entry.
            Err(at) if !self.copies.has_majority(&ids).await => {
                Err(ChangeError::NoMajority { path: paths[at].clone() })
            }
            Ok(()) | Err(_) => Ok(()),
        }
    }

    /// Waits for the durability of a batch that is committed. Its objects are on a majority already.
    pub(super) async fn wait_durable(
        &self,
        batch: &Batch,
        committed: Committed,
        timeout: Nanos,
    ) -> Result<Committed, ChangeError> {
        let files = batch.steps.iter().filter(|step| step.target().is_some()).zip(&committed.segments);
        let awaited =
            files.filter(|(step, _)| batch.durability.is_some() || matches!(step, Step::Register(_)));
        let ids = Vec::from_iter(awaited.map(|(_, id)| *id));
        if ids.is_empty() {
            let voters =
                self.replica.group().voter_sets().into_iter().map(|set| set.len()).min().unwrap_or_default();
            let majority = u32::try_from(voters / 2 + 1).unwrap_or(u32::MAX);
            return Ok(Committed { landed: committed.landed.max(majority), ..committed });
        }
        let durability = batch.durability.unwrap_or_default();
        let patience = Patience::WhileBytesMove(timeout);
        let reached = Box::pin(self.commits.wait_for_copies(&ids, durability, patience)).await;
        reached.map_err(|_| ChangeError::OutcomeUnknown)?;
        Ok(Committed {
            landed: self.replication.landed_on(&self.replica.members(), &ids).max(1),
            ..committed
        })
    }
}
