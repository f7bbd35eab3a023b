//! Brings the contents of puts into drafts on all holders, while their bytes arrive (decision D43).
//!
//! | module | job |
//! |---|---|
//! | `outflow` | the proposer's handle: it feeds contents, and waits for the confirmations of a majority |
//! | `script` | the steps that each holder has to take, with the pieces that are still in memory. Pure |
//! | `tally` | how far each holder is, and what a majority has. Pure |
//! | `flow` | the state that a handle shares with its lanes, and the bound on its memory |
//! | `majority` | keeps enough lanes running, and decides when a wait has failed |
//! | `peer_lane`, `own_lane` | one task for each holder, which follows the script at that holder's pace |
//! | `link` | what all lanes to one peer share: the pieces in flight, and whether the peer keeps up |
//! | `message` | steps and answers as frames |
//! | `receive` | the other end of a lane |
//! | `sink` | writes, flushes and confirms the drafts of one stream, on any holder |
//!
//! A stream has no resumption and no repair. A holder whose lane has failed fetches the object after its commit. Only
//! if the put needs that holder does a new lane begin, from the proposer's own draft.

mod flow;
mod link;
mod majority;
mod message;
mod outflow;
mod own_lane;
mod peer_lane;
mod receive;
mod script;
mod sink;
mod state;
mod tally;
#[cfg(test)]
mod tests;

pub(crate) use outflow::Outflow;
pub use state::Streams;
