//! Tests of the endpoint for S3, on real processes. `store` starts them, and `support::s3` signs the requests.

mod abandoned;
mod access;
#[cfg(feature = "all-tests")]
mod all_lost;
mod buckets;
mod certificates;
mod completions;
mod elsewhere;
#[cfg(feature = "all-tests")]
mod file_systems;
#[cfg(feature = "all-tests")]
mod full_disks;
mod habits;
mod key_files;
mod limits;
mod objects;
mod operations;
mod plain_files;
mod races;
mod ranges;
mod reach;
mod readiness;
mod repeats;
#[cfg(feature = "all-tests")]
mod restores;
mod settings;
mod stops;
pub mod store;
mod teams;
mod uploads;

#[cfg(feature = "all-tests")]
pub use buckets::calls::moment;
