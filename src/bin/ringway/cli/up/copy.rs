//! Finds the files that node 1 lacks, and copies them there durably, in groups and on several threads.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, BufReader, Read};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::SystemTime;

use indicatif::ProgressBar;
use ringway::internal::ImportWriter;
use ringway::internal::landing::{HostDisk, Names};
use serde::{Deserialize, Serialize};

use super::compared::{Compared, Pair};
use super::copier::Copier;
use super::import::{Content, Item};
use super::plan::Plan;
use super::root::write_durably;
use crate::cli::process::exit::{Exit, Failure, at};
use crate::daemon::open_files;

/// Folder of a node's directory in which the copies are written.
const STAGING: &str = "import";
/// Number of parallel copies, so that their waits for the disk overlap.
const WORKERS: usize = 4;
/// Number of files or folders that share a flush, and the size from which such a group takes no further file.
const GROUP_FILES: usize = 512;
const GROUP_BYTES: u64 = 16 << 20;

/// File of node 1 that may not be registered yet.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Placed {
    pub(super) shard: u32,
    pub(super) path: String,
}

impl Placed {
    pub(super) fn of(item: &Item) -> Self {
        Self { shard: item.shard, path: item.path.clone() }
    }
}

/// List of the files that may not be registered yet. It is stored before the first file is copied, and removed when all
/// files are registered. Without the list, an interrupted start could leave files that are never registered.
pub(super) struct Pending {
    file: PathBuf,
    pub(super) all: BTreeSet<Placed>,
}

impl Pending {
    pub(super) fn load(plan: &Plan) -> Result<Self, Failure> {
        let file = plan.root.join("pending.json");
        let all = match fs::read(&file) {
            Ok(bytes) => serde_json::from_slice(&bytes).map_err(|error| {
                Failure::new(
                    Exit::Config,
                    format!("{} is damaged ({error}); remove it and import again", file.display()),
                )
            })?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => BTreeSet::new(),
            Err(error) => return Err(at(&file)(error)),
        };
        Ok(Self { file, all })
    }

    fn add(&mut self, more: impl Iterator<Item = Placed>) -> Result<(), Failure> {
        self.all.extend(more);
        write_durably(&self.file, &serde_json::to_vec(&self.all).map_err(Failure::failed)?)
    }

    /// Removes the list after all files were registered.
    pub(super) fn clear(self, plan: &Plan) -> Result<(), Failure> {
        for shard in BTreeSet::from_iter(self.all.iter().map(|placed| placed.shard)) {
            let segments = plan.segments(shard);
            ImportWriter::remove_lists(&segments).map_err(at(&segments))?;
        }
        match fs::remove_file(&self.file) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(at(&self.file)(error)),
            _ => Ok(()),
        }
    }
}

/// Copies the files that node 1 lacks or has with other content.
pub(super) fn place(
    plan: &Plan,
    items: &[Item],
    pending: &mut Pending,
    bar: &ProgressBar,
    stop: &AtomicBool,
) -> Result<(), Failure> {
    let mut wanted = Vec::new();
    let mut equal = Vec::new();
    let compared = Compared::load(plan);
    let folders = Vec::from_iter((0..plan.shards).map(|shard| plan.segments(shard)));
    let are_empty = Vec::from_iter(folders.iter().map(|folder| is_empty(folder)));
    let node = &plan.nodes[0].dir;
    let mut names = Names::below(node);
    for item in items {
        let to = folders[item.shard as usize].join(&item.path);
        let found = match are_empty[item.shard as usize] {
            true => Likeness::Different,
            false => compare(item, &to, &compared).map_err(at(&to))?,
        };
        if let Likeness::Equal(pair) = found {
            equal.extend(pair);
            // An interrupted import may have given the name, and not flushed it.
            names.note(&to);
        } else {
            wanted.push((item, to));
        }
        check_stop(stop)?;
    }
    remove_leftovers(node)?;
    if !wanted.is_empty() {
        pending.add(wanted.iter().map(|(item, _)| Placed::of(item)))?;
        bar.set_message("copying");
        bar.set_length(wanted.iter().map(|(item, _)| item.bytes).sum());
        for copier in copy_all(&wanted, node, bar, stop)? {
            equal.extend(copier.equal);
            names.merge(copier.names);
        }
    }
    let flushed = names.flush(&mut HostDisk::with_groups_of(group_files()));
    flushed.map_err(|failed| at(&failed.path)(failed.error))?;
    compared.save(equal);
    Ok(())
}

/// Removes the staging files of an import that was killed.
fn remove_leftovers(node: &Path) -> Result<(), Failure> {
    let staging = node.join(STAGING);
    match fs::remove_dir_all(&staging) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(at(&staging)(error)),
        _ => Ok(()),
    }
}

/// Whether a folder is known to have no entry. The node may not have made it yet.
fn is_empty(folder: &Path) -> bool {
    match fs::read_dir(folder) {
        Ok(mut entries) => entries.next().is_none(),
        Err(error) => error.kind() == io::ErrorKind::NotFound,
    }
}

fn check_stop(stop: &AtomicBool) -> Result<(), Failure> {
    if stop.load(Ordering::Relaxed) { Err(Failure::new(Exit::Interrupted, "interrupted")) } else { Ok(()) }
}

/// Result of comparing an item with the file that node 1 has at its path.
enum Likeness {
    /// The file is missing, or has other content.
    Different,
    /// The file is the item's copy. With the pair, the next import need not read both again.
    Equal(Option<Pair>),
}

/// Compares an item with its copy. The contents are read, unless an earlier import has found them equal.
fn compare(item: &Item, to: &Path, compared: &Compared) -> io::Result<Likeness> {
    let facts = match fs::symlink_metadata(to) {
        Ok(facts) => facts,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Likeness::Different),
        Err(error) => return Err(error),
    };
    if !facts.is_file() || facts.len() != item.bytes {
        return Ok(Likeness::Different);
    }
    let Content::File(dir, found) = &item.content else {
        return Ok(if facts.modified()? == item.modified {
            Likeness::Equal(None)
        } else {
            Likeness::Different
        });
    };
    let original = fs::symlink_metadata(dir.join(&found.path)).ok().filter(|original| found.is(original));
    let pair = original.and_then(|original| Pair::of(&original, SystemTime::now(), &facts));
    let is_equal = pair.is_some_and(|pair| compared.has(pair))
        || found.open(dir)?.map_or(Ok(false), |file| same_content(file, File::open(to)?))?;
    Ok(if is_equal { Likeness::Equal(pair) } else { Likeness::Different })
}

fn same_content(one: File, other: File) -> io::Result<bool> {
    const BLOCK: usize = 1 << 20;
    let [mut one, mut other] = [one, other].map(|file| BufReader::with_capacity(BLOCK, file));
    let mut left = vec![0; BLOCK];
    let mut right = vec![0; BLOCK];
    loop {
        let count = one.read(&mut left)?;
        if count == 0 {
            return Ok(other.read(&mut right)? == 0);
        }
        match other.read_exact(&mut right[..count]) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(false),
            read => read?,
        }
        if left[..count] != right[..count] {
            return Ok(false);
        }
    }
}

/// Copies files below a node's directory, on several threads. Returns the copiers, whose names are not durable yet.
fn copy_all(
    wanted: &[(&Item, PathBuf)],
    node: &Path,
    bar: &ProgressBar,
    stop: &AtomicBool,
) -> Result<Vec<Copier>, Failure> {
    let groups = groups(wanted);
    let next = AtomicUsize::new(0);
    let failed = AtomicBool::new(false);
    let work = |worker: usize| {
        let staging = node.join(STAGING).join(format!("worker-{worker}"));
        fs::create_dir_all(&staging)?;
        let mut copier = Copier::new(node);
        while !failed.load(Ordering::Relaxed) {
            let Some(group) = groups.get(next.fetch_add(1, Ordering::Relaxed)) else { break };
            check_stop(stop)
                .and_then(|()| copier.copy(group, &staging))
                .inspect_err(|_| failed.store(true, Ordering::Relaxed))?;
            bar.inc(group.iter().map(|(item, _)| item.bytes).sum());
        }
        Ok(copier)
    };
    thread::scope(|scope| {
        let workers: Vec<_> = (0..WORKERS).map(|worker| scope.spawn(move || work(worker))).collect();
        let ended = workers.into_iter().map(|worker| match worker.join() {
            Ok(result) => result,
            Err(_) => Err(Failure::failed("a copying thread has ended badly")),
        });
        // Every thread is joined before the first failure is returned.
        Vec::from_iter(ended).into_iter().collect()
    })
}

/// Divides files into the groups that share a flush.
fn groups<'a, 'b>(wanted: &'a [(&'b Item, PathBuf)]) -> Vec<&'a [(&'b Item, PathBuf)]> {
    let most = group_files();
    let mut groups = Vec::new();
    let mut first = 0;
    let mut bytes = 0;
    for (index, (item, _)) in wanted.iter().enumerate() {
        bytes += item.bytes;
        let end = index + 1;
        if end - first == most || bytes >= GROUP_BYTES || end == wanted.len() {
            groups.push(&wanted[first..end]);
            first = end;
            bytes = 0;
        }
    }
    groups
}

/// Returns the number of files in a group. They are open together, and all workers take an eighth of the descriptors.
fn group_files() -> usize {
    let room = open_files::limit().and_then(|limit| usize::try_from(limit).ok()).unwrap_or(0) / 8 / WORKERS;
    room.clamp(1, GROUP_FILES)
}
