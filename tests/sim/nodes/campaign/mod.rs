//! The campaign. Its seed draws the cluster, some features, some kinds of faults and some commands of an operator.
//!
//! - `plan` has the choices of a seed, and `run` drives the cluster and its engines in steps.
//! - `files`, `queue`, `registers`, `objects` and `growing` are the engines, each with the checker of its answers.
//!   The engine with markers is `nodes::markers`. `buckets` and `bucket_clients` do what the endpoint for S3 does.
//! - `pasts` promises, erases and restores the past of those buckets. `notes` checks that of a cluster below level 20.
//! - `events` orders what happens: `faults`, `losses`, `commands` and `recoveries`.
//! - `copies` checks each deletion. `progress` checks the shards while some trouble stays, and `settle` after it.
//! - `pairs` counts what has really overlapped. `verdict` has the tests, and reduces a seed that fails.
//! - `broken` shows that the campaign finds injected faults.
//!
//! docs/internals/proof.md says how to run it.

mod broken;
mod bucket_clients;
mod buckets;
mod clocks;
mod commands;
mod copies;
mod events;
mod faults;
mod files;
mod growing;
mod keys;
mod losses;
mod notes;
mod objects;
mod pairs;
mod pasts;
mod plan;
mod progress;
mod queue;
mod recoveries;
mod registers;
mod run;
mod settle;
mod verdict;
