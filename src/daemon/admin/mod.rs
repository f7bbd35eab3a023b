//! Admin endpoint. `routes` checks each request with `access`, and passes it to the module of its topic.
//!
//! docs/reference/http.md lists the routes with their bodies and answers.

pub(crate) mod access;
pub(super) mod change;
pub(super) mod content;
mod current;
pub(super) mod duties;
pub mod elsewhere;
pub(super) mod health;
pub(super) mod members;
pub(super) mod placement;
pub(super) mod recovery;
pub(super) mod routes;
pub(super) mod status;
pub(super) mod tails;
pub(super) mod trash;
pub(super) mod views;
