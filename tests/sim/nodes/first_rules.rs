//! Changes of the rules of placement that come before the leader has committed the configured number of copies.
//!
//! `ringway cluster replicas all` right after the founding once changed nothing, and the configured number followed it.
//! A change of another rule in that moment kept the cluster from ever getting the configured number.

use std::cell::Cell;

use ringway::admin::members::PlacementChange;
use ringway::cluster::PlacementRules;
use ringway::status::GroupId;
use ringway::{LogIndex, NodeId};
use support::seeds::Seeds;

use crate::simulator::SimOptions;

use super::checks::Found;
use super::cluster::Cluster;
use super::host::three;
use super::{millis, secs, seeds};

/// Founds three nodes with these numbers of copies in their configurations. Returns as soon as one knows the level.
fn found(seed: u64, configured: [u32; 3]) -> Result<Cluster, Found> {
    let mut cluster = Cluster::new(seed, SimOptions::default(), three());
    cluster.working = false;
    cluster.hosts.iter_mut().zip(configured).for_each(|(host, copies)| host.copies = copies);
    let is_high = |cluster: &mut Cluster| cluster.state().is_some_and(|state| state.borrow().is_lifted());
    assert!(cluster.until(secs(20), is_high)?, "the cluster has its level");
    Ok(cluster)
}

fn rules(cluster: &Cluster) -> (PlacementRules, LogIndex) {
    cluster.state().expect("a node runs").borrow().placements().rules()
}

fn change_at(cluster: &mut Cluster, node: NodeId, change: PlacementChange) -> Result<(), Found> {
    let reply = cluster.host(node).engine().expect("it runs").admin().set_placement(change, secs(10));
    assert_eq!(cluster.answer_of(reply)?, Ok(()));
    Ok(())
}

/// Checks that an early change leads to the expected rules, at the leader and at a follower.
fn check_early(configured: [u32; 3], change: PlacementChange, expected: PlacementRules) {
    for at_leader in [true, false] {
        let was_early = Cell::new(false);
        let ran = seeds::campaign(Seeds::all_of(1..=3), |seed| {
            let mut cluster = found(seed, configured)?;
            let leader = cluster.leader_of(GroupId::CLUSTER).expect("it has raised the level");
            let follower = NodeId(if leader == NodeId(3) { 2 } else { 3 });
            if at_leader && cluster.host(leader).copies == 0 {
                return Ok(());
            }
            was_early.set(was_early.get() || rules(&cluster).1 == LogIndex(0));
            change_at(&mut cluster, if at_leader { leader } else { follower }, change)?;
            cluster.go_on(secs(1))?;
            assert_eq!(rules(&cluster).0, expected, "asked at the leader: {at_leader}");
            Ok(())
        });
        assert!(was_early.get() || !ran.is_complete, "a change has come before the first rules");
    }
}

fn all_nodes() -> PlacementChange {
    let mut change = PlacementChange::default();
    change.copies = Some(0);
    change
}

#[test]
fn an_early_choice_of_all_nodes_outlasts_the_configured_copies() {
    check_early([2, 2, 2], all_nodes(), PlacementRules::default());
}

/// Node 3 has no number in its configuration.
#[test]
fn an_early_change_of_another_rule_keeps_the_configured_copies() {
    let mut hold = PlacementChange::default();
    hold.held = Some(true);
    check_early([2, 2, 0], hold, PlacementRules { copies: 2, is_held: true, ..PlacementRules::default() });
}

#[test]
fn a_choice_of_all_nodes_outlasts_a_later_leader_with_configured_copies() {
    seeds::campaign(Seeds::one_of(1..=3), |seed| {
        let mut cluster = found(seed, [0, 0, 0])?;
        change_at(&mut cluster, NodeId(1 + seed % 3), all_nodes())?;
        for node in cluster.nodes() {
            cluster.host_mut(node).copies = 2;
            cluster.kill(node, millis(50));
        }
        assert!(cluster.until(secs(20), |cluster| cluster.leader_of(GroupId::CLUSTER).is_some())?);
        cluster.go_on(secs(2))?;
        assert_eq!(rules(&cluster).0, PlacementRules::default());
        Ok(())
    });
}
