//! openraft's state machine storage: applies committed entries, writes snapshots and installs them.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::fmt;
use std::io;
use std::pin::Pin;
use std::rc::Rc;

use futures_util::{Stream, StreamExt};
use openraft::EntryPayload;
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine, Snapshot};

use crate::base::broken::{self, Broken};
use crate::base::ids::{GroupId, NodeId};
use crate::base::limits::APPEND_ENTRIES_MAX;
use crate::uring::{Core, Dir, File, Notify, Priority, WriteScheduler, yield_now};

use super::log::Log;
use super::machine::{Applied, Machine};
use super::own_log::OwnLog;
use super::payload::{CommandBytes, OutcomeBytes};
use super::snapshot::{self, Loaded, SnapshotFault, SnapshotFile, SnapshotHead};
use super::types::{Entry, LogId, LogPosition, Membership, SnapshotMeta, StoredMembership, Types};

/// Part of the latest snapshot's size that has to be new before a group that stops writes another one.
const LAST_SNAPSHOT_SHARE: u64 = 32;

/// Callback for every change of a state, called in log order while the change is applied. It must neither wait nor
/// fail.
pub type Hook<M> = Rc<dyn Fn(Applied<'_, M>)>;

/// Callback that gets the state of a snapshot from the leader, before that snapshot replaces the whole log. An error
/// refuses the snapshot.
pub type BeforeReplacingLog<M> = Rc<dyn Fn(&M) -> Pin<Box<dyn Future<Output = Result<(), String>>>>>;

/// Callback that runs before a snapshot is stored. No later start applies the entries up to that snapshot again.
pub type BeforeSnapshot = Rc<dyn Fn() -> Pin<Box<dyn Future<Output = ()>>>>;

/// State of a group, and its snapshots. Clones share one state.
pub struct StateMachineStore<M: Machine>(Rc<Inner<M>>);

struct Inner<M: Machine> {
    group: GroupId,
    own: OwnLog,
    dir: Dir,
    scheduler: Option<WriteScheduler>,
    /// Log of the group: what it has to write goes before a snapshot that comes in.
    log: RefCell<Option<Log>>,
    machine: Rc<RefCell<M>>,
    applied: Cell<LogPosition>,
    members: RefCell<StoredMembership>,
    current: RefCell<Option<SnapshotFile>>,
    /// Bytes of the commands that were applied since the latest snapshot. The next start has to apply them again.
    since_snapshot: Cell<u64>,
    /// Snapshot that came from the leader and is checked, but not installed yet.
    arrived: RefCell<Option<Loaded<M>>>,
    hook: RefCell<Option<Hook<M>>>,
    before_snapshot: RefCell<Option<BeforeSnapshot>>,
    changed: Rc<Notify>,
}

/// Writes a snapshot of the state as it was when the builder was made.
pub struct Builder<M: Machine> {
    state_store: StateMachineStore<M>,
    work: Work<M>,
}

enum Work<M: Machine> {
    /// The snapshot file exists already.
    Done(SnapshotFile),
    Write(SnapshotHead, Option<M::Frozen>),
}

type SnapshotOf = Snapshot<super::types::Leader, Membership, SnapshotFile>;

impl<M: Machine> StateMachineStore<M> {
    /// Opens the state in the latest snapshot of `dir`, or an empty state if there is none.
    pub(super) async fn open(
        group: GroupId,
        own: OwnLog,
        dir: Dir,
        scheduler: Option<WriteScheduler>,
        changed: Rc<Notify>,
    ) -> Result<Self, SnapshotFault> {
        let (machine, current) = match snapshot::latest::<M>(&dir, group, &own).await? {
            Some(Loaded { machine, file }) => (machine, Some(file)),
            None => (M::empty(), None),
        };
        let head = current.as_ref().map(|file| file.head.clone()).unwrap_or_default();
        Ok(Self(Rc::new(Inner {
            group,
            own,
            dir,
            scheduler,
            log: RefCell::default(),
            machine: Rc::new(RefCell::new(machine)),
            applied: Cell::new(head.point),
            members: RefCell::new(head.members),
            current: RefCell::new(current),
            since_snapshot: Cell::new(0),
            arrived: RefCell::new(None),
            hook: RefCell::new(None),
            before_snapshot: RefCell::new(None),
            changed,
        })))
    }

    /// Sets the callback for all later changes of the state.
    pub(super) fn set_hook(&self, hook: Option<Hook<M>>) {
        self.0.hook.replace(hook);
    }

    pub(super) fn set_before_snapshot(&self, save: BeforeSnapshot) {
        self.0.before_snapshot.replace(Some(save));
    }

    /// Names the log whose pending writes go before a snapshot that comes in.
    pub(super) fn follows(&self, log: &Log) {
        self.0.log.replace(Some(log.clone()));
    }

    pub(super) fn dir(&self) -> &Dir {
        &self.0.dir
    }

    pub(super) fn scheduler(&self) -> Option<&WriteScheduler> {
        self.0.scheduler.as_ref()
    }

    /// Returns the state for reading. Only this module applies changes to it.
    pub(super) fn machine(&self) -> &Rc<RefCell<M>> {
        &self.0.machine
    }

    /// Returns the position of the last applied entry.
    pub(super) fn applied(&self) -> LogPosition {
        self.0.applied.get()
    }

    /// Returns the last membership that this node knows to be committed.
    pub(super) fn members(&self) -> Membership {
        self.0.members.borrow().membership().clone()
    }

    /// Returns the sets of voters in that membership.
    pub(super) fn voter_sets(&self) -> Vec<BTreeSet<NodeId>> {
        let members = self.0.members.borrow();
        let sets = members.membership().get_joint_config().iter();
        sets.map(|set| set.iter().map(|id| (*id).into()).collect()).collect()
    }

    /// Returns the position and the size in bytes of the latest snapshot.
    pub(super) fn snapshot(&self) -> Option<(LogPosition, u64)> {
        self.0.current.borrow().as_ref().map(|file| (file.head.point, file.bytes))
    }

    /// Writes a snapshot of the current state. A newer snapshot that was installed meanwhile takes its place. On a
    /// full disk, the ballast gives way.
    pub(super) async fn write_snapshot(&self) -> Result<(), SnapshotFault> {
        let written = self.write_present().await;
        let is_full = matches!(&written, Err(SnapshotFault::Disk { errno, .. }) if errno.is_disk_full());
        let bytes = self.snapshot().map_or(0, |(_, bytes)| bytes);
        match is_full && Core::current().ballast().release(bytes + bytes / 8).await {
            true => self.write_present().await,
            false => written,
        }
    }

    async fn write_present(&self) -> Result<(), SnapshotFault> {
        let (head, frozen) = self.freeze();
        let before = self.0.since_snapshot.get();
        self.write(head, frozen).await?;
        self.0.since_snapshot.set(self.0.since_snapshot.get().saturating_sub(before));
        Ok(())
    }

    /// Writes a snapshot before the group stops, if the next start would otherwise apply many commands again. A large
    /// state is only written for a large part of it.
    pub(super) async fn write_last_snapshot(&self, bytes_min: u64) {
        let size = self.snapshot().map_or(0, |(_, bytes)| bytes);
        if self.0.since_snapshot.get() < bytes_min.max(size / LAST_SNAPSHOT_SHARE) {
            return;
        }
        if let Err(fault) = self.write_snapshot().await {
            tracing::debug!(%fault, "no snapshot is written before the group stops; the next start takes longer");
        }
    }

    fn freeze(&self) -> (SnapshotHead, M::Frozen) {
        let head = SnapshotHead { point: self.0.applied.get(), members: self.0.members.borrow().clone() };
        (head, self.0.machine.borrow_mut().freeze())
    }

    async fn let_owner_save(&self) {
        let save = self.0.before_snapshot.borrow().clone();
        if let Some(save) = save {
            save().await;
        }
    }

    /// Waits until everything that the log was given before is durable. The disk may still have entries that contradict
    /// a snapshot. A power cut between the two would leave both, and the group could not be opened.
    async fn log_is_durable(&self) -> Result<(), SnapshotFault> {
        let log = self.0.log.borrow().clone();
        match log.filter(|_| !broken::is(Broken::SnapshotOutrunsLog)) {
            Some(log) => Ok(log.written().await?),
            None => Ok(()),
        }
    }

    /// Pauses after a fault that openraft would stop the group for. Returns whether it was a shortage that may pass.
    async fn wait_out(&self, fault: &SnapshotFault) -> bool {
        let log = self.0.log.borrow().clone();
        let (Some(log), SnapshotFault::Disk { errno, .. }) = (log, fault) else { return false };
        log.wait_out(*errno).await
    }

    async fn write(&self, head: SnapshotHead, frozen: M::Frozen) -> Result<SnapshotFile, SnapshotFault> {
        self.let_owner_save().await;
        // The state may have entries that the leader committed while this node's log was slow.
        self.log_is_durable().await?;
        let Inner { group, dir, scheduler, machine, .. } = &*self.0;
        let written = snapshot::write(dir, *group, scheduler.as_ref(), head, machine, frozen).await;
        let newer = self.0.current.borrow().clone();
        let file = match (written, newer) {
            (Err(SnapshotFault::Replaced), Some(newer)) => newer,
            (Ok(ours), Some(newer)) if newer.head.point > ours.head.point => newer,
            (written, _) => written?,
        };
        *self.0.current.borrow_mut() = Some(file.clone());
        Ok(file)
    }

    /// Checks a snapshot file that came from the leader, and keeps its state for `install`. A damaged file must not
    /// reach openraft, which would stop the group.
    pub(super) async fn arrive(
        &self,
        file: File,
        name: &Rc<str>,
        head: &SnapshotHead,
    ) -> Result<SnapshotFile, SnapshotFault> {
        let loaded =
            snapshot::load::<M>(file, self.0.group, &self.0.own, name, Some(Rc::clone(name))).await?;
        if loaded.file.head != *head {
            return Err(SnapshotFault::OtherPoint { due: head.point, found: loaded.file.head.point });
        }
        let file = loaded.file.clone();
        self.0.arrived.replace(Some(loaded));
        Ok(file)
    }

    /// Calls a function with the state of the checked snapshot, if there is one.
    pub(super) fn with_arrived<T>(&self, look: impl FnOnce(&M) -> T) -> Option<T> {
        self.0.arrived.borrow().as_ref().map(|loaded| look(&loaded.machine))
    }

    /// Drops the checked snapshot that has this file name, if it was not installed.
    pub(super) fn let_go(&self, name: &Rc<str>) {
        self.0.arrived.borrow_mut().take_if(|loaded| loaded.file.unsettled.as_ref() == Some(name));
    }

    /// Applies the next entry.
    pub(super) fn take(&self, entry: Entry) -> OutcomeBytes {
        let point = LogPosition::of(Some(&entry.log_id));
        match entry.payload {
            EntryPayload::Normal(command) if !broken::passes_command() => {
                return self.command(point, &command);
            }
            EntryPayload::Normal(_) | EntryPayload::Blank => self.0.machine.borrow_mut().pass(point.index),
            EntryPayload::Membership(members) => {
                *self.0.members.borrow_mut() = StoredMembership::new(Some(entry.log_id), members);
                let mut machine = self.0.machine.borrow_mut();
                machine.pass(point.index);
                machine.change_members();
            }
        }
        self.report_passed(point);
        OutcomeBytes::default()
    }

    /// Replaces the state with one that goes on after entry `at`, with these members.
    pub(super) fn begin_at(&self, machine: M, at: LogPosition, members: Membership) {
        self.0.machine.replace(machine);
        if at.index > self.0.machine.borrow().applied() {
            self.0.machine.borrow_mut().pass(at.index);
        }
        self.0.machine.borrow_mut().change_members();
        self.0.machine.borrow_mut().begin_generation();
        self.0.applied.set(at);
        *self.0.members.borrow_mut() = StoredMembership::new(at.log_id(), members);
    }

    /// Clears the membership, so that the next snapshot names no members.
    pub(super) fn forget_members(&self) {
        *self.0.members.borrow_mut() = StoredMembership::default();
    }

    fn command(&self, point: LogPosition, command: &CommandBytes) -> OutcomeBytes {
        self.0.since_snapshot.set(self.0.since_snapshot.get() + command.len() as u64);
        let effect = self.0.machine.borrow_mut().apply(point.index, command);
        let outcome = OutcomeBytes(M::outcome(&effect));
        self.0.applied.set(point);
        if let Some(hook) = &*self.0.hook.borrow() {
            hook(Applied::Command { index: point.index, effect, state: &self.0.machine.borrow() });
        }
        outcome
    }

    fn report_passed(&self, point: LogPosition) {
        self.0.applied.set(point);
        if let Some(hook) = &*self.0.hook.borrow() {
            hook(Applied::Passed { index: point.index });
        }
    }

    async fn install(&self, head: SnapshotHead, file: SnapshotFile) -> Result<(), SnapshotFault> {
        let Inner { group, own, dir, machine, current, .. } = &*self.0;
        let is_it = |loaded: &Loaded<M>| loaded.file.unsettled == file.unsettled && loaded.file.head == head;
        let arrived = self.0.arrived.borrow_mut().take_if(|loaded| is_it(loaded));
        let Loaded { machine: state, file } = match arrived {
            Some(loaded) => loaded,
            None => {
                let name = file.unsettled.as_deref().unwrap_or("that is installed").to_owned();
                snapshot::load::<M>(file.file, *group, own, &name, file.unsettled).await?
            }
        };
        if file.head != head {
            return Err(SnapshotFault::OtherPoint { due: head.point, found: file.head.point });
        }
        self.let_owner_save().await;
        self.log_is_durable().await?;
        snapshot::settle(dir, &file, async |fault| self.wait_out(fault).await).await?;
        let mut replaced = machine.replace(state);
        self.0.applied.set(head.point);
        *self.0.members.borrow_mut() = head.members;
        *current.borrow_mut() = Some(SnapshotFile { unsettled: None, ..file });
        if let Some(hook) = &*self.0.hook.borrow() {
            hook(Applied::Installed { state: &machine.borrow(), previous: &replaced });
        }
        drop(Core::current().spawn(Priority::Bulk, async move {
            while replaced.shed() {
                yield_now().await;
            }
        }));
        self.0.changed.notify();
        Ok(())
    }
}

impl<M: Machine> RaftStateMachine<Types> for StateMachineStore<M> {
    type SnapshotData = SnapshotFile;
    type SnapshotBuilder = Builder<M>;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        Ok((self.0.applied.get().log_id(), self.0.members.borrow().clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<Types>, io::Error>> + Unpin,
    {
        let mut count = 0_usize;
        while let Some(next) = entries.next().await {
            // openraft has read all entries of a commit already, so this stream never waits.
            count += 1;
            if count.is_multiple_of(APPEND_ENTRIES_MAX) {
                self.0.changed.notify();
                yield_now().await;
            }
            let (entry, responder) = next?;
            let outcome = self.take(entry);
            if let Some(responder) = responder {
                responder.send(outcome);
            }
        }
        self.0.changed.notify();
        Ok(())
    }

    /// Returns a builder that gives openraft the snapshot that `write_snapshot` has written already. openraft stops the
    /// group if a builder fails, so the snapshot is written before openraft hears of it.
    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<Builder<M>> {
        let current = self.0.current.borrow().clone();
        let is_latest = |file: &SnapshotFile| file.head.point == self.0.applied.get();
        match current {
            Some(file) if !force || is_latest(&file) => {
                Some(Builder { state_store: self.clone(), work: Work::Done(file) })
            }
            _ if force => Some(self.get_snapshot_builder().await),
            _ => None,
        }
    }

    async fn get_snapshot_builder(&mut self) -> Builder<M> {
        let (head, frozen) = self.freeze();
        Builder { state_store: self.clone(), work: Work::Write(head, Some(frozen)) }
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: SnapshotFile,
    ) -> Result<(), io::Error> {
        Ok(self.install(SnapshotHead::of(meta), snapshot).await?)
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<SnapshotOf>, io::Error> {
        Ok(self.0.current.borrow().clone().map(of_file))
    }
}

impl<M: Machine> RaftSnapshotBuilder<Types> for Builder<M> {
    type SnapshotData = SnapshotFile;

    async fn build_snapshot(&mut self) -> Result<SnapshotOf, io::Error> {
        let file = match &mut self.work {
            Work::Done(file) => file.clone(),
            Work::Write(head, frozen) => {
                let Some(frozen) = frozen.take() else {
                    return Err(SnapshotFault::Replaced.into());
                };
                let mut written = self.state_store.write(head.clone(), frozen).await;
                // Each attempt writes a new file, so none trusts a failed flush.
                while let Err(fault) = &written
                    && self.state_store.wait_out(fault).await
                {
                    let (head, frozen) = self.state_store.freeze();
                    written = self.state_store.write(head, frozen).await;
                }
                written?
            }
        };
        Ok(of_file(file))
    }
}

fn of_file(file: SnapshotFile) -> SnapshotOf {
    Snapshot { meta: file.head.meta(), snapshot: file }
}

impl<M: Machine> Clone for StateMachineStore<M> {
    fn clone(&self) -> Self {
        Self(Rc::clone(&self.0))
    }
}

impl<M: Machine> fmt::Debug for StateMachineStore<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "StateMachineStore(group {}, applied {})", self.0.group, self.applied())
    }
}
