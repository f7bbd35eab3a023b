//! Last step of every restore into a shard, from a backup or from the trash: makes objects of the files that were
//! objects, and waits until a majority has all files.

use std::collections::BTreeSet;
use std::{fs, io};

use super::shard::Shard;
use crate::base::buckets::{
    BUCKET_EXPIRY, BUCKET_RECORDS, BUCKET_RESTORES, DELETED_BUCKET, bucket_of, describes_bucket,
};
use crate::base::ids::{Nanos, SegmentId, UnixNanos};
use crate::shard::types::batch::Batch;
use crate::shard::types::change::{ChangeError, NewSegment};
use crate::shard::types::condition::Condition;
use crate::shard::types::content::{Content, NewFile, PutContent};
use crate::shard::types::error::LocateError;
use crate::state::manifest::RESERVED_COMPONENT;
use crate::store::blocking::placer::is_staged_name;

/// Time-out of each wait in which no bytes move.
const WITHIN: Nanos = Nanos::from_secs(30);

/// Files that a restore has brought to a node.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RestoredFiles {
    /// Shard of the files.
    pub shard: u32,
    /// Files that are to become objects.
    pub objects: Vec<RestoredObject>,
    /// Paths that the restore has registered.
    pub registered: Vec<String>,
}

/// Verified content of an object, and what the manifest knew of it.
#[derive(Clone, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RestoredObject {
    /// Path of the object.
    pub path: String,
    /// Name of the content's file, in the folder `.ringway` of the shard's directory. The caller removes it.
    pub staged: String,
    /// Time of the put, in nanoseconds since 1970.
    pub put_at: u64,
    /// Storage tier.
    pub tier: u8,
    /// Names and values of the labels.
    pub labels: Vec<(String, String)>,
    /// Segment that the object replaces. Without one, the path has to be free.
    pub replaces: Option<String>,
    /// Root of the content's digest tree, in hexadecimal.
    pub root: Option<String>,
}

impl Shard {
    /// Puts all of the objects or none, and returns when a majority has them and the registered files. The call
    /// blocks, and may be repeated.
    ///
    /// # Errors
    /// The errors of a commit. `NoMajority` names a registered file too.
    #[doc(hidden)]
    pub fn finish_restore(&self, files: &RestoredFiles) -> Result<(), ChangeError> {
        let objects = self.within(WITHIN).make_way_for_buckets(&files.objects)?;
        if let Some(first) = objects.first() {
            let mut batch = Batch::new().once(format!("{}-{}", first.staged, objects.len()));
            for object in objects {
                let condition = match object.replaces.as_deref().and_then(SegmentId::parse) {
                    Some(id) => Condition::segment(&object.path, id),
                    None => Condition::not_registered(&object.path),
                };
                let tier = object.tier;
                let labels = object.labels.clone();
                let new = NewSegment { tier, labels, ..NewSegment::at(&object.path) };
                let root = object.root.as_deref().and_then(|root| root.parse().ok());
                let content = self.take_staged(object)?;
                batch = batch.put_again(new, content, UnixNanos(object.put_at), root).require(condition);
            }
            self.within(WITHIN).commit(batch).wait()?;
        }
        let paths = files.registered.clone();
        self.ask(async move |shard| shard.objects.wait_for_majority(&paths, WITHIN).await).wait()
    }

    /// Returns the objects to put. A key must not meet the file that the deletion of its bucket has left, so that file
    /// goes, and the bucket exists again. A bucket that exists keeps its record and its settings.
    fn make_way_for_buckets<'a>(
        &self,
        objects: &'a [RestoredObject],
    ) -> Result<Vec<&'a RestoredObject>, ChangeError> {
        let is_left = |labels: &[(String, String)]| labels.iter().any(|(name, _)| name == DELETED_BUCKET);
        let find = |path: &str| match self.get(path).wait() {
            Ok(found) => Ok(Some(found.info().clone())),
            Err(LocateError::NotFound) => Ok(None),
            Err(_) => Err(ChangeError::NoMajority { path: path.to_owned() }),
        };
        let has_record =
            |bucket: &str| objects.iter().any(|one| one.path.strip_prefix(BUCKET_RECORDS) == Some(bucket));
        for bucket in BTreeSet::from_iter(objects.iter().filter_map(|object| bucket_of(&object.path))) {
            if let Some(left) = find(bucket)?.filter(|left| is_left(&left.labels)) {
                let batch = Batch::new().require(Condition::segment(bucket, left.id)).delete(bucket);
                let batch = if has_record(bucket) {
                    batch
                } else {
                    batch.put(format!("{BUCKET_RECORDS}{bucket}"), "")
                };
                self.commit(batch).wait()?;
            }
        }
        let mut wanted = Vec::new();
        for object in objects {
            let is_needless = if is_left(&object.labels) {
                has_record(&object.path) || find(&format!("{BUCKET_RECORDS}{}", object.path))?.is_some()
            } else if let Some(bucket) = object.path.strip_prefix(BUCKET_EXPIRY) {
                // Old rules must not take the keys of a bucket that exists. A restore brings them before the record.
                find(&format!("{BUCKET_RECORDS}{bucket}"))?.is_some() || find(&object.path)?.is_some()
            } else {
                // No restore of a bucket goes on from a backup.
                object.path.starts_with(BUCKET_RESTORES)
                    || (describes_bucket(&object.path).is_some() && find(&object.path)?.is_some())
            };
            wanted.extend((!is_needless).then_some(object));
        }
        Ok(wanted)
    }

    /// Gives the staged file of an object the name of a private file.
    fn take_staged(&self, object: &RestoredObject) -> Result<Content, ChangeError> {
        let refused =
            |why: &dyn ToString| ChangeError::File { path: object.path.clone(), why: why.to_string() };
        let staged = self.directory().join(RESERVED_COMPONENT).join(&object.staged);
        if !is_staged_name(&object.staged) {
            return Err(refused(&"no restore has staged its content"));
        }
        let private: NewFile = self.create().wait()?;
        let name = private.name.path();
        match fs::remove_file(&name).and_then(|()| fs::hard_link(staged, &name)) {
            Ok(()) => Ok(Content(PutContent::File(private.into_name()))),
            Err(error) if error.kind() == io::ErrorKind::StorageFull => {
                Err(ChangeError::DiskFull { why: error.to_string() })
            }
            Err(error) => Err(refused(&error)),
        }
    }
}
