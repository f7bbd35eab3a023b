//! Encoding of a group's membership in the log, in a snapshot's head and on the wire.

use std::collections::{BTreeMap, BTreeSet};

#[cfg(test)]
use crate::base::ids::NodeId;
use crate::base::ids::{Incarnation, LogIndex, Term};
use crate::base::limits::{ENTRY_BYTES_MAX, NODE_TEXT_BYTES_MAX, NODES_MAX};
use crate::base::wire::{CodecError, Reader, Writer};

use super::own_log::OwnLog;
use super::types::{LogId, LogPosition, Member, Membership, RaftId, StoredMembership};

/// Largest number of voter sets in force at once: two during a change, more if one change follows on another.
const VOTER_SETS_MAX: usize = 8;

const MEMBER_BYTES_MAX: usize = 8 + 4 + NODE_TEXT_BYTES_MAX + Incarnation::BYTES;
const _: () =
    assert!(4 + VOTER_SETS_MAX * (4 + 8 * NODES_MAX) + 4 + NODES_MAX * MEMBER_BYTES_MAX < ENTRY_BYTES_MAX);

pub(super) fn write_members(writer: &mut Writer<'_>, members: &Membership) -> Result<(), CodecError> {
    let sets = members.get_joint_config();
    writer.count(sets.len(), VOTER_SETS_MAX)?;
    for set in sets {
        writer.count(set.len(), NODES_MAX)?;
        set.iter().for_each(|id| writer.u64(id.node));
    }
    writer.count(members.nodes().count(), NODES_MAX)?;
    for (id, member) in members.nodes() {
        writer.u64(id.node);
        writer.bytes(member.address.as_bytes(), NODE_TEXT_BYTES_MAX)?;
        writer.put(&member.incarnation.0);
    }
    Ok(())
}

/// Reads the members that are in force from entry `at` on, as the owner of `own` sees them.
pub(super) fn read_members(
    reader: &mut Reader<'_>,
    own: &OwnLog,
    at: LogIndex,
) -> Result<Membership, CodecError> {
    let mut sets = Vec::new();
    for _ in 0..reader.count(4, VOTER_SETS_MAX)? {
        let count = reader.count(8, NODES_MAX)?;
        let set = (0..count).map(|_| reader.u64()).collect::<Result<Vec<_>, _>>()?;
        sets.push(set);
    }
    let mut nodes = BTreeMap::new();
    for _ in 0..reader.count(8 + 4 + Incarnation::BYTES, NODES_MAX)? {
        let id = reader.u64()?;
        let address = reader.bytes(NODE_TEXT_BYTES_MAX)?.to_vec();
        let address = String::from_utf8(address).map_err(|_| CodecError::NotUtf8)?;
        let member = Member { address, incarnation: Incarnation(reader.array()?) };
        nodes.insert(RaftId { node: id, is_former: own.is_predecessor(id, member.incarnation, at) }, member);
    }
    // A voter has no incarnation of its own here: that of the member of its number counts.
    let known = |id: u64| {
        let former = RaftId { node: id, is_former: true };
        if nodes.contains_key(&former) { former } else { RaftId::of(id) }
    };
    let sets = sets.into_iter().map(|set| set.into_iter().map(known).collect::<BTreeSet<_>>());
    let sets: Vec<_> = sets.collect();
    // openraft rejects a membership in which a voter has no address.
    if sets.is_empty() && nodes.is_empty() {
        return Ok(Membership::default());
    }
    // An empty set has no majority, so the group could never decide again.
    let has_voters = !sets.iter().any(BTreeSet::is_empty);
    let members = Membership::new(sets, nodes).ok().filter(|_| has_voters);
    members.ok_or(CodecError::Unknown { of: "membership", found: 0 })
}

pub(super) fn write_point(writer: &mut Writer<'_>, point: LogPosition) {
    writer.u64(point.term.0);
    writer.u64(point.index.0);
}

pub(super) fn read_point(reader: &mut Reader<'_>) -> Result<LogPosition, CodecError> {
    Ok(LogPosition { term: Term(reader.u64()?), index: LogIndex(reader.u64()?) })
}

pub(super) fn write_stored(writer: &mut Writer<'_>, stored: &StoredMembership) -> Result<(), CodecError> {
    write_point(writer, LogPosition::of(stored.log_id().as_ref()));
    write_members(writer, stored.membership())
}

pub(super) fn read_stored(reader: &mut Reader<'_>, own: &OwnLog) -> Result<StoredMembership, CodecError> {
    let at = read_point(reader)?;
    let id: Option<LogId> = at.log_id();
    Ok(StoredMembership::new(id, read_members(reader, own, at.index)?))
}

/// Returns the payload of a log entry that changes the membership.
pub(super) fn members_payload(members: &Membership) -> Vec<u8> {
    let mut out = Vec::new();
    write_members(&mut Writer::new(&mut out), members).expect("a change is checked before it is proposed");
    out
}

pub(super) fn read_members_payload(
    payload: &[u8],
    own: &OwnLog,
    at: LogIndex,
) -> Result<Membership, CodecError> {
    let mut reader = Reader::new(payload);
    let members = read_members(&mut reader, own, at)?;
    reader.finish()?;
    Ok(members)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn members() -> Membership {
        let member =
            |n: u8| Member { address: format!("10.0.0.{n}:7000"), incarnation: Incarnation([n; 16]) };
        let id = RaftId::of;
        let nodes = BTreeMap::from([(id(1), member(1)), (id(2), member(2)), (id(3), member(3))]);
        Membership::new(vec![BTreeSet::from([id(1)]), BTreeSet::from([id(1), id(2)])], nodes).expect("valid")
    }

    fn read(payload: &[u8]) -> Result<Membership, CodecError> {
        read_members_payload(payload, &OwnLog::NOBODY, LogIndex(1))
    }

    #[test]
    fn members_read_back_with_learners_and_both_sets_of_voters() {
        let payload = members_payload(&members());
        assert_eq!(read(&payload), Ok(members()));
        assert_eq!(read(&members_payload(&Membership::default())), Ok(Membership::default()));
    }

    #[test]
    fn truncated_or_foreign_bytes_are_refused() {
        let payload = members_payload(&members());
        for length in 0..payload.len() {
            assert!(read(&payload[..length]).is_err(), "truncated to {length}");
        }
        let mut voter_unknown = payload.clone();
        voter_unknown[8] = 9;
        assert!(read(&voter_unknown).is_err());
        let without_voters = [&[2, 0, 0, 0, 0, 0, 0, 0], &payload[16..]].concat();
        assert!(read(&without_voters).is_err(), "the first of two sets is empty");
    }

    /// A node that had lost its disk found itself in the membership of the log before, and led alone.
    #[test]
    fn a_membership_for_an_earlier_log_of_a_node_does_not_include_its_new_log() {
        let payload = members_payload(&members());
        for node in 1..=3 {
            let present = OwnLog::at_rest(NodeId(node), Incarnation([node as u8; 16]), LogIndex(0));
            assert_eq!(read_members_payload(&payload, &present, LogIndex(7)), Ok(members()));
            let returned = OwnLog::at_rest(NodeId(node), Incarnation([99; 16]), LogIndex(0));
            let admitted = OwnLog::at_rest(NodeId(node), Incarnation([node as u8; 16]), LogIndex(8));
            for own in [returned, admitted] {
                let read = read_members_payload(&payload, &own, LogIndex(7)).expect("sound");
                assert!(read.get_node(&RaftId::of(node)).is_none(), "{read}");
                assert!(!read.voter_ids().any(|id| id == RaftId::of(node)), "{read}");
                assert_eq!(read.nodes().count(), 3);
                assert_eq!(members_payload(&read), payload, "it passes on the bytes that it was given");
            }
        }
    }
}
