//! Bytes that have arrived for buckets with a quota, and are not committed yet. They limit a body that tells no size.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use super::quota::Quota;
use super::wire::error::Result;

/// Bytes that the open bodies of an endpoint would add to each bucket.
#[derive(Default)]
pub(super) struct Arrivals(Mutex<BTreeMap<String, u64>>);

/// Share of one body. It ends when the value is dropped.
pub(super) struct Arrival<'a> {
    all: &'a Arrivals,
    bucket: &'a str,
    quota: &'a Quota<'a>,
    counted: u64,
}

impl Arrivals {
    pub(super) fn join<'a>(&'a self, bucket: &'a str, quota: &'a Quota<'a>) -> Arrival<'a> {
        Arrival { all: self, bucket, quota, counted: 0 }
    }
}

impl Arrival<'_> {
    /// Notes that so many bytes of the body have arrived. Without a told size, they have to fit the quota together
    /// with the other bodies. A told size was judged alone, because an abandoned attempt may still count.
    pub(super) async fn note(&mut self, bytes: u64, is_told: bool) -> Result<()> {
        let Some(added @ 1..) = self.quota.added_by(bytes) else { return Ok(()) };
        let of_others = self.count(added);
        if is_told { Ok(()) } else { self.quota.check(bytes.saturating_add(of_others)).await }
    }

    /// Sets the bytes of this body, and returns those of the bucket's other ones.
    fn count(&mut self, bytes: u64) -> u64 {
        let mut all = self.all.0.lock();
        let of_others = all.remove(self.bucket).unwrap_or(0) - self.counted;
        self.counted = bytes;
        if of_others + bytes > 0 {
            all.insert(self.bucket.to_owned(), of_others + bytes);
        }
        of_others
    }
}

impl Drop for Arrival<'_> {
    fn drop(&mut self) {
        if self.counted > 0 {
            self.count(0);
        }
    }
}
