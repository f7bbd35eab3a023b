//! Operators who promise, erase and restore the past of the buckets, and the checks of that past at the end of a run.
//!
//! The model in `nodes::past` judges every entry meanwhile.

use ringway::internal::buckets::BUCKET_RECORDS;
use ringway::manifest::State;
use ringway::{ChangeError, LogIndex, Nanos, SegmentId, ShardId};

use crate::nodes::checks::{BUCKET, BUCKET_RECORD, Found};
use crate::nodes::cluster::poll_call;
use crate::nodes::past::calls::{Call, Place, keep_batch, restore_batch};
use crate::nodes::past::derived::Derived;
use crate::nodes::past::model::sources;
use crate::nodes::tails::found;
use crate::nodes::{millis, secs};

use super::bucket_clients::KEYS;
use super::plan::Item;
use super::run::{Run, SOON};

/// Settings of `keep`, in seconds.
const KEEPS: [Option<u64>; 8] = [None, None, None, Some(0), Some(1), Some(4), Some(3600), Some(3600)];
/// Longest `keep` that ends within a run.
const SHORT_KEEP: Nanos = secs(4);

#[derive(Default)]
pub struct Pasts {
    restore: Option<Restore>,
    /// Number of restores that were compared with the model.
    restored: u64,
}

/// Restore in place that is under way.
struct Restore {
    place: Place,
    holder: String,
    index: LogIndex,
    /// Last entry before the restore began.
    began: LogIndex,
    /// Live keys that were read before the hold. The versions are read after it.
    derived: Option<Derived>,
    phase: Phase,
}

enum Phase {
    Holding(Call<bool>),
    /// The hold was granted up to this entry. The operator confirms at that time.
    Confirming(LogIndex, Nanos),
    Copying(Call<LogIndex>),
}

impl Pasts {
    pub fn pending(&self) -> Option<String> {
        self.restore.as_ref().map(|restore| format!("{:?} is being restored", restore.place))
    }
}

impl Run {
    pub fn step_pasts(&mut self) -> Result<(), Found> {
        if let Some(restore) = self.pasts.restore.take() {
            self.pasts.restore = self.step_restore(restore)?;
        }
        if !self.plan.has(Item::Buckets) || !self.is_due(60) {
            return Ok(());
        }
        let shard = self.any_shard();
        let place = Place { node: self.any_member(shard), shard, bucket: BUCKET };
        let last = self.last_entry(shard);
        let earlier = LogIndex(last.0.saturating_sub(self.draw(40)));
        match self.draw(16) {
            0 => {
                let call = self.cluster.erase_past(place);
                self.keep(None, call);
            }
            1..5 => {
                let call = self.cluster.stale_tick(place, earlier);
                self.keep(None, call);
            }
            5..9 => {
                let keep = KEEPS[self.draw(KEEPS.len() as u64) as usize];
                self.notes.aged.extend(keep.filter(|keep| secs(*keep) <= SHORT_KEEP).map(|_| shard));
                let batch = keep_batch(BUCKET, keep);
                if let Some((_, handle)) = self.handle(self.any_writer(shard), shard) {
                    self.keep(None, handle.within(secs(2)).commit(batch));
                }
            }
            _ if self.pasts.restore.is_some() => {}
            _ => {
                let holder = self.now().0.to_string();
                let phase = Phase::Holding(self.cluster.hold_past(place, holder.clone(), earlier));
                let machine = self.cluster.shard(place.node, shard).map(|shard| shard.group().machine());
                let knows = machine.filter(|machine| (earlier..=last).contains(&machine.borrow().applied()));
                let derived = knows.map(|machine| Derived::begin(&machine.borrow(), BUCKET, earlier));
                self.pasts.restore =
                    Some(Restore { place, holder, index: earlier, began: last, derived, phase });
            }
        }
        Ok(())
    }

    /// Erases the versions that faults may have taken.
    pub fn discard_lost_versions(&mut self, shard: ShardId) -> Result<(), Found> {
        self.soon(|run| {
            let ids = run.copies.excused_versions(shard);
            let Some(first) = ids.first().copied() else { return Ok(None) };
            let call = run
                .cluster
                .discard_versions(Place { node: run.any_member(shard), shard, bucket: BUCKET }, ids);
            let answer = run.answer(call)?;
            Ok(Some(found("takes_writes", format!("version {first} of shard {shard} stays: {answer:?}"))))
        })
    }

    /// Waits until the versions with a short `keep` are gone, as far as no hold keeps them.
    pub fn let_versions_age(&mut self) -> Result<(), Found> {
        self.tell(format_args!("{} restores of buckets were compared", self.pasts.restored));
        // A leader that has started since the last tick does not know for how long the shard has run.
        self.within(SOON.plus(self.now()), |run| {
            Ok(run.cluster.shards().into_iter().find_map(|shard| {
                let id = run.due_version(shard, |state, removed| {
                    state.keep_of(BUCKET).is_some_and(|keep| keep <= SHORT_KEEP)
                        && state.held_at(BUCKET).is_none_or(|held| removed <= held)
                })?;
                Some(found("ages", format!("shard {shard} keeps the version {id}")))
            }))
        })
    }

    /// Waits until no member has a file of a forgotten version.
    pub fn check_forgotten(&mut self) -> Result<(), Found> {
        self.soon(|run| {
            // A node whose log a recovery has set aside knows no buckets, and gives its shard up to the trash. Only the
            // daemon's command erases that.
            let is_given_up = |name: &str| run.recoveries > 0 && name.contains("/trash/");
            let counts = |node, shard, name: &str| !run.keeps_own_files(node, shard) && !is_given_up(name);
            Ok(run.cluster.check_forgotten(counts).err())
        })
    }

    /// Returns a version that is neither promised nor held.
    pub fn yielding_version(&self, shard: ShardId) -> Option<SegmentId> {
        self.due_version(shard, |state, _| state.keep_of(BUCKET).is_none() && state.held_at(BUCKET).is_none())
    }

    /// Checks that a put was not refused for the sake of versions that are neither promised nor held.
    pub fn check_gave_way(&self, shard: ShardId) -> Result<(), Found> {
        match self.yielding_version(shard) {
            Some(id) => Err(found("gives_way", format!("a put is refused, and shard {shard} keeps {id}"))),
            None => Ok(()),
        }
    }

    /// Returns the oldest version of a shard's bucket, if it is due by the newest manifest.
    fn due_version(&self, shard: ShardId, is_due: fn(&State, LogIndex) -> bool) -> Option<SegmentId> {
        let machines =
            self.cluster.hosts.iter().filter_map(|host| Some(host.shard(shard)?.group().machine()));
        let newest = machines.max_by_key(|machine| machine.borrow().applied())?;
        let state = newest.borrow();
        let first = state.kept(BUCKET, None).next()?.id;
        is_due(&state, first.index).then_some(first)
    }

    fn has_model(&self, shard: ShardId) -> bool {
        self.cluster.checks.borrow().past(shard).goes_on()
    }

    fn last_entry(&self, shard: ShardId) -> LogIndex {
        self.cluster.checks.borrow().past(shard).applied
    }

    /// Returns the restore, unless it has ended.
    fn step_restore(&mut self, mut restore: Restore) -> Result<Option<Restore>, Found> {
        let shard = restore.place.shard;
        let next = match &mut restore.phase {
            Phase::Holding(call) => match poll_call(std::pin::Pin::new(call)) {
                None => return Ok(Some(restore)),
                Some(Ok(true)) => {
                    let pause = millis(self.draw([10, 200, 2000][self.draw(3) as usize]));
                    Some(Phase::Confirming(self.last_entry(shard), self.now().plus(pause)))
                }
                Some(Ok(false)) => return Ok(None),
                Some(Err(_)) => None,
            },
            Phase::Confirming(_, at) if self.now() < *at => return Ok(Some(restore)),
            Phase::Confirming(granted, _) => {
                let granted = *granted;
                self.begin_copies(&mut restore, granted)?.map(Phase::Copying)
            }
            Phase::Copying(call) => match poll_call(std::pin::Pin::new(call)) {
                None => return Ok(Some(restore)),
                Some(answer) => self.check_restored(&restore, answer).map(|()| None)?,
            },
        };
        let Some(phase) = next else {
            let call = self
                .cluster
                .release_past(Place { node: self.any_member(shard), ..restore.place }, restore.holder);
            self.keep(None, call);
            return Ok(None);
        };
        Ok(Some(Restore { phase, ..restore }))
    }

    /// Commits the batch of a restore at a writer that knows its hold. Only an erasure may have ended that hold.
    fn begin_copies(
        &self,
        restore: &mut Restore,
        granted: LogIndex,
    ) -> Result<Option<Call<LogIndex>>, Found> {
        let id = restore.place.shard;
        let node = self.any_writer(id);
        let Some(((_, handle), shard)) = self.handle(node, id).zip(self.cluster.shard(node, id)) else {
            return Ok(None);
        };
        let machine = shard.group().machine();
        let state = machine.borrow();
        if state.applied() < granted || is_erased(&state, restore) {
            return Ok(None);
        } else if state.held_at(BUCKET).is_none_or(|held| held > restore.index) {
            return Err(found(
                "holds",
                format!("node {node} lacks the hold of {} in shard {id}", restore.index),
            ));
        } else if !sources(&state, BUCKET, restore.index).contains_key(BUCKET_RECORD) {
            return Ok(None);
        }
        if let Some(derived) = restore.derived.take().filter(|_| self.has_model(id)) {
            derived.check(&state, &self.cluster.checks.borrow().past(id).contents(BUCKET, restore.index))?;
        }
        let reply = handle.within(secs(2)).commit(restore_batch(&state, BUCKET, &KEYS, restore.index));
        Ok(Some(Box::pin(async move { reply.await.map(|committed| committed.index) })))
    }

    fn check_restored(
        &mut self,
        restore: &Restore,
        answer: Result<LogIndex, ChangeError>,
    ) -> Result<(), Found> {
        let Restore { place, index, .. } = *restore;
        self.tell(format_args!("shard {} is restored to {index}: {answer:?}", place.shard));
        let Some(restored) = answer.ok().filter(|_| self.has_model(place.shard)) else { return Ok(()) };
        self.pasts.restored += 1;
        let [wanted, got] = [index, restored].map(|index| {
            let mut contents = self.cluster.checks.borrow().past(place.shard).contents(BUCKET, index);
            contents.retain(|path, _| !path.starts_with(BUCKET_RECORDS));
            contents
        });
        match wanted == got {
            true => Ok(()),
            false => Err(found(
                "past",
                format!("{place:?} had {wanted:?} at {index}, and has {got:?} at {restored}"),
            )),
        }
    }
}

fn is_erased(state: &State, restore: &Restore) -> bool {
    state.erased_at() > restore.began
}
