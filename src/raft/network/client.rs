//! openraft's network traits: the calls to one member.

use std::future::{Future, ready};
use std::rc::Rc;

use futures_util::{FutureExt, Stream};
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable};
use openraft::network::{RPCOption, RPCTypes, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::storage::Snapshot;
use openraft_rt::{AsyncRuntime, Select2};

use crate::base::ids::{GroupId, Nanos};
use crate::base::limits::{
    APPEND_TIMEOUT, SNAPSHOT_INSTALL_TIMEOUT, SNAPSHOT_PIECE_BYTES_MAX, SNAPSHOT_PIECE_TIMEOUT, VOTE_TIMEOUT,
};
use crate::base::wire::CodecError;
use crate::raft::call::Call;
use crate::raft::plausible::believed;
use crate::raft::rpc::{
    OfferReply, SnapshotOffer, read_append_reply, read_number, read_offer_reply, read_one_vote,
    read_vote_reply, write_append, write_offer, write_piece, write_transfer, write_vote_request,
};
use crate::raft::runtime::{CoreRuntime, nanos};
use crate::raft::snapshot::SnapshotFile;
use crate::raft::types::{Leader, LogId, LogPosition, Member, Membership, RaftId, Types, Vote};
use crate::uring::{Buffer, Core};

use super::channel::RpcChannel;
use super::error::CallError;
use super::pipeline::Pipeline;
use super::pool::{ChannelUse, RpcPool};

/// Client for one member.
pub(in crate::raft) struct Client {
    pool: RpcPool,
    to: RaftId,
    member: Member,
    purpose: ChannelUse,
}

/// Append that waits for its answer.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sent {
    vote: Vote,
    /// Entry that the member must have already.
    previous: Option<LogId>,
    /// Last entry that the member has after a success.
    last: Option<LogId>,
    /// Last entry that the member had acknowledged by then.
    acknowledged: LogPosition,
}

impl Sent {
    pub(super) fn of(request: &AppendEntriesRequest<Types>, client: &Client) -> Self {
        let last = request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id);
        let acknowledged = client.pool.acknowledged(client.to, request.vote);
        Self { vote: request.vote, previous: request.prev_log_id, last, acknowledged }
    }
}

impl RaftNetworkFactory<Types> for RpcPool {
    type Network = Client;

    async fn new_client(&mut self, target: RaftId, node: &Member) -> Client {
        Client { pool: self.clone(), to: target, member: node.clone(), purpose: ChannelUse::Entries }
    }

    async fn new_heartbeat_client(&mut self, target: RaftId, node: &Member) -> Client {
        Client { purpose: ChannelUse::Signs, ..self.new_client(target, node).await }
    }

    async fn new_snapshot_client(&mut self, target: RaftId, node: &Member) -> Client {
        Client { purpose: ChannelUse::Snapshots, ..self.new_client(target, node).await }
    }
}

fn soft(option: &RPCOption) -> Nanos {
    nanos(option.soft_ttl())
}

impl Client {
    async fn call(
        &self,
        purpose: ChannelUse,
        call: Call,
        bytes: Vec<u8>,
        kind: RPCTypes,
        length: Nanos,
    ) -> Result<Vec<u8>, RPCError<Types>> {
        let answer = self.pool.call(self.to, &self.member, purpose, call, bytes, length).await;
        answer.map_err(|error| self.failed(&error, kind))
    }

    /// Whether an append may be sent now. A leader that no quorum answers pauses its heartbeats.
    pub(super) fn may_send(&self, vote: Vote) -> bool {
        self.purpose != ChannelUse::Signs || self.pool.may_beat(vote)
    }

    pub(super) async fn channel(&self) -> Result<Rc<RpcChannel>, CallError> {
        self.pool.channel(self.to, &self.member, self.purpose).await
    }

    /// Returns the time limit for the answer to an append. The next heartbeat waits for this one, and has to come
    /// before the shortest election time-out, which is two intervals at least.
    fn patience(&self, option: &RPCOption) -> Nanos {
        match self.purpose {
            ChannelUse::Signs => nanos(2 * option.hard_ttl()),
            ChannelUse::Entries | ChannelUse::Snapshots => APPEND_TIMEOUT,
        }
    }

    pub(super) fn group(&self) -> GroupId {
        self.pool.replica().group
    }

    /// Converts the error into openraft's, which says whether an immediate retry is worthwhile.
    pub(super) fn failed(&self, error: &CallError, kind: RPCTypes) -> RPCError<Types> {
        self.pool.failed(self.to, self.purpose, error);
        if let CallError::TimedOut { after } = error {
            let timeout = std::time::Duration::from_nanos(after.0);
            let id = RaftId::of(self.pool.replica().node.0);
            return RPCError::Timeout(Timeout { action: kind, id, target: self.to, timeout });
        }
        if error.is_unreachable() {
            RPCError::Unreachable(Unreachable::new(error))
        } else {
            RPCError::Network(NetworkError::new(error))
        }
    }

    /// Decodes and notes the answer to an append.
    pub(super) fn answered(&self, sent: &Sent, answer: &[u8]) -> Result<AppendResult<Types>, CallError> {
        let mut reply = read_append_reply(answer, sent.previous, sent.last).map_err(CallError::Answer)?;
        if let Err(AppendError::HigherVote(vote)) = &mut reply {
            *vote = believed(*vote, sent.vote);
        }
        self.pool.answered(self.to, &self.member, sent.vote, sent.acknowledged, &reply);
        Ok(reply)
    }

    /// Asks for a vote or a pre-vote. A log that lacks what it acknowledged cannot lead, and asks for neither.
    async fn ask_for_vote(
        &self,
        call: Call,
        request: VoteRequest<Types>,
        length: Nanos,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let kind = RPCTypes::Vote;
        if !self.pool.may_stand() {
            return Err(self.failed(&CallError::LogBehind, kind));
        }
        let answer = self.call(ChannelUse::Signs, call, write_vote_request(&request), kind, length).await?;
        let reply = read_vote_reply(&answer).map_err(|error| self.failed(&CallError::Answer(error), kind))?;
        Ok(VoteResponse { vote: believed(reply.vote, request.vote), ..reply })
    }

    /// Sends a snapshot: announces it, sends pieces from the offset that the follower has reached, and ends it. Returns
    /// the vote that the follower knows afterwards.
    async fn send_snapshot(&self, vote: Vote, snapshot: &SnapshotFile) -> Result<Vote, CallError> {
        let Self { pool, to, member, .. } = self;
        let call = |call, bytes, length| pool.call(*to, member, ChannelUse::Snapshots, call, bytes, length);
        let offer = SnapshotOffer { vote, head: snapshot.head.clone(), bytes: snapshot.bytes };
        let reply = call(Call::SnapshotBegin, write_offer(&offer), SNAPSHOT_PIECE_TIMEOUT).await?;
        let mut offset = match read_offer_reply(&reply).map_err(CallError::Answer)? {
            OfferReply::From(offset) => offset,
            OfferReply::HigherVote(higher) => return Ok(believed(higher, vote)),
        };
        let mut buffer = Buffer::heap(SNAPSHOT_PIECE_BYTES_MAX);
        while offset < snapshot.bytes {
            let (count, back) = snapshot.file.read_at(buffer, 0..SNAPSHOT_PIECE_BYTES_MAX, offset).await;
            buffer = back;
            let unreadable = |text: String| CallError::Refused { text };
            let count = count.map_err(|errno| unreadable(format!("our snapshot cannot be read: {errno}")))?;
            if count == 0 {
                return Err(unreadable("our snapshot is shorter than it was".to_owned()));
            }
            let piece = write_piece(snapshot.head.point, offset, &buffer.memory()[..count]);
            let reply = call(Call::SnapshotPiece, piece, SNAPSHOT_PIECE_TIMEOUT).await?;
            let due = offset + count as u64;
            offset = read_number(&reply).map_err(CallError::Answer)?;
            if offset != due {
                // The follower has another part than expected. To continue could mean sending the same piece forever.
                return Err(CallError::Answer(CodecError::Unknown { of: "piece of a snapshot", found: 0 }));
            }
        }
        let reply = call(Call::SnapshotEnd, write_offer(&offer), SNAPSHOT_INSTALL_TIMEOUT).await?;
        let known = believed(read_one_vote(&reply).map_err(CallError::Answer)?, vote);
        if known == vote {
            pool.answered(*to, member, vote, LogPosition::START, &Ok(snapshot.head.point.log_id()));
        }
        Ok(known)
    }
}

impl RaftNetworkV2<Types> for Client {
    type SnapshotData = SnapshotFile;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Result<AppendResult<Types>, RPCError<Types>> {
        let kind = RPCTypes::AppendEntries;
        let length = if request.entries.is_empty() { soft(&option) } else { APPEND_TIMEOUT };
        let bytes = write_append(self.pool.replica().group, &request);
        let sent = Sent::of(&request, self);
        let answer = self.call(self.purpose, Call::Append, bytes, kind, length).await?;
        self.answered(&sent, &answer).map_err(|error| self.failed(&error, kind))
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<AppendResult<Types>, RPCError<Types>>>, RPCError<Types>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + Unpin + 'static,
    {
        let patience = self.patience(&option);
        let stream: BoxStream<'s, _> = Box::pin(Pipeline::begin(self, input, patience).flatten_stream());
        Box::pin(ready(Ok(stream)))
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let begun = Core::current().now();
        let reply = self.ask_for_vote(Call::Vote, request, soft(&option).max(VOTE_TIMEOUT)).await?;
        if reply.vote_granted {
            let now = Core::current().now();
            self.pool.slow_votes().note(now.since(begun), now);
        }
        Ok(reply)
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        if self.pool.slow_votes().is_settling(Core::current().now()) {
            return Err(self.failed(&CallError::Settling, RPCTypes::Vote));
        }
        self.ask_for_vote(Call::PreVote, request, soft(&option)).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot<Leader, Membership, SnapshotFile>,
        cancel: impl Future<Output = ReplicationClosed> + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let send = self.send_snapshot(vote, &snapshot.snapshot);
        match CoreRuntime::select2(cancel, send).await {
            Select2::First(closed) => Err(StreamingError::Closed(closed)),
            Select2::Second(Ok(vote)) => Ok(SnapshotResponse::new(vote)),
            Select2::Second(Err(error)) => Err(self.failed(&error, RPCTypes::InstallSnapshot).into()),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RPCError<Types>> {
        let bytes = write_transfer(&request);
        let kind = RPCTypes::TransferLeader;
        self.call(ChannelUse::Signs, Call::Transfer, bytes, kind, soft(&option)).await.map(|_taken| Ok(()))
    }
}
