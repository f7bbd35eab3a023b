//! Tests of the whole product on the real kernel: the program from outside, and the library from an embedder's side.
//!
//! If the machine lacks a feature, its test is skipped, and a line names the feature: `skipped: …`.

// Clusters of processes, clusters in this process, and small disks.
mod bench;
mod disk;
mod nodes;

mod access;
mod api;
mod bad_input;
mod capi;
mod cluster;
mod doctor;
mod examples;
mod parquet;
mod pull;
mod reference;
mod released;
mod tail;
mod tree;
