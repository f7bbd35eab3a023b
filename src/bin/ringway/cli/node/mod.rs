//! Commands that configure, run and inspect one node.

mod applicant;
pub(super) mod config;
pub(super) mod doctor;
pub(super) mod founding;
pub(super) mod join;
mod join_s3;
pub(super) mod lifecycle;
pub(super) mod reload;
mod start;
pub(super) mod status;
pub(super) mod support;
mod systemd;
