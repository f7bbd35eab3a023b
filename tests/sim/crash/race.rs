//! Tests landings during which another process puts a file under the segment's name. The store must never overwrite or
//! delete that file.

use futures_util::future::join;
use ringway::limits::CHUNK_BYTES;
use ringway::segment::{Gone, LandError, Landed, Ownership, ReadError, Why, recovery};
use ringway::uring::{Errno, sleep};
use ringway::{Digest, Nanos, NodeId};
use support::seeds::Seeds;

use crate::crash::rig::{PRIVATE, ROOT, Segment, fill, land, open, replica, segment, store_on};
use crate::simulator::disk::Disk;
use crate::simulator::{Crash, DiskOptions, Fault, How, Loss, OpKind, Rng, Rule, Sim, SimOptions};

/// Kind of entry that the other process creates.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Thing {
    File,
    Fifo,
    Link,
}

const THINGS: [Thing; 3] = [Thing::File, Thing::Fifo, Thing::Link];
const WORK: &[u8] = b"somebody's work";

pub fn put(disk: &mut Disk, path: &str, thing: Thing) -> u64 {
    match thing {
        Thing::File => disk.plant_file(path, WORK),
        Thing::Fifo => disk.plant_fifo(path),
        Thing::Link => disk.plant_symlink(path, "/elsewhere"),
    }
}

/// Lands a segment whose rename takes a second. `then` runs in the middle of it.
fn landing(
    sim: &mut Sim,
    node: NodeId,
    core: &ringway::uring::Core,
    store: &ringway::segment::Store,
    segment: &Segment,
    then: impl FnOnce(&mut Disk) + 'static,
) -> Result<Landed, LandError> {
    let slow =
        Rule::new(Fault::Slow(Nanos::from_secs(1))).on(OpKind::Rename).path(segment.want.path.as_str());
    sim.fault(node, slow);
    let (ours, wanted) = (store.clone(), segment.clone());
    let staged = sim.block_on(core, async move {
        let landing = ours.lander.begin(wanted.want.clone(), wanted.chunks.clone()).await.expect("new");
        fill(&landing, &wanted).await;
        landing
    });
    sim.later(Nanos::from_millis(500), move |sim| then(&mut sim.host(node).disk));
    sim.block_on(core, async move { staged.land().await })
}

/// Whether the file with this inode is in quarantine.
pub fn is_aside(sim: &Sim, node: NodeId, inode: u64) -> bool {
    let host = sim.host(node);
    let aside = host.disk.paths(&format!("{PRIVATE}/quarantine"));
    aside.iter().any(|path| {
        let (folder, name) = path.rsplit_once('/').expect("a path");
        let folder = host.disk.absolute(folder.as_bytes()).expect("it is there");
        host.disk.named(folder, name.as_bytes()) == Ok(inode)
    })
}

pub fn stands(sim: &Sim, node: NodeId, segment: &Segment) {
    let host = sim.host(node);
    assert_eq!(host.disk.file(&segment.file()).as_ref(), Some(&*segment.bytes));
    assert_eq!(host.disk.paths(&format!("{PRIVATE}/staging")), [""; 0], "nothing is left behind");
}

#[test]
fn a_foreign_file_that_takes_a_free_name_during_the_landing_is_set_aside() {
    for (seed, thing) in (1..).zip(THINGS) {
        let (mut sim, node, core, store) = replica(seed);
        let segment = segment(1, "a.seg", 1000);
        let file = segment.file();
        let inode = std::rc::Rc::new(std::cell::Cell::new(0));
        let made = std::rc::Rc::clone(&inode);
        let then = move |disk: &mut Disk| made.set(put(disk, &file, thing));
        let landed = landing(&mut sim, node, &core, &store, &segment, then);
        assert!(landed.is_ok(), "{thing:?}: {landed:?}");
        stands(&sim, node, &segment);
        assert!(is_aside(&sim, node, inode.get()), "{thing:?}");
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_foreign_file_that_replaces_the_previous_version_during_the_landing_is_set_aside() {
    for (seed, thing) in (11..).zip(THINGS) {
        let (mut sim, node, core, store) = replica(seed);
        let (old, new) = (segment(1, "x/a.seg", CHUNK_BYTES + 9), segment(2, "x/a.seg", 2 * CHUNK_BYTES));
        let ours = store.clone();
        sim.block_on(&core, async move { land(&ours, &old).await });
        let file = new.file();
        let inode = std::rc::Rc::new(std::cell::Cell::new(0));
        let made = std::rc::Rc::clone(&inode);
        let then = move |disk: &mut Disk| {
            disk.remove(&file);
            made.set(put(disk, &file, thing));
        };
        let landed = landing(&mut sim, node, &core, &store, &new, then);
        assert!(landed.is_ok(), "{thing:?}: {landed:?}");
        stands(&sim, node, &new);
        assert!(is_aside(&sim, node, inode.get()), "{thing:?}");
    }
}

#[test]
fn a_foreign_file_under_the_name_is_set_aside_with_or_without_a_known_version() {
    for (seed, (thing, is_known)) in (21..).zip(THINGS.into_iter().flat_map(|t| [(t, false), (t, true)])) {
        let (mut sim, node, core, store) = replica(seed);
        let (old, new) = (segment(1, "a.seg", 1000), segment(2, "a.seg", 1000));
        let ours = store.clone();
        if is_known {
            sim.block_on(&core, async move { land(&ours, &old).await });
            sim.host(node).disk.remove(&new.file());
        }
        let inode = put(&mut sim.host(node).disk, &new.file(), thing);
        let landed = landing(&mut sim, node, &core, &store, &new, |_| {});
        assert!(landed.is_ok(), "{thing:?}: {landed:?}");
        stands(&sim, node, &new);
        assert!(is_aside(&sim, node, inode), "{thing:?}");
    }
}

#[test]
fn the_previous_version_may_vanish_during_the_landing() {
    let (mut sim, node, core, store) = replica(31);
    let (old, new) = (segment(1, "a.seg", 1000), segment(2, "a.seg", 1000));
    let ours = store.clone();
    sim.block_on(&core, async move { land(&ours, &old).await });
    let file = new.file();
    let landed = landing(&mut sim, node, &core, &store, &new, move |disk: &mut Disk| disk.remove(&file));
    assert!(landed.is_ok(), "{landed:?}");
    stands(&sim, node, &new);
    assert!(sim.host(node).disk.paths(&format!("{PRIVATE}/quarantine")).is_empty());
}

/// Regression test: the store checked the file and then unlinked whatever had its name by then.
#[test]
fn a_foreign_file_that_replaces_a_segment_during_its_removal_is_set_aside() {
    for (seed, thing) in (61..).zip(THINGS) {
        let (mut sim, node, core, store) = replica(seed);
        let segment = segment(1, "x/a.seg", 1000);
        let (ours, landed) = (store.clone(), segment.clone());
        sim.block_on(&core, async move { land(&ours, &landed).await });
        let slow = Rule::new(Fault::Slow(Nanos::from_secs(1))).on(OpKind::Rename).on(OpKind::Unlink);
        sim.fault(node, slow.path("x/a.seg"));
        let inode = std::rc::Rc::new(std::cell::Cell::new(0));
        let (made, file) = (std::rc::Rc::clone(&inode), segment.file());
        sim.later(Nanos::from_millis(500), move |sim| {
            let disk = &mut sim.host(node).disk;
            disk.remove(&file);
            made.set(put(disk, &file, thing));
        });
        let gone = sim.block_on(&core, async move { store.removal.remove(segment.want.id).await });
        assert!(gone.is_ok(), "{thing:?}: {gone:?}");
        assert!(is_aside(&sim, node, inode.get()), "{thing:?}");
        assert!(sim.host(node).disk.paths(&format!("{PRIVATE}/staging")).is_empty());
    }
}

/// The exchange of the two names is durable. The store has not yet checked the file that came out instead of the
/// earlier version.
#[test]
fn leftovers_of_an_interrupted_exchange_are_set_aside_at_the_next_start() {
    let ways = THINGS.into_iter().flat_map(|thing| [(thing, How::Kill), (thing, How::PowerCut)]);
    for (seed, (thing, how)) in (71..).zip(ways) {
        let (mut sim, node, core, store) = replica(seed);
        let (old, new) = (segment(1, "x/a.seg", 5000), segment(2, "x/a.seg", 5000));
        let (ours, staged) = (store.clone(), new.clone());
        let landing = sim.block_on(&core, async move {
            land(&ours, &old).await;
            let landing = ours.lander.begin(staged.want.clone(), staged.chunks.clone()).await.expect("new");
            fill(&landing, &staged).await;
            landing
        });
        let slow = Rule::new(Fault::Slow(Nanos::from_secs(1))).on(OpKind::Rename).path("x/a.seg");
        sim.fault(node, slow);
        // The crash happens when the store checks that file. The folder was synced before, so the exchange is durable.
        let look = Rule::new(Fault::Crash(Crash { how, after: false })).on(OpKind::StatName);
        sim.fault(node, look.path(&new.version().to_string()));
        let inode = std::rc::Rc::new(std::cell::Cell::new(0));
        let (made, file) = (std::rc::Rc::clone(&inode), new.file());
        sim.later(Nanos::from_millis(500), move |sim| {
            let disk = &mut sim.host(node).disk;
            disk.remove(&file);
            made.set(put(disk, &file, thing));
        });
        let landed = sim.try_block_on(&core, async move { landing.land().await });
        assert!(landed.is_none(), "{thing:?} {how:?}: it was cut off");
        drop((core, store));
        sim.clear_faults(node);
        sim.restart(node);
        let core = sim.core(node, 0);
        let (store, _) = open(&mut sim, &core, 2);
        let (ours, wanted) = (store.clone(), new.clone());
        sim.block_on(&core, async move {
            recovery::reconcile(&ours, [wanted.want.clone()]).await.expect("sound");
            if !ours.is_held(wanted.want.id, wanted.want.root) {
                land(&ours, &wanted).await; // the power cut has undone the exchange
            }
        });
        stands(&sim, node, &new);
        // A power cut may undo operations that were not synced, the other file's name included. A kill undoes nothing.
        assert!(how == How::PowerCut || is_aside(&sim, node, inode.get()), "{thing:?}");
    }
}

/// A rename between two hard links to the same file does nothing, and still reports success.
#[test]
fn a_file_that_is_put_back_under_the_name_by_its_other_name_is_set_aside_once_more() {
    let (mut sim, node, core, store) = replica(81);
    let new = segment(1, "a.seg", 1000);
    let inode = put(&mut sim.host(node).disk, &format!("{ROOT}/kept"), Thing::File);
    for round in 0..3 {
        {
            let disk = &mut sim.host(node).disk;
            let root = disk.absolute(ROOT.as_bytes()).expect("planted");
            if round > 0 {
                disk.remove(&new.file());
            }
            disk.link((root, b"kept"), (root, b"a.seg"), &mut Rng::new(1)).expect("free");
        }
        let version = segment(1 + round, "a.seg", 1000);
        let landed = landing(&mut sim, node, &core, &store, &version, |_| {});
        assert!(landed.is_ok(), "{round}: {landed:?}");
        stands(&sim, node, &version);
        assert!(is_aside(&sim, node, inode));
    }
    assert_eq!(sim.host(node).disk.paths(&format!("{PRIVATE}/quarantine")).len(), 6, "three, and why");
}

#[test]
fn a_directory_with_a_file_under_the_name_stays_and_the_landing_fails() {
    for (seed, is_known) in [(41, false), (42, true)] {
        let (mut sim, node, core, store) = replica(seed);
        let (old, new) = (segment(1, "a.seg", 1000), segment(2, "a.seg", 1000));
        let (ours, file) = (store.clone(), new.file());
        if is_known {
            sim.block_on(&core, async move { land(&ours, &old).await });
            sim.host(node).disk.remove(&file);
        }
        sim.host(node).disk.plant_dir(&format!("{file}/below"));
        sim.host(node).disk.plant_file(&format!("{file}/below/work"), WORK);
        let landed = landing(&mut sim, node, &core, &store, &new, |_| {});
        let is_told = matches!(&landed, Err(LandError::Disk(error)) if error.errno == Errno::IS_A_DIRECTORY);
        assert!(is_told, "{landed:?}");
        assert!(sim.host(node).disk.paths(&file).contains(&format!("{file}/below/work")));
    }
}

/// Regression test: a directory without any file kept the segment from landing forever.
#[test]
fn a_directory_without_a_file_under_the_name_gives_way() {
    let (mut sim, node, core, store) = replica(43);
    let (old, new) = (segment(1, "a.seg/deep/b.seg", 1000), segment(2, "a.seg", 1000));
    let (ours, again) = (store.clone(), old.clone());
    sim.block_on(&core, async move {
        land(&ours, &again).await;
        ours.removal.remove(again.want.id).await.expect("removed");
    });
    sim.host(node).disk.plant_dir(&format!("{}/empty", new.file()));
    let landed = landing(&mut sim, node, &core, &store, &new, |_| {});
    assert!(landed.is_ok(), "{landed:?}");
    stands(&sim, node, &new);
    // Then the segment below the folder returns. The folder is a new one, whose name has to be made durable again.
    let ours = store.clone();
    let back = segment(3, "a.seg/deep/b.seg", 1000);
    let wanted = back.clone();
    sim.block_on(&core, async move {
        ours.removal.remove(new.want.id).await.expect("removed");
        land(&ours, &wanted).await;
    });
    sim.power_cut(node);
    assert_eq!(
        sim.host(node).disk.file(&back.file()).as_ref(),
        Some(&*back.bytes),
        "its folders came back with it"
    );
}

#[test]
fn without_rename_flags_a_landing_checks_for_a_foreign_file_first() {
    let disk = DiskOptions { rename_flags: false, ..DiskOptions::default() };
    let world = SimOptions { disk, ..SimOptions::default() };
    let (mut sim, node, core, store) = store_on(51, world, Ownership::Ours);
    let (old, new) = (segment(1, "a.seg", 1000), segment(2, "a.seg", 1000));
    let inode = put(&mut sim.host(node).disk, &old.file(), Thing::File);
    for segment in [&old, &new] {
        let landed = landing(&mut sim, node, &core, &store, segment, |_| {});
        assert!(landed.is_ok(), "{landed:?}");
        stands(&sim, node, segment);
    }
    assert!(is_aside(&sim, node, inode));
}

/// Regression test: the earlier version was removed while the next one landed. The removal then took the file of the
/// next version.
#[test]
fn a_removal_that_waits_for_a_landing_of_the_next_version_leaves_that_alone() {
    let (mut sim, node, core, store) = replica(101);
    let (old, new) = (segment(1, "x/a.seg", 5000), segment(2, "x/a.seg", 5000));
    let (ours, landed) = (store.clone(), old.clone());
    sim.block_on(&core, async move { land(&ours, &landed).await });
    let slow = Rule::new(Fault::Slow(Nanos::from_secs(1))).on(OpKind::Rename).path("x/a.seg");
    sim.fault(node, slow);
    let (ours, next) = (store.clone(), new.clone());
    let (landed, gone) = sim.block_on(&core, async move {
        let landing = ours.lander.begin(next.want.clone(), next.chunks.clone()).await.expect("new");
        fill(&landing, &next).await;
        let removal = async {
            sleep(Nanos::from_millis(500)).await;
            assert!(ours.is_held(old.want.id, old.want.root), "the landing is under way");
            ours.removal.remove(old.want.id).await
        };
        join(landing.land(), removal).await
    });
    assert!(landed.is_ok(), "{landed:?}");
    assert_eq!(gone, Ok(Gone::Unknown), "it was replaced");
    stands(&sim, node, &new);
    assert!(store.is_held(new.want.id, new.want.root));
}

/// A reader checks the name while it belongs to the next version. Then the landing fails and restores the earlier
/// version.
#[test]
fn a_version_that_is_read_while_the_next_one_tries_to_replace_it_is_held_when_that_fails() {
    let (mut sim, node, core, store) = replica(102);
    let (old, new) = (segment(1, "x/a.seg", 5000), segment(2, "x/a.seg", 5000));
    let (ours, landed) = (store.clone(), old.clone());
    sim.block_on(&core, async move { land(&ours, &landed).await });
    // The file that came out of the exchange cannot be checked. So both files get their names back, which takes some
    // time.
    sim.fault(node, Rule::new(Fault::Fail(Errno::IO)).on(OpKind::StatName).path("swap-"));
    let slow = Rule::new(Fault::Slow(Nanos::from_secs(1))).on(OpKind::Rename).path("x/a.seg").times(2);
    sim.fault(node, slow);
    let (ours, next, index) = (store.clone(), new.clone(), old.want.id);
    let (failed, read) = sim.block_on(&core, async move {
        let landing = ours.lander.begin(next.want.clone(), next.chunks.clone()).await.expect("new");
        fill(&landing, &next).await;
        let reading = async {
            sleep(Nanos::from_millis(1500)).await;
            ours.files.open_segment(index).await.err()
        };
        join(landing.land(), reading).await
    });
    assert!(failed.is_err(), "{failed:?}");
    assert!(matches!(read, Some(ReadError::Changed { .. })), "the next version stood there: {read:?}");
    assert_eq!(sim.host(node).disk.file(&old.file()).as_ref(), Some(&*old.bytes));
    assert!(store.is_held(old.want.id, old.want.root), "it stands there as it did");
    sim.block_on(&core, async move {
        store.files.open_segment(old.want.id).await.expect("held");
        land(&store, &new).await;
    });
}

/// Without the reason, an operator would have to guess why a file is in quarantine.
#[test]
fn the_reason_for_a_quarantine_survives_a_power_cut() {
    for seed in Seeds::all_of(111..=114) {
        let (mut sim, node, core, store) = replica(seed);
        let segment = segment(1, "x/a.seg", 5000);
        let damaged = segment.clone();
        sim.block_on(&core, async move {
            land(&store, &damaged).await;
            let why = Why::Content { expected: damaged.want.root, found: Digest([7; 32]) };
            assert_eq!(store.removal.quarantine(damaged.want.id, why).await, Ok(Gone::File));
        });
        sim.power_cut_with(node, Loss::All);
        let aside = sim.host(node).disk.paths(&format!("{PRIVATE}/quarantine"));
        assert_eq!(aside.len(), 2, "{aside:?}");
        let bytes = sim.host(node).disk.file(&aside[1]).expect("it is a file");
        let told = String::from_utf8(bytes).expect("it is for people");
        assert!(told.starts_with("x/a.seg\nthe content has root 0707"), "seed {seed}: {told}");
    }
}
