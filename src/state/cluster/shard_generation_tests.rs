//! Property test of the generations of shards: recoveries of shards and of the cluster, from any log that ever existed.

use std::collections::BTreeSet;

use super::placement_tests::Model;
use super::*;
use crate::base::ids::{Incarnation, LogIndex, NodeId, ShardId, Term};

const SHARD: ShardId = ShardId(1);

/// Returns a number below `count`, and advances the seed.
fn draw(seed: &mut u64, count: u64) -> u64 {
    *seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
    (*seed >> 33) % count
}

fn apply(model: &mut Model, command: GenerationCommand) -> Outcome {
    model.state.apply_v11(model.next(), &CommandV11::Generation(command).encode()).outcome
}

/// Recovers the shard, checks the state, and returns the start of the new log.
fn recover(model: &mut Model, node: NodeId, taken: TakenLog, recoveries: u32) -> (Term, LogIndex) {
    let seen = model.state.generation_of(SHARD);
    let incarnation = model.state.node(node).expect("a member").record.incarnation;
    let source = Holder { node, incarnation };
    let answering = vec![node];
    let command = GenerationCommand::Recover {
        shard: SHARD,
        seen,
        was_begun: true,
        source,
        taken,
        recoveries,
        answering,
    };
    assert_eq!(apply(model, command.clone()), Outcome::Applied);
    let id = model.state.generation_of(SHARD);
    assert_eq!(apply(model, command), Outcome::Refused(Refusal::Stale { changed: id }), "a repeated entry");
    assert_eq!(model.state.owners(SHARD).collect::<Vec<_>>(), [node]);
    assert_eq!(model.state.replicas(SHARD).count(), 1, "silent holders are no members any more");
    let begin = GenerationCommand::Begin { shard: SHARD, id };
    assert_eq!((apply(model, begin.clone()), apply(model, begin)), (Outcome::Applied, Outcome::Unchanged));
    let latest = &model.state.generations()[&SHARD];
    assert!(latest.kept_of(seen).end <= taken.end && latest.kept_of(LogIndex(0)).end <= taken.end);
    latest.start
}

#[test]
fn no_recovery_uses_an_index_or_a_term_again_and_every_state_reads_back() {
    for first in 0..40 {
        let mut seed = first;
        let mut model = Model::new(5, 2);
        let mut recoveries = 0;
        let raise = CommandV2::RaiseLevel { level: Level::SHARDS.0, seen: model.state.nodes_changed() };
        model.state.apply_v2(model.next(), &raise.encode());
        model.rules(|rules| PlacementRules { copies: 3, ..rules });
        model.settle();
        // The empty log, and the end of each generation's log.
        let mut ends = BTreeSet::from([(Term(0), LogIndex(0)), (Term(3), LogIndex(500))]);
        for round in 0..12 {
            let end = *ends.iter().nth(draw(&mut seed, ends.len() as u64) as usize).expect("one of them");
            let node = NodeId(1 + draw(&mut seed, 5));
            let start = if draw(&mut seed, 4) == 0 {
                let start = next_start(&model.state, SHARD.group(), end, recoveries);
                model.state.begin_anew(model.next(), node, Incarnation([100 + round; 16]));
                recoveries += 1;
                assert_eq!(model.state.generation_of(SHARD), LogIndex(0));
                start
            } else {
                recover(&mut model, node, TakenLog { end, agreed: end.1 }, recoveries)
            };
            let last = ends.last().expect("there are some");
            assert!(start.0 > last.0 && start.1 > last.1, "seed {first}: {start:?} after {last:?}");
            ends.insert((Term(start.0.0 + 9), LogIndex(start.1.0 + 1 + draw(&mut seed, 100_000))));
            assert_eq!(
                ClusterState::install(&model.state.snapshot()).as_ref(),
                Ok(&model.state),
                "seed {first}"
            );
        }
    }
}

#[test]
fn a_cluster_is_recovered_while_a_removed_node_still_has_a_replica() {
    let mut model = Model::new(3, 4);
    model.rules(|rules| PlacementRules { copies: 2, ..rules });
    model.settle();
    assert_eq!(model.remove(3), Outcome::Applied);
    assert!(model.state.placements().has_any(NodeId(3)));
    model.state.begin_anew(model.next(), NodeId(1), Incarnation([99; 16]));
    assert_eq!(ClusterState::install(&model.state.snapshot()), Ok(model.state));
}
