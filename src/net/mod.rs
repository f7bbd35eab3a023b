//! Connections between nodes, and the segments that move on them.
//!
//! | module | content |
//! |---|---|
//! | `auth` | secrets, the handshake, session keys and TLS, without I/O |
//! | `transport` | connections, streams, flow control and zero-copy sends |
//! | `transfer` | fetching and serving segments by verified chunks |

pub mod auth;
pub mod transfer;
pub mod transport;
