//! Enumerations in the bodies of frames. Each value has one code and one name.

use std::fmt;

use crate::base::wire::codec::{CodecError, Reader, Writer};
use crate::base::wire::field::Field;

macro_rules! words {
    ($(#[$doc:meta])* $name:ident: $int:ident, $what:literal {
        $($(#[$word_doc:meta])* $word:ident = $code:literal, $text:literal;)+
    }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
        pub enum $name {
            $($(#[$word_doc])* $word,)+
        }

        impl $name {
            /// All values, in the order of their codes.
            pub const ALL: &[Self] = &[$(Self::$word),+];

            /// Returns the code on the wire.
            #[must_use]
            pub const fn code(self) -> $int {
                match self {
                    $(Self::$word => $code,)+
                }
            }

            /// Returns the name in status and logs.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$word => $text,)+
                }
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(self.name())
            }
        }

        impl<'a> Field<'a> for $name {
            const FORM: &'static str = $what;
            const BYTES_MAX: usize = size_of::<$int>();

            fn read(reader: &mut Reader<'a>) -> Result<Self, CodecError> {
                match reader.$int()? {
                    $($code => Ok(Self::$word),)+
                    other => Err(CodecError::Unknown { of: $what, found: other.into() }),
                }
            }

            fn write(&self, writer: &mut Writer<'_>) -> Result<(), CodecError> {
                writer.$int(self.code());
                Ok(())
            }
        }
    };
}

words! {
    /// Role of the side that dials.
    Role: u8, "role" {
        /// A member of the cluster.
        Node = 1, "node";
        /// Reader of segments that is not a member of the cluster.
        Puller = 2, "puller";
    }
}

words! {
    /// Class of a connection's traffic. Bulk data has connections of its own, so that control messages never wait for
    /// it.
    Class: u8, "class" {
        /// Consensus, proposals, soft state and cluster operations.
        Control = 1, "control";
        /// Segments and snapshots.
        Bulk = 2, "bulk";
        /// Growing files, from level 6 of a cluster on. They wait neither for segments nor delay consensus.
        Tail = 3, "tail";
    }
}

words! {
    /// Purpose of a stream.
    Purpose: u8, "purpose" {
        /// Consensus of one group, including its snapshots.
        Raft = 1, "raft";
        /// Proposals that a node forwards to the leader.
        Manifest = 2, "manifest";
        /// Segments of one shard, or of a served directory and its list.
        Transfer = 3, "transfer";
        /// Announcements of nodes about a shard.
        Soft = 4, "soft";
        /// Segments of one shard for a lagging node. Segments that other nodes need at this moment go first.
        CatchUp = 5, "catch_up";
        /// A growing file, from its writer to one replica.
        Tail = 6, "tail";
        /// Contents of a put, from its proposer to one holder. From level 16 on.
        Put = 7, "put";
    }
}

words! {
    /// Step of the writer of a growing file.
    TailStep: u8, "tail_step" {
        /// Asks the replica to refuse all earlier epochs, and for the history of its copy.
        Promise = 1, "promise";
        /// Begins to send, with the history of the writer's file.
        Follow = 2, "follow";
        /// Appends bytes.
        Append = 3, "append";
        /// Asks for bytes of the replica's copy.
        Read = 4, "read";
        /// Asks for the replica's growing files whose paths follow the given one.
        List = 5, "list";
        /// Tells that an operator accepts the loss of a growing file.
        AcceptLoss = 6, "accept_loss";
        /// Tells how many bytes a majority has durably. From level 10 on.
        Majority = 7, "majority";
        /// Asks for a range of the copy, to repair a damaged one.
        Fetch = 12, "fetch";
        /// Asks for the digest of a range of the copy. From level 20 on.
        Digest = 13, "digest";
        /// Replaces a range of the copy that other copies have outvoted. From level 20 on.
        Replace = 14, "replace";
        /// Tells that a range which the copy will get has a single witness. From level 20 on.
        Unconfirmed = 15, "unconfirmed";
        /// Tells that a range of the copy is a witness again. From level 20 on.
        Confirmed = 16, "confirmed";
    }
}

words! {
    /// Answer of a replica to the writer of a growing file.
    TailAnswer: u8, "tail_answer" {
        /// The step is done.
        Done = 1, "done";
        /// The replica has promised another epoch.
        Superseded = 2, "superseded";
        /// The replica cannot take the step.
        Refused = 3, "refused";
    }
}

words! {
    /// Step of the proposer of a put.
    PutStep: u8, "put_step" {
        /// Begins a content whose bytes follow.
        Begin = 1, "begin";
        /// Begins a content that consists of segments.
        Join = 2, "join";
        /// Carries a piece of the content.
        Data = 3, "data";
        /// Ends the content with its length and its root.
        End = 4, "end";
        /// Asks the holder to keep the drafts for an entry.
        Confirm = 5, "confirm";
        /// Tells that all entries of the stream are decided.
        Release = 6, "release";
        /// Asks whether the holder could store so many bytes. It exists from level 20 on.
        Ask = 7, "ask";
    }
}

words! {
    /// Answer of a holder to the proposer of a put.
    PutAnswer: u8, "put_answer" {
        /// Bytes are written.
        Written = 1, "written";
        /// The segments are joined.
        Joined = 2, "joined";
        /// The drafts are durable, and are kept.
        Confirmed = 3, "confirmed";
        /// The holder has no room.
        Full = 4, "full";
        /// The holder has given the stream up.
        Failed = 5, "failed";
        /// The holder has a backlog.
        Behind = 6, "behind";
        /// The holder could store the bytes for which it was asked.
        Fits = 7, "fits";
    }
}

words! {
    /// Reason why a source refuses a request.
    Refusal: u16, "refusal" {
        /// The source does not have the segment.
        NotHere = 1, "not_here";
        /// The source knows the segment's id with another root. One side has applied newer entries of the manifest.
        Superseded = 2, "superseded";
        /// The source serves as many segments as it may. The requester asks later, or asks another node.
        Busy = 3, "busy";
        /// The requested range is not part of the segment or list.
        BadRange = 4, "bad_range";
        /// The source has the segment and knows that it is damaged.
        Damaged = 5, "damaged";
        /// The source is shutting down.
        ShuttingDown = 6, "shutting_down";
        /// The requester is not allowed to have the segment.
        NotAllowed = 7, "not_allowed";
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_code_decodes_to_its_own_value_only() {
        for refusal in Refusal::ALL {
            let code = refusal.code().to_le_bytes();
            assert_eq!(Refusal::read(&mut Reader::new(&code)), Ok(*refusal));
        }
        let found = Refusal::read(&mut Reader::new(&[0, 0]));
        assert_eq!(found, Err(CodecError::Unknown { of: "refusal", found: 0 }));
        assert_eq!(Role::read(&mut Reader::new(&[3])), Err(CodecError::Unknown { of: "role", found: 3 }));
    }
}
