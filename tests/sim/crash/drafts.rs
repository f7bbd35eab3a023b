//! Drafts of streamed puts in one store: crashes and errors at each step, rot, and the cost of a landing.

use std::cell::Cell;
use std::rc::Rc;

use ringway::broken::Broken;
use ringway::limits::CHUNK_BYTES;
use ringway::segment::{Attributes, DiskError, Draft, Ownership, Store, recovery, reuse};
use ringway::uring::Errno;
use ringway::{LogIndex, Nanos};
use support::seeds::Seeds;

use crate::crash::rig::{PRIVATE, Segment, land, of_bytes, open, reopened, replica, segment, store_on};
use crate::nodes::broken::with;
use crate::simulator::{Crash, Fault, How, Loss, OpKind, Rule, SimOptions};

async fn write(store: &Store, segment: &Segment, expected_bytes: Option<u64>) -> Result<Draft, DiskError> {
    let draft = store.drafts.create_draft(expected_bytes).await?;
    for index in 0..segment.chunks.chunk_count() {
        draft.write(u64::from(index) * CHUNK_BYTES as u64, segment.chunk(index)).await?;
    }
    Ok(draft)
}

/// Returns whether the store has confirmed a draft of the segment.
async fn stream(store: &Store, segment: &Segment) -> bool {
    let Ok(draft) = write(store, segment, Some(segment.want.len)).await else { return false };
    let is_finished = draft.finish(segment.chunks.clone()).await.is_ok();
    assert_eq!(draft.confirm(LogIndex(1)), is_finished);
    is_finished
}

async fn lands_from_draft(store: &Store, segment: &Segment) -> bool {
    match reuse::stage_from_content(store, &segment.want).await {
        Ok(Some(landing)) => landing.land().await.is_ok(),
        Ok(None) | Err(_) => false,
    }
}

fn counted(kind: OpKind) -> Rule {
    Rule::new(Fault::Slow(Nanos(0))).on(kind).path("/drafts/").times(u64::MAX)
}

/// Lets a fault hit one step of a put. The next process lands what it finds, and loses the power. Returns whether all
/// promises were kept, or `None` if the put has fewer steps.
fn outlasts(seed: u64, fault: Fault, step: u64) -> Option<bool> {
    let (mut sim, node, core, store) = replica(seed * 1000 + step);
    let put = segment(2, "a/put", if seed.is_multiple_of(4) { CHUNK_BYTES + 5 } else { 70_001 });
    if !seed.is_multiple_of(3) {
        let store = store.clone();
        sim.block_on(&core, async move { land(&store, &segment(1, "a/put", 9)).await });
    }
    let rule = sim.fault(node, Rule::new(fault).on_durable_steps().skip(step));
    let is_confirmed = Rc::new(Cell::new(false));
    let told = Rc::clone(&is_confirmed);
    let ours = put.clone();
    let _may_crash = sim.try_block_on(&core, async move {
        told.set(stream(&store, &ours).await);
        if told.get() && lands_from_draft(&store, &ours).await {
            drop(store.remove_kept().await);
            // The next put makes the removal durable.
            stream(&store, &segment(3, "next", 9)).await;
        }
    });
    if sim.hits(node, rule) == 0 {
        return None;
    }
    if sim.is_up(node) {
        sim.kill(node);
    }
    sim.restart(node);
    let core = sim.core(node, 0);
    let (store, recovery) = open(&mut sim, &core, 2);
    assert!(recovery.strangers.is_empty(), "{recovery:?}");
    let ours = put.clone();
    let has_landed = sim.block_on(&core, async move {
        recovery::reconcile(&store, vec![ours.want.clone()]).await.expect("the disk is sound");
        store.is_held(ours.want.id, ours.want.root) || lands_from_draft(&store, &ours).await
    });
    sim.power_cut_with(node, Loss::All);
    let is_there = sim.host(node).disk.file(&put.file()).as_ref() == Some(&*put.bytes);
    Some(if has_landed { is_there } else { !is_confirmed.get() })
}

fn first_loss(seed: u64, fault: Fault) -> Option<usize> {
    assert!(outlasts(seed, fault, 12).is_some(), "a put has more steps");
    (0..).map_while(|step| outlasts(seed, fault, step)).position(|is_kept| !is_kept)
}

const POWER_CUT: Fault = Fault::Crash(Crash { how: How::PowerCut, after: true });
const KILL: Fault = Fault::Crash(Crash { how: How::Kill, after: true });
const ERROR: Fault = Fault::Fail(Errno::IO);

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_confirmed_draft_lands_after_a_power_cut_a_kill_or_an_error_at_each_step() {
    for seed in &Seeds::two_of(1..=16) {
        for fault in [POWER_CUT, Fault::Crash(Crash { how: How::PowerCut, after: false }), KILL, ERROR] {
            assert_eq!(first_loss(seed, fault), None, "seed {seed}: {fault:?}");
        }
    }
}

#[test]
fn each_missing_flush_of_a_draft_loses_a_put() {
    for (broken, fault) in [
        (Broken::DraftUnflushed, POWER_CUT),
        (Broken::DraftNameUnflushed, POWER_CUT),
        (Broken::DraftFlushErrorIgnored, ERROR),
        (Broken::FoundDraftUnflushed, KILL),
    ] {
        let found = with(broken, || (1..=16).find_map(|seed| Some((seed, first_loss(seed, fault)?))));
        let (seed, step) = found.unwrap_or_else(|| panic!("{broken:?} is not found"));
        assert_eq!(outlasts(seed, fault, step as u64), Some(true), "{broken:?}");
    }
}

#[test]
fn a_draft_of_any_length_lands_with_one_flush_and_no_read_and_keeps_its_holes() {
    let (mut sim, node, core, store) = replica(1);
    assert!(!sim.host(node).disk.paths(PRIVATE).iter().any(|path| path.contains("drafts")));
    let rules = [OpKind::Read, OpKind::Sync].map(|kind| sim.fault(node, counted(kind)));
    let puts = [
        segment(1, "one", 1),
        segment(2, "long", CHUNK_BYTES + 5),
        of_bytes(3, "zeros", vec![0; CHUNK_BYTES + 5]),
    ];
    for put in puts {
        let writes = sim.fault(node, counted(OpKind::Write));
        let store = store.clone();
        let ours = put.clone();
        sim.block_on(&core, async move {
            let draft = write(&store, &ours, None).await.expect("the disk is sound");
            assert!(!draft.confirm(LogIndex(1)) && !lands_from_draft(&store, &ours).await);
            draft.finish(ours.chunks.clone()).await.expect("the disk is sound");
            assert!(lands_from_draft(&store, &ours).await);
        });
        assert!(sim.host(node).disk.file(&put.file()).as_ref() == Some(&*put.bytes));
        assert_eq!(sim.hits(node, writes) == 0, put.want.path.as_str() == "zeros");
        sim.host(node).rules[writes].end();
    }
    assert_eq!(rules.map(|rule| sim.hits(node, rule)), [0, 3]);
}

#[test]
fn a_failed_write_or_flush_destroys_a_draft_and_its_file_is_not_flushed_again() {
    let (mut sim, node, core, store) = replica(2);
    sim.fault(node, Rule::new(ERROR).on(OpKind::Write).path("/drafts/"));
    sim.fault(node, Rule::new(ERROR).on(OpKind::Sync).path("/drafts/").times(2));
    let put = segment(1, "put", 70_000);
    sim.block_on(&core, async move {
        let unwritten = store.drafts.create_draft(Some(put.want.len)).await.expect("it is created");
        unwritten.write(0, put.chunk(0)).await.expect_err("the write fails");
        let private = store.private_files.create_private(&put.bytes).await.expect("it is created");
        let (adopted, _) = store.drafts.adopt_draft(&private).await.expect("it is linked");
        for draft in [unwritten, adopted, write(&store, &put, None).await.expect("it is written")] {
            for _ in 0..2 {
                assert!(draft.finish(put.chunks.clone()).await.is_err() && !draft.confirm(LogIndex(1)));
            }
        }
        assert_eq!(store.drafts.draft_count(), 0);
        store.drafts.adopt_draft(&private).await.expect_err("its flush has failed");
        drop(write(&store, &put, None).await.expect("it is written"));
    });
    sim.run_for(Nanos::from_millis(50));
    assert_eq!(sim.host(node).disk.paths(&format!("{PRIVATE}/drafts")), [""; 0]);
}

#[test]
fn the_next_process_hashes_each_draft_of_a_wanted_length_once_and_lands_no_rotten_one() {
    let (mut sim, node, core, store) = replica(3);
    let puts = [segment(1, "rotten", 20_000), segment(2, "unflushable", 20_000), segment(3, "sound", 20_000)];
    let ours = puts.clone();
    let store = sim.block_on(&core, async move {
        for put in ours.iter().chain([&segment(4, "unwanted", 20_001)]) {
            assert!(stream(&store, put).await);
        }
        store
    });
    let name = |number: u64| format!("{PRIVATE}/drafts/{number:016x}");
    assert!(sim.host(node).disk.rot(&name(0), 77, 1));
    let (core, store, _) = reopened(&mut sim, node, store);
    let failing = sim.fault(node, Rule::new(ERROR).on(OpKind::Sync).path(&name(1)).times(9));
    // Each hash begins with a flush.
    let others = sim.fault(node, counted(OpKind::Sync));
    sim.block_on(&core, async move {
        for (at, lands) in [(0, false), (0, false), (2, true), (1, true)] {
            assert_eq!(lands_from_draft(&store, &puts[at]).await, lands, "{}", puts[at].want.path);
        }
    });
    assert_eq!([failing, others].map(|rule| sim.hits(node, rule)), [1, 2]);
}

#[test]
fn objects_share_the_file_of_a_draft_only_if_neither_has_attributes() {
    let (mut sim, _, core, store) = replica(4);
    store.permissions.find_attributes_by(|id| {
        [1, 5].contains(&id.index.0).then_some(Attributes { mode: 0o755, modified: 7 })
    });
    sim.block_on(&core, async move {
        let puts = [1, 2, 3, 4, 5]
            .map(|index| of_bytes(index, &index.to_string(), vec![1 + u8::from(index > 2); 20_000]));
        assert!(stream(&store, &puts[0]).await && stream(&store, &puts[2]).await);
        let mut landings = Vec::new();
        for put in &puts {
            landings.extend(reuse::stage_from_content(&store, &put.want).await.expect("the disk is sound"));
        }
        assert!(store.lander.land_all(landings).await.iter().all(Result::is_ok));
        let files = puts.map(|put| store.record(put.want.id).expect("it is held").identity);
        assert_eq!(files.map(|file| file.modified.0 == 7), [true, false, false, false, true]);
        assert_eq!(
            files.map(|file| files.iter().filter(|other| other.inode == file.inode).count()),
            [1, 1, 2, 2, 1]
        );
    });
}

/// Regression test: each slow client kept a descriptor on every holder, until the logs could open no file.
#[test]
fn many_unfinished_drafts_take_few_descriptors_and_become_durable() {
    let (mut sim, node, core, store) =
        store_on(5, SimOptions { spare_descriptors: 8, ..SimOptions::default() }, Ownership::Ours);
    let before = sim.host(node).descriptors.len();
    let drafts = sim.block_on(&core, async move {
        let mut drafts = Vec::new();
        for index in 0..60 {
            let put = segment(index, "put", 5000);
            // Only the drafts of unknown length use direct I/O.
            drafts.push((
                write(&store, &put, (index % 2 == 0).then_some(5000)).await.expect("it is written"),
                put,
            ));
        }
        drafts
    });
    sim.run_for(Nanos::from_millis(10));
    assert_eq!(
        sim.host(node).descriptors.len() - before,
        1 + 16 + 4,
        "the folder, the minimum, and spare ones"
    );
    sim.block_on(&core, async move {
        for (draft, put) in drafts {
            draft.finish(put.chunks).await.expect("the disk is sound");
        }
    });
    sim.power_cut_with(node, Loss::All);
    for index in 0..60 {
        let found = sim.host(node).disk.file(&format!("{PRIVATE}/drafts/{index:016x}"));
        assert!(found.as_ref() == Some(&*segment(index, "put", 5000).bytes), "draft {index}");
    }
}
