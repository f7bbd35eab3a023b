//! Uploads whose parts are late, unused, or polled in any order.

use std::fs;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::try_join_all;
use object_store::multipart::MultipartStore;
use object_store::path::Path;
use object_store::{Error, ObjectStoreExt, PutPayload};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use ringway::testing::TestCluster;
use ringway_object_store::RingwayStore;
use tokio::time::{sleep, timeout};

use crate::rotating::three_nodes;
use crate::{keys, read};

const MIB: usize = 1 << 20;

fn drafts(cluster: &TestCluster, node: usize) -> Vec<Vec<u8>> {
    let folder = fs::read_dir(cluster.shard(node).directory().with_file_name(".ringway/drafts"));
    folder.into_iter().flatten().filter_map(|entry| fs::read(entry.ok()?.path()).ok()).collect()
}

/// Waits until the drafts of all three nodes meet a condition.
async fn until_drafts(cluster: &TestCluster, is_met: impl Fn(&[Vec<u8>]) -> bool) {
    let wait = async {
        while !(1..=3).all(|node| is_met(&drafts(cluster, node))) {
            sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(Duration::from_secs(120), wait).await.unwrap();
}

#[tokio::test]
async fn parts_have_the_order_of_their_calls_however_their_futures_are_polled() {
    let cluster = TestCluster::new(1);
    let store = RingwayStore::new(cluster.shard(1));
    for seed in 0..12 {
        let mut random = StdRng::seed_from_u64(seed);
        let mut upload = store.put_multipart(&"key".into()).await.unwrap();
        let mut content = Vec::new();
        let mut pending = Vec::new();
        let mut tasks = Vec::new();
        for number in 1..=6 {
            let part = vec![number; [0, 3, 300_000, MIB + 1][random.random_range(0..4)]];
            content.extend(&part);
            pending.push(upload.put_part(part.into()));
            let mut any = pending.swap_remove(random.random_range(0..pending.len()));
            match random.random_range(0..6) {
                0 => any.await.unwrap(),
                1 => tasks.push(tokio::spawn(any)),
                2 => drop(any.now_or_never()),
                3 => match (&mut any).now_or_never() {
                    Some(written) => written.unwrap(),
                    None => pending.push(any),
                },
                _ => pending.push(any),
            }
            tokio::task::yield_now().await;
        }
        upload.complete().await.unwrap();
        upload.put_part("late".into()).await.unwrap_err();
        try_join_all(pending).await.unwrap();
        try_join_all(tasks).await.unwrap().into_iter().for_each(Result::unwrap);
        assert!(read(&store, "key").await == content, "seed {seed}");
    }
}

#[tokio::test]
async fn parts_reach_all_holders_before_the_completion_and_an_abort_frees_them() {
    let (cluster, store) = three_nodes();
    let mut upload = store.put_multipart(&"key".into()).await.unwrap();
    let part = vec![7; 2 * MIB];
    upload.put_part(part.clone().into()).await.unwrap();
    until_drafts(&cluster, |drafts| drafts.iter().any(|draft| draft.starts_with(&part))).await;
    // This part exceeds the window, so its future is pending. It must not keep the stream.
    let mut halfway = upload.put_part(PutPayload::from_iter(vec![Bytes::from(part); 8]));
    assert!((&mut halfway).now_or_never().is_none());
    upload.abort().await.unwrap();

    until_drafts(&cluster, <[_]>::is_empty).await;
    halfway.await.unwrap_err();
    upload.complete().await.unwrap_err();
    assert!(keys(&store).await.is_empty());
}

#[tokio::test]
async fn an_upload_whose_part_has_failed_never_completes() {
    let mut cluster = TestCluster::new(2);
    let store = RingwayStore::new(cluster.shard(1).within(Duration::from_millis(300)));
    let mut upload = store.put_multipart(&"key".into()).await.unwrap();
    upload.put_part("first".into()).await.unwrap();
    cluster.stop(2);
    let failed = upload.put_part(vec![7; 10 * MIB].into()).await;
    assert!(matches!(failed, Err(Error::Generic { .. })), "{failed:?}");
    cluster.restart(2);
    upload.put_part("last".into()).await.unwrap_err();
    upload.complete().await.unwrap_err();
    assert!(keys(&RingwayStore::new(cluster.shard(2))).await.is_empty());
}

#[tokio::test]
async fn an_object_has_only_the_named_parts_of_its_own_upload() {
    let (_cluster, store) = three_nodes();
    let (node, key) = (store.next(), Path::from("key"));
    let (id, other) =
        (node.create_multipart(&key).await.unwrap(), node.create_multipart(&key).await.unwrap());
    let part = node.put_part(&key, &id, 0, "a".into()).await.unwrap();
    node.put_part(&key, &id, 1, "unused".into()).await.unwrap();
    let foreign = node.put_part(&key, &other, 0, "b".into()).await.unwrap();
    node.complete_multipart(&key, &id, vec![foreign.clone()]).await.unwrap_err();
    node.complete_multipart(&key, &id, vec![part]).await.unwrap();
    node.abort_multipart(&key, &other).await.unwrap();
    assert!(matches!(
        node.complete_multipart(&key, &other, vec![foreign]).await,
        Err(Error::NotFound { .. })
    ));
    assert_eq!(read(&store, "key").await, "a");
}
