//! Tests that are decided by a seed: first those of the simulator itself, then those of the product, layer by layer.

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
