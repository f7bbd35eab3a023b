//! Reads the copies of growing files that an earlier start has left.

use std::collections::BTreeSet;
use std::rc::Rc;

use super::flush::UNFINISHED;
use super::folder::MARKER;
use super::state::{AGAIN, Tails};
use super::tail::Tail;
use crate::base::limits::TAIL_JOURNAL_BYTES_MAX;
use crate::base::log_target;
use crate::base::problems::{Problem, ProblemKind};
use crate::state::growing_rules::{History, Listing, REDO_START, RedoLog, TailRecord};
use crate::store::segment::{DiskError, RelativePath, growing};
use crate::uring::{Buffer, Dir, Errno, OpenOptions, Priority};

impl Tails {
    /// Returns the places of unreadable records. While there is one, the node cannot tell what it lacks.
    pub(super) fn unread(&self) -> Vec<String> {
        self.unread.borrow().iter().map(|name| place_of(name)).collect()
    }

    /// Reads the records of an earlier start.
    pub(crate) async fn load(self: &Rc<Self>) -> Result<(), DiskError> {
        let folder = growing::tails(&self.replica.store).await?;
        self.check_folder(folder.as_ref()).await;
        let Some(folder) = folder else {
            self.tails_loaded();
            return Ok(());
        };
        self.unread.borrow_mut().insert(String::new());
        let problems = self.load_unread(&folder, |_| ()).await;
        *self.folder.borrow_mut() = Some(folder.clone());
        self.tails_loaded();
        self.report_appends_set_aside();
        if !problems.is_empty() {
            self.replica.spawn(Priority::Bulk, Rc::clone(self).load_later(folder, problems));
        }
        Ok(())
    }

    /// Reports the copies that could not be read, and tries them again.
    async fn load_later(self: Rc<Self>, folder: Dir, mut problems: Vec<Problem>) {
        let reporter = self.replica.problems.reporter();
        while !problems.is_empty() {
            reporter.set(problems);
            if self.replica.stops_within(AGAIN).await {
                return;
            }
            problems = self.load_unread(&folder, |tail| self.doubt_tail(tail, None)).await;
            self.compare(&self.replica.manifest());
        }
    }

    /// Loads the copies that are not read yet. Returns the problems of those that fail.
    async fn load_unread(&self, folder: &Dir, loaded: impl Fn(&Tail)) -> Vec<Problem> {
        let problem = |name: &str, errno: Errno| {
            let message = format!("this node cannot read what it has of growing files: {errno}");
            let remedy = "check the disk and the limit on open files; removing a record gives its copy up";
            Problem::new(ProblemKind::FileUnchecked, message, remedy)
                .in_shard(self.replica.id)
                .at_path(place_of(name))
        };
        if self.unread.borrow().contains("") {
            let names = match folder.list().await {
                Ok(names) => names,
                Err(errno) => return vec![problem("", errno)],
            };
            let names = names.iter().filter_map(|name| std::str::from_utf8(&name.bytes).ok());
            for name in names.clone().filter(|name| name.ends_with(UNFINISHED)) {
                if let Err(errno) = folder.remove(name).await {
                    tracing::warn!(
                        target: log_target::GROWING,
                        shard = %self.replica.id, name, %errno,
                        "an unfinished record stays until the next start"
                    );
                }
            }
            let names = names.filter_map(|name| {
                [".record", ".data", MARKER].iter().find_map(|end| name.strip_suffix(end))
            });
            let names: BTreeSet<String> = names.filter(|name| !name.is_empty()).map(str::to_owned).collect();
            *self.unread.borrow_mut() = names;
        }
        let names = self.unread.borrow().clone();
        let mut problems = Vec::new();
        for name in names {
            match self.load_tail(folder, &name).await {
                Ok(tail) => {
                    self.unread.borrow_mut().remove(&name);
                    tail.as_deref().into_iter().for_each(&loaded);
                }
                Err(errno) => problems.push(problem(&name, errno)),
            }
        }
        problems
    }

    async fn load_tail(&self, folder: &Dir, name: &str) -> Result<Option<Rc<Tail>>, Errno> {
        let options = OpenOptions { write: true, ..OpenOptions::default() };
        let file = match folder.open(&format!("{name}.record"), options).await {
            Err(Errno::NOT_FOUND) => return self.give_up_unrecorded(folder, name).await.map(|()| None),
            file => file?,
        };
        let bytes = usize::try_from(file.stat().await?.bytes).unwrap_or(usize::MAX);
        let bytes = bytes.min(REDO_START + TAIL_JOURNAL_BYTES_MAX);
        let (count, buffer) = file.read_at(Buffer::heap(bytes), 0..bytes, 0).await;
        let Some(record) = TailRecord::latest(&buffer.memory()[..count?]) else {
            return self.give_up_unrecorded(folder, name).await.map(|()| None);
        };
        let Ok(path) = RelativePath::parse(&record.path) else { return Err(Errno::INVALID) };
        let tail = Tail::new(&self.replica, path, name.to_owned(), folder.clone());
        {
            let mut state = tail.state.borrow_mut();
            state.durable = record.copy.history.len();
            state.end = state.durable;
            (state.copy, state.is_writer, state.number) = (record.copy, record.is_writer, record.number);
            // After damage, the next record may get the number of a lost one. A new salt keeps their entries apart.
            state.listing = record.listing.map(|listing| Listing { salt: 0, ..listing });
            (state.record, state.redo) = (Some(file), RedoLog::found(bytes));
            state.recorded_majority = state.majority();
        }
        if !record.is_writer {
            match folder.open(&tail.data(), options).await {
                Ok(data) => {
                    let found = data.stat().await?.bytes;
                    let carried = record.last_bytes.len() as u64;
                    let is_whole = found + carried >= tail.state.borrow().durable;
                    if !is_whole {
                        tail.is_short(found);
                    }
                    let bytes = if is_whole { record.last_bytes } else { Vec::new() };
                    tail.state.borrow_mut().unrestored = Some((data, bytes));
                    // The next writer's first step tries again.
                    let _logged = tail.restore().await;
                }
                // The copy had got the engine's name when the process ended, and its record has not followed.
                Err(Errno::NOT_FOUND) if self.has_opened(&tail) => {
                    tail.state.borrow_mut().is_writer = true;
                }
                // A file at the path is that of a former engine, and has other bytes.
                Err(Errno::NOT_FOUND) if tail.state.borrow().durable > 0 => tail.is_short(0),
                Err(Errno::NOT_FOUND) => {}
                Err(errno) => return Err(errno),
            }
        }
        if tail.state.borrow().is_writer {
            let file = growing::open_growing(&self.replica.store, &tail.path, false).await;
            let is_registered = self.replica.manifest().by_path(&record.path).is_some();
            match file {
                Err(error) if error.errno != Errno::NOT_FOUND && !is_registered => return Err(error.errno),
                file => tail.state.borrow_mut().file = file.ok(),
            }
        }
        // A kill or an earlier build may have left the record without its marker.
        let is_marked = folder.stat_name(&format!("{name}{MARKER}")).await.is_ok();
        tail.state.borrow_mut().is_marked = is_marked;
        tail.note("made durable", &tail.mark().await);
        self.all.borrow_mut().insert(record.path, Rc::clone(&tail));
        Ok(Some(tail))
    }

    /// Returns whether this node has opened the file and has had a copy. After a mere promise, the file at the path is
    /// another one, such as a deleted segment.
    fn has_opened(&self, tail: &Tail) -> bool {
        let copy = &tail.state.borrow().copy;
        copy.promised.node == self.replica.node && copy.history != History::default()
    }

    /// Gives up a copy whose record is damaged or missing. Its bytes may be the last ones, so they are set aside.
    async fn give_up_unrecorded(&self, folder: &Dir, name: &str) -> Result<(), Errno> {
        self.distrust_folder().await?;
        let data = format!("{name}.data");
        match (folder.open(&data, OpenOptions::default()).await, RelativePath::parse(&data)) {
            (Ok(file), Ok(path)) if file.stat().await?.bytes > 0 => {
                let why = "the record of this copy of a growing file was damaged or missing";
                let aside =
                    self.replica.store.quarantine.set_appends_aside(&file, folder, &data, &path, why).await;
                aside.map_err(|error| error.errno)?;
            }
            (Ok(_), _) => folder.remove(&data).await?,
            (Err(Errno::NOT_FOUND), _) => {}
            (Err(errno), _) => return Err(errno),
        }
        folder.remove(&format!("{name}{MARKER}")).await?;
        folder.remove(&format!("{name}.record")).await
    }
}

/// Returns the place of a copy's record, or of the folder for the empty name.
fn place_of(name: &str) -> String {
    if name.is_empty() { ".ringway/tails".to_owned() } else { format!(".ringway/tails/{name}.record") }
}
