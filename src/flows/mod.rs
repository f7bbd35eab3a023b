//! Longer jobs that move whole directories. They run on threads of their own.
//!
//! | module | job |
//! |---|---|
//! | `directory` | reads plain directories for the other jobs |
//! | `cut_format` | reads and writes the stored form of cuts |
//! | `pull` | copies a directory between two hosts, without a cluster |
//! | `cuts` | replicates the directory of an engine that knows nothing of Ringway (D41) |
//! | `backup` | makes backups as plain files, and restores them (D35) |
//! | `restore` | brings objects back, from a backup, from the trash or from the past of a bucket (D46) |
//! | `undelete` | lists the trashes of the members, and restores from them (D34) |
//! | `migrate` | has what these jobs need only for the stored data and the commands of earlier releases |

#[cfg(feature = "backup")]
pub(crate) mod backup;
pub(crate) mod cut_format;
#[cfg(feature = "server")]
pub(crate) mod cuts;
pub(crate) mod directory;
pub(crate) mod migrate;
#[cfg(feature = "pull")]
pub(crate) mod pull;
pub(crate) mod restore;
pub(crate) mod undelete;
