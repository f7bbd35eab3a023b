//! Node as a process: configuration file, admin endpoint, metrics and automatic registration of files.
//!
//! - `file` reads the configuration file, and `host` opens the node on the configured executor.
//! - `admin` answers HTTP requests, with the server in `http` and the connection table in `connection_table`.
//! - `admin_access` checks tokens, and `stream` encrypts the endpoint's connections.
//! - `file_access` has the keys that a running node takes up again.
//! - `file_unused` finds keys without effect, and `units` reads sizes and times.
//! - `content` serves the content of segments to tools.
//! - `duties` changes duties and leases, and registers compactions.
//! - `health` scrubs and repairs segments.
//! - `metrics` and `families` write the status for Prometheus.
//! - `overview` gathers and judges the whole cluster, and `page` shows that in a browser.
//! - `placement` shows which nodes hold each shard, and changes the rules and the pins.
//! - `trash` lists, restores and empties the trash.
//! - `names` follows members whose address changes, and `watch` registers the files of a directory.

mod address;
mod admin;
mod admin_access;
mod change;
mod connection_table;
mod content;
mod copies;
pub(crate) mod cuts;
mod duties;
pub(crate) mod elsewhere;
mod families;
mod file;
mod file_access;
mod file_cuts;
mod file_health;
mod file_members;
mod file_owner;
mod file_trash;
mod file_unused;
mod health;
pub(crate) mod home;
mod host;
mod http;
mod labelled;
mod metrics;
pub(crate) mod names;
pub(crate) mod overview;
mod page;
mod placement;
pub(crate) mod recent;
mod recovery;
#[cfg(test)]
mod reference_tests;
#[cfg(test)]
mod sample;
mod stream;
mod tails;
pub(crate) mod text;
mod trash;
pub(crate) mod units;
mod views;
pub(crate) mod watch;

pub(crate) use address::{Address, AddressError};
pub(crate) use admin::{
    Admin, ErrorBody, LevelBody, LevelReport, MemberBody, MemberRole, MembersReport, StatusReport, SyncBody,
    SyncReport, TransferBody,
};
pub(crate) use admin_access::{AdminAccess, AdminRules, ReloadReport};
pub(crate) use change::{ChangeBody, ChangeReport, FileFacts};
pub(crate) use content::{ChunksBody, ChunksReport, ContentBody};
pub(crate) use copies::{CopiesBody, RemovalReport};
pub(crate) use duties::{CompactBody, DutyBody, InviteBody, InviteReport};
pub(crate) use file::{Cores, DigestPart, FileError, Loaded, NodeFile, Raft, Registering, Transfer, load};
pub(crate) use file_access::{Changeable, Connections, TlsFiles, Values};
pub(crate) use file_health::HealthPart;
pub(crate) use file_trash::TrashPart;
pub(crate) use health::{RestoreBody, RestoreReport, ScrubBody, SegmentRow, SegmentRows};
pub(crate) use host::{Executors, Host};
pub(crate) use placement::{PinBody, PlacementBody};
pub(crate) use recovery::RecoveryBody;
pub(crate) use tails::{TailBody, TailHead, TailPathBody, TailRestoreBody, TailRestoreReport};
pub(crate) use trash::{TrashContentBody, TrashEmptyBody, TrashListBody, TrashRestoreBody};
pub(crate) use views::{ViewBody, ViewPage, ViewRow};
