//! Command line. It uses only the public API of the library.
//!
//! `command` lists the commands and calls one. Each command has its arguments beside its code, in the folder of its
//! topic. All of them build on `process`, those with secrets on `access`, and those for a running node on `client`.

mod access;
mod backup;
mod client;
mod cluster;
mod command;
mod copy;
mod files;
mod node;
mod offline;
mod process;
#[cfg(test)]
mod reference_tests;
mod up;

pub(crate) use command::main;
