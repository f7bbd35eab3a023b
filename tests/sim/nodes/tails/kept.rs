//! Copies of a growing file that stay although the disk fails for a while.

use ringway::uring::Errno;
use ringway::{Durability, NewSegment, NodeId};
use support::seeds::Seeds;

use crate::nodes::{secs, seeds};
use crate::simulator::{Fault, OpKind, Rule};

use super::{PATH, Tails, file};

pub(super) fn failing(kind: OpKind, path: &str) -> Rule {
    Rule::new(Fault::Fail(Errno::IO)).on(kind).path(path).times(u64::MAX)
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
