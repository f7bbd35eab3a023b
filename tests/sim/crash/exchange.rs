//! Tests a landing that replaces an earlier version and is interrupted at every operation.
//!
//! The landing exchanges the names of the staged file and of the earlier version. In some runs another process replaces
//! the file under the final name: before the exchange, or between the crash and the next start.

use std::cell::Cell;
use std::rc::Rc;

use ringway::limits::CHUNK_BYTES;
use ringway::segment::{Landing, Store, recovery};
use ringway::uring::{Core, Errno};
use ringway::{Nanos, NodeId};

use super::race::{is_aside, stands};
use crate::crash::rig::{
    PRIVATE, Segment, fill, land, missing, open, options, reopened, replica, segment, store_on,
};
use crate::simulator::{Crash, DiskOptions, Fault, How, OpKind, Rule, Sim, SimOptions};
use ringway::segment::Ownership;

const OLD: usize = CHUNK_BYTES + 5000;
const NEW: usize = CHUNK_BYTES + 9000;

/// Times at which another process puts a file under the final name. Its file is as long as the one that it replaces.
#[derive(Clone, Copy, PartialEq, Debug)]
struct Comers {
    /// Replaces the earlier version after the landing has checked it, and before the exchange.
    before: bool,
    /// Replaces the file under the final name between the crash and the next start.
    after: bool,
}

/// Files that the other process has created.
#[derive(Default)]
struct Theirs {
    inodes: Vec<u64>,
}

impl Theirs {
    fn put(&mut self, sim: &Sim, node: NodeId, path: &str, bytes: &[u8]) {
        let disk = &mut sim.host(node).disk;
        if let Ok(stood) = disk.absolute(path.as_bytes()) {
            disk.remove(path);
            self.inodes.retain(|inode| *inode != stood); // removed by the other process, not by the store
        }
        self.inodes.push(disk.plant_file(path, bytes));
    }

    /// Checks that all files of the other process are in quarantine, unchanged, and that no other file is.
    #[track_caller]
    fn are_aside(&self, sim: &Sim, node: NodeId, what: &str) {
        for inode in &self.inodes {
            assert!(is_aside(sim, node, *inode), "{what}: inode {inode} is not in quarantine");
        }
        let host = sim.host(node);
        let aside = host.disk.paths(&format!("{PRIVATE}/quarantine"));
        let files: Vec<_> = aside.iter().filter(|path| !path.ends_with(".why")).collect();
        assert_eq!(files.len(), self.inodes.len(), "{what}: {files:?}");
        for file in files {
            let bytes = host.disk.file(file).expect("it is a file");
            assert!(bytes.iter().all(|byte| *byte == 7), "{what}: {file} was written to");
        }
    }
}

fn versions() -> (Segment, Segment) {
    (segment(1, "x/a.seg", OLD), segment(2, "x/a.seg", NEW))
}

/// Lands the old version and stages the new one.
fn staged_over(sim: &mut Sim, core: &Core, store: &Store) -> (Segment, Landing) {
    let (old, new) = versions();
    let (ours, staged) = (store.clone(), new.clone());
    let landing = sim.block_on(core, async move {
        land(&ours, &old).await;
        let landing = ours.lander.begin(staged.want.clone(), staged.chunks.clone()).await.expect("new");
        fill(&landing, &staged).await;
        landing.checkpoint().await.expect("sound");
        landing
    });
    (new, landing)
}

/// Interrupts a landing at an operation, and the next start at another one. Returns false if the landing was complete
/// before.
fn cut_off(seed: u64, crash: Crash, nth: u64, comers: Comers, again: Option<u64>) -> bool {
    let what = format!("seed {seed}, {crash:?} at {nth}, {comers:?}, then {again:?}");
    // A power cut that splits an exchange into halves can leave a file without a name, whoever owns it.
    let disk = DiskOptions { torn_renames: !comers.before, ..DiskOptions::default() };
    let world = SimOptions { disk, ..SimOptions::default() };
    let (mut sim, node, core, store) = store_on(seed, world, Ownership::Ours);
    let (new, landing) = staged_over(&mut sim, &core, &store);
    sim.fault(node, Rule::new(Fault::Crash(crash)).on_durable_steps().skip(nth));
    let slow = Rule::new(Fault::Slow(Nanos::from_secs(1))).on(OpKind::Rename);
    sim.fault(node, slow.path(&format!("staging/{} ", new.version())));
    let theirs = Rc::new(std::cell::RefCell::new(Theirs::default()));
    let is_over = Rc::new(Cell::new(false));
    if comers.before {
        let (theirs, is_over, file) = (Rc::clone(&theirs), Rc::clone(&is_over), new.file());
        sim.later(Nanos::from_millis(500), move |sim| {
            if !is_over.get() {
                theirs.borrow_mut().put(sim, node, &file, &[7; OLD]);
            }
        });
    }
    let landed = sim.try_block_on(&core, async move { landing.land().await });
    is_over.set(true);
    drop((core, store));
    sim.clear_faults(node);
    if let Some(landed) = landed {
        assert!(landed.is_ok(), "{what}: {landed:?}");
        stands(&sim, node, &new);
        return false;
    }
    if comers.after {
        theirs.borrow_mut().put(&sim, node, &new.file(), &[7; NEW]);
    }
    sim.restart(node);
    if let Some(nth) = again {
        sim.fault(node, Rule::new(Fault::Crash(crash)).on_durable_steps().skip(nth));
        let core = sim.core(node, 0);
        let wanted = new.clone();
        let _ended = sim.try_block_on(&core, async move { settled(&wanted, 2).await });
        drop(core);
        sim.clear_faults(node);
        if sim.is_up(node) {
            sim.kill(node);
        }
        sim.restart(node);
    }
    let core = sim.core(node, 0);
    let wanted = new.clone();
    sim.block_on(&core, async move { settled(&wanted, 3).await });
    stands(&sim, node, &new);
    theirs.borrow().are_aside(&sim, node, &what);
    true
}

/// Opens the store, and lands the segment if it is missing.
async fn settled(wanted: &Segment, boot: u8) {
    let (store, _) = Store::open(options(Ownership::Ours, boot)).await.expect("the disk is sound");
    recovery::reconcile(&store, [wanted.want.clone()]).await.expect("the disk is sound");
    if !store.is_held(wanted.want.id, wanted.want.root) {
        land(&store, wanted).await;
    }
}

fn at_every_operation(comers: Comers) {
    let mut cuts = 0;
    for (how, after) in [How::Kill, How::PowerCut].into_iter().flat_map(|how| [(how, false), (how, true)]) {
        let crash = Crash { how, after };
        for again in [false, true] {
            for nth in 0.. {
                let again = again.then_some(nth * 5 % 23);
                if !cut_off(1000 * nth + u64::from(after), crash, nth, comers, again) {
                    break;
                }
                cuts += 1;
            }
        }
    }
    assert!(cuts > 80, "{cuts}");
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_an_exchange_interrupted_at_any_operation_is_completed_and_quarantines_no_own_file() {
    at_every_operation(Comers { before: false, after: false });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_foreign_file_written_before_an_interrupted_exchange_is_kept() {
    at_every_operation(Comers { before: true, after: false });
}

/// Regression test: after an exchange the earlier file has the staged file's name. It was then taken for the staged
/// file.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_foreign_file_written_after_an_interrupted_exchange_is_kept() {
    at_every_operation(Comers { before: false, after: true });
}

/// Regression test: a fetch wrote over the file that the exchange had moved to staging.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_foreign_files_written_before_and_after_an_interrupted_exchange_are_both_kept() {
    at_every_operation(Comers { before: true, after: true });
}

/// Runs a landing that has to undo its exchange. Another process replaces the file before the exchange, and the
/// quarantine fails `refusals` times. If `has_second` is true, another file appears before the exchange is undone.
fn undone(refusals: u64, has_second: bool) -> (Sim, NodeId, Core, Store, Segment, Theirs) {
    let (mut sim, node, core, store) = replica(91);
    let (new, landing) = staged_over(&mut sim, &core, &store);
    let slow = Rule::new(Fault::Slow(Nanos::from_secs(1))).on(OpKind::Rename).path("x/a.seg").times(2);
    sim.fault(node, slow);
    sim.fault(node, Rule::new(Fault::Fail(Errno::IO)).on(OpKind::Rename).path("quarantine/").times(refusals));
    let theirs = Rc::new(std::cell::RefCell::new(Theirs::default()));
    for (come, after) in [(true, 500), (has_second, 1500)] {
        let (theirs, file) = (Rc::clone(&theirs), new.file());
        sim.later(Nanos::from_millis(after), move |sim| {
            if come {
                theirs.borrow_mut().put(sim, node, &file, &[7; NEW]);
            }
        });
    }
    let failed = sim.block_on(&core, async move { landing.land().await });
    assert!(failed.is_err(), "{failed:?}");
    let theirs = theirs.take();
    assert_eq!(theirs.inodes.len(), 1 + usize::from(has_second));
    let stands = sim.host(node).disk.absolute(new.file().as_bytes());
    assert_eq!(stands, Ok(theirs.inodes[0]), "the first one has his name back");
    (sim, node, core, store, new, theirs)
}

#[test]
fn an_exchange_that_is_undone_leaves_the_staged_file_to_the_next_attempt() {
    let (mut sim, node, core, store, new, theirs) = undone(1, false);
    let wanted = new.clone();
    sim.block_on(&core, async move {
        let landing = store.lander.begin(wanted.want.clone(), wanted.chunks.clone()).await.expect("staged");
        assert_eq!(missing(&landing), [0; 0], "nothing is fetched twice");
        landing.land().await.expect("sound");
    });
    stands(&sim, node, &new);
    theirs.are_aside(&sim, node, "undone");
}

/// Regression test: the next attempt wrote over the file that the second process had put there.
#[test]
fn a_foreign_file_written_before_an_exchange_is_undone_is_kept() {
    for refusals in [1, 2] {
        let (mut sim, node, mut core, mut store, new, theirs) = undone(refusals, true);
        assert!(!store.staging.is_staged(new.want.id, new.want.root), "what came out is not ours");
        if refusals == 2 {
            // The file could not be moved to quarantine here either. The next start does it.
            (core, store, _) = reopened(&mut sim, node, store);
        }
        let wanted = new.clone();
        sim.block_on(&core, async move { land(&store, &wanted).await });
        stands(&sim, node, &new);
        theirs.are_aside(&sim, node, "met by a second one");
    }
}

/// Regression test: on a full disk the store could not be opened.
#[test]
fn a_file_that_cannot_be_set_aside_at_a_start_is_set_aside_at_the_next() {
    let (mut sim, node, core, store, new, theirs) = undone(2, true);
    drop((core, store));
    sim.kill(node);
    sim.restart(node);
    sim.fault(node, Rule::new(Fault::Fail(Errno::NO_SPACE)).on(OpKind::Rename).path("quarantine/"));
    let core = sim.core(node, 0);
    let (store, recovery) = open(&mut sim, &core, 1);
    assert_eq!((recovery.strangers.len(), recovery.staged.len()), (0, 0), "{recovery:?}");
    assert!(!is_aside(&sim, node, theirs.inodes[1]));
    let (core, store, _) = reopened(&mut sim, node, store);
    assert!(is_aside(&sim, node, theirs.inodes[1]));
    let wanted = new.clone();
    sim.block_on(&core, async move { land(&store, &wanted).await });
    stands(&sim, node, &new);
    theirs.are_aside(&sim, node, "at the second start");
}
