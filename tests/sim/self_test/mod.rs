//! Tests of the simulator itself, and of its checkers.

mod check;
mod conformance;
mod disk;
mod net;
mod world;
