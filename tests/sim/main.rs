//! Tests that are decided by a seed: first those of the simulator itself, then those of the product, layer by layer.

#![cfg_attr(not(feature = "all-tests"), allow(unused, reason = "the other tests use these items"))]

#[path = "../support/calls.rs"]
mod calls;
mod self_test;
mod simulator;

mod crash;
mod format;
mod fuzz;
mod hot_paths;
mod nodes;
mod raft;
mod transfer;
mod transport;
