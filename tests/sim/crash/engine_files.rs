//! Tests an engine's files on their origin: the store hashes and pins them, reads them after the engine has deleted
//! them, and never changes them.

use ringway::digest::FlatHasher;
use ringway::limits::CHUNK_BYTES;
use ringway::segment::{
    DigestError, Gone, LandError, Ownership, PinError, ReadError, RelativePath, Store, Want, recovery,
};
use ringway::uring::{Core, Dir, Errno, OpenOptions, Turn};
use ringway::{Nanos, NodeId};
use support::seeds::Seeds;

use super::held::bytes;
use crate::crash::rig::{
    PRIVATE, ROOT, Segment, fill, host, id, open_as, options, path, reopened, segment, store_on,
};
use crate::simulator::{Fault, Loss, OpKind, Rule, Sim, SimOptions};

pub fn origin(seed: u64) -> (Sim, NodeId, Core, Store) {
    store_on(seed, SimOptions::default(), Ownership::Engine)
}

pub fn pins(sim: &Sim, node: NodeId) -> usize {
    sim.host(node).disk.paths(&format!("{PRIVATE}/pins")).len()
}

/// Creates a file on its origin.
pub fn planted(sim: &mut Sim, node: NodeId, index: u64, name: &str) -> Segment {
    let made = segment(index, name, 5000);
    sim.host(node).disk.plant_file(&made.file(), &made.bytes);
    made
}

/// Hashes a file `times` times and then deletes it, as an engine does.
fn digested(sim: &mut Sim, node: NodeId, core: &Core, store: &Store, times: usize) -> Segment {
    let made = planted(sim, node, 1, "a.seg");
    let (ours, name) = (store.clone(), made.want.path.clone());
    sim.block_on(core, async move {
        for _ in 0..times {
            ours.registration.digest_file(&name).await.expect("it is sealed");
        }
    });
    sim.host(node).disk.remove(&made.file());
    made
}

/// Returns an origin whose disk does not support hard links to the segments.
fn origin_without_links(seed: u64) -> (Sim, NodeId, Core, Store) {
    let (mut sim, node) = host(seed, SimOptions::default());
    sim.host(node).disk.remove(ROOT);
    sim.host(node).disk.plant_mount(ROOT, 1 << 30);
    let core = sim.core(node, 0);
    let (store, _) = open_as(&mut sim, &core, options(Ownership::Engine, 1));
    (sim, node, core, store)
}

/// Hashes a file and pins it as the segment with this index.
pub async fn register(store: &Store, index: u64, name: &RelativePath) -> Want {
    let digested = store.registration.digest_file(name).await.expect("it is sealed");
    let want = Want { id: id(index), path: name.clone(), len: digested.len, root: digested.root };
    store.registration.pin(&want).await.expect("it has not changed");
    want
}

#[test]
fn a_file_is_digested_in_one_pass_and_kept_until_it_is_dropped() {
    let (mut sim, node, core, store) = origin(1);
    let made = segment(1, "wal/1.seg", 2 * CHUNK_BYTES + 17);
    sim.host(node).disk.plant_dir(&format!("{ROOT}/wal"));
    sim.host(node).disk.plant_file(&made.file(), &made.bytes);
    let (ours, theirs) = (store.clone(), made.clone());
    sim.block_on(&core, async move {
        let digested = ours.registration.digest_with(&theirs.want.path, true).await.expect("it is sealed");
        let mut flat = FlatHasher::new();
        flat.update(&theirs.bytes);
        assert_eq!((digested.root, digested.len), (theirs.want.root, theirs.want.len));
        assert_eq!(digested.flat, Some(flat.finish()));
        assert_eq!(digested.chunks, theirs.chunks);
        ours.registration.pin(&theirs.want).await.expect("it has not changed");
        ours.registration.pin(&theirs.want).await.expect("asking again is no error");
        ours.pins.write_records().await;
    });
    assert_eq!(pins(&sim, node), 1);
    // The engine deletes files that it no longer needs, for example after a compaction.
    sim.host(node).disk.remove(&made.file());
    let (core, store, recovery) = reopened(&mut sim, node, store);
    assert_eq!((recovery.held, recovery.suspects.len()), (1, 0), "the pin keeps it, over a restart too");
    sim.block_on(&core, async move {
        let reader = store.files.open_segment(id(1)).await.expect("the pin is read");
        assert_eq!(bytes(&reader).await, *made.bytes);
        assert_eq!(store.removal.remove(id(1)).await, Ok(Gone::Record));
        assert_eq!(store.files.open_segment(id(1)).await.err(), Some(ReadError::NotHeld));
    });
    assert_eq!(pins(&sim, node), 0);
}

/// When the power fails, the file may have been proposed already, and committed by other nodes.
#[test]
fn a_digested_file_survives_a_power_cut_although_the_engine_dropped_it_unflushed() {
    // A file system sometimes makes a name durable on its own.
    for seed in Seeds::all_of(1..=4) {
        let (mut sim, node, core, store) = origin(seed);
        let made = segment(1, "1.seg", CHUNK_BYTES + 17);
        let theirs = made.clone();
        sim.block_on(&core, async move {
            let root = Dir::open_root(ROOT).await.expect("it is there");
            let options = OpenOptions { write: true, create: true, ..OpenOptions::default() };
            let file = root.open("1.seg", options).await.expect("a name is free");
            for index in 0..theirs.chunks.chunk_count() {
                let chunk = theirs.chunk(index);
                let (span, at) = (0..chunk.filled().len(), u64::from(index) * CHUNK_BYTES as u64);
                file.write_at(chunk, span, at).await.0.expect("room");
            }
            store.registration.digest_file(&theirs.want.path).await.expect("it is sealed");
            root.unlink("1.seg").await.expect("it is there");
        });
        sim.power_cut_with(node, Loss::All);
        sim.restart(node);
        let core = sim.core(node, 0);
        let (store, _) = open_as(&mut sim, &core, options(Ownership::Engine, 2));
        sim.block_on(&core, async move {
            store.registration.pin(&made.want).await.expect("it was kept");
            let reader = store.files.open_segment(id(1)).await.expect("held");
            assert_eq!(bytes(&reader).await, *made.bytes, "seed {seed}");
        });
    }
}

#[test]
fn the_engines_names_are_never_renamed_or_unlinked() {
    let (mut sim, node, core, store) = origin(2);
    let made = planted(&mut sim, node, 1, "a.seg");
    let file = made.file();
    sim.block_on(&core, async move {
        let want = register(&store, 1, &made.want.path).await;
        let why = ringway::segment::Why::Content { expected: want.root, found: want.root };
        assert_eq!(store.removal.quarantine(id(1), why).await, Ok(Gone::Record));
        let want = register(&store, 2, &made.want.path).await;
        assert_eq!(store.removal.remove(want.id).await, Ok(Gone::Record));
        // If another node's file landed here, it would replace the engine's file.
        let theirs = segment(9, "a.seg", 10);
        let landing =
            store.lander.begin(theirs.want.clone(), theirs.chunks.clone()).await.expect("staging is ours");
        fill(&landing, &theirs).await;
        let refused = landing.land().await;
        assert!(
            matches!(&refused, Err(LandError::Disk(error)) if error.errno == Errno::EXISTS),
            "{refused:?}"
        );
        // The store drops its claim to the file, because it is not that segment, and leaves the file in place.
        let done = recovery::reconcile(&store, [theirs.want.clone()]).await.expect("sound");
        assert_eq!(done.quarantined, [id(9)]);
    });
    assert_eq!(sim.host(node).disk.file(&file).map(|bytes| bytes.len()), Some(5000));
}

#[test]
fn an_origin_that_lost_a_file_gets_it_back_under_its_free_name() {
    let (mut sim, node, core, store) = origin(3);
    let lost = segment(1, "x/a.seg", CHUNK_BYTES + 1);
    let expect = lost.clone();
    let store = sim.block_on(&core, async move {
        let done = recovery::reconcile(&store, [lost.want.clone()]).await.expect("sound");
        assert_eq!(done.refetched, [id(1)], "what is wanted is missing, whoever made it");
        let landing = store.lander.begin(lost.want.clone(), lost.chunks.clone()).await.expect("missing");
        fill(&landing, &lost).await;
        landing.land().await.expect("the name is free");
        assert!(store.is_held(id(1), lost.want.root));
        store
    });
    assert_eq!(sim.host(node).disk.file(&expect.file()).as_ref(), Some(&*expect.bytes));
    assert!(sim.host(node).disk.paths(&format!("{PRIVATE}/staging")).is_empty());
    let (_, _, recovery) = reopened(&mut sim, node, store);
    assert_eq!(recovery.held, 1);
}

#[test]
fn a_file_that_changes_while_it_is_digested_is_refused() {
    let (mut sim, node, core, store) = origin(4);
    let made = segment(1, "a.seg", 3 * CHUNK_BYTES);
    sim.host(node).disk.plant_file(&made.file(), &made.bytes);
    let file = made.file();
    sim.later(Nanos::from_millis(1), move |sim| {
        let mut bytes = made.bytes.to_vec();
        bytes[0] ^= 1;
        sim.host(node).disk.overwrite(&file, &bytes);
    });
    let refused =
        sim.block_on(&core, async move { store.registration.digest_file(&path("a.seg")).await.map(drop) });
    assert!(matches!(refused, Err(DigestError::Changed { .. })), "{refused:?}");
    assert_eq!(pins(&sim, node), 0, "no draft is left behind");
}

#[test]
fn a_file_that_changes_in_place_after_it_was_registered_is_not_served() {
    let (mut sim, node, core, store) = origin(5);
    let made = segment(1, "a.seg", 4000);
    sim.host(node).disk.plant_file(&made.file(), &made.bytes);
    let ours = store.clone();
    let want = sim.block_on(&core, async move { register(&ours, 1, &path("a.seg")).await });
    sim.host(node).disk.overwrite(&made.file(), &[7; 4000]);
    let ours = store.clone();
    sim.block_on(&core, async move {
        let refused = ours.files.open_segment(id(1)).await.err();
        assert!(matches!(refused, Some(ReadError::Changed { .. })), "{refused:?}");
        assert!(!ours.is_held(id(1), want.root), "it does not count any more");
        let refused = ours.registration.pin(&want).await;
        assert!(matches!(refused, Err(PinError::OtherContent { .. })), "{refused:?}");
    });
}

#[test]
fn a_file_that_the_engine_replaces_between_digest_and_pin_stays_what_was_digested() {
    let (mut sim, node, core, store) = origin(6);
    let made = segment(1, "a.seg", 4000);
    sim.host(node).disk.plant_file(&made.file(), &made.bytes);
    let ours = store.clone();
    let digested = sim
        .block_on(&core, async move { ours.registration.digest_file(&path("a.seg")).await.expect("sealed") });
    let want = Want { id: id(1), path: path("a.seg"), len: digested.len, root: digested.root };
    sim.host(node).disk.remove(&made.file());
    sim.host(node).disk.plant_file(&made.file(), b"another file of that name");
    // The node restarts between the proposal and its commit. Only the draft still has the content.
    let (core, store, _) = reopened(&mut sim, node, store);
    sim.block_on(&core, async move {
        store.registration.pin(&want).await.expect("the draft is found by its content");
        let reader = store.files.open_segment(id(1)).await.expect("held");
        assert_eq!(bytes(&reader).await, *made.bytes);
        store.pins.sweep_drafts().await;
        assert!(store.files.open_segment(id(1)).await.is_ok(), "a pin is no draft");
    });
    assert_eq!(pins(&sim, node), 1);
}

#[test]
fn where_no_link_can_be_made_the_file_is_held_open_and_that_is_reported() {
    let (mut sim, node, core, store) = origin_without_links(7);
    let made = planted(&mut sim, node, 1, "a.seg");
    let (ours, file) = (store.clone(), made.file());
    sim.block_on(&core, async move { drop(register(&ours, 1, &path("a.seg")).await) });
    assert!(!store.disk.paths().links);
    sim.host(node).disk.remove(&file);
    sim.block_on(&core, async move {
        let reader = store.files.open_segment(id(1)).await.expect("held open");
        assert_eq!(bytes(&reader).await, *made.bytes);
    });
}

#[test]
fn links_fifos_and_missing_files_are_not_digested() {
    let (mut sim, node, core, store) = origin(8);
    sim.host(node).disk.plant_file("/data/secret", b"of another");
    sim.host(node).disk.plant_symlink(&format!("{ROOT}/link"), "/data/secret");
    sim.host(node).disk.plant_symlink(&format!("{ROOT}/dir"), "/data");
    sim.host(node).disk.plant_fifo(&format!("{ROOT}/fifo"));
    sim.block_on(&core, async move {
        for name in ["link", "fifo"] {
            assert_eq!(
                store.registration.digest_file(&path(name)).await.map(drop),
                Err(DigestError::NotRegular),
                "{name}"
            );
        }
        for (name, errno) in [("dir/secret", Errno::LOOP), ("nothing", Errno::NOT_FOUND)] {
            let refused = store.registration.digest_file(&path(name)).await.map(drop);
            assert!(
                matches!(&refused, Err(DigestError::Disk(error)) if error.errno == errno),
                "{name}: {refused:?}"
            );
        }
    });
    assert_eq!(pins(&sim, node), 0);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_registered_file_survives_a_power_cut_at_any_operation_of_its_registration() {
    for nth in 0.. {
        let (mut sim, node, core, store) = origin(100 + nth);
        let made = segment(1, "a.seg", 2 * CHUNK_BYTES);
        sim.host(node).disk.plant_file(&made.file(), &made.bytes);
        let crash = crate::simulator::Crash { how: crate::simulator::How::PowerCut, after: nth % 2 == 0 };
        sim.fault(node, Rule::new(Fault::Crash(crash)).on_durable_steps().skip(nth));
        let pinned = sim.try_block_on(&core, async move { register(&store, 1, &path("a.seg")).await });
        if pinned.is_some() {
            assert!(nth > 5, "only {nth} operations");
            return;
        }
        drop(core);
        sim.clear_faults(node);
        sim.restart(node);
        let core = sim.core(node, 0);
        let (store, _) = open_as(&mut sim, &core, options(Ownership::Engine, 2));
        let want = made.want.clone();
        sim.block_on(&core, async move {
            recovery::reconcile(&store, [want.clone()]).await.expect("sound");
            store.registration.pin(&want).await.expect("the file is there");
            store.pins.sweep_drafts().await;
            assert!(store.files.open_segment(id(1)).await.is_ok());
        });
        assert_eq!(pins(&sim, node), 1, "one pin, no draft, after a cut at {nth}");
        assert!(sim.host(node).disk.file(&made.file()).is_some());
    }
}

#[test]
fn a_digest_that_the_disk_refuses_is_an_error_and_leaves_no_draft() {
    let (mut sim, node, core, store) = origin(9);
    let made = segment(1, "a.seg", 2 * CHUNK_BYTES);
    sim.host(node).disk.plant_file(&made.file(), &made.bytes);
    sim.fault(node, Rule::new(Fault::Fail(Errno::IO)).on(OpKind::Read).skip(1));
    let refused =
        sim.block_on(&core, async move { store.registration.digest_file(&path("a.seg")).await.map(drop) });
    assert!(matches!(&refused, Err(DigestError::Disk(error)) if error.errno == Errno::IO), "{refused:?}");
    assert_eq!(pins(&sim, node), 0);
}

/// An engine that keeps one file under two names (a checkpoint of hard links) registers both.
///
/// Regression test: the two names shared one draft, and the first pin took it from the second. By then the engine might
/// have deleted the registered files.
#[test]
fn a_file_that_is_registered_under_two_of_its_names_is_kept_for_both() {
    let (mut sim, node, core, store) = origin(10);
    let made = segment(1, "a.seg", 2 * CHUNK_BYTES + 5);
    sim.host(node).disk.plant_file(&made.file(), &made.bytes);
    {
        let disk = &mut sim.host(node).disk;
        let root = disk.absolute(ROOT.as_bytes()).expect("planted");
        disk.link((root, b"a.seg"), (root, b"b.seg"), &mut crate::simulator::Rng::new(1)).expect("free");
    }
    let names = [path("a.seg"), path("b.seg")];
    let (ours, both) = (store.clone(), names.clone());
    sim.block_on(&core, async move {
        for name in &both {
            ours.registration.digest_file(name).await.expect("it is sealed");
        }
    });
    for name in ["a.seg", "b.seg"] {
        sim.host(node).disk.remove(&format!("{ROOT}/{name}"));
    }
    sim.block_on(&core, async move {
        for (index, name) in (1..).zip(&names) {
            let want = Want { id: id(index), path: name.clone(), len: made.want.len, root: made.want.root };
            store.registration.pin(&want).await.expect("it was digested, and is kept since");
            let reader = store.files.open_segment(id(index)).await.expect("held");
            assert_eq!(bytes(&reader).await, *made.bytes);
        }
    });
    assert_eq!(pins(&sim, node), 2);
}

/// Regression test: if one of two callers gave up, it removed the draft that the other one needed.
#[test]
fn two_registrations_of_one_file_keep_it_independently() {
    let (mut sim, node, core, store) = origin(11);
    let made = digested(&mut sim, node, &core, &store, 2);
    let want = made.want.clone();
    sim.block_on(&core, async move {
        store.pins.drop_draft(&want.path, want.root).await;
        store.registration.pin(&want).await.expect("the other one's is there");
        store.pins.drop_draft(&want.path, want.root).await;
        assert!(store.files.open_segment(id(1)).await.is_ok(), "a pin is no draft");
    });
    assert_eq!(pins(&sim, node), 1);
}

/// Regression test: after a restart, a segment took the draft of another path with equal content. It counted as held,
/// and never got its name.
#[test]
fn a_draft_of_an_earlier_process_serves_only_its_own_path() {
    let (mut sim, node, core, store) = origin(12);
    let made = digested(&mut sim, node, &core, &store, 1);
    let (core, store, _) = reopened(&mut sim, node, store);
    let other = Want { id: id(2), path: path("other"), ..made.want.clone() };
    sim.block_on(&core, async move {
        assert!(store.registration.pin(&other).await.expect_err("it has to be fetched").is_gone());
        store.registration.pin(&made.want).await.expect("its draft is there");
    });
}

/// Regression test: a draft that could not be opened counted as missing. So the node tried to fetch the segment from
/// nodes that waited for it here, and unclaimed drafts were removed.
#[test]
fn a_draft_that_cannot_be_opened_just_now_is_not_gone() {
    let (mut sim, node, core, store) = origin(12);
    let made = digested(&mut sim, node, &core, &store, 1);
    let (core, store, _) = reopened(&mut sim, node, store);
    let too_many_files = Fault::Fail(Errno(libc::EMFILE));
    sim.fault(node, Rule::new(too_many_files).on(OpKind::Open).path("draft-"));
    sim.block_on(&core, async move {
        let refused = store.registration.pin(&made.want).await.expect_err("it cannot be opened");
        assert!(!refused.is_gone(), "{refused}");
        store.registration.pin(&made.want).await.expect("now it can");
        assert!(store.files.open_segment(id(1)).await.is_ok());
    });
}

/// Regression test: a single failed read at a start removed the pin, and with it the only copy of a file that the
/// engine had deleted.
#[test]
fn a_pin_that_cannot_be_read_at_a_start_does_not_count_and_is_kept() {
    let (mut sim, node, core, store) = origin(13);
    let made = planted(&mut sim, node, 1, "a.seg");
    let (ours, name) = (store.clone(), made.want.path.clone());
    sim.block_on(&core, async move { drop(register(&ours, 1, &name).await) });
    sim.host(node).disk.remove(&made.file());
    sim.run_for(Nanos::from_secs(1));
    // The new mtime differs from the recorded one, so the store hashes the file.
    sim.host(node).disk.overwrite(&format!("{PRIVATE}/pins/{}", made.version()), &made.bytes);
    let (core, store, recovery) = reopened(&mut sim, node, store);
    assert_eq!(recovery.suspects, [id(1)]);
    sim.fault(node, Rule::new(Fault::Fail(Errno::IO)).on(OpKind::Read).path("pins/"));
    sim.block_on(&core, async move {
        recovery::reconcile(&store, [made.want.clone()]).await.expect("the rest of the disk is sound");
        assert!(!store.is_held(id(1), made.want.root), "nobody has seen that it is sound");
        store.registration.pin(&made.want).await.expect("now it can be read");
        let reader = store.files.open_segment(id(1)).await.expect("held");
        assert_eq!(bytes(&reader).await, *made.bytes);
    });
    assert_eq!(pins(&sim, node), 1);
}

/// Regression test: each attempt with an unknown outcome left one more draft, with an open file.
#[test]
fn however_often_a_registration_is_tried_one_draft_waits_for_it_and_none_outlasts_its_pin() {
    let (mut sim, node, core, store) = origin(14);
    let made = planted(&mut sim, node, 1, "a.seg");
    let (ours, want) = (store.clone(), made.want.clone());
    sim.block_on(&core, async move {
        for _ in 0..5 {
            ours.registration.digest_file(&want.path).await.expect("it is sealed");
            ours.pins.park_draft(&want.path, want.root).await;
        }
    });
    assert_eq!(pins(&sim, node), 1);
    sim.host(node).disk.remove(&made.file());
    let (ours, want) = (store.clone(), made.want.clone());
    sim.block_on(&core, async move { ours.registration.pin(&want).await.expect("it was kept") });
    assert_eq!(
        sim.host(node).disk.paths(&format!("{PRIVATE}/pins")),
        [format!("{PRIVATE}/pins/{}", made.version())]
    );
    // A draft that is parked while its pin is being made is removed with the other drafts.
    let other = planted(&mut sim, node, 2, "b.seg");
    let want = other.want.clone();
    sim.block_on(&core, async move {
        for _ in 0..2 {
            store.registration.digest_file(&want.path).await.expect("it is sealed");
        }
        store.pins.park_draft(&want.path, want.root).await;
        store.registration.pin(&want).await.expect("sound");
        store.pins.drop_draft(&want.path, want.root).await;
    });
    assert_eq!(pins(&sim, node), 2);
}

/// Regression test: the first failed attempt closed the file, which was its only copy.
#[test]
fn a_file_that_nothing_but_its_open_handle_keeps_outlasts_a_pin_that_fails() {
    let (mut sim, node, core, store) = origin_without_links(7);
    let made = segment(1, "large.seg", 2 * CHUNK_BYTES);
    sim.host(node).disk.plant_file(&made.file(), &made.bytes);
    let (ours, name) = (store.clone(), made.want.path.clone());
    sim.block_on(
        &core,
        async move { drop(ours.registration.digest_file(&name).await.expect("it is sealed")) },
    );
    assert!(!store.disk.paths().links);
    sim.fault(node, Rule::new(Fault::Fail(Errno::NO_SPACE)).on(OpKind::Write).path("digests"));
    sim.block_on(&core, async move {
        store.registration.pin(&made.want).await.expect_err("there is no room for its chunk list");
        store.registration.pin(&made.want).await.expect("now there is");
        let reader = store.files.open_segment(id(1)).await.expect("held");
        assert_eq!(bytes(&reader).await, *made.bytes);
    });
}

/// A full disk refuses the record, and the next one that is written brings it along.
#[test]
fn a_pinned_file_without_space_for_its_record_is_held_and_recorded_with_the_next() {
    let (mut sim, node, core, store) = origin(8);
    let names = [1, 2].map(|index| planted(&mut sim, node, index, &format!("{index}.seg")).want.path);
    sim.fault(node, Rule::new(Fault::Fail(Errno::NO_SPACE)).on(OpKind::Write).path("inventory"));
    let ours = store.clone();
    sim.block_on(&core, async move {
        for (index, name) in (1..).zip(&names) {
            let want = register(&ours, index, name).await;
            ours.pins.write_records().await;
            assert!(ours.is_held(want.id, want.root));
        }
    });
    let (_, _, recovery) = reopened(&mut sim, node, store);
    assert_eq!((recovery.held, recovery.suspects.len()), (2, 0));
}

/// Regression test: the store looked every 20 ms for records to write, and there were none any more.
#[test]
fn a_store_whose_pinned_segment_is_gone_at_once_becomes_idle() {
    let (mut sim, node, core, store) = origin(9);
    let name = planted(&mut sim, node, 1, "a.seg").want.path;
    sim.block_on(&core, async move {
        register(&store, 1, &name).await;
        assert_eq!(store.removal.remove(id(1)).await, Ok(Gone::Record));
    });
    sim.run_for(Nanos::from_secs(1));
    assert_eq!(core.turn(), Turn::Park(None));
}

/// Regression test: other nodes had the content, but this node waited for its unreadable draft forever.
#[test]
fn a_draft_whose_sectors_are_gone_does_not_prevent_fetching_the_segment() {
    let (mut sim, node, core, store) = origin(15);
    let made = digested(&mut sim, node, &core, &store, 1);
    let (core, store, _) = reopened(&mut sim, node, store);
    sim.fault(node, Rule::new(Fault::Fail(Errno::IO)).on(OpKind::Read).path("draft-").times(u64::MAX));
    sim.block_on(&core, async move {
        let refused = store.registration.pin(&made.want).await.expect_err("it cannot be read");
        assert!(refused.is_gone(), "{refused}");
    });
}

/// A segment whose file was gone took the draft of another path. That path may have had no other content.
#[test]
fn a_segment_does_not_take_the_draft_of_another_path_with_equal_content() {
    let (mut sim, node, core, store) = origin(12);
    let made = digested(&mut sim, node, &core, &store, 1);
    let other = Want { id: id(2), path: path("other.seg"), ..made.want.clone() };
    sim.block_on(&core, async move {
        assert!(store.registration.pin(&other).await.is_err_and(|error| error.is_gone()));
        store.registration.pin(&made.want).await.expect("its draft is there");
    });
}
