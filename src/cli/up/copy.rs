//! Finds the files that node 1 lacks, and copies them there durably, in groups and on several threads.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, BufReader, Read};
use std::mem::replace;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::SystemTime;

use indicatif::ProgressBar;
use ringway::internal::{ImportWriter, sync_together};
use serde::{Deserialize, Serialize};

use super::compared::{Compared, Pair};
use super::copier::Copier;
use super::import::{Content, Item};
use super::plan::Plan;
use super::root::write_durably;
use crate::cli::process::exit::{Exit, Failure, at};
use crate::cli::process::open_files;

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
    let (mut wanted, mut equal, compared) = (Vec::new(), Vec::new(), Compared::load(plan));
    let folders = Vec::from_iter((0..plan.shards).map(|shard| plan.segments(shard)));
    let are_empty = Vec::from_iter(folders.iter().map(|folder| is_empty(folder)));
    for item in items {
        let to = folders[item.shard as usize].join(&item.path);
        if are_empty[item.shard as usize] || !is_copied(item, &to, &compared, &mut equal).map_err(at(&to))? {
            wanted.push((item, to));
        }
        check_stop(stop)?;
    }
    if !wanted.is_empty() {
        pending.add(wanted.iter().map(|(item, _)| Placed::of(item)))?;
        bar.set_message("copying");
        bar.set_length(wanted.iter().map(|(item, _)| item.bytes).sum());
        equal.extend(copy_all(&wanted, &plan.nodes[0].dir.join("import"), bar, stop)?);
        sync_folders(plan, &wanted)?;
    }
    compared.save(equal);
    Ok(())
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

/// Whether node 1 has the file already. The contents of an imported file and its copy are compared, unless an earlier
/// import has found them equal. `equal` gets the pair if they are.
fn is_copied(item: &Item, to: &Path, compared: &Compared, equal: &mut Vec<Pair>) -> io::Result<bool> {
    let facts = match fs::symlink_metadata(to) {
        Ok(facts) => facts,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
        Err(error) => return Err(error),
    };
    if !facts.is_file() || facts.len() != item.bytes {
        return Ok(false);
    }
    let Content::File(dir, found) = &item.content else { return Ok(facts.modified()? == item.modified) };
    let original = fs::symlink_metadata(dir.join(&found.path)).ok().filter(|original| found.is(original));
    let pair = original.and_then(|original| Pair::of(&original, SystemTime::now(), &facts));
    let is_equal = pair.is_some_and(|pair| compared.has(pair))
        || found.open(dir)?.map_or(Ok(false), |file| same_content(file, File::open(to)?))?;
    equal.extend(pair.filter(|_| is_equal));
    Ok(is_equal)
}

fn same_content(one: File, other: File) -> io::Result<bool> {
    const BLOCK: usize = 1 << 20;
    let [mut one, mut other] = [one, other].map(|file| BufReader::with_capacity(BLOCK, file));
    let (mut left, mut right) = (vec![0; BLOCK], vec![0; BLOCK]);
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

fn copy_all(
    wanted: &[(&Item, PathBuf)],
    staging: &Path,
    bar: &ProgressBar,
    stop: &AtomicBool,
) -> Result<Vec<Pair>, Failure> {
    let (mut groups, mut rest, most) = (Vec::new(), wanted, group_files());
    while !rest.is_empty() {
        let ahead = rest.iter().take(most).scan(0, |sum, (item, _)| Some(replace(sum, *sum + item.bytes)));
        groups.extend(rest.split_off(..ahead.take_while(|bytes| *bytes < GROUP_BYTES).count()));
    }
    let next = AtomicUsize::new(0);
    let failed = AtomicBool::new(false);
    let work = |worker: usize| {
        let staging = staging.join(format!("worker-{worker}"));
        fs::create_dir_all(&staging)?;
        let mut copier = Copier::new();
        while !failed.load(Ordering::Relaxed) {
            let Some(group) = groups.get(next.fetch_add(1, Ordering::Relaxed)) else { break };
            check_stop(stop)
                .and_then(|()| copier.copy(group, &staging))
                .inspect_err(|_| failed.store(true, Ordering::Relaxed))?;
            bar.inc(group.iter().map(|(item, _)| item.bytes).sum());
        }
        Ok(copier.equal)
    };
    thread::scope(|scope| {
        let workers: Vec<_> = (0..WORKERS).map(|worker| scope.spawn(move || work(worker))).collect();
        let ended = workers.into_iter().map(|worker| match worker.join() {
            Ok(result) => result,
            Err(_) => Err(Failure::failed("a copying thread has ended badly")),
        });
        Ok(ended.collect::<Vec<_>>().into_iter().collect::<Result<Vec<_>, _>>()?.concat())
    })
}

/// Returns the number of files in a group. They are open together, and all workers take an eighth of the descriptors.
fn group_files() -> usize {
    let room = open_files::limit().and_then(|limit| usize::try_from(limit).ok()).unwrap_or(0) / 8 / WORKERS;
    room.clamp(1, GROUP_FILES)
}

/// Makes the names of all files and new folders durable.
fn sync_folders(plan: &Plan, wanted: &[(&Item, PathBuf)]) -> Result<(), Failure> {
    let mut folders = BTreeSet::from([plan.nodes[0].dir.as_os_str()]);
    for (item, to) in wanted {
        // The last two are the shard's data directory and the folder above it.
        for folder in to.ancestors().skip(1).take(item.path.split('/').count() + 1) {
            if !folders.insert(folder.as_os_str()) {
                break;
            }
        }
    }
    // Inner folders come first.
    Vec::from_iter(folders.iter().rev()).chunks(group_files()).try_for_each(|some| {
        let opened = some.iter().map(|folder| File::open(folder).map_err(at(Path::new(folder))));
        sync_together(&opened.collect::<Result<Vec<_>, _>>()?).map_err(at(&plan.nodes[0].dir))
    })
}
