//! One process: a node, and SlateDB on its shard. It reads commands from standard input, and ends with that.
//!
//! | command | effect | answer |
//! |---|---|---|
//! | `open` | becomes the writer | `done` |
//! | `write PREFIX COUNT` | puts keys | each key when it is durable; then `done` or `fenced` |
//! | `scan` | checks all values | each key; then `done` |
//! | `bench` | measures durable puts | the rows of a table; then `done` |
//! | `compare STEP...` | performs a step of `compare.rs` | its figure; then `done` |

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ringway::{ClusterId, Engine, NodeId, ShardId};
use ringway_object_store::RingwayStore;
use slatedb::config::{
    CompactionWorkerOptions, CompactorOptions, GarbageCollectorDirectoryOptions, GarbageCollectorOptions,
};
use slatedb::{CloseReason, Db, ErrorKind, Settings};

use crate::{Result, bench, compare};

/// Starts node `id` of those at `addresses`, and serves commands.
pub fn run(id: u64, root: &Path, addresses: &[&str]) -> Result {
    let mut builder = Engine::builder()
        .cluster(ClusterId::from_hex("5d2fc2f1b0e44a3c9a5e6b7081c2d3e4").expect("32 digits"))
        .secret(&std::env::var("SECRET")?)
        .root(root);
    for (node, address) in (1..).zip(addresses) {
        let address = address.parse()?;
        builder = if node == id {
            builder.node(NodeId(node), address)
        } else {
            builder.member(NodeId(node), address)
        };
    }
    let engine = builder.start()?;
    let store = Arc::new(RingwayStore::new(engine.shard(ShardId(0))?));
    println!("done");

    let (runtime, mut db) = (tokio::runtime::Runtime::new()?, None);
    for line in std::io::stdin().lines() {
        let line = line?;
        let result = match (&line.split(' ').collect::<Vec<_>>()[..], &db) {
            (["open"], _) => {
                let opening = Db::builder("db", store.clone()).with_settings(hurried()).build();
                db = Some(runtime.block_on(opening)?);
                Ok(())
            }
            (["write", prefix, count], Some(db)) => runtime.block_on(write(db, prefix, count.parse()?)),
            (["scan"], Some(db)) => runtime.block_on(scan(db)),
            (["bench"], _) => runtime.block_on(bench::measure(id, store.clone())),
            (["compare", step @ ..], _) => runtime.block_on(compare::measure(step, store.clone())),
            _ => Err(format!("unexpected command: {line}").into()),
        };
        let fenced = Some(ErrorKind::Closed(CloseReason::Fenced));
        match result {
            Ok(()) => println!("done"),
            Err(error) if error.downcast_ref().map(slatedb::Error::kind) == fenced => println!("fenced"),
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Puts a key, and returns when it is durable. Without the flush, it would wait for SlateDB's timer of 100 ms.
pub async fn put_durably(db: &Db, key: &str, value: &[u8]) -> Result {
    let write = db.put(key, value).await?;
    db.flush().await?;
    Ok(write.await_durable().await?)
}

async fn write(db: &Db, prefix: &str, count: u32) -> Result {
    for number in 0..count {
        let key = format!("{prefix}/{number:06}");
        put_durably(db, &key, &value(&key)).await?;
        println!("{key}");
    }
    Ok(())
}

async fn scan(db: &Db) -> Result {
    let mut entries = db.scan(..).await?;
    while let Some(entry) = entries.next().await? {
        let key = str::from_utf8(&entry.key)?;
        if entry.value != value(key) {
            return Err(format!("key {key} has a wrong value").into());
        }
        println!("{key}");
    }
    Ok(())
}

/// Returns the value of a key. One in five is too large to travel in Ringway's log.
fn value(key: &str) -> Vec<u8> {
    key.bytes().cycle().take(if key.ends_with(['3', '8']) { 20_000 } else { 100 }).collect()
}

/// Returns settings with which a writer that lives for a second writes tables, compacts them and deletes old logs.
fn hurried() -> Settings {
    let often = Duration::from_millis(200);
    Settings {
        l0_sst_size_bytes: 128 * 1024,
        compactor_options: Some(CompactorOptions {
            poll_interval: often,
            commit_compacted_interval: often,
            worker: Some(CompactionWorkerOptions { compactions_poll_interval: often, ..Default::default() }),
            ..Default::default()
        }),
        garbage_collector_options: Some(GarbageCollectorOptions {
            wal_options: Some(GarbageCollectorDirectoryOptions {
                min_age: Duration::from_secs(10),
                ..Default::default()
            }),
            ..Default::default()
        }),
        ..Default::default()
    }
}
