//! Node from a configuration file: admin endpoint, metrics and automatic registration of files.
//!
//! - `node` starts and stops all other parts. `access` reads its secrets, certificates and keys.
//! - `config` reads the configuration file, and `host` opens the node on the configured executor.
//! - `admin` answers the requests that `http` receives. `metrics` writes the status for Prometheus.
//! - `overview` gathers and judges the whole cluster, and `page` shows that in a browser.
//! - `watch` registers the files of a directory, and `cuts` replicates an engine's directory. `presets` has the
//!   patterns of the known engines.
//! - `serving` tells load balancers whether clients should come.
//! - `buckets` lists, makes and restores buckets for an operator, and lets their objects expire.
//! - `keys` adds and removes the access keys of the cluster, and compares those of the nodes' files.
//! - `names` follows members whose address changes.
//! - `root_disk` notices that the disk of the data root is not mounted, and `open_files` that descriptors are few.

pub mod access;
mod address;
pub(crate) mod admin;
pub mod buckets;
pub mod clock;
mod config;
pub mod cuts;
pub mod home;
pub(crate) mod host;
mod http;
pub mod keys;
mod metrics;
mod names;
pub(crate) mod node;
pub mod open_files;
pub mod overview;
mod page;
mod passing;
pub mod presets;
pub(crate) mod recent;
#[cfg(test)]
mod reference_tests;
pub mod root_disk;
#[cfg(feature = "sim")]
pub mod sample;
pub mod serving;
#[cfg(test)]
mod side_by_side_tests;
pub mod units;
pub mod watch;

pub use address::{Address, AddressError, local_address};
pub use admin::access::{EndedBody, time_proof};
pub use admin::backups::BackupBody;
pub use admin::change::{ChangeBody, ChangeReport, FileFacts};
pub use admin::content::{ChunksBody, ChunksReport, ContentBody};
pub use admin::duties::{CompactBody, DutyBody, InviteBody, InviteReport};
pub use admin::health::{
    RestoreBody, RestoreReport, ScrubBody, SegmentRow, SegmentRows, SyncBody, SyncReport,
};
pub use admin::members::{
    CopiesBody, LevelBody, LevelReport, MemberBody, MemberRole, RemovalReport, TransferBody,
};
pub use admin::placement::{PinBody, PlacementBody};
pub use admin::recovery::RecoveryBody;
pub use admin::routes;
pub use admin::segments::SegmentsQuery;
pub use admin::status::{MembersReport, StatusReport};
pub use admin::tails::{TailBody, TailHead, TailPathBody, TailRestoreBody, TailRestoreReport};
pub use admin::trash::{TrashContentBody, TrashEmptied, TrashEmptyBody, TrashListBody, TrashRestoreBody};
pub use admin::views::{ViewBody, ViewPage, ViewRow};
pub use config::changeable::TlsFiles;
pub use config::file::{Cores, FileError, NodeFile, Registering};
pub use config::load::{Loaded, load, load_installed};
pub use config::s3::{S3Part, local_s3_url};
pub use http::{Document, Empty, ErrorBody, Refusal};
pub use node::{choose_host, wait_for_config};
