//! Growing files: the engine's calls to append to one and to follow one, and their answers on the shard's core.

mod answer;
mod elsewhere;
mod follower;
mod writer;

pub(in crate::engine) use answer::{TailRequest, answer_tail};
pub use follower::Follower;
pub use writer::Tail;

use crate::shard::{FollowError, TailError};

use crate::engine::types::reply::NoAnswer;

impl From<NoAnswer> for TailError {
    fn from(none: NoAnswer) -> Self {
        match none {
            NoAnswer::Stopped => Self::Stopped,
            NoAnswer::Busy => Self::Busy,
        }
    }
}

impl From<NoAnswer> for FollowError {
    fn from(none: NoAnswer) -> Self {
        match none {
            NoAnswer::Stopped => Self::Stopped,
            NoAnswer::Busy => Self::Busy,
        }
    }
}
