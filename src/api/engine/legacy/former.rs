//! Former names of types and of this module's operations. Programs that use them keep compiling.

use std::sync::Arc;

use crate::api::engine::{
    ActiveFiles, CaptureMode, ChangeOptions, CheckStatus, Checkpointing, DirectoryDiff, DirectoryScanError,
    Engine, EventKind, FileFailure, HostCheck, JoinRefused, NewSegment, Reply, SegmentRef, Shard, TrashError,
    TrashRestored, TrashSelection, TrashStatus,
};
use crate::base::ids::{Nanos, ShardId};
use crate::handles::legacy::forwarded::forward_to_admin;

/// Former name of [`ChangeOptions`].
#[deprecated = "renamed to `ChangeOptions`"]
pub type Ask = ChangeOptions;
/// Former name of [`NewSegment`].
#[deprecated = "renamed to `NewSegment`"]
pub type Sealed = NewSegment;
/// Former name of [`EventKind`].
#[deprecated = "renamed to `EventKind`"]
pub type What = EventKind;
/// Former name of [`SegmentRef`].
#[deprecated = "renamed to `SegmentRef`"]
pub type Locator = SegmentRef;
/// Former name of [`DirectoryDiff`].
#[deprecated = "renamed to `DirectoryDiff`"]
pub type Cut = DirectoryDiff;
/// Former name of [`DirectoryScanError`].
#[deprecated = "renamed to `DirectoryScanError`"]
pub type CutError = DirectoryScanError;
/// Former name of [`CaptureMode`].
#[deprecated = "renamed to `CaptureMode`"]
pub type How = CaptureMode;
/// Former name of [`HostCheck`].
#[deprecated = "renamed to `HostCheck`"]
pub type Check = HostCheck;
/// Former name of [`CheckStatus`].
#[deprecated = "renamed to `CheckStatus`"]
pub type Standing = CheckStatus;
/// Former name of [`FileFailure`].
#[deprecated = "renamed to `FileFailure`"]
pub type Lost = FileFailure;

forward_to_admin! {
    Engine:
    fn trash_status() -> Reply<TrashStatus>;
    fn empty_trash(shard: Option<ShardId>) -> Reply<TrashStatus, TrashError>;
    fn restore_trashed(id: ShardId, selection: &TrashSelection) -> Result<TrashRestored, TrashError>;
}

forward_to_admin! {
    Engine:
    async fn invite(request: &str) -> Result<String, JoinRefused>;
}

forward_to_admin! {
    Shard:
    fn checkpoint(hooks: Arc<dyn ActiveFiles>, lease: impl Into<Nanos>, options: ChangeOptions)
        -> Checkpointing;
}
