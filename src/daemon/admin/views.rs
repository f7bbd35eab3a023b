//! Views that clients hold over several requests, such as `ringway backup`. A view ends a minute after its last use.

use std::collections::BTreeMap;
use std::io;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::elsewhere::Wanted;
use crate::base::ids::ShardId;
use crate::base::job::Job;
use crate::daemon::http::{Refusal, conflict, declined, not_found, unavailable};
use crate::handles::engine::Engine;
use crate::handles::view::View;
use crate::shard::types::error::ViewError;
use crate::shard::types::lookup::{FindCursor, SegmentFilter};
use crate::shard::types::tail::GrowingEnd;
use crate::store::blocking::random::new_cluster_id;

/// Time after which an unused view ends.
const LIFE: Duration = Duration::from_secs(60);
/// Largest number of views that clients hold at the same time, in addition to two of each shard. A backup holds one of
/// each.
const VIEWS_MAX: usize = 64;

/// Request for a page of a view.
#[derive(Serialize, Deserialize, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ViewBody {
    /// Number of the shard.
    pub shard: u32,
    /// View to read. Without it, the node opens its present one.
    #[serde(default)]
    pub view: Option<String>,
    /// Path after which the page begins.
    #[serde(default)]
    pub after: Option<String>,
    /// Opens the node's newest view, even if that lacks acknowledged changes.
    #[serde(default)]
    pub stale: bool,
    /// Ends the view after this page.
    #[serde(default)]
    pub last: bool,
}

impl ViewBody {
    /// Returns the holder that may answer. A new view has only the files of its node.
    pub(super) fn wanted(&self) -> Wanted {
        Wanted { shard: ShardId(self.shard), needs_all_files: self.view.is_none() }
    }
}

/// Page of a view.
#[derive(Serialize, Deserialize, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ViewPage {
    /// Name of the view, for further requests.
    pub view: String,
    /// Log index of its version.
    pub index: u64,
    /// Segments of the page.
    pub segments: Vec<ViewRow>,
    /// Path after which the next page begins. `None` at the end.
    pub next: Option<String>,
    /// Paths of the shard's growing files, if the request has opened the view.
    pub growing: Option<Vec<String>>,
    /// Ends up to which these files belong to the view, in the order of the openings. Every byte that was acknowledged
    /// before the request is before its end.
    pub growing_ends: Vec<GrowingEnd>,
}

/// Segment of a view.
#[derive(Serialize, Deserialize, Clone, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ViewRow {
    /// Id of the segment.
    pub segment: String,
    /// Path of the segment.
    pub path: String,
    /// Size of the segment.
    pub bytes: u64,
    /// Root of the digest tree.
    pub root: String,
    /// SHA-256, if it was given at the registration.
    pub sha256: Option<String>,
    /// Storage tier.
    pub tier: u8,
    /// Labels, as names and values.
    pub labels: Vec<(String, String)>,
    /// Time of the put in nanoseconds since 1970, if the file is an object.
    #[serde(default)]
    pub put_at: Option<u64>,
    /// Reason why the node does not have the file, if that is so.
    #[serde(default)]
    pub absent: Option<String>,
}

struct Held {
    view: View,
    until: Instant,
}

/// Views that clients hold.
#[derive(Default)]
pub(super) struct Views {
    held: Arc<Mutex<BTreeMap<String, Held>>>,
    /// Node that has last answered for each shard that is elsewhere. The client's view is there.
    answered_by: Mutex<BTreeMap<ShardId, u64>>,
}

impl Views {
    /// Starts the job that ends the unused views.
    pub(super) fn start_expiry(&self) -> io::Result<Job> {
        let held = Arc::clone(&self.held);
        Job::periodic("ringway-views", LIFE / 10, move |_| {
            let now = Instant::now();
            held.lock().retain(|_, held| held.until > now);
            ControlFlow::Continue(())
        })
    }

    /// Returns a view that a client holds, and prolongs its life.
    pub(super) fn get(&self, name: &str) -> Result<View, Refusal> {
        let mut all = self.held.lock();
        let held = all.get_mut(name).ok_or_else(|| not_found("the view has ended; open another one"))?;
        held.until = Instant::now() + LIFE;
        Ok(held.view.clone())
    }

    /// Notes the node that has answered for a shard.
    pub(super) fn note_answer(&self, shard: ShardId, node: u64) {
        self.answered_by.lock().insert(shard, node);
    }

    /// Puts the node first that has last answered for a shard. A silent node would delay each request by seconds.
    pub(super) fn prefer_answering(&self, shard: ShardId, nodes: &mut [u64]) {
        let last = self.answered_by.lock().get(&shard).copied();
        nodes.sort_by_key(|node| Some(*node) != last);
    }

    fn hold(&self, view: View, shards: u32) -> Result<String, Refusal> {
        let name = new_cluster_id().to_string();
        let mut all = self.held.lock();
        let most = VIEWS_MAX + 2 * shards as usize;
        if all.len() >= most {
            return Err(unavailable(format!("clients hold {most} views already")));
        }
        all.insert(name.clone(), Held { view, until: Instant::now() + LIFE });
        Ok(name)
    }

    /// Opens a view or continues one, and returns a page of it.
    pub(super) fn page(&self, engine: &Engine, args: ViewBody) -> Result<ViewPage, Refusal> {
        let shard = engine.shard(ShardId(args.shard)).map_err(not_found)?;
        let (name, view, growing, growing_ends) = match args.view {
            Some(name) => (name.clone(), self.get(&name)?, None, Vec::new()),
            None => {
                if is_copying(engine, shard.id()) {
                    return Err(conflict("this node is still getting its copy of the shard"));
                }
                let (view, ends) = shard.view_for_backup(args.stale).map_err(|error| {
                    // The node has waited already, so a client gains nothing by asking again at once.
                    let has_waited = matches!(error, ViewError::NoLeader | ViewError::NotReadable { .. });
                    declined(!has_waited, error)
                })?;
                let growing = view.growing().to_vec();
                (self.hold(view.clone(), engine.config().shards)?, view, Some(growing), ends)
            }
        };
        if args.last {
            self.held.lock().remove(&name);
        }
        let after = args.after.map(FindCursor::after_path);
        let found = view.find(SegmentFilter::All, after).wait().map_err(unavailable)?;
        let next = found.next.and_then(|_| found.segments.last().map(|last| last.path.clone()));
        let rows = found.segments.into_iter().map(|segment| ViewRow {
            segment: segment.id.to_string(),
            put_at: segment.put_at(),
            absent: view.absent_reason(&segment.path),
            path: segment.path,
            bytes: segment.bytes,
            root: segment.root.to_string(),
            sha256: segment.sha256.map(|digest| digest.to_string()),
            tier: segment.tier,
            labels: segment.labels,
        });
        Ok(ViewPage {
            view: name,
            index: view.index().0,
            segments: rows.collect(),
            next,
            growing,
            growing_ends,
        })
    }
}

/// Returns whether the shard is on its way to this node. The nodes that have it answer instead.
fn is_copying(engine: &Engine, shard: ShardId) -> bool {
    let Ok(report) = engine.admin().placement().wait() else { return false };
    let replicas = report.shard(shard).into_iter().flat_map(|placed| &placed.replicas);
    let states = replicas.map(|replica| (replica.node, replica.state.as_str()));
    copies_from_others(engine.config().node.0, &Vec::from_iter(states))
}

/// Just after a founding, every copy may count as on its way, and no other node could answer.
fn copies_from_others(own: u64, states: &[(u64, &str)]) -> bool {
    states.contains(&(own, "copying")) && states.iter().any(|one| matches!(one.1, "present" | "leaving"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The only node of a new cluster refused a backup, and said to ask another node.
    #[test]
    fn a_node_leaves_a_view_to_the_others_only_if_one_of_them_has_the_shard() {
        assert!(!copies_from_others(1, &[(1, "copying")]));
        assert!(!copies_from_others(1, &[(1, "copying"), (2, "copying"), (3, "deleting")]));
        assert!(!copies_from_others(1, &[(1, "present"), (2, "copying")]));
        assert!(copies_from_others(1, &[(1, "copying"), (2, "present")]));
        assert!(copies_from_others(1, &[(1, "copying"), (2, "leaving")]));
    }

    /// With the first holder paused, each chunk of a backup waited for that holder.
    #[test]
    fn the_holder_that_has_answered_last_is_asked_first() {
        let views = Views::default();
        views.note_answer(ShardId(1), 4);
        let order = |shard: u32| {
            let mut nodes = [1, 2, 4];
            views.prefer_answering(ShardId(shard), &mut nodes);
            nodes
        };
        assert_eq!((order(0), order(1)), ([1, 2, 4], [4, 1, 2]));
    }
}
