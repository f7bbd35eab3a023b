//! Kinds of problems, with their names in JSON and metrics.

use std::fmt;

use crate::base::ids::Nanos;

use super::severity::Severity;

/// Declares each kind with its name, its usual severity, and the seconds for which a problem lasts before it is shown.
macro_rules! kinds {
    ($($(#[$doc:meta])* $variant:ident = $name:literal $severity:ident after $seconds:literal,)*) => {
        /// Kind of a [`Problem`](super::Problem). Later versions add kinds.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
        #[cfg_attr(test, derive(schemars::JsonSchema))]
        #[non_exhaustive]
        pub enum ProblemKind {
            $($(#[$doc])* #[cfg_attr(test, schemars(rename = $name))] $variant,)*
        }

        impl ProblemKind {
            /// Every kind that this version knows.
            pub const ALL: &[Self] = &[$(Self::$variant,)*];

            /// Returns the name in JSON, metrics and the log, such as `file_lost`.
            #[must_use]
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)*
                }
            }

            /// Returns the severity that a problem of this kind has, unless its reporter sets another one.
            #[must_use]
            pub fn severity(self) -> Severity {
                match self {
                    $(Self::$variant => Severity::$severity,)*
                }
            }

            /// Returns the time for which a problem of this kind lasts before it is shown.
            pub(crate) fn patience(self) -> Nanos {
                Nanos::from_secs(match self {
                    $(Self::$variant => $seconds,)*
                })
            }
        }
    };
}

kinds! {
    /// A group has no leader.
    NoLeader = "no_leader" Critical after 0,
    /// A member does not answer.
    MemberLost = "member_lost" Degraded after 0,
    /// A member is refused, because its version is too old for the cluster.
    MemberOutdated = "member_outdated" Degraded after 0,
    /// This node cannot dial a member at the address in the message, and uses connections that the member opens.
    MemberNotDialable = "member_not_dialable" Degraded after 6,
    /// The node is in no cluster yet.
    NotFounded = "not_founded" Critical after 30,
    /// The cluster is new or has old data, and cannot get a level at which this version runs.
    NotLifted = "not_lifted" Critical after 5,
    /// The cluster has removed the node, or has not added it.
    NotAMember = "not_a_member" Critical after 0,
    /// The configuration names members that the cluster lacks. It is a notice unless the node is alone.
    MemberNotAdded = "member_not_added" Degraded after 3,
    /// The removal of the node has begun, and is neither completed nor cancelled.
    BeingRemoved = "being_removed" Degraded after 0,
    /// The node is to vote, and does not yet.
    NotVoting = "not_voting" Degraded after 60,
    /// Members have another secret.
    SecretsDiffer = "secrets_differ" Degraded after 0,
    /// A member runs as before a recovery of the cluster, goes on from another one, or belongs to another founding.
    OtherGeneration = "other_generation" Degraded after 0,
    /// The node has started, and its shards take no changes until the cluster's leader has confirmed the placement.
    PlacementUnconfirmed = "placement_unconfirmed" Degraded after 5,
    /// A shard was recovered, and this node's files of it are still those of the generation before.
    RecoveryWaits = "recovery_waits" Degraded after 5,
    /// A shard was recovered without changes that this node had. The node keeps their files, and lists them.
    FilesOnlyHere = "files_only_here" Notice after 0,
    /// The node's certificate or one of its issuers ends soon, or has ended. It is a notice while peers accept the
    /// certificate.
    CertificateEnds = "certificate_ends" Degraded after 0,
    /// The node cannot use its configuration or a renewed certificate. It is a notice if changed keys only wait for a
    /// restart.
    ConfigNotInForce = "config_not_in_force" Degraded after 0,
    /// A lease is on, and no node can use it, in the cluster or in one shard.
    LeaseVacant = "lease_vacant" Degraded after 10,
    /// The writer of a directory with markers should change, and waits for its last cut or for a successor.
    HandOverWaits = "hand_over_waits" Degraded after 20,
    /// The copies of a shard are not where the rules of placement want them.
    PlacementWaits = "placement_waits" Degraded after 60,
    /// A placed shard has no leader, because too few of its nodes take part. The cluster's leader reports it.
    NoMajority = "no_majority" Critical after 3,
    /// A pin of a shard is not obeyed, or breaks another rule.
    PinWaits = "pin_waits" Degraded after 5,
    /// This node cannot open a shard, and runs its other shards
    /// (docs/reference/damage-and-recovery.md#a-shard-that-cannot-be-opened).
    ShardUnopened = "shard_unopened" Degraded after 0,
    /// The node lacks files that were committed a while ago.
    ShardBehind = "shard_behind" Degraded after 60,
    /// The manifest of another node differs from this node's.
    ManifestDiffers = "manifest_differs" Degraded after 0,
    /// A record that the node keeps for itself cannot be written.
    RecordUnwritable = "record_unwritable" Degraded after 0,
    /// The file system takes no more files of a shard.
    TooManyFiles = "too_many_files" Degraded after 0,
    /// A registered file has other content than was registered.
    FileChanged = "file_changed" Degraded after 0,
    /// The node cannot check a file, the files of a shard, or the record of a growing file.
    FileUnchecked = "file_unchecked" Degraded after 0,
    /// A group has stopped on this node after a fault, such as a failed flush of its log.
    GroupStopped = "group_stopped" Degraded after 0,
    /// The log of a group waits for space on the disk, for descriptors or for memory.
    LogFull = "log_full" Degraded after 0,
    /// The log of a group is lost, or lacks entries that it had acknowledged. This node gives no vote there.
    LogBehind = "log_behind" Degraded after 3,
    /// The snapshot of a group cannot be written, so its log grows.
    SnapshotFailing = "snapshot_failing" Degraded after 3,
    /// A member refuses the entries or the snapshot that this leader sends.
    ReplicationRefused = "replication_refused" Degraded after 10,
    /// The changes in the registrar's queue cannot be proposed.
    QueueStuck = "queue_stuck" Degraded after 5,
    /// A change has left the registrar's queue without being applied.
    ChangeDropped = "change_dropped" Degraded after 3,
    /// No node that answers has the content of a file.
    FileLost = "file_lost" Critical after 0,
    /// No node has served a file yet, although one may have it.
    FileUnavailable = "file_unavailable" Degraded after 10,
    /// A segment, a link, an empty folder or the copy of a growing file cannot be written on this node. Or the draft of
    /// a put cannot be read or removed.
    FileBlocked = "file_blocked" Degraded after 3,
    /// A file on this node is damaged, and not repaired yet.
    FileDamaged = "file_damaged" Degraded after 3,
    /// Old versions of a bucket's keys are not on this node, and are not on their way. No live file is concerned.
    VersionMissing = "version_missing" Notice after 3,
    /// The disk is full up to its reserve, or a file does not fit. The node stores no new objects, takes no appends,
    /// and fetching pauses.
    DiskFull = "disk_full" Degraded after 0,
    /// This node keeps a copy that it should give up, because the other nodes lack some of its files, or a reader has
    /// one pinned. Or the drafts of interrupted puts stay, because the shard takes no entry. Or the node cannot
    /// finish an erasure.
    CopyKept = "copy_kept" Notice after 5,
    /// Voters lack a growing file, and a change of voters waits for it. Or most voters lack one of this node's engine.
    GrowingFileBehind = "growing_file_behind" Degraded after 5,
    /// A log cannot begin its next file, or cannot seal one that has ended.
    RotationWaits = "rotation_waits" Degraded after 10,
    /// A journal cannot read its files or get a writer, or the commit of a log is being repeated.
    JournalWaits = "journal_waits" Degraded after 10,
    /// The quarantine has appends to a growing file that the cluster has gone on without, or with other bytes.
    AppendsSetAside = "appends_set_aside" Notice after 0,
    /// A large part of a watched directory has vanished, and the deletions wait for a confirmation.
    DeletionsHeld = "deletions_held" Degraded after 0,
    /// Files of a watched directory, or their removals, are not registered. Or the cuts of a directory lack something.
    NotRegistered = "not_registered" Degraded after 5,
    /// The directory of a shard does not get the files of the last cut.
    CutNotLanded = "cut_not_landed" Degraded after 10,
    /// The quarantine has files of an engine's directory that no cut has.
    FilesSetAside = "files_set_aside" Notice after 0,
    /// The trash cannot keep what the node deletes.
    TrashFailing = "trash_failing" Notice after 0,
    /// Traffic is plain beside certificates or without a permission, or a link is refused because it would be. It is a
    /// notice on a root of level 19 (docs/reference/upgrades.md#plain-links).
    TlsUnused = "tls_unused" Degraded after 0,
    /// Peers refuse the node's certificate for another reason than its end.
    CertificateRefused = "certificate_refused" Degraded after 0,
    /// Lines of the log are dropped, because its reader does not take them.
    LogStalled = "log_stalled" Notice after 0,
    /// A shard lacks space on so many nodes that the rest are no majority, and takes no writes. Or it lacks space on
    /// its writer, which then takes only puts.
    ShardFull = "shard_full" Critical after 0,
    /// The last `ringway run` of a shard has failed or lost its node, and none has followed. The problem's node is the
    /// one on which the engine ran last.
    EngineMissing = "engine_missing" Critical after 5,
    /// The engine of a shard fails again and again on a node.
    EngineFailing = "engine_failing" Degraded after 0,
    /// The node's clock is over a minute from the agreed time, or there is none. The verdict has it as a note.
    ClockDiffers = "clock_differs" Notice after 0,
    /// A disk of the node has stopped to complete reads or writes (docs/reference/hosts.md#disks).
    DiskHangs = "disk_hangs" Degraded after 0,
    /// This node cannot pass requests of S3 on to another one (docs/reference/s3-port.md#between-the-nodes). It is
    /// critical for a shard whose buckets fail by that.
    S3Unreachable = "s3_unreachable" Degraded after 0,
    /// The nodes' files of access keys differ, or such a file has an id of the cluster's keys
    /// (docs/reference/configuration.md#access-keys-of-s3).
    KeysDiffer = "keys_differ" Degraded after 0,
    /// Objects or uploads of a bucket are due by its rules, and cannot be deleted (docs/reference/s3.md#expiry).
    ExpiryWaits = "expiry_waits" Degraded after 30,
    /// A bucket takes no puts, because the versions that `--keep` promises or a restore holds have filled their room.
    /// The problem is a notice from 80 % of that room on.
    PastFull = "past_full" Degraded after 0,
    /// A bucket without `--keep` has lost versions of the last hour for lack of room.
    PastShortened = "past_shortened" Notice after 0,
    /// A problem of the embedding program, or one of a kind that only a later version knows.
    Other = "other" Degraded after 0,
}

impl ProblemKind {
    /// Returns the kind with this name. An unknown name gives [`Other`](Self::Other).
    #[must_use]
    pub fn named(name: &str) -> Self {
        Self::ALL.iter().copied().find(|kind| kind.name() == name).unwrap_or(Self::Other)
    }
}

impl fmt::Display for ProblemKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

#[cfg(feature = "serde")]
impl serde::Serialize for ProblemKind {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name())
    }
}

#[cfg(feature = "serde")]
impl<'de> serde::Deserialize<'de> for ProblemKind {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer).map(|name| Self::named(&name))
    }
}
