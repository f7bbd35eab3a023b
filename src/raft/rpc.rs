//! Encoding of the messages between the members of a group: fixed-width little-endian fields. Entries are encoded as
//! records of the log, so the bytes of a command are sent as they were proposed.

use std::ops::Range;
use std::rc::Rc;

use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, TransferLeaderRequest, VoteRequest, VoteResponse,
};
use rkyv::util::AlignedVec;

use crate::base::ids::GroupId;
use crate::base::limits::{APPEND_ENTRIES_MAX, SNAPSHOT_PIECE_BYTES_MAX};
use crate::base::wire::{CodecError, Reader, Writer};

use super::log::record::{HEADER_BYTES, Record, Stamp, record_bytes};
use super::log::{Shape, entry_of};
use super::members::{read_point, read_stored, write_point, write_stored};
use super::own_log::{Challenge, OwnLog};
use super::payload::CommandBytes;
use super::plausible::{candidates, check_order, leaders};
use super::snapshot::SnapshotHead;
use super::types::{Entry, LogId, LogPosition, RaftId, Types, Vote};

/// Size of an encoded vote in bytes.
const VOTE_BYTES: usize = 24;
/// Size of an encoded append before its first entry, in bytes.
const APPEND_BYTES: usize = VOTE_BYTES + 16 + 16 + 8;

const _: () = assert!(APPEND_BYTES.is_multiple_of(16));

/// Refusal of a node that is silent in the group. A leader knows by this text that the node's log is lost.
pub(super) const LOG_LOST: &str = "this node has lost its log of the group";

/// State of a follower that asks for the short barrier.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) struct Allegiance {
    pub(super) vote: Vote,
    /// Entry of the membership.
    pub(super) members: LogPosition,
}

/// A leader's word on the log of the node that it calls.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) struct LogVerdict {
    /// Vote of the leader.
    pub(super) vote: Vote,
    /// For `Admit`: the first entry whose members mean the new log. For `Reverted`: the last entry that the log had
    /// acknowledged to this leader.
    pub(super) position: LogPosition,
    /// Number that the node gave with its `LogState`.
    pub(super) challenge: Challenge,
}

/// Announcement of a snapshot, sent before its first piece and again after its last.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct SnapshotOffer {
    pub(super) vote: Vote,
    pub(super) head: SnapshotHead,
    pub(super) bytes: u64,
}

/// Answer to the announcement of a snapshot.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum OfferReply {
    /// The sender continues from this byte.
    From(u64),
    /// The receiver knows a later vote than the sender's.
    HigherVote(Vote),
}

pub(super) fn write_vote(writer: &mut Writer<'_>, vote: &Vote) {
    writer.u64(vote.leader_id.term);
    writer.u64(vote.leader_id.voted_for.node);
    writer.u8(u8::from(vote.committed));
    writer.zeros(7);
}

pub(super) fn read_vote(reader: &mut Reader<'_>) -> Result<Vote, CodecError> {
    let term = reader.u64()?;
    let node = RaftId::of(reader.u64()?);
    let committed = truth(reader)?;
    reader.zeros(7)?;
    Ok(if committed { Vote::new_committed(term, node) } else { Vote::new(term, node) })
}

pub(super) fn truth(reader: &mut Reader<'_>) -> Result<bool, CodecError> {
    match reader.u8()? {
        0 => Ok(false),
        1 => Ok(true),
        other => Err(CodecError::Unknown { of: "truth", found: other.into() }),
    }
}

/// Returns the stamp of entries on the wire: their records have no salt.
fn stamp(group: GroupId) -> Stamp {
    Stamp { group, salt: 0 }
}

pub(super) fn write_append(group: GroupId, request: &AppendEntriesRequest<Types>) -> Vec<u8> {
    let shapes: Vec<Shape> = request.entries.iter().map(Shape::of).collect();
    let bytes: usize = shapes.iter().map(|shape| record_bytes(shape.payload().len())).sum();
    let mut out = Vec::with_capacity(APPEND_BYTES + bytes);
    let mut writer = Writer::new(&mut out);
    write_vote(&mut writer, &request.vote);
    write_point(&mut writer, LogPosition::of(request.prev_log_id.as_ref()));
    write_point(&mut writer, LogPosition::of(request.leader_commit.as_ref()));
    writer.u32(u32::try_from(shapes.len()).expect("an append is within its limit"));
    writer.zeros(4);
    let mut at = out.len();
    out.resize(at + bytes, 0);
    for (entry, shape) in request.entries.iter().zip(&shapes) {
        at += shape.record(LogPosition::of_entry(entry)).encode(stamp(group), &mut out[at..]);
    }
    out
}

/// Decodes an append. The commands of its entries share `memory`.
pub(super) fn read_append(
    group: GroupId,
    own: &OwnLog,
    memory: &Rc<AlignedVec<16>>,
    range: Range<usize>,
) -> Result<AppendEntriesRequest<Types>, CodecError> {
    let bytes = memory.get(range.clone()).unwrap_or_default();
    let mut reader = Reader::new(bytes);
    let vote = leaders(read_vote(&mut reader)?)?;
    let prev_log_id = read_point(&mut reader)?.log_id();
    let leader_commit = read_point(&mut reader)?.log_id();
    let count = reader.u32()? as usize;
    reader.zeros(4)?;
    if count > APPEND_ENTRIES_MAX || count * HEADER_BYTES > reader.left() {
        return Err(CodecError::TooLong { max: APPEND_ENTRIES_MAX, found: count });
    }
    let mut entries: Vec<Entry> = Vec::with_capacity(count);
    for _ in 0..count {
        let at = bytes.len() - reader.left();
        let no_record = CodecError::Unknown { of: "log record", found: 0 };
        let record = Record::decode(&bytes[at..], stamp(group)).map_err(|_| no_record)?;
        let start = range.start + at + HEADER_BYTES;
        let command = |length: usize| CommandBytes::part_of(memory, start..start + length);
        let entry = entry_of(&record, own, command).map_err(|_| no_record)?;
        reader.take(record_bytes(record.payload.len()))?;
        entries.push(entry);
    }
    reader.finish()?;
    check_order(&vote, prev_log_id.as_ref(), &entries)?;
    Ok(AppendEntriesRequest { vote, prev_log_id, entries, leader_commit })
}

/// Encodes the answer to an append. openraft takes all entries of an append or none. The wire has no room for its hint
/// on a conflict, so the leader searches for the common entry.
pub(super) fn write_append_reply(reply: &AppendResult<Types>) -> Vec<u8> {
    let mut out = Vec::new();
    let mut writer = Writer::new(&mut out);
    match reply {
        Ok(_) => writer.u8(0),
        Err(AppendError::Conflict { .. }) => writer.u8(2),
        Err(AppendError::HigherVote(vote)) => {
            writer.u8(3);
            write_vote(&mut writer, vote);
        }
    }
    out
}

/// Decodes the answer to an append of the entries after `previous` up to `last`.
pub(super) fn read_append_reply(
    bytes: &[u8],
    previous: Option<LogId>,
    last: Option<LogId>,
) -> Result<AppendResult<Types>, CodecError> {
    let mut reader = Reader::new(bytes);
    let reply = match (reader.u8()?, previous) {
        (0, _) => Ok(last),
        // Every log matches before its first entry.
        (2, Some(log_id)) => Err(AppendError::Conflict { log_id, hint: None }),
        (3, _) => Err(AppendError::HigherVote(read_vote(&mut reader)?)),
        (other, _) => return Err(CodecError::Unknown { of: "append reply", found: other.into() }),
    };
    reader.finish()?;
    Ok(reply)
}

pub(super) fn write_vote_request(request: &VoteRequest<Types>) -> Vec<u8> {
    let mut out = Vec::new();
    let mut writer = Writer::new(&mut out);
    write_vote(&mut writer, &request.vote);
    write_point(&mut writer, LogPosition::of(request.last_log_id.as_ref()));
    writer.u8(u8::from(request.leadership_transfer_from.is_some()));
    out
}

/// Decodes a request for a vote on a node whose own vote is `own`.
///
/// The wire only says that a leader has handed over, and openraft wants that leader's vote. The candidate stands in the
/// term after that leader's, and a term has one leader. So the vote is `own`, or else this node follows another leader.
pub(super) fn read_vote_request(bytes: &[u8], own: Vote) -> Result<VoteRequest<Types>, CodecError> {
    let mut reader = Reader::new(bytes);
    let vote = candidates(read_vote(&mut reader)?)?;
    let mut request = VoteRequest::new(vote, read_point(&mut reader)?.log_id());
    let is_next_term = vote.leader_id.term.checked_sub(1) == Some(own.leader_id.term);
    request.leadership_transfer_from = (truth(&mut reader)? && is_next_term).then_some(own);
    reader.finish()?;
    Ok(request)
}

pub(super) fn write_vote_reply(reply: &VoteResponse<Types>) -> Vec<u8> {
    let mut out = Vec::new();
    let mut writer = Writer::new(&mut out);
    write_vote(&mut writer, &reply.vote);
    write_point(&mut writer, LogPosition::of(reply.last_log_id.as_ref()));
    writer.u8(u8::from(reply.vote_granted));
    out
}

pub(super) fn read_vote_reply(bytes: &[u8]) -> Result<VoteResponse<Types>, CodecError> {
    let mut reader = Reader::new(bytes);
    let vote = read_vote(&mut reader)?;
    let last = read_point(&mut reader)?.log_id();
    let granted = truth(&mut reader)?;
    reader.finish()?;
    Ok(VoteResponse::new(vote, last, granted))
}

pub(super) fn write_transfer(request: &TransferLeaderRequest<Types>) -> Vec<u8> {
    let mut out = Vec::new();
    let mut writer = Writer::new(&mut out);
    write_vote(&mut writer, request.from_leader());
    writer.u64(request.to_node_id().node);
    write_point(&mut writer, LogPosition::of(request.last_log_id()));
    out
}

pub(super) fn read_transfer(bytes: &[u8]) -> Result<TransferLeaderRequest<Types>, CodecError> {
    let mut reader = Reader::new(bytes);
    let from = read_vote(&mut reader)?;
    let to = RaftId::of(reader.u64()?);
    let last = read_point(&mut reader)?.log_id();
    reader.finish()?;
    Ok(TransferLeaderRequest::new(from, to, last))
}

pub(super) fn write_offer(offer: &SnapshotOffer) -> Vec<u8> {
    let mut out = Vec::new();
    let mut writer = Writer::new(&mut out);
    write_vote(&mut writer, &offer.vote);
    writer.u64(offer.bytes);
    write_point(&mut writer, offer.head.point);
    write_stored(&mut writer, &offer.head.members).expect("members came through the log");
    out
}

pub(super) fn read_offer(bytes: &[u8], own: &OwnLog) -> Result<SnapshotOffer, CodecError> {
    let mut reader = Reader::new(bytes);
    let vote = leaders(read_vote(&mut reader)?)?;
    let bytes = reader.u64()?;
    let head = SnapshotHead { point: read_point(&mut reader)?, members: read_stored(&mut reader, own)? };
    reader.finish()?;
    if head.point.term.0 > vote.leader_id().term {
        return Err(CodecError::Unknown { of: "term of a snapshot", found: 0 });
    }
    Ok(SnapshotOffer { vote, head, bytes })
}

pub(super) fn write_offer_reply(reply: &OfferReply) -> Vec<u8> {
    let mut out = Vec::new();
    let mut writer = Writer::new(&mut out);
    match reply {
        OfferReply::From(offset) => {
            writer.u8(0);
            writer.u64(*offset);
        }
        OfferReply::HigherVote(vote) => {
            writer.u8(1);
            write_vote(&mut writer, vote);
        }
    }
    out
}

pub(super) fn read_offer_reply(bytes: &[u8]) -> Result<OfferReply, CodecError> {
    let mut reader = Reader::new(bytes);
    let reply = match reader.u8()? {
        0 => OfferReply::From(reader.u64()?),
        1 => OfferReply::HigherVote(read_vote(&mut reader)?),
        other => return Err(CodecError::Unknown { of: "offer reply", found: other.into() }),
    };
    reader.finish()?;
    Ok(reply)
}

pub(super) fn write_piece(point: LogPosition, offset: u64, piece: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(piece.len() + 32);
    let mut writer = Writer::new(&mut out);
    write_point(&mut writer, point);
    writer.u64(offset);
    writer.bytes(piece, SNAPSHOT_PIECE_BYTES_MAX).expect("a piece is read within its limit");
    out
}

pub(super) fn read_piece(bytes: &[u8]) -> Result<(LogPosition, u64, &[u8]), CodecError> {
    let mut reader = Reader::new(bytes);
    let piece = (read_point(&mut reader)?, reader.u64()?, reader.bytes(SNAPSHOT_PIECE_BYTES_MAX)?);
    reader.finish()?;
    Ok(piece)
}

pub(super) fn write_number(number: u64) -> Vec<u8> {
    number.to_le_bytes().to_vec()
}

pub(super) fn read_number(bytes: &[u8]) -> Result<u64, CodecError> {
    let mut reader = Reader::new(bytes);
    let number = reader.u64()?;
    reader.finish()?;
    Ok(number)
}

pub(super) fn write_one_vote(vote: &Vote) -> Vec<u8> {
    let mut out = Vec::new();
    write_vote(&mut Writer::new(&mut out), vote);
    out
}

pub(super) fn read_one_vote(bytes: &[u8]) -> Result<Vote, CodecError> {
    let mut reader = Reader::new(bytes);
    let vote = read_vote(&mut reader)?;
    reader.finish()?;
    Ok(vote)
}

pub(super) fn write_allegiance(allegiance: &Allegiance) -> Vec<u8> {
    let mut out = Vec::new();
    let mut writer = Writer::new(&mut out);
    write_vote(&mut writer, &allegiance.vote);
    write_point(&mut writer, allegiance.members);
    out
}

/// Reads the argument of a barrier. A member that asks for the long one sends none.
pub(super) fn read_allegiance(bytes: &[u8]) -> Result<Option<Allegiance>, CodecError> {
    if bytes.is_empty() {
        return Ok(None);
    }
    let mut reader = Reader::new(bytes);
    let allegiance = Allegiance { vote: read_vote(&mut reader)?, members: read_point(&mut reader)? };
    reader.finish()?;
    Ok(Some(allegiance))
}

pub(super) fn write_verdict(verdict: &LogVerdict) -> Vec<u8> {
    let mut out = Vec::new();
    let mut writer = Writer::new(&mut out);
    write_vote(&mut writer, &verdict.vote);
    write_point(&mut writer, verdict.position);
    writer.put(&verdict.challenge);
    out
}

pub(super) fn read_verdict(bytes: &[u8]) -> Result<LogVerdict, CodecError> {
    let mut reader = Reader::new(bytes);
    let vote = leaders(read_vote(&mut reader)?)?;
    let verdict = LogVerdict { vote, position: read_point(&mut reader)?, challenge: reader.array()? };
    reader.finish()?;
    Ok(verdict)
}

/// The state of a log: the challenge of one that is lost, nothing of one that takes part.
pub(super) fn write_log_state(lost: Option<Challenge>) -> Vec<u8> {
    let mut out = vec![u8::from(lost.is_some())];
    out.extend(lost.unwrap_or_default());
    out
}

pub(super) fn read_log_state(bytes: &[u8]) -> Result<Option<Challenge>, CodecError> {
    let mut reader = Reader::new(bytes);
    let is_lost = truth(&mut reader)?;
    let challenge = reader.array()?;
    reader.finish()?;
    Ok(is_lost.then_some(challenge))
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use openraft::EntryPayload;
    use openraft::entry::RaftEntry;

    use super::*;
    use crate::base::ids::{Incarnation, LogIndex, Term};
    use crate::raft::types::{LogId, Member, Membership, StoredMembership};

    const GROUP: GroupId = GroupId(4);

    fn id(term: u64, index: u64) -> LogId {
        LogPosition { term: Term(term), index: LogIndex(index) }.log_id().expect("not the start")
    }

    fn members() -> Membership {
        let member = Member { address: "10.0.0.1:7000".to_owned(), incarnation: Incarnation([3; 16]) };
        let one = RaftId::of(1);
        Membership::new(vec![BTreeSet::from([one])], BTreeMap::from([(one, member)])).expect("valid")
    }

    fn append() -> AppendEntriesRequest<Types> {
        AppendEntriesRequest {
            vote: Vote::new_committed(3, RaftId::of(1)),
            prev_log_id: Some(id(2, 7)),
            entries: vec![
                Entry::new(id(3, 8), EntryPayload::Blank),
                Entry::new(id(3, 9), EntryPayload::Normal(CommandBytes::copy_of(b"nineteen bytes here"))),
                Entry::new(id(3, 10), EntryPayload::Membership(members())),
            ],
            leader_commit: Some(id(2, 6)),
        }
    }

    fn memory(bytes: &[u8]) -> Rc<AlignedVec<16>> {
        let mut memory = AlignedVec::new();
        memory.extend_from_slice(&[0; 16]);
        memory.extend_from_slice(bytes);
        Rc::new(memory)
    }

    #[test]
    fn an_append_reads_back_and_its_commands_are_aligned() {
        let bytes = write_append(GROUP, &append());
        let memory = memory(&bytes);
        let read = read_append(GROUP, &OwnLog::NOBODY, &memory, 16..memory.len()).expect("whole");
        assert_eq!(read.entries, append().entries);
        assert_eq!(
            (read.vote, read.prev_log_id, read.leader_commit),
            (append().vote, Some(id(2, 7)), Some(id(2, 6)))
        );
        let EntryPayload::Normal(command) = &read.entries[1].payload else { panic!("a command") };
        assert_eq!(command.as_ptr().align_offset(16), 0);
    }

    #[test]
    fn a_truncated_or_changed_append_is_refused_and_never_a_panic() {
        let bytes = write_append(GROUP, &append());
        for length in 0..bytes.len() {
            let memory = memory(&bytes[..length]);
            assert!(
                read_append(GROUP, &OwnLog::NOBODY, &memory, 16..memory.len()).is_err(),
                "truncated to {length}"
            );
        }
        for at in 0..bytes.len() {
            let mut bad = bytes.clone();
            bad[at] ^= 0x80;
            let memory = memory(&bad);
            let _no_panic = read_append(GROUP, &OwnLog::NOBODY, &memory, 16..memory.len());
        }
        let memory = memory(&bytes);
        assert!(
            read_append(GroupId(5), &OwnLog::NOBODY, &memory, 16..memory.len()).is_err(),
            "another group's entries"
        );
    }

    #[test]
    fn an_append_with_a_gap_a_step_back_or_a_later_term_is_refused() {
        let spoiled: [fn(&mut AppendEntriesRequest<Types>); 5] = [
            |append| append.entries[1] = Entry::new(id(3, 15), EntryPayload::Blank),
            |append| append.entries[0] = Entry::new(id(3, 9), EntryPayload::Blank),
            |append| append.entries[2] = Entry::new(id(2, 10), EntryPayload::Blank),
            |append| append.entries[2] = Entry::new(id(4, 10), EntryPayload::Blank),
            |append| append.prev_log_id = None,
        ];
        for (number, spoil) in spoiled.iter().enumerate() {
            let mut append = append();
            spoil(&mut append);
            let memory = memory(&write_append(GROUP, &append));
            assert!(read_append(GROUP, &OwnLog::NOBODY, &memory, 16..memory.len()).is_err(), "{number}");
        }
        let mut first = append();
        first.prev_log_id = None;
        first.entries = vec![Entry::new(id(0, 1), EntryPayload::Membership(members()))];
        let memory = memory(&write_append(GROUP, &first));
        assert!(read_append(GROUP, &OwnLog::NOBODY, &memory, 16..memory.len()).is_ok(), "a log begins at 0");
    }

    #[test]
    fn a_hand_over_ends_the_lease_of_the_leader_that_made_it_and_of_no_other() {
        let leader = |term| Vote::new_committed(term, RaftId::of(1));
        let plain = VoteRequest::new(Vote::new(5, RaftId::of(2)), Some(id(4, 10)));
        let handed = VoteRequest { leadership_transfer_from: Some(leader(4)), ..plain.clone() };
        let read = |request, own| read_vote_request(&write_vote_request(request), own).expect("a request");
        assert_eq!([read(&plain, leader(4)), read(&handed, leader(4))], [plain.clone(), handed.clone()]);
        for term in [3, 5, 6] {
            assert_eq!(read(&handed, leader(term)), plain, "term {term}");
        }
    }

    #[test]
    fn the_other_calls_and_replies_read_back() {
        for reply in [
            Ok(Some(id(1, 5))),
            Err(AppendError::Conflict { log_id: id(1, 2), hint: None }),
            Err(AppendError::HigherVote(Vote::new(9, RaftId::of(3)))),
        ] {
            let read = read_append_reply(&write_append_reply(&reply), Some(id(1, 2)), Some(id(1, 5)));
            assert_eq!(read, Ok(reply));
        }
        assert!(read_append_reply(&[2], None, None).is_err(), "nothing conflicts with the start of a log");
        let reply = VoteResponse::new(Vote::new(5, RaftId::of(2)), None, true);
        assert_eq!(read_vote_reply(&write_vote_reply(&reply)), Ok(reply));
        let transfer =
            TransferLeaderRequest::new(Vote::new_committed(5, RaftId::of(2)), RaftId::of(3), Some(id(5, 11)));
        assert_eq!(read_transfer(&write_transfer(&transfer)), Ok(transfer));
        let head = SnapshotHead {
            point: LogPosition { term: Term(2), index: LogIndex(50) },
            members: StoredMembership::new(Some(id(1, 1)), members()),
        };
        let offer = SnapshotOffer { vote: Vote::new_committed(5, RaftId::of(2)), head, bytes: 12_345 };
        assert_eq!(read_offer(&write_offer(&offer), &OwnLog::NOBODY), Ok(offer.clone()));
        let early = SnapshotOffer { vote: Vote::new_committed(1, RaftId::of(2)), ..offer };
        assert!(
            read_offer(&write_offer(&early), &OwnLog::NOBODY).is_err(),
            "a state of a later term than its sender's"
        );
        for reply in [OfferReply::From(77), OfferReply::HigherVote(Vote::new(8, RaftId::of(1)))] {
            assert_eq!(read_offer_reply(&write_offer_reply(&reply)), Ok(reply));
        }
        let point = LogPosition { term: Term(2), index: LogIndex(50) };
        assert_eq!(read_piece(&write_piece(point, 9, b"abc")), Ok((point, 9, &b"abc"[..])));
        assert_eq!(read_number(&write_number(u64::MAX - 1)), Ok(u64::MAX - 1));
        assert_eq!(
            read_one_vote(&write_one_vote(&Vote::new(1, RaftId::of(2)))),
            Ok(Vote::new(1, RaftId::of(2)))
        );
    }

    #[test]
    fn the_state_of_a_log_and_a_verdict_read_back() {
        for lost in [None, Some([7; 16])] {
            assert_eq!(read_log_state(&write_log_state(lost)), Ok(lost));
        }
        let position = LogPosition { term: Term(2), index: LogIndex(50) };
        let verdict =
            LogVerdict { vote: Vote::new_committed(5, RaftId::of(2)), position, challenge: [7; 16] };
        assert_eq!(read_verdict(&write_verdict(&verdict)), Ok(verdict));
    }
}
