//! Tests the rotation of the cluster's secret while the cluster runs.

use ringway::testing::TestCluster;
use ringway::{Durability, NewSegment};

use crate::calls::ShortCalls;
use crate::nodes::{SECRET, patient, seal};

const NEXT: &str = "fedcba9876543210fedcba9876543210fedcba9876543210fedcba9876543210";

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_secret_is_changed_node_by_node_and_every_node_lands_what_is_registered_meanwhile() {
    let mut nodes = TestCluster::new(3);
    let mut step = 0;
    for is_over in [false, true] {
        for node in 1..=3 {
            nodes.stop(node);
            nodes.open_as(node, |builder| {
                let builder = builder.secret(NEXT);
                if is_over { builder } else { builder.previous_secret(SECRET) }
            });
            let (shard, path) = (nodes.shard(node), step.to_string());
            seal(&shard, &path, b"sealed in between");
            let registered = shard.register(NewSegment::at(&path), patient(Durability::Landed(3)));
            assert!(registered.wait().expect("it is committed").reached, "step {step}");
            step += 1;
        }
    }
}
