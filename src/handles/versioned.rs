//! Updates that name the version of their content. Two nodes may change the same file while they do not reach each
//! other. The later update then finds out whether it replaces the other one, is replaced by it, or contradicts it.
//!
//! The manifest keeps the version as a label of the segment. Each update has the condition that the segment is still
//! the one that it was compared with. So every order of the same updates leads to the same content.

use crate::base::ids::Nanos;
use crate::base::limits::OPEN_ATTEMPTS_MAX;
use crate::handles::admin::ShardAdmin;
use crate::handles::files::FileChanges;
use crate::handles::shard::{Segment, Shard};
use crate::shard::types::change::{Change, ChangeError, ChangeOptions, Committed, Durability, NewSegment};
use crate::shard::types::condition::Condition;
use crate::shard::types::lookup::{SegmentFilter, SegmentInfo};
use crate::shard::types::reply::Reply;
use crate::state::health_rules::{VersionOrder, VersionVector};

/// Name of the label with the version of a segment's content.
pub const VERSION_LABEL: &str = "version";
/// Number of attempts while other updates of the same path are committed.
const ATTEMPTS_MAX: usize = 64;

/// Result of [`ShardAdmin::update_merged`].
#[derive(Debug)]
#[non_exhaustive]
pub struct VersionedUpdate {
    /// Relation of the new version to the one that the manifest had.
    pub order: VersionOrder,
    /// Version that the manifest had. It is empty for content without a version.
    pub other: VersionVector,
    /// Commit of the new content. `None` if the manifest keeps the content that it had.
    pub committed: Option<Committed>,
    /// Content that the manifest had, if both versions have changes that the other one lacks. It stays readable.
    pub other_content: Option<Segment>,
}

impl Shard {
    /// Does the same as [`ShardAdmin::update_merged`] without a merge.
    async fn update_version(
        &self,
        new: NewSegment,
        version: &VersionVector,
        options: ChangeOptions,
    ) -> Result<VersionedUpdate, ChangeError> {
        let mut new = new;
        new.labels.retain(|(name, _)| name != VERSION_LABEL);
        new.labels.push((VERSION_LABEL.to_owned(), version.to_string()));
        let mut last = None;
        for _ in 0..ATTEMPTS_MAX {
            let path = new.path.clone();
            let Some(there) = self.registered(&path, options).await? else {
                let condition = Condition::not_registered(path);
                match self
                    .batch(FileChanges::from([Change::Register(new.clone())]).require([condition]), options)
                    .await
                {
                    Err(error @ ChangeError::ConditionFailed { .. }) => last = Some(error),
                    done => return done.map(|done| update(VersionOrder::Newer, None, Some(done))),
                }
                continue;
            };
            let other = version_of(&there);
            let order = version.order(&other);
            let wins = match order {
                VersionOrder::Newer => true,
                VersionOrder::Same | VersionOrder::Stale => false,
                VersionOrder::Concurrent => rank(version) > rank(&other),
            };
            let other_content = match order {
                VersionOrder::Concurrent => self.content(&there).await,
                VersionOrder::Same | VersionOrder::Newer | VersionOrder::Stale => None,
            };
            if !wins {
                // An earlier call may have committed this version, or a merged one, that no majority has yet.
                let is_repeated = order == VersionOrder::Same || (order == VersionOrder::Stale && there.here);
                let wants_others =
                    !matches!(options.durability, Durability::Committed | Durability::Landed(..=1));
                if is_repeated && wants_others {
                    self.wait_for_majority_of(path, options.timeout).await?;
                }
                return Ok(VersionedUpdate { other_content, ..update(order, Some(other), None) });
            }
            let condition = Condition::segment(path, there.id);
            match self
                .batch(FileChanges::from([Change::Update(new.clone())]).require([condition]), options)
                .await
            {
                Err(error @ ChangeError::ConditionFailed { .. }) => last = Some(error),
                done => {
                    let done = done?;
                    return Ok(VersionedUpdate { other_content, ..update(order, Some(other), Some(done)) });
                }
            }
        }
        Err(last.unwrap_or(ChangeError::TooMany))
    }

    /// Waits until a majority has the segment of a path. The time-out limits each wait in which no bytes move.
    fn wait_for_majority_of(&self, path: String, timeout: Nanos) -> Reply<(), ChangeError> {
        let paths = vec![path];
        self.ask(async move |shard| shard.objects.wait_for_majority(&paths, timeout).await)
    }

    /// Returns the segment of a path. The answer covers every change that was acknowledged before the call.
    async fn registered(
        &self,
        path: &str,
        options: ChangeOptions,
    ) -> Result<Option<SegmentInfo>, ChangeError> {
        self.are_registered(vec![path.to_owned()], options.timeout).await?;
        // The path itself is the first one that begins with it.
        let found = self.find(SegmentFilter::prefix(path), None).await?;
        Ok(found.segments.into_iter().next().filter(|segment| segment.path == path))
    }

    async fn content(&self, there: &SegmentInfo) -> Option<Segment> {
        for _ in 0..OPEN_ATTEMPTS_MAX {
            if let Ok(segment) = self.open_file(there.id).await {
                return Some(segment);
            }
        }
        None
    }
}

impl ShardAdmin<'_> {
    /// Replaces the content of a path by the sealed file that has this path now, if its version is newer than that of
    /// the manifest. If the same or a newer one is there, nothing changes.
    ///
    /// If each version has changes that the other one lacks, `merge` is called. It writes a file with both contents and
    /// returns it, and that file gets the version that has the changes of both. With `None`, the version with more
    /// changes stays, and among equals the one whose text is greater.
    ///
    /// ```no_run
    /// # use ringway::admin::repair::{VersionVector, VersionedUpdate};
    /// # use ringway::{ChangeError, ChangeOptions, NewSegment, Shard};
    /// # async fn changed(shard: &Shard, path: &str, version: VersionVector) -> Result<VersionedUpdate, ChangeError> {
    /// let merge = |other: &VersionedUpdate| {
    ///     // Write a file with the content of both, and return it.
    ///     let _content = other.other_content.as_ref()?;
    ///     Some(NewSegment::at(path))
    /// };
    /// shard.admin().update_merged(NewSegment::at(path), &version, ChangeOptions::default(), merge).await
    /// # }
    /// ```
    ///
    /// # Errors
    /// `ChangeError`.
    pub async fn update_merged(
        self,
        new: NewSegment,
        version: &VersionVector,
        options: ChangeOptions,
        mut merge: impl FnMut(&VersionedUpdate) -> Option<NewSegment> + Send,
    ) -> Result<VersionedUpdate, ChangeError> {
        let mut version = version.clone();
        let mut done = self.shard.update_version(new, &version, options).await?;
        while done.order == VersionOrder::Concurrent {
            let Some(merged) = merge(&done) else { break };
            version = version.merged(&done.other);
            done = self.shard.update_version(merged, &version, options).await?;
        }
        Ok(done)
    }
}

fn update(
    order: VersionOrder,
    other: Option<VersionVector>,
    committed: Option<Committed>,
) -> VersionedUpdate {
    VersionedUpdate { order, other: other.unwrap_or_default(), committed, other_content: None }
}

fn version_of(segment: &SegmentInfo) -> VersionVector {
    let label = segment.labels.iter().find(|(name, _)| name == VERSION_LABEL);
    label.and_then(|(_, version)| version.parse().ok()).unwrap_or_default()
}

/// Returns the rank of a version. A newer version has a higher one than those that it replaces.
fn rank(version: &VersionVector) -> (u64, String) {
    (version.changes(), version.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::ids::NodeId;

    #[test]
    fn the_order_of_updates_does_not_change_what_stays() {
        let of = |changes: &[u64]| {
            let changes = changes.iter().map(|node| NodeId(*node));
            changes.fold(VersionVector::default(), VersionVector::changed_by)
        };
        let all = [of(&[1]), of(&[1, 1]), of(&[1, 2]), of(&[2, 2]), of(&[1, 2, 3]), of(&[3, 3, 3])];
        let stays = |order: &[usize]| {
            let takes = |there: VersionVector, at: &usize| {
                let new = &all[*at];
                let wins = match new.order(&there) {
                    VersionOrder::Newer => true,
                    VersionOrder::Same | VersionOrder::Stale => false,
                    VersionOrder::Concurrent => rank(new) > rank(&there),
                };
                if wins { new.clone() } else { there }
            };
            order.iter().fold(VersionVector::default(), takes)
        };
        let forth: Vec<usize> = (0..all.len()).collect();
        for turn in 0..all.len() {
            let mut order = forth.clone();
            order.rotate_left(turn);
            assert_eq!(stays(&order), all[5], "{order:?}");
            order.reverse();
            assert_eq!(stays(&order), all[5], "{order:?}");
        }
    }
}
