//! Describes a cluster of three nodes on this machine: their directories, their addresses and the shared secret.

use std::fs::File;
use std::io::{self, Read};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};

use ringway::admin::config::CoreConfig;
use ringway::{Builder, ClusterId, Engine, NodeId, ShardId};

/// Id of the cluster, chosen once. Nodes refuse connections from nodes of other clusters.
pub const CLUSTER: ClusterId = ClusterId(*b"fjall replicated");
/// Id of the cluster's only shard.
pub const SHARD: ShardId = ShardId(0);
/// Number of 1 MiB buffers per node. The number is small because three nodes share this machine.
pub const SLAB_BUFFERS: u16 = 8;

/// Directories and address of one node.
pub struct Place {
    /// Number of the node.
    pub node: NodeId,
    /// Data root: the directory of the node's own files.
    pub root: PathBuf,
    /// Directory of the shard's segments. On the source it holds the source's cuts, on a replica Ringway's copies of
    /// them.
    pub segments: PathBuf,
    /// Address on which the node listens.
    pub address: SocketAddr,
}

/// Chooses directories below `base` and free ports for nodes 1 to 3.
///
/// # Errors
/// No port is free.
pub fn places(base: &Path) -> io::Result<Vec<Place>> {
    // All ports are bound at once, so that none is chosen twice. Each node binds its own port again when it opens.
    let listeners: Vec<_> =
        (0..3).map(|_| TcpListener::bind((Ipv4Addr::LOCALHOST, 0))).collect::<io::Result<_>>()?;
    let place = |(number, listener): (u64, &TcpListener)| {
        let home = base.join(format!("node-{number}"));
        let (root, segments) = (home.join("root"), home.join("cuts"));
        Ok(Place { node: NodeId(number), root, segments, address: listener.local_addr()? })
    };
    (1..).zip(&listeners).map(place).collect()
}

/// Returns the builder of one node.
pub fn builder(places: &[Place], place: &Place, secret: &str) -> Builder {
    let described = Engine::builder()
        .cluster(CLUSTER)
        .node(place.node, place.address)
        .root(&place.root)
        .segments(SHARD, &place.segments)
        .cores(CoreConfig { slab_buffers: SLAB_BUFFERS, ..CoreConfig::default() })
        .secret(secret);
    places.iter().fold(described, |builder, other| builder.member(other.node, other.address))
}

/// Generates a secret, in the format of a secret file.
///
/// # Errors
/// The operating system gives no random bytes.
pub fn secret() -> io::Result<String> {
    let mut random = [0; 32];
    File::open("/dev/urandom")?.read_exact(&mut random)?;
    Ok(random.iter().map(|byte| format!("{byte:02x}")).collect())
}
