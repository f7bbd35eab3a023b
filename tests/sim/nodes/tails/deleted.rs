//! Growing files that are sealed and deleted while a node is away, and names that are used again.

use ringway::{ChangeOptions, NewSegment, NodeId};
use support::seeds::Seeds;

use crate::calls::ShortCalls;
use crate::nodes::checks::Found;
use crate::nodes::{millis, secs, seeds};

use super::{PATH, Tails, file, found};

impl Tails {
    /// Deletes the sealed file, and removes it at its origin as an engine does. The name then begins a new file.
    pub(super) fn delete(&mut self, origin: NodeId) -> Result<(), Found> {
        for _ in 0..20 {
            let deleting = self.shard(origin).delete(PATH, "trimmed", ChangeOptions::default());
            if self.cluster.answer_of(deleting)?.is_ok() {
                self.cluster.sim.host(origin).disk.remove(&file());
                self.acknowledged.clear();
                self.first = self.next;
                self.readers.values_mut().for_each(|reader| *reader = super::Reader::default());
                return Ok(());
            }
        }
        Err(found("deletes", format!("{origin} cannot delete the file")))
    }

    pub(super) fn sealed_and_deleted_by(&mut self, node: NodeId) -> Result<(), Found> {
        self.taken_over_by(node)?;
        let tail = self.appender.take().expect("it appends").tail;
        self.cluster.answer_of(tail.seal(NewSegment::at(PATH), ChangeOptions::default()))?.expect("it seals");
        self.delete(node)
    }

    pub(super) fn fill_log(&mut self, node: NodeId) -> Result<(), Found> {
        for _ in 0..40 {
            let filling = self.shard(node).delete("none", "fills the log", ChangeOptions::default());
            self.cluster.answer_of(filling)?.expect("a majority runs");
        }
        self.cluster.go_on(secs(3))
    }

    pub(super) fn has_no_copy(&mut self) -> Result<(), Found> {
        for node in self.cluster.nodes() {
            let listed = self.shard(node).admin().tails();
            let listed = self.cluster.answer_of(listed)?.expect("it runs").tails;
            if !listed.is_empty() || self.has_in(node, "/tails/", b"") {
                return Err(found("ended", format!("{node} has {listed:?}")));
            }
        }
        Ok(())
    }
}

/// A former writer kept its copy for ever if the file was sealed and deleted while it was away. It delayed every change
/// of the voters, and an opening of the same name brought the deleted bytes back.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_former_writer_ends_a_file_that_was_deleted_while_it_was_away() {
    seeds::campaign(Seeds::two_of(1..=8), |seed| {
        let (mut tails, [first, second, third]) = Tails::written(seed)?;
        let _goes_on = tails.appender.take();
        match seed.is_multiple_of(2) {
            true => tails.cluster.kill(first, secs(8)),
            false => tails.cluster.sim.partition(&[first], &[second, third]),
        }
        tails.sealed_and_deleted_by(second)?;
        tails.cluster.sim.heal();
        tails.cluster.go_on(secs(12))?;
        tails.has_no_copy()?;
        assert!(!tails.reports(first, "appends_set_aside", PATH));
        assert_eq!(tails.opened_by(first)?.start().offset, 0);
        assert_eq!(tails.cluster.sim.host(first).disk.file(&file()), Some(Vec::new()));
        Ok(())
    });
}

/// A replica keeps the file of a deleted segment for a moment. An opening there took that file for its engine's.
#[test]
fn an_opening_right_after_a_deletion_begins_an_empty_file() {
    seeds::campaign(Seeds::one_of(1..=2), |seed| {
        let (mut tails, [writer, next, _]) = Tails::written(seed)?;
        let tail = tails.appender.take().expect("somebody appends").tail;
        tails
            .cluster
            .answer_of(tail.seal(NewSegment::at(PATH), ChangeOptions::default()))?
            .expect("it seals");
        tails.cluster.go_on(secs(1))?;
        tails.delete(writer)?;
        let log = tails.taken_over_by(next)?;
        tails.cluster.go_on(secs(2))?;
        assert!(tails.cluster.sim.host(next).disk.file(&file()) == Some(log));
        Ok(())
    });
}

/// A start applied the seal of an earlier file again, and took the copy of the present file for that segment.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_start_keeps_the_copy_of_a_file_whose_name_was_used_before() {
    seeds::campaign(Seeds::two_of(1..=4), |seed| {
        let (mut tails, [writer, one, other]) = Tails::written(seed)?;
        tails.sealed_and_deleted_by(writer)?;
        let log = tails.taken_over_by(writer)?;
        let tail = tails.appender.take().expect("it appends").tail;
        assert_eq!(tails.cluster.answer_of(tail.wait_durable(3, secs(2)))?, Ok(3));
        tails.cluster.power_cut(writer, secs(30));
        tails.cluster.power_cut(one, millis(100));
        tails.cluster.power_cut(other, millis(100));
        tails.cluster.go_on(secs(6))?;
        assert_eq!(tails.opened_by(one)?.start().offset, log.len() as u64);
        Ok(())
    });
}
