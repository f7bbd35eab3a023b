//! HTTP for the admin endpoint. It knows no route.
//!
//! `server` accepts connections as far as `connection_table` has room. `connection` lets hyper serve one of them, and
//! passes its `request` to the handler. `document` and `refusal` have the answers.

mod connection;
mod connection_table;
mod document;
mod refusal;
mod request;
mod server;

pub(crate) use document::{Answer, json, parse};
pub use document::{Document, Empty};
pub use refusal::{ErrorBody, Refusal};
pub(crate) use refusal::{conflict, declined, invalid, not_found, unavailable};
pub(super) use request::Request;
pub(super) use server::Server;
