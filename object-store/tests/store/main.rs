//! Tests of the store on three nodes.

#![expect(clippy::unwrap_used, reason = "the functions that tests share fail as the tests do")]

mod conformance;
mod faults;
mod keys;
mod manual;
mod races;
mod reads;
mod rotating;
mod uploads;

use bytes::Bytes;
use futures_util::TryStreamExt;
use object_store::{ObjectStore, ObjectStoreExt};

/// Sizes of a put that travels in the log, of one that does not, and of one that the store does not copy.
const SIZES: [usize; 3] = [100, 20_000, 300_000];

async fn read(store: &dyn ObjectStore, key: &str) -> Bytes {
    store.get(&key.into()).await.unwrap().bytes().await.unwrap()
}

async fn keys(store: &dyn ObjectStore) -> Vec<String> {
    store.list(None).map_ok(|meta| meta.location.to_string()).try_collect().await.unwrap()
}
