//! Tests files that a checkpoint has captured. Each gets its segment's name when the segment has an id, whatever
//! happens in between.

use std::cell::Cell;
use std::rc::Rc;

use ringway::limits::CHUNK_BYTES;
use ringway::segment::{DigestError, Ownership, PinError, Store, captured_name, recovery};
use ringway::uring::Errno;
use ringway::{LogIndex, Nanos, NodeId};

use super::engine_files::{pins, planted};
use super::held::bytes;
use crate::crash::rig::{PRIVATE, Segment, id, land, open, reopened, replica, segment};
use crate::simulator::{Crash, Fault, How, OpKind, Rule, Sim};

/// Puts a segment's content where a checkpoint stores captured files.
fn captured(sim: &mut Sim, node: NodeId, made: &Segment) -> String {
    let name = captured_name(7, made.want.id.index.0);
    sim.host(node).disk.plant_file(&format!("{PRIVATE}/checkpoints/{name}"), &made.bytes);
    name
}

fn left(sim: &mut Sim, node: NodeId, folder: &str) -> Vec<String> {
    sim.host(node).disk.paths(&format!("{PRIVATE}/{folder}"))
}

/// Does what a node does at its start, with or without the segment in its manifest.
async fn start(store: &Store, made: &Segment, is_listed: bool) {
    let want = &made.want;
    let is_wanted = is_listed && store.inventory.id_at(&want.path).is_some();
    let wanted = is_wanted.then(|| want.clone());
    let listed = |one| is_listed && one == want.id;
    recovery::settle_to(store, wanted, LogIndex(u64::MAX), listed).await.expect("sound");
    if is_listed {
        store.registration.pin(want).await.expect("the draft is there");
    }
    store.pins.sweep_drafts().await;
}

/// Cuts the power or kills the process at every durable step from the digest to the final name. `older` is the earlier
/// version under that name.
fn cut_at_every_step(older: Option<&Segment>, made: &Segment) {
    let (mut before, mut behind) = (0, 0);
    for nth in 0.. {
        let (mut sim, node, core, store) = replica(300 + nth);
        if let Some(older) = older.cloned() {
            let ours = store.clone();
            sim.block_on(&core, async move { land(&ours, &older).await });
        }
        let name = captured(&mut sim, node, made);
        let how = if nth % 3 == 0 { How::Kill } else { How::PowerCut };
        let crash = Crash { how, after: nth % 2 == 0 };
        sim.fault(node, Rule::new(Fault::Crash(crash)).on_durable_steps().skip(nth));
        let is_proposed = Rc::new(Cell::new(false));
        let (proposed, want) = (Rc::clone(&is_proposed), made.want.clone());
        let done = sim.try_block_on(&core, async move {
            store.registration.digest_taken(&want.path, &name, false).await.expect("it does not change");
            proposed.set(true);
            store.registration.pin(&want).await.expect("nobody else is there");
        });
        if done.is_some() {
            assert!(before > 1 && behind > 5, "{before} steps before the proposal, {behind} behind it");
            return;
        }
        let is_listed = is_proposed.get();
        (before, behind) = (before + u64::from(!is_listed), behind + u64::from(is_listed));
        drop(core);
        sim.clear_faults(node);
        sim.restart(node);
        let core = sim.core(node, 0);
        let (store, _) = open(&mut sim, &core, 2);
        assert_eq!(left(&mut sim, node, "checkpoints"), [""; 0], "a start empties it, after a cut at {nth}");
        let (ours, wanted) = (store.clone(), made.clone());
        sim.block_on(&core, async move { start(&ours, &wanted, is_listed).await });
        let stands = sim.host(node).disk.file(&made.file());
        let expected = if is_listed { Some(made) } else { older };
        assert!(stands.as_deref() == expected.map(|of| &of.bytes[..]), "{is_listed} after a cut at {nth}");
        let owner = store.record(made.want.id).map(|record| record.owner);
        assert_eq!(owner, is_listed.then_some(Ownership::Ours), "after a cut at {nth}");
        assert!(pins(&sim, node) <= usize::from(is_listed), "no draft is left, after a cut at {nth}");
        for folder in ["staging", "quarantine"] {
            assert_eq!(left(&mut sim, node, folder), [""; 0], "{folder} after a cut at {nth}");
        }
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_captured_file_has_its_name_or_is_gone_after_a_power_cut_at_any_step() {
    cut_at_every_step(None, &segment(2, "db/state", 2 * CHUNK_BYTES));
    cut_at_every_step(None, &segment(2, "state", 5000));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_previous_checkpoint_stays_until_the_next_is_complete_after_a_power_cut_at_any_step() {
    let older = segment(1, "db/state", 6000);
    cut_at_every_step(Some(&older), &segment(2, "db/state", 2 * CHUNK_BYTES));
}

/// The name then belongs to the engine, and its file stays. The pin keeps the checkpoint.
#[test]
fn a_file_that_the_engine_puts_under_the_name_meanwhile_stays() {
    let (mut sim, node, core, store) = replica(1);
    let made = segment(2, "a.seg", 7000);
    let name = captured(&mut sim, node, &made);
    let (ours, want) = (store.clone(), made.want.clone());
    sim.block_on(&core, async move {
        drop(ours.registration.digest_taken(&want.path, &name, false).await.expect("sound"))
    });
    let theirs = planted(&mut sim, node, 1, "a.seg");
    let (ours, want) = (store.clone(), made.want.clone());
    sim.block_on(&core, async move { ours.registration.pin(&want).await.expect("it is held all the same") });
    assert!(sim.host(node).disk.file(&made.file()).as_deref() == Some(&theirs.bytes[..]), "it is not theirs");
    assert_eq!(left(&mut sim, node, "quarantine"), [""; 0]);
    sim.block_on(&core, async move {
        let reader = store.files.open_segment(id(2)).await.expect("held");
        assert_eq!(bytes(&reader).await, *made.bytes);
    });
}

#[test]
fn a_path_with_a_foreign_file_is_refused_before_the_capture() {
    let (mut sim, node, core, store) = replica(2);
    let made = segment(2, "a.seg", 7000);
    let name = captured(&mut sim, node, &made);
    planted(&mut sim, node, 1, "a.seg");
    let want = made.want.clone();
    sim.block_on(&core, async move {
        let refused = store.registration.digest_taken(&want.path, &name, false).await.map(drop);
        assert_eq!(refused, Err(DigestError::Occupied));
        // A file that the engine has registered is protected in the same way, because its name belongs to the engine.
        store.registration.digest_file(&want.path).await.expect("sealed");
        assert_eq!(
            store.registration.digest_taken(&want.path, &name, false).await.map(drop),
            Err(DigestError::Occupied)
        );
    });
    assert_eq!(pins(&sim, node), 1, "the engine's own draft");
}

/// Two checkpoints are committed one after the other, but the file of the second one lands first.
#[test]
fn a_checkpoint_that_comes_late_does_not_take_the_newer_ones_name() {
    let (mut sim, node, core, store) = replica(3);
    let (late, new) = (segment(2, "a.seg", 7000), segment(3, "a.seg", 8000));
    let names = [&late, &new].map(|of| captured(&mut sim, node, of));
    let (ours, wants) = (store.clone(), [late.want.clone(), new.want.clone()]);
    sim.block_on(&core, async move {
        for (want, name) in wants.iter().zip(&names) {
            ours.registration.digest_taken(&want.path, name, false).await.expect("it does not change");
        }
        ours.registration.pin(&wants[1]).await.expect("first");
        assert_eq!(ours.registration.pin(&wants[0]).await, Err(PinError::Superseded { by: id(3) }));
        assert!(ours.is_held(id(3), wants[1].root));
    });
    assert!(
        sim.host(node).disk.file(&new.file()).as_deref() == Some(&new.bytes[..]),
        "it is the older one's"
    );
    assert_eq!(pins(&sim, node), 1, "the newer one's");
}

/// The flush of the folder failed after the file had its name. The next attempt took the file for one of the engine,
/// which outlives its segment.
#[test]
fn a_captured_file_stays_ours_after_a_failed_flush() {
    let (mut sim, node, core, store) = replica(4);
    let made = segment(2, "db/state", 70_000);
    let (name, want) = (captured(&mut sim, node, &made), made.want.clone());
    sim.fault(node, Rule::new(Fault::Fail(Errno::IO)).on(OpKind::Sync).path("/db"));
    sim.block_on(&core, async move {
        store.registration.digest_taken(&want.path, &name, false).await.expect("it does not change");
        store.registration.pin(&want).await.expect_err("the flush fails");
        store.registration.pin(&want).await.expect("the disk works again");
        assert_eq!(store.record(want.id).map(|record| record.owner), Some(Ownership::Ours));
    });
    assert!(sim.host(node).disk.file(&made.file()).as_deref() == Some(&made.bytes[..]));
    for folder in ["staging", "quarantine"] {
        assert_eq!(left(&mut sim, node, folder), [""; 0], "{folder}");
    }
}

/// A changed file under a hidden name was left to an engine, which does not know that name. A start dropped its record.
#[test]
fn a_hidden_file_goes_with_its_segment_although_it_has_changed() {
    for folder in [".ringway-puts", ".ringway-cuts"] {
        for restarts in [false, true] {
            let (mut sim, node, mut core, mut store) = replica(5);
            sim.host(node).disk.plant_dir(&format!("/data/segments/{folder}"));
            let made = planted(&mut sim, node, 1, &format!("{folder}/01"));
            let (ours, want) = (store.clone(), made.want.clone());
            sim.block_on(&core, async move { ours.registration.pin(&want).await.expect("sealed") });
            sim.run_for(Nanos::from_secs(5));
            sim.host(node).disk.overwrite(&made.file(), b"other");
            if restarts {
                (core, store, _) = reopened(&mut sim, node, store);
            }
            sim.block_on(&core, async move {
                recovery::reconcile(&store, []).await.expect("sound");
                store.removal.remove(id(1)).await.expect("sound");
            });
            assert_eq!(sim.host(node).disk.file(&made.file()), None, "{folder}, {restarts}");
        }
    }
}
