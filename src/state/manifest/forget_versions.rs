//! Applies the commands that forget and hold versions. The leader proposes what is to go, and these rules refuse what a
//! promise or a hold keeps. So a tick that was planned before a longer `--keep` or a restore does no harm.

use std::rc::Rc;

use super::changes::{Change, Changes, Effect};
use super::command;
use super::entry::Entry;
use super::kept::can_have_past;
use super::outcome::{Outcome, Refusal};
use super::past::{Ages, Hold, TICK_GAP_MAX};
use super::past_command::{ArchivedCommandV20, ArchivedForget};
use super::state::State;
use crate::base::broken::{self, Broken};
use crate::base::buckets::Stamp;
use crate::base::ids::{LogIndex, Nanos, UnixNanos};
use crate::base::limits::{HOLDS_MAX, LABEL_BYTES_MAX};
use crate::base::wire::{ValueBytes, access_value};

/// Most versions that one entry forgets.
pub const FORGOTTEN_MAX: usize = 10_000;
/// Running time after which a hold ends, unless it is renewed.
pub const HOLD_LASTS: Nanos = Nanos::from_secs(600);

impl State {
    /// Applies a command of level 20 that the log carries at `index`. If the bytes are not a command, only the index
    /// advances.
    ///
    /// # Panics
    /// If `index` is not greater than the last index applied. Such an entry would be applied twice.
    pub fn apply_v20(&mut self, index: LogIndex, command: &[u8]) -> Effect {
        self.pass(index);
        let mut scratch = ValueBytes::new();
        let forgotten = match access_value::<ArchivedCommandV20>(command, &mut scratch) {
            Err(error) => Err(command::refusal(&error)),
            // Only a faulty leader logs such a command without the mark of the switch.
            Ok(_) if self.past.switched.is_none() => Err(Refusal::Undecodable),
            Ok(ArchivedCommandV20::Tick { after, ran, forget }) => {
                self.add_running_time(after.native(), Nanos(ran.to_native()));
                Ok(self.forget_all(forget))
            }
            Ok(ArchivedCommandV20::Hold { bucket, holder, index }) => {
                self.hold(bucket, holder, index.native()).map(|()| Vec::new())
            }
            Ok(ArchivedCommandV20::Release { bucket, holder }) => {
                self.end_holds(|of, name, _| of == bucket.as_str() && name == holder.as_str());
                Ok(Vec::new())
            }
            Ok(ArchivedCommandV20::Erase { bucket }) => Ok(self.erase(bucket)),
        };
        match forgotten {
            Ok(of_operations) => Effect::applied(index, Changes { of_operations, kept: Vec::new() }),
            Err(refusal) => Effect::new(Outcome::Refused(refusal)),
        }
    }

    /// Notes that `Discard` has removed a segment.
    pub(super) fn note_discarded(&mut self, entry: &Entry) {
        if let Some(kept) = entry.kept() {
            self.past.erased_at = self.applied;
            self.drop_unused_horizon(kept.bucket());
        }
    }

    /// Notes that the states of a bucket before an entry are no longer known.
    pub(super) fn raise_horizon(&mut self, bucket: &str, to: Stamp) {
        match self.past.horizons.get_mut(bucket) {
            Some(horizon) => *horizon = to.max(*horizon),
            None => drop(self.past.horizons.insert(bucket.into(), to)),
        }
        self.drop_unused_horizon(bucket);
    }

    /// Without a record and a version, every earlier state is one without the bucket.
    fn drop_unused_horizon(&mut self, bucket: &str) {
        if !self.has_bucket(bucket) && self.kept(bucket, None).next().is_none() {
            self.past.horizons.remove(bucket);
        }
    }

    fn add_running_time(&mut self, after: LogIndex, ran: Nanos) {
        if after.0 == self.past.ticked.index {
            let ran = self.past.ran.plus(ran.min(TICK_GAP_MAX));
            self.past.ran = ran;
            self.past.ticked = self.stamp(self.applied);
            self.end_holds(|_, _, hold| hold.until <= ran);
        }
    }

    fn hold(&mut self, bucket: &str, holder: &str, index: LogIndex) -> Result<(), Refusal> {
        if !can_have_past(bucket) || holder.len() > LABEL_BYTES_MAX {
            return Err(Refusal::Undecodable);
        }
        let horizon = LogIndex(self.horizon(bucket).unwrap_or_default().index);
        if horizon > index && !broken::is(Broken::HoldBeyondHorizon) {
            return Err(Refusal::Changed { condition: 0, at: horizon });
        }
        let is_known = self.past.holds.get(bucket).is_some_and(|holds| holds.contains_key(holder));
        if !is_known && self.past.holds.values().map(|holds| holds.len()).sum::<usize>() >= HOLDS_MAX {
            return Err(Refusal::HoldsFull);
        }
        let hold = Hold { index: index.min(self.applied), until: self.running_time().plus(HOLD_LASTS) };
        self.past.holds.entry(bucket.into()).or_default().insert(holder.into(), hold);
        Ok(())
    }

    fn end_holds(&mut self, ends: impl Fn(&str, &str, &Hold) -> bool) {
        self.past.holds.retain(|bucket, holds| {
            holds.retain(|holder, hold| !ends(bucket, holder, hold));
            !holds.is_empty()
        });
    }

    fn erase(&mut self, bucket: &str) -> Vec<Change> {
        let mut changes = Vec::new();
        self.past.erased_at = self.applied;
        self.end_holds(|of, _, _| of == bucket);
        self.raise_horizon(bucket, self.stamp(self.applied));
        self.forget(bucket, self.applied, &mut changes);
        changes
    }

    fn forget_all(&mut self, all: &[ArchivedForget]) -> Vec<Change> {
        let mut changes = Vec::new();
        for ArchivedForget { bucket, to } in all {
            self.forget(bucket, to.native(), &mut changes);
        }
        changes
    }

    /// Removes the oldest versions of a bucket that may go, up to those of an entry.
    fn forget(&mut self, bucket: &str, to: LogIndex, changes: &mut Vec<Change>) {
        let horizon = self.given_up_to(bucket);
        let held_at = self.held_at(bucket).filter(|_| !broken::is(Broken::HoldIgnored));
        let to = held_at.map_or(to, |held_at| to.min(held_at));
        let keep = self.keep_of(bucket).filter(|_| !broken::is(Broken::PromiseIgnored)).unwrap_or_default();
        let ages = Ages { now: UnixNanos(self.stamp(self.applied).time), ran: self.past.ran };
        // No known state needs a version that was removed up to the horizon.
        let may_go = |version: &&Rc<Entry>| {
            version.id.index <= to && (version.id.index <= horizon || ages.has_aged(version, keep))
        };
        let going = self.kept(bucket, None).take_while(may_go).take(FORGOTTEN_MAX - changes.len());
        let going = Vec::from_iter(going.cloned());
        let Some(last) = going.last() else { return };
        let removal = Stamp { index: last.id.index.0, time: last.dated_at.0 };
        // An erasure of more versions than one entry takes is complete with the last of them. Versions at the
        // horizon are the rest of a tick instead.
        if going[0].id.index < horizon.min(self.past.erased_at) {
            self.past.erased_at = self.applied;
        }
        for entry in going {
            self.remove(&entry);
            self.watches.went(&entry);
            changes.push(Change::Deleted { entry, reason: "forgotten".into() });
        }
        if !broken::is(Broken::HorizonStays) {
            self.raise_horizon(bucket, removal);
        }
    }
}
