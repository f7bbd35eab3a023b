//! One node with a file, a log and a reader: `cargo run --example minimal`.

use std::time::Duration;

use ringway::{Engine, LogOptions, LogPosition, NodeId, ShardId, block_on};

pub fn main() -> Result<(), Box<dyn std::error::Error>> {
    let engine = Engine::builder()
        .cluster("5d2fc2f1b0e44a3c9a5e6b7081c2d3e4".parse()?) // all nodes share this id and the secret
        .secret(&ringway::admin::new_secret())
        .node(NodeId(1), "127.0.0.1:0".parse()?) // `.member(id, address)` names each other node
        .root(std::env::temp_dir().join("ringway-minimal"))
        .start()?;
    let shard = engine.shard(ShardId(0))?;

    // Each answer means that a majority has the bytes on disk. In a runtime, `.await` replaces `.wait()`.
    shard.put("tables/17.sst", "a table").wait()?;
    let log = shard.open_log("wal", LogOptions::default()).wait()?;
    log.append(b"a record").wait()?;

    let table = shard.get("tables/17.sst").wait()?.read(..).wait()?; // on any node
    let record = block_on(shard.follow_log("wal", LogPosition::START).next(Duration::from_secs(30)))?;
    println!("{}, {}", str::from_utf8(&table)?, str::from_utf8(&record.ok_or("no record")?.bytes)?);
    Ok(())
}
