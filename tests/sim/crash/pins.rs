//! Tests pins of an engine's files: which file a pin keeps, in which situations, and how much work it takes to list the
//! pins.

use std::collections::BTreeSet;

use futures_util::future::join_all;
use ringway::Nanos;
use ringway::broken::{self, Broken};
use ringway::limits::CHUNK_BYTES;
use ringway::segment::{DigestError, Gone, Ownership, PinError, Store, Want, recovery};
use ringway::uring::Errno;
use support::seeds::Seeds;

use super::engine_files::{origin, pins, planted, register};
use super::held::bytes;
use crate::crash::rig::{ROOT, fill, id, open_as, options, path, reopened, replica, segment};
use crate::simulator::{Fault, Loss, OpKind, Rule};

/// The engine has deleted the file. If a power cut removes the pin's new name, the segment is lost.
#[test]
fn a_pin_that_goes_over_to_another_segment_of_the_same_content_does_so_durably() {
    for seed in Seeds::all_of(1..=4) {
        let (mut sim, node, core, store) = origin(seed);
        let made = planted(&mut sim, node, 1, "a.seg");
        let (ours, name) = (store.clone(), made.want.path.clone());
        sim.block_on(&core, async move { drop(register(&ours, 1, &name).await) });
        sim.host(node).disk.remove(&made.file());
        let again = Want { id: id(2), ..made.want.clone() };
        let want = again.clone();
        sim.block_on(&core, async move {
            let done = recovery::reconcile(&store, [want.clone()]).await.expect("sound");
            assert_eq!(done.adopted, [id(2)]);
            assert!(store.is_held(id(2), want.root));
        });
        drop(core);
        sim.power_cut_with(node, Loss::All);
        sim.restart(node);
        let core = sim.core(node, 0);
        let (store, recovery) = open_as(&mut sim, &core, options(Ownership::Engine, 2));
        assert_eq!((recovery.held, recovery.suspects.as_slice()), (1, &[][..]), "seed {seed}");
        sim.block_on(&core, async move {
            let reader = store.files.open_segment(id(2)).await.expect("held");
            assert_eq!(bytes(&reader).await, *made.bytes);
        });
    }
}

#[test]
fn a_file_that_changes_in_place_between_digest_and_pin_is_not_pinned() {
    let (mut sim, node, core, store) = origin(2);
    let made = planted(&mut sim, node, 1, "a.seg");
    let (ours, name) = (store.clone(), made.want.path.clone());
    sim.block_on(
        &core,
        async move { drop(ours.registration.digest_file(&name).await.expect("it is sealed")) },
    );
    let mut changed = made.bytes.to_vec();
    changed[0] ^= 1;
    sim.host(node).disk.overwrite(&made.file(), &changed);
    sim.block_on(&core, async move {
        let refused = store.registration.pin(&made.want).await;
        assert!(matches!(refused, Err(PinError::Changed { .. })), "{refused:?}");
        assert!(!store.is_held(id(1), made.want.root), "its content is another one");
    });
    assert_eq!(pins(&sim, node), 0, "no draft is left behind");
}

/// A manifest always has the right length for a root, unless it is forged.
#[test]
fn a_file_whose_length_does_not_match_the_root_is_not_pinned() {
    let (mut sim, node, core, store) = origin(3);
    let made = planted(&mut sim, node, 1, "a.seg");
    sim.block_on(&core, async move {
        store.registration.digest_file(&made.want.path).await.expect("it is sealed");
        let refused = store.registration.pin(&Want { len: made.want.len + 1, ..made.want.clone() }).await;
        assert!(matches!(refused, Err(PinError::Changed { .. })), "{refused:?}");
    });
    assert_eq!(pins(&sim, node), 0);
}

/// Both versions are hashed and registered in order, but pinned in the opposite order. Without the refusal, the record
/// of the older version would replace that of the newer one.
#[test]
fn a_version_that_is_pinned_late_does_not_take_the_newer_ones_record() {
    let (mut sim, node, core, store) = origin(5);
    let (late, new) = (planted(&mut sim, node, 1, "a.seg"), segment(2, "a.seg", 8000));
    let (ours, name) = (store.clone(), late.want.path.clone());
    sim.block_on(
        &core,
        async move { drop(ours.registration.digest_file(&name).await.expect("it is sealed")) },
    );
    sim.host(node).disk.remove(&late.file());
    sim.host(node).disk.plant_file(&new.file(), &new.bytes);
    let (ours, wants) = (store.clone(), [late.want.clone(), new.want.clone()]);
    sim.block_on(&core, async move {
        ours.registration.digest_file(&wants[1].path).await.expect("it is sealed");
        ours.registration.pin(&wants[1]).await.expect("first");
        assert_eq!(ours.registration.pin(&wants[0]).await, Err(PinError::Superseded { by: id(2) }));
        assert!(ours.is_held(id(2), wants[1].root));
        ours.pins.write_records().await;
    });
    assert_eq!(pins(&sim, node), 1, "the newer one's");
    sim.host(node).disk.remove(&new.file());
    let (core, store, _) = reopened(&mut sim, node, store);
    sim.block_on(&core, async move {
        let reader = store.files.open_segment(id(2)).await.expect("its pin is there");
        assert_eq!(bytes(&reader).await, *new.bytes);
    });
}

/// Regression test: the pins were listed again for every damaged file.
#[test]
fn pins_are_listed_once_at_a_start_however_many_files_are_damaged() {
    let (mut sim, node, core, store) = origin(4);
    let names: Vec<String> = (1..=20).map(|index| format!("{index}.seg")).collect();
    let kept = segment(50, "kept.seg", CHUNK_BYTES);
    sim.host(node).disk.plant_file(&kept.file(), &kept.bytes);
    let (ours, wanted) = (store.clone(), kept.want.clone());
    // The file is hashed and proposed when the process dies.
    sim.block_on(&core, async move {
        drop(ours.registration.digest_file(&wanted.path).await.expect("it is sealed"))
    });
    drop((core, store));
    sim.kill(node);
    for name in &names {
        sim.host(node).disk.plant_file(&format!("{ROOT}/{name}"), b"something else");
    }
    sim.restart(node);
    let watch = Rule::new(Fault::Slow(Nanos(1))).on(OpKind::List).path("pins").times(u64::MAX);
    let lists = sim.fault(node, watch);
    let core = sim.core(node, 0);
    let of_start = options(Ownership::Ours, 1);
    let (store, _) = open_as(&mut sim, &core, of_start);
    let damaged = names.len();
    let older = segment(40, "kept.seg", 10);
    let ours: Store = store.clone();
    let done = sim.block_on(&core, async move {
        let wants = (1..).zip(&names).map(|(index, name)| segment(index, name, 5000).want);
        let wants: Vec<Want> = wants.chain([older.want.clone()]).collect();
        recovery::reconcile(&ours, wants).await.expect("sound")
    });
    assert_eq!(done.quarantined.len(), damaged + 1);
    assert_eq!(sim.hits(node, lists), 1);
    assert!(sim.host(node).disk.file(&kept.file()).is_some(), "what is proposed stays in its place");
    assert!(sim.host(node).disk.file(&format!("{ROOT}/1.seg")).is_none(), "what is not is set aside");
    let want = kept.want.clone();
    sim.block_on(&core, async move {
        assert_eq!(store.pins.sweep_drafts().await, 1, "those of the process before are known");
        store.registration.pin(&want).await.expect("the engine's file is there");
        assert!(store.is_held(id(50), want.root), "{}", path("kept.seg"));
    });
}

/// Regression test: the older version landed over the engine's file, but had no record. So it stayed there forever.
#[test]
fn a_version_without_a_record_gives_way_to_the_file_that_the_engine_registered() {
    let (mut sim, node, core, store) = replica(5);
    let (older, new) = (segment(1, "a.seg", 5000), segment(2, "a.seg", 6000));
    sim.host(node).disk.plant_file(&new.file(), &new.bytes);
    let full = Rule::new(Fault::Fail(Errno::NO_SPACE)).on(OpKind::Write).path("inventory").skip(1);
    sim.fault(node, full.times(2));
    let (ours, next) = (store.clone(), new.clone());
    sim.block_on(&core, async move {
        ours.registration.digest_file(&next.want.path).await.expect("it is sealed");
        let landing = ours.lander.begin(older.want.clone(), older.chunks.clone()).await.expect("new");
        fill(&landing, &older).await;
        landing.land().await.expect_err("there is no room for its record");
        ours.registration.pin(&next.want).await.expect("there is room");
    });
    assert_eq!(sim.host(node).disk.file(&new.file()).as_ref(), Some(&*new.bytes));
    let gone = sim.block_on(&core, async move { store.removal.remove(new.want.id).await });
    assert_eq!(gone, Ok(Gone::File));
    assert!(sim.host(node).disk.paths(ROOT).is_empty());
}

/// Hashes eight files at the same time. The first fsync of the pins is so slow that all other files request one
/// meanwhile. `next` is the fault of the later fsyncs.
///
/// Returns the number of later fsyncs, the number of files kept, and the number of pins.
fn digested_together(seed: u64, next: Fault) -> (u64, usize, usize) {
    let (mut sim, node, core, store) = origin(seed);
    let files: Vec<_> =
        (1..=8).map(|index| planted(&mut sim, node, index, &format!("{index}.seg")).want.path).collect();
    // The fsyncs of the files themselves have no other fault.
    let syncs = |fault: Fault| Rule::new(fault).on(OpKind::Sync);
    sim.fault(node, syncs(Fault::Slow(Nanos(1))).path("pins/draft-").times(u64::MAX));
    sim.fault(node, syncs(Fault::Slow(Nanos::from_secs(1))).path("pins"));
    let behind = sim.fault(node, syncs(next).path("pins").times(u64::MAX));
    let kept = sim.block_on(&core, async move {
        let digested = join_all(files.iter().map(|name| store.registration.digest_file(name))).await;
        digested.iter().filter(|digested| digested.is_ok()).count()
    });
    (sim.hits(node, behind), kept, pins(&sim, node))
}

/// Regression test: each file had its own fsync of this folder. That was two of the five disk flushes of a
/// registration.
#[test]
fn files_that_are_digested_at_the_same_time_share_the_fsync_of_the_pins() {
    assert_eq!(digested_together(6, Fault::Slow(Nanos(1))), (1, 8, 8));
}

#[test]
fn an_fsync_of_the_pins_that_fails_keeps_none_of_the_files_that_shared_it() {
    // The files that come first have an fsync of their own, which succeeds.
    let (failed, kept, pinned) = digested_together(7, Fault::Fail(Errno::IO));
    assert!(failed == 1 && kept == pinned && (1..8).contains(&kept), "{failed}, {kept}, {pinned}");
}

/// Regression test: Linux reports a lost write once, so the second flush succeeded, and the file counted as durable.
#[test]
fn a_file_whose_flush_has_failed_is_registered_only_if_the_disk_has_its_content() {
    // Returns whether the second attempt has succeeded, and whether the content is on the disk.
    let attempt = |seed: u64| {
        let (mut sim, node, core, store) = origin(seed);
        let made = segment(1, "a.seg", [100, 20_000][seed as usize % 2]);
        sim.host(node).disk.plant_unsynced_file(&made.file(), &made.bytes, false);
        sim.fault(node, Rule::new(Fault::Fail(Errno::IO)).on(OpKind::Sync).path("a.seg"));
        sim.fault(node, Rule::new(Fault::Fail(Errno::IO)).on(OpKind::Sync).path("pins/"));
        let name = made.want.path.clone();
        let is_taken = sim.block_on(&core, async move {
            assert!(matches!(store.registration.digest_file(&name).await, Err(DigestError::Disk(_))));
            let mut again = store.registration.digest_file(&name).await;
            if matches!(again, Err(DigestError::Disk(_))) {
                again = store.registration.digest_file(&name).await;
            }
            assert!(matches!(again, Ok(_) | Err(DigestError::LostWrite)), "{again:?}");
            again.is_ok()
        });
        sim.host(node).disk.evict();
        (is_taken, sim.host(node).disk.file(&made.file()).is_some_and(|found| found == *made.bytes))
    };
    let outcomes = BTreeSet::from_iter((1..=24).map(attempt));
    assert_eq!(outcomes, BTreeSet::from([(false, false), (true, true)]));
    broken::set(Some(Broken::FailedFlushForgotten));
    let is_found = (1..=24).map(attempt).any(|outcome| outcome == (true, false));
    broken::set(None);
    assert!(is_found);
}

/// The record of a pin is written a little later. That write once went to a file which the next store had opened.
#[test]
fn a_store_that_has_ended_writes_no_further_record() {
    let (mut sim, node, core, store) = origin(4);
    let made = planted(&mut sim, node, 1, "a.seg");
    sim.block_on(&core, async move { drop(register(&store, 1, &made.want.path).await) });
    let writes = sim.fault(node, Rule::new(Fault::Slow(Nanos(1))).on(OpKind::Write).times(1000));
    sim.block_on(&core, async { ringway::uring::sleep(Nanos::SECOND).await });
    assert_eq!(sim.hits(node, writes), 0);
}
