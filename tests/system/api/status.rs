//! Tests the connections and cores in a node's status.

use ringway::internal::BOOTSTRAP_TIMEOUT;
use ringway::status::{ConnectionStatus, NodeStatus, Sent};
use ringway::testing::TestCluster;
use ringway::{Durability, NewSegment};

use crate::calls::ShortCalls;
use crate::nodes::{patient, seal};

/// Returns the number of payload bytes sent in any way.
fn total(sent: Sent) -> u64 {
    sent.bytes_by_reference + sent.bytes_zero_copy + sent.bytes_copied_by_kernel + sent.bytes_copied
}

fn uses(status: &NodeStatus, name: &str) -> bool {
    status.cores[0].findings.iter().any(|finding| finding.name == name && finding.in_use)
}

#[test]
fn a_node_reports_the_bytes_sent_on_each_path_by_connection_and_by_core() {
    let mut nodes = TestCluster::unfounded(2, 1);
    for node in [1, 2] {
        let wide = |builder: ringway::Builder| {
            let cores = ringway::admin::config::CoreConfig { count: 2, ..Default::default() };
            builder.cores(cores)
        };
        nodes.open_as(node, wide);
    }
    nodes.engine(1).admin().bootstrap_within(BOOTSTRAP_TIMEOUT).wait().expect("founded");
    let (shard, bytes) = (nodes.shard(1), 3 << 20);
    seal(&shard, "segment", &vec![7; bytes]);
    let done = shard.register(NewSegment::at("segment"), patient(Durability::Landed(2))).wait();
    assert!(done.expect("committed").reached);
    let status = nodes.engine(1).status().wait().expect("it runs");
    for core in &status.cores {
        let of_core = status.connections.iter().filter(|connection| connection.core == core.core);
        let sum = of_core.fold(Sent::default(), |sum, connection| sum.plus(connection.sent));
        assert_eq!(core.sent, sum, "no connection has ended: {status:?}");
        assert_eq!(core.buffer_bytes, 1 << 20);
        let registered = if uses(&status, "registered buffers") { core.buffers } else { 0 };
        assert_eq!(core.buffers_registered, registered);
    }
    let sent = status.cores[1].sent;
    assert_eq!((total(sent), status.cores[0].sent), (bytes as u64, Sent::default()), "shard 0 is on core 1");
    if uses(&status, "cachestat") {
        assert_eq!(sent.bytes_by_reference, bytes as u64, "it was just written: {sent:?}");
    } else {
        support::skip("cachestat");
    }
    assert!(status.connections.iter().any(|connection| connection.core == 0));
    for connection in &status.connections {
        let ConnectionStatus { node, congestion, send_path, send_path_why, .. } = connection;
        assert_eq!((*node, send_path.as_str()), (Some(2), "copy"), "{connection:?}");
        if uses(&status, "zero-copy send") {
            assert!(send_path_why.contains("loopback"), "{connection:?}");
        }
        if uses(&status, "cubic") {
            assert_eq!(congestion.as_deref(), Some("cubic"), "{connection:?}");
        } else {
            support::skip("cubic");
        }
    }
}
