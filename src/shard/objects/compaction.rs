//! Brings the results of a compaction to a majority before its entry deletes the sources.
//!
//! Each result is a hidden segment first, which on this node is a second name of the engine's file. After the entry,
//! the other nodes take the result from that segment, and need this node no more.

use std::collections::BTreeSet;

use futures_util::future::join_all;

use super::state::Objects;
use crate::base::ids::Nanos;
use crate::base::limits::{INLINE_CHANGES_MAX, INLINE_FILE_BYTES_MAX};
use crate::shard::commits::Patience;
use crate::shard::hidden::HiddenPaths;
use crate::shard::replica::{FullDisks, Recognition, disk_failure};
use crate::shard::types::change::{BatchRequest, Change, ChangeError, Committed, Durability};
use crate::store::segment::RelativePath;
use crate::uring::Core;

/// Results of one compaction that are registered at a time.
const UPLOADS_MAX: usize = 16;

/// Files that a compaction registers.
pub(super) struct Results<'a> {
    pub(super) paths: Vec<&'a str>,
    /// Number of all changes of the compaction.
    pub(super) changes: usize,
    pub(super) durability: Durability,
}

impl Objects {
    /// Applies a compaction of an engine's files.
    pub(crate) async fn compact(
        &self,
        mut request: BatchRequest,
        recognition: Recognition,
    ) -> Result<Committed, ChangeError> {
        let BatchRequest { changes, options, is_patient, .. } = &request;
        refuse_deleted_result(changes)?;
        let registered = changes.iter().filter(|change| matches!(change, Change::Register(_)));
        let paths = registered.map(Change::path).collect();
        let results = Results { paths, changes: changes.len(), durability: options.durability };
        let patience = match is_patient {
            true => Patience::WhileBytesMove(options.timeout),
            false => Patience::Until(Core::current().now().plus(options.timeout)),
        };
        let mut hidden = HiddenPaths::new(&self.hidden);
        self.secure_results(results, &mut hidden, options.timeout, patience).await?;
        if let Patience::Until(until) = patience {
            request.options.timeout = until.since(Core::current().now());
        }
        self.commits.register(request, recognition).await
    }

    /// Waits until a majority has the content of the results. It keeps them for as long as `hidden` exists.
    pub(super) async fn secure_results(
        &self,
        results: Results<'_>,
        hidden: &mut HiddenPaths<'_>,
        timeout: Nanos,
        patience: Patience,
    ) -> Result<(), ChangeError> {
        let Results { mut paths, changes, durability } = results;
        let needs_others = self.replica.group().voter_sets().iter().any(|voters| voters.len() > 1);
        let wants_others = !matches!(durability, Durability::Committed | Durability::Landed(..=1));
        if !needs_others || !wants_others {
            return Ok(());
        }
        // A repetition finds its results listed.
        paths.retain(|path| self.replica.manifest().by_path(path).is_none());
        // The small files of a short batch travel in its entry.
        let bytes_min = if changes > INLINE_CHANGES_MAX { 1 } else { INLINE_FILE_BYTES_MAX + 1 };
        let secure = async |path: &str, hidden: String| {
            // The commit says what is wrong with a file that cannot be linked.
            let Ok(relative) = RelativePath::parse(path) else { return Ok(None) };
            match self
                .replica
                .store
                .registration
                .link_as_private(&relative, bytes_min)
                .await
                .map_err(disk_failure)?
            {
                Some(name) => self.hidden.register(name, path, hidden, timeout).await.map(Some),
                None => Ok(None),
            }
        };
        let mut ids = Vec::new();
        let mut secured = Vec::new();
        for some in paths.chunks(UPLOADS_MAX) {
            let entries = join_all(some.iter().map(|path| secure(path, hidden.hide()))).await;
            for (path, entry) in some.iter().zip(entries) {
                if let Some(entry) = entry? {
                    ids.push(entry.id);
                    secured.push(*path);
                }
            }
        }
        let waited = self.commits.wait_for_copies(&ids, Durability::LandedQuorum, patience).await;
        // A segment that the leader has given up counts as landed.
        let dropped = ids.iter().position(|id| self.replica.manifest().entry(id).is_none());
        match waited.err().or(dropped) {
            None => Ok(()),
            Some(_) if self.replication.lacks_majority_with_space() => Err(FullDisks::Others.into()),
            Some(at) => Err(ChangeError::NoMajority { path: secured[at].to_owned() }),
        }
    }
}

/// Refuses a compaction that deletes a file after it has registered it.
fn refuse_deleted_result(changes: &[Change]) -> Result<(), ChangeError> {
    let mut results = BTreeSet::new();
    for (ordinal, change) in (0..).zip(changes) {
        if matches!(change, Change::Register(_)) {
            results.insert(change.path());
        } else if matches!(change, Change::Delete { .. }) && results.contains(change.path()) {
            let why = format!("{:?} is both a result and a source of the compaction", change.path());
            return Err(ChangeError::Refused { ordinal: Some(ordinal), why });
        }
    }
    Ok(())
}
