//! Limits of bytes per second, compared with the bytes that pass them. Campaigns do this all the time. A separate scene
//! has live work that waits beside a replica that catches up.

use ringway::admin::config::{Direction, Rates, Work};
use ringway::broken::Broken;
use ringway::internal::CoreProbe;
use ringway::limits::{CHUNK_BYTES, RATE_BURST_BYTES_MIN, RATE_BURST_TIME};
use ringway::shard::Shard;
use ringway::transfer::LimitFigures;
use ringway::{ChangeOptions, Durability, Nanos, NodeId, ShardId};
use support::seeds::Seeds;

use crate::simulator::SimOptions;
use crate::simulator::check::{Limit, Passed};

use super::broken::found_by;
use super::checks::{Checks, Found};
use super::cluster::Cluster;
use super::host::{Host, Shape, three};
use super::seeds;
use super::workload::content;
use super::{millis, secs};

const MIB: u64 = 1 << 20;

/// Compares the bytes that have passed a node's limits with the bytes that the limits allow.
pub fn look_at_limits(host: &Host, now: Nanos, checks: &mut Checks) {
    let probes = host.probes.borrow();
    // All cores of a node share the same limits.
    let Some(limits) = probes.first().and_then(CoreProbe::limits) else { return };
    for figures in limits.figures() {
        let LimitFigures { shard, direction, rate: Some(rate), shares, passed } = figures else { continue };
        let of = (host.node, host.life, shard, direction);
        let in_millis = |millis: u64| rate / 1000 * millis;
        let burst = in_millis(RATE_BURST_TIME.0 / 1_000_000).max(RATE_BURST_BYTES_MIN);
        let limit = Limit {
            rate,
            // A core's clock may be ahead of the world's time during its turn.
            burst: burst + in_millis(1),
            most: CHUNK_BYTES as u64,
            shares: Work::ALL.map(|work| shares.of(work)),
        };
        let passed = passed.map(|passed| Passed {
            bytes: passed.bytes,
            waits: passed.waits,
            held_back: passed.held_back,
        });
        let verdict = checks.shares.observe(of, limit, now, passed);
        checks.hold("shares_respected", verdict);
        let is_under = |other: &Shard| shard.is_none_or(|shard| shard == other.id());
        let moved = probes.iter().flat_map(CoreProbe::shards).filter(is_under).map(|shard| match direction {
            // Small files that come in the log pass no limit, and count for no peer.
            Direction::Receive => shard.stats().peers.map(|_, peer| peer.bytes_fetched.get()).iter().sum(),
            Direction::Serve => shard.stats().bytes_served.get(),
        });
        let verdict = checks.shares.moved(of, moved.sum());
        checks.hold("shares_respected", verdict);
    }
}

/// Node 3 is down while one shard grows. The other shard grows while node 3 catches up. The limit applies to everything
/// that node 3 receives, or to everything that each other node serves.
fn beside_catch_up(seed: u64) -> Result<(), Found> {
    let limit = Some(4 * MIB);
    let rates = match seed % 2 {
        0 => Rates { receive: limit, ..Rates::default() },
        _ => Rates { serve: limit, ..Rates::default() },
    };
    let mut cluster = Cluster::new(seed, SimOptions::default(), Shape { shards: 2, rates, ..three() });
    cluster.working = false;
    cluster.until(secs(20), |cluster| cluster.is_founded())?;
    cluster.go_on(millis(500))?;
    let options = ChangeOptions { durability: Durability::Committed, timeout: secs(20) };
    let files = |name: &str, first: u64| {
        let file = |number: u64| {
            (format!("{name}-{number}"), content(first + number, 2 * MIB as usize + 7).to_vec())
        };
        (0..10).map(file).collect::<Vec<_>>()
    };
    cluster.kill(NodeId(3), secs(12));
    cluster.ask(NodeId(1), ShardId(0), files("behind", 100), options);
    cluster.until(secs(60), |cluster| cluster.host(NodeId(3)).engine().is_some())?;
    cluster.go_on(millis(300))?;
    for file in files("live", 200) {
        cluster.ask(NodeId(2), ShardId(1), vec![file], options);
        cluster.go_on(millis(20))?;
    }
    cluster.settle()?;
    let checks = cluster.checks.borrow();
    eprintln!(
        "seed {seed}: at most {} beyond, {:?} behind",
        checks.shares.over_max, checks.shares.behind_max
    );
    Ok(())
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_limits_hold_and_live_work_has_its_share_beside_a_replica_that_catches_up() {
    seeds::campaign(Seeds::one_of(1..=6), beside_catch_up);
}

/// Three faults are found: chunks that pass before the limit allows it, chunks that bypass the limit, and live work
/// that comes last.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_checker_shares_respected_finds_early_chunks_bypassed_limits_and_starved_live_work() {
    found_by("shares_respected", Broken::RateIgnored, 1, beside_catch_up);
    found_by("shares_respected", Broken::LimitPassedBy, 1, beside_catch_up);
    found_by("shares_respected", Broken::SharesIgnored, 1, beside_catch_up);
}
