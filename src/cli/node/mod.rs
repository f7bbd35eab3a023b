//! Commands that configure, run and inspect one node.

mod applicant;
pub(super) mod config;
pub(super) mod doctor;
mod farewell;
pub(super) mod join;
pub(super) mod lifecycle;
pub(super) mod reload;
mod start;
pub(super) mod status;
pub(super) mod support;
mod systemd;
