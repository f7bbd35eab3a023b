//! Cores as guests on the threads of other executors. `drive.rs` runs such a core in slices of time. Each other file
//! says how one executor waits for the core's signal. See kernel-notes/guest-runtimes.md.

mod drive;
#[cfg(feature = "glommio")]
mod glommio;
#[cfg(feature = "tokio-uring")]
mod tokio;

#[cfg(feature = "glommio")]
pub use self::glommio::Glommio;
#[cfg(feature = "tokio-uring")]
pub use self::tokio::Tokio;
pub use drive::{Guest, Hosting, runs_core};
