//! Questions about buckets to this node's manifests and to its trash. All calls block.

use super::engine::Engine;
use super::past::{OldestRecords, PAGE_BYTES, kept_pasts, text_bytes};
use super::shard::Shard;
use crate::base::buckets::{
    BUCKET_EXPIRY, BUCKET_RECORDS, BUCKET_RESTORES, BUCKET_SETTINGS, KEEP_LABEL, QUOTA_LABEL, RULES_LABEL,
};
use crate::base::ids::{Nanos, ShardId, UnixNanos};
use crate::base::limits::PAGE_ENTRIES_MAX;
use crate::node::state::request::ask_core;
use crate::shard;
use crate::shard::types::buckets::{
    BucketNote, BucketRoom, BucketVersion, LiveBucket, NotePage, ShardBuckets, TrashedBucket, version_id,
};
use crate::shard::types::error::LocateError;
use crate::shard::types::reply::NoAnswer;
use crate::store::segment::{SegmentVersion, TrashIndex, TrashNote, TrashState};
use crate::uring::Room;

/// Notes that one page looks at. The cores wait for the table meanwhile.
const LOOKS_MAX: usize = 8192;

/// Buckets as one node knows them.
#[derive(Clone, Copy, Debug)]
pub struct LocalBuckets<'a>(pub &'a Engine);

#[expect(clippy::missing_errors_doc, reason = "each call fails only if the node does not answer")]
impl LocalBuckets<'_> {
    /// Returns the buckets of each shard that has any, in its manifest or in the trash. No key is read.
    pub fn figures(self) -> Result<Vec<ShardBuckets>, NoAnswer> {
        let shards = (0..self.0.config().shards).filter_map(|id| self.0.shard(ShardId(id)).ok());
        let trash = self.trash()?;
        let ask = |shard: Shard| {
            let records = self.0.local::<OldestRecords>();
            let trashed = trash.iter().flat_map(|trash| trash.buckets(shard.id()));
            let trashed = Vec::from_iter(trashed.filter(|one| one.room.inodes > 0).map(|one| one.bucket));
            let figures =
                shard.ask(async move |shard| Ok::<_, LocateError>(live_buckets(shard, &records, trashed)));
            (shard.id(), figures)
        };
        let asked = Vec::from_iter(shards.map(ask));
        let mut all = Vec::new();
        for (id, reply) in asked {
            let mut figures = reply.wait().unwrap_or(ShardBuckets { shard: id.0, ..ShardBuckets::default() });
            if let Some(trash) = &trash {
                (figures.noted_era, figures.noted) = trash.ranges_of(id, "");
                figures.trashed = Vec::from_iter(trash.buckets(id).into_iter().map(|one| TrashedBucket {
                    name: one.bucket,
                    files: one.room.inodes,
                    bytes: one.room.bytes,
                    keep_seconds: one.keep,
                    existed_at: one.existed_at,
                    whole: one.whole,
                }));
            }
            if figures.applied.is_some() || figures.noted_era > 0 {
                all.push(figures);
            }
        }
        Ok(all)
    }

    /// Returns the notes of a bucket's record and of its keys with a prefix, after the position `next` of a page.
    pub fn notes(
        self,
        shard: ShardId,
        bucket: &str,
        prefix: &str,
        after: Option<&str>,
    ) -> Result<NotePage, NoAnswer> {
        let Some(trash) = self.trash()? else { return Ok(NotePage::default()) };
        let record = format!("{BUCKET_RECORDS}{bucket}");
        let keys = format!("{bucket}/{prefix}");
        let (era, before) = trash.ranges_of(shard, bucket);
        let takes_files = trash.keeps_bucket(shard, bucket);
        let mut notes = Vec::new();
        let mut last = None;
        let mut looks = 0;
        let mut bytes = 0;
        let has_more = trash.look_after(shard, after.and_then(SegmentVersion::parse), &mut |note, state| {
            if note.path.starts_with(&keys) || *note.path == record {
                let mut note = bucket_note(note, state);
                note.is_pending &= takes_files;
                bytes += text_bytes(&note.version);
                notes.push(note);
            }
            last = Some(note.version);
            looks += 1;
            looks < LOOKS_MAX && bytes < PAGE_BYTES && notes.len() < PAGE_ENTRIES_MAX
        });
        let (era_after, after) = trash.ranges_of(shard, bucket);
        let ranges = [before, if era_after == era { after } else { Vec::new() }];
        Ok(NotePage { notes, next: last.filter(|_| has_more).map(|last| last.to_string()), era, ranges })
    }

    /// Lets the trash keep all versions of a bucket for a restore into a target, from now on. A time of 0 ends that.
    /// The restore reads the versions that were removed from `since` on.
    pub fn hold(
        self,
        shard: ShardId,
        bucket: &str,
        target: &str,
        since: UnixNanos,
        time: Nanos,
    ) -> Result<(), NoAnswer> {
        let bucket = bucket.to_owned();
        let target = target.to_owned();
        let held = ask_core(self.0.first_core(), async move |node| {
            let Some(trash) = &node.trash else { return Ok(()) };
            trash.index().hold(shard, &bucket, &target, since, time);
            Ok(())
        });
        held.wait()
    }

    /// Returns the room for a restore into a bucket, if the node knows it.
    pub fn room(self, shard: ShardId, bucket: &str) -> Result<Option<BucketRoom>, NoAnswer> {
        let bucket = bucket.to_owned();
        let pair = |room: Room| [room.bytes, room.inodes];
        let of_pasts = self.0.shard(shard).ok().and_then(|shard| {
            shard.ask(async |shard| Ok::<_, LocateError>(shard.store().space.yielding_pasts())).wait().ok()
        });
        let told = ask_core(self.0.first_core(), async move |node| {
            let Some(trash) = &node.trash else { return Ok(None) };
            Ok(trash.room_for_restore(shard, &bucket).await.map(|room| BucketRoom {
                free: pair(room.free.plus(of_pasts.unwrap_or_default())),
                for_undoing: room.for_undoing.map(pair),
                beside_undoing: pair(room.beside_undoing),
            }))
        });
        told.wait()
    }

    fn trash(self) -> Result<Option<TrashIndex>, NoAnswer> {
        let index = ask_core(self.0.first_core(), async |node| {
            Ok(node.trash.as_ref().map(|one| one.index().clone()))
        });
        index.wait()
    }
}

fn live_buckets(shard: &shard::Shard, records: &OldestRecords, trashed: Vec<String>) -> ShardBuckets {
    let state = shard.replica.manifest();
    let live = shard.buckets.sizes().into_iter().filter_map(|(name, size)| {
        let of = |folder: &str| state.by_path(&format!("{folder}{name}"));
        let number = |folder, label| of(folder)?.label(label)?.parse().ok();
        let record = of(BUCKET_RECORDS)?;
        Some(LiveBucket {
            objects: size.objects,
            bytes: size.bytes,
            uploads: shard.uploads.count_of(record.id),
            created: record.dated_at.0,
            keep_seconds: number(BUCKET_SETTINGS, KEEP_LABEL),
            quota_bytes: number(BUCKET_SETTINGS, QUOTA_LABEL),
            upload_bytes: shard.uploads.bytes_of(record.id),
            expiry_rules: number(BUCKET_EXPIRY, RULES_LABEL).unwrap_or(0),
            // The object of a restore outlasts a deletion of its bucket.
            is_restoring: of(BUCKET_RESTORES).is_some_and(|begun| begun.id > record.id),
            name,
        })
    });
    ShardBuckets {
        shard: shard.id().0,
        applied: Some(state.applied().0),
        era: state.clock().map(|clock| clock.era.time),
        live: live.collect(),
        pasts: kept_pasts(shard, records, trashed),
        ..ShardBuckets::default()
    }
}

fn bucket_note(note: &TrashNote, state: TrashState) -> BucketNote {
    let version = BucketVersion {
        path: note.path.to_string(),
        id: version_id(note.version.id),
        root: note.version.root.to_string(),
        bytes: note.bytes,
        labels: note.labels_and_put().0.to_vec(),
    };
    BucketNote {
        version,
        life: note.past.life(),
        is_kept: state == TrashState::Kept,
        is_pending: state == TrashState::Expected,
    }
}
