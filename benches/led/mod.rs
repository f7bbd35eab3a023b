//! Opens a cluster whose first node leads the shard.

use std::path::Path;
use std::time::Duration;

use ringway::internal::BOOTSTRAP_TIMEOUT;
use ringway::{Engine, NodeId, ShardId};

use crate::{Failure, cluster};

/// Opens nodes with one shard, and makes node 1 the leader of the shard's group.
pub fn open(dir: &Path, nodes: usize) -> Result<Vec<Engine>, Failure> {
    let addresses = cluster::addresses(nodes)?;
    let engines: Vec<Engine> =
        (1..=nodes).map(|node| cluster::open(dir, node, &addresses)).collect::<Result<_, _>>()?;
    engines[0].admin().bootstrap_within(BOOTSTRAP_TIMEOUT).wait()?;
    let group = ShardId(0).group();
    loop {
        let status = engines[0].status().wait()?;
        let leader = status.groups.iter().find(|other| other.group == group.0).and_then(|group| group.leader);
        match leader {
            Some(1) => return Ok(engines),
            Some(other) => {
                let leader = &engines[usize::try_from(other - 1)?];
                let _it_may_have_moved = leader.admin().transfer_leader(group, NodeId(1)).wait();
            }
            None => {}
        }
        std::thread::sleep(Duration::from_millis(50));
    }
}
