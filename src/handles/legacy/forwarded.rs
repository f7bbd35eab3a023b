//! Operations under their former names, as methods of `Engine` and `Shard`. A new operation needs no line here.

use crate::base::config::{ConnectionTimeouts, Rates};
use crate::base::ids::{ClusterId, GroupId, LogIndex, Nanos, NodeId, ShardId};
use crate::handles::engine::Engine;
use crate::handles::router::RouteError;
use crate::handles::shard::Shard;
use crate::handles::view::View;
use crate::shard::types::absence::MissingFiles;
use crate::shard::types::access::{Access, AccessStatus};
use crate::shard::types::change::Change;
use crate::shard::types::copies::{CopyReport, RemovalOptions};
use crate::shard::types::duties::{ClusterReport, DutyError, EngineRequest, PlanChange};
use crate::shard::types::error::{
    BootstrapError, EventsError, LocateError, RatesError, TransferLeaderError, ViewError,
};
use crate::shard::types::event::{Event, EventCursor};
use crate::shard::types::health::{ScrubReport, ShardHealth};
use crate::shard::types::lookup::SegmentRef;
use crate::shard::types::members::{ClusterLevel, HeardStatus, LevelError, MemberError, MemberRole};
use crate::shard::types::placement::{PlacementChange, PlacementReport};
use crate::shard::types::presence::ShardError;
use crate::shard::types::recovery::{ShardRecovery, ShardRecoveryError, ShardRecoveryOptions};
use crate::shard::types::registrar::{EnqueueError, RefusedChange, RegistrarStatus, Ticket};
use crate::shard::types::reply::{NoAnswer, Reply};
use crate::shard::types::status::MemberStatus;
use crate::shard::types::sync::{AllSynced, SyncError, Synced};
use crate::shard::types::tail::{ShardTails, TailError};
use crate::state::cluster::{LeaseKind, LeaseRule};
use crate::state::growing_rules::TailPlace;
use crate::store::blocking::segment_chunks::SegmentChunks;

/// Gives a handle undocumented methods that call those of its `admin()`.
macro_rules! forward_to_admin {
    ($handle:ty: $(fn $name:ident($($argument:ident: $type:ty),*) $(-> $output:ty)?;)+) => {
        impl $handle {$(
            #[doc(hidden)]
            #[deprecated = "admin"]
            pub fn $name(&self, $($argument: $type),*) $(-> $output)? {
                self.admin().$name($($argument),*)
            }
        )+}
    };
    ($handle:ty: $(async fn $name:ident($($argument:ident: $type:ty),*) -> $output:ty;)+) => {
        impl $handle {$(
            #[doc(hidden)]
            #[deprecated = "admin"]
            pub async fn $name(&self, $($argument: $type),*) -> $output {
                self.admin().$name($($argument),*).await
            }
        )+}
    };
}
pub(crate) use forward_to_admin;

forward_to_admin! {
    Engine:
    fn cluster() -> Reply<ClusterReport>;
    fn check_member(member: NodeId, timeout: impl Into<Nanos>) -> Reply<bool>;
    fn plan_member(member: NodeId, change: PlanChange, timeout: impl Into<Nanos>) -> Reply<(), DutyError>;
    fn set_lease(lease: LeaseKind, rule: LeaseRule, timeout: impl Into<Nanos>) -> Reply<(), DutyError>;
    fn hand_lease_over(lease: LeaseKind, to: Option<NodeId>, timeout: impl Into<Nanos>)
        -> Reply<(), DutyError>;
    fn set_shard_lease(shard: ShardId, lease: LeaseKind, rule: LeaseRule, timeout: impl Into<Nanos>)
        -> Reply<(), DutyError>;
    fn hand_shard_lease_over(shard: ShardId, lease: LeaseKind, to: Option<NodeId>, timeout: impl Into<Nanos>)
        -> Reply<(), DutyError>;
    fn read_at(member: NodeId, request: Vec<u8>, timeout: impl Into<Nanos>) -> Reply<Vec<u8>, RouteError>;
    fn next_read() -> Reply<EngineRequest>;
    fn file_owner(shard: ShardId) -> (Option<u32>, Option<u32>);
    fn members() -> Reply<Vec<MemberStatus>>;
    fn heard() -> Reply<Vec<HeardStatus>>;
    fn suggest_address(member: NodeId, address: std::net::SocketAddr);
    fn founding() -> Reply<Option<ClusterId>>;
    fn level() -> Reply<ClusterLevel>;
    fn raise_level(timeout: impl Into<Nanos>) -> Reply<u32, LevelError>;
    fn bootstrap_within(timeout: impl Into<Nanos>) -> Reply<(), BootstrapError>;
    fn add_member(node: NodeId, address: std::net::SocketAddr, role: MemberRole, timeout: impl Into<Nanos>)
        -> Reply<(), MemberError>;
    fn set_member_role(node: NodeId, role: MemberRole, timeout: impl Into<Nanos>) -> Reply<(), MemberError>;
    fn remove_member(node: NodeId, timeout: impl Into<Nanos>) -> Reply<(), MemberError>;
    fn transfer_leader(group: GroupId, to: NodeId) -> Reply<(), TransferLeaderError>;
    fn set_rates(rates: Rates) -> Reply<(), RatesError>;
    fn placement() -> Reply<PlacementReport>;
    fn try_placement(change: PlacementChange) -> Reply<PlacementReport>;
    fn set_placement(change: PlacementChange, timeout: impl Into<Nanos>) -> Reply<(), DutyError>;
    fn pin_shard(shard: ShardId, node: NodeId, timeout: impl Into<Nanos>) -> Reply<(), DutyError>;
    fn unpin_shard(shard: ShardId, node: NodeId, timeout: impl Into<Nanos>) -> Reply<(), DutyError>;
    fn remove_member_with(node: NodeId, options: RemovalOptions, timeout: impl Into<Nanos>)
        -> Reply<CopyReport, MemberError>;
    fn wait_for_copies(timeout: impl Into<Nanos>) -> Reply<CopyReport, MemberError>;
    fn recover_shard(shard: ShardId, options: ShardRecoveryOptions, timeout: impl Into<Nanos>)
        -> Reply<ShardRecovery, ShardRecoveryError>;
}

forward_to_admin! {
    Engine:
    async fn set_access(access: Access) -> Result<(), NoAnswer>;
    async fn set_connection_timeouts(timeouts: ConnectionTimeouts) -> Result<(), NoAnswer>;
    async fn access_status() -> Result<AccessStatus, NoAnswer>;
    async fn sync_all(timeout: impl Into<Nanos>) -> AllSynced;
    async fn warnings() -> Result<Vec<String>, NoAnswer>;
}

forward_to_admin! {
    Shard:
    fn compactor() -> Option<u64>;
    fn health() -> Reply<ShardHealth>;
    fn scrub_paths(paths: impl IntoIterator<Item = String>, timeout: impl Into<Nanos>)
        -> Reply<ScrubReport, LocateError>;
    fn restore_file(path: impl Into<String>) -> Reply<bool, LocateError>;
    fn restore_missing_files(paths: Vec<String>, timeout: impl Into<Nanos>)
        -> Reply<MissingFiles, LocateError>;
    fn enqueue_waiting(change: Change, within: impl Into<Nanos>) -> Reply<Ticket, EnqueueError>;
    fn registrar() -> Reply<RegistrarStatus>;
    fn refused(after: Ticket) -> Reply<Vec<RefusedChange>>;
    fn drain(within: impl Into<Nanos>) -> Reply<u64>;
    fn generation() -> LogIndex;
    fn check_open() -> Reply<(), ShardError>;
    fn sync(timeout: impl Into<Nanos>) -> Reply<Synced, SyncError>;
    fn sync_member(node: NodeId, timeout: impl Into<Nanos>) -> Reply<LogIndex, SyncError>;
    fn events_within(after: EventCursor, within: Nanos) -> Reply<Vec<Event>, EventsError>;
    fn chunks(which: impl Into<SegmentRef>) -> Reply<SegmentChunks, LocateError>;
    fn remove_tail(path: impl Into<String>, timeout: impl Into<Nanos>) -> Reply<bool, TailError>;
    fn growing_files(timeout: impl Into<Nanos>) -> Reply<Vec<String>, TailError>;
    fn catch_up_tail(path: impl Into<String>, timeout: impl Into<Nanos>) -> Reply<TailPlace, TailError>;
    fn accept_tail_loss(path: impl Into<String>) -> Reply<bool>;
    fn tails() -> Reply<ShardTails>;
    fn partial_view_from(index: LogIndex, timeout: impl Into<Nanos>) -> Reply<View, ViewError>;
    fn current_partial_view(timeout: impl Into<Nanos>) -> Reply<View, ViewError>;
}
