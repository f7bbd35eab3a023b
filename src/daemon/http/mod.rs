//! HTTP for the admin endpoint. It knows no route.

mod connection_table;
mod document;
mod refusal;
mod server;
mod stream;

pub(crate) use document::{Answer, json, parse};
pub use document::{Document, Empty};
pub use refusal::{ErrorBody, Refusal};
pub(crate) use refusal::{conflict, declined, invalid, not_found, unavailable};
pub(super) use server::{Request, Server};
