//! Tests the ownership of a file under a final name that two segments share. If the engine has registered a file, or
//! the file has landed without its record, it belongs to its segment. The store then neither removes it for the other
//! segment nor moves it to quarantine.

use ringway::Nanos;
use ringway::limits::CHUNK_BYTES;
use ringway::segment::{Edge, Gone, LandError, Ownership, Step, Want, recovery};
use ringway::uring::Errno;

use super::held::bytes;
use super::stray::land_to;
use crate::crash::rig::{PRIVATE, ROOT, fill, id, land, open, open_as, options, replica, segment, store_on};
use crate::simulator::{Chance, Fault, Loss, OpKind, Rule, SimOptions};

/// Regression test: a node stopped between the commit of its engine's update and the record of the pin. The store then
/// took the file for its own, did not pin it, and lost it when the engine deleted the name.
#[test]
fn a_file_registered_over_a_landed_one_still_belongs_to_the_engine_after_a_restart() {
    for len in [4000, CHUNK_BYTES + 1] {
        let (mut sim, node, core, store) = replica(1);
        let (ours, new) = (segment(1, "a.seg", 5000), segment(2, "a.seg", len));
        let landing = store.clone();
        sim.block_on(&core, async move { land(&landing, &ours).await });
        sim.host(node).disk.plant_file(&new.file(), &new.bytes);
        let name = new.want.path.clone();
        sim.block_on(&core, async move {
            drop(store.registration.digest_file(&name).await.expect("it is sealed"))
        });
        drop(core);
        sim.kill(node);
        sim.restart(node);
        let core = sim.core(node, 0);
        let (store, _) = open(&mut sim, &core, 1);
        let (again, want) = (store.clone(), new.want.clone());
        sim.block_on(&core, async move {
            recovery::reconcile(&again, [want.clone()]).await.expect("sound");
            assert!(again.is_held(want.id, want.root));
            again.pins.sweep_drafts().await;
        });
        sim.host(node).disk.remove(&new.file());
        sim.block_on(&core, async move {
            let reader = store.files.open_segment(id(2)).await.expect("its pin is there");
            assert_eq!(bytes(&reader).await, *new.bytes);
        });
    }
}

/// Regression test: a late version of the store's own replaced the engine's file under its name. When it was removed,
/// the engine's file was lost, too.
#[test]
fn a_file_that_took_its_name_back_from_a_late_version_survives_deletion_by_the_engine() {
    let (mut sim, node, core, store) = replica(2);
    let (late, new) = (segment(1, "a.seg", 5000), segment(2, "a.seg", 6000));
    sim.host(node).disk.plant_file(&new.file(), &new.bytes);
    let (ours, next) = (store.clone(), new.clone());
    sim.block_on(&core, async move {
        ours.registration.digest_file(&next.want.path).await.expect("it is sealed");
        land(&ours, &late).await;
        ours.registration.pin(&next.want).await.expect("the draft is there");
    });
    assert_eq!(sim.host(node).disk.file(&new.file()).as_ref(), Some(&*new.bytes));
    sim.host(node).disk.remove(&new.file());
    drop((core, store));
    sim.kill(node);
    sim.restart(node);
    let core = sim.core(node, 0);
    let (store, _) = open(&mut sim, &core, 1);
    sim.block_on(&core, async move {
        recovery::reconcile(&store, [new.want.clone()]).await.expect("sound");
        assert_eq!(store.registration.pin(&new.want).await, Ok(()), "there is no other copy");
        let reader = store.files.open_segment(id(2)).await.expect("held");
        assert_eq!(bytes(&reader).await, *new.bytes);
        drop(reader);
        store.removal.remove(id(2)).await.expect("sound");
    });
    assert!(sim.host(node).disk.paths(&format!("{PRIVATE}/pins")).is_empty(), "nothing is left of it");
}

/// A full disk has refused the record of the new version. Then the old version is removed as surplus.
#[test]
fn a_removal_keeps_a_newer_version_that_landed_without_a_record() {
    for is_restarted in [false, true] {
        let mut world = SimOptions::default();
        world.disk.short = Chance::NEVER; // the rule counts writes
        let (mut sim, node, core, store) = store_on(3, world, Ownership::Ours);
        let (old, new) = (segment(1, "x/a.seg", 900), segment(2, "x/a.seg", 800));
        let (ours, before) = (store.clone(), old.clone());
        sim.block_on(&core, async move { land(&ours, &before).await });
        let full = Rule::new(Fault::Fail(Errno::NO_SPACE)).on(OpKind::Write).path("inventory");
        sim.fault(node, full.skip(1).times(if is_restarted { u64::MAX } else { 2 }));
        let (ours, wanted) = (store.clone(), new.clone());
        sim.block_on(&core, async move {
            let landing = ours.lander.begin(wanted.want.clone(), wanted.chunks.clone()).await.expect("new");
            fill(&landing, &wanted).await;
            landing.land().await.expect_err("there is no room for its record");
            if !is_restarted {
                assert_eq!(ours.removal.remove(id(1)).await, Ok(Gone::Record));
                assert_eq!(ours.lander.end_landing(&wanted.want).await, Ok(true));
            }
        });
        if is_restarted {
            // The log has not been replayed up to the new version yet.
            drop((core, store));
            sim.kill(node);
            sim.restart(node);
            let core = sim.core(node, 0);
            let (store, _) = open(&mut sim, &core, 1);
            sim.block_on(&core, async move {
                drop(recovery::reconcile(&store, [old.want.clone()]).await.expect("sound"))
            });
        }
        assert_eq!(sim.host(node).disk.file(&new.file()).as_ref(), Some(&*new.bytes), "{is_restarted}");
        assert!(sim.host(node).disk.paths(&format!("{PRIVATE}/quarantine")).is_empty(), "{is_restarted}");
    }
}

/// Regression test: the file was moved to quarantine, and no file existed under the name of a held segment.
#[test]
fn a_removal_keeps_a_file_that_the_engine_is_registering_under_its_name() {
    // The file appears before the removal checks the name, or between the check and the rename.
    for delay in [None, Some(500)] {
        let (mut sim, node, core, store) = replica(4);
        let (old, new) = (segment(1, "a.seg", 900), segment(2, "a.seg", 800));
        let (ours, before) = (store.clone(), old.clone());
        sim.block_on(&core, async move { land(&ours, &before).await });
        let (ours, next) = (store.clone(), new.clone());
        match delay {
            None => drop(sim.host(node).disk.plant_file(&new.file(), &new.bytes)),
            Some(delay) => {
                let staged = format!("{ROOT}/b.seg");
                sim.host(node).disk.plant_file(&staged, &new.bytes);
                sim.fault(node, Rule::new(Fault::Slow(Nanos::from_secs(1))).on(OpKind::Rename).path("gone-"));
                sim.later(Nanos::from_millis(delay), move |sim| {
                    let mut host = sim.host(node);
                    let root = host.disk.absolute(ROOT.as_bytes()).expect("there");
                    let mut rng = crate::simulator::Rng::new(1);
                    host.disk.rename((root, b"b.seg"), (root, b"a.seg"), &mut rng).expect("there");
                });
            }
        }
        let gone = sim.block_on(&core, async move {
            let mut name = next.want.path.clone();
            if delay.is_some() {
                name = crate::crash::rig::path("b.seg");
            }
            ours.registration.digest_file(&name).await.expect("it is sealed");
            ours.removal.remove(id(1)).await
        });
        assert!(gone.is_ok(), "{delay:?}: {gone:?}");
        assert_eq!(sim.host(node).disk.file(&new.file()).as_ref(), Some(&*new.bytes), "{delay:?}");
        assert!(sim.host(node).disk.paths(&format!("{PRIVATE}/quarantine")).is_empty(), "{delay:?}");
        sim.block_on(&core, async move {
            store.registration.pin(&new.want).await.expect("it is there");
            assert!(store.is_held(id(2), new.want.root));
        });
    }
}

/// The file was missing when its origin requested it from other nodes. It returned before their answer.
#[test]
fn a_fetch_does_not_replace_a_file_that_was_pinned_meanwhile() {
    let (mut sim, node, core, store) = replica(5);
    let made = segment(1, "a.seg", CHUNK_BYTES + 100);
    let (ours, wanted) = (store.clone(), made.clone());
    let landing = sim.block_on(&core, async move {
        let landing = ours.lander.begin(wanted.want.clone(), wanted.chunks.clone()).await.expect("new");
        fill(&landing, &wanted).await;
        landing.checkpoint().await.expect("sound");
        landing
    });
    let theirs = sim.host(node).disk.plant_file(&made.file(), &made.bytes);
    let (ours, want) = (store.clone(), made.want.clone());
    let landed = sim.block_on(&core, async move {
        ours.registration.pin(&want).await.expect("it is back");
        landing.land().await
    });
    assert_eq!(landed, Err(LandError::Held));
    assert_eq!(sim.host(node).disk.absolute(made.file().as_bytes()), Ok(theirs), "it is the engine's");
    assert!(sim.host(node).disk.paths(&format!("{PRIVATE}/staging")).is_empty());
    let gone = sim.block_on(&core, async move { store.removal.remove(id(1)).await });
    assert_eq!(gone, Ok(Gone::Record));
}

/// Regression test: an emptied folder is removed. A new folder of the same name was taken for the old one, which had
/// been durable.
#[test]
fn a_folder_that_was_removed_and_is_made_again_is_made_durable_again() {
    let (mut sim, node, core, store) = replica(6);
    let (first, second) = (segment(1, "x/y/a.seg", 900), segment(2, "x/y/b.seg", 800));
    let (ours, landed) = (store.clone(), first.clone());
    sim.block_on(&core, async move {
        land(&ours, &landed).await;
        ours.removal.remove(id(1)).await.expect("sound");
    });
    let landed = second.clone();
    sim.block_on(&core, async move { land(&store, &landed).await });
    drop(core);
    sim.power_cut_with(node, Loss::All);
    sim.restart(node);
    let core = sim.core(node, 0);
    let (store, recovery) = open(&mut sim, &core, 2);
    assert_eq!((recovery.held, sim.host(node).disk.file(&second.file())), (1, Some(second.bytes.to_vec())));
    drop(store);
}

/// The segment's folder was replaced by a file whose landing failed.
#[test]
fn a_removal_whose_folder_has_gone_is_durable_before_its_record_goes() {
    let (mut sim, node, core, store) = replica(7);
    let (first, over) = (segment(1, "x/a.seg", 900), segment(2, "x", 800));
    let (ours, landed) = (store.clone(), first.clone());
    sim.block_on(&core, async move { land(&ours, &landed).await });
    sim.fault(node, Rule::new(Fault::Fail(Errno::IO)).on(OpKind::Sync).path("segments/x"));
    let ours = store.clone();
    let refused = sim.block_on(&core, async move { ours.removal.remove(id(1)).await });
    assert!(refused.is_err(), "{refused:?}");
    land_to(&mut sim, &core, &store, &over, (Step::DirSynced, Edge::Before));
    let gone = sim.block_on(&core, async move { store.removal.remove(id(1)).await });
    assert_eq!(gone, Ok(Gone::Record));
    drop(core);
    sim.power_cut_with(node, Loss::All);
    assert_eq!(sim.host(node).disk.file(&first.file()), None);
}

/// Another process has replaced the file by a copy. The copy counts only when it is as durable as a landed file.
#[test]
fn a_copy_that_was_put_in_a_files_place_is_made_durable_before_it_counts() {
    let (mut sim, node, core, store) = replica(8);
    let made = segment(1, "x/a.seg", 900);
    let (ours, landed) = (store.clone(), made.clone());
    sim.block_on(&core, async move { land(&ours, &landed).await });
    drop((core, store));
    sim.kill(node);
    sim.host(node).disk.plant_file(&made.file(), &made.bytes);
    sim.restart(node);
    let synced = Rule::new(Fault::Slow(Nanos(1))).on(OpKind::Sync).path("segments/x").times(u64::MAX);
    let synced = sim.fault(node, synced);
    let core = sim.core(node, 0);
    let (store, recovery) = open(&mut sim, &core, 1);
    assert_eq!(recovery.suspects, [id(1)]);
    sim.block_on(&core, async move {
        // The log has not been replayed up to the segment's entry yet.
        recovery::reconcile(&store, []).await.expect("sound");
        assert!(store.is_held(id(1), made.want.root));
    });
    assert_eq!(sim.hits(node, synced), 2, "its data and its folder");
}

/// The segment is not wanted any more. So a start has to succeed although the folder cannot be synced.
#[test]
fn a_lost_record_that_cannot_be_dropped_yet_stays() {
    let (mut sim, node, core, store) = replica(9);
    let made = segment(1, "x/a.seg", 900);
    let (ours, landed) = (store.clone(), made.clone());
    sim.block_on(&core, async move { land(&ours, &landed).await });
    sim.host(node).disk.remove(&made.file());
    drop((core, store));
    sim.kill(node);
    for refusals in [1, 0] {
        sim.restart(node);
        let refused = Rule::new(Fault::Fail(Errno::IO)).on(OpKind::Sync).path("segments/x");
        sim.fault(node, refused.times(refusals));
        let core = sim.core(node, 0);
        let (store, recovery) = open(&mut sim, &core, 1);
        assert_eq!(recovery.suspects, [id(1)]);
        let done = sim.block_on(&core, async move { recovery::reconcile(&store, []).await.expect("sound") });
        assert_eq!(done.discarded.len() as u64, 1 - refusals);
        drop(core);
        sim.kill(node);
    }
}

#[test]
fn a_permanently_unreadable_draft_is_skipped() {
    for errno in [libc::EIO, libc::EUCLEAN, libc::EBADMSG, libc::EACCES].map(Errno) {
        let (mut sim, node, core, store) = replica(10);
        let made = segment(1, "a.seg", 900);
        sim.host(node).disk.plant_file(&made.file(), &made.bytes);
        let name = made.want.path.clone();
        sim.block_on(&core, async move {
            drop(store.registration.digest_file(&name).await.expect("it is sealed"))
        });
        drop(core);
        sim.kill(node);
        sim.host(node).disk.remove(&made.file());
        sim.restart(node);
        sim.fault(node, Rule::new(Fault::Fail(errno)).on(OpKind::Open).path("draft-").times(u64::MAX));
        let core = sim.core(node, 0);
        let (store, _) = open_as(&mut sim, &core, options(Ownership::Ours, 1));
        let want = Want { ..made.want.clone() };
        let refused = sim.block_on(&core, async move { store.registration.pin(&want).await });
        assert!(refused.as_ref().is_err_and(ringway::segment::PinError::is_gone), "{errno:?}: {refused:?}");
    }
}
