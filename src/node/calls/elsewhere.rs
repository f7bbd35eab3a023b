//! Answers requests about growing files on a node that does not have the shard, or is giving it up.

use super::tail::TailRequest;
use crate::cluster::Holders;
use crate::shard::{FollowError, ShardTails, TailError};
use crate::types::change::ChangeError;

impl TailRequest {
    /// Returns whether the request begins a change, which a node that gives the shard up refuses.
    pub(crate) fn is_change(&self) -> bool {
        matches!(self, Self::Open(..) | Self::Remove(..) | Self::Seal(..))
    }

    /// Answers with the nodes that hold the shard.
    pub(crate) fn answer_elsewhere(self, holders: Holders) {
        let elsewhere = TailError::Elsewhere(holders);
        match self {
            Self::Open(.., replier) => replier.answer(Err(elsewhere)),
            Self::Cut(.., replier) | Self::CatchUp(.., replier) => replier.answer(Err(elsewhere)),
            Self::Append(.., replier) => replier.answer(Err(elsewhere)),
            Self::WaitDurable(.., replier) => replier.answer(Err(elsewhere)),
            Self::Remove(.., replier) => replier.answer(Err(elsewhere)),
            Self::List(.., replier) => replier.answer(Err(elsewhere)),
            Self::Seal(.., replier) => replier.answer(Err(ChangeError::Elsewhere(holders))),
            Self::Follow(.., replier) => replier.answer(Err(FollowError::Elsewhere(holders))),
            Self::Status(replier) => {
                replier.answer(Ok(ShardTails { elsewhere: Some(holders), ..ShardTails::default() }));
            }
            Self::AcceptLoss(.., replier) => replier.absent(holders),
            Self::Advanced(_) | Self::Close(_) => {}
        }
    }
}
