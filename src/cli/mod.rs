//! Command line: arguments, commands, output and exit codes. It uses only the public API of the library.
//!
//! `args` defines the arguments, and `run` calls the command. Most commands have a file of their own name. The others
//! are in these files:
//! - `ask`: `status`, `segments` and `transfer-leader`.
//! - `change`: `register` and `delete`.
//! - `cluster`: `cluster` and `compact`. `placement` has `cluster replicas` and `cluster shards`.
//! - `copy`: `serve` and `pull`.
//! - `runner`: `run`.
//! - `seal`: `seal` and `take`.
//! - `access`: `token`, and the files with secrets and certificates.
//! - `init`: `config init`.
//! - `run`: `config check`, `completions` and `man`.

mod access;
mod adopt;
mod args;
mod args_access;
mod args_backup;
mod args_care;
mod args_change;
mod args_cluster;
mod args_cuts;
mod args_follow;
mod args_health;
mod args_placement;
mod args_pull;
mod args_root;
mod args_trash;
mod ask;
mod backup;
mod cache;
mod certs;
mod change;
mod client;
mod cluster;
mod confirm;
mod copies;
mod copy;
mod cuts;
mod deletions;
mod digest;
mod doctor;
mod drain;
mod each_shard;
mod exit;
mod fetch;
mod follow;
mod health;
mod init;
mod join;
mod join_add;
mod log;
mod log_levels;
mod log_queue;
mod members;
mod node;
mod node_config;
mod open_files;
mod output;
mod placement;
mod progress_bar;
mod recover;
mod recover_shard;
#[cfg(test)]
mod reference_tests;
mod rejoin;
mod reload;
mod renewal;
mod run;
mod runner;
mod seal;
mod secret;
mod stop;
mod support;
mod sync;
mod systemd;
mod trash;
mod up;
mod verdict;
mod verify;

pub(crate) use run::main;
