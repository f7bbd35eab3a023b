//! Table of the admin endpoint's routes. No other place lists them.
//!
//! A row has the route's name, method and path, the types of its body and of its answer, its [`Right`], its
//! [`Effect`], and its `Handler`. The comment above a row is the route's description in the manual.

#[cfg(test)]
pub(crate) use super::declaration::Visitor;
pub use super::declaration::{Effect, Method, Right, Route};
use super::declaration::{Entry, Handled, Handler, declare};
use super::elsewhere::Wanted;
pub use super::formats::{
    AnswerFormat, BodyFormat, Bytes, Html, MetricsText, NoBody, ObjectsBody, TailPiece,
};
use super::{
    access, backups, change, content, duties, elsewhere, health, members, placement, recovery, segments,
    status, tails, trash, views,
};
use crate::daemon::cuts::messages::{RunBody, RunReport};
use crate::daemon::cuts::{requests as cuts, runners};
use crate::daemon::http::Empty;
use crate::daemon::page::PAGE;
use crate::daemon::recent::LogReport;
use crate::daemon::{buckets, keys, overview, watch};
use crate::flows::restore::{ObjectsAnswer, restore_objects};
use crate::handles::restore::RestoredFiles;
use crate::shard::types::duties::ClusterReport;
use crate::shard::types::health::ScrubReport;
use crate::shard::types::placement::PlacementReport;
use crate::shard::types::recovery::ShardRecovery;
use crate::shard::types::trash::{TrashListing, TrashRestored};
use crate::uring::block_on;

declare! {
    /// Returns the [status page](status.md#the-status-page).
    Page: Get "/", NoBody => Html, Open, Question,
        Here(|_, _| Ok(Html(PAGE.to_owned())));

    /// Answers 200 while the process answers.
    Liveness: Get "/livez", NoBody => Empty, Open, Question,
        Here(|_, _| Ok(Empty {}));

    /// Answers 200 if the node is ready, and otherwise 503. A token gets the reasons.
    Readiness: Get "/readyz", NoBody => Empty, Open, Question,
        Here(|call, _| status::ready(call.engine));

    /// Answers 200 if [clients should come here](s3.md#readiness-and-stops), and otherwise 503. A token gets the
    /// reason.
    ClientReadiness: Get "/-/ready", NoBody => Empty, Open, Question,
        Here(|call, _| status::ready_for_clients(call.engine));

    /// Returns the [metrics](metrics.md) in the text format of Prometheus.
    Metrics: Get "/metrics", NoBody => MetricsText, Figures, Question,
        Here(|call, _| status::metrics_of(call.engine).map(MetricsText));

    /// Returns the [verdict](status.md#the-verdict) without its reasons. The status is 200 for every verdict.
    Verdict: Get "/v1/verdict", NoBody => overview::VerdictWord, Figures, Question,
        Here(|call, _| call.gatherer.word(call.engine, elsewhere::figures));

    /// Returns the status of the node.
    Status: Get "/v1/status", NoBody => status::StatusReport, Read, Question,
        Here(|call, _| status::report(call.engine));

    /// Returns the access keys of the cluster and of this node's file, without their secrets.
    Keys: Get "/v1/keys", NoBody => keys::KeyList, Read, Question,
        Here(|call, _| keys::list(call.engine));

    /// Returns the buckets in the order of their names, gathered from all members.
    Buckets: Get "/v1/buckets", NoBody => buckets::BucketList, Read, Question,
        Here(|call, _| buckets::list(call.engine));

    /// Returns the whole cluster, gathered from all members.
    Cluster: Get "/v1/cluster", NoBody => ClusterReport, Read, Question,
        Here(|call, _| duties::cluster(call.engine));

    /// Returns the latest events of the log, 50 at most, of level `info` and above.
    Log: Get "/v1/log", NoBody => LogReport, Read, Question,
        Here(|_, _| Ok(LogReport::now()));

    /// Returns `members`, `heard` and `level` of the status.
    Members: Get "/v1/members", NoBody => status::MembersReport, Read, Question,
        Here(|call, _| status::members(call.engine));

    /// Returns the verdict with the state of the whole cluster. The status is 200 for every verdict.
    Overview: Get "/v1/overview", NoBody => overview::Overview, Read, Question,
        Here(|call, _| call.gatherer.overview(call.engine, elsewhere::figures));

    /// Returns the placement of the shards.
    Placement: Get "/v1/placement", NoBody => PlacementReport, Read, Question,
        Here(|call, _| placement::show(call.engine));

    /// Returns a page of a shard's manifest, in the order of paths.
    Segments: Get "/v1/segments", segments::SegmentsQuery => health::SegmentRows, Read, Question,
        AnyHolder(|query| Wanted::shard(query.shard), |local, query| segments::page(local.engine, query));

    /// Registers, updates or deletes paths in one batch.
    Change: Post "/v1/change", change::ChangeBody => change::ChangeReport, Full, Repeatable,
        Here(|call, body| change::change(call.engine, &body));

    /// Registers new files and deletes the segments that they replace, in one batch.
    Compact: Post "/v1/compact", duties::CompactBody => change::ChangeReport, Full, Once,
        Here(|call, body| duties::compact(call.engine, body));

    /// Lists, confirms or discards the deletions that a watched directory of this node holds back, or its kept cuts.
    Deletions: Post "/v1/deletions", watch::DeletionsBody => watch::DeletionsReport, Full, Once,
        Here(|call, body| cuts::deletions(call.engine, &body).unwrap_or_else(|| watch::answer(call.engine, &body)));

    /// Answers when a majority has everything that the engine's directory has now.
    WaitForCut: Post "/v1/cuts/wait", cuts::WaitBody => cuts::WaitReport, Full, Question,
        Here(|call, body| cuts::wait(call.engine, &body));

    /// Connects the node to a process of `ringway run` on its host. It is for that command only.
    Run: Post "/v1/run", RunBody => RunReport, Full, Once,
        Here(|call, body| runners::connect(call.engine, &body));

    /// Changes the plan for a member or a lease, or fixes the shards for buckets.
    ChangeDuties: Post "/v1/duties", duties::DutyBody => Empty, Full, Repeatable,
        Here(|call, body| duties::change(call.engine, body).map(|()| Empty {}));

    /// Gives a new node with a join token the cluster's secret and members, and the access keys of S3, encrypted.
    /// During a change of the secret it takes tokens of both; one of the previous secret yields only that secret.
    /// The body has a proof of its own, so it needs no `Authorization`.
    Invite: Post "/v1/invite", duties::InviteBody => duties::InviteReport, Open, Question,
        Here(|call, body| duties::invite(call.engine, call.access, &body));

    /// Waits until every file of the node has a good copy elsewhere, and names those that have none.
    Copies: Post "/v1/copies", members::CopiesBody => members::RemovalReport, Full, Question,
        Here(|call, body| members::wait_for_copies(call.engine, &body));

    /// Raises the [level](../internals/formats.md#levels) of the cluster.
    RaiseLevel: Post "/v1/level", members::LevelBody => members::LevelReport, Full, Repeatable,
        Here(|call, body| members::raise_level(call.engine, &body));

    /// Sets or removes an operator's pin of a shard, and returns the placement.
    Pin: Post "/v1/pin", placement::PinBody => PlacementReport, Full, Repeatable,
        Here(|call, body| placement::pin(call.engine, &body));

    /// Changes the rules of placement, and returns the placement. Values that are missing stay as they are.
    ChangePlacement: Post "/v1/placement", placement::PlacementBody => PlacementReport, Full, Repeatable,
        Here(|call, body| placement::change(call.engine, &body));

    /// [Recovers one shard](damage-and-recovery.md#recovery-of-one-shard), or reports what that would do. Answers 409
    /// if the shard needs no recovery.
    Recover: Post "/v1/recover", recovery::RecoveryBody => ShardRecovery, Full, Once,
        Here(|call, body| recovery::recover(call.engine, &body));

    /// Reads the configuration again.
    Reload: Post "/v1/reload", NoBody => access::ReloadReport, Full, Repeatable,
        Here(|call, _| call.access.reload());

    /// Adds or removes a member, or changes its role.
    ChangeMembers: Post "/v1/members", members::MemberBody => members::RemovalReport, Full, Repeatable,
        Here(|call, body| members::change_members(call.engine, body));

    /// Returns the digests of a segment's chunks.
    Chunks: Post "/v1/chunks", content::ChunksBody => content::ChunksReport, Full, Question,
        AnyHolder(|body| Wanted::shard(body.shard), |local, body| content::chunks(local.engine, &body));

    /// Returns a page of the present version of a shard, whose files stay until the view was not used for a minute.
    /// Answers 409 without a leader.
    View: Post "/v1/view", views::ViewBody => views::ViewPage, Full, Question,
        AnyHolder(views::ViewBody::wanted, |local, body| local.views.page(local.engine, body));

    /// Records that a complete backup has ended, for the metric of its age.
    RecordBackup: Post "/v1/backup", backups::BackupBody => Empty, Full, Repeatable,
        Here(|call, body| backups::record(call.engine, &body));

    /// Returns the content of one chunk, at most 1 MiB, as bytes. Further segments may follow it.
    Content: Post "/v1/content", content::ContentBody => Bytes, Full, Question,
        AnyHolder(|body| Wanted::shard(body.shard), |local, body| content::content(local.engine, local.views, &body));

    /// Reads segments again, repairs the damaged ones, and answers when that is done.
    Scrub: Post "/v1/scrub", health::ScrubBody => ScrubReport, Full, Question,
        OwnCopy(|body| body.shard, |call, body| health::scrub(call.engine, body));

    /// Gives a file of the node's engine its registered content again.
    RestoreFile: Post "/v1/restore", health::RestoreBody => health::RestoreReport, Full, Once,
        OwnCopy(|body| body.shard, |call, body| health::restore(call.engine, body));

    /// Brings a shard up to date, and answers when it is.
    SyncShard: Post "/v1/sync", health::SyncBody => health::SyncReport, Full, Question,
        OwnCopy(|body| body.shard, |call, body| health::sync(call.engine, &body));

    /// Makes a restored file of the shard's directory a growing file that is durable on a majority. If other nodes
    /// hold the shard, it only compares.
    RestoreTail: Post "/v1/tail-restore", tails::TailRestoreBody => tails::TailRestoreReport, Full, Repeatable,
        AnyHolder(|body| Wanted::shard(body.shard), |local, body| tails::restore(local, &body));

    /// Takes one request of a transfer, by which `backup restore` puts objects. The node passes it on to a writer of
    /// the shard. The body is one line of JSON, followed by the bytes of its pieces. A transfer ends after about a
    /// minute without a request.
    RestoreObjects: Post "/v1/restore-objects", ObjectsBody => ObjectsAnswer, Full, Repeatable,
        Here(|call, body| Ok(block_on(restore_objects(call.engine, &body.0))));

    /// Ends a step of `backup restore`: answers when a majority has the registered files. It first puts the objects
    /// that the command of 0.1.19 has staged.
    Restored: Post "/v1/restored", RestoredFiles => Empty, Full, Repeatable,
        Here(|call, body| change::restored(call.engine, &body));

    /// Returns the next bytes of a growing file, after a line with the answer's JSON. Answers 409 if the file was
    /// removed or deleted.
    Tail: Post "/v1/tail", tails::TailBody => TailPiece, Full, Question,
        AnyHolder(|body| Wanted::shard(body.shard), |local, body| tails::follow(local.engine, body));

    /// Accepts for ten minutes that changes of the voters lose a growing file. Answers 404 if no member has it.
    AcceptTailLoss: Post "/v1/tail-loss", tails::TailPathBody => Empty, Full, Repeatable,
        OwnCopy(|body| body.shard, |call, body| tails::accept_loss(call.engine, &body).map(|()| Empty {}));

    /// Removes a growing file on every node. Answers 404 if there is none.
    RemoveTail: Post "/v1/tail-remove", tails::TailPathBody => Empty, Full, Once,
        OwnCopy(|body| body.shard, |call, body| tails::remove(call.engine, &body).map(|()| Empty {}));

    /// Returns a page of the files in the trashes of all members.
    Trash: Post "/v1/trash/list", trash::TrashListBody => TrashListing, Read, Question,
        Here(|call, body| trash::list(call.engine, &body));

    /// Returns up to 1 MiB of a file in a member's trash, as bytes that are not verified.
    TrashContent: Post "/v1/trash/content", trash::TrashContentBody => Bytes, Full, Question,
        Here(|call, body| trash::content(call.engine, &body));

    /// Brings files back into a shard, and answers when that is done. For a shard with buckets, the node passes the
    /// request on to a writer.
    RestoreTrash: Post "/v1/trash/restore", trash::TrashRestoreBody => TrashRestored, Full, Repeatable,
        Chosen(trash::other_writer, |local, body| trash::restore(local.engine, &body));

    /// Removes the files in this node's trash. The answer has their number and their space, and 0 in the other numbers.
    EmptyTrash: Post "/v1/trash/empty", trash::TrashEmptyBody => trash::TrashEmptied, Full, Once,
        Here(|call, body| trash::empty(call.engine, &body));

    /// Makes a bucket, or sets its quota or its time in the trash.
    ChangeBucket: Post "/v1/buckets", buckets::BucketChange => buckets::BucketChanged, Full, Repeatable,
        Here(|call, body| buckets::change(call.engine, body));

    /// Adds or removes an access key of the cluster. With 500, the change may have happened.
    ChangeKey: Post "/v1/keys", keys::KeyBody => keys::KeyChanged, Full, Repeatable,
        Here(|call, body| keys::change(call.engine, body, call.is_private));

    /// Takes one step of a [restore](../operation.md#a-bucket-as-it-was), and returns its progress. Each request may
    /// be repeated. The restore pauses after 3 s without a request, and ends after ten minutes without one.
    RestoreBucket: Post "/v1/buckets/restore", buckets::RestoreStep => buckets::RestoreProgress, Full, Repeatable,
        Here(|call, body| buckets::step(call.engine, body));

    /// [Erases the past](../operation.md#erase-a-key-for-good) of a bucket or of one key, and returns the members that
    /// have confirmed it so far. Answers 404 if the cluster has never had the bucket.
    ForgetBucket: Post "/v1/buckets/forget", buckets::ForgetBody => buckets::Forgotten, Full, Repeatable,
        Here(|call, body| buckets::forget(call.engine, body));

    /// Makes another member the leader of a group.
    TransferLeader: Post "/v1/transfer-leader", members::TransferBody => Empty, Full, Repeatable,
        Here(|call, body| members::transfer_leader(call.engine, &body));
}
