//! Commands that forget and hold the past of buckets.
//!
//! The archived types never change. A change needs a new format version, with new types beside these.

use rkyv::{Archive, Deserialize, Serialize};

use crate::base::ids::{LogIndex, NodeId};
use crate::base::wire::{DecodeError, ValueBytes, access_value, encode_value};

/// Command that exists from level 20 on. Each may be repeated, and needs no session and no right.
#[derive(Clone, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub enum CommandV20 {
    /// Adds to the running time, ends idle holds, and forgets the oldest versions of some buckets.
    Tick {
        /// Index of the last tick, or of the switch. After any other tick, this one adds no time.
        after: LogIndex,
        /// Nanoseconds for which the leader has run since it has applied that entry.
        ran: u64,
        /// Versions to forget, as far as no promise and no hold keeps them.
        forget: Vec<Forget>,
    },
    /// Keeps the horizon of a bucket from passing an index, or renews that.
    Hold {
        /// Name of the bucket.
        bucket: String,
        /// Name that tells the hold from the others of the bucket.
        holder: String,
        /// Index after which the state has to stay known.
        index: LogIndex,
    },
    /// Ends a hold.
    Release {
        /// Name of the bucket.
        bucket: String,
        /// Name of the hold.
        holder: String,
    },
    /// Raises the horizon of a bucket to this entry, whatever its promise and its holds say.
    Erase {
        /// Name of the bucket. With an empty one, the entry only has the replicas purge their files.
        bucket: String,
    },
}

/// Versions of one bucket that a tick is to forget.
#[derive(Clone, PartialEq, Eq, Debug, Archive, Serialize, Deserialize)]
pub struct Forget {
    /// Name of the bucket.
    pub bucket: String,
    /// Index of the last entry whose versions go.
    pub to: LogIndex,
}

impl CommandV20 {
    /// Returns the bytes to propose.
    #[must_use]
    pub fn encode(&self) -> ValueBytes {
        encode_value(self)
    }

    /// Returns the node on whose behalf a command changes the manifest, as `CommandV3::proposer` does.
    ///
    /// # Errors
    /// The bytes are not a command of this format, or there are too many.
    pub fn proposer(bytes: &[u8], sender: NodeId) -> Result<Option<NodeId>, DecodeError> {
        access_value::<ArchivedCommandV20>(bytes, &mut ValueBytes::new()).map(|_| Some(sender))
    }
}
