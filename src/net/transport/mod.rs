//! Authenticated connections between nodes, and streams of messages on them. [`Transport`] owns every socket between
//! nodes on its core.
//!
//! A message takes these steps:
//! 1. [`Transport::open_stream`] uses the open connection to the peer's core, or dials one (`dial.rs`). Both sides
//!    prove that they hold the cluster's secret (`handshake.rs`).
//! 2. [`StreamSender::send`] waits for credit of the peer (`credit.rs`) and queues a frame (`outbox.rs`). One writer
//!    task per connection sends the frames, and each payload straight from its own buffer (`writer.rs`).
//! 3. The peer's reader task checks the frame's tag (`reader.rs`) and queues the message for its stream (`entry.rs`).
//!    [`StreamReceiver::receive`] returns it.
//!
//! The accepting node authenticates a connection on the core that listens (`listen.rs`). It then hands the connection
//! to the core that serves its group (`hand_over.rs`).
//!
//! A node that cannot be dialled is asked to open the socket from its side (`call_back.rs`).
//!
//! With certificates, TLS begins before the handshake (`tls.rs`), and the halves of the socket encrypt and decrypt
//! (`secure_socket.rs`).
//!
//! The transport guarantees:
//! - A received message is the next one that the authenticated peer sent on that stream, unchanged. A frame for which
//!   this cannot be proven ends the connection with a typed reason ([`Disconnect`]).
//! - A stream with a slow consumer delays no other stream.
//! - Memory, streams, connections and waiting times are bounded.
//!
//! The transport refuses peers that do not hold the cluster's secret, and peers that break the protocol. It does not
//! interpret messages and does not know the membership: the callback [`Admit`] decides which peers may connect.
//!
//! ```text
//! frame on the wire = header (40) | body | tag (16) | payload
//!                     '---- covered by the tag ----'   held against the committed digest
//! ```

mod body;
mod call_back;
mod connection;
mod credit;
mod dial;
mod entry;
mod error;
mod generation;
mod hand_over;
mod handshake;
mod intake;
mod listen;
mod options;
mod outbox;
mod reader;
mod secure_socket;
mod send_path;
mod shared;
mod stream;
mod tls;
#[expect(clippy::module_inception, reason = "the room's one owner of state has the room's name")]
mod transport;
mod writer;

pub use crate::base::wire::{Class, Purpose, Role};
pub use body::BodyBytes;
pub use entry::Message;
pub use error::{DialError, DialPhase, Disconnect, RefusedCode, ResetCode, StreamError};
pub use hand_over::HandOver;
pub use options::{Admit, Caps, Carry, ConnectionInfo, Peer, PeerIdentity, Timeouts, TransportOptions, Who};
pub use send_path::{SendPath, WhyCopy};
pub use stream::{Delivery, Incoming, Stream, StreamReceiver, StreamSender};
pub use transport::Transport;
