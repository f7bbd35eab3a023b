//! Listed files without a writer, while their shard moves and nodes lose their copies.

use ringway::admin::duties::PlanChange;
use ringway::admin::members::PlacementChange;
use ringway::{ChangeOptions, NewSegment, NodeId, ShardId, TailError, TailOptions};
use support::seeds::Seeds;

use crate::calls::ShortCalls;
use crate::nodes::checks::Found;
use crate::nodes::cluster::Cluster;
use crate::nodes::host::{Shape, three};
use crate::nodes::{millis, secs, seeds};
use crate::simulator::Loss;

use super::{PATH, Tails, file, record, tails_folder};

fn holders(cluster: &Cluster) -> Vec<NodeId> {
    cluster.nodes().into_iter().filter(|node| cluster.shard(*node, ShardId(0)).is_some()).collect()
}

impl Tails {
    /// Founds five nodes, three of which hold the shard. Returns these once the first has appended.
    pub(super) fn placed(seed: u64) -> Result<(Self, [NodeId; 3]), Found> {
        let mut tails = Self::with_nodes(5, seed)?;
        tails.may_open = false;
        tails.readers.clear();
        tails.cluster.go_on(secs(1))?;
        let mut change = PlacementChange::default();
        (change.copies, change.replace_after_seconds) = (Some(3), Some(4));
        let placing =
            tails.cluster.host(NodeId(1)).engine().expect("it runs").admin().set_placement(change, secs(10));
        tails.cluster.answer_of(placing)?.expect("a majority runs");
        tails.cluster.until(secs(30), |cluster| holders(cluster).len() == 3)?;
        let nodes: [NodeId; 3] = holders(&tails.cluster).try_into().expect("three holders");
        tails.taken_over_by(nodes[0])?;
        Ok((tails, nodes))
    }

    /// Returns whether a node has a private copy with all acknowledged records.
    pub(super) fn has_acknowledged_copy(&self, node: NodeId) -> bool {
        let bytes: Vec<u8> = self.acknowledged.iter().flat_map(|number| record(*number)).collect();
        self.has_in(node, "/tails/", &bytes)
    }

    /// Removes all that a node has of growing files. Its root stays.
    fn loses_folder(&mut self, node: NodeId) {
        self.cluster.power_cut(node, millis(100));
        let mut host = self.cluster.sim.host(node);
        host.disk.remove(&tails_folder());
        if host.disk.file(&file()).is_some() {
            host.disk.remove(&file());
        }
    }

    /// Removes the file with this ending from a node's folder of copies.
    fn loses(&mut self, node: NodeId, ending: &str) {
        let mut host = self.cluster.sim.host(node);
        let names = host.disk.paths(&tails_folder());
        host.disk.remove(names.iter().find(|name| name.ends_with(ending)).expect("the node has the file"));
    }
}

/// Only a writer copied a file. After two moves and one kill, an opening gave an empty file.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_file_without_a_writer_moves_with_its_shard() {
    seeds::campaign(Seeds::one_of(1..=2), |seed| {
        let (mut tails, [first, second, third]) = Tails::placed(seed)?;
        drop(tails.durable_on_three()?);
        let engine = tails.cluster.host(third).engine().expect("it runs").clone();
        for node in [first, second] {
            for vacated in [PlanChange::Drained(true), PlanChange::Priority(0)] {
                tails
                    .cluster
                    .answer_of(engine.admin().plan_member(node, vacated, secs(10)))?
                    .expect("a majority runs");
            }
            assert!(tails.cluster.until(secs(40), |cluster| !holders(cluster).contains(&node))?, "it moves");
        }
        tails.cluster.power_cut(third, secs(60));
        let next = holders(&tails.cluster)[0];
        let tail = tails.opened_by(next)?;
        tails.opened(next, tail)
    });
}

/// A node kept its vote when it had lost the folder, the record of its engine's file, or both a copy and its record.
/// With a node that lagged, it elected a writer without the acknowledged appends.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_that_has_lost_its_folder_or_a_record_does_not_count_in_an_opening() {
    seeds::campaign(Seeds::all_of(1..=3), |seed| {
        let (mut tails, [writer, replica, late]) = Tails::written(seed)?;
        tails.cluster.kill(late, secs(3));
        tails.work(millis(2900))?;
        tails.appender = None;
        if seed % 3 == 2 {
            tails.cluster.kill(replica, secs(8));
            tails.cluster.kill(writer, millis(100));
            tails.loses(writer, ".record");
        } else if seed % 3 == 0 {
            tails.cluster.kill(writer, secs(8));
            tails.cluster.kill(replica, millis(100));
            tails.loses(replica, ".record");
            tails.loses(replica, ".data");
        } else {
            tails.cluster.kill(writer, secs(8));
            tails.loses_folder(replica);
        }
        tails.cluster.go_on(secs(3))?;
        let opening = tails.shard(late).open_tail(PATH, TailOptions::default().within(secs(3)));
        let refused = tails.cluster.answer_of(opening)?;
        assert!(matches!(refused, Err(TailError::NoQuorum { .. })), "{refused:?}");
        let tail = tails.opened_by(late)?;
        tails.opened(late, tail)
    });
}

/// Earlier builds gave the record of a replica no marker, and nothing flushes the copy of a file that rests.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_start_gives_a_record_without_a_marker_one() {
    seeds::campaign(Seeds::one_of(1..=2), |seed| {
        let (mut tails, [writer, replica, _]) = Tails::written(seed)?;
        tails.closed()?;
        tails.cluster.go_on(secs(10))?;
        tails.cluster.kill(writer, secs(60));
        tails.cluster.kill(replica, millis(100));
        tails.loses(replica, ".engine");
        tails.cluster.sim.partition(&[replica], &tails.cluster.nodes());
        assert!(tails.cluster.until(secs(5), |cluster| cluster.host(replica).engine().is_some())?);
        let names = tails.cluster.sim.host(replica).disk.paths(&tails_folder());
        assert!(names.iter().any(|name| name.ends_with(".engine")), "{names:?}");
        Ok(())
    });
}

/// The record that a node writes after the loss of its folder had no marker. Its loss gave the node its vote back.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_that_loses_its_folder_and_then_the_new_record_does_not_count_in_an_opening() {
    seeds::campaign(Seeds::one_of(1..=3), |seed| {
        let (mut tails, [writer, replica, late]) = Tails::written(seed)?;
        tails.cluster.kill(late, secs(3));
        tails.work(millis(2900))?;
        tails.appender = None;
        tails.cluster.kill(writer, secs(12));
        tails.loses_folder(replica);
        tails.cluster.go_on(secs(3))?;
        tails.cluster.kill(replica, millis(100));
        tails.loses(replica, ".record");
        tails.cluster.go_on(secs(3))?;
        let opening = tails.shard(late).open_tail(PATH, TailOptions::default().within(secs(3)));
        let refused = tails.cluster.answer_of(opening)?;
        assert!(matches!(refused, Err(TailError::NoQuorum { .. })), "{refused:?}");
        let tail = tails.opened_by(late)?;
        tails.opened(late, tail)
    });
}

/// Two of four voters had every acknowledged append, and an opening waited for a third one. That was the end of the
/// file if the voter had lost its disk, because its replacement waits for the file.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_half_of_an_even_number_of_voters_suffice_for_an_opening() {
    seeds::campaign(Seeds::one_of(1..=3), |seed| {
        let mut tails = Tails::with_nodes(4, seed)?;
        tails.may_open = false;
        tails.readers.clear();
        tails.taken_over_by(NodeId(1))?;
        let tail = tails.appender.take().expect("it appends").tail;
        tails.cluster.answer_of(tail.wait_majority(secs(5)))?.expect("all nodes run");
        let acknowledged = tails.cluster.sim.host(NodeId(1)).disk.file(&file());
        tails.cluster.kill(NodeId(1), secs(1000));
        tails.loses_folder(NodeId(2));
        tails.cluster.go_on(secs(3))?;
        let tail = tails.opened_by(NodeId(3))?;
        assert_eq!(tails.cluster.sim.host(NodeId(3)).disk.file(&file()), acknowledged);
        tails.cluster.answer_of(tail.wait_majority(secs(5)))?.expect("three voters run");
        Ok(())
    });
}

/// A former writer left its engine's file at the path. A start took that for the private copy when this was missing,
/// and the next file of that name began with it.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_file_of_a_former_writer_is_no_part_of_a_copy_or_of_the_next_file() {
    seeds::campaign(Seeds::one_of(1..=3), |seed| {
        let (mut tails, [first, second, _]) = Tails::written(seed)?;
        drop(tails.durable_on_three()?);
        tails.cluster.sim.host(first).disk.append(&file(), &vec![7; 1 << 20]);
        tails.taken_over_by(second)?;
        drop(tails.durable_on_three()?);
        tails.cluster.kill(first, millis(100));
        tails.loses(first, ".data");
        tails.cluster.go_on(secs(10))?;
        assert!(tails.has_acknowledged_copy(first));
        let removing = tails.shard(second).admin().remove_tail(PATH, secs(5));
        assert_eq!(tails.cluster.answer_of(removing)?, Ok(true));
        tails.opened_by(first)?;
        assert_eq!(tails.cluster.sim.host(first).disk.file(&file()).map(|log| log.len()), Some(0));
        Ok(())
    });
}

/// The record of the deleted segment made the removed file look like a segment, so it stayed at the path.
#[test]
fn a_removed_file_is_no_part_of_the_next_one_while_a_deleted_segment_of_its_path_is_kept() {
    seeds::campaign(Seeds::one_of(1..=3), |seed| {
        let (mut tails, [writer, other, _]) = Tails::written(seed)?;
        tails.sealed_and_deleted_by(writer)?;
        let tail = tails.opened_by(writer)?;
        tails.cluster.sim.host(writer).disk.append(&file(), b"removed");
        tail.advance(7);
        let removing = tails.shard(other).admin().remove_tail(PATH, secs(5));
        assert_eq!(tails.cluster.answer_of(removing)?, Ok(true));
        tails.opened_by(writer)?;
        assert_eq!(tails.cluster.sim.host(writer).disk.file(&file()), Some(Vec::new()));
        Ok(())
    });
}

/// The deleted segment and the removed file had the same inode, so the file stayed at the path.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_removed_file_is_no_part_of_the_next_one_if_its_engine_has_emptied_a_deleted_segment_for_it() {
    for is_taken_over in [false, true] {
        seeds::campaign(Seeds::one_of(1..=3), |seed| {
            let (mut tails, [writer, other, _]) = Tails::written(seed)?;
            tails.taken_over_by(writer)?;
            let (tail, options) = (tails.appender.take().expect("it appends").tail, ChangeOptions::default());
            tails.cluster.answer_of(tail.seal(NewSegment::at(PATH), options))?.expect("it seals");
            let deleting = tails.shard(writer).delete(PATH, "trimmed", options);
            tails.cluster.answer_of(deleting)?.expect("a majority runs");
            let tail = tails.opened_by(writer)?;
            tails.cluster.sim.host(writer).disk.cut(&file(), 0);
            tails.cluster.sim.host(writer).disk.append(&file(), b"removed");
            tail.advance(7);
            if is_taken_over {
                let later = tails.opened_by(other)?;
                tails.cluster.sim.host(other).disk.append(&file(), b"later");
                later.advance(later.start().offset + 5);
                tails.cluster.answer_of(later.wait_durable(3, secs(5)))?.expect("all nodes run");
            }
            let removing = tails.shard(other).admin().remove_tail(PATH, secs(5));
            assert_eq!(tails.cluster.answer_of(removing)?, Ok(true));
            tails.opened_by(writer)?;
            assert_eq!(tails.cluster.sim.host(writer).disk.file(&file()), Some(Vec::new()));
            Ok(())
        });
    }
}

/// A copy that had lost its end was still the furthest one. The next writer began with it, inside of a record.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_an_opening_does_not_go_on_with_a_copy_that_ends_inside_of_an_append() {
    seeds::campaign(Seeds::one_of(1..=3), |seed| {
        let (mut tails, [writer, short, other]) = Tails::written(seed)?;
        let tail = tails.durable_on_three()?;
        tails.cluster.kill(other, secs(2));
        tails.cluster.sim.host(writer).disk.append(&file(), &vec![7; 100_000]);
        tail.advance(tail.len() + 100_000);
        tails.cluster.go_on(millis(1900))?;
        tails.cluster.power_cut_with(writer, Loss::All, millis(100));
        // With some seeds the writer has flushed the append, and its copy is the furthest whole one.
        let kept = tails
            .cluster
            .sim
            .host(writer)
            .disk
            .file(&file())
            .is_some_and(|log| log.len() as u64 == tail.len());
        let end = if kept { tail.len() } else { tail.len() - 100_000 };
        tails.cluster.kill(short, millis(100));
        let names = tails.cluster.sim.host(short).disk.paths(&tails_folder());
        let copy = names.iter().find(|name| name.ends_with(".data")).expect("the node has a copy");
        tails.cluster.sim.host(short).disk.cut(copy, tail.len() - 50_000);
        tails.cluster.go_on(secs(3))?;
        let tail = tails.opened_by(other)?;
        let opened = tails.cluster.sim.host(other).disk.file(&file()).expect("it is open");
        assert_eq!((tail.start().offset, opened.len() as u64), (end, end));
        Ok(())
    });
}

/// An opening gave an empty file, without an error, when no node had a copy any more.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_file_whose_copies_are_all_lost_does_not_open_until_it_is_removed() {
    seeds::campaign(Seeds::one_of(1..=3), |seed| {
        let (mut tails, nodes) = Tails::written(seed)?;
        drop(tails.durable_on_three()?);
        nodes.into_iter().for_each(|node| tails.loses_folder(node));
        tails.cluster.go_on(secs(3))?;
        for node in nodes {
            let opening = tails.shard(node).open_tail(PATH, TailOptions::default());
            let refused = tails.cluster.answer_of(opening)?;
            assert!(matches!(refused, Err(TailError::Lost)), "{refused:?}");
        }
        let removing = tails.shard(nodes[1]).admin().remove_tail(PATH, secs(5));
        assert_eq!(tails.cluster.answer_of(removing)?, Ok(true));
        assert_eq!(tails.opened_by(nodes[2])?.start().offset, 0);
        Ok(())
    });
}

/// A node that was away while a file was sealed and deleted kept its copy, and gave it to the next file of that name.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_copy_ends_without_a_problem_on_a_node_that_missed_the_end_of_its_file() {
    seeds::campaign(Seeds::two_of(1..=4), |seed| {
        let mut tails = Tails::of_shape(Shape { snapshot_entries: 16, ..three() }, seed)?;
        let (first, second) = (NodeId(1), NodeId(2));
        tails.may_open = false;
        tails.taken_over_by(first)?;
        let away = if seed <= 2 { first } else { NodeId(3) };
        tails.cluster.kill(away, secs(8));
        tails.sealed_and_deleted_by(second)?;
        if seed.is_multiple_of(2) {
            tails.fill_log(second)?;
        }
        tails.cluster.until(secs(10), |cluster| cluster.host(away).engine().is_some())?;
        tails.cluster.go_on(secs(3))?;
        tails.has_no_copy()?;
        assert_eq!(tails.cluster.host(away).engine().expect("it runs").problems(), []);
        assert_eq!(tails.opened_by(away)?.start().offset, 0);
        assert_eq!(tails.cluster.sim.host(away).disk.file(&file()), Some(Vec::new()));
        Ok(())
    });
}
