//! The model's engine. It writes data, then a marker, and then at once deletes what no marker names.
//!
//! The engine flushes only as much as its own directory needs to open after a power cut. Its last commits may be lost
//! then. It numbers its files, so two engines that go on from one state give the same names to other content.

use std::collections::VecDeque;
use std::io;

use ringway::Nanos;
use ringway::internal::cuts::{At, Disk};
use ringway::limits::INLINE_FILE_BYTES_MAX;

use crate::nodes::millis;
use crate::simulator::Rng;

use super::files::Files;
use super::history::{History, Layout, State, Version, record};

/// Folders that stay, also while they are empty.
const FOLDERS: [&str; 2] = ["data", "log"];
const LINK: &str = "link";
/// Shortest time between two commits. In one tick of the disk's clock, two markers could get the same metadata.
const TICK: Nanos = millis(4);

#[derive(Debug)]
enum Step {
    Append(String, Vec<u8>),
    Sync(String),
    Rename(String, String),
    /// Puts a folder in the place of `log`. The keeper's calls see no state in between.
    Swap(String),
    Remove(String),
    Folder(String),
    Link,
    Pause(Nanos),
    /// Plans the deletion of everything that the version with this number does not need.
    Clean(usize),
}

#[derive(Default)]
pub struct Engine {
    steps: VecDeque<Step>,
    /// Times before which the engine takes no step, and begins no commit.
    pauses_until: Nanos,
    rests_until: Nanos,
    /// Further time without a commit.
    rest: Nanos,
    has_committed: bool,
}

impl Engine {
    /// Takes one step if one is due. Only with `may_commit` does the engine begin another commit.
    pub fn step(&mut self, files: &mut Files, history: &mut History, may_commit: bool) -> Result<(), String> {
        let now = files.world.borrow().clock(files.node);
        if self.is_idle() && may_commit && now >= self.rests_until.plus(self.rest) {
            self.plan(files, history)?;
            let rest = if files.rng.below(3) == 0 { files.rng.below(800) } else { 0 };
            (self.rests_until, self.rest, self.has_committed) = (now.plus(TICK), millis(rest), true);
        }
        if now >= self.pauses_until
            && let Some(step) = self.steps.pop_front()
        {
            self.take(&step, files, history, now)
                .map_err(|error| format!("{:.60}: {error}", format!("{step:?}")))?;
        }
        Ok(())
    }

    /// Ends the rest between two commits, as a signal to stop does.
    pub fn wake(&mut self) {
        self.rest = Nanos(0);
    }

    pub fn is_idle(&self) -> bool {
        self.steps.is_empty()
    }

    fn take(&mut self, step: &Step, files: &mut Files, history: &History, now: Nanos) -> io::Result<()> {
        match step {
            Step::Append(path, bytes) => files.append(At::Directory(path), bytes)?,
            Step::Sync(path) => files.sync(At::Directory(path))?,
            Step::Rename(from, to) => files.rename(At::Directory(from), At::Directory(to))?,
            Step::Swap(folder) => {
                files.rename(At::Directory("log"), At::Directory(&format!("{folder}-old")))?;
                files.rename(At::Directory(folder), At::Directory("log"))?;
                files.sync(At::Directory(""))?;
            }
            Step::Remove(path) => files.remove(At::Directory(path.trim_end_matches('/')))?,
            Step::Folder(path) => files.make_folder(At::Directory(path))?,
            Step::Link => files.symlink(FOLDERS[0], At::Directory(LINK))?,
            Step::Pause(length) => self.pauses_until = now.plus(*length),
            Step::Clean(version) => self.clean(&files.paths(), &history.versions[*version]),
        }
        Ok(())
    }

    /// Plans the next commit from what the directory has.
    fn plan(&mut self, files: &mut Files, history: &mut History) -> Result<(), String> {
        let (version, state) = history.open(&files.host().disk, &files.directory)?;
        let (mut version, layout, paths, rng) =
            (version.clone(), history.layout, files.paths(), &mut files.rng);
        if !self.has_committed {
            let missing = FOLDERS.into_iter().filter(|folder| !paths.contains(&format!("{folder}/")));
            self.steps.extend(missing.map(|folder| Step::Folder(folder.into())));
            self.steps.extend(paths.iter().all(|path| path != LINK).then_some(Step::Link));
            self.steps.push_back(Step::Sync(String::new()));
        } else if layout == Layout::Appended && rng.below(3) > 0 {
            self.log(&version.log, state, history, rng);
            return Ok(());
        }
        let number = next_number(&paths, "");
        if layout == Layout::Numbered && self.has_committed && rng.below(8) == 0 {
            self.make_table_again(&number, history.state_after(state), history, rng);
            return Ok(());
        }
        let (temporary, marker) = (format!("tmp-{number}"), record(history.versions.len()));
        if version.needs.len() as u64 > rng.below(10) {
            // A compaction.
            version.needs.retain(|path, _| path.starts_with("data/") && rng.below(4) == 0);
        }
        version.state = if layout == Layout::Appended { state } else { history.state_after(state) };
        if layout == Layout::Appended {
            let before = std::mem::replace(&mut version.log, format!("wal-{number}"));
            self.steps.extend(self.has_committed.then_some(Step::Sync(before)));
            self.steps.push_back(Step::Append(version.log.clone(), Vec::new()));
            if self.has_committed {
                self.log(&version.log, state, history, rng);
            }
        }
        let (name, mut written, mut named) = match layout {
            Layout::Numbered => {
                (format!("log/{}", next_number(&paths, "log/")), String::new(), String::new())
            }
            Layout::Replaced => ("meta".to_owned(), String::new(), String::new()),
            Layout::Appended => ("CURRENT".to_owned(), String::new(), String::new()),
            Layout::Folders => {
                (format!("block-{number}"), format!("{temporary}/"), format!("block-{number}/"))
            }
        };
        [&mut written, &mut named].into_iter().for_each(|folder| folder.push_str("data"));
        if layout == Layout::Folders {
            self.steps.extend([Step::Folder(temporary.clone()), Step::Folder(written.clone())]);
        }
        for file in &["a", "b"][..=rng.index(2)] {
            let bytes = self.data(&format!("{written}/{number}-{file}"), rng);
            version.needs.insert(format!("{named}/{number}-{file}"), bytes.into());
        }
        self.steps.push_back(Step::Sync(written));
        if layout == Layout::Appended && self.has_committed && rng.below(4) > 0 {
            self.write(&version.manifest, &marker);
        } else {
            if layout == Layout::Appended {
                version.manifest = format!("MANIFEST-{number}");
                self.write(&version.manifest, &marker);
            }
            let inside = if layout == Layout::Folders { "/meta" } else { "" };
            self.write(&format!("{temporary}{inside}"), &marker);
            version.needs.insert(format!("{name}{inside}"), marker.into());
            version.needs.remove("CURRENT");
            self.steps.extend([Step::Sync(temporary.clone()), Step::Rename(temporary, name)]);
        }
        self.steps.push_back(Step::Clean(history.versions.len()));
        history.versions.push(version);
        Ok(())
    }

    /// Plans to drop the table, and to make another one whose markers begin at the first number again.
    fn make_table_again(&mut self, number: &str, state: State, history: &mut History, rng: &mut Rng) {
        let (folder, data, marker) =
            (format!("tmp-{number}"), format!("data/{number}-a"), record(history.versions.len()));
        let bytes = self.data(&data, rng);
        self.steps.extend([Step::Sync("data".into()), Step::Folder(folder.clone())]);
        self.write(&format!("{folder}/00001"), &marker);
        self.steps.extend([
            Step::Sync(folder.clone()),
            Step::Swap(folder),
            Step::Clean(history.versions.len()),
        ]);
        let needs = [(data, bytes.into()), ("log/00001".to_owned(), marker.into())].into();
        history.versions.push(Version { state, needs, ..Version::default() });
    }

    fn write(&mut self, path: &str, bytes: &[u8]) {
        self.steps.extend([Step::Append(path.into(), bytes.into()), Step::Sync(path.into())]);
    }

    fn log(&mut self, path: &str, mut state: State, history: &mut History, rng: &mut Rng) {
        for _ in 0..rng.within(1..=3) {
            state = history.state_after(state);
            self.steps.push_back(Step::Append(path.into(), record(state)));
        }
    }

    /// Plans a data file, which travels in the log or beside it. Some files rest half written until a cut has them.
    fn data(&mut self, path: &str, rng: &mut Rng) -> Vec<u8> {
        let least = if rng.coin() { 0 } else { INLINE_FILE_BYTES_MAX - 8 };
        let bytes = rng.word().to_le_bytes().repeat(least as usize / 8 + [0, 1, 2, 600, 1500][rng.index(5)]);
        let (first, rest) = bytes.split_at(rng.index(bytes.len() + 1));
        let most = [1500, 100, 100, 30, 30].get(rng.index(24)).unwrap_or(&1);
        self.steps.extend([Step::Append(path.into(), first.into()), Step::Pause(millis(rng.below(*most)))]);
        self.write(path, rest);
        bytes
    }

    /// Plans deletions: the markers before their data, and the last marker first, because it needs the earlier ones.
    fn clean(&mut self, paths: &[String], version: &Version) {
        let stays = |path: &str| {
            version.needs.keys().any(|needed| needed.starts_with(path))
                || FOLDERS.contains(&path.trim_end_matches('/'))
                || [LINK, "CURRENT", &version.manifest, &version.log].contains(&path)
        };
        let (markers, others): (Vec<_>, Vec<_>) = (paths.iter().rev().filter(|path| !stays(path)))
            .partition(|path| ["log/", "MANIFEST-"].iter().any(|prefix| path.starts_with(prefix)));
        let hidden =
            |path: &str| if path.starts_with("block-") { format!("tmp-{path}") } else { path.to_owned() };
        let (left, others): (Vec<_>, Vec<_>) = others.into_iter().partition(|path| path.starts_with("tmp-"));
        self.steps.extend(left.into_iter().chain(markers).cloned().map(Step::Remove));
        let blocks =
            others.iter().filter_map(|path| path.strip_suffix('/')).filter(|path| !path.contains('/'));
        self.steps.extend(blocks.map(|block| Step::Rename(block.into(), hidden(block))));
        if !others.is_empty() {
            self.steps.extend(["", "log"].map(|folder| Step::Sync(folder.into())));
        }
        self.steps.extend(others.into_iter().map(|path| Step::Remove(hidden(path))));
    }
}

/// Returns the number after those in the paths with a prefix.
fn next_number(paths: &[String], prefix: &str) -> String {
    let parts = paths.iter().filter(|path| path.starts_with(prefix)).flat_map(|path| path.split(['/', '-']));
    format!("{:05}", parts.filter_map(|part| part.parse().ok()).max().unwrap_or(0_u32) + 1)
}
