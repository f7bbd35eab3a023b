//! Fault injection for the tests of clusters.
//!
//! Each fault breaks one guarantee of the product on purpose, which proves that the checkers of the tests can fail. At
//! most one fault is active on a thread. Without the feature `sim`, `is` and `passes_command` are constants that return
//! false, so the compiler removes the faults.

#[cfg(feature = "sim")]
use std::{cell::Cell, sync::LazyLock};

/// Deliberate fault.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Broken {
    /// A replica skips a command now and then.
    CommandPassed,
    /// A hand-over is refused while its node only backs off from dialling the next writer.
    BackOffTakenForSilence,
    /// An entry counts as installed when it is applied.
    InstalledEarly,
    /// Chunks are accepted without a check of their digests.
    ChunksUnverified,
    /// Segments that a node finds missing at its start are not fetched.
    MissingForgotten,
    /// The number of concurrent fetches has no limit.
    FetchesUnbounded,
    /// A log that is reopened has lost the vote that the node gave.
    VoteForgotten,
    /// A node votes for every candidate, even for several in one term.
    VoteGrantedTwice,
    /// Entries are acknowledged while only the page cache holds them.
    EntriesUnflushed,
    /// A session forgets the outcomes of its proposals, so that a proposal that is sent again is applied again.
    AnswerForgotten,
    /// A manifest does not look at its receipts, so that a repeated change is judged as a new one.
    ReceiptIgnored,
    /// A manifest performs an attempt after a later one of the same call.
    LaterAttemptIgnored,
    /// A manifest performs a batch whose drafts were confirmed below its floor.
    FloorIgnored,
    /// The horizon of a bucket stays when a version is forgotten, or is not kept.
    HorizonStays,
    /// The lowest budget of any voter decides how much of the past stays.
    OneBudgetDecides,
    /// The past may exceed the smallest voter's disk.
    SmallestDiskIgnored,
    /// A budget counts no room for forgotten versions until their files are gone.
    LeavingUncounted,
    /// Below level 20, the room of each deleted key counts as about to be free, for good.
    LeavingBeforeSwitch,
    /// A full node looks at its disk ten times a second, although the other voters keep the past.
    OutvotedNodeHurries,
    /// A voter that is silent affords any past.
    SilentVoterAffords,
    /// A voter that has had no time to announce its budget affords nothing.
    BudgetsUnawaited,
    /// A write that lacks room does not wait for a past to give way.
    PastUnawaited,
    /// A bucket takes puts however much room its promised or held past has taken.
    FirmPastUnlimited,
    /// A tick forgets versions within the time that their bucket is promised.
    PromiseIgnored,
    /// A tick forgets versions that a restore holds.
    HoldIgnored,
    /// A hold is granted although the horizon has passed its index.
    HoldBeyondHorizon,
    /// A version ages by its date alone, and not by the running time too.
    VersionsAgeByDate,
    /// A snapshot is stored before the notes of the trash that no start makes again.
    NotesOutrun,
    /// A node notes the removal of a bucket's version only if it has the file.
    NotesNeedFiles,
    /// A change of the voters does not raise the floor.
    FloorIgnoresVoters,
    /// An object keeps its proposer's time, also if it replaces a newer one.
    ObjectTimeFalls,
    /// A node takes its own clock for the agreed time.
    OwnClockTrusted,
    /// The entries of a clock that has jumped and come back count at their dates.
    ReturnUnnoticed,
    /// A leader dates its first entries before the voters have told their time.
    ReadingsNotAwaited,
    /// The time of a log follows a fall at once.
    FallFollowed,
    /// After a fall of the clocks, a restore takes a time as the log has dated it.
    FallenClocksIgnored,
    /// A jump of a sole voter's clock counts for the age of keys.
    JumpsAge,
    /// A registrar does not ask for the outcome of proposals that an earlier process sent, and treats them as never
    /// applied.
    AskedAgain,
    /// A pinned version of a segment does not take its path back from an older version that landed there late.
    NameLeft,
    /// A resumed fetch ignores the chunks in its staging file and fetches them again.
    ProgressForgotten,
    /// A leader that has lost its vote stays the leader.
    LeadsWithoutVote,
    /// Segments that are no longer in the manifest are still fetched.
    GoneStillWanted,
    /// A scrub takes damaged chunks for sound ones.
    DamagePassedOver,
    /// The staging files of a segment are kept after the segment has left the manifest.
    GoneStaysStaged,
    /// Chunks pass even if a rate limit does not allow it.
    RateIgnored,
    /// The kind of work with the lowest precedence passes a rate limit first.
    SharesIgnored,
    /// Chunks pass without a call to the rate limiter.
    LimitPassedBy,
    /// A log accepts memberships that name this node but mean its previous log.
    PredecessorTaken,
    /// A log whose files are all missing starts anew, as if this node never had one.
    LogLossForgotten,
    /// A log whose newest files are missing continues with the older ones.
    NewestLossForgotten,
    /// A leader does not tell a member that its log lacks entries which the member had acknowledged.
    ReversionIgnored,
    /// A node founds a cluster without listening first for members of an existing one.
    FoundedUnheard,
    /// `rejoin` gives the data root a new incarnation, which no group knows.
    RejoinRenews,
    /// A leader that no quorum answers keeps its followers.
    QuorumLossUnprobed,
    /// An election begins while the last one still waits for slow disks.
    SlowVotesIgnored,
    /// A snapshot is stored while the disk may still hold log entries that contradict it.
    SnapshotOutrunsLog,
    /// A replica of the cluster group that starts anew admits only the members of the state that it has applied so far.
    PlacementEarly,
    /// A node whose disk was set back proposes under numbers that it has used already.
    NumbersRepeated,
    /// A removed node is disconnected while the group of a shard still counts its vote.
    VoterDismissed,
    /// A leader changes the voters although a majority of the future voters does not answer.
    ChangeUnanswered,
    /// A node is removed, or deletes a shard, without asking what the other holders have.
    CopiesUnasked,
    /// A holder claims every file that has ever landed on it, also a damaged one.
    LandingsCounted,
    /// The level of the cluster is raised although no member has promised to support it.
    LevelUnpromised,
    /// A node that missed the recovery joins the recovered cluster although some changes exist only on this node.
    JoinsWithLoss,
    /// The shards of a node that starts speak before the cluster's leader has confirmed their generations.
    GenerationUnconfirmed,
    /// A manifest takes changes of nodes that have lost the right to write.
    FenceIgnored,
    /// All generations of a cluster have the same id on the wire.
    GenerationUnmarked,
    /// The writer of a growing file begins with its own copy, without the promises of other replicas.
    TailUnpromised,
    /// The voters of a shard change while only the former ones have the last bytes of a growing file.
    TailVotersUnasked,
    /// A learner leaves its group while growing files count on its copies.
    TailLearnerDropped,
    /// A start does not write the bytes to the copy of a growing file that only its record has.
    TailBytesForgotten,
    /// A record empties the redo log of a growing file before the file is flushed.
    TailRedoLogDropped,
    /// The writer of a growing file tells its readers that a majority has all that it has itself.
    TailMajorityAssumed,
    /// The writer of a growing file acknowledges an append that only its own node has.
    TailAcknowledgedAlone,
    /// A manifest takes the seal of a growing file that was opened again.
    TailSealUnfenced,
    /// The copy of a removed growing file stays.
    TailEndIgnored,
    /// The engine's file stays at its path when another node removes the growing file.
    TailFileLeft,
    /// A leader does not complete growing files without a writer.
    TailUncompleted,
    /// The writer of a growing file counts an answer from before a cut for the bytes after it.
    TailCutUncounted,
    /// A node that has lost its copies of growing files takes part in openings as if it had never had any.
    TailFolderTrusted,
    /// A learner gets no vote while it lacks a file that no node has.
    LostFileAwaited,
    /// A small file that cannot land keeps the later ones waiting.
    SmallFilesQueued,
    /// A node lists no problems.
    ProblemsHidden,
    /// Placed shards have the writer of the cluster, even if that node does not hold them.
    WriterWithoutCopy,
    /// A node writes no shard until all of its shards have applied their latest fences.
    AllFencesAwaited,
    /// The queue takes changes of a node without the writer lease.
    QueueUnleased,
    /// A drain ends before this node has applied the changes of its queue.
    DrainEarly,
    /// Shards without a majority begin moves, and keep their slots.
    SlotsHeld,
    /// A recovery sets a log aside without landing the small files in it.
    LoggedFilesDropped,
    /// A shard that cannot be opened keeps its node from starting.
    ShardStopsNode,
    /// A shard whose deletion waits for a reader keeps the other shards of its core from opening and closing.
    PinStopsShards,
    /// A node does not ask for a connection from a node that it cannot dial.
    CallBacksUnasked,
    /// A read barrier returns what this node knows to be committed, without a question to the leader.
    BarrierSkipped,
    /// Each member gets the short barrier, however many voters there are.
    BarrierAlwaysShort,
    /// The cores flush no file and no directory.
    FlushesSkipped,
    /// A cut is taken from one look at the directory, whatever changes meanwhile.
    CutLookedOnce,
    /// The head of a cut is committed before a majority has its content.
    CutHeadEarly,
    /// A replica gives the markers of a cut their names before the data.
    CutMarkersFirst,
    /// A replica does not flush the folders in which it has landed files of a cut.
    CutUnflushed,
    /// A writer hands the lease over while its engine still runs.
    CutHandedEarly,
    /// A replica lands the markers of a table that was made again beside those of the former one.
    CutSpliced,
    /// A replica lands a new log beside one whose end it lacks.
    CutLogGap,
    /// A writer deletes the segments of a kept cut like those of any former one.
    KeptCutCollected,
    /// A later list of the shards for buckets replaces the first one.
    BucketShardsReplaced,
    /// A node tells the access keys that it has applied, without a question to the leader.
    KeysUnconfirmed,
    /// The tasks that replayed entries begin do not wait for the start of their shard.
    TasksBeforeStart,
    /// A replayed entry asks for the names of newer files that are in the way of its path.
    NewerNamesTaken,
    /// A large put gets its name before a majority has its bytes.
    ObjectNamedEarly,
    /// The confirmation of a draft counts for an entry with a later `since`.
    OldConfirmationCounted,
    /// A proposer lets the drafts go although its entry may still commit.
    ReleasedInDoubt,
    /// A node removes the source of a rename before the renamed file has landed.
    ObjectSourceDropped,
    /// A kept version lands as any other object does, by a hash or a copy of its source.
    VersionsCopied,
    /// Each kept version stays in the file of its own key, although another file has the same content.
    VersionsUnshared,
    /// A kept version becomes a name of whatever file has the name of its source.
    LinkUnchecked,
    /// A link gets its final name without an intent in the inventory.
    LinkWithoutIntent,
    /// A link is recorded without a flush of its folder.
    LinkUnsynced,
    /// Kept versions are fetched while live files wait.
    VersionsFetchedFirst,
    /// A node announces the kept versions that it lacks as held.
    VersionsAnnounced,
    /// The removal of a key without a file waits for the key's lost version.
    LostKeyStaysDonor,
    /// A holder does not tell its files while it lacks the later version of a lost key.
    LostVersionAwaited,
    /// The vote of a learner waits for a lost version that no fetch has asked for.
    UnaskedVersionAwaited,
    /// A node confirms an erasure without a purge of its log.
    ErasedLogKept,
    /// A snapshot from the leader replaces a log whose puts have not landed.
    SnapshotDropsPuts,
    /// A draft is confirmed without a flush of its content.
    DraftUnflushed,
    /// A draft is confirmed without a flush of its folder.
    DraftNameUnflushed,
    /// A draft is confirmed although its flush has failed.
    DraftFlushErrorIgnored,
    /// A draft of an earlier process lands without a flush.
    FoundDraftUnflushed,
    /// A confirmed draft goes with its stream, without a sweep.
    DraftDroppedUnswept,
    /// A released draft goes before the node has applied its entry.
    DraftReleasedEarly,
    /// The drafts of an earlier process count as never confirmed.
    DraftsDroppedAtStart,
    /// A draft goes although an unlanded version has its root.
    AwaitedDraftDropped,
    /// A sweep deletes the drafts whose entries a recovery has dropped.
    RecoveryDeletesDrafts,
    /// A version that is removed before it lands is kept for neither the trash nor its readers.
    UnlandedVersionDropped,
    /// No node keeps a version for a reader on another node.
    VersionNotKept,
    /// A range of a local file is returned without a check of its digest.
    RangesUnverified,
    /// Stored digests of leaves count without a check against the chunk list.
    LeavesUnchecked,
    /// A join copies the parts of an upload without a look at their digests.
    PartsUnverified,
    /// A part and a completion do not require the record of their upload, nor its owner.
    UploadUnrequired,
    /// The parts of uploads that have ended stay.
    PartsKept,
    /// A new part does not count as a use of its upload.
    UploadUseIgnored,
    /// New data may take the last byte of a disk.
    ReserveIgnored,
    /// The free space of a file system counts as true, also if it lacks the latest writes and removals.
    LateSpaceTrusted,
    /// A holder gives up data for a content whose told size cannot fit.
    ToldSizeIgnored,
    /// The bytes of a stream go to the holders before a majority has room for them all.
    RoomUnasked,
    /// Each name of a damaged file is repaired by itself.
    RepairedByName,
    /// Damaged names are linked to another file with their root, without a look at its content.
    MendedUnverified,
    /// The trash counts the size of a file that a held segment shares.
    SharedFileCharged,
    /// A copy goes although those that stay were not read.
    RotCounted,
    /// Each deleted file is removed by a task of its own.
    RemovalsUnbounded,
    /// A `Log` takes records after one that it has refused.
    RefusalsForgotten,
    /// The commit of a log is applied although its writer was replaced.
    CommitUnfenced,
    /// A reader of a log takes its own copy for complete when it catches up.
    LogEndUnasked,
    /// A new writer compares a growing file only with the copies whose promises have come in time.
    LateCopyUnasked,
    /// Bytes of a growing file that came from a single copy count as a second witness for it.
    SpreadCopyVotes,
    /// A node keeps no ballast.
    BallastUnused,
    /// A file whose flush has failed counts as durable after the next flush.
    FailedFlushForgotten,
    /// The hidden entries of puts that have ended stay.
    ObjectLeftoversKept,
    /// The blocking landing renames a file without a flush of its content.
    LandingContentUnflushed,
    /// The blocking landing flushes no folder.
    LandingNamesUnflushed,
    /// The blocking landing flushes the folder of a file, and none above it.
    LandingParentsUnflushed,
}

/// Fault with which every thread begins. The tests of real processes choose it by the variable `RINGWAY_BROKEN`.
#[cfg(feature = "sim")]
static OF_PROCESS: LazyLock<Option<Broken>> =
    LazyLock::new(|| match std::env::var("RINGWAY_BROKEN").ok()?.as_str() {
        "barrier" => Some(Broken::BarrierSkipped),
        "flushes" => Some(Broken::FlushesSkipped),
        other => panic!("RINGWAY_BROKEN is {other:?}: give barrier or flushes, or unset it"),
    });

#[cfg(feature = "sim")]
thread_local! {
    static BROKEN: Cell<Option<Broken>> = Cell::new(*OF_PROCESS);
    static COMMANDS: Cell<u64> = const { Cell::new(0) };
}

/// Activates a fault on this thread, or none.
#[cfg(feature = "sim")]
pub fn set(broken: Option<Broken>) {
    BROKEN.set(broken);
    COMMANDS.set(0);
}

/// Returns whether this fault is active.
#[cfg(feature = "sim")]
#[must_use]
pub fn is(broken: Broken) -> bool {
    BROKEN.get() == Some(broken)
}

/// Returns whether this fault is active.
#[cfg(not(feature = "sim"))]
#[must_use]
pub const fn is(_broken: Broken) -> bool {
    false
}

/// Returns whether a broken replica skips this command.
#[cfg(feature = "sim")]
#[must_use]
pub fn passes_command() -> bool {
    COMMANDS.set(COMMANDS.get() + 1);
    is(Broken::CommandPassed) && COMMANDS.get().is_multiple_of(23)
}

/// Returns whether a broken replica skips this command.
#[cfg(not(feature = "sim"))]
#[must_use]
pub const fn passes_command() -> bool {
    false
}
