//! Copies of a growing file that stay although other voters lack the file, or the disk fails for a while.

use ringway::uring::Errno;
use ringway::{Durability, NewSegment, NodeId};
use support::seeds::Seeds;

use crate::nodes::host::three;
use crate::nodes::returning::empty;
use crate::nodes::{millis, secs, seeds};
use crate::simulator::{Fault, OpKind, Rule};

use super::{PATH, Tails, UNLISTED, file};

fn failing(kind: OpKind, path: &str) -> Rule {
    Rule::new(Fault::Fail(Errno::IO)).on(kind).path(path).times(u64::MAX)
}

/// A start moved the engine's file to the quarantine, because the other voters had never got it.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_file_of_the_last_writer_stays_although_most_voters_lack_it() {
    seeds::campaign(Seeds::one_of(1..=2), |seed| {
        let (mut tails, [writer, one, other]) = Tails::written_at(Some(UNLISTED), seed)?;
        tails.closed()?;
        let log = tails.cluster.sim.host(writer).disk.file(&file()).expect("the tail's file");
        for node in [one, other] {
            empty(&mut tails.cluster, node);
            tails.cluster.go_on(secs(12))?;
        }
        let accepting = tails.shard(writer).admin().accept_tail_loss(PATH);
        assert_eq!(tails.cluster.answer_of(accepting)?, Ok(true));
        assert!(tails.votes_within(other, secs(10))?);
        tails.cluster.kill(writer, millis(100));
        tails.cluster.go_on(secs(15))?;
        assert!(tails.cluster.sim.host(writer).disk.file(&file()).as_ref() == Some(&log));
        assert!(tails.reports(writer, "growing_file_behind", PATH));
        let tail = tails.opened_by(writer)?;
        assert_eq!(tail.start().offset, log.len() as u64);
        assert_eq!(tails.cluster.answer_of(tail.wait_durable(3, secs(5)))?, Ok(3));
        assert!(!tails.reports(writer, "growing_file_behind", PATH));
        Ok(())
    });
}

/// A node that could not read its record answered that it lacks the file. The other copy then went to the quarantine.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_that_cannot_read_its_copy_does_not_count_as_lacking_it() {
    for (kind, path) in [(OpKind::List, "/tails"), (OpKind::Open, ".record"), (OpKind::Open, "1.log")] {
        seeds::campaign(Seeds::one_of(1..=2), |seed| {
            let mut tails = Tails::at_level(Some(UNLISTED), three(), seed)?;
            let (writer, replica, away) = (NodeId(1), NodeId(2), NodeId(3));
            tails.may_open = false;
            // The level of the cluster rises only with all nodes.
            tails.cluster.go_on(secs(2))?;
            tails.cluster.kill(away, secs(8));
            let log = tails.taken_over_by(writer)?;
            tails.appender = None;
            tails.cluster.go_on(secs(9))?;
            assert!(!tails.has_in(away, "/tails/", b""));
            tails.cluster.kill(writer, millis(100));
            tails.cluster.sim.fault(writer, failing(kind, path));
            tails.cluster.kill(replica, millis(100));
            tails.cluster.go_on(secs(8))?;
            let is_reported = |tails: &Tails| {
                let problems = tails.cluster.host(writer).engine().expect("it runs").problems();
                problems.iter().any(|problem| problem.kind.name() == "file_unchecked")
            };
            assert!(tails.has_in(replica, "/tails/", &log) && is_reported(&tails), "{path}");
            tails.cluster.sim.clear_faults(writer);
            tails.cluster.go_on(secs(6))?;
            assert!(!is_reported(&tails), "{path}");
            tails.cluster.kill(replica, secs(60));
            assert_eq!(tails.opened_by(away)?.start().offset, log.len() as u64, "{path}");
            Ok(())
        });
    }
}

/// A landing that failed removed the copy, although the writer was gone and no other node had the bytes.
#[test]
fn a_copy_that_cannot_land_stays_and_lands_later() {
    seeds::campaign(Seeds::one_of(1..=2), |seed| {
        let mut tails = Tails::with_nodes(3, seed)?;
        let (writer, replicas, log) = (NodeId(1), [NodeId(2), NodeId(3)], vec![7; 300_000]);
        tails.readers.clear();
        let tail = tails.opened_by(writer)?;
        tails.cluster.sim.host(writer).disk.append(&file(), &log);
        tail.advance(log.len() as u64);
        assert_eq!(tails.cluster.answer_of(tail.wait_durable(3, secs(5)))?, Ok(3));
        for node in replicas {
            tails.cluster.sim.fault(node, failing(OpKind::Open, ".data"));
            tails.cluster.sim.fault(node, failing(OpKind::Write, "/staging/"));
        }
        let sealing = tail.seal(NewSegment::at(PATH), Durability::Committed.into());
        tails.cluster.answer_of(sealing)?.expect("it seals");
        tails.cluster.power_cut(writer, secs(120));
        tails.cluster.go_on(secs(10))?;
        for node in replicas {
            assert!(tails.has_in(node, "/tails/", &log) && tails.reports(node, "file_blocked", PATH));
            tails.cluster.sim.clear_faults(node);
        }
        tails.cluster.go_on(secs(12))?;
        for node in replicas {
            assert!(tails.cluster.sim.host(node).disk.file(&file()).as_ref() == Some(&log));
            assert!(!tails.has_in(node, "/tails/", b"") && !tails.reports(node, "file_blocked", PATH));
        }
        Ok(())
    });
}
