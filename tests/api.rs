//! Tests of the embedding API from an embedder's side: only public items, with real rings, loopback and temporary
//! directories. The nodes of a cluster run in one process.

#[path = "api/adapter.rs"]
mod adapter;
#[path = "api/adopt.rs"]
mod adopt;
#[path = "binary/again.rs"]
mod again;
#[path = "api/changes.rs"]
mod changes;
#[path = "api/checkpoint/mod.rs"]
mod checkpoint;
#[path = "api/conditions.rs"]
mod conditions;
#[path = "bad_input/disk.rs"]
#[allow(dead_code, reason = "the tests of bad input use the rest")]
mod disk;
#[path = "api/errors.rs"]
mod errors;
#[path = "api/events.rs"]
mod events;
#[path = "api/file_calls.rs"]
mod file_calls;
#[path = "api/healing.rs"]
mod healing;
#[path = "api/leaving.rs"]
mod leaving;
#[path = "api/lend.rs"]
mod lend;
#[path = "api/life.rs"]
mod life;
#[path = "api/members.rs"]
mod members;
#[path = "api/nodes.rs"]
mod nodes;
#[path = "api/open.rs"]
mod open;
#[path = "api/outside.rs"]
mod outside;
#[path = "api/rates.rs"]
mod rates;
#[path = "api/ready.rs"]
mod ready;
#[path = "api/refusals.rs"]
mod refusals;
#[path = "api/registrar.rs"]
mod registrar;
#[path = "api/replica_data.rs"]
mod replica_data;
#[path = "api/runtimes.rs"]
mod runtimes;
#[path = "api/secrets.rs"]
mod secrets;
#[path = "api/sessions.rs"]
mod sessions;
#[path = "api/small_files.rs"]
mod small_files;
#[path = "api/sources.rs"]
mod sources;
#[path = "api/status.rs"]
mod status;
#[path = "api/sync.rs"]
mod sync;
#[path = "api/views.rs"]
mod views;
#[path = "binary/without.rs"]
mod without;
#[path = "api/without_io_uring.rs"]
mod without_io_uring;
