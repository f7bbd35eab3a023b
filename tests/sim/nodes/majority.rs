//! Calls with their defaults while the origin serves its files slowly, and the removal of a silent node.

use ringway::admin::config::Rates;
use ringway::admin::members::MemberError;
use ringway::{
    Batch, Change, ChangeError, ChangeOptions, Condition, Durability, NewSegment, NodeId, Shard, ShardId,
};
use support::seeds::Seeds;

use super::broken::leader_first;
use super::checks::Found;
use super::cluster::Cluster;
use super::host::three;
use super::registrar::{founded, handle};
use super::workload::content;
use super::{secs, seeds};
use crate::calls::ShortCalls;

const SHARD: ShardId = ShardId(0);
const BYTES: usize = 6 << 20;

/// Founds a cluster at the newest level. Returns it with its nodes, the shard's leader first.
fn cluster(seed: u64) -> Result<(Cluster, [NodeId; 3]), Found> {
    let mut cluster = founded(seed, three())?;
    assert!(cluster.until(secs(20), |cluster| cluster.is_assembled())?);
    cluster.go_on(secs(2))?;
    let nodes = leader_first(&cluster);
    Ok((cluster, nodes))
}

/// Lets a node take at least six seconds for a copy of a file, and gives it that file.
fn seal_slowly_served(cluster: &mut Cluster, node: NodeId, path: &str, seed: u64) -> Result<(), Found> {
    let rates = Rates { serve: Some(BYTES as u64 / 6), ..Rates::default() };
    let limited = cluster.host(node).engine().expect("it runs").admin().set_rates(rates);
    cluster.answer_of(limited)?.expect("valid");
    cluster.seal_bytes(node, SHARD, path.to_owned(), &content(seed, BYTES), false);
    Ok(())
}

fn has_file(cluster: &Cluster, node: NodeId, path: &str) -> bool {
    let shard = cluster.shard(node, SHARD).expect("it runs");
    let entry = shard.group().machine().borrow().by_path(path).cloned();
    entry.is_some_and(|entry| shard.store().is_held(entry.id, entry.root))
}

/// A registration with the default options succeeded while only its origin had the file.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_registration_waits_for_a_majority_for_as_long_as_bytes_move() {
    seeds::campaign(Seeds::one_of(1..=3), |seed| {
        let (mut cluster, [one, origin, other]) = cluster(seed)?;
        seal_slowly_served(&mut cluster, origin, "a", seed)?;
        let shard = handle(&cluster, origin);
        let options = ChangeOptions::default().within(secs(3));
        let begun = cluster.sim.now();
        let done = cluster.answer_of(shard.register(NewSegment::at("a"), options))?.expect("bytes move");
        assert!(done.reached && cluster.sim.now().since(begun) > options.timeout, "{done:?}");
        assert!(has_file(&cluster, one, "a") || has_file(&cluster, other, "a"));

        seal_slowly_served(&mut cluster, origin, "b", seed + 100)?;
        let hasty = cluster.answer_of(shard.impatient().register(NewSegment::at("b"), options))?;
        assert!(matches!(hasty, Err(ChangeError::NotOnMajority { .. })), "{hasty:?}");
        Ok(())
    });
}

/// The repetition that the error asks for was taken for another caller, and told that its condition had failed.
#[test]
fn a_conditional_change_without_a_majority_succeeds_when_it_is_repeated() {
    seeds::campaign(Seeds::one_of(1..=2), |seed| {
        let (mut cluster, [_, origin, _]) = cluster(seed)?;
        seal_slowly_served(&mut cluster, origin, "a", seed)?;
        let options = ChangeOptions::default().within(secs(3));
        let create =
            |shard: Shard| shard.apply_if([Condition::not_registered("a")], [Change::register("a")], options);
        let first = cluster.answer_of(create(handle(&cluster, origin).impatient()))?;
        assert!(matches!(first, Err(ChangeError::NotOnMajority { .. })), "{first:?}");
        cluster.answer_of(create(handle(&cluster, origin)))?.expect("it is recognised");
        Ok(())
    });
}

/// Loses the origin of a compaction as soon as the leader has deleted the source. Returns whether the result survives.
fn survives(seed: u64, durability: Durability) -> Result<bool, Found> {
    let (mut cluster, [leader, origin, other]) = cluster(seed)?;
    let shard = handle(&cluster, origin);
    cluster.seal_bytes(origin, SHARD, "source".to_owned(), &content(seed + 100, 20_000), false);
    cluster.answer_of(shard.commit(Batch::new().register("source")))?.expect("a majority has it");
    seal_slowly_served(&mut cluster, origin, "result", seed)?;
    let _compaction = if seed.is_multiple_of(2) {
        shard.commit(Batch::new().register("result").delete("source").compaction().durability(durability))
    } else {
        shard.compact("job", vec![NewSegment::at("result")], vec!["source".to_owned()], durability.into())
    };
    let is_committed = |cluster: &Cluster| {
        let shard = cluster.shard(leader, SHARD).expect("it runs");
        shard.group().machine().borrow().by_path("source").is_none()
    };
    assert!(cluster.until(secs(40), |cluster| is_committed(cluster))?);
    cluster.kill(origin, secs(3600));
    cluster.until(secs(20), |cluster| [leader, other].iter().all(|node| has_file(cluster, *node, "result")))
}

/// A compaction deleted its sources while only its origin had the result. The shard then listed only a lost file.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_result_of_a_compaction_outlives_its_origin_once_the_sources_are_deleted() {
    seeds::campaign(Seeds::two_of(1..=4), |seed| {
        assert!(survives(seed, Durability::default())?);
        assert!(!survives(seed, Durability::Committed)?, "the origin is lost too late to show anything");
        Ok(())
    });
}

/// A node that did not answer was removed at once. It may only be out of reach of the node that is asked.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_silent_node_is_removed_only_when_it_is_dead() {
    seeds::campaign(Seeds::one_of(1..=3), |seed| {
        let (mut cluster, [asked, _, silent]) = cluster(seed)?;
        let engine = cluster.host(asked).engine().expect("it runs").clone();
        cluster.kill(silent, secs(3600));
        let early = cluster.answer_of(engine.admin().remove_member(silent, secs(15)))?;
        assert!(matches!(early, Err(MemberError::CopiesNeeded { answers: false, .. })), "{early:?}");
        assert_eq!(cluster.answer_of(engine.admin().remove_member(silent, secs(35)))?, Ok(()));
        Ok(())
    });
}
