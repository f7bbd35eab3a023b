//! Former names of this module's operations.

use crate::admin::members::JoinRefused;
use crate::admin::trash::{TrashError, TrashRestored, TrashSelection};
use crate::handles::legacy::forwarded::forward_to_admin;
use crate::status::TrashStatus;
use crate::{Engine, Reply, ShardId};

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
