//! HTTP for the admin endpoint. It knows no route.

mod connection_table;
mod document;
mod server;
mod stream;

pub use document::{Answer, Document, Empty, ErrorBody, Refusal, json, parse, unavailable};
pub(crate) use document::{declined, not_found, unescape};
pub(super) use server::{Request, Server};
