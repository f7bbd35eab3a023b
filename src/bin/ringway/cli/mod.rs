//! Command line. It uses the library's public modules, and `internal`.
//!
//! `command` lists the commands and calls one, and `help` groups them. Each command has its arguments beside its code,
//! in the folder of its topic. The folders `process`, `access` and `client` have what the commands share.

mod access;
mod backup;
mod bucket;
mod client;
mod cluster;
mod command;
mod copy;
mod files;
mod help;
mod node;
mod offline;
mod process;
#[cfg(test)]
mod reference_tests;
#[cfg(test)]
mod remedy_tests;
mod run;
mod up;

pub(crate) use command::main;
