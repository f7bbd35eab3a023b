//! Checks that a majority has the bytes of an object: when it gets a name, and whenever a node deletes a copy.
//!
//! The checker reads the disks. A copy counts under any name, because a renamed file lands from its source.

use ringway::ids::{NodeId, ShardId};

use crate::nodes::campaign::copies::{Best, Segment};
use crate::nodes::campaign::run::Run;
use crate::nodes::checks::{Found, OBJECTS};
use crate::nodes::tails::found;

use super::writes::REGISTERED;

impl Run {
    /// Notes the number of a shard's voters.
    pub fn count_voters(&mut self, shard: ShardId) {
        let leader = self.cluster.leader_of(shard.group());
        let view = leader.and_then(|node| self.cluster.view(node, shard.group()));
        for set in view.into_iter().flat_map(|view| view.sets) {
            self.objects.voters.insert((shard, set.len()), self.cluster.sim.now());
        }
    }

    /// Checks the objects among these segments. The majority is that of the fewest voters since the content's put.
    pub fn check_majority(
        &self,
        shard: ShardId,
        segments: &[(String, Segment)],
        after: &str,
    ) -> Result<(), Found> {
        for one @ (path, segment) in
            segments.iter().filter(|(path, one)| path.starts_with(OBJECTS) && one.2 > 0)
        {
            // A registered file has its name first, and its copies by the time of the answer.
            if path.starts_with(REGISTERED) && !self.objects.histories[&shard].is_acknowledged(path) {
                continue;
            }
            let Some((_, put_at)) = self.objects.bodies.get(&segment.1) else {
                return Err(found("linearizable", format!("no client has put {path} of shard {shard}")));
            };
            let since = self.objects.voters.iter().filter(|((of, _), at)| *of == shard && *at >= put_at);
            let voters = since.map(|((_, count), _)| *count).min().unwrap_or(1);
            let has = |node: &NodeId| {
                self.copies.may_have_lost(*node, segment.1, *put_at)
                    || self.may_have_logged(*node, shard, path, segment)
                    || self.best_copies(shard, &[*node], std::slice::from_ref(one), true) != [Best::None]
            };
            let nodes = Vec::from_iter(self.cluster.nodes().into_iter().filter(has).take(voters / 2 + 1));
            if 2 * nodes.len() <= voters {
                let what = format!("{after}, and only {nodes:?} have {path} of shard {shard}: {segment:?}");
                return Err(found("named_bytes", format!("{what}, with {voters} voters")));
            }
        }
        Ok(())
    }
}
