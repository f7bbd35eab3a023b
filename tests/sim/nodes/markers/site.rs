//! Host of a keeper. Before each of its calls the engine may take steps, and the node's fault plan may strike. After
//! each change of an engine's name, a reader opens the directory.

use std::cell::RefCell;
use std::io;
use std::ops::Range;
use std::path::Path;
use std::rc::Rc;

use ringway::Nanos;
use ringway::admin::copy::PathFilter;
use ringway::internal::cuts::{At, CUTS_FOLDER, Changes, Disk, Host, Source, Stat};
use ringway::uring::Errno;

use crate::nodes::checks::Found;
use crate::nodes::tails::found;
use crate::simulator::{Fault, How, Loss, OpKind};

use super::engine::Engine;
use super::files::{Files, Open, error};
use super::history::{History, State};

/// One change in so many is followed by a power cut on a copy of the disk.
const TRIAL_ODDS: u64 = 8;
/// File that exists while the keeper leads the directory from one state to another that does not follow it.
const PLAN: At<'static> = At::Private("cuts/plan");

/// Relation of a directory to the cuts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Role {
    Replica,
    /// An engine has gone on from the cut with this number.
    Written(Option<u64>),
    /// The keeper has begun to undo that engine's work. Only such a directory need not open.
    SetBack(Option<u64>),
}

/// Directory of one node, with its engine.
pub struct Site {
    pub files: Files,
    pub history: Rc<RefCell<History>>,
    pub has_notifications: bool,
    /// Whether the keeper takes the ways of a large cut for every cut.
    pub is_large: bool,
    pub engine: Option<Engine>,
    pub may_commit: bool,
    pub role: Role,
    /// Last state that a reader has seen since the node has power.
    pub seen: State,
    /// Crash that has struck in a call. No later call has an effect.
    pub crash: Option<How>,
    /// Whether a call has failed since the keeper has stored its plan.
    pub has_failed: bool,
    /// Time by which slow calls delay the keeper's next poll.
    pub delay: Nanos,
    /// Time that the keeper's clock has skipped.
    pub skipped: Nanos,
    pub found: Option<Found>,
}

pub struct SimHost(pub Rc<RefCell<Site>>);

impl Site {
    /// Lets the engine take up to so many steps.
    pub fn run_engine(&mut self, most: u64) {
        let Some(engine) = self.engine.as_mut().filter(|_| self.crash.is_none()) else { return };
        for _ in 0..self.files.rng.within(0..=most) {
            if let Err(why) = engine.step(&mut self.files, &mut self.history.borrow_mut(), self.may_commit) {
                self.found
                    .get_or_insert(found("opens", format!("the engine of node {}: {why}", self.files.node)));
            }
        }
    }

    /// Opens the directory, and checks that its state has not gone back.
    pub fn read(&mut self) -> Result<State, Found> {
        let history = self.history.borrow();
        let opened = history.open(&self.files.host().disk, &self.files.directory);
        let (_, state) = opened.map_err(|why| self.unopened(&why))?;
        if !history.includes(state, self.seen) {
            return Err(self.unopened(&format!("state {state} follows state {}", self.seen)));
        }
        self.seen = state;
        Ok(state)
    }

    /// Returns whether the directory is between two states.
    pub fn has_plan(&self) -> bool {
        self.files.inode(PLAN).is_ok()
    }

    /// Checks that the keeper waits for nothing between two states, unless the disk fails.
    pub fn check_rest(&mut self) -> Result<(), Found> {
        self.has_failed &= self.has_plan();
        match self.has_plan() && !self.has_failed && self.crash.is_none() {
            true => Err(self.unopened("the keeper rests between two states")),
            false => Ok(()),
        }
    }

    fn unopened(&self, why: &str) -> Found {
        found(
            "opens",
            format!("node {}, {:?}: {why}, among {:?}", self.files.node, self.role, self.files.paths()),
        )
    }

    /// Checks the directory after the keeper has changed it.
    fn check(&mut self) -> Result<(), Found> {
        if self.engine.is_some() {
            return Err(self.unopened("the keeper changes the files of an engine that runs"));
        } else if let Role::Written(from) | Role::SetBack(from) = self.role {
            (self.role, self.seen) = (Role::SetBack(from), 0);
            return Ok(());
        } else if self.has_plan() {
            return Ok(());
        }
        self.read()?;
        if self.files.rng.below(TRIAL_ODDS) == 0 {
            let mut disk = self.files.host().disk.clone();
            disk.power_cut(Loss::Drawn, &mut self.files.rng);
            let opened = self.history.borrow().open(&disk, &self.files.directory).map(drop);
            let opened = opened.or_else(|why| disk.file(&self.files.path(PLAN)).map(drop).ok_or(why));
            opened.map_err(|why| self.unopened(&format!("after a power cut, {why}")))?;
        }
        Ok(())
    }

    fn interleave(&mut self) {
        if self.engine.is_some() && self.files.rng.below(12) == 0 {
            self.run_engine(24);
        }
    }
}

impl SimHost {
    fn call<T>(
        &self,
        kind: OpKind,
        at: &[At<'_>],
        call: impl FnOnce(&mut Files) -> io::Result<T>,
    ) -> io::Result<T> {
        let site = &mut *self.0.borrow_mut();
        if site.crash.is_some() {
            return Err(error(Errno::IO));
        }
        site.interleave();
        let paths = Vec::from_iter(at.iter().map(|at| site.files.path(*at))).join(" ");
        let fault = site.files.host().rules.iter_mut().find_map(|rule| rule.strike(kind, &paths));
        match fault {
            Some(Fault::Fail(errno)) => {
                site.has_failed = true;
                // The model's engine does not handle the loss of its own writes.
                if kind == OpKind::Sync && site.role == Role::Replica {
                    site.files.fail_sync(at[0])?;
                }
                return Err(error(errno));
            }
            Some(Fault::Crash(crash)) => {
                site.crash = Some(crash.how);
                if !crash.after {
                    return Err(error(Errno::IO));
                }
            }
            Some(Fault::Slow(delay)) => site.delay = site.delay.plus(delay),
            Some(Fault::Short | Fault::Lose | Fault::Misdirect | Fault::Hang) | None => {}
        }
        let done = call(&mut site.files);
        site.has_failed |= done.as_ref().is_err_and(|error| error.kind() != io::ErrorKind::NotFound);
        let (done, ends_plan) = (done?, kind == OpKind::Unlink && at == [PLAN] && site.role == Role::Replica);
        let is_engines = |at: &At<'_>| matches!(at, At::Directory(path) if !path.starts_with(CUTS_FOLDER));
        if kind.is_durable_step()
            && ![OpKind::Sync, OpKind::Open].contains(&kind)
            && (ends_plan || at.iter().any(is_engines))
        {
            tracing::debug!(node = %site.files.node, ?kind, ?at, "the keeper has changed the directory");
            site.found = site.found.take().or_else(|| site.check().err());
        }
        Ok(done)
    }
}

impl Disk for SimHost {
    type File = Open;

    fn stat(&mut self, at: At<'_>) -> io::Result<Stat> {
        self.call(OpKind::Stat, &[at], |files| files.stat(at))
    }

    fn list(&mut self, at: At<'_>) -> io::Result<Vec<Vec<u8>>> {
        self.call(OpKind::List, &[at], |files| files.list(at))
    }

    fn open(&mut self, at: At<'_>) -> io::Result<(Open, Stat)> {
        self.call(OpKind::Open, &[at], |files| files.open(at))
    }

    fn open_stored(&mut self, path: &Path) -> io::Result<(Open, Stat)> {
        self.call(OpKind::Open, &[], |files| files.open_stored(path))
    }

    fn stat_file(&mut self, file: &Open) -> io::Result<Stat> {
        self.call(OpKind::Stat, &[], |files| files.stat_file(file))
    }

    fn read(&mut self, file: &Open, range: Range<u64>) -> io::Result<Vec<u8>> {
        self.call(OpKind::Read, &[], |files| files.read(file, range))
    }

    fn append(&mut self, at: At<'_>, bytes: &[u8]) -> io::Result<()> {
        self.call(OpKind::Write, &[at], |files| {
            let top = files.inode(At::Private(""))?;
            let room = files.host().disk.space(top).available as usize;
            files.append(at, &bytes[..bytes.len().min(room)])?;
            if room < bytes.len() { Err(error(Errno::NO_SPACE)) } else { Ok(()) }
        })
    }

    fn link(&mut self, file: &Open, to: At<'_>) -> io::Result<()> {
        self.call(OpKind::Link, &[to], |files| files.link(file, to))
    }

    fn symlink(&mut self, target: &str, at: At<'_>) -> io::Result<()> {
        self.call(OpKind::Link, &[at], |files| files.symlink(target, at))
    }

    fn make_folder(&mut self, at: At<'_>) -> io::Result<()> {
        self.call(OpKind::MakeDir, &[at], |files| files.make_folder(at))
    }

    fn set_attributes(&mut self, at: At<'_>, mode: u32, modified: i128) -> io::Result<()> {
        self.call(OpKind::Open, &[at], |files| files.set_attributes(at, mode, modified))
    }

    fn rename(&mut self, from: At<'_>, to: At<'_>) -> io::Result<()> {
        self.call(OpKind::Rename, &[from, to], |files| files.rename(from, to))
    }

    fn remove(&mut self, at: At<'_>) -> io::Result<()> {
        self.call(OpKind::Unlink, &[at], |files| files.remove(at))
    }

    fn sync(&mut self, at: At<'_>) -> io::Result<()> {
        self.call(OpKind::Sync, &[at], |files| files.sync(at))
    }

    fn many(&self) -> usize {
        let site = self.0.borrow();
        if site.is_large { 1 } else { site.files.many() }
    }
}

impl Source for SimHost {
    type Disk = Self;

    fn disk(&mut self) -> &mut Self {
        self
    }

    fn watch(&mut self, folder: &str) {
        let site = &mut *self.0.borrow_mut();
        site.interleave();
        let inode = site.files.inode(At::Directory(folder)).ok();
        site.files.watched.extend(inode.filter(|_| site.has_notifications));
    }

    fn take_changes(&mut self, _: &PathFilter) -> Changes {
        let site = &mut *self.0.borrow_mut();
        site.interleave();
        Changes { is_unknown: !site.has_notifications, ..std::mem::take(&mut site.files.changes) }
    }
}

impl Host for SimHost {
    fn has_changes(&mut self, filter: &PathFilter) -> bool {
        let paths = &mut self.0.borrow_mut().files.changes.paths;
        paths.retain(|path| !filter.excludes(path));
        !paths.is_empty()
    }

    fn has_engine(&mut self) -> bool {
        self.0.borrow().engine.is_some()
    }

    fn now(&self) -> Nanos {
        let Site { files, skipped, .. } = &*self.0.borrow();
        files.world.borrow().clock(files.node).plus(*skipped)
    }

    fn wall(&self) -> i128 {
        let Site { files, skipped, .. } = &*self.0.borrow();
        (files.world.borrow().wall(files.node).0 + skipped.0).into()
    }

    fn random(&mut self) -> u64 {
        self.0.borrow_mut().files.rng.word()
    }

    /// The model polls each keeper in each of its steps.
    fn wake_at(&mut self, _: Nanos, _: bool) {}
}
