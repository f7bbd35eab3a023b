//! Growing files that an earlier version has left without an entry. The scenes plant their copies and records.

use ringway::admin::members::MemberRole;
use ringway::digest::{Kernel, chunk_digest};
use ringway::growing_rules::{Ballot, Copy, History, TailRecord, Term};
use ringway::limits::TAIL_SLOT_BYTES;
use ringway::{Nanos, NodeId, ShardId, TailOptions};
use support::seeds::Seeds;

use crate::nodes::checks::Found;
use crate::nodes::host::ROOT;
use crate::nodes::{millis, secs, seeds};
use crate::simulator::OpKind;

use super::kept::failing;
use super::{PATH, Tails, file, record, tails_folder};

/// Node whose engine has written the file.
const WRITER: NodeId = NodeId(1);
const SECOND: NodeId = NodeId(2);
const THIRD: NodeId = NodeId(3);
const BEHIND: &str = "growing_file_behind";
const SET_ASIDE: &str = "appends_set_aside";

/// Returns the first records of the file.
fn log(records: u32) -> Vec<u8> {
    (1..=records).flat_map(record).collect()
}

impl Tails {
    /// Founds a cluster in which no engine opens the file by itself.
    fn idle(nodes: u64, seed: u64) -> Result<Self, Found> {
        let mut tails = Self::with_nodes(nodes, seed)?;
        tails.may_open = false;
        tails.cluster.go_on(secs(3))?;
        Ok(tails)
    }

    /// Stops a node for a time, and gives it a copy. The last bytes of a replica's copy are only in its record.
    fn plant(&mut self, node: NodeId, bytes: &[u8], rest: Nanos) {
        self.cluster.kill(node, rest);
        let is_writer = node == WRITER;
        let (stored, last_bytes) = bytes.split_at(bytes.len() - if is_writer { 0 } else { 10 });
        let mut history = History::default();
        history.begin(Term { epoch: 1, generation: 0 });
        history.extend(bytes.len() as u64);
        let copy = Copy { promised: Ballot { epoch: 1, node: WRITER }, history };
        let (path, last_bytes) = (PATH.to_owned(), last_bytes.to_vec());
        let mut slots = TailRecord { number: 2, copy, is_writer, path, last_bytes, listing: None }.encode();
        slots.resize(2 * TAIL_SLOT_BYTES, 0);
        let name = format!("{}/{}", tails_folder(), chunk_digest(Kernel::Ring, PATH.as_bytes()));
        let data = if is_writer { file() } else { format!("{name}.data") };
        let mut host = self.cluster.sim.host(node);
        for (path, content) in [(format!("{name}.record"), &slots[..]), (data, stored)] {
            host.disk.plant_dir(path.rsplit_once('/').expect("an absolute path").0);
            host.disk.plant_file(&path, content);
        }
    }

    fn is_adopted(&self) -> bool {
        let shard = self.cluster.shard(self.leader(), ShardId(0)).expect("it runs");
        shard.group().machine().borrow().growing(PATH).is_some()
    }

    /// Checks that an engine on a node begins with these bytes.
    fn opens_with(&mut self, node: NodeId, bytes: &[u8]) -> Result<(), Found> {
        assert_eq!(self.opened_by(node)?.start().offset, bytes.len() as u64);
        assert!(self.cluster.sim.host(node).disk.file(&file()).as_deref() == Some(bytes));
        Ok(())
    }
}

/// An append may have counted on one copy, which is the engine's file or that of a replica.
#[test]
fn a_file_is_adopted_with_its_furthest_copy_once_every_voter_answers() {
    seeds::campaign(Seeds::two_of(1..=4), |seed| {
        let mut tails = Tails::idle(3, seed)?;
        let late = if seed.is_multiple_of(2) { WRITER } else { SECOND };
        for node in tails.cluster.nodes() {
            let (records, rest) = if node == late { (5, secs(12)) } else { (3, millis(100)) };
            tails.plant(node, &log(records), rest);
        }
        tails.cluster.go_on(secs(11))?;
        assert!(
            !tails.is_adopted()
                && tails.cluster.nodes().iter().any(|node| tails.reports(*node, BEHIND, PATH))
        );
        tails.cluster.go_on(secs(12))?;
        assert!(tails.is_adopted() && tails.has_in(THIRD, "/tails/", &log(5)));
        tails.cluster.power_cut(late, secs(3600));
        tails.opens_with(THIRD, &log(5))
    });
}

#[test]
fn an_engine_adopts_a_file_while_a_voter_is_away() {
    seeds::campaign(Seeds::one_of(1..=2), |seed| {
        let mut tails = Tails::idle(3, seed)?;
        tails.plant(WRITER, &log(5), secs(3600));
        tails.plant(SECOND, &log(5), millis(100));
        tails.plant(THIRD, &log(3), millis(100));
        tails.cluster.go_on(secs(5))?;
        tails.opens_with(THIRD, &log(5))
    });
}

/// The node with a copy said that the file was gone, and a backup from the other one left it out in silence.
#[test]
fn a_file_that_waits_for_a_voter_is_neither_gone_nor_left_out() {
    seeds::campaign(Seeds::one_of(1..=2), |seed| {
        let mut tails = Tails::idle(3, seed)?;
        let other = tails.shard(SECOND).open_tail("other", TailOptions::default());
        let _other = tails.cluster.answer_of(other)?.expect("it opens");
        tails.plant(THIRD, &log(3), secs(3600));
        tails.plant(WRITER, &log(3), millis(100));
        tails.cluster.go_on(secs(15))?;
        assert!(tails.reports(WRITER, BEHIND, PATH));
        let listed = tails.shard(WRITER).admin().growing_files(secs(5));
        assert!(tails.cluster.answer_of(listed)?.expect("a majority runs").iter().any(|path| path == PATH));
        let removed = tails.shard(WRITER).admin().remove_tail(PATH, secs(2));
        assert!(tails.cluster.answer_of(removed)?.is_err());
        let shard = tails.cluster.shard(SECOND, ShardId(0)).expect("it runs");
        let until = tails.cluster.sim.now().plus(secs(5));
        let core = tails.cluster.sim.core(SECOND, 0);
        let (_, ends) = tails.cluster.sim.block_on(&core, async move {
            let now = shard.tails.growing_now(false, until).await.expect("a majority runs");
            shard.tails.growing_ends(now, |_| false).await
        });
        assert!(ends.iter().any(|end| end.path == PATH && end.absent.is_some()), "{ends:?}");
        Ok(())
    });
}

/// Each opening has left a record on a majority, so the file was sealed and deleted without this node.
#[test]
fn a_copy_that_most_voters_lack_is_set_aside() {
    seeds::campaign(Seeds::one_of(1..=2), |seed| {
        let mut tails = Tails::idle(3, seed)?;
        tails.plant(THIRD, &log(3), millis(100));
        tails.cluster.go_on(secs(8))?;
        tails.has_no_copy()?;
        assert!(tails.reports(THIRD, SET_ASIDE, PATH) && tails.has_in(THIRD, "/quarantine/", &log(3)));
        tails.opens_with(THIRD, b"")
    });
}

/// A start moved the engine's file to the quarantine, because the other voters had never got it.
#[test]
fn the_file_of_the_last_writer_stays_although_most_voters_lack_it() {
    seeds::campaign(Seeds::one_of(1..=2), |seed| {
        let mut tails = Tails::idle(3, seed)?;
        tails.plant(WRITER, &log(3), millis(100));
        tails.cluster.go_on(secs(8))?;
        assert!(tails.reports(WRITER, BEHIND, PATH));
        tails.opens_with(WRITER, &log(3))?;
        assert!(!tails.reports(WRITER, BEHIND, PATH));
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
            let mut tails = Tails::idle(3, seed)?;
            tails.plant(WRITER, &log(3), millis(100));
            tails.cluster.sim.fault(WRITER, failing(kind, path));
            tails.plant(SECOND, &log(3), millis(100));
            tails.cluster.go_on(secs(8))?;
            let is_reported = |tails: &Tails| {
                let problems = tails.cluster.host(WRITER).engine().expect("it runs").problems();
                problems.iter().any(|problem| problem.kind.name() == "file_unchecked")
            };
            assert!(tails.has_in(SECOND, "/tails/", &log(3)) && is_reported(&tails), "{path}");
            tails.cluster.sim.clear_faults(WRITER);
            tails.cluster.go_on(secs(6))?;
            assert!(!is_reported(&tails), "{path}");
            tails.cluster.kill(SECOND, secs(60));
            tails.opens_with(THIRD, &log(3))
        });
    }
}

/// The replicas dropped what a later writer had appended during a registration, and said nothing.
#[test]
fn appends_that_a_registered_file_lacks_are_kept_and_reported() {
    seeds::campaign(Seeds::one_of(1..=2), |seed| {
        let mut tails = Tails::idle(3, seed)?;
        tails.plant(THIRD, &log(5), secs(8));
        tails.cluster.seal_bytes(WRITER, ShardId(0), PATH.to_owned(), &log(3), false);
        let registering = tails.shard(WRITER).commit(ringway::Batch::new().register(PATH));
        tails.cluster.answer_of(registering)?.expect("a majority runs");
        tails.cluster.go_on(secs(14))?;
        assert!(tails.reports(THIRD, SET_ASIDE, PATH) && tails.has_in(THIRD, "/quarantine/", &log(5)));
        assert!(tails.cluster.sim.host(THIRD).disk.file(&file()) == Some(log(3)));
        let paths = tails.cluster.sim.host(THIRD).disk.paths(&format!("{ROOT}/shard-0000"));
        for path in paths.iter().filter(|path| path.contains("/quarantine/appends-")) {
            tails.cluster.sim.host(THIRD).disk.remove(path);
        }
        tails.cluster.go_on(secs(6))?;
        assert!(!tails.reports(THIRD, SET_ASIDE, PATH));
        Ok(())
    });
}

/// Three of five voters have the file. Without one of them, a majority of the others could lack it.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_change_of_the_voters_waits_for_the_adoption() {
    seeds::campaign(Seeds::one_of(1..=2), |seed| {
        let mut tails = Tails::idle(5, seed)?;
        [WRITER, SECOND, THIRD].into_iter().for_each(|node| tails.plant(node, &log(3), millis(100)));
        tails.cluster.kill(NodeId(5), secs(25));
        tails.cluster.go_on(secs(5))?;
        let engine = tails.cluster.host(NodeId(4)).engine().expect("it runs").clone();
        let demoted = engine.admin().set_member_role(SECOND, MemberRole::NonVoter, secs(10));
        tails.cluster.answer_of(demoted)?.expect("a majority runs");
        let votes = |tails: &Tails| {
            let shard = tails.cluster.shard(NodeId(4), ShardId(0)).expect("it runs");
            shard.group().voters().contains_key(&SECOND)
        };
        tails.cluster.go_on(secs(10))?;
        assert!(votes(&tails) && !tails.is_adopted());
        tails.cluster.go_on(secs(30))?;
        assert!(!votes(&tails) && tails.is_adopted());
        tails.opens_with(NodeId(4), &log(3))
    });
}
