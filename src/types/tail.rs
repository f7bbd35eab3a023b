//! Errors of the calls about growing files when no answer comes.

use super::reply::NoAnswer;
use crate::shard::{FollowError, TailError};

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
