//! Gives a watcher or an adapter custody of its files, and reports the removed files that no deletion has followed.

use std::collections::BTreeSet;
use std::rc::Rc;

use super::state::Replication;
use crate::base::ids::{LogIndex, NodeId, SegmentId};
use crate::base::problems::{Action, Problem, ProblemKind, advice};
use crate::raft::Group;
use crate::state::growing_rules::is_log_file;
use crate::state::manifest::{Entry, State};
use crate::store::segment::{ATTRIBUTES_LABEL, Scope, healing, is_cut_file, is_put_file};

/// Number of log entries after which an adapter renews its custody. Each check reads the segments since then.
const ENTRIES_MAX: u64 = 4096;
/// Number of returned files that get a problem each.
const NAMED_MAX: usize = 1000;

impl Replication {
    /// Tells the store which segments of the manifest a custody covers.
    pub(super) fn explain_custody(&self, group: &Group<State>) {
        let manifest = Rc::downgrade(&group.machine());
        let node = self.replica.node;
        self.replica.store.custody.find_covered_by(move |scope, ids| {
            let Some(manifest) = manifest.upgrade() else { return ids.clear() };
            let state = manifest.borrow();
            if matches!(scope, Scope::Adapter(since) if has_other_writer(&state, node, *since)) {
                return ids.clear();
            }
            let is_covered = |entry: &Rc<Entry>| match scope {
                Scope::Watcher(former) => {
                    entry.origin == node
                        || (former.contains(&entry.origin) && entry.label(ATTRIBUTES_LABEL).is_some())
                }
                Scope::Adapter(_) => true,
            };
            ids.retain(|id| state.entry(id).is_some_and(|entry| is_of_engine(entry) && is_covered(entry)));
        });
    }

    /// Gives a watcher custody of this node's files and of those of the `former` watchers. Nodes that are not `active`
    /// stay former ones: after a start, the watcher has yet to ask them.
    pub(crate) async fn watch_files(&self, former: BTreeSet<NodeId>, active: &BTreeSet<NodeId>) {
        let store = &self.replica.store;
        store.custody.note_scanned();
        let before = match store.custody.scope() {
            Some(Scope::Watcher(nodes)) => Some(nodes),
            Some(Scope::Adapter(_)) | None => None,
        };
        let kept = before.as_ref().map(|nodes| nodes - active);
        let wanted = Some(kept.iter().flatten().copied().chain(former).collect());
        if wanted == before {
            return;
        }
        let next = if self.has_missing_files() { kept } else { wanted };
        if let Some(nodes) = next.filter(|next| Some(next) != before.as_ref()) {
            self.take_custody(Scope::Watcher(nodes)).await;
        }
    }

    /// Sets the paths whose files a repair leaves under their names.
    pub(crate) fn doubt_files(&self, paths: BTreeSet<String>) {
        self.replica.store.directory.doubt_files(paths);
    }

    /// Leaves the deleted files of this node to their engine.
    pub(crate) fn leave_files_to_engine(&self) {
        self.replica.store.directory.leave_files_to_engine();
    }

    /// Notes that an adapter has begun. Only its commits give it custody: it may be that of a standby, whose engine
    /// removes nothing.
    pub(crate) async fn expect_adapter(&self) {
        self.replica.store.custody.note_scanned();
        self.review_removed().await;
    }

    /// Gives an adapter custody of all files.
    pub(crate) async fn adapt_files(&self) {
        let store = &self.replica.store;
        store.custody.note_scanned();
        let applied = self.replica.manifest().applied();
        let is_current = matches!(store.custody.scope(), Some(Scope::Adapter(since))
            if applied.0.saturating_sub(since.0) < ENTRIES_MAX
                && !has_other_writer(&self.replica.manifest(), self.replica.node, since));
        if is_current {
            return;
        }
        // Another node's engine may have gone on with the files that this one had removed.
        if self.review_removed().await && !self.has_missing_files() {
            self.take_custody(Scope::Adapter(applied)).await;
        }
    }

    /// Brings back the removed files that are no longer in custody. Returns whether that has succeeded.
    pub(crate) async fn review_removed(&self) -> bool {
        let is_listed = |id| self.replica.manifest().entry(&id).is_some();
        let reviewed = Box::pin(healing::review_removed(&self.replica.store, is_listed)).await;
        reviewed.inspect_err(|error| tracing::warn!(%error, "a removed file is not brought back yet")).is_ok()
    }

    /// Returns those of the paths whose files the engine has removed, as far as this node can know.
    pub(crate) async fn removed_files(&self, paths: &[String]) -> BTreeSet<String> {
        let id = |path: &String| Some(self.replica.manifest().by_path(path)?.id);
        let removed = self.replica.store.custody.detect_removals(paths.iter().filter_map(id).collect()).await;
        // The landing of such a file meets the same error, and reports it.
        self.paths_of(removed.unwrap_or_default()).into_iter().collect()
    }

    /// Returns the paths of the files that were removed, and that the node has brought back unasked.
    pub(crate) fn returned_files(&self) -> Vec<String> {
        let matters =
            |id: &SegmentId| self.replica.manifest().entry(id).is_some_and(|entry| is_of_engine(entry));
        self.paths_of(self.replica.store.custody.prune_returned(matters))
    }

    /// Returns the problems of files that were removed from the directory, and that the shard still lists.
    pub(crate) fn removal_problems(&self) -> Vec<Problem> {
        let keeps = || Action::RestoreMissingFiles.or_call();
        let what = "the file had vanished and is back, because the node could not take that for a deletion";
        let remedy =
            advice!("if it is to go, run {} and remove it; {} keeps it", Action::DeleteFile, keeps());
        let returned =
            |path| Problem::advising(ProblemKind::NotRegistered, what, remedy.clone()).at_path(path);
        let mut problems = Vec::from_iter(self.returned_files().into_iter().take(NAMED_MAX).map(returned));
        let unnamed = self.paths_of(self.replica.store.custody.left_unnamed());
        problems.extend(unnamed.first().map(|first| {
            let count = unnamed.len();
            let what = format!(
                "files are removed from the directory and not deleted yet: {count}, such as {first:?}"
            );
            let remedy = advice!(
                "let the watcher or the adapter commit the deletions; {} brings the files back",
                keeps()
            );
            Problem::advising(ProblemKind::NotRegistered, what, remedy)
        }));
        problems
    }

    async fn take_custody(&self, scope: Scope) {
        if let Err(error) = Box::pin(self.replica.store.custody.take_custody(scope)).await {
            tracing::debug!(%error, shard = %self.replica.id, "removed files come back, and are reported");
        }
    }

    /// Returns whether a listed file is gone or has changed. A custody that began now would take it for deleted.
    fn has_missing_files(&self) -> bool {
        self.replica.store.inventory.suspects().iter().any(|id| !self.replica.manifest().has_removed(id))
    }

    fn paths_of(&self, ids: impl IntoIterator<Item = SegmentId>) -> Vec<String> {
        let path = |id| Some(self.replica.manifest().entry(&id)?.path().as_str().to_owned());
        ids.into_iter().filter_map(path).collect()
    }
}

/// Returns whether a segment is a file that a watcher or an adapter would register.
fn is_of_engine(entry: &Entry) -> bool {
    let path = entry.path().as_str();
    !(entry.is_object() || is_cut_file(path) || is_put_file(path) || is_log_file(path))
}

/// Returns whether the engine of another node has registered a file after an index.
fn has_other_writer(state: &State, node: NodeId, since: LogIndex) -> bool {
    let last = SegmentId { index: since, ordinal: u32::MAX };
    state.entries(Some(last)).any(|entry| entry.origin != node && is_of_engine(entry))
}
