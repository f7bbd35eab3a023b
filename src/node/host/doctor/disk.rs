//! Checks of the file system below a directory, made with a trial file.

use std::path::Path;

use rustix::fs::{FsWord, IFlags, fstatfs, ioctl_getflags};

use super::check::{CheckStatus, HostCheck};
use crate::base::ids::Nanos;
use crate::base::limits::CHUNK_BYTES;
use crate::uring::{Buffer, Core, Dir, Errno, File, OpenOptions, has_journal};

/// Size of the trial file in bytes.
const TRIAL_BYTES: u64 = 64 << 20;
/// Number of durable writes that are timed, one after the other.
const SYNCS: usize = 16;
/// Free disk space in bytes that a node should always have.
const ROOM_MIN: u64 = 10 << 30;
const NAME: &str = ".ringway-doctor";
/// Type of btrfs in linux/magic.h.
const BTRFS_SUPER_MAGIC: FsWord = 0x9123_683e;
const COPY: &str = ".ringway-doctor-copy";

const PLAIN: OpenOptions =
    OpenOptions { write: true, create: true, exclusive: false, direct: false, directory: false };

/// Checks the file system of the directory `path`. The trial files are removed in every case.
pub(super) async fn checks(path: &Path) -> Result<Vec<HostCheck>, Errno> {
    let dir = Dir::open_root(path.to_str().ok_or(Errno::INVALID)?).await?;
    let remove_trials = async || {
        for name in [NAME, COPY] {
            let _never_made = dir.unlink(name).await;
        }
    };
    remove_trials().await;
    let tried = tried(&dir, &path.join(NAME)).await;
    remove_trials().await;
    tried
}

async fn tried(dir: &Dir, trial: &Path) -> Result<Vec<HostCheck>, Errno> {
    let plain = dir.open(NAME, PLAIN).await?;
    let allocated = plain.allocate(0..TRIAL_BYTES).await;
    let direct = dir.open(NAME, OpenOptions { direct: true, ..PLAIN }).await;
    let rate = write(direct.as_ref().unwrap_or(&plain)).await?;
    let way = match &direct {
        Err(_) => Way::Refused,
        Ok(_) if copies_on_btrfs(trial) => Way::Copied,
        // Direct writes leave nothing in the page cache, so the file system has copied what is cached.
        Ok(file) if file.resident(0, TRIAL_BYTES).await.is_ok_and(|cached| cached > TRIAL_BYTES / 2) => {
            Way::Copied
        }
        Ok(_) => Way::Direct,
    };
    let mut checks = vec![room(dir).await?, preallocation(allocated), path(way, rate)];
    checks.push(syncs(&plain).await?);
    checks.extend(has_journal(plain.stat().await?.device).map(power_cuts));
    checks.push(residency(&plain).await);
    let copy = dir.open(COPY, PLAIN).await?;
    checks.push(reflink(plain.reflink_to(&copy).await));
    Ok(checks)
}

async fn room(dir: &Dir) -> Result<HostCheck, Errno> {
    let space = dir.space().await?;
    let found = format!("{:.1} of {:.1} GB free", space.available as f64 / 1e9, space.total as f64 / 1e9);
    if space.available >= ROOM_MIN {
        return Ok(HostCheck::good("disk space", found));
    }
    Ok(HostCheck::new("disk space", CheckStatus::Slower, found)
        .change("make room: a node whose disk is full waits, and answers for no new segment"))
}

fn preallocation(allocated: Result<(), Errno>) -> HostCheck {
    let name = "preallocation";
    match allocated {
        Ok(()) => HostCheck::good(name, "in use"),
        Err(errno) => HostCheck::new(name, CheckStatus::Slower, errno.to_string()).change(
            "ext4, XFS, btrfs and tmpfs preallocate: a write into allocated blocks stays on the fast path",
        ),
    }
}

/// Writes the trial file, two chunks at a time, and makes it durable. Returns the rate in bytes per second.
async fn write(file: &File) -> Result<u64, Errno> {
    let core = Core::current();
    let mut one = Buffer::heap(CHUNK_BYTES);
    let mut two = Buffer::heap(CHUNK_BYTES);
    for buffer in [&mut one, &mut two] {
        buffer.append(&vec![0x5a; CHUNK_BYTES]);
    }
    let begun = core.now();
    for offset in (0..TRIAL_BYTES).step_by(2 * CHUNK_BYTES) {
        let writes = (
            file.write_at(one, 0..CHUNK_BYTES, offset),
            file.write_at(two, 0..CHUNK_BYTES, offset + CHUNK_BYTES as u64),
        );
        let ((first, back), (second, other)) = futures_util::future::join(writes.0, writes.1).await;
        (one, two) = (back, other);
        first?;
        second?;
    }
    file.sync_data().await?;
    let nanos = core.now().0.saturating_sub(begun.0).max(1);
    Ok(TRIAL_BYTES.saturating_mul(Nanos::SECOND.0) / nanos)
}

/// Returns whether the file is on btrfs and has checksums. btrfs copies the direct writes of such a file through the
/// page cache and then drops them from it. Nothing else shows that.
fn copies_on_btrfs(path: &Path) -> bool {
    let Ok(file) = std::fs::File::open(path) else { return false };
    let is_btrfs = fstatfs(&file).is_ok_and(|facts| facts.f_type == BTRFS_SUPER_MAGIC);
    is_btrfs && !ioctl_getflags(&file).is_ok_and(|flags| flags.contains(IFlags::NOCOW))
}

/// Treatment of O_DIRECT by a file system.
#[derive(Clone, Copy)]
enum Way {
    Direct,
    /// The file system accepts O_DIRECT, and copies through the page cache all the same.
    Copied,
    Refused,
}

fn path(way: Way, rate: u64) -> HostCheck {
    let found = format!("{:.2} GB/s written and durable", rate as f64 / 1e9);
    let slower = |why: &str, change: &'static str| {
        let found = format!("{why}; {found} by way of the page cache");
        HostCheck::new("direct I/O", CheckStatus::Slower, found).change(change)
    };
    match way {
        Way::Direct => HostCheck::good("direct I/O", found),
        Way::Copied => slower(
            "accepted and not done",
            "btrfs does this for files with checksums: `chattr +C` on the empty directory turns them off, and Ringway \
             verifies every byte itself. ext4 does it with data=journal",
        ),
        Way::Refused => slower(
            "refused",
            "ext4 and XFS take O_DIRECT: bytes are copied once less and never wait for the flusher",
        ),
    }
}

/// Times durable writes of one block, each followed by fdatasync. A commit of the log waits about as long, or less.
async fn syncs(file: &File) -> Result<HostCheck, Errno> {
    let core = Core::current();
    let mut buffer = Buffer::heap(4096);
    buffer.append(&[1; 4096]);
    let mut times = Vec::with_capacity(SYNCS);
    for at in 0..SYNCS as u64 {
        let begun = core.now();
        let (written, back) = file.write_at(buffer, 0..4096, at * 4096).await;
        buffer = back;
        written?;
        file.sync_data().await?;
        times.push(core.now().0.saturating_sub(begun.0));
    }
    times.sort_unstable();
    let middle = times[SYNCS / 2] as f64 / 1e6;
    let slowest = times[SYNCS - 1] as f64 / 1e6;
    let check = HostCheck::good("durable write", format!("4 KiB in {middle:.2} ms, at most {slowest:.2} ms"));
    if middle < 10.0 {
        return Ok(check);
    }
    Ok(HostCheck { standing: CheckStatus::Slower, ..check }.change(
        "put the log on a disk with a write cache that survives a power cut: each commit waits for it",
    ))
}

fn power_cuts(is_journaled: bool) -> HostCheck {
    let name = "power cuts";
    if is_journaled {
        return HostCheck::good(name, "ext4 has a journal");
    }
    let found = "ext4 has no journal, so e2fsck may bring deleted names back with other content";
    HostCheck::new(name, CheckStatus::Unknown, found).change("add a journal: `tune2fs -O has_journal DEVICE`")
}

async fn residency(file: &File) -> HostCheck {
    let name = "residency of a file";
    match file.resident(0, 4096).await {
        // The page was just written. Stacked file systems keep it with another inode.
        Ok(0) => HostCheck::new(name, CheckStatus::Slower, "cachestat sees no pages on this file system")
            .change("use a volume instead of overlayfs: segments that are in the page cache are sent without a read"),
        Ok(_) => HostCheck::good(name, "told by cachestat: what is cached is sent out of the page cache"),
        Err(errno) => HostCheck::new(name, CheckStatus::Slower, errno.to_string()).change(
            "Linux 6.5 and later tell it: segments that are in the page cache are sent without a read",
        ),
    }
}

fn reflink(shared: Result<(), Errno>) -> HostCheck {
    let name = "copy on write";
    match shared {
        Ok(()) => HostCheck::good(name, "blocks are shared (FICLONE)"),
        Err(_) => HostCheck::good(name, "none here: imports copy, and pins are hard links")
            .change("for large uploads in parts, use XFS: here each one is written twice"),
    }
}
