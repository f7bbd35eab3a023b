//! A key-value engine on three nodes, whose writer stops: `cargo run --example kv`.
//!
//! `store.rs` is the engine, and `scene.rs` uses it.

mod scene;

use std::error::Error;
use std::net::TcpListener;
use std::path::Path;
use std::time::Duration;

use ringway::admin::{new_cluster_id, new_secret};
use ringway::{Engine, NodeId, block_on};

fn main() -> Result<(), Box<dyn Error>> {
    let dir = tempfile::tempdir()?;
    let engines = open_nodes(dir.path())?;
    for engine in &engines {
        engine.ready(Duration::from_secs(120)).wait()?;
    }
    Ok(block_on(scene::play(&engines))?)
}

/// Opens three nodes in this process. Each would have a host of its own.
fn open_nodes(dir: &Path) -> Result<[Engine; 3], Box<dyn Error>> {
    // No other program takes these ports, because the loopback address is made of this process's id.
    let host = std::net::Ipv4Addr::from_bits(127 << 24 | std::process::id());
    let listeners =
        [TcpListener::bind((host, 0))?, TcpListener::bind((host, 0))?, TcpListener::bind((host, 0))?];
    let addresses = listeners.into_iter().map(|one| one.local_addr()).collect::<Result<Vec<_>, _>>()?;
    let cluster = new_cluster_id();
    let secret = new_secret();
    let open = |node: usize| {
        let mut builder = Engine::builder().cluster(cluster).secret(&secret).root(dir.join(node.to_string()));
        for (member, address) in (1..).zip(&addresses) {
            builder = builder.member(NodeId(member), *address);
        }
        builder.node(NodeId(node as u64), addresses[node - 1]).open()
    };
    Ok([open(1)?, open(2)?, open(3)?])
}
