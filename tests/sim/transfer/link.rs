//! Content that the target already holds is linked and not fetched, whatever happens to the file that has it.

use std::rc::Rc;

use ringway::Nanos;
use ringway::limits::CHUNK_BYTES;
use ringway::transfer::Plan;
use support::seeds::Seeds;

use super::{LONG, Rig, Sample, Target};
use crate::simulator::{Fault, Loss, OpKind, Rule};

const LARGE: usize = 3 * CHUNK_BYTES + 777;
const SMALL: usize = 40_000;

fn bytes(len: usize, salt: usize) -> Vec<u8> {
    (0..len).map(|at| (at.wrapping_mul(29) + at / 251 + salt) as u8).collect()
}

/// Returns a source whose files have these contents, given by number, and a target that links content that it holds.
fn rig(seed: u64, contents: &[usize]) -> Rig {
    let sample = |(index, content): (usize, &usize)| Sample {
        path: format!("dir-{}/file-{index}", index % 3),
        bytes: bytes(if content % 2 == 0 { LARGE } else { SMALL }, *content),
    };
    let mut rig = Rig::of(seed, contents.iter().enumerate().map(sample).collect());
    rig.links = true;
    rig
}

/// Returns the number of bytes without repeated contents.
fn distinct(rig: &Rig) -> u64 {
    let mut all: Vec<&[u8]> = rig.samples.iter().map(|sample| &*sample.bytes).collect();
    all.sort_unstable();
    all.dedup();
    all.iter().map(|bytes| bytes.len() as u64).sum()
}

/// Starts a target that has fetched the first file and does not know of the others.
fn with_first(rig: &mut Rig) -> Target {
    let rest = rig.samples.split_off(1);
    let target = rig.start_target();
    rig.finish(&target);
    rig.samples.extend(rest);
    target
}

/// Makes the target want the other files.
fn want_rest(rig: &mut Rig, target: &Target) {
    let wants: Vec<_> = (1..rig.samples.len()).map(|index| rig.want(index)).collect();
    let (core, driver) = (rig.sim.core(rig.target, 0), Rc::clone(&target.driver));
    rig.sim.block_on(&core, async move { assert!(wants.into_iter().all(|want| driver.want(want))) });
}

fn file(rig: &Rig, index: usize) -> String {
    format!("/data/dest/{}", rig.samples[index].path)
}

fn staged(rig: &mut Rig) -> Vec<String> {
    rig.sim.host(rig.target).disk.paths("/data/dest/.ringway/staging")
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_same_content_under_several_names_is_fetched_once_and_each_name_lands() {
    for seed in Seeds::two_of(1..=6) {
        let mut rig = rig(seed, &[2, 2, 1, 1, 1, 4, 2, 3]);
        let target = rig.start_target();
        rig.finish(&target);
        let stats = &target.stats;
        assert_eq!(stats.bytes_fetched.get(), distinct(&rig));
        assert_eq!((stats.landed.get(), stats.linked.get(), stats.failed.get()), (8, 4, 0));
        assert_eq!(stats.bytes_linked.get(), rig.total() - distinct(&rig));
        drop(target);
        rig.sim.power_cut_with(rig.target, Loss::All);
        rig.sim.restart(rig.target);
        let again = rig.start_target();
        assert_eq!(again.store.inventory.held().count(), 8, "each has a record of its own");
        rig.finish(&again);
        assert_eq!(again.stats.bytes_fetched.get(), 0);
    }
}

/// Content that the target already holds lands even if no source can be reached.
#[test]
fn content_that_is_held_lands_without_any_source() {
    let mut rig = rig(1, &[2, 2, 4]);
    let target = with_first(&mut rig);
    let (source, node) = (rig.source, rig.target);
    rig.sim.partition(&[source], &[node]);
    want_rest(&mut rig, &target);
    rig.sim.run_for(Nanos::SECOND);
    assert_eq!((target.stats.linked.get(), target.store.inventory.held().count()), (1, 2));
    rig.sim.heal();
    rig.finish(&target);
    assert_eq!(target.stats.bytes_fetched.get(), distinct(&rig));
}

/// Bit rot changes no metadata of a file. Only its content shows the damage.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_content_that_rotted_or_was_changed_here_is_fetched() {
    // A small file is read through the page cache, which still has the sound content.
    for (content, rot) in [(1, &[false][..]), (2, &[false, true])] {
        for is_rot in rot.iter().copied() {
            let mut rig = rig(1, &[content, content]);
            let target = with_first(&mut rig);
            let first = file(&rig, 0);
            let mut other = rig.samples[0].bytes.clone();
            other[7] ^= 1;
            match is_rot {
                true => assert!(rig.sim.host(rig.target).disk.rot(&first, 7, 1)),
                false => rig.sim.host(rig.target).disk.overwrite(&first, &other),
            }
            want_rest(&mut rig, &target);
            rig.sim.run_until(|| target.driver.with_plan(Plan::is_empty), LONG);
            let stands = rig.sim.host(rig.target).disk.file(&file(&rig, 1));
            assert!(stands.as_ref() == Some(&rig.samples[1].bytes), "rot {is_rot}: of {content}");
            assert_eq!((target.stats.linked.get(), target.stats.bytes_fetched.get()), (0, rig.total()));
            let of_first = rig.want(0);
            assert!(!target.store.is_held(of_first.id, of_first.root), "rot {is_rot}: it counts no more");
        }
    }
}

/// Removes the file at different times of the linking. A file that is already open by then is copied.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_content_whose_file_is_removed_during_the_link_is_still_linked_or_fetched() {
    let mut in_the_middle = 0;
    for micros in (0..4000).step_by(125) {
        let mut rig = rig(1 + micros, &[2, 2]);
        let target = with_first(&mut rig);
        want_rest(&mut rig, &target);
        rig.sim.run_for(Nanos(micros * 1000));
        in_the_middle += u64::from(target.stats.linked.get() == 0);
        remove(&mut rig, &target, 0);
        rig.sim.run_until(|| target.driver.with_plan(Plan::is_empty), LONG);
        let stands = rig.sim.host(rig.target).disk.file(&file(&rig, 1));
        assert!(stands.as_ref() == Some(&rig.samples[1].bytes), "after {micros} us");
        assert_eq!(rig.sim.host(rig.target).disk.file(&file(&rig, 0)), None);
        assert_eq!(staged(&mut rig), [""; 0], "after {micros} us");
        let fetched = target.stats.bytes_fetched.get() - LARGE as u64;
        assert_eq!(target.stats.bytes_linked.get() + fetched, LARGE as u64, "after {micros} us");
    }
    assert!(in_the_middle > 8, "{in_the_middle}");
    let mut rig = rig(1, &[2, 2]);
    let target = with_first(&mut rig);
    remove(&mut rig, &target, 0);
    want_rest(&mut rig, &target);
    rig.sim.run_until(|| target.driver.with_plan(Plan::is_empty), LONG);
    assert_eq!(target.stats.bytes_fetched.get(), rig.total(), "nothing is left of it");
}

fn remove(rig: &mut Rig, target: &Target, index: usize) {
    let (core, store, id) = (rig.sim.core(rig.target, 0), Rc::clone(&target.store), rig.want(index).id);
    rig.sim.block_on(&core, async move { store.removal.remove(id).await.map(drop).expect("a sound disk") });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_segment_that_is_forgotten_while_it_is_linked_leaves_nothing() {
    for micros in (0..4000).step_by(250) {
        let mut rig = rig(1, &[2, 2]);
        let target = with_first(&mut rig);
        let slow = Rule::new(Fault::Slow(Nanos::from_millis(1))).on(OpKind::Link);
        rig.sim.fault(rig.target, slow);
        want_rest(&mut rig, &target);
        rig.sim.run_for(Nanos(micros * 1000));
        target.driver.forget(rig.want(1).id);
        remove(&mut rig, &target, 1);
        rig.sim.run_for(Nanos::SECOND);
        assert_eq!(rig.sim.host(rig.target).disk.file(&file(&rig, 1)), None, "after {micros} us");
        assert_eq!(staged(&mut rig), [""; 0], "after {micros} us");
        assert!(target.driver.with_plan(Plan::is_empty));
        rig.samples.truncate(1);
        rig.finish(&target);
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_that_fails_while_it_links_resumes_and_lands_nothing_unverified() {
    let mut again = 0;
    let seeds = Seeds::two_of(1..=40);
    for seed in &seeds {
        let mut rig = rig(seed, &[2, 2, 1, 1]);
        let first = with_first(&mut rig);
        want_rest(&mut rig, &first);
        let pause = rig.sim.draw(6000);
        rig.sim.run_for(Nanos(pause * 1000));
        drop(first);
        if seed % 2 == 0 {
            rig.sim.kill(rig.target);
        } else {
            rig.sim.power_cut(rig.target);
        }
        rig.nothing_wrong_stands();
        rig.sim.restart(rig.target);
        let second = rig.start_target();
        rig.finish(&second);
        again += second.stats.linked.get();
        assert_eq!(second.store.inventory.held().count(), 4);
    }
    if seeds.is_complete() {
        assert!(again > 5, "{again} were linked in the second life");
    }
}

/// Regression test: the removal of such a segment found nothing, and the file that landed afterwards stayed.
#[test]
fn a_segment_that_is_forgotten_while_its_local_content_is_read_does_not_land() {
    let mut rig = rig(1, &[1, 1, 1]);
    let target = with_first(&mut rig);
    let (node, forgotten) = (rig.target, rig.want(1));
    rig.sim.fault(node, Rule::new(Fault::Slow(Nanos::from_secs(5))).on(OpKind::Read).path("file-0").times(2));
    want_rest(&mut rig, &target);
    rig.sim.run_for(Nanos::SECOND);
    assert_eq!(target.store.inventory.held().count(), 1);
    rig.sim.core(node, 0).enter(|| target.driver.forget(forgotten.id));
    rig.sim.run_for(Nanos::from_secs(20));
    assert_eq!((target.stats.linked.get(), target.store.inventory.held().count()), (1, 2));
    assert_eq!(staged(&mut rig), [""; 0]);
}

#[test]
fn a_removal_waits_for_the_record_of_a_path_that_was_registered_again_with_its_content() {
    let mut rig = rig(1, &[1, 1]);
    let target = with_first(&mut rig);
    rig.samples[1].path = rig.samples[0].path.clone();
    let (node, id, path) = (rig.target, rig.want(1).id, file(&rig, 1));
    rig.sim.fault(node, Rule::new(Fault::Slow(Nanos::from_secs(5))).on(OpKind::Write).path("inventory"));
    want_rest(&mut rig, &target);
    rig.sim.run_for(Nanos::SECOND);
    assert_eq!(target.stats.linked.get(), 0);
    let (core, store) = (rig.sim.core(node, 0), target.store.clone());
    core.enter(|| target.driver.forget(id));
    rig.sim.block_on(&core, async move { store.removal.remove(id).await }).expect("it is removed");
    rig.sim.run_for(Nanos::from_secs(10));
    assert_eq!(
        (target.store.inventory.held().count(), rig.sim.host(node).disk.file(&path).is_some()),
        (0, false)
    );
}
