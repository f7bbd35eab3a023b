//! Openings, cuts and seals that meet a slow disk, another writer or a change of the voters.

use ringway::admin::members::MemberRole;
use ringway::{ChangeError, ChangeOptions, NewSegment, NodeId, ShardId, TailOptions};
use support::seeds::Seeds;

use crate::nodes::checks::Found;
use crate::nodes::host::ROOT;
use crate::nodes::{millis, secs, seeds};
use crate::simulator::{Fault, OpKind, Rule};

use super::{PATH, Tails, file};

impl Tails {
    /// Lets a node take the file over, and append until more records are acknowledged. Returns its file.
    pub(super) fn taken_over_by(&mut self, node: NodeId) -> Result<Vec<u8>, Found> {
        let tail = self.opened_by(node)?;
        self.opened(node, tail)?;
        self.work(millis(100))?;
        let reply = self.appender.as_ref().expect("it appends").tail.wait_durable(2, secs(5));
        assert!(self.cluster.answer_of(reply)?.is_ok());
        Ok(self.cluster.sim.host(node).disk.file(&file()).expect("the tail's file"))
    }

    /// Returns whether a node has a file in this private folder that begins with these bytes.
    pub(super) fn has_in(&self, node: NodeId, folder: &str, bytes: &[u8]) -> bool {
        let host = self.cluster.sim.host(node);
        let paths = host.disk.paths(&format!("{ROOT}/shard-0000"));
        let mut inside = paths.iter().filter(|path| path.contains(folder) && !path.ends_with("tails-id"));
        inside.any(|path| host.disk.file(path).is_some_and(|content| content.starts_with(bytes)))
    }

    /// Returns whether a node reports a problem of this kind with this path.
    pub(super) fn reports(&self, node: NodeId, kind: &str, path: &str) -> bool {
        let problems = self.cluster.host(node).engine().map(ringway::Engine::problems);
        problems.iter().flatten().any(|one| one.kind.name() == kind && one.path.as_deref() == Some(path))
    }
}

/// The replicas answered a new writer with the length that they had before its cut. The writer counted that length for
/// the bytes after the cut, and acknowledged an append that no replica had.
#[test]
fn an_append_after_a_cut_is_acknowledged_only_when_the_replicas_have_it() {
    seeds::campaign(Seeds::one_of(1..=4), |seed| {
        let (mut tails, [writer, one, other]) = Tails::written(seed)?;
        tails.appender = None;
        for node in [one, other] {
            let slow = Rule::new(Fault::Slow(millis(40))).on_durable_steps().path(".record");
            tails.cluster.sim.fault(node, slow.times(u64::MAX));
        }
        let tail = tails.opened_by(writer)?;
        tails.cluster.go_on(millis(10))?;
        tails.cluster.sim.host(writer).disk.cut(&file(), 0);
        tails.cluster.answer_of(tail.cut(0))?.expect("it writes");
        tails.cluster.sim.host(writer).disk.append(&file(), b"new");
        tail.advance(3);
        assert_eq!(tails.cluster.answer_of(tail.wait_durable(3, secs(5)))?, Ok(3));
        assert!([one, other].iter().all(|node| tails.has_in(*node, "/tails/", b"new")));
        Ok(())
    });
}

/// A writer that was cut off registered its file after another node had taken it over. The replicas then dropped
/// the appends of that node.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_seal_of_a_superseded_writer_fails() {
    seeds::campaign(Seeds::two_of(1..=4), |seed| {
        let (mut tails, [first, second, third]) = Tails::written(seed)?;
        let old = tails.appender.take().expect("somebody appends").tail;
        assert_eq!(tails.cluster.answer_of(old.wait_durable(3, secs(2)))?, Ok(3));
        tails.cluster.sim.partition(&[first], &[second, third]);
        let mut sealing = old.seal(NewSegment::at(PATH), ChangeOptions::default().within(secs(20)));
        tails.cluster.go_on(millis(20))?;
        assert!(crate::nodes::host::poll(&mut sealing).is_none());
        tails.taken_over_by(second)?;
        tails.cluster.sim.heal();
        let sealed = tails.cluster.answer_of(sealing)?;
        assert!(
            matches!(&sealed, Err(ChangeError::File { why, .. }) if why.contains("later writer")),
            "{sealed:?}"
        );
        tails.may_open = true;
        tails.end(seed)
    });
}

/// The second half of a seal ran only where its reply was polled. A repeated seal failed once the first had succeeded.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_seal_goes_on_without_its_reply_and_its_tail_and_may_be_repeated() {
    seeds::campaign(Seeds::two_of(1..=2), |seed| {
        let (mut tails, [writer, one, _]) = Tails::written(seed)?;
        tails.append();
        let tail = tails.appender.take().expect("somebody appends").tail;
        drop(tail.seal(NewSegment::at(PATH), ChangeOptions::default()));
        let kept = seed.is_multiple_of(2).then_some(tail);
        tails.cluster.go_on(secs(2))?;
        let log = tails.cluster.sim.host(writer).disk.file(&file());
        assert!(tails.cluster.sim.host(one).disk.file(&file()) == log, "the file is not registered");
        if let Some(tail) = kept {
            let again = tail.seal(NewSegment::at(PATH), ChangeOptions::default());
            tails.cluster.answer_of(again)?.expect("the registration is recognised");
        }
        Ok(())
    });
}

/// An opening whose reply was dropped left a writer that no handle could end.
#[test]
fn an_opening_whose_reply_is_dropped_leaves_no_writer() {
    seeds::campaign(Seeds::one_of(1..=2), |seed| {
        let (mut tails, [writer, ..]) = Tails::written(seed)?;
        let shard = tails.shard(writer);
        drop(shard.open_tail("at-once", TailOptions::default()));
        let late = shard.open_tail("late", TailOptions::default());
        tails.cluster.go_on(millis(300))?;
        drop(late);
        tails.cluster.go_on(secs(1))?;
        let listed = tails.cluster.answer_of(shard.admin().tails())?.expect("it runs").tails;
        let written: Vec<_> = listed.iter().filter(|tail| tail.is_writer).map(|tail| &tail.path).collect();
        assert_eq!(written, [PATH]);
        Ok(())
    });
}

/// An opening gave its copy the engine's name, and began anew because the voters had changed. The next attempt moved
/// that file to the quarantine, and every opening failed until a restart.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_an_opening_succeeds_although_the_voters_change_meanwhile() {
    seeds::campaign(Seeds::one_of(1..=3), |seed| {
        let (mut tails, [writer, next, other]) = Tails::written(seed)?;
        let old = tails.appender.take().expect("somebody appends").tail;
        assert_eq!(tails.cluster.answer_of(old.wait_durable(3, secs(2)))?, Ok(3));
        drop(old);
        tails.cluster.sim.fault(next, Rule::new(Fault::Slow(secs(4))).on(OpKind::Truncate).path(".data"));
        let opening = tails.shard(next).open_tail(PATH, TailOptions::default().within(secs(20)));
        tails.cluster.go_on(millis(200))?;
        // The opening node has no time to list its copies. The other two are a majority without it.
        let engine = tails.cluster.host(other).engine().expect("it runs").clone();
        if tails.cluster.leader_of(ShardId(0).group()) == Some(next) {
            tails
                .cluster
                .answer_of(engine.admin().transfer_leader(ShardId(0).group(), writer))?
                .expect("it leads");
        }
        let demoted = engine.admin().set_member_role(next, MemberRole::NonVoter, secs(10));
        tails.cluster.answer_of(demoted)?.expect("a majority runs");
        let tail = tails.cluster.answer_of(opening)?.expect("it opens");
        tails.opened(next, tail)?;
        assert!(!tails.has_in(next, "/quarantine/", b""));
        Ok(())
    });
}
