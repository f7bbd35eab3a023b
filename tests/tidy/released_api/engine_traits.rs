//! Traits of the types of `ringway::engine` at level 1.

use std::error::Error;
use std::fmt::{Debug, Display};
use std::hash::Hash;

use ringway::engine::*;
#[cfg(feature = "daemon")]
use serde::{Serialize, de::DeserializeOwned};

traits! {
    Clone, Debug, Default, Eq, Send, Sync, Unpin => Frozen HistogramStatus ProposalStatus
        TransferStatus TransportStatus RegistrarStatus NodeStatus AllSynced Walk Verified;
    Clone, Debug, Default, Send, Sync, Unpin => Builder;
    Clone, Debug, Display, Eq, Send, Sync, Unpin => Behind Damage;
    Clone, Debug, Eq, Send, Sync, Unpin => Adopted Change Committed Sealed ActiveFile Checkpointed
        Check Event EventSegment What CountStatus RateStatus WorkStatus RefusedChange Rejoining Locator
        ConnectionStatus CoreStatus FindingStatus GroupStatus MemberStatus SeatStatus SegmentPage
        SegmentStatus ShardStatus UnavailableStatus Found Skipped Damaged;
    Clone, Debug, Send, Sync, Unpin => Engine Shard PullOptions ServeOptions;
    Clone, Eq, Error, Send, Sync, Unpin => AdoptError ChangeError CheckpointError DoctorError
        BootstrapError LocateError RatesError TransferLeaderError IdentityError MemberError OnDiskError
        PullError EnqueueError RejoinError ServeError RootError SyncError;
    Copy, Debug, Default, Display, Eq, Send, Sync, Unpin => EventCursor;
    Copy, Debug, Default, Eq, Send, Sync, Unpin => Sent Ask Durability CheckpointStatus LagStatus
        PeerStatus WalkStatus PullProgress DigestProgress;
    Copy, Debug, Default, PartialEq, Send, Sync, Unpin => PullReport;
    Copy, Debug, Display, Eq, Send, Sync, Unpin => Lost SkipReason;
    Copy, Debug, Eq, Hash, Ord, Send, Sync, Unpin => Ticket;
    Copy, Debug, Eq, Ord, Send, Sync, Unpin => Standing;
    Copy, Debug, Eq, Send, Sync, Unpin => How MemberRole OnDisk Synced Facts;
    Copy, Eq, Error, Send, Sync, Unpin => EventsError NoSuchShard WaitError NoAnswer;
    Debug, Send, Sync, Unpin => Cut Checkpointing GuestCore GuestNode PinnedSegment Segment;
    Debug, Send, Unpin => DirectoryAdapter;
    Error, Send, Sync, Unpin => CommitError CutError OpenError GuestError;
    Send, Unpin => SealRule;
    From<RootError> => AdoptError RejoinError;
    From<NoAnswer> => ChangeError CheckpointError BootstrapError EventsError LocateError OpenError
        RatesError TransferLeaderError WaitError MemberError EnqueueError SyncError;
    From<ChangeError> => CheckpointError;
    From<Vec<ActiveFile>> => Frozen;
}

#[cfg(feature = "daemon")]
traits! {
    Serialize, DeserializeOwned => Sent CheckpointStatus CountStatus HistogramStatus LagStatus PeerStatus
        ProposalStatus RateStatus TransferStatus TransportStatus WalkStatus WorkStatus RegistrarStatus
        ConnectionStatus CoreStatus FindingStatus GroupStatus MemberStatus NodeStatus SeatStatus SegmentPage
        SegmentStatus ShardStatus UnavailableStatus;
    Serialize => Check Standing PullReport;
}
