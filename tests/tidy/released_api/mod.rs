//! Public API of level 1 (commit a1a352f). A program that was written for it compiles as long as this test compiles.
//!
//! The tables name every public item of `ringway::{config, engine, ids, limits, stats}` with its fields, variants,
//! traits and signature. `program.rs` uses the items as their documentation showed. This test is never changed to suit
//! a new build: an item that gets a better name keeps its old one as an alias.
//!
//! The following items are left out, because no program can depend on them:
//! - two types without a public path, `Errno` and `GroupRole`; the tables have their fields as `_`
//! - items that are hidden in the documentation: the archived forms of the ids
//! - the traits `UnwindSafe` and `RefUnwindSafe`, and the values of constants
//! - `From` for the crate's own counters, which only the crate can fill

#![allow(deprecated, reason = "programs of the release use the former names")]
#![expect(clippy::type_complexity, reason = "a signature that has to stay is written out")]

#[macro_use]
mod shape;

mod config;
mod engine_calls;
mod engine_traits;
mod engine_types;
mod ids;
mod limits;
mod program;
mod stats;
