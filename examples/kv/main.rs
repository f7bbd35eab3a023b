//! A write-ahead log on three nodes, whose writer fails: `cargo run --example wal`.
//!
//! Node 1 appends records and stops. Node 2 takes the log over, replays it and goes on. Node 3 follows the log.

use std::error::Error;
use std::net::TcpListener;
use std::path::Path;
use std::time::Duration;

use ringway::admin::{new_cluster_id, new_secret};
use ringway::{Engine, LogOptions, LogPosition, NodeId, ShardId, block_on};

const PATIENCE: Duration = Duration::from_secs(120);

fn main() -> Result<(), Box<dyn Error>> {
    let dir = tempfile::tempdir()?;
    let [one, two, three] = open_nodes(dir.path())?;
    for node in [&one, &two, &three] {
        node.ready(PATIENCE).wait()?;
    }
    let options = LogOptions::default().within(PATIENCE).calls_within(PATIENCE).file_bytes(1000);

    // Each answer means that two of the three nodes have the record on their disks.
    let log = one.shard(ShardId(0))?.open_log("wal", options).wait()?;
    for number in 0..100 {
        log.append(format!("put key-{number}").as_bytes()).wait()?;
    }
    one.shut_down();

    // The new writer rebuilds its state from the log. An engine begins at the position of its last checkpoint.
    let log = two.shard(ShardId(0))?.open_log("wal", options).wait()?;
    let (mut replay, mut state) = (log.replay(LogPosition::START), Vec::new());
    while let Some(record) = block_on(replay.next(PATIENCE))? {
        state.push(String::from_utf8(record.bytes)?);
    }
    println!("replayed {} records on node 2", state.len());

    // Appends that wait at the same time share a flush.
    let appends: Vec<_> =
        (0..10).map(|number| log.append(format!("delete key-{number}").as_bytes())).collect();
    let mut end = LogPosition::START;
    for append in appends {
        end = append.wait()?;
    }

    let (mut follower, mut count) = (three.shard(ShardId(0))?.follow_log("wal", LogPosition::START), 0);
    while follower.position() < end {
        count += block_on(follower.next(PATIENCE))?.iter().count();
    }
    println!("followed {count} records on node 3");

    // After a checkpoint, the engine no longer needs the records before it.
    let checkpoint = log.rotate().wait()?;
    log.trim(checkpoint).wait()?;
    println!("trimmed the log up to position {checkpoint}");
    Ok(())
}

/// Opens three nodes in this process. Each would have a host of its own.
fn open_nodes(dir: &Path) -> Result<[Engine; 3], Box<dyn Error>> {
    // No other program takes these ports, because the loopback address is made of this process's id.
    let host = std::net::Ipv4Addr::from_bits(127 << 24 | std::process::id());
    let listeners =
        [TcpListener::bind((host, 0))?, TcpListener::bind((host, 0))?, TcpListener::bind((host, 0))?];
    let addresses = listeners.into_iter().map(|one| one.local_addr()).collect::<Result<Vec<_>, _>>()?;
    let (cluster, secret) = (new_cluster_id(), new_secret());
    let open = |node: usize| {
        let mut builder = Engine::builder().cluster(cluster).secret(&secret).root(dir.join(node.to_string()));
        for (member, address) in (1..).zip(&addresses) {
            builder = builder.member(NodeId(member), *address);
        }
        builder.node(NodeId(node as u64), addresses[node - 1]).open()
    };
    Ok([open(1)?, open(2)?, open(3)?])
}
