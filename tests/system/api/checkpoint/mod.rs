//! Tests checkpoints of engines with mutable files: the replicas have the state that the engine had during its
//! freeze.

mod consistent;
mod ends;
mod engine;
mod files;
mod killed;
mod refused;
