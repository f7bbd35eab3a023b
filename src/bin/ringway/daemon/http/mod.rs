//! HTTP for the admin endpoint. It knows no route.

mod connection_table;
mod document;
mod server;
mod stream;

pub(crate) use document::{
    Answer, Document, Empty, ErrorBody, Refusal, declined, json, not_found, parse, unavailable, unescape,
};
pub(super) use server::{Request, Server};
