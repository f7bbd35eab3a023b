//! Calls for the directory and the own data of an engine.

pub(crate) mod adapter;
mod former;
pub(crate) mod replica_data;
