//! Checks that a shard takes objects after the last fault, that all holders read them, and that no put leaves anything.

use ringway::limits::INLINE_FILE_BYTES_MAX;
use ringway::manifest::{PUTS_FOLDER, VERSIONS_PREFIX, is_below_puts};
use ringway::{Batch, NodeId, ShardId};

use crate::nodes::campaign::plan::Item;
use crate::nodes::campaign::run::{Run, SOON};
use crate::nodes::checks::{Found, OBJECTS};
use crate::nodes::host::ROOT;
use crate::nodes::ledger::file;
use crate::nodes::secs;
use crate::nodes::tails::found;

use super::feeds::OWNER;
use super::model::{Request, Step};

impl Run {
    /// Puts a large object until that succeeds, as long as the shard has a majority. Then restores one.
    pub fn probe_objects(&mut self, shard: ShardId) -> Result<(), Found> {
        let Some(began) = self.objects.histories.get(&shard).map(|history| history.end) else {
            return Ok(());
        };
        let path = format!("{OBJECTS}probe-{began}");
        self.soon(|run| {
            if run.objects.history(shard).is_acknowledged(&path) || !run.is_writable(shard) {
                return Ok(None);
            }
            // A node that cannot reach the majority must not use up the time of the others.
            let node = run.any_writer(shard);
            if run.objects.writes.iter().all(|write| write.node != node) {
                let steps = vec![Step::Put(path.clone(), run.new_body(2 * INLINE_FILE_BYTES_MAX as usize))];
                run.begin_write(node, shard, Request { condition: None, steps });
            }
            Ok(Some(found("takes_writes", format!("shard {shard} takes no large put"))))
        })?;
        self.probe_restores(shard)
    }

    /// Checks the histories, and waits until the hidden entries and the parts are gone. No call may be under way.
    pub fn check_objects(&mut self) -> Result<(), Found> {
        for shard in Vec::from_iter(self.objects.histories.keys().copied()) {
            self.soon(|run| {
                run.end_uploads(shard)?;
                Ok(run.leftover(shard, "checkpoints").map(|what| found("leftovers", what)))
            })?;
            let checked = self.objects.history(shard).check();
            checked.map_err(|what| found("linearizable", format!("shard {shard}: {what}")))?;
        }
        Ok(())
    }

    /// Waits until no draft is left. No file may be missing, because a damaged draft stays for one of its length.
    pub fn check_drafts(&mut self) -> Result<(), Found> {
        // A node keeps the stream of a transfer for up to a minute after its last request.
        let idle = secs(if self.plan.has(Item::Restores) { 60 } else { 0 });
        self.within(SOON.plus(idle), |run| {
            let left = run.cluster.shards().into_iter().find_map(|shard| run.leftover(shard, "drafts"));
            Ok(left.map(|what| found("leftovers", what)))
        })
    }

    /// Tries to end the uploads whose clients have vanished.
    fn end_uploads(&mut self, shard: ShardId) -> Result<(), Found> {
        let writer = self.copies.root(shard, OWNER).and_then(|_| self.handle(self.any_writer(shard), shard));
        let call = writer.map(|(_, handle)| handle.within(secs(2)).commit(Batch::new().delete(OWNER)));
        call.map_or(Ok(()), |call| self.answer(call).map(drop))
    }

    fn leftover(&self, shard: ShardId, folder: &str) -> Option<String> {
        let entry =
            self.copies.paths(shard).find(|path| is_below_puts(path) && !path.starts_with(VERSIONS_PREFIX));
        entry.map(|path| format!("shard {shard} keeps the entry {path}")).or_else(|| {
            let mut nodes =
                self.cluster.nodes().into_iter().filter(|node| !self.keeps_own_files(*node, shard));
            nodes.find_map(|node| {
                let private = format!("{ROOT}/{}/.ringway/{folder}", shard.group().folder());
                let names = [file(shard, PUTS_FOLDER), private]
                    .map(|at| self.cluster.sim.host(node).disk.paths(&at))
                    .concat();
                let left =
                    names.iter().find(|name| !name.ends_with('/') && !name.contains(VERSIONS_PREFIX))?;
                Some(format!("node {node} keeps {left}"))
            })
        })
    }

    /// Reads every object on every holder. All damage has been repaired.
    pub fn read_objects(&mut self) -> Result<(), Found> {
        for shard in Vec::from_iter(self.objects.histories.keys().copied()) {
            let history = self.objects.history(shard);
            for path in history.at(history.end).clone().into_keys() {
                for node in self.cluster.holders(shard) {
                    self.soon(|run| run.unread(node, shard, &path))?;
                }
            }
        }
        self.tell(format_args!("calls on objects: {:?}", self.objects.answers));
        Ok(())
    }

    fn unread(&mut self, node: NodeId, shard: ShardId, path: &str) -> Result<Option<Found>, Found> {
        let Some((_, handle)) = self.handle(node, shard) else { return Ok(None) };
        let read = self.answer(async {
            let object = handle.within(secs(2)).get(path).await?;
            object.read(..).await.map(|bytes| (object.info().clone(), bytes))
        })?;
        let wrong =
            |what: String| found("named_bytes", format!("node {node}, {path} of shard {shard}: {what}"));
        match read {
            Ok((info, bytes)) => {
                self.check_range(node, &info, 0..info.bytes, &bytes).map(|()| None).map_err(wrong)
            }
            Err(error) => Ok(Some(wrong(error.to_string()))),
        }
    }
}
