//! Calls for the directory and the own data of an engine.

pub(crate) mod adapter;
pub(crate) mod replica_data;
