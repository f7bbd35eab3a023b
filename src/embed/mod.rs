//! Embedding API: the builder, guests, journals, logs, checkpoints, the calls for an engine's directory and its own
//! data, and the operations of the command line.

pub(crate) mod builder;
pub(crate) mod checkpoint;
pub(crate) mod commands;
#[cfg(feature = "pull")]
pub(crate) mod copy;
pub(crate) mod directory;
pub(crate) mod guest;
pub(crate) mod hooks;
pub(crate) mod journal;
pub(crate) mod log;
pub(crate) mod replica_data;
pub(crate) mod token;
