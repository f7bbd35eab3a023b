//! Embedding API: the builder, guests, logs, checkpoints, and the operations of the command line.

pub(crate) mod builder;
pub(crate) mod checkpoint;
pub(crate) mod commands;
pub(crate) mod guest;
pub(crate) mod hooks;
pub(crate) mod legacy;
pub(crate) mod log;
pub(crate) mod token;
