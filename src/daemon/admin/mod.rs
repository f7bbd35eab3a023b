//! Admin endpoint.
//!
//! - `routes` is the table of all routes. `declaration` has the form of its rows, and `formats` that of their bodies
//!   and answers on the wire. The commands' client and docs/reference/http.md derive from the table too.
//! - `endpoint` finds the route of a request, and has `access` check its right.
//! - `elsewhere` passes a request on to another member, and answers the requests of other members.
//! - Each other module has the handlers and the types of one topic. A handler sees neither JSON nor a token.

pub(crate) mod access;
pub(super) mod backups;
pub(super) mod change;
pub(super) mod content;
mod current;
mod declaration;
pub(super) mod duties;
pub mod elsewhere;
pub(super) mod endpoint;
mod formats;
pub(super) mod health;
pub(super) mod members;
pub(super) mod placement;
pub(super) mod recovery;
#[cfg(all(test, feature = "pull"))]
mod reference_tables;
#[cfg(all(test, feature = "pull"))]
mod reference_tests;
pub mod routes;
#[cfg(test)]
mod routes_tests;
pub(super) mod segments;
pub(super) mod status;
pub(super) mod tails;
pub(super) mod trash;
pub(super) mod views;
