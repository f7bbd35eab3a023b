//! Scans a directory for which only other nodes have a section, until the shard has a cut. The first cut would move
//! this node's own files to the quarantine, so the leader grants no first lease while there are any.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::time::{Duration, Instant};

use crate::base::ids::{NodeId, ShardId};
use crate::daemon::presets;
use crate::flows::cuts::tell_followed;
use crate::flows::directory::walk::walk_readable;
use crate::handles::shard::Shard;
use crate::shard::types::lookup::SegmentFilter;
use crate::store::segment::is_cut_file;

/// Shortest interval between two scans, and its addition in multiples of a scan's time.
const INTERVAL_MIN: Duration = Duration::from_secs(1);
const INTERVAL_FACTOR: u32 = 20;

/// Time of the next scan of each directory, and the file that the log has named.
#[derive(Default)]
pub(super) struct Scans(BTreeMap<ShardId, (Instant, Option<String>)>);

impl Scans {
    pub(super) fn scan_if_due(&mut self, node: NodeId, shard: &Shard, has_cut: bool) {
        let began = Instant::now();
        let (next, named) = self.0.entry(shard.id()).or_insert((began, None));
        let has_files = || {
            let found = if has_cut { None } else { own_file(node, shard) };
            if let Some(path) = found.as_ref().filter(|_| found != *named) {
                tracing::warn!(
                    shard = shard.id().0,
                    path,
                    "this node lacks the shard's section and has files such as this one, so no node makes the first cut"
                );
            }
            *named = found;
            named.is_some()
        };
        if *next <= began && tell_followed(shard, has_files) {
            *next = Instant::now() + INTERVAL_MIN + began.elapsed() * INTERVAL_FACTOR;
        }
    }
}

/// Returns a path that may be a file which is neither a copy of another node's nor one that readers leave.
fn own_file(node: NodeId, shard: &Shard) -> Option<String> {
    let unread = || format!("{}, which cannot be read in full", shard.directory().display());
    let files = match walk_readable(shard.directory()) {
        Ok((walk, unreadable)) if unreadable.is_empty() => walk.files,
        Ok(_) => return Some(unread()),
        Err(error) => return (error.kind() != ErrorKind::NotFound).then(unread),
    };
    let mut own = BTreeSet::from_iter(files.into_iter().map(|file| file.path));
    own.retain(|path| !is_cut_file(path) && !presets::is_left_by_readers(path));
    let mut after = None;
    while !own.is_empty() {
        let Ok(page) = shard.find(SegmentFilter::All, after).wait() else { break };
        page.segments.iter().filter(|one| one.origin != node).for_each(|one| _ = own.remove(&one.path));
        after = page.next;
        if after.is_none() {
            break;
        }
    }
    own.pop_first()
}
