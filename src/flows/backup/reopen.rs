//! Makes a restored file a growing file of its shard, on the node whose directory has it.

use std::path::Path;

use super::error::NodeError;
use super::source::{FOLLOW_TIME, unavailable};
use crate::base::digest::TreeHasher;
use crate::base::ids::{Digest, Nanos};
use crate::base::limits::TAIL_SILENCE;
use crate::handles::shard::Shard;
use crate::shard::types::tail::{TailError, TailOptions, TailStatus};
use crate::state::manifest::SafePath;
use crate::store::blocking::digests::{kernel, tree_digest};
use crate::uring::block_on;

/// Time-out of each step. All steps together end before a client of the admin endpoint gives the request up.
const STEP_TIME: Nanos = Nanos::from_secs(15);

impl Shard {
    /// Does the work of [`RestoreTarget::reopen_restored`](super::RestoreTarget::reopen_restored). The call blocks.
    ///
    /// # Errors
    /// The node refuses the file, or no majority has it yet.
    #[doc(hidden)]
    pub fn reopen_restored(&self, path: &str, bytes: u64, root: Digest) -> Result<bool, NodeError> {
        SafePath::parse(path).map_err(|error| NodeError::Refused(error.to_string()))?;
        let file = self.directory().join(path);
        if let Some(end) = self.growing_end(path)? {
            // Only an interrupted restore of this node goes on. An opening would end the writer of an engine.
            let is_silent = |millis| Nanos::from_millis(millis) >= TAIL_SILENCE;
            let is_unwritten = |tail: TailStatus| {
                !tail.is_missing && !tail.is_writer && tail.heard_millis.is_none_or(is_silent)
            };
            let may_go_on = [0, bytes].contains(&end)
                && self.status_of(path)?.is_none_or(is_unwritten)
                && has(&file, root);
            if end > 0 || !may_go_on {
                let is_same = end >= bytes && self.begins_with(path, bytes, root)?;
                if !(is_same && may_go_on) {
                    return Ok(is_same);
                }
            }
        } else if !has(&file, root) {
            return Err(NodeError::Refused(format!("{} is not the restored file", file.display())));
        }
        let tail = self.open_tail(path, TailOptions::default().within(STEP_TIME)).wait().map_err(failed)?;
        // Another writer may have been faster. The opening has then brought its bytes.
        if !has(&file, root) {
            return Ok(false);
        }
        tail.advance(bytes);
        tail.wait_majority(STEP_TIME).wait().map(|_| true).map_err(failed)
    }

    /// Returns whether a growing file begins with the content that has this size and digest. The call blocks.
    ///
    /// # Errors
    /// The node cannot read the file.
    #[doc(hidden)]
    pub fn has_restored(&self, path: &str, bytes: u64, root: Digest) -> Result<bool, NodeError> {
        Ok(self.growing_end(path)? >= Some(bytes) && self.begins_with(path, bytes, root)?)
    }

    /// Returns the length of a growing file, once this node has its acknowledged bytes. `None` if there is none.
    fn growing_end(&self, path: &str) -> Result<Option<u64>, NodeError> {
        match self.admin().catch_up_tail(path, STEP_TIME).wait() {
            Err(TailError::Removed) => Ok(self.status_of(path)?.map(|tail| tail.place.offset)),
            end => end.map(|end| Some(end.offset)).map_err(failed),
        }
    }

    fn status_of(&self, path: &str) -> Result<Option<TailStatus>, NodeError> {
        Ok(self.admin().tails().wait().map_err(unavailable)?.tails.into_iter().find(|tail| tail.path == path))
    }

    /// Returns whether the first bytes of this node's copy have a digest.
    fn begins_with(&self, path: &str, bytes: u64, root: Digest) -> Result<bool, NodeError> {
        let mut follower = self.follow_tail(path);
        let mut hasher = TreeHasher::new(kernel());
        while hasher.len() < bytes {
            let found = block_on(follower.next(FOLLOW_TIME)).map_err(unavailable)?.bytes;
            if found.is_empty() {
                return Ok(false);
            }
            let wanted = usize::try_from(bytes - hasher.len()).unwrap_or(usize::MAX);
            hasher.update(&found[..found.len().min(wanted)]);
        }
        Ok(hasher.finish().root == root)
    }
}

fn has(file: &Path, root: Digest) -> bool {
    tree_digest(file).is_ok_and(|(found, _)| found == root)
}

fn failed(error: TailError) -> NodeError {
    if error == TailError::DiskFull {
        return NodeError::DiskFull(error.to_string());
    }
    let is_passing = matches!(
        error,
        TailError::NoQuorum { .. } | TailError::TimedOut { .. } | TailError::Stopped | TailError::Busy
    );
    if is_passing { unavailable(error) } else { NodeError::Refused(error.to_string()) }
}
