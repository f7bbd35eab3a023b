//! Writers and seals of a listed file that meet another opening or other voters.

use ringway::{ChangeOptions, NewSegment, NodeId, ShardId, Tail, TailOptions};
use support::seeds::Seeds;

use crate::nodes::checks::Found;
use crate::nodes::{millis, secs, seeds};
use crate::simulator::{Fault, Rule};

use super::{PATH, Tails, file, found};

impl Tails {
    /// Returns the epoch of the file's last opening, as a node knows it.
    pub(super) fn epoch_on(&self, node: NodeId) -> Option<u64> {
        let machine = self.cluster.shard(node, ShardId(0))?.group().machine();
        machine.borrow().growing(PATH).map(|listed| listed.epoch)
    }

    /// Takes the engine's handle once three nodes have all its records.
    pub(super) fn durable_on_three(&mut self) -> Result<Tail, Found> {
        let tail = self.appender.take().expect("an engine appends").tail;
        assert_eq!(self.cluster.answer_of(tail.wait_durable(3, secs(5)))?, Ok(3));
        Ok(tail)
    }
}

/// An opening that is committed and fails afterwards must not keep the writer from sealing.
#[test]
fn a_writer_seals_after_an_opening_that_never_won() {
    seeds::campaign(Seeds::one_of(1..=3), |seed| {
        let (mut tails, [writer, other, _]) = Tails::written(seed)?;
        let tail = tails.durable_on_three()?;
        let before = tails.epoch_on(writer);
        tails.cluster.sim.fault(other, Rule::new(Fault::Slow(secs(9))).on_durable_steps().path(".record"));
        let _opening = tails.shard(other).open_tail(PATH, TailOptions::default());
        tails.cluster.go_on(millis(200))?;
        tails.cluster.kill(other, secs(30));
        assert!(tails.epoch_on(writer) > before, "the opening is committed");
        let sealing = tail.seal(NewSegment::at(PATH), ChangeOptions::default().within(secs(10)));
        tails.cluster.answer_of(sealing)?.expect("no later writer has begun");
        Ok(())
    });
}

/// A seal waited for a replica that was down.
#[test]
fn a_seal_with_a_node_down_takes_no_longer_than_with_all() {
    seeds::campaign(Seeds::one_of(1..=3), |seed| {
        let mut times = Vec::new();
        for is_down in [false, true] {
            let (mut tails, [writer, one, other]) = Tails::written(seed)?;
            let down = if tails.leader() == one { other } else { one };
            if is_down && seed.is_multiple_of(2) {
                tails.cluster.sim.pause(down, secs(30));
            } else if is_down {
                tails.cluster.power_cut(down, secs(30));
            }
            tails.work(millis(40))?;
            let (tail, begun) =
                (tails.appender.take().expect("an engine appends").tail, tails.cluster.sim.now());
            let sealing = tail.seal(NewSegment::at(PATH), ChangeOptions::default());
            tails.cluster.answer_of(sealing)?.unwrap_or_else(|error| panic!("node {writer}: {error}"));
            times.push(tails.cluster.sim.now().since(begun));
        }
        // The times of single flushes are drawn.
        assert!(times[1] <= times[0].plus(millis(10)), "{times:?}");
        Ok(())
    });
}

/// The leader completes the file of a writer that seems gone. That must not end an engine that was only paused.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_paused_writer_goes_on_after_the_leader_has_completed_its_file() {
    seeds::campaign(Seeds::one_of(1..=3), |seed| {
        let (mut tails, [writer, one, other]) = Tails::written(seed)?;
        tails.cluster.kill(other, secs(1));
        tails.work(millis(900))?;
        let before = tails.epoch_on(one);
        tails.cluster.sim.pause(writer, secs(60));
        for _ in 0..200 {
            if tails.epoch_on(one) > before && tails.has_acknowledged_copy(other) {
                break;
            }
            tails.cluster.go_on(millis(250))?;
        }
        assert!(
            tails.epoch_on(one) > before && tails.has_acknowledged_copy(other),
            "the leader completes it"
        );
        tails.append();
        tails.cluster.sim.pause(writer, millis(0));
        tails.append();
        let waiting = tails.appender.as_ref().expect("the engine still appends").tail.wait_majority(secs(20));
        tails.cluster.answer_of(waiting)?.expect("no engine has opened the file");
        let log = tails.cluster.sim.host(writer).disk.file(&file()).expect("the engine's file");
        tails.acknowledged = super::whole(&log).0;
        tails.end(seed)
    });
}

/// Replaces a writer that is cut off, and then shifts the partition. The former voters and the present ones then each
/// have a majority, on different sides.
fn partition_shifts(seed: u64) -> Result<(), Found> {
    let (mut tails, [first, second, third]) = Tails::placed(seed)?;
    let old = tails.durable_on_three()?;
    let others: Vec<NodeId> = tails.cluster.nodes().into_iter().filter(|node| *node != first).collect();
    tails.cluster.sim.partition(&[first], &others);
    let is_replaced = tails.cluster.until(secs(40), |cluster| {
        let voters = cluster.shard(third, ShardId(0)).map(|shard| shard.group().voters()).unwrap_or_default();
        voters.len() == 3 && !voters.contains_key(&first)
    })?;
    assert!(is_replaced, "another node takes the writer's place");
    let others: Vec<NodeId> = others.into_iter().filter(|node| *node != second).collect();
    tails.cluster.sim.heal();
    tails.cluster.sim.partition(&[first, second], &others);
    tails.taken_over_by(third)?;
    tails.cluster.sim.host(first).disk.append(&file(), b"late");
    old.advance(old.len() + 4);
    match tails.cluster.answer_of(old.wait_durable(2, secs(6)))? {
        Ok(_) => Err(found("late_acknowledgement", "two writers get acknowledgements".to_owned())),
        Err(_) => Ok(()),
    }
}

/// A writer counted the voters that it knew, and a replica did not check them.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_writer_that_knows_former_voters_gets_no_acknowledgement_after_a_later_opening() {
    seeds::campaign(Seeds::one_of(1..=3), partition_shifts);
}
