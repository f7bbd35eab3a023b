//! Brings the contents of puts into drafts on all holders, while their bytes arrive (decision D43).
//!
//! | module | job |
//! |---|---|
//! | `feed` | the shard's handle of a stream that it proposes |
//! | `outflow` | the proposer's end: it feeds contents, and waits for the confirmations of a majority |
//! | `script` | the steps that each holder has to take, with the pieces that are still in memory. Pure |
//! | `tally` | how far each holder is, and what a majority has. Pure |
//! | `flow` | the state that a handle shares with its lanes, and the bound on its memory |
//! | `majority` | keeps enough lanes running, and decides when a wait has failed |
//! | `peer_lane`, `own_lane` | one task for each holder, which follows the script at that holder's pace |
//! | `link` | what all lanes to one peer share: the pieces in flight, and whether the peer keeps up |
//! | `answers` | counts each peer's answers on all cores, which tell that bytes move |
//! | `message` | steps and answers as frames |
//! | `receive` | the other end of a lane |
//! | `sink` | writes, flushes and confirms the drafts of one stream, on any holder |
//! | `site` | what the streams of a shard share on one core |
//! | `cores` | chooses the core for a large stream |
//! | `beside` | runs both ends of large streams on other cores than the shard's |
//! | `home`, `stream_draft` | the ways from a stream to its shard and to its draft, on either core |
//! | `remote` | a handle of a value on another core |
//!
//! A stream has no resumption and no repair. A holder whose lane has failed fetches the object after its commit. Only
//! if the put needs that holder does a new lane begin, from the proposer's own draft.

mod answers;
mod beside;
mod cores;
mod feed;
mod flow;
mod home;
mod link;
mod majority;
mod message;
mod outflow;
mod own_lane;
mod peer_lane;
mod receive;
mod remote;
mod script;
mod sink;
mod site;
mod state;
mod stream_draft;
mod tally;
#[cfg(test)]
mod tests;

pub(crate) use beside::Pass;
pub(crate) use cores::{StreamCores, StreamHelper};
pub(crate) use feed::Feed;
pub use state::Streams;
