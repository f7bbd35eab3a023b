//! Reads of objects that are being replaced.

use std::cell::Cell;

use futures_util::TryStreamExt;
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt};

use crate::rotating::three_nodes;
use crate::{SIZES, read};

#[tokio::test]
async fn a_large_object_comes_in_pieces_of_the_version_that_was_asked_for() {
    let (_cluster, store) = three_nodes();
    let (key, old) = (Path::from("large"), (0..9_000_000).map(|at| (at % 251) as u8).collect::<Vec<_>>());
    store.nodes[0].put(&key, old.clone().into()).await.unwrap();
    let stream = store.nodes[0].get(&key).await.unwrap().into_stream();
    store.nodes[1].put(&key, "new".into()).await.unwrap();
    assert_eq!(read(&store.nodes[0], "large").await, "new");
    let pieces: Vec<_> = stream.try_collect().await.unwrap();
    assert!(pieces.len() > 2 && pieces.concat() == old);
}

#[tokio::test]
async fn ranges_of_one_call_have_one_current_version() {
    let (_cluster, store) = three_nodes();
    let (key, written) = (Path::from("key"), Cell::new(0));
    store.put(&key, vec![0; SIZES[2]].into()).await.unwrap();
    let writer = async {
        for version in 1..=30 {
            store.put(&key, vec![version; SIZES[2]].into()).await.unwrap();
            written.set(version);
        }
    };
    let reader = async {
        while let oldest @ ..30 = written.get() {
            let bytes = store.get_ranges(&key, &[0..1, SIZES[2] as u64 - 1..u64::MAX]).await.unwrap();
            assert!(bytes[0] == bytes[1] && bytes[0][0] >= oldest, "{bytes:?} after {oldest}");
        }
    };
    tokio::join!(writer, reader);
}
