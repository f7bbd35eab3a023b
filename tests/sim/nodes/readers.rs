//! Readers of complete versions, one for each shard on each node. Whatever fails, the version that a node offers has
//! the segments that the log gave it, and their files are there for as long as a reader holds the version.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included};
use std::sync::Arc;

use ringway::manifest::{Entry, UploadPath, VERSIONS_PREFIX, is_hidden};
use ringway::shard::{HeldVersion, Shard};
use ringway::status::GroupId;
use ringway::uring::{Core, Dir, sleep};
use ringway::{LogIndex, Nanos, NodeId, SegmentId};

use crate::simulator::check::Violation;

use super::checks::SharedChecks;

/// Time between two looks at a version.
const PAUSE: Nanos = Nanos::from_millis(700);
/// Number of files that one look opens. The next look takes others.
const FILES: usize = 8;
/// Longest wait for a newer version.
const PATIENCE: Nanos = Nanos::from_secs(3);

/// Takes versions and reads them until the process ends.
pub async fn read_versions(node: NodeId, shard: Shard, checks: SharedChecks) {
    let (mut from, mut log, mut looks) = (LogIndex(0), Log::default(), 0);
    while let Some(held) = next_version(&shard, from).await {
        from = LogIndex(held.index().0 + 1);
        // The second look comes after the files of newer versions have landed.
        for _ in 0..2 {
            let listed = list(&shard, held.index());
            if !held.has_ended() && !checks.borrow().is_void(shard.id().group(), held.index()) {
                let applied = shard.group().machine().borrow().applied();
                let verdict = log.matches(&checks, shard.id().group(), held.index(), &listed);
                let verdict =
                    verdict.map_err(|Violation(what)| Violation(format!("node {node} at {applied}: {what}")));
                checks.borrow_mut().hold("readable_versions", verdict);
            }
            // A node's own engine may have put its next file in the place of another engine's.
            let group = shard.id().group();
            let listed = {
                let checks = checks.borrow();
                let is_overlaid = |entry: &Entry| checks.overlaid.contains(&(node, group, entry.id));
                let some = listed.len().div_ceil(FILES).max(1);
                let listed = listed.into_iter().skip(looks % some).step_by(some);
                listed.filter(|entry| !is_overlaid(entry)).collect()
            };
            let verdict = files_are_there(&shard, &held, listed).await;
            let verdict = verdict.map_err(|Violation(what)| Violation(format!("node {node}: {what}")));
            checks.borrow_mut().hold("readable_versions", verdict);
            checks.borrow_mut().versions_read += 1;
            looks += 1;
            sleep(PAUSE).await;
        }
    }
}

/// Returns the next version, or `None` if the shard has stopped.
async fn next_version(shard: &Shard, from: LogIndex) -> Option<Arc<HeldVersion>> {
    loop {
        let until = Core::current().now().plus(PATIENCE);
        match shard.readers.hold_version(from, until).await {
            Ok(held) => return Some(held),
            Err(_) if Core::current().now() < until => return None,
            Err(_) => {}
        }
    }
}

fn list(shard: &Shard, index: LogIndex) -> Vec<std::rc::Rc<Entry>> {
    let mut listed = Vec::new();
    let mut after: Option<String> = None;
    loop {
        let page = shard.readers.version_paths(index, "", after.as_deref());
        after = page.entries.last().map(|last| last.path().as_str().to_owned());
        listed.extend(page.entries);
        if !page.has_more {
            return listed;
        }
    }
}

/// Segments that the log gives a version.
#[derive(Default)]
struct Log {
    to: LogIndex,
    paths: BTreeMap<String, SegmentId>,
}

impl Log {
    /// Compares the segments of a version with the changes of all log entries up to it.
    fn matches(
        &mut self,
        checks: &SharedChecks,
        group: GroupId,
        index: LogIndex,
        listed: &[std::rc::Rc<Entry>],
    ) -> Result<(), Violation> {
        if index < self.to {
            *self = Self::default();
        }
        let checks = checks.borrow();
        let new = checks.log.range((Excluded((group, self.to)), Included((group, index))));
        let is_seen = |path: &str| {
            !is_hidden(path) && UploadPath::parse(path).is_none() && !path.starts_with(VERSIONS_PREFIX)
        };
        for fact in new.flat_map(|(_, facts)| facts).filter(|fact| is_seen(&fact.path)) {
            match fact.content {
                Some((id, _, _)) => drop(self.paths.insert(fact.path.clone(), id)),
                None => drop(self.paths.remove(&fact.path)),
            }
        }
        self.to = index;
        let found = listed.iter().map(|entry| (entry.path().as_str(), entry.id));
        if found.clone().eq(self.paths.iter().map(|(path, id)| (path.as_str(), *id))) {
            return Ok(());
        }
        let found: BTreeMap<&str, SegmentId> = found.collect();
        let expected = self.paths.iter().map(|(path, id)| (path.as_str(), *id)).collect::<BTreeMap<_, _>>();
        let differs = |path: &&&str| found.get(**path) != expected.get(**path);
        let first = found.keys().chain(expected.keys()).find(differs);
        let ids = first.map(|path| (found.get(path), expected.get(path)));
        Err(Violation(format!("version {index} differs from the log in {first:?}: {ids:?}")))
    }
}

async fn files_are_there(
    shard: &Shard,
    held: &HeldVersion,
    listed: Vec<std::rc::Rc<Entry>>,
) -> Result<(), Violation> {
    for entry in listed {
        let store = shard.store();
        let places = store.files.places_of(entry.id, entry.root).map(|(places, _)| places);
        let places = places.or_else(|| Some(vec![store.pins.place_of_kept(entry.id, entry.root)?]));
        let mut is_there = false;
        for place in places.into_iter().flatten() {
            let (folder, name) = place.rsplit_once('/').expect("it is absolute");
            is_there |= match Dir::open_root(folder).await {
                Ok(folder) => folder.stat_name(name).await.is_ok_and(|stat| stat.bytes == entry.bytes),
                // The checker shares the shortage of its node.
                Err(errno) => errno.is_shortage(),
            };
        }
        // A listed segment whose file was damaged is fetched again.
        let is_listed = shard.group().machine().borrow().entry(&entry.id).is_some();
        if !is_there && !is_listed {
            // The node's own engine may have overwritten the file just now. The shard is about to notice it.
            sleep(PAUSE).await;
        }
        if !is_there && !is_listed && !held.has_ended() {
            let (path, index) = (entry.path(), held.index());
            return Err(Violation(format!(
                "the file of {path} ({}) is missing in version {index}",
                entry.id
            )));
        }
    }
    Ok(())
}
