//! The limit of the reads that one core works on at a time.

use ringway::{LogIndex, NodeId, ShardId};
use support::seeds::Seeds;

use super::host::{poll, three};
use super::placed::Placed;
use super::{millis, secs, seeds};

/// Number of reads that a core works on at a time.
const RUNNING: u64 = 1024;

/// After one stall, a core began as many further reads every 100 ms, although the earlier ones were ending.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_one_stall_does_not_lift_the_limit_while_reads_still_end() {
    seeds::campaign(Seeds::one_of(1..=3), |seed| {
        let cluster = &mut Placed::found(seed, three())?.cluster;
        let shard = cluster.host(NodeId(1)).engine().expect("it runs").shard(ShardId(0)).expect("it exists");
        let read_for = |time| shard.view_from(LogIndex(u64::MAX), time);
        // These stall at first, and then end one by one for a second.
        let _ending = Vec::from_iter((0..RUNNING).map(|number| read_for(millis(150 + number))));
        let _stuck = Vec::from_iter((0..3 * RUNNING).map(|_| read_for(secs(60))));
        let mut last = shard.view_from(LogIndex(0), secs(60));
        cluster.go_on(secs(1))?;
        assert!(poll(&mut last).is_none(), "all reads have begun");
        cluster.go_on(secs(1))?;
        assert!(matches!(poll(&mut last), Some(Ok(_))), "stuck reads hold up the last one");
        Ok(())
    });
}
