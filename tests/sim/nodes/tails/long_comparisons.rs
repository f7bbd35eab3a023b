//! Comparisons of a `Tail` on slow disks, which meet a silent stream, a later opening or a truncation.

use ringway::{Nanos, NodeId, Tail, TailError, TailOptions};
use support::seeds::Seeds;

use crate::nodes::checks::Found;
use crate::nodes::host::three;
use crate::nodes::{millis, secs, seeds};
use crate::simulator::{Fault, OpKind, Rule};

use super::compared::{FOURTH, SECOND, Scene, THIRD, WRITER};
use super::{PATH, file};

/// Returns a file whose copy on one node takes 7 s to read. Each digest still comes in time.
fn slow_to_read(seed: u64, slow: NodeId, late: Option<NodeId>) -> Result<(Scene, Tail), Found> {
    let (mut scene, tail) = Scene::of_shape(three(), seed, 17 << 20, late)?;
    let rule = Rule::new(Fault::Slow(millis(400))).on(OpKind::Read).path(&scene.path_on(slow));
    scene.tails.cluster.sim.fault(slow, rule.times(u64::MAX));
    Ok((scene, tail))
}

/// The replica ended the silent stream, and the comparison began anew with the next one.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_late_replica_catches_up_although_its_backlog_takes_long_to_compare() {
    seeds::campaign(Seeds::one_of(1..=3), |seed| {
        let (mut scene, tail) = slow_to_read(seed, SECOND, Some(THIRD))?;
        scene.tails.cluster.sim.heal();
        assert_eq!(scene.tails.cluster.answer_of(tail.wait_durable(3, secs(40)))?, Ok(3));
        assert!(scene.is_sound_everywhere());
        Ok(())
    });
}

/// Returns the time that an opening takes if another one is comparing. The seed chooses whether their nodes differ.
fn time_beside_an_earlier_opening(seed: u64, is_awaited: bool) -> Result<Nanos, Found> {
    let (mut scene, tail) = slow_to_read(seed, WRITER, None)?;
    drop(tail);
    let tails = &mut scene.tails;
    tails.cluster.sim.partition(&[THIRD], &[WRITER, SECOND]);
    tails.cluster.go_on(secs(5))?;
    let options = || TailOptions::default().within(secs(60));
    let earlier = tails.shard(WRITER).open_tail(PATH, options());
    tails.cluster.go_on(secs(1))?;
    let earlier = is_awaited.then_some(earlier);
    let began = tails.cluster.sim.now();
    let later = tails.shard(if seed.is_multiple_of(2) { WRITER } else { SECOND }).open_tail(PATH, options());
    let later = tails.cluster.answer_of(later)?.expect("the later one opens");
    let time = tails.cluster.sim.now().since(began);
    assert_eq!(tails.cluster.answer_of(later.wait_durable(2, secs(30)))?, Ok(2));
    if let Some(earlier) = earlier {
        let ended = tails.cluster.answer_of(earlier)?.expect("the earlier one has opened").ended();
        assert!(matches!(ended, Some(TailError::Superseded { .. })), "{ended:?}");
    }
    Ok(time)
}

/// Each opening ended the other one's comparison, until one of them timed out.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_an_opening_waits_for_an_earlier_comparison_unless_nobody_awaits_that() {
    seeds::campaign(Seeds::one_of(1..=4), |seed| {
        let awaited = time_beside_an_earlier_opening(seed, true)?;
        let dropped = time_beside_an_earlier_opening(seed, false)?;
        assert!(dropped.plus(secs(3)) < awaited && awaited < secs(30), "{dropped:?}, {awaited:?}");
        Ok(())
    });
}

/// The write of the sound bytes extended the file again, so the engine's next append went to another offset.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_mend_that_meets_a_truncation_leaves_the_file_short() {
    const KEPT: usize = 1000;
    seeds::campaign(Seeds::one_of(1..=4), |seed| {
        let (mut scene, tail) = Scene::of(4, seed, Some(FOURTH))?;
        scene.rot(WRITER, scene.offset.max(KEPT));
        let cluster = &mut scene.tails.cluster;
        let mend =
            cluster.sim.fault(WRITER, Rule::new(Fault::Slow(millis(500))).on(OpKind::Write).path(&file()));
        cluster.sim.heal();
        assert!(cluster.until(secs(20), |cluster| cluster.sim.hits(WRITER, mend) == 1)?, "nothing is mended");
        cluster.sim.host(WRITER).disk.cut(&file(), KEPT as u64);
        cluster.answer_of(tail.cut(KEPT as u64))?.expect("the writer goes on");
        assert_eq!(cluster.sim.host(WRITER).disk.file(&file()).map(|bytes| bytes.len()), Some(KEPT));
        cluster.sim.host(WRITER).disk.append(&file(), b"more");
        tail.advance(KEPT as u64 + 4);
        assert_eq!(cluster.answer_of(tail.wait_durable(4, secs(30)))?, Ok(4));
        scene.sound.splice(KEPT.., *b"more");
        // The file of a replica keeps its size until the seal.
        for node in scene.tails.cluster.nodes() {
            let path = scene.path_on(node);
            let copy = scene.tails.cluster.sim.host(node).disk.file(&path).unwrap_or_default();
            assert!(copy.starts_with(&scene.sound), "{node} has {} bytes", copy.len());
        }
        Ok(())
    });
}
