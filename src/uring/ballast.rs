//! Ballast: allocated files in the data root, from which the log, its marks and the sessions get their files when
//! another program has filled the disk.
//!
//! A file is renamed into use and not freed, because a writer that retries would take its blocks. The folder is the
//! only state, so all cores share it. The core that has used a file makes another one as soon as there is room.

use std::cell::{Cell, OnceCell};
use std::rc::Rc;

use super::core::Core;
use super::disk_full::DiskFull;
use super::errno::Errno;
use super::file::Dir;
use super::op::Space;
use super::task::Priority;
use super::timer::sleep;
use crate::base::broken::{self, Broken};
use crate::base::ids::Nanos;

/// Name of the folder in the data root.
const FOLDER: &str = "ballast";
/// Files of each size in any case, and for each group.
const FILES_MIN: u64 = 8;
const FILES_EACH_GROUP: u64 = 2;
/// Part of a file system that the ballast takes at most.
const PART_MAX: u64 = 16;
/// Free space that a new file leaves, for the snapshot that was given this space.
const LEFT_FREE: u64 = 1 << 20;
/// Pause between two attempts to make the files that are missing.
const REFILL_AFTER: Nanos = Nanos::from_millis(250);

/// Size of a file.
#[derive(Clone, Copy)]
enum Size {
    Block,
    Large,
}

/// A core's access to the ballast. It has no files until `keep_in`.
#[derive(Debug, Default)]
pub struct Ballast {
    /// Path of the data root, and the number of its groups.
    root: OnceCell<(String, u64)>,
    is_refilling: Cell<bool>,
}

impl Size {
    fn bytes(self) -> u64 {
        match self {
            Self::Block => 4096,
            Self::Large => Ballast::FILE_BYTES,
        }
    }

    fn prefix(self) -> &'static str {
        match self {
            Self::Block => "block-",
            Self::Large => "large-",
        }
    }

    async fn names_in(self, pool: &Dir) -> Result<Vec<String>, Errno> {
        let names = pool.list().await?.into_iter().filter_map(|name| String::from_utf8(name.bytes).ok());
        Ok(names.filter(|name| name.starts_with(self.prefix())).collect())
    }

    /// Returns whether a file has its blocks and no other name. A power cut may leave both names of a rename.
    async fn is_whole(self, pool: &Dir, name: &str) -> bool {
        pool.stat_name(name).await.is_ok_and(|stat| (stat.bytes, stat.links) == (self.bytes(), 1))
    }
}

impl Ballast {
    /// Size of the larger files.
    pub const FILE_BYTES: u64 = 256 * 1024;

    /// Names the data root, and the number of groups that have their logs in it.
    pub fn keep_in(&self, root: String, groups: u64) {
        let _named_before = self.root.set((root, groups));
    }

    /// Removes the files that a crash has spoilt, and makes the missing ones. The first core calls this at the start.
    pub async fn renew(self: Rc<Self>) {
        for size in [Size::Block, Size::Large] {
            let Ok(pool) = self.pool().await else { break };
            for name in size.names_in(&pool).await.unwrap_or_default() {
                if !size.is_whole(&pool, &name).await {
                    let _never_taken = pool.remove(&name).await;
                }
            }
        }
        if DiskFull::if_room(self.fill()).await != Ok(true) {
            self.refill_soon();
        }
    }

    /// Returns the space of the data root's file system, if that is known.
    pub async fn space(&self) -> Option<Space> {
        let root = Dir::open_root(&self.root.get()?.0).await.ok()?;
        root.space().await.ok().filter(|space| space.total > 0)
    }

    /// Gives a file of zeros this name. It has blocks for `bytes`, or the ballast has freed the rest of them just now.
    /// Returns false if the ballast has too few files, or the folder is on another file system.
    pub async fn take(self: &Rc<Self>, dir: &Dir, name: &str, bytes: u64) -> bool {
        let size = if bytes <= Size::Block.bytes() { Size::Block } else { Size::Large };
        let Ok(pool) = self.pool().await else { return false };
        if bytes > size.bytes() && !self.release(bytes - size.bytes()).await {
            return false;
        }
        for file in size.names_in(&pool).await.unwrap_or_default() {
            if size.is_whole(&pool, &file).await && pool.rename(&file, dir, name).await.is_ok() {
                self.refill_soon();
                // The file must not return to the ballast with content.
                return pool.sync().await.is_ok();
            }
        }
        false
    }

    /// Frees this number of bytes and an inode, if a file remains for the log. Returns whether they were freed.
    pub async fn release(self: &Rc<Self>, bytes: u64) -> bool {
        let Ok(pool) = self.pool().await else { return false };
        let files = Size::Large.names_in(&pool).await.unwrap_or_default();
        let count = usize::try_from(bytes.div_ceil(Self::FILE_BYTES).max(1)).unwrap_or(usize::MAX);
        if count >= files.len() {
            return false;
        }
        for file in &files[..count] {
            let _the_write_fails_again = pool.remove(file).await;
        }
        self.refill_soon();
        // A file system with a journal gives the blocks out only after a commit.
        pool.sync().await.is_ok()
    }

    async fn pool(&self) -> Result<Dir, Errno> {
        let root = self.root.get().filter(|_| !broken::is(Broken::BallastUnused));
        Dir::open_root(&root.ok_or(Errno::NOT_FOUND)?.0).await?.make_dir(FOLDER).await
    }

    fn refill_soon(self: &Rc<Self>) {
        if self.is_refilling.replace(true) {
            return;
        }
        let ballast = Rc::clone(self);
        drop(Core::current().spawn(Priority::Bulk, async move {
            sleep(REFILL_AFTER).await;
            while DiskFull::if_room(ballast.fill()).await != Ok(true) {
                sleep(REFILL_AFTER).await;
            }
            ballast.is_refilling.set(false);
        }));
    }

    /// Makes as many of the missing files as there is room for. Returns whether all exist.
    async fn fill(&self) -> Result<bool, Errno> {
        let pool = self.pool().await?;
        let space = pool.space().await?;
        let groups = self.root.get().map_or(0, |(_, groups)| *groups);
        let count = (FILES_MIN + FILES_EACH_GROUP * groups).min(space.total / PART_MAX / Self::FILE_BYTES);
        let mut room = space.available.saturating_sub(LEFT_FREE);
        let mut made = false;
        let mut missing = 0;
        for size in [Size::Block, Size::Large] {
            for _ in size.names_in(&pool).await?.len() as u64..count {
                let Some(left) = room.checked_sub(size.bytes()) else {
                    missing += 1;
                    continue;
                };
                let name = format!("{}{:016x}", size.prefix(), u64::from_le_bytes(Core::current().random()));
                let file = pool.create(&name, false, size.bytes()).await?;
                // Where no blocks can be allocated, the file still has its inode.
                if file.stat().await?.bytes < size.bytes() {
                    file.truncate(size.bytes()).await?;
                }
                (room, made) = (left, true);
            }
        }
        if made {
            pool.sync().await?;
        }
        Ok(missing == 0)
    }
}
