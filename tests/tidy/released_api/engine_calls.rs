//! Functions and methods of `ringway::engine` at level 1.

use std::fs::{File, Metadata};
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, SystemTime};

use ringway::config::{CoreConfig, NodeConfig, Rates};
use ringway::engine::*;
use ringway::ids::{ClusterId, Digest, GroupId, LogIndex, Nanos, NodeId, ShardId};

calls! {
    Sent::zero_copy: fn(u64, bool) -> Sent;
    Sent::plus: fn(Sent, Sent) -> Sent;
    DirectoryAdapter::root: fn(&DirectoryAdapter) -> &Path;
    DirectoryAdapter::cut: fn(&DirectoryAdapter) -> Result<Cut, CutError>;
    DirectoryAdapter::committed: fn(&mut DirectoryAdapter, Cut);
    Builder::config: fn(Builder, NodeConfig) -> Builder;
    Builder::cluster: fn(Builder, ClusterId) -> Builder;
    Builder::node: fn(Builder, NodeId, SocketAddr) -> Builder;
    Builder::member: fn(Builder, NodeId, SocketAddr) -> Builder;
    Builder::root: fn(Builder, PathBuf) -> Builder;
    Builder::root: fn(Builder, &'static str) -> Builder;
    Builder::shards: fn(Builder, u32) -> Builder;
    Builder::segments: fn(Builder, ShardId, PathBuf) -> Builder;
    Builder::segments: fn(Builder, ShardId, &'static str) -> Builder;
    Builder::cores: fn(Builder, CoreConfig) -> Builder;
    Builder::rates: fn(Builder, Rates) -> Builder;
    Builder::secret: fn(Builder, &str) -> Builder;
    Builder::previous_secret: fn(Builder, &str) -> Builder;
    Builder::open: fn(Builder) -> Result<Engine, OpenError>;
    Builder::open_guest: fn(Builder) -> Result<GuestNode, OpenError>;
    Ask::durable: fn(Durability) -> Ask;
    Ask::within: fn(Ask, Nanos) -> Ask;
    Ask::within: fn(Ask, Duration) -> Ask;
    Change::register: fn(String) -> Change;
    Change::register: fn(&'static str) -> Change;
    Change::update: fn(String) -> Change;
    Change::update: fn(&'static str) -> Change;
    Change::delete: fn(String, String) -> Change;
    Change::delete: fn(&'static str, &'static str) -> Change;
    Change::path: fn(&Change) -> &str;
    ChangeError::is_retryable: fn(&ChangeError) -> bool;
    Sealed::at: fn(String) -> Sealed;
    Sealed::at: fn(&'static str) -> Sealed;
    ActiveFile::new: fn(PathBuf, String, How) -> ActiveFile;
    ActiveFile::new: fn(&'static str, &'static str, How) -> ActiveFile;
    CheckpointError::is_retryable: fn(&CheckpointError) -> bool;
    Checkpointing::wait: fn(Checkpointing) -> Result<Checkpointed, CheckpointError>;
    flat_digest: fn(&Path) -> io::Result<(Digest, u64)>;
    tree_digest: fn(&Path) -> io::Result<(Digest, u64)>;
    GuestCore::slice: fn(GuestCore, Duration) -> GuestCore;
    GuestCore::index: fn(&GuestCore) -> u16;
    Engine::builder: fn() -> Builder;
    Engine::config: fn(&Engine) -> &NodeConfig;
    Engine::address: fn(&Engine) -> SocketAddr;
    Engine::shard: fn(&Engine, ShardId) -> Result<Shard, NoSuchShard>;
    Engine::status: fn(&Engine) -> Reply<NodeStatus>;
    Engine::members: fn(&Engine) -> Reply<Vec<MemberStatus>>;
    Engine::bootstrap: fn(&Engine) -> Reply<(), BootstrapError>;
    Engine::add_member: fn(&Engine, NodeId, SocketAddr, MemberRole, Nanos) -> Reply<(), MemberError>;
    Engine::add_member: fn(&Engine, NodeId, SocketAddr, MemberRole, Duration) -> Reply<(), MemberError>;
    Engine::set_member_role: fn(&Engine, NodeId, MemberRole, Nanos) -> Reply<(), MemberError>;
    Engine::set_member_role: fn(&Engine, NodeId, MemberRole, Duration) -> Reply<(), MemberError>;
    Engine::remove_member: fn(&Engine, NodeId, Nanos) -> Reply<(), MemberError>;
    Engine::remove_member: fn(&Engine, NodeId, Duration) -> Reply<(), MemberError>;
    Engine::transfer_leader: fn(&Engine, GroupId, NodeId) -> Reply<(), TransferLeaderError>;
    Engine::set_rates: fn(&Engine, Rates) -> Reply<(), RatesError>;
    Engine::shut_down: fn(Engine);
    Shard::checkpoint: fn(&Shard, Arc<dyn ActiveFiles>, Nanos, Ask) -> Checkpointing;
    Shard::checkpoint: fn(&Shard, Arc<dyn ActiveFiles>, Duration, Ask) -> Checkpointing;
    Shard::id: fn(&Shard) -> ShardId;
    Shard::directory: fn(&Shard) -> &Path;
    Shard::register: fn(&Shard, Sealed, Ask) -> Reply<Committed, ChangeError>;
    Shard::update: fn(&Shard, Sealed, Ask) -> Reply<Committed, ChangeError>;
    Shard::delete: fn(&Shard, String, String, Ask) -> Reply<Committed, ChangeError>;
    Shard::delete: fn(&Shard, &'static str, &'static str, Ask) -> Reply<Committed, ChangeError>;
    Shard::batch: fn(&Shard, Vec<Change>, Ask) -> Reply<Committed, ChangeError>;
    Shard::wait_installed: fn(&Shard, LogIndex, Nanos) -> Reply<LogIndex, WaitError>;
    Shard::wait_installed: fn(&Shard, LogIndex, Duration) -> Reply<LogIndex, WaitError>;
    Shard::sync: fn(&Shard, Nanos) -> Reply<Synced, SyncError>;
    Shard::sync: fn(&Shard, Duration) -> Reply<Synced, SyncError>;
    Shard::sync_member: fn(&Shard, NodeId, Nanos) -> Reply<LogIndex, SyncError>;
    Shard::sync_member: fn(&Shard, NodeId, Duration) -> Reply<LogIndex, SyncError>;
    Shard::segments: fn(&Shard, Option<String>, usize) -> Reply<SegmentPage>;
    Shard::events_now: fn(&Shard) -> Reply<EventCursor>;
    Shard::events: fn(&Shard, EventCursor) -> Reply<Vec<Event>, EventsError>;
    Shard::enqueue: fn(&Shard, Change) -> Reply<Ticket, EnqueueError>;
    Shard::enqueue_waiting: fn(&Shard, Change, Nanos) -> Reply<Ticket, EnqueueError>;
    Shard::enqueue_waiting: fn(&Shard, Change, Duration) -> Reply<Ticket, EnqueueError>;
    Shard::registrar: fn(&Shard) -> Reply<RegistrarStatus>;
    Shard::refused: fn(&Shard, Ticket) -> Reply<Vec<RefusedChange>>;
    Shard::drain: fn(&Shard, Nanos) -> Reply<u64>;
    Shard::drain: fn(&Shard, Duration) -> Reply<u64>;
    IdentityError::is_disk_full: fn(&IdentityError) -> bool;
    MemberError::is_retryable: fn(&MemberError) -> bool;
    last_applied_on_disk: fn(&NodeConfig, ShardId) -> Result<OnDisk, OnDiskError>;
    EnqueueError::is_retryable: fn(&EnqueueError) -> bool;
    adopt: fn(NodeConfig) -> Result<Adopted, AdoptError>;
    doctor: fn(&Path) -> Result<Vec<Check>, DoctorError>;
    rejoin: fn(NodeConfig, Vec<GroupId>) -> Result<Rejoining, RejoinError>;
    RootError::is_disk_full: fn(&RootError) -> bool;
    admin_token: fn(&str) -> Result<String, OpenError>;
    same_token: fn(&str, &str) -> bool;
    Facts::of: fn(&Metadata) -> Facts;
    Facts::modified_at: fn(&Facts) -> SystemTime;
    Found::open: fn(&Found, &Path) -> io::Result<Option<File>>;
    Found::is: fn(&Found, &Metadata) -> bool;
    walk: fn(&Path) -> io::Result<Walk>;
    is_root: fn(&Path) -> bool;
    shards_of: fn(&Path) -> io::Result<u32>;

    // These functions take any closure.
    Builder::sources: fn(Builder, fn(NodeId, &str) -> Vec<NodeId>) -> Builder;
    pull: fn(PullOptions, &str, &AtomicBool, fn(PullProgress)) -> Result<PullReport, PullError>;
    serve: fn(
        &ServeOptions, &str, &AtomicBool, &(dyn Fn(DigestProgress) + Sync), fn(SocketAddr)
    ) -> Result<(), ServeError>;
    verify_segments: fn(&Path, fn(u64)) -> io::Result<Verified>;
}

// A function that returns an `impl Trait` or is asynchronous has no signature that a program could write.
const _: fn(&Engine) -> Vec<Shard> = |engine| engine.shards().collect();
const _: fn(&Engine, Duration) -> AllSynced = |engine, timeout| run(engine.sync_all(timeout));
const _: fn(&Shard, Locator) -> Result<PinnedSegment, LocateError> =
    |shard, which| run(shard.pin_segment(which));
const _: fn(&Shard, Locator) -> Result<Segment, LocateError> = |shard, which| run(shard.open_segment(which));
const _: fn(&Shard, SealRule) -> Result<DirectoryAdapter, NoAnswer> =
    |shard, rule| run(DirectoryAdapter::of(shard, rule));
const _: fn(PathBuf, SealRule, Vec<String>) -> DirectoryAdapter = DirectoryAdapter::new;
const _: fn(&mut DirectoryAdapter, &Shard, Ask) -> Result<Option<Committed>, CommitError> =
    |adapter, shard, ask| block_on(adapter.commit(shard, ask));
const _: fn(Reply<u64>) -> Result<u64, NoAnswer> = Reply::wait;
const _: fn(Reply<(), BootstrapError>) -> Result<(), BootstrapError> = run;
const _: fn(Checkpointing) -> Result<Checkpointed, CheckpointError> = run;
#[cfg(feature = "tokio-uring")]
const _: fn(GuestCore) -> Result<(), GuestError> = |core| block_on(core.run_on_tokio_uring());
#[cfg(feature = "glommio")]
const _: fn(GuestCore) -> Result<(), GuestError> = |core| block_on(core.run_on_glommio());

/// Runs a future that has to be `Send`, because programs give it to tasks of any runtime.
fn run<F: Future + Send>(future: F) -> F::Output {
    block_on(future)
}
