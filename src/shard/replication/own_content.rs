//! Lands the files that no node serves from content that this node has under another name, or in a pin.
//!
//! A fetch looks for local content only once, only for large files, and only among the held ones. This search takes
//! any file, and hashes and copies it. Objects have a search of their own in `objects`.

use super::state::{Replication, Searched};
use crate::base::ids::{Nanos, SegmentId};
use crate::base::limits::BACKOFF_FIRST;
use crate::store::segment::{Want, reuse};
use crate::uring::Core;

/// Number of the newest files with the content that a search tries.
const SOURCES_MAX: usize = 64;
/// Pause after a search that has failed, as a multiple of the time that it took.
const PAUSE_FACTOR: u64 = 10;

impl Replication {
    /// Lands a stuck segment as a copy of a sound file of this shard. Returns whether it has landed.
    pub(super) async fn land_own_content(&self, want: &Want) -> bool {
        let store = &self.replica.store;
        let is_file = self.replica.manifest().entry(&want.id).is_some_and(|entry| !entry.is_object());
        if !is_file || !self.lacks(want.id) || store.pins.list_pins().await.is_err() {
            return false;
        }
        let sources: Vec<SegmentId> = store.inventory.with_content(want.root).take(SOURCES_MAX).collect();
        let began = Core::current().now();
        let is_known = |last: &Searched| last.sources == sources && last.again.is_none_or(|at| began < at);
        if sources.is_empty() || self.stuck.borrow().searched.get(&want.id).is_some_and(is_known) {
            return false;
        }
        self.copying.set(Some(want.id));
        let landed = self.land_copy(want, &sources).await;
        self.copying.set(None);
        let now = Core::current().now();
        let again = landed.as_ref().err().map(|why| {
            tracing::debug!(%why, shard = %self.replica.id, segment = %want.id, "local content has not landed yet");
            now.plus(BACKOFF_FIRST).plus(Nanos(now.since(began).0.saturating_mul(PAUSE_FACTOR)))
        });
        if landed != Ok(true) {
            self.stuck.borrow_mut().searched.insert(want.id, Searched { sources, again });
            return false;
        }
        self.count_linked(want.len);
        true
    }

    /// Returns false if no source is sound, or the segment is no longer wanted.
    async fn land_copy(&self, want: &Want, sources: &[SegmentId]) -> Result<bool, String> {
        let staged = reuse::stage_copy(&self.replica.store, want, sources).await;
        let landing = staged.map_err(|error| error.to_string())?;
        let Some(landing) = landing.filter(|_| self.lacks(want.id)) else { return Ok(false) };
        landing.land().await.map(|_| true).map_err(|error| error.to_string())
    }
}
