//! Tests the trash: wherever a removal is interrupted, each file is in the store or in the trash, with its path.

use std::collections::BTreeMap;

use ringway::ShardId;
use ringway::segment::{
    Ownership, Store, StoreOptions, Trash, TrashCause, TrashIndex, TrashNote, TrashRules, TrashState,
};
use ringway::uring::{Core, Dir, Errno};

use crate::crash::rig::{PRIVATE, ROOT, Segment, any_step_fails, host, land, options, segment};
use crate::simulator::{Crash, Fault, How, Loss, OpKind, Rule, Sim, SimOptions};

const SHARD: ShardId = ShardId(0);

async fn open() -> (Store, Trash) {
    let trash = Trash::new(TrashIndex::new(TrashRules::default()));
    trash.load(SHARD, "/data").await;
    let locked = Store::lock(StoreOptions { keeps_replaced: true, ..options(Ownership::Ours, 1) }).await;
    let opened = locked.expect("the disk is sound").with_trash(Some(&trash), SHARD).open().await;
    (opened.expect("the disk is sound").0, trash)
}

/// Returns the segments that go, and the one that replaces the first of them.
fn segments() -> (Vec<Segment>, Segment) {
    (vec![segment(1, "a", 100), segment(2, "x/b", 70_000), segment(3, "x/c", 0)], segment(4, "a", 200))
}

/// Returns a store whose first segment was replaced, and has a pin only.
fn filled(sim: &mut Sim, core: &Core) -> (Store, Trash) {
    sim.block_on(core, async {
        let ((store, trash), (going, newer)) = (open().await, segments());
        for segment in going.iter().chain([&newer]) {
            land(&store, segment).await;
        }
        // The pin's name is durable, as it is some time after a landing.
        let pins = Dir::open_root(&format!("{PRIVATE}/pins")).await;
        pins.expect("there").sync().await.expect("the disk is sound");
        (store, trash)
    })
}

/// Notes the removals as a shard does when it applies them.
fn expect(store: &Store, going: &[Segment]) {
    for segment in going.iter().filter(|segment| store.staging.has_file_of(segment.version())) {
        let note = TrashNote::unnamed(
            segment.version(),
            TrashCause::Deleted,
            Core::current().wall(),
            segment.want.len,
        );
        let labels = [("of".to_owned(), segment.want.path.to_string())].into();
        store.trash.expect_in_trash(TrashNote { path: segment.want.path.as_str().into(), labels, ..note });
    }
}

async fn remove(store: Store, going: Vec<Segment>) {
    expect(&store, &going);
    for segment in going {
        while store.removal.remove(segment.want.id).await.is_err() {}
    }
}

/// Returns the content of the kept files, by the paths in their labels.
fn kept(trash: &Trash, content: &dyn Fn(&str) -> Option<Vec<u8>>) -> BTreeMap<String, Option<Vec<u8>>> {
    let mut found = BTreeMap::new();
    trash.index().look_after(SHARD, None, &mut |note, state| {
        if state == TrashState::Kept {
            assert_eq!(note.labels[..], [("of".to_owned(), note.path.to_string())]);
            found.insert(note.path.to_string(), content(&format!("{PRIVATE}/trash/{}", note.version)));
        }
        true
    });
    found
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_crash_at_any_step_of_a_removal_loses_neither_a_file_nor_its_note() {
    let all: BTreeMap<_, _> =
        segments().0.iter().map(|one| (one.want.path.to_string(), Some(one.bytes.to_vec()))).collect();
    for nth in 0.. {
        let mut was_cut = false;
        for (seed, loss) in [(1, None), (2, Some(Loss::All)), (3, Some(Loss::Drawn)), (4, Some(Loss::Drawn))]
        {
            let (mut sim, node) = host(seed + 10 * nth, SimOptions::default());
            let core = sim.core(node, 0);
            let (store, _) = filled(&mut sim, &core);
            let kill = Fault::Crash(Crash { how: How::Kill, after: true });
            sim.fault(node, Rule::new(kill).on_durable_steps().skip(nth));
            was_cut = sim.try_block_on(&core, remove(store, segments().0)).is_none();
            drop(core);
            sim.clear_faults(node);
            match loss {
                Some(loss) => sim.power_cut_with(node, loss),
                None => sim.kill(node),
            }
            sim.restart(node);
            let core = sim.core(node, 0);
            let trash = sim.block_on(&core, async {
                let (store, trash) = open().await;
                remove(store, segments().0).await;
                trash
            });
            let disk = &sim.host(node).disk;
            assert_eq!(kept(&trash, &|path| disk.file(path)), all, "step {nth}, seed {seed}");
        }
        if !was_cut {
            return assert!(nth > 12, "{nth} steps");
        }
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_disk_that_refuses_any_step_ends_no_removal_and_every_file_that_is_not_kept_is_a_problem() {
    for (nth, errno) in (0..60).flat_map(|nth| [(nth, Errno::IO), (nth, Errno::NO_SPACE)]) {
        let (mut sim, node) = host(nth, SimOptions::default());
        let core = sim.core(node, 0);
        let (store, trash) = filled(&mut sim, &core);
        sim.fault(node, any_step_fails(errno).skip(nth).times(1));
        let index = trash.index().clone();
        let problems = sim.block_on(&core, async move {
            remove(store.clone(), segments().0).await;
            assert_eq!((store.inventory.held().count(), store.inventory.kept().len()), (1, 0));
            index.problems(Core::current().wall())
        });
        let disk = &sim.host(node).disk;
        let kept = kept(&trash, &|path| disk.file(path));
        assert!(kept.values().all(Option::is_some), "step {nth}, {errno}");
        assert_eq!(kept.len() == 3, problems.is_empty(), "step {nth}, {errno}: {problems:?}");
    }
}

/// Regression test: a removal without a descriptor for the trash's folder or its notes dropped the file.
#[test]
fn a_shortage_at_any_opening_of_a_removal_loses_no_file() {
    for nth in 0..16 {
        let (mut sim, node) = host(nth, SimOptions::default());
        let core = sim.core(node, 0);
        let (store, trash) = filled(&mut sim, &core);
        let short = Rule::new(Fault::Fail(Errno::TOO_MANY_FILES)).on(OpKind::Open).on(OpKind::OpenRoot);
        sim.fault(node, short.skip(nth).times(3));
        sim.block_on(&core, remove(store, segments().0));
        let disk = &sim.host(node).disk;
        assert_eq!(kept(&trash, &|path| disk.file(path)).values().flatten().count(), 3, "step {nth}");
    }
}

/// Regression test: notes that a start could not open counted as damaged, and their files lost their paths.
#[test]
fn a_trash_that_a_shortage_keeps_from_being_read_is_read_whole_later() {
    for nth in 0..4 {
        let (mut sim, node) = host(nth, SimOptions::default());
        let core = sim.core(node, 0);
        let (store, _) = filled(&mut sim, &core);
        sim.block_on(&core, remove(store, segments().0));
        let short = Rule::new(Fault::Fail(Errno::TOO_MANY_FILES)).on(OpKind::Open).on(OpKind::OpenRoot);
        sim.fault(node, short.skip(nth));
        let trash = sim.block_on(&core, async {
            let trash = Trash::new(TrashIndex::new(TrashRules::default()));
            trash.load(SHARD, "/data").await;
            trash.load_late(SHARD, "/data", false).await.expect("the shortage has passed");
            trash
        });
        let disk = &sim.host(node).disk;
        assert_eq!(kept(&trash, &|path| disk.file(path)).len(), 3, "step {nth}");
    }
}

#[test]
fn removals_that_the_manifest_has_made_together_share_one_flush() {
    let (mut sim, node) = host(5, SimOptions::default());
    let core = sim.core(node, 0);
    let (store, trash) = filled(&mut sim, &core);
    let many: Vec<Segment> = (10..60).map(|index| segment(index, &format!("y/{index}"), 10)).collect();
    // The first write of the notes has one flush of the file and one of its folder. Any further one fails.
    sim.fault(node, Rule::new(Fault::Fail(Errno::IO)).on(OpKind::Sync).path("trash").skip(2));
    sim.block_on(&core, async move {
        for segment in &many {
            land(&store, segment).await;
        }
        remove(store, many).await;
    });
    assert_eq!(trash.index().status().files, 50);
}

/// Regression test: the notes were appended to the segment. e2fsck leaves such names on ext4 without a journal.
#[test]
fn a_segment_that_also_has_the_name_of_the_notes_keeps_its_content() {
    let (mut sim, node) = host(6, SimOptions::default());
    let core = sim.core(node, 0);
    let (store, _) = filled(&mut sim, &core);
    let (going, staying) = segments();
    let trash = sim.block_on(&core, async move {
        drop(store);
        let (data, private) = (Dir::open_root(ROOT).await, Dir::open_root(PRIVATE).await);
        let folder = private.expect("there").make_dir("trash").await.expect("the disk is sound");
        data.expect("there").link("a", &folder, "notes").await.expect("the name is free");
        let (store, trash) = open().await;
        remove(store, going).await;
        trash
    });
    assert_eq!(sim.host(node).disk.file(&format!("{ROOT}/a")), Some(staying.bytes.to_vec()));
    assert_eq!(trash.index().status().files, 3);
}
