//! Runs the example of the rustdoc of 0.1.19. Its text changes only by an upgrade step of CHANGELOG.md.

use ringway::testing::TestCluster;
use ringway_object_store::RingwayStore;
use ringway_object_store::object_store::{Error, ObjectStore, PutMode, Result};

async fn commit(shard: ringway::Shard) -> Result<()> {
    let store = RingwayStore::new(shard);
    store.put_opts(&"log/7.json".into(), "{}".into(), PutMode::Create.into()).await?;
    Ok(())
}

#[tokio::test]
async fn the_example_of_the_last_release_commits_once() {
    let cluster = TestCluster::new(3);
    commit(cluster.shard(1)).await.unwrap();
    assert!(matches!(commit(cluster.shard(2)).await, Err(Error::AlreadyExists { .. })));
}
