//! Reads the trash when a node starts, and keeps it within its limits while the node runs.
//!
//! The engine's own writes do not ask for space, so the first core looks at the free space regularly. A core also looks
//! as soon as one of its own operations fails for lack of space.

use std::rc::Rc;

use crate::base::ids::{Nanos, ShardId};
use crate::node::root::layout::{beside, text};
use crate::node::state::core_node::CoreNode;
use crate::node::state::core_parts::CoreParts;
use crate::shard::types::error::OpenError;
use crate::store::records::{read_whole, replace};
use crate::store::segment::Trash;
use crate::uring::{Core, Dir, DiskFull, Errno, sleep, timeout};

/// Name of the file in the data root that tells the ages of the trash.
const CLOCK: &str = "trash-clock";
/// Interval between two looks. A disk does not fill a tenth of itself in this time.
const LOOK: Nanos = Nanos::from_millis(500);
/// Number of looks after which the first core checks again whether the trash has any room.
const ROOM_LOOKS: u64 = 10;
/// Pause between a failed write and the look. The writer gives back what it had allocated, and tells what it needs.
const SETTLE: Nanos = Nanos::from_millis(50);
/// Longest time for which a stop waits for the record of the ages.
const LAST_SAVE: Nanos = Nanos::from_secs(2);
/// Looks after failed writes that find no file system short of space, from which on the trash shrinks all the same.
const UNEXPLAINED_MAX: u32 = 2;

/// Returns the trash of a core, if the node has one. The first core reads it and shrinks it before the node writes
/// anything, so that a node starts on a disk that has filled meanwhile.
pub(crate) async fn open_trash(parts: &CoreParts) -> Result<Option<Trash>, OpenError> {
    let Some(trash) = parts.trash.clone().map(Trash::new) else { return Ok(None) };
    if parts.index == 0 {
        let _reported_by_the_start = trash.watch_device(&text(&parts.config.root)?).await;
        for shard in (0..parts.config.shards).map(ShardId) {
            trash.load(shard, &text(beside(&parts.config.segments_dir(shard)))?).await;
        }
        match async { read_whole(&root_of(parts).await?, CLOCK).await }.await {
            Ok(None) => {}
            Ok(Some(record)) if trash.index().resume_clock(&record) => {}
            Ok(Some(_)) | Err(_) => {
                tracing::warn!("the ages of the trash cannot be read; the time of its files begins again");
            }
        }
        trash.index().cover_readings();
        trash.shrink(false).await;
        save_clock(parts, &trash, false).await;
    }
    Ok(Some(trash))
}

/// Stores the ages of the trash when a node has stopped.
pub(crate) async fn close_trash(node: &CoreNode) {
    if let Some(trash) = node.trash.as_ref().filter(|_| node.parts.index == 0) {
        let _the_last_record_stays = timeout(LAST_SAVE, save_clock(&node.parts, trash, true)).await;
    }
}

/// Stores the ages of the trash, if that is due. After a failure, a restart finds the files younger than they are.
async fn save_clock(parts: &CoreParts, trash: &Trash, is_last: bool) {
    let store = async |record| replace(&root_of(parts).await?, CLOCK, async |_| Ok(record)).await;
    DiskFull::if_room(trash.save_clock(is_last, store)).await;
}

async fn root_of(parts: &CoreParts) -> Result<Dir, Errno> {
    Dir::open_root(parts.config.root.to_str().ok_or(Errno::INVALID)?).await
}

/// Looks after the trash until the core stops.
pub(crate) async fn keep_trash(node: Rc<CoreNode>, trash: Trash) {
    let parts = &node.parts;
    let disk_full = Core::current().disk_full();
    let reporter = parts.problems.reporter();
    let mut unexplained = 0;
    let room = parts.problems.reporter();
    let mut looks = 0_u64;
    while !node.is_stopping() {
        if parts.index == 0 && looks.is_multiple_of(ROOM_LOOKS) {
            room.set(trash.without_room().await);
        }
        looks += 1;
        if timeout(LOOK, disk_full.wait()).await.is_ok() {
            sleep(SETTLE).await;
            disk_full.clear();
            let has_failed = disk_full.take_failed();
            if let Some(bytes) = disk_full.take_refused()
                && let Err(errno) = async { trash.note_refused(&root_of(parts).await?, bytes).await }.await
            {
                tracing::debug!(%errno, "the trash cannot look at the data root");
            }
            unexplained = if trash.shrink(true).await { 0 } else { unexplained + 1 };
            if unexplained >= UNEXPLAINED_MAX {
                unexplained = 0;
                trash.shrink_blindly(has_failed).await;
            }
        } else if parts.index == 0 && trash.shrink(false).await {
            unexplained = 0;
        }
        if !node.is_stopping() {
            trash.tidy(&|shard| parts.config.core_of(shard.group()) == parts.index).await;
        }
        if parts.index == 0 {
            reporter.set(trash.index().problems(Core::current().wall()));
        }
        if parts.index == 0 && !node.is_stopping() {
            save_clock(parts, &trash, false).await;
        }
    }
}
