//! Tests several cores of a node that fetch one large segment together.

use std::os::unix::fs::FileExt;

use ringway::admin::config::CoreConfig;
use ringway::internal::BOOTSTRAP_TIMEOUT;
use ringway::testing::TestCluster;
use ringway::{Durability, NewSegment, block_on};

use crate::calls::ShortCalls;
use crate::nodes::{patient, seal};
use support::wait::until;

const BYTES: usize = (96 << 20) - 777;

/// Returns bytes that differ from position to position.
fn content() -> Vec<u8> {
    (0..BYTES as u32 / 4 + 1)
        .flat_map(|place| place.wrapping_mul(0x9e37_79b9).to_le_bytes())
        .take(BYTES)
        .collect()
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_free_cores_of_a_node_fetch_parts_of_a_large_segment_and_a_restart_trusts_the_file() {
    let mut nodes = TestCluster::unfounded(2, 1);
    let open = |nodes: &mut TestCluster, node: usize| {
        let cores = CoreConfig { count: 3, ..CoreConfig::default() };
        nodes.open_as(node, |builder| builder.cores(cores));
    };
    open(&mut nodes, 1);
    open(&mut nodes, 2);
    nodes.engine(1).admin().bootstrap_within(BOOTSTRAP_TIMEOUT).wait().expect("founded");
    let (shard, content) = (nodes.shard(1), content());
    seal(&shard, "large", &content);
    let done = shard.register(NewSegment::at("large"), patient(Durability::Landed(2))).wait();
    assert!(done.expect("committed").reached);
    let status = nodes.engine(2).status().wait().expect("it runs");
    println!(
        "{} of {} bytes came through other cores",
        status.shards[0].bytes_lent, status.shards[0].bytes_fetched
    );
    // If this machine delays a core for seconds, the node does not wait for it, and its part may be fetched twice.
    assert!(status.shards[0].bytes_fetched >= BYTES as u64, "{:?}", status.shards[0]);
    assert!(status.shards[0].bytes_lent > 0, "{:?}", status.shards[0]);
    // The shard runs on core 1. Core 2 has no shard, so it connects only to help.
    let helps = |core| status.connections.iter().any(|one| one.core == core && one.class == "bulk");
    assert!(helps(2) || helps(0), "{:?}", status.connections);
    let found = block_on(nodes.shard(2).open_file("large")).expect("it stands");
    let mut bytes = vec![0; BYTES];
    found.file.read_exact_at(&mut bytes, 0).expect("read");
    assert_eq!(found.file.metadata().expect("facts").len(), BYTES as u64);
    assert!(bytes == content, "other bytes");

    nodes.stop(2);
    open(&mut nodes, 2);
    let here = || nodes.engine(2).status().wait().expect("it runs");
    until("it is ready", || here().ready);
    assert_eq!(here().shards[0].bytes_fetched, 0, "it is believed");
}
