//! Code that the test programs share. It does not depend on the library, so the library's unit tests can use it.

#![allow(missing_docs, reason = "only tests read these items")]

pub mod again;
pub mod background;
pub mod binary;
pub mod chance;
pub mod history;
pub mod http;
pub mod page;
pub mod ports;
pub mod s3;
pub mod seeds;
mod skip;
pub mod wait;
pub mod without;

pub use skip::skip;
