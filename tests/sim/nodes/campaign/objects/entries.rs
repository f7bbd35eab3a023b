//! Checks the rules of streamed puts on the manifests themselves.

use std::collections::BTreeSet;

use ringway::manifest::{Change, State, UploadPath};
use ringway::{LogIndex, NodeId, ShardId};

use crate::nodes::campaign::run::Run;
use crate::nodes::checks::{Found, OBJECTS};
use crate::nodes::tails::found;

/// Sets of voters at an index.
pub(super) type VotersAt = (LogIndex, Vec<BTreeSet<NodeId>>);

impl Run {
    /// Checks that no confirmation outlasts the voters that gave it. The disks seldom show that: nearly always, all
    /// members have the draft.
    pub(super) fn check_floor(&mut self, id: ShardId) -> Result<(), Found> {
        for shard in self.cluster.hosts.iter().filter_map(|host| host.shard(id)) {
            let machine = shard.group().machine();
            let state = machine.borrow();
            let (index, former) = self.objects.applied_voters.entry(id).or_default();
            if state.applied() <= *index {
                continue;
            }
            let voters = shard.group().applied_voter_sets();
            if voters != *former && state.floor().is_some_and(|floor| floor <= *index) {
                return Err(found(
                    "floor",
                    format!("shard {id} has {voters:?}, and takes confirmations of {former:?}"),
                ));
            }
            *index = state.applied();
            *former = voters;
        }
        Ok(())
    }
}

/// Checks that no object is older than the version that it has replaced.
pub fn check_times(shard: ShardId, changes: &[Change], state: &State) -> Result<(), Found> {
    for change in changes.iter().filter(|_| state.floor().is_some()) {
        if let Change::Updated { entry, previous } = change
            && entry.is_object()
            && entry.path().as_str().starts_with(OBJECTS)
            && entry.sealed_at < previous.sealed_at
        {
            return Err(found("object_times", format!("{entry:?} replaces {previous:?} in shard {shard}")));
        }
    }
    Ok(())
}

/// Checks that no part is put after the end of its upload.
pub fn check_parts(shard: ShardId, changes: &[Change], state: &State) -> Result<(), Found> {
    for change in changes {
        if let Change::Registered(entry) = change
            && let Some(path) = UploadPath::parse(entry.path().as_str())
            && state.by_path(&UploadPath { part: None, ..path }.to_string()).is_none()
        {
            return Err(found("uploads", format!("shard {shard} takes {entry:?} without its upload")));
        }
    }
    Ok(())
}
