//! Sends a snapshot to a follower: announces it, sends pieces from the offset that the follower has reached, and ends
//! it.

use crate::limits::{SNAPSHOT_INSTALL_TIMEOUT, SNAPSHOT_PIECE_BYTES_MAX, SNAPSHOT_PIECE_TIMEOUT};
use crate::raft::call::Call;
use crate::raft::plausible::believed;
use crate::raft::rpc::{
    OfferReply, SnapshotOffer, read_number, read_offer_reply, read_one_vote, write_offer, write_piece,
};
use crate::raft::snapshot::SnapshotFile;
use crate::raft::types::{LogPosition, Member, RaftId, Vote};
use crate::uring::Buffer;
use crate::wire::CodecError;

use super::error::CallError;
use super::pool::{ChannelUse, RpcPool};

/// Sends a snapshot. Returns the vote that the follower knows afterwards.
pub(super) async fn send_snapshot(
    pool: &RpcPool,
    to: RaftId,
    member: &Member,
    vote: Vote,
    snapshot: &SnapshotFile,
) -> Result<Vote, CallError> {
    let call = |call, bytes, length| pool.call(to, member, ChannelUse::Snapshots, call, bytes, length);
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
        pool.answered(to, member, vote, LogPosition::START, &Ok(snapshot.head.point.log_id()));
    }
    Ok(known)
}
