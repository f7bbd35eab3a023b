//! Calls that meet lost nodes and time-outs.

use std::time::Duration;

use futures_util::FutureExt;
use object_store::path::Path;
use object_store::{Error, ObjectStore, ObjectStoreExt, PutMode};
use ringway::testing::TestCluster;
use ringway_object_store::RingwayStore;

use crate::rotating::three_nodes;
use crate::{SIZES, read};

#[tokio::test]
async fn a_node_that_is_cut_off_gives_no_old_answer_and_its_objects_stay_readable() {
    let (cluster, store) = three_nodes();
    for bytes in SIZES {
        store.nodes[0].put(&bytes.to_string().into(), vec![1; bytes].into()).await.unwrap();
    }
    cluster.cut_off(1);
    let key = Path::from("new");
    store.nodes[1].put(&key, "majority".into()).await.unwrap();
    for bytes in SIZES {
        assert!(read(&store.nodes[2], &bytes.to_string()).await == vec![1; bytes]);
    }
    let alone = RingwayStore::new(cluster.shard(1).within(Duration::from_millis(100)));
    assert!(matches!(alone.head(&key).await, Err(Error::Generic { .. })));
    assert!(matches!(alone.list_with_delimiter(None).await, Err(Error::Generic { .. })));
    assert!(matches!(
        alone.put_opts(&key, "alone".into(), PutMode::Create.into()).await,
        Err(Error::Generic { .. })
    ));
    cluster.heal();
    assert_eq!(read(&store.nodes[0], "new").await, "majority");
}

/// Regression test: a large put went into a private file first, for which a full node has no room.
#[tokio::test]
async fn a_node_whose_own_disk_is_full_takes_puts_of_any_size() {
    let (cluster, store) = three_nodes();
    cluster.fill_disk(1, 4 << 20);
    for bytes in SIZES {
        store.nodes[0].put(&bytes.to_string().into(), vec![1; bytes].into()).await.unwrap();
        assert!(read(&store.nodes[1], &bytes.to_string()).await == vec![1; bytes]);
    }
}

/// The time-out grows past the time of a commit, so attempts end in every phase.
#[tokio::test]
async fn a_repeated_creation_does_not_lose_against_itself() {
    let (cluster, store) = three_nodes();
    for bytes in SIZES {
        let (mut timeout, mut created) = (Duration::from_micros(100), 0);
        while created < 20 {
            let (hasty, key) = (
                RingwayStore::new(cluster.shard(2).within(timeout)),
                format!("{bytes}/{}", timeout.as_nanos()),
            );
            match hasty.put_opts(&key.as_str().into(), vec![1; bytes].into(), PutMode::Create.into()).await {
                Ok(put) => {
                    let got = store.get(&key.into()).await.unwrap();
                    assert_eq!(got.meta.e_tag, put.e_tag);
                    assert!(got.bytes().await.unwrap() == vec![1; bytes]);
                    created += 1;
                }
                Err(error) => {
                    assert!(matches!(error, Error::Generic { .. }) && timeout.as_secs() < 30, "{error}")
                }
            }
            timeout += timeout / 8;
        }
    }
}

#[tokio::test]
async fn a_completion_whose_answer_was_lost_does_not_overwrite_a_later_put() {
    let (_cluster, store) = three_nodes();
    'sizes: for bytes in SIZES {
        let key = Path::from(bytes.to_string());
        let mut upload = store.put_multipart(&key).await.unwrap();
        upload.put_part(vec![1; bytes].into()).await.unwrap();
        // The completion is polled until the object appears, and is then dropped without a look at its answer.
        let mut completion = upload.complete();
        let first = 'appears: loop {
            if let Some(answered) = (&mut completion).now_or_never() {
                answered.unwrap();
                continue 'sizes;
            }
            for _ in 0..50 {
                if let Ok(meta) = store.head(&key).await {
                    break 'appears meta;
                }
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        drop(completion);
        upload.put_part("late".into()).await.unwrap_err();
        store.put(&key, "later".into()).await.unwrap();
        assert_eq!(upload.complete().await.unwrap().e_tag, first.e_tag);
        assert_eq!(read(&store, key.as_ref()).await, "later");
    }
}

/// Regression test: these errors were `Generic`, which SlateDB repeats without end.
#[tokio::test]
async fn the_calls_of_a_stopped_node_fail_for_good() {
    let mut cluster = TestCluster::new(1);
    let (store, key) = (RingwayStore::new(cluster.shard(1)), Path::from("key"));
    cluster.stop(1);
    for bytes in SIZES {
        assert!(matches!(store.put(&key, vec![1; bytes].into()).await, Err(Error::NotSupported { .. })));
    }
    assert!(matches!(store.get(&key).await, Err(Error::NotSupported { .. })));
    assert!(matches!(store.list_with_delimiter(None).await, Err(Error::NotSupported { .. })));
}

/// Regression test: only a single read of a whole object was verified, and the store reads in pieces.
#[tokio::test]
async fn no_get_returns_a_damaged_byte() {
    let cluster = TestCluster::new(2);
    let store = RingwayStore::new(cluster.shard(2));
    for (key, byte) in [("whole", 1), ("range", 2)] {
        let content = vec![byte; (2 << 20) + 1];
        store.put(&key.into(), content.clone().into()).await.unwrap();
        cluster.damage(2, key, 50);
        if key == "range" {
            assert_eq!(store.get_range(&key.into(), 40..60).await.unwrap(), content[40..60]);
        }
        assert!(read(&store, key).await == content);
    }
}
