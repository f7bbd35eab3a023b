//! Uploads in parts that this node has begun. Each ends with the process, or after a day.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use ringway::{NodeId, Upload};

use super::wire::checksum::{Algorithm, Checksum};
use super::wire::conditions::Conditions;
use super::wire::error::{Code, Error, Result};
use super::wire::head::Head;
use super::wire::metadata::Metadata;
use super::wire::signature::{hex, unhex};

/// Most uploads of a node. Each has an open file.
const UPLOADS_MAX: usize = 1000;
/// Time after its last use for which an upload counts as moving.
const MOVING: Duration = Duration::from_secs(10);
const LIFE: Duration = Duration::from_hours(24);
/// Marks of the conditions in an id, whose other fields are hexadecimal. Clients send the id in each address.
const MATCHES: &str = "m";
const NONE_MATCHES: &str = "n";
const TAGS_BYTES_MAX: usize = 200;

#[derive(Default)]
pub(super) struct OpenUploads(Mutex<BTreeMap<String, Arc<OpenUpload>>>);

pub(super) struct OpenUpload {
    pub(super) id: String,
    pub(super) bucket: String,
    pub(super) key: String,
    pub(super) began: (SystemTime, Instant),
    pub(super) metadata: Metadata,
    /// Algorithm of the parts' checksums, and whether the object gets one of its bytes.
    pub(super) summing: Option<(Algorithm, bool)>,
    pub(super) file: Upload,
    pub(super) parts: Mutex<BTreeMap<u16, Part>>,
    /// Time of the last request. Each request in progress has a clone of the value.
    pub(super) used: Arc<Mutex<Instant>>,
    /// Lock of a completion. A repeated one waits for it.
    pub(super) completing: tokio::sync::Mutex<()>,
}

#[derive(Clone)]
pub(super) struct Part {
    pub(super) places: Vec<Range<u64>>,
    pub(super) bytes: u64,
    pub(super) etag: String,
    pub(super) checksum: Option<Checksum>,
    pub(super) time: SystemTime,
}

impl OpenUploads {
    pub(super) fn add(&self, upload: OpenUpload) -> Result<()> {
        let mut all = self.lock();
        Code::SlowDown.unless(
            all.len() < UPLOADS_MAX,
            "a node has at most 1,000 open uploads; complete or abort one",
        )?;
        all.insert(upload.id.clone(), Arc::new(upload));
        Ok(())
    }

    pub(super) fn end(&self, id: &str) {
        self.lock().remove(id);
    }

    pub(super) fn end_bucket(&self, name: &str, id: u64) {
        self.lock().retain(|_, upload| upload.bucket != name || !is_in_bucket(&upload.id, id));
    }

    pub(super) fn end_old(&self) {
        for (id, upload) in self.lock().extract_if(.., |_, upload| upload.began.1.elapsed() >= LIFE) {
            tracing::warn!(id, bucket = upload.bucket, key = ?upload.key, "an upload has ended unfinished after a day");
        }
    }

    /// Returns the upload that a request names.
    pub(super) fn named(&self, head: &Head) -> Result<Arc<OpenUpload>> {
        let found = self.lock().get(upload_id(head)).cloned();
        found.filter(|upload| upload.bucket == head.bucket && upload.key == head.key).ok_or_else(unknown)
    }

    pub(super) fn all(&self) -> Vec<Arc<OpenUpload>> {
        self.lock().values().cloned().collect()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Arc<OpenUpload>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl OpenUpload {
    /// Counts the upload as moving while some work goes on, and for a moment afterwards.
    pub(super) async fn moving<T>(&self, work: impl Future<Output = T>) -> T {
        let used = Arc::clone(&self.used);
        let done = work.await;
        *used.lock().unwrap_or_else(PoisonError::into_inner) = Instant::now();
        done
    }

    pub(super) fn is_moving(&self) -> bool {
        Arc::strong_count(&self.used) > 1
            || self.used.lock().unwrap_or_else(PoisonError::into_inner).elapsed() < MOVING
    }

    pub(super) fn parts(&self) -> MutexGuard<'_, BTreeMap<u16, Part>> {
        self.parts.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the id of an upload that begins now, in the bucket with this id. The ids of a node sort by their times.
///
/// The id carries the conditions of the beginning to whichever node commits the upload.
pub(super) fn new_id(node: NodeId, bucket: u64, conditions: &Conditions) -> Result<String> {
    let micros = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_micros();
    let mut id = format!("{micros:014x}-{node}-{}", ringway::admin::new_cluster_id());
    for (mark, tags) in [(MATCHES, &conditions.matches), (NONE_MATCHES, &conditions.none_matches)] {
        let Some(tags) = tags else { continue };
        Code::InvalidArgument
            .unless(tags.len() <= TAGS_BYTES_MAX, "a condition of an upload has at most 200 bytes")?;
        id.extend(["-", mark, &hex(tags.as_bytes())]);
    }
    Ok(format!("{id}-{bucket}"))
}

/// Returns the conditions with which the upload of a request has begun.
pub(super) fn first_conditions(head: &Head) -> Conditions {
    let tags = |mark| {
        let field = upload_id(head).split('-').find_map(|field| field.strip_prefix(mark))?;
        String::from_utf8(unhex(field)?).ok()
    };
    let mut conditions = Conditions::default();
    conditions.matches = tags(MATCHES);
    conditions.none_matches = tags(NONE_MATCHES);
    conditions
}

/// Returns the conditions of a write, with those of its upload.
pub(super) fn conditions_of(head: &Head) -> Result<Conditions> {
    Ok(Conditions::of(head, "")?.and(first_conditions(head)))
}

pub(super) fn upload_id(head: &Head) -> &str {
    head.parameter("uploadId").unwrap_or_default()
}

/// Returns the node that has begun the upload of a request.
pub(super) fn node_of(head: &Head) -> Option<NodeId> {
    upload_id(head).split('-').nth(1)?.parse().ok().map(NodeId)
}

/// Returns whether an upload has begun in the bucket with this id, and not in a deleted one of the same name.
pub(super) fn is_in_bucket(upload: &str, bucket: u64) -> bool {
    upload.rsplit('-').next().is_some_and(|own| own.parse() == Ok(bucket))
}

pub(super) fn unknown() -> Error {
    Code::NoSuchUpload.because(
        "the upload was completed or aborted, is older than a day, or has lost its node or its bucket",
    )
}
