//! Reads the trash when a node starts, and keeps it within its limits while the node runs.
//!
//! The engine's own writes do not ask for space, so the first core looks at the free space regularly. A core also looks
//! as soon as one of its own operations fails for lack of space.

use std::rc::Rc;

use crate::ids::{Nanos, ShardId};
use crate::node::state::core_node::CoreNode;
use crate::node::state::core_parts::CoreParts;
use crate::root::layout::{beside, text};
use crate::segment::Trash;
use crate::types::error::OpenError;
use crate::uring::{Core, sleep, timeout};

/// Interval between two looks. A disk does not fill a tenth of itself in this time.
const LOOK: Nanos = Nanos::from_millis(500);
/// Number of looks after which the first core checks again whether the trash has any room.
const ROOM_LOOKS: u64 = 10;
/// Pause between a failed write and the look. The writer gives back what it had allocated, and tells what it needs.
const SETTLE: Nanos = Nanos::from_millis(50);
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
        trash.shrink(false).await;
    }
    Ok(Some(trash))
}

/// Looks after the trash until the core stops.
pub(crate) async fn keep_trash(node: Rc<CoreNode>, trash: Trash) {
    let (parts, disk_full) = (&node.parts, Core::current().disk_full());
    let (reporter, mut unexplained) = (parts.problems.reporter(), 0);
    let (room, mut looks) = (parts.problems.reporter(), 0_u64);
    while !node.is_stopping() {
        if parts.index == 0 && looks.is_multiple_of(ROOM_LOOKS) {
            room.set(trash.without_room().await);
        }
        looks += 1;
        if timeout(LOOK, disk_full.wait()).await.is_ok() {
            sleep(SETTLE).await;
            disk_full.clear();
            unexplained = if trash.shrink(true).await { 0 } else { unexplained + 1 };
            if unexplained >= UNEXPLAINED_MAX {
                unexplained = 0;
                trash.shrink_blindly().await;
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
    }
}
