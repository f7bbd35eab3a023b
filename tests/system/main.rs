//! Tests of the whole product on the real kernel: the program from outside, and the library from an embedder's side.
//!
//! If the machine lacks a feature, its test is skipped, and a line names the feature: `skipped: …`.
//!
//! All tests share this process and may run beside each other on a busy machine. So they wait for conditions
//! (`support::wait`), assert no upper bound on a time, and take their ports from `support::ports`.

#![cfg_attr(not(feature = "all-tests"), allow(unused, reason = "the other tests use these items"))]

// Small disks, clusters in this process, and clusters of processes.
#[path = "../support/calls.rs"]
mod calls;
mod disk;
mod nodes;
mod processes;

mod access;
mod api;
mod bad_input;
mod capi;
mod cluster;
mod doctor;
mod examples;
mod guides;
mod journal;
mod log;
mod parquet;
mod pull;
mod reference;
mod released;
mod s3;
mod server;
mod service;
mod shared_flushes;
mod tail;
mod tree;
