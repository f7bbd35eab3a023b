//! Copies of a `Tail` that differ, after bit rot or after a power cut that has met a truncation.
//!
//! A writer once took its own copy for sound. Its engine read the rot, and replicas and the seal got it too.

use ringway::broken::Broken;
use ringway::{
    ChangeOptions, Error, ErrorKind, Nanos, NewSegment, NodeId, ShardId, Tail, TailError, TailOptions,
};
use support::seeds::Seeds;

use crate::nodes::broken::with;
use crate::nodes::checks::Found;
use crate::nodes::host::{Shape, three};
use crate::nodes::{millis, secs, seeds};
use crate::simulator::{Fault, Loss, OpKind, Rng, Rule};

use super::kept::failing;
use super::{PATH, Tails, file, tails_folder};

pub(super) const WRITER: NodeId = NodeId(1);
pub(super) const SECOND: NodeId = NodeId(2);
pub(super) const THIRD: NodeId = NodeId(3);
pub(super) const FOURTH: NodeId = NodeId(4);
/// Size of a file of two pieces.
const BYTES: usize = 300_000;
/// Time after which a node shows a problem.
const REPORTED_WITHIN: Nanos = secs(4);

/// Cluster with a file that node 1 has written.
pub(super) struct Scene {
    pub(super) tails: Tails,
    pub(super) sound: Vec<u8>,
    /// Offset of the byte that rots.
    pub(super) offset: usize,
}

impl Scene {
    pub(super) fn of(nodes: u64, seed: u64, late: Option<NodeId>) -> Result<(Self, Tail), Found> {
        Self::of_shape(Shape { nodes, ..three() }, seed, BYTES, late)
    }

    /// Writes the file to all nodes but `late`, which is cut off.
    pub(super) fn of_shape(
        shape: Shape,
        seed: u64,
        bytes: usize,
        late: Option<NodeId>,
    ) -> Result<(Self, Tail), Found> {
        let mut tails = Tails::of_shape(shape, seed)?;
        tails.cluster.go_on(secs(2))?;
        let mut others = tails.cluster.nodes();
        others.retain(|node| Some(*node) != late);
        tails.cluster.sim.partition(late.as_slice(), &others);
        let tail = tails.opened_by(WRITER)?;
        let mut rng = Rng::new(seed);
        let mut sound = vec![0; bytes];
        rng.fill(&mut sound);
        tails.cluster.sim.host(WRITER).disk.append(&file(), &sound);
        tail.advance(bytes as u64);
        let durable = tail.wait_durable(others.len() as u32, secs(10));
        assert_eq!(tails.cluster.answer_of(durable)?, Ok(others.len()));
        // The redo logs rest, so that the copies alone have the bytes.
        tails.cluster.go_on(secs(6))?;
        Ok((Self { tails, sound, offset: rng.index(bytes) }, tail))
    }

    pub(super) fn path_on(&self, node: NodeId) -> String {
        let names = self.tails.cluster.sim.host(node).disk.paths(&tails_folder());
        names.into_iter().find(|name| name.ends_with(".data")).unwrap_or_else(file)
    }

    fn copy_on(&self, node: NodeId) -> Vec<u8> {
        let path = self.path_on(node);
        self.tails.cluster.sim.host(node).disk.file(&path).unwrap_or_default()
    }

    pub(super) fn rot(&self, node: NodeId, offset: usize) {
        let path = self.path_on(node);
        let disk = &mut self.tails.cluster.sim.host(node).disk;
        assert!(disk.rot(&path, offset as u64, 0x10));
        disk.evict();
    }

    pub(super) fn open(&mut self, node: NodeId) -> Result<Result<Tail, TailError>, Found> {
        let opening = self.tails.shard(node).open_tail(PATH, TailOptions::default().within(secs(20)));
        self.tails.cluster.answer_of(opening)
    }

    pub(super) fn is_sound_everywhere(&self) -> bool {
        self.tails.cluster.nodes().into_iter().all(|node| self.copy_on(node) == self.sound)
    }

    /// Returns whether the quarantine of a node has the rotten byte, with those that follow it.
    fn keeps_rot(&self, node: NodeId) -> bool {
        let mut rotten = self.sound[self.offset..][..8.min(self.sound.len() - self.offset)].to_vec();
        rotten[0] ^= 0x10;
        let disk = &self.tails.cluster.sim.host(node).disk;
        let kept = disk.paths(&tails_folder().replace("tails", "quarantine"));
        let mut contents = kept.iter().filter_map(|path| disk.file(path));
        contents.any(|content| content.windows(rotten.len()).any(|bytes| bytes == rotten))
    }

    fn is_reported(&self) -> bool {
        self.tails.cluster.nodes().into_iter().any(|node| self.tails.reports(node, "file_damaged", PATH))
    }

    fn assert_refused(&mut self, node: NodeId) -> Result<(), Found> {
        assert_damaged(self.open(node)?.err());
        self.tails.cluster.go_on(REPORTED_WITHIN)?;
        assert!(self.tails.reports(node, "file_damaged", PATH));
        Ok(())
    }
}

#[track_caller]
fn assert_damaged(error: Option<TailError>) {
    assert_eq!(error.clone().map(|error| Error::from(error).kind()), Some(ErrorKind::Damaged), "{error:?}");
}

/// The seed chooses the rotten node and the byte.
fn one_of_three_rots(seed: u64, bytes: usize) -> Result<(), Found> {
    let (mut scene, tail) = Scene::of_shape(three(), seed, bytes, None)?;
    drop(tail);
    let odd = NodeId(1 + seed % 3);
    scene.rot(odd, scene.offset);
    let _tail = scene.open(SECOND)?.expect("two copies are equal");
    assert!(scene.copy_on(SECOND) == scene.sound, "the engine gets the rot");
    scene.tails.cluster.go_on(secs(1))?;
    assert!(scene.is_sound_everywhere() && scene.keeps_rot(odd) && !scene.is_reported());
    Ok(())
}

#[test]
fn an_opening_mends_the_odd_one_of_three_copies_and_keeps_its_bytes() {
    seeds::campaign(Seeds::one_of(1..=12), |seed| one_of_three_rots(seed, BYTES));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_an_opening_finds_rot_anywhere_in_a_large_file() {
    seeds::campaign(Seeds::one_of(1..=6), |seed| one_of_three_rots(seed, 9 << 20));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_three_copies_that_rot_in_three_pieces_are_all_mended() {
    seeds::campaign(Seeds::one_of(1..=2), |seed| {
        let (mut scene, tail) = Scene::of_shape(three(), seed, 2 * BYTES, None)?;
        drop(tail);
        for (node, offset) in [(WRITER, 0), (SECOND, BYTES), (THIRD, 2 * BYTES - 1)] {
            scene.rot(node, offset);
        }
        let _tail = scene.open(THIRD)?.expect("each piece has a majority");
        scene.tails.cluster.go_on(secs(1))?;
        assert!(scene.is_sound_everywhere());
        Ok(())
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_writer_mends_its_copy_beside_nodes_of_the_last_release() {
    seeds::campaign(Seeds::one_of(1..=2), |seed| {
        let (mut scene, tail) = Scene::of_shape(Shape { is_old: true, ..three() }, seed, BYTES, None)?;
        drop(tail);
        scene.rot(SECOND, scene.offset);
        let _tail = scene.open(SECOND)?.expect("two copies are equal");
        scene.tails.cluster.go_on(secs(1))?;
        assert!(scene.is_sound_everywhere() && scene.keeps_rot(SECOND));
        Ok(())
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_two_copies_that_differ_wait_for_the_silent_third_also_if_one_of_them_falls_silent() {
    seeds::campaign(Seeds::one_of(1..=3), |seed| {
        let (mut scene, tail) = Scene::of(3, seed, None)?;
        drop(tail);
        scene.tails.cluster.go_on(secs(1))?;
        scene.rot(SECOND, scene.offset);
        scene.tails.cluster.sim.partition(&[THIRD], &[WRITER, SECOND]);
        scene.assert_refused(SECOND)?;
        scene.tails.cluster.sim.heal();
        scene.tails.cluster.sim.partition(&[WRITER], &[SECOND, THIRD]);
        scene.assert_refused(SECOND)?;
        scene.tails.cluster.sim.heal();
        scene.tails.cluster.go_on(secs(5))?;
        let _tail = scene.open(WRITER)?.expect("two copies are equal");
        scene.tails.cluster.go_on(secs(1))?;
        assert!(scene.is_sound_everywhere() && !scene.is_reported());
        Ok(())
    });
}

/// Returns whether an opening finds rot, if the only sound copy is on a node whose promise is late.
fn finds_rot_beside_a_slow_disk(seed: u64) -> Result<bool, Found> {
    let (mut scene, tail) = Scene::of(3, seed, Some(THIRD))?;
    drop(tail);
    scene.tails.cluster.go_on(secs(1))?;
    scene.rot(WRITER, scene.offset);
    let slow = Rule::new(Fault::Slow(millis(800))).on_durable_steps().path(".record").times(u64::MAX);
    scene.tails.cluster.sim.fault(SECOND, slow);
    scene.tails.cluster.sim.heal();
    Ok(matches!(scene.open(THIRD)?, Err(TailError::Differs { .. })))
}

/// The rot spread to the third node, and the next opening would have outvoted the sound copy.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_sound_copy_counts_although_its_promise_is_late() {
    seeds::campaign(Seeds::one_of(1..=4), |seed| finds_rot_beside_a_slow_disk(seed).map(|is| assert!(is)));
    let is_missed = |seed| finds_rot_beside_a_slow_disk(seed) == Ok(false);
    assert!(with(Broken::LateCopyUnasked, || (1..=4).any(is_missed)));
}

impl Scene {
    /// Lets the rot of one copy reach node 3 while the sound copy is cut off. Returns the node with that copy, and the
    /// writer. By the seed, node 3 fetches the rot or is sent it.
    fn of_spread_rot(seed: u64) -> Result<(Self, NodeId, Tail), Found> {
        let (mut scene, tail) = Self::of(3, seed, Some(THIRD))?;
        drop(tail);
        scene.tails.cluster.go_on(secs(1))?;
        let (odd, silent) = if seed % 4 < 2 { (WRITER, SECOND) } else { (SECOND, WRITER) };
        scene.rot(odd, scene.offset);
        scene.tails.cluster.sim.heal();
        scene.tails.cluster.sim.partition(&[silent], &[odd, THIRD]);
        let tail = scene.open(if seed.is_multiple_of(2) { THIRD } else { odd })?.expect("a majority runs");
        assert_eq!(scene.tails.cluster.answer_of(tail.wait_durable(2, secs(20)))?, Ok(2));
        assert!(scene.copy_on(THIRD) == scene.copy_on(odd) && scene.copy_on(odd) != scene.sound);
        Ok((scene, silent, tail))
    }

    fn quarantine_has_sound_bytes(&self, node: NodeId) -> bool {
        let disk = &self.tails.cluster.sim.host(node).disk;
        let kept = disk.paths(&tails_folder().replace("tails", "quarantine"));
        // The writer's last append may have reached the copy.
        kept.iter().filter_map(|path| disk.file(path)).any(|copy| copy.starts_with(&self.sound))
    }
}

/// Returns whether the sound copy outlasts the return of its node and the next opening.
fn sound_copy_outlasts_spread_rot(seed: u64) -> Result<bool, Found> {
    let (mut scene, silent, tail) = Scene::of_spread_rot(seed)?;
    drop(tail);
    scene.tails.cluster.power_cut_with(THIRD, Loss::Drawn, millis(100));
    scene.tails.cluster.go_on(secs(3))?;
    scene.tails.cluster.sim.heal();
    scene.tails.cluster.go_on(secs(10))?;
    let opened = scene.open(NodeId(1 + seed % 3))?;
    scene.tails.cluster.go_on(REPORTED_WITHIN)?;
    let is_told = matches!(opened, Err(TailError::Differs { .. })) && scene.is_reported();
    Ok(is_told && scene.copy_on(silent) == scene.sound)
}

/// The rotten copy and its own copy outvoted the sound one.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_rot_that_has_spread_does_not_outvote_the_copy_of_a_silent_node() {
    seeds::campaign(Seeds::one_of(1..=12), |seed| sound_copy_outlasts_spread_rot(seed).map(|is| assert!(is)));
    let is_outvoted = |seed| sound_copy_outlasts_spread_rot(seed) == Ok(false);
    assert!(with(Broken::SpreadCopyVotes, || (1..=4).all(is_outvoted)));
}

/// The node answered, so it was taken for one without such bytes, and the rot became a second witness.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_copy_that_cannot_be_read_for_a_time_is_not_outvoted_either() {
    seeds::campaign(Seeds::one_of(1..=4), |seed| {
        let (mut scene, silent, tail) = Scene::of_spread_rot(seed)?;
        drop(tail);
        let path = scene.path_on(silent);
        scene.tails.cluster.sim.fault(silent, failing(OpKind::Read, &path));
        scene.tails.cluster.sim.heal();
        scene.tails.cluster.go_on(secs(10))?;
        drop(scene.open(THIRD)?.expect("two copies are equal"));
        scene.tails.cluster.sim.clear_faults(silent);
        scene.assert_refused(THIRD)?;
        assert!(scene.tails.cluster.sim.host(silent).disk.file(&path).as_ref() == Some(&scene.sound));
        Ok(())
    });
}

/// Returns whether the sound copy outlasts a seal of the rot.
fn sound_copy_outlasts_sealed_rot(seed: u64) -> Result<bool, Found> {
    let (mut scene, silent, tail) = Scene::of_spread_rot(seed)?;
    // The silent copy then lacks the end of the file, so that it cannot be checked against the segment's root.
    if seed % 8 >= 4 {
        let writer = if seed.is_multiple_of(2) { THIRD } else { NodeId(3 - silent.0) };
        scene.tails.cluster.sim.host(writer).disk.append(&file(), b"more");
        tail.advance(BYTES as u64 + 4);
    }
    let sealing = tail.seal(NewSegment::at(PATH), ChangeOptions::default());
    scene.tails.cluster.answer_of(sealing)?.expect("one silent node of three stops no seal");
    scene.tails.cluster.sim.heal();
    scene.tails.cluster.go_on(secs(30))?;
    assert!(scene.copy_on(silent) == scene.copy_on(THIRD), "the segment has not landed");
    Ok(scene.quarantine_has_sound_bytes(silent) && scene.tails.reports(silent, "appends_set_aside", PATH))
}

/// The fetch of the segment overwrote the sound bytes, and nothing told of them.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_silent_node_keeps_and_reports_its_copy_if_rot_was_sealed() {
    seeds::campaign(Seeds::one_of(1..=8), |seed| sound_copy_outlasts_sealed_rot(seed).map(|is| assert!(is)));
    assert_eq!(with(Broken::SpreadCopyVotes, || sound_copy_outlasts_sealed_rot(1)), Ok(false));
}

/// A failover without rot marks bytes too. That must raise no alarm, and must not keep later rot from being mended.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_sound_bytes_that_have_spread_are_confirmed_or_sealed_without_a_problem() {
    seeds::campaign(Seeds::one_of(1..=8), |seed| {
        let (mut scene, tail) = Scene::of(3, seed, Some(THIRD))?;
        drop(tail);
        scene.tails.cluster.go_on(secs(1))?;
        let (source, silent) = if seed % 4 < 2 { (WRITER, SECOND) } else { (SECOND, WRITER) };
        scene.tails.cluster.sim.heal();
        scene.tails.cluster.sim.partition(&[silent], &[source, THIRD]);
        let tail = scene.open(source)?.expect("a majority runs");
        assert_eq!(scene.tails.cluster.answer_of(tail.wait_durable(2, secs(20)))?, Ok(2));
        if seed.is_multiple_of(2) {
            scene.sound.extend(b"more");
            scene.tails.cluster.sim.host(source).disk.append(&file(), b"more");
            tail.advance(BYTES as u64 + 4);
            let sealing = tail.seal(NewSegment::at(PATH), ChangeOptions::default());
            scene.tails.cluster.answer_of(sealing)?.expect("one silent node of three stops no seal");
            scene.tails.cluster.sim.heal();
        } else {
            drop(tail);
            scene.tails.cluster.sim.heal();
            scene.tails.cluster.go_on(secs(10))?;
            drop(scene.open(source)?.expect("all copies are equal"));
            scene.rot(source, scene.offset);
            drop(scene.open(source)?.expect("the third copy is a witness again"));
        }
        scene.tails.cluster.go_on(secs(30))?;
        assert!(scene.is_sound_everywhere() && !scene.is_reported());
        assert!(!scene.tails.reports(silent, "appends_set_aside", PATH));
        Ok(())
    });
}

/// The bytes that a new writer has fetched are no second witness for their source.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_without_a_copy_does_not_decide_between_two_that_differ() {
    seeds::campaign(Seeds::one_of(1..=4), |seed| {
        let (mut scene, tail) = Scene::of(3, seed, Some(THIRD))?;
        drop(tail);
        scene.tails.cluster.go_on(secs(1))?;
        scene.rot(NodeId(1 + seed % 2), scene.offset);
        scene.tails.cluster.sim.heal();
        scene.tails.cluster.go_on(secs(20))?;
        assert!(scene.is_reported(), "the leader has completed the copies");
        scene.assert_refused(THIRD)?;
        assert!(scene.copy_on(WRITER) != scene.copy_on(SECOND));
        // The silence of the sound copy decides nothing either.
        scene.assert_refused(NodeId(1 + seed % 2))?;
        scene.tails.cluster.kill(NodeId(2 - seed % 2), secs(600));
        scene.assert_refused(NodeId(1 + seed % 2))?;
        Ok(())
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_an_operator_decides_between_two_copies_by_removing_one_or_by_accepting_the_loss() {
    seeds::campaign(Seeds::one_of(1..=4), |seed| {
        let (mut scene, tail) = Scene::of(2, seed, None)?;
        drop(tail);
        let (odd, other) = if seed % 4 < 2 { (WRITER, SECOND) } else { (SECOND, WRITER) };
        scene.rot(odd, scene.offset);
        scene.assert_refused(other)?;
        if seed.is_multiple_of(2) {
            let path = scene.path_on(odd);
            scene.tails.cluster.kill(odd, millis(100));
            scene.tails.cluster.sim.host(odd).disk.remove(&path);
            scene.tails.cluster.go_on(secs(5))?;
        } else {
            let accepting = scene.tails.shard(odd).admin().accept_tail_loss(PATH);
            assert_eq!(scene.tails.cluster.answer_of(accepting)?.ok(), Some(true));
        }
        let tail = scene.open(other)?.expect("the operator has decided");
        assert_eq!(scene.tails.cluster.answer_of(tail.wait_durable(2, secs(5)))?, Ok(2));
        assert!(scene.is_sound_everywhere() && !scene.is_reported());
        assert!(seed.is_multiple_of(2) || scene.keeps_rot(odd));
        Ok(())
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_rotten_leader_completes_a_late_copy_with_sound_bytes() {
    seeds::campaign(Seeds::one_of(1..=3), |seed| {
        let (mut scene, tail) = Scene::of(4, seed, Some(FOURTH))?;
        drop(tail);
        scene.tails.cluster.go_on(secs(1))?;
        let leader = scene.tails.cluster.leader_of(ShardId(0).group()).expect("three nodes agree");
        scene.rot(leader, scene.offset);
        scene.tails.cluster.sim.heal();
        scene.tails.cluster.go_on(secs(20))?;
        assert!(scene.is_sound_everywhere() && scene.keeps_rot(leader));
        Ok(())
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_rotten_writer_gives_a_late_replica_sound_bytes_or_ends() {
    seeds::campaign(Seeds::one_of(1..=4), |seed| {
        let late = NodeId(3 + seed % 2);
        let (mut scene, tail) = Scene::of(late.0, seed, Some(late))?;
        scene.rot(WRITER, scene.offset);
        scene.tails.cluster.sim.heal();
        let durable = scene.tails.cluster.answer_of(tail.wait_durable(late.0 as u32, secs(30)))?;
        if late == FOURTH {
            assert_eq!(durable, Ok(4));
            assert!(scene.is_sound_everywhere() && scene.keeps_rot(WRITER));
        } else {
            assert_damaged(durable.err());
            scene.tails.cluster.go_on(REPORTED_WITHIN)?;
            assert!(scene.is_reported() && scene.sound.starts_with(&scene.copy_on(late)));
        }
        Ok(())
    });
}

#[test]
fn a_rotten_writer_seals_sound_bytes_or_nothing() {
    seeds::campaign(Seeds::two_of(1..=4), |seed| {
        let nodes = 2 + seed % 2;
        let (mut scene, tail) = Scene::of(nodes, seed, None)?;
        scene.rot(WRITER, scene.offset);
        let sealing = tail.seal(NewSegment::at(PATH), ChangeOptions::default());
        let sealed = scene.tails.cluster.answer_of(sealing)?;
        scene.tails.cluster.go_on(REPORTED_WITHIN)?;
        if nodes == 3 {
            assert!(sealed.is_ok() && scene.is_sound_everywhere() && scene.keeps_rot(WRITER), "{sealed:?}");
        } else {
            assert!(sealed.is_err() && scene.is_reported() && scene.copy_on(SECOND) == scene.sound);
            assert_damaged(tail.ended());
        }
        Ok(())
    });
}

/// The disk kept the former size, with zeros in the block of the truncation. The next writer took them for data.
#[test]
fn a_power_cut_after_a_truncation_without_a_flush_leaves_no_zeros_in_the_file() {
    seeds::campaign(Seeds::two_of(1..=24), |seed| {
        let (mut scene, tail) = Scene::of_shape(three(), seed, 10_000, None)?;
        let kept = scene.offset;
        scene.tails.cluster.sim.host(WRITER).disk.cut(&file(), kept as u64);
        let cutting = tail.cut(kept as u64);
        let is_confirmed = seed % 4 == 2;
        match seed % 4 {
            1 => {}
            2 => assert!(scene.tails.cluster.answer_of(cutting)?.is_ok()),
            _ => scene.tails.cluster.sim.run_for(Nanos(seed * 20_000)),
        }
        scene.tails.cluster.power_cut_with(WRITER, Loss::Drawn, millis(100));
        if seed % 4 == 1 {
            // The worst draw: the disk has the block of the truncation, and not its size.
            let mut torn = scene.sound.clone();
            torn[kept..(kept + 1).next_multiple_of(4096).min(scene.sound.len())].fill(0);
            scene.tails.cluster.sim.host(WRITER).disk.overwrite(&file(), &torn);
        }
        scene.tails.cluster.go_on(secs(3))?;
        let start = scene.open(WRITER)?.expect("all nodes run").start().offset as usize;
        assert!(start == kept || (start == scene.sound.len() && !is_confirmed), "it begins at {start}");
        assert!(scene.copy_on(WRITER) == scene.sound[..start]);
        Ok(())
    });
}
