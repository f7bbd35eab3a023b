//! Checks of a host for `ringway doctor`: tries what the host can do for a node, and names the changes that would help.

mod check;
mod disk;
mod host;
mod network;

pub(crate) use check::examine;
pub use check::{CheckStatus, DoctorError, HostCheck};
