//! Objects that come faster than they land.

use std::collections::BTreeSet;

use ringway::limits::PUTS_UNLANDED_MAX;
use ringway::uring::Errno;
use ringway::{Batch, ChangeError, NodeId, Shard, ShardId};
use support::seeds::Seeds;

use crate::simulator::{Fault, Loss, OpKind, Rule, SimOptions};

use super::checks::Found;
use super::cluster::Cluster;
use super::host::{Shape, three};
use super::ledger::file;
use super::{millis, secs, seeds};

const SHARD: ShardId = ShardId(0);
const WRITER: NodeId = NodeId(1);

fn found(seed: u64, nodes: u64) -> Result<(Cluster, Shard), Found> {
    let shape = Shape { nodes, shards: 1, ..three() };
    let mut cluster = Cluster::new(seed, SimOptions::default(), shape);
    cluster.working = false;
    cluster.go_on(secs(5))?;
    let shard = cluster.host(WRITER).engine().expect("it runs").shard(SHARD).expect("it exists");
    Ok((cluster, shard))
}

/// Begins 64 puts that a slow log keeps undecided for 400 ms.
fn crowd(cluster: &mut Cluster, shard: &Shard) -> Result<(), Found> {
    cluster.answer_of(shard.put("first", "opens the session"))?.expect("it is committed");
    for node in cluster.nodes() {
        cluster.sim.fault(node, Rule::new(Fault::Slow(millis(400))).on(OpKind::Sync).path("raft").times(1));
    }
    (0..64).for_each(|at| drop(shard.put(format!("ahead/{at}"), "content")));
    cluster.go_on(millis(20))
}

#[test]
fn puts_wait_for_each_other_only_behind_many_and_with_time_to_spare() {
    seeds::campaign(Seeds::one_of(1..=4), |seed| {
        for (is_crowded, time_out, expected) in
            [(true, secs(20), 2..=4), (false, secs(20), 20..=20), (true, millis(90), 20..=20)]
        {
            let (mut cluster, shard) = found(seed, 1)?;
            crowd(&mut cluster, &shard)?;
            cluster.go_on(secs(if is_crowded { 0 } else { 2 }))?;
            for at in 0..20 {
                drop(shard.within(time_out).put(at.to_string(), "content"));
                cluster.sim.run_for(millis(1));
            }
            cluster.go_on(secs(2))?;
            let machine = cluster.shard(WRITER, SHARD).expect("it runs").group().machine();
            let index = |at: usize| machine.borrow().by_path(&at.to_string()).expect("it is listed").id.index;
            let entries = BTreeSet::from_iter((0..20).map(index)).len();
            assert!(expected.contains(&entries), "{is_crowded}, {time_out}: {entries} entries");
        }
        Ok(())
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_puts_that_wait_for_each_other_outlast_power_cuts_of_the_other_nodes() {
    seeds::campaign(Seeds::two_of(1..=12), |seed| {
        let ((mut cluster, shard), mut replies) = (found(seed, 3)?, Vec::new());
        crowd(&mut cluster, &shard)?;
        let cuts = [(NodeId(2), cluster.sim.draw(40)), (NodeId(3), cluster.sim.draw(80))];
        for at in 0..40 {
            replies.push(shard.within(secs(30)).put(at.to_string(), at.to_string()));
            cluster.sim.run_for(millis(1));
            cuts.iter().filter(|cut| cut.1 == at).for_each(|cut| cluster.power_cut(cut.0, millis(300)));
        }
        for reply in replies {
            cluster.answer_of(reply)?.expect("it is committed");
        }
        for node in cluster.nodes() {
            let has_all = |cluster: &mut Cluster| {
                let mut names = (0..40).map(|at: u64| at.to_string());
                names.all(|name| {
                    cluster.sim.host(node).disk.file(&file(SHARD, &name)) == Some(name.into_bytes())
                })
            };
            assert!(cluster.until(secs(30), has_all)?, "node {node} lands all");
        }
        Ok(())
    });
}

/// Regression test: each empty object had an entry of its own, and landed as a copy does, 32 at a time.
#[test]
fn empty_puts_share_entries_and_rounds_with_small_ones_and_one_refusal_fails_no_other() {
    seeds::campaign(Seeds::one_of(1..=4), |seed| {
        let (mut cluster, shard) = found(seed, 3)?;
        cluster.answer_of(shard.put("10/below", "a file"))?.expect("it is committed");
        let content = |at: usize| if at % 4 == 3 { format!("content {at}") } else { String::new() };
        let replies = Vec::from_iter((0..128_usize).map(|at| shard.put(at.to_string(), content(at))));
        let mut entries = BTreeSet::new();
        for (at, reply) in replies.into_iter().enumerate() {
            let answer = cluster.answer_of(reply)?;
            assert_eq!(answer.is_err(), at == 10, "{at}: {answer:?}");
            entries.extend(answer.ok().map(|done| done.index));
        }
        assert!(entries.len() <= 64, "{} entries", entries.len());
        for node in cluster.nodes() {
            let has_all = |cluster: &mut Cluster| {
                cluster.shard(node, SHARD).is_some_and(|shard| shard.stats().landed.get() >= 128)
            };
            assert!(cluster.until(secs(20), has_all)?, "node {node} lands all");
            for at in (0..128_usize).filter(|at| *at != 10) {
                let bytes = cluster.sim.host(node).disk.file(&file(SHARD, &at.to_string()));
                assert_eq!(bytes, Some(content(at).into_bytes()), "{at} on node {node}");
            }
            let stats = cluster.shard(node, SHARD).map(|shard| shard.stats().linked.get());
            assert_eq!(stats, Some(0), "no object has landed as a copy");
        }
        Ok(())
    });
}

/// Regression test: the bound counted only files with content in the log, so empty objects and copies had none.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_empty_puts_and_copies_are_refused_while_too_many_wait_to_land() {
    const EACH: usize = 256;
    seeds::campaign(Seeds::two_of(1..=2), |seed| {
        let ((mut cluster, shard), copies) = (found(seed, 1)?, seed % 2 == 0);
        cluster.answer_of(shard.put("source", "content"))?.expect("it is committed");
        cluster.go_on(secs(1))?;
        cluster.sim.fault(WRITER, Rule::new(Fault::Slow(secs(5))).on(OpKind::Sync).path("inventory"));
        let batch = |number: usize| {
            let paths = (0..EACH).map(|at| format!("objects/{number}/{at}"));
            paths.fold(Batch::new(), |all, to| if copies { all.copy("source", to) } else { all.put(to, "") })
        };
        let (hasty, mut taken) = (shard.within(millis(500)), 0);
        let refusal = loop {
            match cluster.answer_of(hasty.commit(batch(taken)))? {
                Ok(_) => taken += 1,
                Err(refusal) => break refusal,
            }
            assert!(taken * EACH <= PUTS_UNLANDED_MAX + EACH, "{taken} batches wait");
        };
        assert_eq!((refusal, taken * EACH >= PUTS_UNLANDED_MAX), (ChangeError::TooMany, true));
        let small = cluster.answer_of(hasty.put("small", "copies do not hold it up"))?;
        assert_eq!(small.is_ok(), copies);
        cluster.answer_of(shard.within(secs(30)).commit(batch(taken)))?.expect("the disk goes on");
        Ok(())
    });
}

/// Regression test: an announcement ends at the 65th entry with a missing file. So a large put waited for all earlier
/// objects, although the replicas had its content.
#[test]
fn a_large_put_does_not_wait_for_earlier_objects_that_the_replicas_lack() {
    seeds::campaign(Seeds::one_of(1..=3), |seed| {
        let (mut cluster, shard) = found(seed, 3)?;
        for node in [NodeId(2), NodeId(3)] {
            cluster.sim.fault(node, Rule::new(Fault::Fail(Errno::IO)).path("earlier").times(u64::MAX));
        }
        for at in 0..80 {
            cluster.answer_of(shard.put(format!("earlier/{at}"), ""))?.expect("it is committed");
        }
        let put = shard.within(millis(300)).put("large", vec![7; 20_000]);
        cluster.answer_of(put)?.expect("the replicas announce its content");
        Ok(())
    });
}

#[test]
fn a_large_put_needs_no_final_name_at_its_origin_and_outlasts_a_power_cut_after_its_answer() {
    seeds::campaign(Seeds::two_of(1..=8), |seed| {
        let ((mut cluster, shard), bytes) = (found(seed, 1)?, vec![7_u8; 20_000]);
        // No file gets a final name without this folder.
        cluster.sim.fault(WRITER, Rule::new(Fault::Fail(Errno::IO)).path("staging/").times(u64::MAX));
        cluster.answer_of(shard.put("large", bytes.clone()))?.expect("a draft has its content");
        cluster.power_cut_with(WRITER, if seed % 2 == 0 { Loss::All } else { Loss::Drawn }, millis(10));
        cluster.sim.clear_faults(WRITER);
        let lands = |cluster: &mut Cluster| {
            cluster.sim.host(WRITER).disk.file(&file(SHARD, "large")).as_ref() == Some(&bytes)
        };
        assert!(cluster.until(secs(20), lands)?, "the content is lost");
        Ok(())
    });
}
