//! Tests of `ringway bucket`, and of the trash and the backups of buckets.
//!
//! `calls` has what the tests share. `commands` tests each command on one node, and `trash` the command of that name.
//! `together` tries restores with other features and with failures. `checker` compares them with a recorded history.
//! `in_place` shows that they move no bytes, `horizon` tries the edges of the past, and `clocks` jumps of the time.
//! `fallen_clock` restores a time that occurs twice. `versions` runs the other commands beside kept versions.

pub mod calls;
#[cfg(feature = "all-tests")]
mod checker;
#[cfg(feature = "all-tests")]
mod clocks;
mod commands;
mod consent;
#[cfg(feature = "all-tests")]
mod fallen_clock;
mod forget;
#[cfg(feature = "all-tests")]
mod horizon;
#[cfg(feature = "all-tests")]
mod in_place;
mod resumed;
mod times;
#[cfg(feature = "all-tests")]
mod together;
#[cfg(feature = "all-tests")]
mod trash;
#[cfg(feature = "all-tests")]
mod versions;
