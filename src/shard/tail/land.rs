//! Turns the copy of a growing file into a segment when the file is registered. The copy has the segment's bytes and
//! digests already.

use std::rc::Rc;

use super::end::End;
use super::state::{AGAIN, Tail};
use crate::config::Work;
use crate::ids::Nanos;
use crate::manifest::Entry;
use crate::segment::{DiskError, LandError, LandGrownError, Want};
use crate::shard::context::Inner;
use crate::uring::{Core, Errno, Priority, timeout};

/// Time for which the next of the last bytes may still arrive from the writer.
const LAST_BYTES: Nanos = Nanos::from_secs(1);

impl Inner {
    /// Moves the copies of growing files to the trash, because this node gives the shard up.
    pub(in crate::shard) async fn move_tails_to_trash(&self) -> Result<(), DiskError> {
        for tail in self.tails.all() {
            self.move_copy_to_trash(&tail).await;
            // No engine removes this file, and its record goes with the shard.
            if tail.is_owned() && tail.state.borrow().is_writer {
                self.store.give_up_growing(&tail.path).await?;
            }
        }
        Ok(())
    }

    /// Moves a private copy to the trash, if the node has one.
    pub(super) async fn move_copy_to_trash(&self, tail: &Tail) {
        let (is_writer, len) = (tail.state.borrow().is_writer, tail.state.borrow().durable);
        if !is_writer && len > 0 {
            self.store.move_grown_to_trash(&tail.path, len, &tail.folder, &tail.data()).await;
        }
    }

    /// Lands a segment from the copy of its growing file, if this node has one. Returns false if it has none.
    pub(in crate::shard) fn obtain_grown(self: &Rc<Self>, entry: &Rc<Entry>, want: &Want) -> bool {
        let Some(tail) = self.tails.get(want.path.as_str()) else { return false };
        if !tail.precedes(entry.id.index) {
            self.doubt_tail(&tail, entry.id.index, None);
            return true;
        }
        tail.stop_writer(false);
        let is_engines = tail.state.borrow().is_writer && !tail.exceeds(entry) && !tail.is_owned();
        if is_engines || !self.replication.pinning.borrow_mut().insert(entry.id) {
            return false;
        }
        let landing = Rc::clone(self).land_tail(tail, Rc::clone(entry), want.clone());
        drop(Core::current().spawn(Priority::Urgent, landing));
        true
    }

    async fn land_tail(self: Rc<Self>, tail: Rc<Tail>, entry: Rc<Entry>, want: Want) {
        let has_all = || (tail.state.borrow().copy.history.len() >= want.len).then_some(());
        let mut before = None;
        while before.replace(tail.state.borrow().coming) != Some(tail.state.borrow().coming)
            && timeout(LAST_BYTES, tail.changed.until(has_all)).await.is_err()
        {}
        let turn = tail.turn().await;
        if tail.is_owned() && tail.state.borrow().is_writer && !tail.is_gone.get() {
            // This node has named the file for a seal that did not win. If the disk refuses, the landing moves it.
            let _fetched = self.have_copy(&tail, 0).await;
        }
        let is_usable = !tail.is_gone.get() && !tail.state.borrow().is_writer && !tail.exceeds(&entry);
        let is_landed = is_usable && self.land_copy(&tail, &want).await;
        // A copy that has not become staged data may be the last one. It ends when the segment is here.
        let is_kept = is_usable
            && !is_landed
            && !matches!(tail.folder.stat_name(&tail.data()).await, Err(Errno::NOT_FOUND));
        if !is_kept {
            // Steps that still wait for the turn find that the copy is gone.
            self.end_tail(&tail, End::Registered(Rc::clone(&entry)));
        }
        drop(turn);
        if !is_usable {
            // The file that is set aside may have the segment's name. If the disk refuses, the landing moves it.
            let _either = timeout(LAST_BYTES, self.tails.until_ended(want.path.as_str())).await;
        }
        self.replication.pinning.borrow_mut().remove(&want.id);
        let is_listed = self.group().machine().borrow().entry(&want.id).is_some();
        match (is_landed, is_listed) {
            (true, true) => {
                let stats = &self.replication.stats;
                stats.landed.count();
                stats.linked.count();
                stats.bytes_linked.add(want.len);
                self.landed(want.id);
            }
            (true, false) => self.remove(want.id),
            (false, true) => self.fetch(&entry, Work::Live),
            (false, false) => {}
        }
        self.changed.notify();
        if is_kept && has_all().is_some() {
            let is_over = || {
                tail.is_gone.get()
                    || self.stopped.get()
                    || self.group().machine().borrow().entry(&want.id).is_none()
            };
            if timeout(AGAIN, self.changed.until(|| is_over().then_some(()))).await.is_err() && !is_over() {
                self.obtain(&entry, Work::CatchUp);
            }
        }
    }

    /// Returns whether the copy has landed as the segment. The caller has the turn.
    async fn land_copy(&self, tail: &Tail, want: &Want) -> bool {
        if tail.restore().await.is_err() {
            return false;
        }
        let hasher = tail.state.borrow().hasher.clone().filter(|hasher| hasher.len() == want.len);
        let chunks = hasher.map(|hasher| hasher.finish().into());
        match self.store.land_grown(want, &tail.folder, &tail.data(), chunks).await {
            Ok(_) | Err(LandGrownError::Land(LandError::Held)) => true,
            Err(error) => {
                tracing::info!(%error, shard = %self.id, segment = %want.id, "a growing file is fetched after all");
                tail.note("landed", &Err::<(), _>(error));
                false
            }
        }
    }
}
