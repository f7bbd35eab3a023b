//! Copies files durably into node 1: writes each file under a temporary name, syncs it and renames it.
//!
//! Hard links were rejected, because later changes of the source file would reach a sealed segment. On file systems
//! that share extents (XFS, btrfs), the copy shares them. Elsewhere a large file is hashed as it is written.

use std::collections::{BTreeSet, HashMap};
use std::fs::{self, File, Metadata};
use std::io::{self, BufReader, Read, Write};
use std::mem::replace;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;

use indicatif::ProgressBar;
use ringway::internal::{ImportWriter, create_anew, sync_together};
use serde::{Deserialize, Serialize};

use super::compared::{Compared, Original};
use super::import::{Content, Item};
use super::plan::Plan;
use super::root::write_durably;
use crate::cli::process::exit::{Exit, Failure, at};
use crate::cli::process::open_files;

/// Number of parallel copies, so that their waits for the disk overlap.
const WORKERS: usize = 4;
/// Number of files or folders that share a flush, and the size from which such a group takes no further file.
const GROUP_FILES: usize = 128;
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
    let (mut wanted, compared) = (Vec::new(), Compared::load(plan));
    let mut originals = Vec::with_capacity(items.len());
    for item in items {
        let (to, original) = (plan.segments(item.shard).join(&item.path), Original::of(item));
        let is_known = |copy: &Metadata| original.is_some_and(|original| compared.has(original, copy));
        if !is_copied(item, &to, is_known).map_err(at(&to))? {
            wanted.push((item, to));
        }
        originals.push(original);
        check_stop(stop)?;
    }
    if !wanted.is_empty() {
        pending.add(wanted.iter().map(|(item, _)| Placed::of(item)))?;
        bar.set_message("copying");
        bar.set_length(wanted.iter().map(|(item, _)| item.bytes).sum());
        copy_all(&wanted, &plan.nodes[0].dir.join("import"), bar, stop)?;
        sync_folders(plan, &wanted)?;
    }
    compared.save(items.iter().zip(originals).filter_map(|(item, original)| {
        Some((original?, fs::symlink_metadata(plan.segments(item.shard).join(&item.path)).ok()?))
    }));
    Ok(())
}

fn check_stop(stop: &AtomicBool) -> Result<(), Failure> {
    if stop.load(Ordering::Relaxed) { Err(Failure::new(Exit::Interrupted, "interrupted")) } else { Ok(()) }
}

/// Whether node 1 has the file already. The contents of an imported file and its copy are compared, unless `is_known`
/// says that an earlier import has found them equal.
fn is_copied(item: &Item, to: &Path, is_known: impl Fn(&Metadata) -> bool) -> io::Result<bool> {
    let facts = match fs::symlink_metadata(to) {
        Ok(facts) => facts,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
        Err(error) => return Err(error),
    };
    if !facts.is_file() || facts.len() != item.bytes {
        return Ok(false);
    }
    match &item.content {
        Content::Sample(_) => Ok(facts.modified()? == item.modified),
        Content::File(..) if is_known(&facts) => Ok(true),
        Content::File(dir, found) => match found.open(dir)? {
            Some(file) => same_content(file, File::open(to)?),
            None => Ok(false),
        },
    }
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
) -> Result<(), Failure> {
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
        while !failed.load(Ordering::Relaxed) {
            let Some(group) = groups.get(next.fetch_add(1, Ordering::Relaxed)) else { break };
            check_stop(stop)
                .and_then(|()| copy(group, &staging))
                .inspect_err(|_| failed.store(true, Ordering::Relaxed))?;
            bar.inc(group.iter().map(|(item, _)| item.bytes).sum());
        }
        Ok(())
    };
    thread::scope(|scope| {
        let workers: Vec<_> = (0..WORKERS).map(|worker| scope.spawn(move || work(worker))).collect();
        let ended = workers.into_iter().map(|worker| match worker.join() {
            Ok(result) => result,
            Err(_) => Err(Failure::failed("a copying thread has ended badly")),
        });
        ended.collect::<Vec<_>>().into_iter().collect()
    })
}

/// Returns the number of files in a group. They are open together, and all workers take an eighth of the descriptors.
fn group_files() -> usize {
    let room = open_files::limit().and_then(|limit| usize::try_from(limit).ok()).unwrap_or(0) / 8 / WORKERS;
    room.clamp(1, GROUP_FILES)
}

/// Writes files under temporary names, syncs them together, and renames them.
fn copy(group: &[(&Item, PathBuf)], staging: &Path) -> Result<(), Failure> {
    let named =
        || group.iter().enumerate().map(|(index, (item, to))| (item, staging.join(index.to_string()), to));
    let files = named().map(|(item, new, to)| write(item, &new, to).map_err(|error| error.at(&item.path)));
    sync_together(&files.collect::<Result<Vec<_>, _>>()?).map_err(at(staging))?;
    named().try_for_each(|(item, new, to)| {
        let in_new_folder =
            |_| fs::create_dir_all(to.parent().unwrap_or(to)).and_then(|()| fs::rename(&new, to));
        let named = fs::rename(&new, to).or_else(in_new_folder);
        named.map_err(|error| Failure::from(error).at(&item.path))
    })
}

fn write(item: &Item, new: &Path, to: &Path) -> Result<File, Failure> {
    // An interrupted import may have left a list for the inode with this name.
    let file = create_anew(new, 0o666)?;
    let mut writer = ImportWriter::new(&file, item.bytes);
    match &mut writer {
        Some(writer) => fill(item, &file, writer)?,
        None => fill(item, &file, &mut &file)?,
    }
    let writer = writer.map(|writer| writer.into_inner().map_err(io::Error::from)).transpose()?;
    file.set_modified(item.modified)?;
    if let Some((writer, segments)) = writer.zip(to.ancestors().nth(item.path.split('/').count()))
        && let Err(error) = writer.leave_list(segments)
    {
        tracing::debug!(%error, path = item.path, "the node reads the file for its digest");
    }
    Ok(file)
}

/// Gives an empty file an item's content: by shared extents, or else through `writer`.
fn fill(item: &Item, file: &File, writer: &mut impl Write) -> Result<(), Failure> {
    let written = match &item.content {
        Content::Sample(sample) => sample.write(writer).map(|()| item.bytes)?,
        Content::File(dir, found) => {
            let changed = || Failure::failed("changed while it was imported; import files that are sealed");
            let source = found.open(dir)?.ok_or_else(changed)?;
            let written = match rustix::fs::ioctl_ficlone(file, &source) {
                Ok(()) => file.metadata()?.len(),
                // Reads at most one byte more than expected, because a growing file has no end.
                Err(_) => io::copy(&mut (&source).take(item.bytes.saturating_add(1)), writer)?,
            };
            if !found.is(&source.metadata()?) {
                return Err(changed());
            }
            written
        }
    };
    if written != item.bytes {
        return Err(Failure::failed(format!("{written} bytes were read of {}", item.bytes)));
    }
    Ok(())
}

/// Makes the names of all files and new folders durable.
fn sync_folders(plan: &Plan, wanted: &[(&Item, PathBuf)]) -> Result<(), Failure> {
    let mut folders = BTreeSet::new();
    let by_folder =
        HashMap::<_, _>::from_iter(wanted.iter().map(|one| (one.1.parent().map(Path::as_os_str), one)));
    for (item, to) in by_folder.into_values() {
        let segments = plan.segments(item.shard);
        let above = to.ancestors().skip(1).take_while(|folder| folder.starts_with(&segments));
        folders.extend(above.map(Path::to_owned));
        folders.extend(segments.parent().map(Path::to_owned));
    }
    folders.insert(plan.nodes[0].dir.clone());
    // Inner folders come first.
    Vec::from_iter(folders.iter().rev()).chunks(group_files()).try_for_each(|some| {
        let opened = some.iter().map(|folder| File::open(folder).map_err(at(folder)));
        sync_together(&opened.collect::<Result<Vec<_>, _>>()?).map_err(at(&plan.nodes[0].dir))
    })
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;
    use crate::cli::up::import::directory;

    /// An import once blocked for ever on a FIFO in a file's place, and followed a link out of the directory.
    #[test]
    fn a_file_that_is_replaced_after_the_walk_is_not_imported() {
        let dir = tempfile::tempdir().expect("a directory");
        let (source, outside) = (dir.path().join("source"), dir.path().join("outside"));
        fs::create_dir(&source).expect("made");
        for name in ["fifo", "link", "longer", "same"] {
            fs::write(source.join(name), name).expect("written");
        }
        let (items, _) = directory(&source, Path::new("/nonexistent"), 1).expect("readable");
        fs::rename(source.join("link"), &outside).expect("moved");
        symlink(&outside, source.join("link")).expect("made");
        fs::remove_file(source.join("fifo")).expect("removed");
        rustix::fs::mkfifoat(rustix::fs::CWD, source.join("fifo"), 0o600.into()).expect("made");
        fs::write(source.join("longer"), "longer than it was").expect("written");
        let imported = items.iter().filter(|item| {
            let to = dir.path().join("dest").join(&item.path);
            copy(&[(item, to)], dir.path()).is_ok()
        });
        assert_eq!(imported.map(|item| item.path.as_str()).collect::<Vec<_>>(), ["same"]);
    }
}
