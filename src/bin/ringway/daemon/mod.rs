//! Node as a process: configuration file, admin endpoint, metrics and automatic registration of files.
//!
//! - `config` reads the configuration file, and `host` opens the node on the configured executor.
//! - `admin` answers the requests that `http` receives. `metrics` writes the status for Prometheus.
//! - `overview` gathers and judges the whole cluster, and `page` shows that in a browser.
//! - `watch` registers the files of a directory, and `cuts` replicates an engine's directory. `presets` has the
//!   patterns of the known engines.
//! - `serving` tells load balancers whether clients should come.
//! - `buckets` lists, makes and restores buckets for an operator, and lets their objects expire.
//! - `keys` adds and removes the access keys of the cluster, and compares those of the nodes' files.
//! - `names` follows members whose address changes.
//! - `root_disk` notices that the disk of the data root is not mounted.

mod address;
mod admin;
pub(crate) mod buckets;
pub(crate) mod clock;
mod config;
pub(crate) mod cuts;
pub(crate) mod home;
mod host;
mod http;
pub(crate) mod keys;
mod metrics;
pub(crate) mod names;
pub(crate) mod overview;
mod page;
mod passing;
pub(crate) mod presets;
pub(crate) mod recent;
#[cfg(test)]
mod reference_tests;
pub(crate) mod root_disk;
#[cfg(test)]
pub(crate) mod sample;
pub(crate) mod serving;
pub(crate) mod text;
pub(crate) mod units;
pub(crate) mod watch;

pub(crate) use address::{Address, AddressError, local_address};
pub(crate) use admin::access::{AdminAccess, AdminRules, EndedBody, ReloadReport, time_proof};
pub(crate) use admin::change::{ChangeBody, ChangeReport, FileFacts};
pub(crate) use admin::content::{ChunksBody, ChunksReport, ContentBody};
pub(crate) use admin::duties::{CompactBody, DutyBody, InviteBody, InviteReport};
pub(crate) use admin::elsewhere;
pub(crate) use admin::health::{
    RestoreBody, RestoreReport, ScrubBody, SegmentRow, SegmentRows, SyncBody, SyncReport,
};
pub(crate) use admin::members::{
    CopiesBody, LevelBody, LevelReport, MemberBody, MemberRole, RemovalReport, TransferBody,
};
pub(crate) use admin::placement::{PinBody, PlacementBody};
pub(crate) use admin::recovery::RecoveryBody;
pub(crate) use admin::routes::Admin;
pub(crate) use admin::status::{MembersReport, StatusReport};
pub(crate) use admin::tails::{TailBody, TailHead, TailPathBody, TailRestoreBody, TailRestoreReport};
pub(crate) use admin::trash::{TrashContentBody, TrashEmptyBody, TrashListBody, TrashRestoreBody};
pub(crate) use admin::views::{ViewBody, ViewPage, ViewRow};
pub(crate) use config::changeable::{Changeable, TlsFiles, Values};
pub(crate) use config::file::{Cores, FileError, NodeFile, Registering};
pub(crate) use config::load::{Loaded, load, load_installed};
pub(crate) use config::s3::{S3Part, local_s3_url, plain_s3_url};
pub(crate) use host::{Executors, Host};
pub(crate) use http::{Document, ErrorBody};
