//! Uploads in parts that this node has begun. Each ends with the process, or after a day.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use ringway::Upload;

use crate::s3::LOG_TARGET;
use crate::s3::parts::{Part, Terms};
use crate::s3::upload_id::{is_in_bucket, unknown, upload_id};
use crate::s3::wire::error::{Code, Result};
use crate::s3::wire::head::Head;

/// Most uploads of a node. Each has an open file.
const UPLOADS_MAX: usize = 1000;
/// Time after its last use for which an upload counts as moving.
const MOVING: Duration = Duration::from_secs(10);
const LIFE: Duration = Duration::from_hours(24);

/// Part with its places in the file of its upload.
pub(super) type LocalPart = Part<Vec<Range<u64>>>;

#[derive(Default)]
pub(in crate::s3) struct OpenUploads(Mutex<BTreeMap<String, Arc<OpenUpload>>>);

pub(in crate::s3) struct OpenUpload {
    pub(in crate::s3) id: String,
    pub(in crate::s3) bucket: String,
    pub(in crate::s3) key: String,
    pub(super) began: (SystemTime, Instant),
    pub(super) terms: Terms,
    pub(super) file: Upload,
    pub(super) parts: Mutex<BTreeMap<u16, LocalPart>>,
    /// Time of the last request. Each request in progress has a clone of the value.
    pub(super) used: Arc<Mutex<Instant>>,
    /// Lock of a completion. A repeated one waits for it.
    pub(super) completing: tokio::sync::Mutex<()>,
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

    pub(in crate::s3) fn end_old(&self) {
        for (id, upload) in self.lock().extract_if(.., |_, upload| upload.began.1.elapsed() >= LIFE) {
            tracing::warn!(
                target: LOG_TARGET,
                id,
                bucket = upload.bucket,
                key = ?upload.key,
                "an upload has ended unfinished after a day"
            );
        }
    }

    /// Returns the upload that a request names.
    pub(in crate::s3) fn named(&self, head: &Head) -> Result<Arc<OpenUpload>> {
        let found = self.lock().get(upload_id(head)).cloned();
        found.filter(|upload| upload.bucket == head.bucket && upload.key == head.key).ok_or_else(unknown)
    }

    pub(in crate::s3) fn all(&self) -> Vec<Arc<OpenUpload>> {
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

    pub(in crate::s3) fn is_moving(&self) -> bool {
        Arc::strong_count(&self.used) > 1
            || self.used.lock().unwrap_or_else(PoisonError::into_inner).elapsed() < MOVING
    }

    pub(super) fn parts(&self) -> MutexGuard<'_, BTreeMap<u16, LocalPart>> {
        self.parts.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
