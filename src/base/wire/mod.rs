//! Wire format: converts between bytes and frames, and encodes the values inside them.
//!
//! A frame has a header, a body, an optional session tag and an optional raw payload:
//! - `header` checks the 40 bytes at the front of each frame, before the receiver waits for the rest.
//! - `frame` joins header and body, and verifies their checksum.
//! - `kind` lists every kind of frame, `body` the fields of each kind, and `word` the enumerations in them.
//! - `field` and `codec` convert single fields to bytes and back.
//! - `record` gives a small stored record its magic, version and checksum.
//! - `value` and `archive` hold the rkyv archives of commands and snapshots.
//!
//! The module is pure: it uses no socket, no clock and no file. A frame that decodes is the only encoding of its value,
//! and its sizes are within the limits of its kind. Nothing is allocated for bytes that have not arrived. No input
//! makes the module panic.
//!
//! docs/internals/formats.md describes the layouts, and the tests compare them with it. `auth` creates and checks the
//! session tag.

pub mod archive;
mod body;
#[cfg(test)]
pub(crate) mod chance;
mod codec;
mod content;
mod field;
mod frame;
mod header;
mod kind;
#[cfg(test)]
pub mod page;
mod record;
mod value;
mod word;

pub use body::{
    Announce, Budget, CallBack, Chunk, ChunkList, Close, Compare, Credit, Fetch, FetchRefused, Hello,
    ListPage, ListReply, Open, OpenIn, Ping, Pong, Proof, Propose, ProposeReply, ProposeV3, ProposeV7,
    ProposeV9, ProposeV10, ProposeV13, ProposeV16, ProposeV20, Put, PutReply, RaftRequest, RaftResponse,
    Ready, Refused, Reset, Suspect, Tail, TailReply, Welcome,
};
pub use codec::{CodecError, Reader, Writer, field_at};
pub use content::AsContent;
pub use field::{Cursor, Text};
pub use frame::{EncodeError, Envelope, FrameError};
pub use header::{
    HEADER_BYTES, Header, HeaderError, MAGIC, PROTOCOL, PROTOCOL_MIN, TAG_BYTES, VERSION, VERSION_MIN,
};
pub use kind::{Body, BodyError, FieldForm, Kind};
pub use record::{RecordError, RecordFormat, RecordLayout};
pub use value::{
    DecodeError, VALUE_ALIGNMENT, ValueBytes, access_value, aligned, decode_value, encode_value,
    encode_value_in,
};
pub use word::{Class, Purpose, PutAnswer, PutStep, Refusal, Role, TailAnswer, TailStep};
