//! Lets an event strike amid large puts. A put takes milliseconds, and would seldom meet a fault by chance.

use ringway::limits::INLINE_FILE_BYTES_MAX;
use ringway::{Nanos, NodeId, ShardId};

use crate::nodes::campaign::events::Aim;
use crate::nodes::campaign::plan::Item;
use crate::nodes::campaign::run::Run;
use crate::nodes::{millis, secs};

use super::model::{Request, Step};
use super::writes::{CALLS_MAX, Repetition};

impl Run {
    /// Begins puts just before an event. Their node may then pause, and lose its connections, until after a sweep.
    pub fn ambush(&mut self, aim: Aim) {
        let node = if self.choose(2) == 0 { aim.node } else { self.any_writer(aim.shard) };
        self.begin_large_puts(node, aim.shard);
        let way = self.choose(6);
        if way < 2 && self.cluster.sim.is_up(node) {
            self.tell(format_args!("node {node} pauses amid its puts"));
            self.strike(Item::Pause, Aim { node, ..aim }, millis(500 + self.choose(9000)));
        }
        for other in self.cluster.nodes().into_iter().filter(|_| matches!(way, 1 | 2)) {
            self.cluster.sim.cut(node, other);
        }
    }

    /// Begins puts one after the other, so that each is at another step afterwards.
    pub fn begin_large_puts(&mut self, node: NodeId, shard: ShardId) {
        for _ in (self.objects.writes.len()..2 * CALLS_MAX).take(4) {
            let body = self.new_body((INLINE_FILE_BYTES_MAX + 1 + self.draw(4000)) as usize);
            let steps = vec![Step::Put(self.any_name(), body)];
            let mut write = self.new_write(node, shard, Request { condition: None, steps });
            write.item = Item::Ambush;
            if self.has_floor(node, shard) && self.draw(2) == 0 {
                write.repetition = Repetition::Numbered(body.number.to_string());
            }
            // The short time ends between the proposal and its answer.
            let time = if self.draw(4) == 0 { millis(1 + self.draw(3)) } else { secs(12) };
            self.send_write(&mut write, time);
            self.objects.writes.push(write);
            self.cluster.sim.run_for(Nanos(self.draw(2_000_000)));
        }
    }

    /// Returns whether a node is known to order the attempts of a call.
    pub(super) fn has_floor(&self, node: NodeId, shard: ShardId) -> bool {
        self.cluster
            .shard(node, shard)
            .is_some_and(|shard| shard.group().machine().borrow().floor().is_some())
    }
}
