//! Clients with conditional changes and reads behind a barrier, and the checker of their history.
//!
//! Each shard has one register. Its value is the number of its one registered file. A swap registers a new file and
//! deletes the old one, if that is registered. A client repeats a swap until it knows the outcome.

use std::collections::BTreeMap;
use std::pin::Pin;

use ringway::{
    Change, ChangeError, ChangeOptions, Committed, Condition, Nanos, NewSegment, NodeId, Reply, Shard,
    ShardId,
};
use support::history::{self, Call, Op};

use crate::calls::ShortCalls;
use crate::nodes::checks::Found;
use crate::nodes::cluster::poll_call;
use crate::nodes::host::poll;
use crate::nodes::tails::found;
use crate::nodes::workload::content;
use crate::nodes::{millis, secs};

use super::plan::Item;
use super::run::Run;

pub const KEY: &str = "key/";

/// Read that gives all values that are registered, or `None` after an error.
type Read = Pin<Box<dyn Future<Output = Option<Vec<u64>>>>>;

#[derive(Default)]
pub struct Registers {
    clock: u64,
    /// Time at which the latest swap has begun.
    last_swap: u64,
    histories: BTreeMap<ShardId, Vec<Call>>,
    /// Values that clients have tried to write.
    values: BTreeMap<ShardId, Vec<u64>>,
    /// Value that some client has seen last.
    seen: BTreeMap<ShardId, u64>,
    reads: Vec<(ShardId, u64, Read)>,
    swaps: Vec<Swap>,
}

struct Swap {
    node: NodeId,
    shard: ShardId,
    began: u64,
    from: u64,
    to: u64,
    has_token: bool,
    /// Whether an attempt may have been applied.
    is_in_doubt: bool,
    next_attempt: Nanos,
    gives_up_at: Nanos,
    reply: Option<Reply<Committed, ChangeError>>,
}

fn path(value: u64) -> String {
    format!("{KEY}{value}")
}

impl Registers {
    /// Describes a call that is under way.
    pub fn pending(&self) -> Option<String> {
        let shard = self.swaps.first().map(|swap| swap.shard).or(self.reads.first().map(|read| read.0))?;
        Some(format!("a client waits for shard {shard}"))
    }

    fn tick(&mut self) -> u64 {
        self.clock += 1;
        self.clock
    }

    fn note(&mut self, shard: ShardId, began: u64, op: Op) {
        let call = Call { began, ended: self.tick(), op };
        self.histories.entry(shard).or_default().push(call);
        if let Op::Read(value) | Op::Swap { to: value, is_applied: Some(true), .. } = op {
            self.seen.insert(shard, value);
        }
    }

    /// Begins a read: by `are_registered`, or by `sync` and a listing.
    fn read(&mut self, shard: Shard, lists: bool) {
        let (id, began, values) = (shard.id(), self.tick(), self.values[&shard.id()].clone());
        let read: Read = if lists {
            let synced = shard.admin().sync(secs(2));
            Box::pin(async move {
                synced.await.ok()?;
                let page = shard.segments(Some(KEY.to_owned()), 2).await.ok()?;
                Some(
                    page.segments.iter().filter_map(|one| one.path.strip_prefix(KEY)?.parse().ok()).collect(),
                )
            })
        } else {
            let asked = shard.are_registered(values.iter().copied().map(path).collect(), secs(2));
            Box::pin(async move {
                let there = values.into_iter().zip(asked.await.ok()?).filter(|(_, is_there)| *is_there);
                Some(there.map(|(value, _)| value).collect())
            })
        };
        self.reads.push((id, began, read));
    }
}

impl Run {
    /// Gives each register the value 0.
    pub fn create_registers(&mut self) -> Result<(), Found> {
        for shard in
            self.cluster.shards().into_iter().filter(|_| self.plan.has(Item::Conditions)).collect::<Vec<_>>()
        {
            let first = NodeId(1);
            self.cluster.seal_bytes(first, shard, path(0), &content(u64::MAX, 100), false);
            let (_, handle) = self.handle(first, shard).expect("the founder runs");
            self.insist("a register exists", |_| {
                handle.register(NewSegment::at(path(0)), ChangeOptions::default())
            })?;
            self.registers.values.insert(shard, vec![0]);
        }
        Ok(())
    }

    pub fn step_registers(&mut self) -> Result<(), Found> {
        for mut swap in std::mem::take(&mut self.registers.swaps) {
            if self.step_swap(&mut swap) {
                self.registers.swaps.push(swap);
            }
        }
        for (shard, began, mut read) in std::mem::take(&mut self.registers.reads) {
            match poll_call(Pin::new(&mut read)).as_ref().map(Option::as_deref) {
                None => self.registers.reads.push((shard, began, read)),
                Some(None) => {}
                // The value may be that of a swap that began after this read.
                Some(Some([])) if self.registers.last_swap > began => {}
                Some(Some([value])) => self.registers.note(shard, began, Op::Read(*value)),
                Some(Some(values)) => {
                    return Err(found("linearizable", format!("shard {shard} has the values {values:?}")));
                }
            }
        }
        if !self.plan.has(Item::Conditions) {
            return Ok(());
        }
        let shard = self.any_shard();
        // The search for an order takes twice as long with each further call at a time.
        if self.is_due(30)
            && self.registers.reads.len() < 6
            && let Some((_, handle)) = self.handle(self.any_member(shard), shard)
        {
            let lists = self.draw(4) == 0;
            self.registers.read(handle, lists);
        }
        if self.is_due(50) && self.registers.swaps.len() < 4 {
            self.begin_swap(self.any_writer(shard), shard);
        }
        Ok(())
    }

    fn begin_swap(&mut self, node: NodeId, shard: ShardId) {
        if self.is_member(node, shard) {
            let to = self.seal_new(node, shard, KEY)[KEY.len()..].parse().expect("a number");
            self.registers.values.entry(shard).or_default().push(to);
            let (from, began) =
                (self.registers.seen.get(&shard).copied().unwrap_or(0), self.registers.tick());
            let (has_token, next_attempt, gives_up_at) =
                (self.draw(2) == 0, self.now(), self.now().plus(secs(15)));
            let swap = Swap {
                node,
                shard,
                began,
                from,
                to,
                has_token,
                is_in_doubt: false,
                next_attempt,
                gives_up_at,
                reply: None,
            };
            self.registers.swaps.push(swap);
            self.registers.last_swap = began;
        }
    }

    /// Sends a swap, or takes its answer. Returns whether the swap goes on.
    fn step_swap(&mut self, swap: &mut Swap) -> bool {
        let Swap { shard, from, to, .. } = *swap;
        let is_applied = match swap.reply.as_mut().map(poll) {
            None if self.now() > swap.gives_up_at => None,
            None => {
                if let Some((_, handle)) =
                    self.handle(swap.node, shard).filter(|_| self.now() >= swap.next_attempt)
                {
                    let (conditions, options) =
                        ([Condition::registered(path(from))], ChangeOptions::default().within(secs(1)));
                    let changes = [Change::register(path(to)), Change::delete(path(from), "swapped")];
                    swap.reply = Some(match swap.has_token {
                        true => handle.apply_once(&path(to), conditions, changes, options),
                        false => handle.apply_if(conditions, changes, options),
                    });
                }
                return true;
            }
            Some(None) => return true,
            Some(Some(Ok(_))) => Some(true),
            Some(Some(Err(ChangeError::ConditionFailed { .. }))) => Some(false),
            Some(Some(Err(error))) => {
                self.tell(format_args!("node {} swaps {from} for {to} in shard {shard}: {error}", swap.node));
                swap.is_in_doubt |=
                    !matches!(error, ChangeError::NoLeader { .. } | ChangeError::NotHolder { .. });
                (swap.reply, swap.next_attempt) = (None, self.now().plus(millis(100)));
                if error.is_retryable() || error == ChangeError::Stopped {
                    return true;
                }
                None
            }
        };
        // A swap that was refused every time has no place in the history, so no client may see its value.
        if is_applied.is_some() || swap.is_in_doubt {
            self.registers.note(shard, swap.began, Op::Swap { from, to, is_applied });
        }
        false
    }

    /// Reads each register a last time, and checks its history. Returns the number of calls.
    pub fn check_registers(&mut self) -> Result<usize, Found> {
        for shard in self.registers.values.keys().copied().collect::<Vec<_>>() {
            let count = |run: &Self| run.registers.histories.get(&shard).map_or(0, Vec::len);
            let before = count(self);
            self.soon(|run| {
                let is_read = count(run) > before;
                if let Some((_, handle)) = run.handle(run.any_member(shard), shard).filter(|_| !is_read) {
                    run.registers.read(handle, false);
                }
                Ok((!is_read).then(|| found("linearizable", format!("shard {shard} has no value"))))
            })?;
            let checked = history::check(&self.registers.histories[&shard]);
            checked.map_err(|what| found("linearizable", format!("shard {shard}: {what}")))?;
        }
        Ok(self.registers.histories.values().map(Vec::len).sum())
    }
}
