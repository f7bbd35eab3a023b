//! Tests an origin with many pins, which opens before it has listed them.

use ringway::segment::{Gone, Ownership, Store, StoreOptions};
use ringway::uring::{Core, Errno};
use ringway::{Nanos, NodeId};

use super::engine_files::{origin, pins, planted, register};
use super::held::bytes;
use crate::crash::rig::{PRIVATE, Segment, id, open_as, options, segment};
use crate::simulator::{Fault, OpKind, Rule, Sim};

/// Segments with a record and a pin. They are more than the store looks at before it opens.
const RECORDED: u64 = 8;

/// Origin whose process was killed. The engine has deleted all of its files, so that only `pins/` has them.
struct Killed {
    sim: Sim,
    node: NodeId,
    recorded: Vec<Segment>,
    /// Segment with a pin and no record.
    unrecorded: Segment,
    /// Segment whose file was digested, and has no pin yet.
    drafted: Segment,
}

fn killed() -> Killed {
    let (mut sim, node, core, store) = origin(1);
    let mut plant = |index| planted(&mut sim, node, index, &format!("{index}.seg"));
    let recorded: Vec<Segment> = (1..=RECORDED).map(&mut plant).collect();
    let (unrecorded, drafted) = (plant(20), plant(21));
    let (first, second, third) = (recorded.clone(), unrecorded.clone(), drafted.clone());
    sim.block_on(&core, async move {
        for made in first {
            register(&store, made.want.id.index.0, &made.want.path).await;
        }
        store.pins.write_records().await;
        store.registration.digest_file(&third.want.path).await.expect("it is sealed");
        register(&store, 20, &second.want.path).await;
    });
    drop(core);
    sim.kill(node);
    for made in recorded.iter().chain([&unrecorded, &drafted]) {
        sim.host(node).disk.remove(&made.file());
    }
    sim.restart(node);
    Killed { sim, node, recorded, unrecorded, drafted }
}

/// Opens the store. Also returns a rule that strikes so many listings of `pins/`.
fn open(sim: &mut Sim, node: NodeId, fault: Fault, times: u64) -> (Core, Store, usize) {
    let lists = sim.fault(node, Rule::new(fault).on(OpKind::List).path("pins").times(times));
    let core = sim.core(node, 0);
    let (store, _) = open_as(sim, &core, StoreOptions { looks_first: 3, ..options(Ownership::Engine, 1) });
    (core, store, lists)
}

#[test]
fn reads_and_new_pins_do_not_wait_for_the_list() {
    let Killed { mut sim, node, recorded, unrecorded, .. } = killed();
    let (core, store, lists) = open(&mut sim, node, Fault::Hang, u64::MAX);
    let new = planted(&mut sim, node, 30, "new.seg");
    sim.block_on(&core, async move {
        assert!(!store.is_held(id(20), unrecorded.want.root), "the kill came before its record");
        store.registration.pin(&unrecorded.want).await.expect("its pin is found by its name");
        register(&store, 30, &new.want.path).await;
        for made in recorded.iter().chain([&unrecorded, &new]) {
            let reader = store.files.open_segment(made.want.id).await.expect("held");
            assert_eq!(bytes(&reader).await, *made.bytes);
        }
        assert!(!store.pins.knows_pins());
    });
    assert_eq!(sim.hits(node, lists), 0);
}

#[test]
fn a_draft_of_the_earlier_process_is_found() {
    let Killed { mut sim, node, drafted, .. } = killed();
    let (core, store, lists) = open(&mut sim, node, Fault::Slow(Nanos::SECOND), u64::MAX);
    sim.block_on(&core, async move {
        store.registration.pin(&drafted.want).await.expect("the draft has the only copy");
        let reader = store.files.open_segment(id(21)).await.expect("held");
        assert_eq!(bytes(&reader).await, *drafted.bytes);
        assert_eq!(store.inventory.kept(), [id(20)]);
    });
    assert_eq!(sim.hits(node, lists), 1);
}

#[test]
fn removals_share_one_listing_and_leave_no_pin() {
    let Killed { mut sim, node, recorded, .. } = killed();
    let (core, store, lists) = open(&mut sim, node, Fault::Slow(Nanos::SECOND), u64::MAX);
    sim.block_on(&core, async move {
        let ids = recorded.iter().map(|made| made.want.id).chain([id(20)]);
        for removed in futures_util::future::join_all(ids.map(|id| store.removal.remove(id))).await {
            removed.expect("the disk is sound");
        }
        assert_eq!((store.pins.sweep_drafts().await, store.inventory.kept()), (1, Vec::new()));
    });
    assert_eq!((sim.hits(node, lists), pins(&sim, node)), (1, 0));
}

#[test]
fn a_version_that_was_replaced_before_the_listing_is_kept_and_can_be_removed() {
    let Killed { mut sim, node, recorded, .. } = killed();
    let (core, store, _) = open(&mut sim, node, Fault::Slow(Nanos::SECOND), u64::MAX);
    let (newer, older) = (segment(30, "1.seg", 700), recorded[0].want.clone());
    sim.host(node).disk.plant_file(&newer.file(), &newer.bytes);
    let before = pins(&sim, node);
    sim.block_on(&core, async move {
        register(&store, 30, &newer.want.path).await;
        assert!(!store.pins.knows_pins());
        store.pins.list_pins().await.expect("the disk is sound");
        assert!(store.pins.place_of_kept(older.id, older.root).is_some());
        store.removal.remove(older.id).await.expect("the disk is sound");
    });
    assert_eq!(pins(&sim, node), before, "one pin has come, and one has gone");
}

#[test]
fn a_listing_that_fails_is_repeated() {
    let Killed { mut sim, node, .. } = killed();
    let (core, store, _) = open(&mut sim, node, Fault::Fail(Errno::IO), 1);
    let before = pins(&sim, node);
    sim.block_on(&core, async move {
        assert_eq!(store.removal.remove(id(20)).await.map_err(|error| error.errno), Err(Errno::IO));
        store.removal.remove(id(20)).await.expect("the disk is sound again");
        assert_eq!(store.removal.remove(id(1)).await, Ok(Gone::Record));
    });
    assert_eq!(pins(&sim, node), before - 2);
}

#[test]
fn a_store_whose_sample_is_lost_lists_its_pins_before_it_opens() {
    let Killed { mut sim, node, recorded, .. } = killed();
    sim.host(node).disk.remove(&format!("{PRIVATE}/pins/{}", recorded[0].version()));
    let (_core, store, lists) = open(&mut sim, node, Fault::Slow(Nanos(1)), u64::MAX);
    assert_eq!((store.pins.knows_pins(), sim.hits(node, lists)), (true, 1));
    assert_eq!(store.inventory.held().count() as u64, RECORDED - 1);
}
