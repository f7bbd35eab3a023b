//! Recognises a change that its caller repeats, by the receipts in the manifest.
//!
//! Two callers on this node may name the very same file, for example when both have written one path. The manifest
//! takes the second for a repetition. So a success belongs to the first caller that can still hear of it, and every
//! other caller is judged by its conditions.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use super::prepared::{Prepared, Rules};
use super::propose::Performed;
use super::state::Proposals;
use crate::base::ids::{Digest, LogIndex, Nanos};
use crate::base::limits::RECEIPTS_MAX;
use crate::shard::types::change::ChangeError;
use crate::state::manifest::{self, BatchName, Label, Operation, Outcome, Tier};
use crate::store::records::Change;

/// Function that returns whether a caller has stopped waiting without its answer.
type HasLeft = Rc<dyn Fn() -> bool>;

/// Means by which the repetition of a batch is recognised.
#[derive(Default)]
pub(crate) enum Recognition {
    /// The operations find their results in the manifest, which is enough for a batch without conditions.
    #[default]
    Results,
    /// The batch has the same conditions and the very same files.
    Files(HasLeft),
    /// The batch has the same token.
    Token(String),
}

/// Callers that were given the success of a batch, by the log index of that batch.
#[derive(Default)]
pub(crate) struct Winners(RefCell<BTreeMap<LogIndex, HasLeft>>);

impl Winners {
    /// Gives the success at `index` to a caller. Returns false if another caller has it.
    pub(super) fn claim(&self, index: LogIndex, caller: &HasLeft) -> bool {
        let mut winners = self.0.borrow_mut();
        if winners.get(&index).is_some_and(|has_left| !has_left()) {
            return false;
        }
        winners.insert(index, Rc::clone(caller));
        if winners.len() > RECEIPTS_MAX {
            winners.pop_first();
        }
        true
    }
}

impl Proposals {
    /// Takes the success at `index` back, because its caller gets an error and is to repeat the batch.
    pub(crate) fn release_success(&self, index: LogIndex) {
        self.winners.0.borrow_mut().remove(&index);
    }

    /// Returns the name under which a batch leaves a receipt, if it leaves one.
    pub(super) fn name_of(&self, batch: &Prepared) -> Option<BatchName> {
        let Prepared { conditions, operations, rules, recognition, identities, copies, .. } = batch;
        if let (Recognition::Token(token), Some(mark)) = (recognition, batch.mark) {
            return Some(BatchName::of_attempt(token, mark));
        }
        match recognition {
            Recognition::Token(token) if *rules == Rules::Objects => {
                Some(BatchName::of_token(token, &as_asked(operations, copies)))
            }
            Recognition::Token(token) => Some(BatchName::of_token(token, operations)),
            Recognition::Files(_) if !identities.is_empty() => {
                let conditions: Vec<manifest::Condition> =
                    conditions.iter().cloned().map(Into::into).collect();
                Some(BatchName::of_files(self.replica.node, &conditions, operations, identities))
            }
            Recognition::Files(_) | Recognition::Results => None,
        }
    }

    /// Returns the batch with these paths that was applied with this token. A repetition needs this if its files are
    /// gone: a later change may have deleted them.
    pub(crate) async fn applied_with(
        &self,
        token: &str,
        changes: &[Change],
        until: Nanos,
    ) -> Result<Option<Performed>, ChangeError> {
        // Without the leader's word, an earlier attempt may have been applied.
        let due = self.replica.committed_index(until).await.map_err(|_| ChangeError::OutcomeUnknown)?;
        if !self.replica.has_applied(due, until).await {
            return Err(ChangeError::OutcomeUnknown);
        }
        let paths = changes.iter().map(|change| match change {
            Change::Register(new) | Change::Update(new) => (new.path.as_str(), true),
            Change::Delete { path, .. } => (path.as_str(), false),
        });
        let outcome = self.replica.manifest().outcome_of_token(token, &paths.collect::<Vec<_>>());
        let Some(Outcome::Applied { index, unchanged, .. }) = outcome else { return Ok(None) };
        Ok(Some(Performed { index, unchanged, first: 0 }))
    }
}

/// Returns the operations without the parts in which a repetition differs: what a copy finds at its source.
fn as_asked(operations: &[Operation], copies: &[(usize, String)]) -> Vec<Operation> {
    let mut asked = operations.to_vec();
    for (at, source) in copies {
        if let Operation::Update(new) = &mut asked[*at] {
            (new.bytes, new.root, new.tier) = (0, Digest([0; 32]), Tier(0));
            new.labels = vec![Label { name: String::new(), value: source.clone() }];
        }
    }
    asked
}
