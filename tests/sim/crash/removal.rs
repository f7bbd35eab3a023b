//! Tests removals: a removed segment never returns, wherever the removal was interrupted, and files of other owners
//! stay.

use futures_util::future::join;
use ringway::limits::CHUNK_BYTES;
use ringway::segment::{Gone, Ownership, Store, StoreOptions, growing, recovery};
use ringway::uring::{Dir, Errno};
use ringway::{Nanos, NodeId};
use support::seeds::Seeds;

use crate::crash::held::bytes;
use crate::crash::rig::{PRIVATE, ROOT, fill, host, id, land, open_as, options, reopened, replica, segment};
use crate::simulator::{Crash, Fault, How, Loss, OpKind, Rng, Rule, Sim, SimOptions};

#[test]
fn a_removed_segment_is_gone_after_a_restart_and_may_be_removed_again() {
    let (mut sim, node, core, store) = replica(8);
    let (keeps, goes) = (segment(1, "a.seg", 10), segment(2, "x/b.seg", 2 * CHUNK_BYTES));
    let store = sim.block_on(&core, async move {
        land(&store, &keeps).await;
        land(&store, &goes).await;
        let reader = store.files.open_segment(id(2)).await.expect("held");
        assert_eq!(store.removal.remove(id(2)).await, Ok(Gone::File));
        assert_eq!(store.removal.remove(id(2)).await, Ok(Gone::Unknown));
        assert_eq!(bytes(&reader).await, *goes.bytes, "an open reader goes on");
        store
    });
    assert!(sim.host(node).disk.paths(&format!("{PRIVATE}/digests")).is_empty());
    let (_, store, recovery) = reopened(&mut sim, node, store);
    assert_eq!((recovery.held, recovery.suspects.len()), (1, 0));
    assert_eq!(store.inventory.held().map(|held| held.id).collect::<Vec<_>>(), [id(1)]);
}

/// Kills the process after the nth step of a removal. The segment has a record, or only an intent if its landing
/// failed. Returns `None` if the removal was complete before. Otherwise returns whether the store's records still match
/// the disk after a power cut.
fn cut_off_removal(nth: u64, is_recorded: bool) -> Option<bool> {
    let (mut sim, node, core, store) = replica(21);
    let goes = segment(1, "x/a.seg", 100);
    if !is_recorded {
        let full = Rule::new(Fault::Fail(Errno::NO_SPACE)).on(OpKind::Write).path("inventory").skip(1);
        sim.fault(node, full.times(2));
    }
    let (ours, wanted) = (store.clone(), goes.clone());
    sim.block_on(&core, async move {
        let landing = ours.lander.begin(wanted.want.clone(), wanted.chunks.clone()).await.expect("new");
        fill(&landing, &wanted).await;
        assert_eq!(landing.land().await.is_ok(), is_recorded);
    });
    assert_eq!(
        (store.inventory.held().count(), store.inventory.unfinished().len()),
        if is_recorded { (1, 0) } else { (0, 1) }
    );
    let kill = Fault::Crash(Crash { how: How::Kill, after: true });
    sim.fault(node, Rule::new(kill).on_durable_steps().skip(nth));
    let removed = sim.try_block_on(&core, async move { store.removal.remove(id(1)).await });
    drop(core);
    sim.clear_faults(node);
    if removed.is_some() {
        return None;
    }
    let mut held = Vec::new();
    for _ in 0..2 {
        sim.restart(node);
        let core = sim.core(node, 0);
        held = sim.block_on(&core, async move {
            let (store, _) = Store::open(options(Ownership::Ours, 1)).await.expect("the disk is sound");
            recovery::reconcile(&store, []).await.expect("the disk is sound");
            store.inventory.held().map(|held| held.id).collect()
        });
        drop(core);
        sim.power_cut_with(node, Loss::All);
    }
    let stands = sim.host(node).disk.file(&goes.file()).is_some();
    Some(stands == (held == [id(1)]))
}

/// Regression test (seeds 5 and 27 of the campaign): a process was killed after it had removed a file, and before it
/// had synced the folder. After a power cut the file existed again, without a record.
#[test]
fn a_removal_that_was_cut_off_anywhere_is_durable_before_its_record_goes() {
    for is_recorded in [true, false] {
        let cuts: Vec<bool> = (0..).map_while(|nth| cut_off_removal(nth, is_recorded)).collect();
        assert!(cuts.len() >= 4 && cuts.iter().all(|is_known| *is_known), "{is_recorded}: {cuts:?}");
    }
}

#[test]
fn a_file_that_was_changed_is_not_removed_but_set_aside() {
    let (mut sim, node, core, store) = replica(9);
    let segment = segment(1, "a.seg", 100);
    let (ours, file) = (store.clone(), segment.file());
    sim.block_on(&core, async move { land(&ours, &segment).await });
    sim.host(node).disk.overwrite(&file, b"somebody's work");
    let gone = sim.block_on(&core, async move { store.removal.remove(id(1)).await });
    assert_eq!(gone, Ok(Gone::File));
    assert_eq!(sim.host(node).disk.file(&file), None);
    let aside = sim.host(node).disk.paths(&format!("{PRIVATE}/quarantine"));
    let kept = aside.iter().any(|path| sim.host(node).disk.file(path).as_deref() == Some(b"somebody's work"));
    assert!(kept, "{aside:?}");
}

/// Regression test (seed 860061 of the campaign): a power cut had brought the staged name of a bucket's file back. The
/// rename to that name did nothing, so the deleted key stayed, and kept its folder from becoming a file.
#[test]
fn a_file_that_has_its_staged_name_too_loses_its_path() {
    let (mut sim, node, core, store) = replica(9);
    let key = segment(1, "bucket/key", 100);
    let staged = format!("{:016x}-{:08x}-{}", key.want.id.index.0, key.want.id.ordinal, key.want.root);
    let (ours, file) = (store.clone(), key.file());
    sim.block_on(&core, async move { land(&ours, &key).await });
    let inode_of = |path: &str| sim.host(node).disk.absolute(path.as_bytes()).expect("the store has made it");
    let inode = inode_of(&file);
    let name = (inode_of(&format!("{PRIVATE}/staging")), staged.as_bytes());
    sim.host(node).disk.link_inode(inode, name, &mut Rng::new(1)).expect("the name is free");
    let (core, store, _) = reopened(&mut sim, node, store);
    store.trash.bar(id(1));
    assert_eq!(sim.block_on(&core, async move { store.removal.take_name(id(1), id(2).index).await }), Ok(()));
    assert_eq!(sim.host(node).disk.file(&file), None);
}

/// Regression test: a pull numbers its files, and those from 10,000 on were unlinked unchecked, as kept versions are.
#[test]
fn a_changed_file_with_the_ordinal_of_a_kept_version_is_set_aside_too() {
    let (mut sim, node, core, store) = replica(9);
    let mut segment = segment(1, "a.seg", 100);
    segment.want.id.ordinal = 10_000;
    let (ours, file, pulled) = (store.clone(), segment.file(), segment.want.id);
    sim.block_on(&core, async move { land(&ours, &segment).await });
    sim.host(node).disk.overwrite(&file, b"somebody's work");
    assert_eq!(sim.block_on(&core, async move { store.removal.remove(pulled).await }), Ok(Gone::File));
    let aside = sim.host(node).disk.paths(&format!("{PRIVATE}/quarantine"));
    let kept = aside.iter().any(|path| sim.host(node).disk.file(path).as_deref() == Some(b"somebody's work"));
    assert!(kept, "{aside:?}");
}

/// Regression test: the folders of removed segments stayed, so a tree with a folder for each hour grew without end.
#[test]
fn folders_without_files_go_with_the_last_segment_and_a_landing_there_keeps_its_own() {
    for seed in Seeds::all_of(0..20) {
        let (mut sim, node, core, store) = replica(seed);
        let [old, other, new] = [
            segment(1, "2026/12/24/08/a", 10),
            segment(2, "2026/12/b", 10),
            segment(3, "2026/12/24/08/c", 10),
        ];
        let wanted = new.clone();
        let store = sim.block_on(&core, async move {
            land(&store, &old).await;
            land(&store, &other).await;
            let removal = async {
                assert_eq!(store.removal.remove(id(1)).await, Ok(Gone::File));
            };
            join(removal, land(&store, &new)).await;
            store
        });
        assert!(sim.host(node).disk.file(&wanted.file()).is_some(), "seed {seed}: {:?}", left(&sim, node));
        sim.block_on(&core, async move {
            assert_eq!(store.removal.remove(id(3)).await, Ok(Gone::File));
        });
        let expected = ["2026/", "2026/12/", "2026/12/b"].map(|path| format!("{ROOT}/{path}"));
        assert_eq!(left(&sim, node), expected, "seed {seed}");
    }
}

/// Returns what the segments' directory has, without the private folder.
fn left(sim: &Sim, node: NodeId) -> Vec<String> {
    sim.host(node).disk.paths(ROOT).into_iter().filter(|path| !path.contains("/.ringway")).collect()
}

/// Kills the process after the nth step of a removal, and removes the segment again after the start. Returns what is
/// left then, or `None` if the first removal was complete.
fn left_by_a_kill(nth: u64, is_object: bool) -> Option<Vec<String>> {
    let (mut sim, node, core, store) = replica(22);
    let goes = segment(1, "x/y/a.seg", 100);
    let (ours, want) = (store.clone(), goes.want.clone());
    sim.block_on(&core, async move { land(&ours, &goes).await });
    let kill = Fault::Crash(Crash { how: How::Kill, after: true });
    sim.fault(node, Rule::new(kill).on_durable_steps().skip(nth));
    let removed = sim.try_block_on(&core, async move { store.removal.remove(id(1)).await });
    drop(core);
    sim.clear_faults(node);
    if removed.is_some() {
        return None;
    }
    sim.restart(node);
    let core = sim.core(node, 0);
    sim.block_on(&core, async move {
        let options = StoreOptions { may_have_engine: is_object, ..options(Ownership::Ours, 1) };
        let (store, _) = Store::open(options).await.expect("the disk is sound");
        // A node that gives a shard up still has the object in its manifest.
        recovery::reconcile(&store, is_object.then_some(want)).await.expect("the disk is sound");
        if is_object {
            store.removal.disown_object(id(1), "x/y/a.seg");
        }
        store.remove_all().await.expect("the disk is sound");
    });
    Some(left(&sim, node))
}

/// Regression test (seed 31 of the campaign): a kill came after the removal of a file, and its folder stayed.
#[test]
fn a_removal_that_was_cut_off_anywhere_leaves_no_folder() {
    for is_object in [true, false] {
        let cuts: Vec<_> = (0..).map_while(|nth| left_by_a_kill(nth, is_object)).collect();
        assert!(cuts.len() >= 4 && cuts.iter().all(Vec::is_empty), "{is_object}: {cuts:?}");
    }
}

#[test]
fn a_landing_that_a_full_disk_has_ended_leaves_no_folder_after_the_deletion() {
    for (has_name, is_object) in [(false, true), (false, false), (true, true), (true, false)] {
        let (mut sim, node, core, store) = replica(23);
        let full = Rule::new(Fault::Fail(Errno::NO_SPACE));
        // The first write to the inventory is the intent, and the second one the record.
        let full = if has_name {
            full.on(OpKind::Write).path("inventory").skip(1)
        } else {
            full.on(OpKind::Rename).path("a.seg")
        };
        sim.fault(node, full.times(10));
        let (ours, goes) = (store.clone(), segment(1, "x/y/a.seg", 100));
        sim.block_on(&core, async move {
            let landing = ours.lander.begin(goes.want.clone(), goes.chunks.clone()).await.expect("new");
            fill(&landing, &goes).await;
            assert!(landing.land().await.is_err());
        });
        sim.clear_faults(node);
        assert!(left(&sim, node).contains(&format!("{ROOT}/x/y/")));
        if is_object {
            store.removal.disown_object(id(1), "x/y/a.seg");
        }
        sim.block_on(&core, async move { store.removal.remove(id(1)).await }).expect("the disk has room");
        assert_eq!(left(&sim, node), [""; 0], "{has_name}, {is_object}");
    }
}

#[test]
fn a_folder_stays_that_an_engine_may_have_emptied() {
    for may_have_engine in [true, false] {
        let (mut sim, node) = host(24, SimOptions::default());
        let core = sim.core(node, 0);
        let options = StoreOptions { may_have_engine, ..options(Ownership::Ours, 1) };
        let (store, _) = open_as(&mut sim, &core, options);
        sim.block_on(&core, async move {
            land(&store, &segment(1, "x/a.seg", 100)).await;
            let folder = Dir::open_root(&format!("{ROOT}/x")).await.expect("it has landed");
            folder.remove("a.seg").await.expect("it has landed");
            assert_eq!(store.removal.remove(id(1)).await, Ok(Gone::Record));
        });
        assert_eq!(left(&sim, node), Vec::from_iter(may_have_engine.then(|| format!("{ROOT}/x/"))));
    }
}

#[test]
fn a_changed_object_stays_at_its_path_when_its_shard_is_given_up() {
    let (mut sim, node, core, store) = replica(25);
    let object = segment(1, "x/a.seg", 100);
    let (ours, file) = (store.clone(), object.file());
    sim.block_on(&core, async move { land(&ours, &object).await });
    sim.host(node).disk.overwrite(&file, b"somebody's work");
    let (core, store, recovery) = reopened(&mut sim, node, store);
    assert_eq!(recovery.suspects, [id(1)]);
    store.removal.disown_object(id(1), "x/a.seg");
    assert_eq!(sim.block_on(&core, async move { store.remove_all().await }), Ok(()));
    assert_eq!(sim.host(node).disk.file(&file).as_deref(), Some(&b"somebody's work"[..]));
}

/// The removal took the empty folder between its opening and the creation of the file.
#[test]
fn a_growing_file_opens_while_the_last_segment_of_its_folder_goes() {
    let (mut sim, node, core, store) = replica(26);
    let (ours, growing) = (store.clone(), segment(2, "x/log", 0));
    sim.block_on(&core, async move { land(&ours, &segment(1, "x/a.seg", 10)).await });
    sim.fault(node, Rule::new(Fault::Slow(Nanos::from_secs(1))).on(OpKind::Open).path("log"));
    let path = growing.want.path.clone();
    let ended = sim.block_on(&core, async move {
        let (opened, removed) =
            join(growing::open_growing(&store, &path, true), store.removal.remove(id(1))).await;
        (opened.map(drop), removed)
    });
    assert_eq!(ended, (Ok(()), Ok(Gone::File)));
    assert_eq!(sim.host(node).disk.file(&growing.file()), Some(Vec::new()));
}
