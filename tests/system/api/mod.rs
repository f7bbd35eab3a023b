//! Tests of the embedding API from an embedder's side: only public items, with real rings, loopback and temporary
//! directories. The nodes of a cluster run in one process.

mod absent;
mod adapter;
mod adopt;
mod backups;
mod changes;
mod checkpoint;
mod conditions;
mod errors;
mod events;
mod file_calls;
mod founding;
mod healing;
mod leaving;
mod lend;
mod life;
mod members;
mod open;
mod outside;
mod rates;
mod ready;
mod recovery;
mod refusals;
mod registrar;
mod replica_data;
mod runtimes;
mod secrets;
mod sessions;
mod small_files;
mod sources;
mod status;
mod sync;
mod trash;
mod views;
mod without_io_uring;
