//! Makes every change of the voters pass through a joint configuration.
//!
//! openraft would add or remove a single voter by one entry. That is safe for the log, but not for the files beside it.
//! Their majorities are counted among the voters of the latest entry, which a later leader may remove (decision D5).

use std::collections::BTreeMap;
use std::fmt;

use openraft::ChangeMembers;
use openraft::errors::MembershipError;
use openraft::membership::RaftMembershipEdit;

use super::types::{Member, Membership, RaftId};

/// One step of a change of the members. A change of the voters takes the same step twice: the first gives the joint
/// configuration, and the second leaves it.
#[derive(Debug)]
pub struct Step(pub(super) ChangeMembers<RaftId, Member>);

impl RaftMembershipEdit<Membership> for Step {
    type Error = !;

    fn apply(self, before: &Membership, retain: bool) -> Result<Membership, MembershipError<RaftId, !>> {
        let goal = self.0.apply(before, retain)?;
        match (before.get_joint_config().last(), goal.get_joint_config().last()) {
            (Some(former), Some(future)) if former != future => {
                let nodes = before.nodes().chain(goal.nodes()).map(|(id, member)| (*id, member.clone()));
                let joint = Membership::new(vec![former.clone(), future.clone()], BTreeMap::from_iter(nodes));
                // openraft refuses a goal with an unknown voter, and names it.
                Ok(joint.unwrap_or(goal))
            }
            _ => Ok(goal),
        }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.0)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn ids(nodes: &[u64]) -> BTreeSet<RaftId> {
        nodes.iter().copied().map(RaftId::of).collect()
    }

    fn members(sets: &[&[u64]], nodes: &[u64]) -> Membership {
        let nodes: BTreeMap<_, _> = ids(nodes).into_iter().map(|id| (id, Member::default())).collect();
        Membership::new(sets.iter().map(|set| ids(set)).collect(), nodes).expect("valid")
    }

    #[test]
    fn one_voter_comes_and_goes_through_a_joint_configuration() {
        let three = &[1, 2, 3][..];
        let four = &[1, 2, 3, 4][..];
        let add = |before| Step(ChangeMembers::AddVoterIds(ids(&[4]))).apply(&before, true).expect("known");
        assert_eq!(add(members(&[three], four)), members(&[three, four], four));
        assert_eq!(add(members(&[three, four], four)), members(&[four], four));
        let remove =
            |before| Step(ChangeMembers::RemoveVoters(ids(&[4]))).apply(&before, false).expect("known");
        assert_eq!(remove(members(&[four], four)), members(&[four, three], four));
        assert_eq!(remove(members(&[four, three], four)), members(&[three], three));
        let learner = Step(ChangeMembers::RemoveNodes(ids(&[4]))).apply(&members(&[three], four), true);
        assert_eq!(learner.expect("known"), members(&[three], three));
    }
}
