//! Tests of concurrent calls from a peer.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::rc::Rc;

use futures_util::FutureExt;
use futures_util::future::join;
use openraft::EntryPayload;
use openraft::raft::{AppendEntriesRequest, TransferLeaderRequest, VoteRequest};
use rkyv::util::AlignedVec;

use crate::base::ids::{ClusterId, GroupId, Incarnation, LogIndex, NodeId, Term};
use crate::base::limits::SNAPSHOT_BYTES_MAX;
use crate::net::auth::{Secret, SecretSet};
use crate::net::transport::{Transport, TransportOptions};
use crate::state::manifest::State;
use crate::uring::{Dir, OpenOptions, WriteScheduler};

use super::call::Call;
use super::group::{Group, GroupConfig, GroupOptions};
use super::machine::Machine;
use super::rpc::{self, SnapshotOffer};
use super::serve::{Argument, Server};
use super::snapshot::{SnapshotFile, SnapshotHead, write};
use super::testing::{on_core, open, scratch};
use super::types::{Entry, LogPosition, Member, Membership, RaftId, StoredMembership, Vote};

const GROUP: GroupId = GroupId(3);
const PEER: NodeId = NodeId(2);

async fn group(dir: Dir) -> Group<State> {
    group_behind(dir, None).await
}

async fn group_behind(dir: Dir, scheduler: Option<WriteScheduler>) -> Group<State> {
    let random: [u8; 32] = std::array::from_fn(|place| place as u8 ^ 9);
    let secrets = SecretSet::new(Secret::generate(&mut { random }).expect("not weak"), None);
    let cluster = Some(ClusterId([3; 16]));
    let node = NodeId(1);
    let transport = Transport::new(TransportOptions::new(cluster, Some(node), Incarnation([1; 16]), secrets));
    let config = GroupConfig::default();
    let options = GroupOptions {
        group: GROUP,
        node,
        root: None,
        dir,
        scheduler,
        transport,
        resolve: None,
        hook: None,
        config,
    };
    Group::open(options).await.expect("an empty directory")
}

/// Returns the bytes and the announcement of a snapshot whose state has passed this number of entries.
async fn snapshot(entries: u64) -> (Vec<u8>, SnapshotOffer) {
    snapshot_of(1, entries).await
}

/// Does the same as `snapshot`, for a term.
async fn snapshot_of(term: u64, entries: u64) -> (Vec<u8>, SnapshotOffer) {
    snapshot_with(term, entries, StoredMembership::default()).await
}

/// Does the same as `snapshot_of`, for a group with members.
async fn snapshot_with(term: u64, entries: u64, members: StoredMembership) -> (Vec<u8>, SnapshotOffer) {
    let folder = scratch();
    let mut state = State::new();
    (1..=entries).for_each(|index| Machine::pass(&mut state, LogIndex(index)));
    let frozen = Machine::freeze(&mut state);
    let point = LogPosition { term: Term(term), index: LogIndex(entries) };
    let head = SnapshotHead { point, members };
    let machine = Rc::new(std::cell::RefCell::new(state));
    let file = write(&open(&folder).await, GROUP, None, head.clone(), &machine, frozen).await;
    file.expect("room");
    let bytes = std::fs::read(folder.path().join(name(entries))).expect("it has its name");
    let offer = SnapshotOffer {
        vote: Vote::new_committed(term, RaftId::of(PEER.0)),
        head,
        bytes: bytes.len() as u64,
    };
    (bytes, offer)
}

fn name(entries: u64) -> String {
    format!("snapshot-{entries:016x}.ring")
}

async fn call(server: &Server<State>, peer: NodeId, call: Call, bytes: &[u8]) -> Result<Vec<u8>, String> {
    let mut memory = AlignedVec::new();
    memory.extend_from_slice(bytes);
    let argument = Argument { range: 0..bytes.len(), memory: Rc::new(memory) };
    server.answer(Some(peer), call.number(), argument).await
}

/// Sends a snapshot from its announcement to its end, in a single piece.
async fn bring(server: &Server<State>, offer: &SnapshotOffer, bytes: &[u8]) -> Result<Vec<u8>, String> {
    begin(server, offer, bytes).await;
    call(server, PEER, Call::SnapshotEnd, &rpc::write_offer(offer)).await
}

/// Announces a snapshot and sends its only piece.
async fn begin(server: &Server<State>, offer: &SnapshotOffer, bytes: &[u8]) {
    call(server, PEER, Call::SnapshotBegin, &rpc::write_offer(offer)).await.expect("announced");
    let piece = rpc::write_piece(offer.head.point, 0, bytes);
    call(server, PEER, Call::SnapshotPiece, &piece).await.expect("written");
}

/// Returns a snapshot that has arrived and was checked.
async fn arrived(
    folder: &tempfile::TempDir,
    snapshot: impl Future<Output = (Vec<u8>, SnapshotOffer)>,
) -> (SnapshotOffer, SnapshotFile) {
    let (bytes, offer) = snapshot.await;
    let name = format!("arrived-{}", offer.head.point);
    std::fs::write(folder.path().join(&name), bytes).expect("room");
    let file = open(folder).await.open(&name, OpenOptions::default()).await.expect("it is there");
    let file = SnapshotFile { head: offer.head.clone(), file, bytes: offer.bytes, unsettled: None };
    (offer, file)
}

/// Returns an append of committed blank entries of term 1, from a leader of `term`.
fn blanks(term: u64, count: u64) -> Vec<u8> {
    let log_id =
        |index| LogPosition { term: Term(1), index: LogIndex(index) }.log_id().expect("not the start");
    let entry = |index| Entry { log_id: log_id(index), payload: EntryPayload::Blank };
    let entries = (1..=count).map(entry).collect();
    let leader_commit = Some(log_id(count));
    let vote = Vote::new_committed(term, RaftId::of(PEER.0));
    rpc::write_append(GROUP, &AppendEntriesRequest { vote, prev_log_id: None, entries, leader_commit })
}

fn left_over(folder: &Path) -> Vec<String> {
    let names =
        std::fs::read_dir(folder).expect("readable").map(|entry| entry.expect("readable").file_name());
    let names = names.filter_map(|name| name.into_string().ok());
    names.filter(|name| name.contains("incoming")).collect()
}

/// Regression test: a snapshot that was being checked shared its file name with the next one that began. The file that
/// got the final name was one that had not been checked.
#[test]
fn only_the_checked_snapshot_gets_the_final_name_although_another_one_begins() {
    let folder = scratch();
    on_core(async {
        let group = group(open(&folder).await).await;
        let server = group.server();
        let (bytes, offer) = snapshot(7).await;
        begin(server, &offer, &bytes).await;
        let end = rpc::write_offer(&offer);
        let end = call(server, PEER, Call::SnapshotEnd, &end);
        let meanwhile = async {
            let point = LogPosition { term: Term(1), index: LogIndex(9) };
            let other = SnapshotOffer { head: SnapshotHead { point, ..offer.head.clone() }, ..offer.clone() };
            begin(server, &other, b"nothing that anybody has checked").await;
        };
        let (ended, ()) = join(end, meanwhile).await;
        ended.expect("taken in");
        let stands = std::fs::read(folder.path().join(name(7))).expect("it has its name");
        assert!(stands == bytes, "{} other bytes have the name", stands.len());
        assert_eq!(group.machine().borrow().applied(), LogIndex(7));
        assert_eq!(left_over(folder.path()).len(), 1, "the second is still coming");
        group.shut_down().await.expect("closed");
    });
    std::fs::write(folder.path().join("snapshot.incoming"), b"of an earlier build").expect("room");
    on_core(async {
        let group = group(open(&folder).await).await;
        assert_eq!(left_over(folder.path()), [""; 0], "opening lets go of what was on its way");
        assert_eq!(group.machine().borrow().applied(), LogIndex(7));
        group.shut_down().await.expect("closed");
    });
}

#[test]
fn every_call_that_speaks_for_a_node_is_refused_to_all_but_that_node() {
    let folder = scratch();
    on_core(async {
        let group = group(open(&folder).await).await;
        let server = group.server();
        let (_, offer) = snapshot(7).await;
        let transfer = TransferLeaderRequest::new(offer.vote, RaftId::of(1), None);
        let transfer = rpc::write_transfer(&transfer);
        let offered = rpc::write_offer(&offer);
        let calls =
            [(Call::Transfer, &transfer), (Call::SnapshotBegin, &offered), (Call::SnapshotEnd, &offered)];
        for (refused, (call_of, argument)) in (1..).zip(calls) {
            let error = call(server, NodeId(3), call_of, argument).await.expect_err("in another's name");
            assert_eq!(error, "node 3 speaks in the name of node 2");
            assert_eq!(group.figures().foreign_calls, refused);
        }
        group.shut_down().await.expect("closed");
    });
}

#[test]
fn a_snapshot_that_is_not_whole_or_not_of_use_leaves_no_file() {
    let folder = scratch();
    on_core(async {
        let group = group(open(&folder).await).await;
        let server = group.server();
        let (mut bytes, offer) = snapshot(7).await;
        for _ in 0..2 {
            bring(server, &offer, &bytes).await.expect("answered");
            assert_eq!(left_over(folder.path()), [""; 0], "the second time it was known already");
        }
        bytes[40] ^= 1;
        let (_, offer) = snapshot(8).await;
        let refused = bring(server, &offer, &bytes).await;
        assert!(refused.expect_err("damaged").contains("damaged"));
        assert_eq!(left_over(folder.path()), [""; 0]);
        group.shut_down().await.expect("closed");
    });
}

#[test]
fn pieces_out_of_order_beyond_the_announced_size_or_of_another_snapshot_are_refused() {
    let folder = scratch();
    on_core(async {
        let group = group(open(&folder).await).await;
        let server = group.server();
        let (bytes, offer) = snapshot(7).await;
        let offered = rpc::write_offer(&offer);
        let announce =
            async || drop(call(server, PEER, Call::SnapshotBegin, &offered).await.expect("announced"));
        let piece = async |offset, bytes: &[u8]| {
            call(server, PEER, Call::SnapshotPiece, &rpc::write_piece(offer.head.point, offset, bytes)).await
        };
        let refused = |answer: Result<Vec<u8>, String>, why: &str| {
            let error = answer.expect_err("it is refused");
            assert!(error.contains(why), "{why:?} is not in: {error}");
            assert_eq!(left_over(folder.path()), [""; 0], "{why}");
        };
        announce().await;
        refused(piece(5, &bytes[5..]).await, "byte 0 of the snapshot was due, 5 came");
        announce().await;
        refused(piece(0, &[&bytes[..], &[1]].concat()).await, "byte 0 of the snapshot was due, 0 came");
        announce().await;
        piece(0, &bytes[..10]).await.expect("written");
        refused(piece(0, &bytes[..10]).await, "byte 10 of the snapshot was due, 0 came");
        announce().await;
        piece(0, &bytes[..10]).await.expect("written");
        let early = call(server, PEER, Call::SnapshotEnd, &offered).await;
        refused(early, &format!("byte {} of the snapshot was due, 10 came", bytes.len()));
        let point = LogPosition { term: Term(1), index: LogIndex(8) };
        let other = SnapshotOffer { head: SnapshotHead { point, ..offer.head.clone() }, ..offer.clone() };
        refused(bring(server, &other, &bytes).await, "was announced");
        bring(server, &offer, &bytes).await.expect("in order, and what was said");
        assert_eq!(group.machine().borrow().applied(), LogIndex(7));
        group.shut_down().await.expect("closed");
    });
}

/// If another snapshot begins while a piece is being written, the piece's snapshot will never be completed.
#[test]
fn a_snapshot_that_began_meanwhile_stays_and_an_older_one_replaces_no_newer_one() {
    let folder = scratch();
    on_core(async {
        let scheduler = WriteScheduler::new();
        let group = group_behind(open(&folder).await, Some(scheduler.clone())).await;
        let server = group.server();
        let (older, offer_older) = snapshot(7).await;
        let (newer, offer_newer) = snapshot(9).await;
        call(server, PEER, Call::SnapshotBegin, &rpc::write_offer(&offer_older)).await.expect("announced");
        // The scheduler has no free permit, so the piece waits until the other snapshot has begun.
        let mut held: Vec<_> = std::iter::from_fn(|| scheduler.bulk(1).now_or_never()).collect();
        let piece = rpc::write_piece(offer_older.head.point, 0, &older);
        let piece = call(server, PEER, Call::SnapshotPiece, &piece);
        let offered = rpc::write_offer(&offer_newer);
        let meanwhile = async {
            call(server, PEER, Call::SnapshotBegin, &offered).await.expect("announced");
            held.clear();
        };
        let (refused, ()) = join(piece, meanwhile).await;
        assert_eq!(refused.expect_err("too late"), "another snapshot has begun to come");
        assert_eq!(left_over(folder.path()).len(), 1, "what came of the older one is gone");
        let piece = rpc::write_piece(offer_newer.head.point, 0, &newer);
        call(server, PEER, Call::SnapshotPiece, &piece).await.expect("it is still coming");
        call(server, PEER, Call::SnapshotEnd, &offered).await.expect("taken in");
        bring(server, &offer_older, &older).await.expect("answered");
        assert_eq!(group.machine().borrow().applied(), LogIndex(9), "the older one is of no use");
        assert!(!folder.path().join(name(7)).exists() && left_over(folder.path()).is_empty());
        group.shut_down().await.expect("closed");
    });
}

#[test]
fn a_snapshot_is_offered_continued_and_ended_by_one_peer_in_its_own_name() {
    let folder = scratch();
    on_core(async {
        let group = group(open(&folder).await).await;
        let server = group.server();
        let (bytes, offer) = snapshot(7).await;
        let offered = rpc::write_offer(&offer);
        let other = NodeId(3);
        for call_of in [Call::SnapshotBegin, Call::SnapshotEnd] {
            let refused = call(server, other, call_of, &offered).await.expect_err("another's name");
            assert_eq!(refused, "node 3 speaks in the name of node 2");
        }
        assert_eq!(group.figures().foreign_calls, 2);
        call(server, PEER, Call::SnapshotBegin, &offered).await.expect("announced");
        let piece = rpc::write_piece(offer.head.point, 0, &bytes);
        call(server, other, Call::SnapshotPiece, &piece).await.expect_err("node 3 has announced none");
        call(server, PEER, Call::SnapshotPiece, &piece).await.expect("written");
        call(server, PEER, Call::SnapshotEnd, &offered).await.expect("taken in");
        group.shut_down().await.expect("closed");
    });
}

/// Regression test: the first of these stopped the process, because openraft assumes that no leader sends such a
/// snapshot.
#[test]
fn a_snapshot_of_another_history_an_overflowing_piece_and_the_highest_term_are_refused() {
    let folder = scratch();
    on_core(async {
        let group = group(open(&folder).await).await;
        let server = group.server();
        let (bytes, offer) = snapshot(9).await;
        bring(server, &offer, &bytes).await.expect("taken in");
        let (bytes, offer) = snapshot_of(2, 5).await;
        let refused = bring(server, &offer, &bytes).await.expect_err("entry 9 is committed here, of term 1");
        assert!(refused.contains("committed here"), "{refused}");
        let (bytes, offer) = snapshot_of(2, 12).await;
        call(server, PEER, Call::SnapshotBegin, &rpc::write_offer(&offer)).await.expect("announced");
        let piece = rpc::write_piece(offer.head.point, u64::MAX, &bytes);
        call(server, PEER, Call::SnapshotPiece, &piece).await.expect_err("no file has such a place");
        let leap = VoteRequest::new(Vote::new(u64::MAX, RaftId::of(PEER.0)), offer.head.point.log_id());
        let refused = call(server, PEER, Call::Vote, &rpc::write_vote_request(&leap)).await;
        assert!(refused.expect_err("nobody could be elected after it").contains("so far ahead"));
        let nobody = AppendEntriesRequest {
            vote: Vote::new(3, RaftId::of(PEER.0)),
            prev_log_id: None,
            entries: Vec::new(),
            leader_commit: None,
        };
        let refused = call(server, PEER, Call::Append, &rpc::write_append(GROUP, &nobody)).await;
        assert!(refused.expect_err("no quorum has granted it").contains("leader's vote"));
        assert_eq!(group.machine().borrow().applied(), LogIndex(9));
        let (bytes, offer) = snapshot_of(4, 12).await;
        bring(server, &offer, &bytes).await.expect("the group goes on");
        assert_eq!(group.machine().borrow().applied(), LogIndex(12));
        group.shut_down().await.expect("closed");
    });
}

/// openraft assumes that a snapshot never contradicts committed entries, and stops if one does.
#[test]
fn entries_that_come_while_a_snapshot_is_taken_in_commit_nothing_that_contradicts_it() {
    let folder = scratch();
    let other = scratch();
    on_core(async {
        let group = group(open(&folder).await).await;
        let server = group.server();
        let (offer, file) = arrived(&other, snapshot_of(2, 5)).await;
        let entries = blanks(2, 9);
        let (taken, refused) =
            join(server.install(offer, file), call(server, PEER, Call::Append, &entries)).await;
        taken.expect("taken in");
        assert!(refused.expect_err("entry 5 is of term 2").contains("committed here"));
        assert_eq!(group.machine().borrow().applied(), LogIndex(5));
        let (offer, file) = arrived(&other, snapshot_of(3, 7)).await;
        server.install(offer, file).await.expect("the group goes on");
        group.shut_down().await.expect("closed");
    });
}

#[test]
fn a_snapshot_is_checked_after_the_entries_that_arrived_before_it() {
    let folder = scratch();
    let other = scratch();
    on_core(async {
        let group = group(open(&folder).await).await;
        let server = group.server();
        let (offer, file) = arrived(&other, snapshot_of(2, 5)).await;
        let entries = blanks(2, 9);
        let (appended, refused) =
            join(call(server, PEER, Call::Append, &entries), server.install(offer, file)).await;
        appended.expect("they came first");
        assert!(refused.expect_err("entry 5 is of term 1").contains("committed here"));
        let (offer, file) = arrived(&other, snapshot_of(3, 12)).await;
        server.install(offer, file).await.expect("the group goes on");
        assert_eq!(group.machine().borrow().applied(), LogIndex(12));
        group.shut_down().await.expect("closed");
    });
}

/// Regression test: each snapshot was checked before the other was installed, and seemed to contradict nothing.
#[test]
fn of_two_snapshots_at_once_that_contradict_each_other_one_is_refused() {
    for points in [[(1, 9), (2, 5)], [(2, 5), (1, 9)]] {
        let folder = scratch();
        let other = scratch();
        on_core(async {
            let group = group(open(&folder).await).await;
            let server = group.server();
            let [first, second] = points.map(|(term, entries)| snapshot_of(term, entries));
            let (offer, file) = arrived(&other, first).await;
            let (other_offer, other_file) = arrived(&other, second).await;
            // Both snapshots come from the same leader.
            let vote = Vote::new_committed(2, RaftId::of(PEER.0));
            let offer = SnapshotOffer { vote, ..offer };
            let other_offer = SnapshotOffer { vote, ..other_offer };
            let (taken, refused) =
                join(server.install(offer, file), server.install(other_offer, other_file)).await;
            taken.expect("the first");
            assert!(refused.expect_err("the second").contains("still being installed"));
            assert_eq!(group.machine().borrow().applied(), LogIndex(points[0].1));
            group.shut_down().await.expect("closed");
        });
    }
}

#[test]
fn a_snapshot_announced_above_the_limit_or_the_free_space_creates_no_file() {
    let folder = scratch();
    on_core(async {
        let dir = open(&folder).await;
        let available = dir.space().await.expect("known").available;
        let group = group(dir).await;
        let server = group.server();
        let (bytes, offer) = snapshot(7).await;
        let announce = async |bytes| {
            let offer = SnapshotOffer { bytes, ..offer.clone() };
            call(server, PEER, Call::SnapshotBegin, &rpc::write_offer(&offer)).await
        };
        for large in [SNAPSHOT_BYTES_MAX + 1, u64::MAX] {
            let refused = announce(large).await.expect_err("no state has so many");
            assert!(refused.contains("the largest possible"), "{refused}");
        }
        let beyond = available + (8 << 30);
        let refused = announce(beyond).await.expect_err("more than there is room for");
        assert!(beyond > SNAPSHOT_BYTES_MAX || refused.contains("the disk has room for"), "{refused}");
        assert_eq!(left_over(folder.path()), [""; 0]);
        bring(server, &offer, &bytes).await.expect("there is room for this one");
        group.shut_down().await.expect("closed");
    });
}

/// Neither a learner counts as a voter, nor a node that a half-done change makes one.
#[test]
fn voters_are_those_of_every_set_in_force_and_no_learner() {
    let folder = scratch();
    on_core(async {
        let group = group(open(&folder).await).await;
        let member =
            |n: u8| Member { address: format!("10.0.0.{n}:7000"), incarnation: Incarnation([n; 16]) };
        let nodes = [1, 2, 3].map(|n| (RaftId::of(n.into()), member(n)));
        let sets = vec![BTreeSet::from([RaftId::of(1)]), BTreeSet::from([1, 2].map(RaftId::of))];
        let members = Membership::new(sets, BTreeMap::from(nodes)).expect("each voter has its address");
        let at = LogPosition { term: Term(1), index: LogIndex(6) }.log_id();
        let (bytes, offer) = snapshot_with(1, 7, StoredMembership::new(at, members)).await;
        bring(group.server(), &offer, &bytes).await.expect("taken in");
        assert_eq!(group.voters(), BTreeMap::from([(NodeId(1), Incarnation([1; 16]))]));
        let voting: Vec<_> = group.members().iter().map(|member| (member.node.0, member.voter)).collect();
        assert_eq!(voting, [(1, true), (2, true), (3, false)], "with those that will vote when it is done");
        assert!(group.is_changing());
        group.shut_down().await.expect("closed");
    });
}
