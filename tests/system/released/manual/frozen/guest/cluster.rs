//! Code that both guest examples share. It prepares three nodes on loopback, with one core each, and has the
//! application replicate its segments through them.

use std::error::Error;
use std::net::{SocketAddr, TcpListener};
use std::path::Path;

use ringway::admin::guest::GuestNode;
use ringway::admin::{new_cluster_id, new_secret};
use ringway::{Batch, Durability, Engine, NodeId};

pub type Failure = Box<dyn Error>;

/// Size of each segment in bytes.
pub const SEGMENT_BYTES: usize = 8 << 20;
const SEGMENTS: u8 = 8;

/// Prepares three nodes below a directory. The caller starts them.
pub fn prepare(base: &Path) -> Result<Vec<GuestNode>, Failure> {
    let (cluster, secret) = (new_cluster_id(), new_secret());
    // The listeners choose free ports. They are closed before the nodes bind these ports.
    let listeners: Vec<_> = (0..3).map(|_| TcpListener::bind("127.0.0.1:0")).collect::<Result<_, _>>()?;
    let addresses: Vec<SocketAddr> =
        listeners.iter().map(TcpListener::local_addr).collect::<Result<_, _>>()?;
    drop(listeners);
    let node = |number: u64, address: &SocketAddr| {
        let root = base.join(format!("node-{number}"));
        let builder = Engine::builder().cluster(cluster).root(root).secret(&secret);
        let members = (1..).zip(&addresses);
        let builder =
            members.fold(builder, |builder, (number, address)| builder.member(NodeId(number), *address));
        builder.node(NodeId(number), *address).open_guest()
    };
    Ok((1..).zip(&addresses).map(|(number, address)| node(number, address)).collect::<Result<_, _>>()?)
}

/// Runs the application: it seals segments, waits until they have landed on all nodes, and reads them on the third
/// node. `write` and `read` use the file operations of the application's executor.
pub async fn keep(
    engines: &[Engine],
    write: impl AsyncFn(&Path, Vec<u8>) -> Result<(), Failure>,
    read: impl AsyncFn(&Path) -> Result<Vec<u8>, Failure>,
) -> Result<(), Failure> {
    let origin = engines[0].shards().next().expect("one, unless more are asked for");
    for number in 0..SEGMENTS {
        let name = format!("{number:06}.seg");
        write(&origin.directory().join(&name), content(number)).await?;
        let done =
            origin.commit(Batch::new().register(name.as_str()).durability(Durability::Landed(3))).await?;
        println!("{name}: committed at {}, landed on {} of {}", done.index, done.landed, done.replicas);
    }
    let replica = engines[2].shards().next().expect("as many as the origin has");
    for number in 0..SEGMENTS {
        let found = read(&replica.directory().join(format!("{number:06}.seg"))).await?;
        assert!(found == content(number), "segment {number} is what the application wrote");
    }
    println!("the third node holds all {SEGMENTS}, read back by the application's own ring");
    Ok(())
}

/// Returns a segment's content. Its format does not matter to Ringway.
fn content(number: u8) -> Vec<u8> {
    let word = |place: usize| (place as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ u64::from(number);
    (0..SEGMENT_BYTES / 8).flat_map(|place| word(place).to_le_bytes()).collect()
}
