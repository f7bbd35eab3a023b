//! Released calls that the program `ringway` does not use. They keep working, and get no new features.
//!
//! - `adapter` scans an engine's directory. The program does that in `daemon::watch` and `cuts`.
//! - `replica_data` synchronises data that an engine keeps beside its segments.
//! - `commands` has the earlier forms of `serve`, `pull` and `recover`, and `former` the earlier names of types.
//!
//! Such methods of the handles are in `handles::legacy`, beside their types.

pub(super) mod adapter;
pub(super) mod commands;
pub(super) mod former;
pub(super) mod replica_data;
