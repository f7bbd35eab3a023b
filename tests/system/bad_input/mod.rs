//! Tests bad input through the binary. Each case ends with a clear message and its exit code, and loses nothing.
//! `cluster::bad_input` and `pull` test other refusals at a start, and `tests/sim/transport` those on the wire.
//!
//! If the machine lacks a feature, its test is skipped, and a line names the feature: `skipped: …`.

mod asking;
mod changing;
mod damage;
mod full_disk;
mod full_folder;
mod hostile;
mod hosts;
mod interrupted;
mod joining;
mod rejoin;
mod silent;
mod tools;
mod values;
