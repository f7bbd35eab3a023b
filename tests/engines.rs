//! Tests replicas with the tools of the engines that wrote their files. What a machine lacks is named, and its test is
//! skipped.

mod binary;
mod cargo;
#[path = "engines/parquet.rs"]
mod parquet;
#[path = "engines/rocksdb.rs"]
mod rocksdb;
