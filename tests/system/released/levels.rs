//! Opens data that the library has written at the levels of the releases: 1 is commit a1a352f, 8 is 74a73b1, 13 is
//! a1e0b5a6, 15 is 5f2e76a0, and 19 is f0f0598d. Every root opens with all of its content, and its nodes continue from
//! their last state. Those below level 19 are lifted.

use std::fs;
use std::io::Read;
use std::path::Path;
use std::time::Duration;

use ringway::admin::access::Access;
use ringway::admin::backup::Backups;
use ringway::admin::members::BootstrapError;
use ringway::admin::offline::{RecoverRequest, recover_secured, verify_segments};
use ringway::internal::BOOTSTRAP_TIMEOUT;
use ringway::{
    Batch, Durability, Engine, Event, EventCursor, EventKind, LogOptions, NewSegment, Shard, TailOptions,
    Ticket, block_on,
};

use super::make::{
    APPEND_BYTES, GROWING, LARGE_BYTES, PULLED, SECRET, config, content, holds, manifest, never, open,
    pull_to, seal, served, shard,
};
use super::unpacked::Unpacked;
use crate::calls::ShortCalls;
use crate::nodes::{Appender, patient};
use support::binary::files;
use support::ports;
use support::wait::{PATIENCE, until};

/// Levels of the roots in `ONE`.
const LEVELS: [u32; 5] = [1, 8, 13, 15, 19];
const ONE: [&[u8]; 5] = [
    include_bytes!("roots/1/one.roots"),
    include_bytes!("roots/8/one.roots"),
    include_bytes!("roots/13/one.roots"),
    include_bytes!("roots/15/one.roots"),
    include_bytes!("roots/19/one.roots"),
];
const THREE: [&[u8]; 5] = [
    include_bytes!("roots/1/three.roots"),
    include_bytes!("roots/8/three.roots"),
    include_bytes!("roots/13/three.roots"),
    include_bytes!("roots/15/three.roots"),
    include_bytes!("roots/19/three.roots"),
];
const PULL: [&[u8]; 5] = [
    include_bytes!("roots/1/pull.roots"),
    include_bytes!("roots/8/pull.roots"),
    include_bytes!("roots/13/pull.roots"),
    include_bytes!("roots/15/pull.roots"),
    include_bytes!("roots/19/pull.roots"),
];
const UNFLUSHED: [&[u8]; 4] = [
    include_bytes!("roots/8/unflushed.roots"),
    include_bytes!("roots/13/unflushed.roots"),
    include_bytes!("roots/15/unflushed.roots"),
    include_bytes!("roots/19/unflushed.roots"),
];

/// Checks that every segment is installed, opens, and has the content that the released build wrote.
#[track_caller]
fn whole(shard: &Shard) {
    for segment in shard.segments(None, 1000).wait().expect("it runs").segments {
        assert!(segment.here, "{segment:?}");
        let mut opened = block_on(shard.open_file(&segment.path)).expect("it opens");
        let mut bytes = Vec::new();
        opened.file.read_to_end(&mut bytes).expect("readable");
        let expected = content(&format!("{} {}", segment.path, segment.version), bytes.len());
        assert!(bytes == expected && bytes.len() as u64 == segment.bytes, "{segment:?}");
    }
}

/// Checks that every record of the inventory can be read and matches its file. No node may run.
#[track_caller]
fn sound(node: &Path, shard: u32, count: u64) {
    let found = verify_segments(&node.join(format!("shard-{shard:04}/segments")), |_| ()).expect("readable");
    assert_eq!((found.segments, found.damaged, found.inventory_cut), (count, Vec::new(), None));
}

fn cursor(scene: &Unpacked, shard: u32) -> EventCursor {
    let noted = scene.noted(&format!("cursor-{shard}"));
    let (life, number) = noted.split_once(' ').expect("two numbers");
    EventCursor { life: life.parse().expect("a number"), number: number.parse().expect("a number") }
}

/// Returns the events of segments after a cursor up to and including `last`, each as a short text.
fn told(shard: &Shard, mut after: EventCursor, last: &str) -> Vec<String> {
    let word = |event: &Event| {
        let path = &event.segment.as_ref()?.path;
        Some(match &event.what {
            EventKind::Registered => format!("registered {path}"),
            EventKind::Deleted { reason } => format!("deleted {path}: {reason}"),
            EventKind::Installed => format!("installed {path}"),
            EventKind::Updated => format!("updated {path}"),
            other @ (EventKind::Damaged
            | EventKind::Repaired
            | EventKind::Unavailable { .. }
            | EventKind::RoleChanged { .. }
            | _) => {
                format!("{other:?} {path}")
            }
        })
    };
    let mut words = Vec::new();
    while words.last().is_none_or(|word| word != last) {
        let events =
            shard.next_events(after).wait().unwrap_or_else(|error| panic!("{error}, after {words:?}"));
        after = events.last().expect("at least one").cursor;
        words.extend(events.iter().filter_map(word));
    }
    words
}

fn register(shard: &Shard, path: &str) {
    seal(shard, path, &content(&format!("{path} 1"), 1000));
    let done =
        shard.register(NewSegment::at(path), patient(Durability::Committed)).wait().expect("committed");
    shard.wait_installed(done.index, PATIENCE).wait().expect("installed");
}

fn ready(engine: &Engine) {
    until("the node is ready", || engine.status().wait().expect("it runs").ready);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_with_snapshots_pins_and_events_opens_whole() {
    ONE.into_iter().zip(LEVELS).for_each(|(packed, level)| opens_whole(packed, level));
}

fn opens_whole(packed: &[u8], released: u32) {
    let scene = Unpacked::new(packed, 1);
    let node = scene.path().join("node-1");
    let names = fs::read_dir(node.join("shard-0000/raft")).expect("readable").flatten();
    assert!(names.into_iter().any(|name| name.file_name().to_string_lossy().starts_with("snapshot-")));
    // Nineteen files are in the manifest. Three were deleted just before the kill, which met their removal.
    let unremoved = if released == 15 { 2 } else { 3 };
    sound(&node, 0, 19 + unremoved);
    sound(&node, 1, 1);
    assert!(!node.join("shard-0000/segments/base/07").exists(), "its pin is all that there is");

    let engine = open(config(scene.path(), 1, 1));
    assert_eq!(
        engine.admin().bootstrap_within(BOOTSTRAP_TIMEOUT).wait(),
        Err(BootstrapError::AlreadyFounded)
    );
    engine.ready(PATIENCE).wait().expect("it finds its cluster");
    ready(&engine);
    let level = engine.admin().level().wait().expect("it runs");
    let expected = if released == 19 { released } else { level.supported };
    assert_eq!(level.level, expected, "only the last release has a way back");
    let shards = [0, 1].map(|number| shard(&engine, number));
    for (number, shard) in shards.iter().enumerate() {
        assert_eq!(manifest(shard), scene.noted(&format!("manifest-{number}")), "shard {number}");
        whole(shard);
        register(shard, "new");
    }
    let first = told(&shards[0], cursor(&scene, 0), "installed new");
    let merge =
        ["registered merged", "deleted base/05: merged", "deleted base/06: merged", "installed merged"];
    assert_eq!(first, [&merge[..], &["registered new", "installed new"]].concat());
    let second = told(&shards[1], cursor(&scene, 1), "installed new");
    assert_eq!(second, ["registered large", "installed large", "registered new", "installed new"]);

    // Data that this build has added to the root has to open, too.
    let all = shards.each_ref().map(manifest);
    engine.shut_down();
    ports::until_free(config(scene.path(), 1, 1).listen);
    let engine = open(config(scene.path(), 1, 1));
    ready(&engine);
    assert_eq!([0, 1].map(|number| manifest(&shard(&engine, number))), all);
    [0, 1].iter().for_each(|number| whole(&shard(&engine, *number)));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_three_nodes_end_a_landing_and_register_what_was_queued() {
    THREE.into_iter().for_each(continues);
}

fn continues(packed: &[u8]) {
    let scene = Unpacked::new(packed, 3);
    let staged = fs::read_dir(scene.path().join("node-3/shard-0000/.ringway/staging")).expect("readable");
    assert!(staged.count() > 0, "a part of the large segment");
    let engines = [1, 2, 3].map(|node| open(config(scene.path(), node, 3)));
    engines.iter().for_each(ready);
    let first = shard(&engines[0], 0);
    assert_eq!(first.admin().drain(PATIENCE).wait(), Ok(0));
    let refused = first.admin().refused(Ticket(0)).wait().expect("it runs");
    assert_eq!(refused.iter().map(|change| &*change.path).collect::<Vec<_>>(), ["never written"]);

    // One of the ten segments was updated and one deleted. Four are new.
    let noted = scene.noted("manifest-0");
    let kept = |line: &&str| !line.starts_with("\"from-1/0\"") && !line.starts_with("\"from-1/1\"");
    for engine in &engines {
        let shards = [0, 1].map(|number| shard(engine, number));
        until("every node has all", || holds(&shards[0], 13) && holds(&shards[1], 3));
        let now = manifest(&shards[0]);
        noted.lines().filter(kept).for_each(|line| assert!(now.lines().any(|found| found == line), "{line}"));
        (0..4).for_each(|file| assert!(now.contains(&format!("\"queued/{file}\"")), "{now}"));
        assert_eq!(manifest(&shards[1]), scene.noted("manifest-1"));
        shards.iter().for_each(whole);
    }
    let fetched = engines[2].status().wait().expect("it runs").shards[0].bytes_fetched;
    assert!(fetched < LARGE_BYTES as u64 - 1024 * 1024, "what had come is not fetched again: {fetched}");
    engines.into_iter().for_each(Engine::shut_down);
}

/// Removes the bytes that only the logs and the records of growing files have made durable, as a power cut may.
fn lose_unflushed(shard: &Path) {
    let _landed_or_not = fs::remove_file(shard.join("segments/small"));
    let files =
        |folder: &str| fs::read_dir(shard.join(folder)).expect("readable").flatten().map(|it| it.path());
    files(".ringway/staging").for_each(|path| fs::remove_file(path).expect("removed"));
    let copy = files(".ringway/tails").find(|path| path.extension().is_some_and(|end| end == "data"));
    let copy = fs::File::options().write(true).open(copy.expect("a replica has a copy")).expect("opened");
    copy.set_len(19 * APPEND_BYTES as u64).expect("cut");
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_small_files_come_from_the_log_and_last_appends_from_their_records() {
    UNFLUSHED.into_iter().for_each(has_unflushed);
}

fn has_unflushed(packed: &[u8]) {
    let scene = Unpacked::new(packed, 3);
    // Node 1 has written both files, and stays down.
    let engines = [2, 3].map(|node| {
        lose_unflushed(&scene.path().join(format!("node-{node}/shard-0000")));
        open(config(scene.path(), node, 3))
    });
    for engine in &engines {
        let first = shard(engine, 0);
        until("the small file is here", || holds(&first, 1));
        whole(&first);
        let (mut reader, mut found) = (first.follow_tail(GROWING), Vec::new());
        until("the reader has all appends", || {
            found.extend(block_on(reader.next(Duration::from_millis(100))).expect("no gap").bytes);
            found.len() >= 20 * APPEND_BYTES
        });
        assert!(found == content(GROWING, 20 * APPEND_BYTES));
    }
    engines.into_iter().for_each(Engine::shut_down);
}

/// Waits until the growing file has an entry.
fn until_adopted(shard: &Shard) {
    until("the file has an entry", || shard.admin().catch_up_tail(GROWING, PATIENCE).wait().is_ok());
    assert_eq!(shard.admin().growing_files(PATIENCE).wait(), Ok(vec![GROWING.to_owned()]));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_growing_file_without_a_writer_gets_its_entry_and_keeps_its_appends() {
    let scene = Unpacked::new(UNFLUSHED[0], 3);
    let mut engines: Vec<_> = (1..=3).map(|node| open(config(scene.path(), node, 3))).collect();
    until_adopted(&shard(&engines[0], 0));
    engines.remove(0).shut_down();
    let next = shard(&engines[0], 0);
    next.open_tail(GROWING, TailOptions::default().within(PATIENCE)).wait().expect("a majority");
    assert!(fs::read(next.directory().join(GROWING)).expect("there") == content(GROWING, 20 * APPEND_BYTES));
    engines.into_iter().for_each(Engine::shut_down);
}

/// Opens the stored growing file at a node, doubles it, and seals it. Returns its content.
fn continue_and_seal(engine: &Engine) -> Vec<u8> {
    let all = content(GROWING, 40 * APPEND_BYTES);
    let mut appender = Appender::with(&shard(engine, 0), GROWING, b"");
    all.chunks(APPEND_BYTES).skip(20).for_each(|append| appender.append(append));
    appender.tail.seal(NewSegment::at(GROWING), patient(Durability::LandedQuorum)).wait().expect("sealed");
    all
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_another_node_goes_on_with_a_growing_file_that_it_opens_during_the_lift() {
    let scene = Unpacked::new(UNFLUSHED[0], 3);
    let engines: Vec<_> = (1..=3).map(|node| open(config(scene.path(), node, 3))).collect();
    let all = continue_and_seal(&engines[1]);
    for engine in &engines {
        let path = shard(engine, 0).directory().join(GROWING);
        until("the sealed file lands", || fs::read(&path).is_ok_and(|bytes| bytes == all));
    }
    engines.into_iter().for_each(Engine::shut_down);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_late_node_gives_up_its_copy_of_a_growing_file_that_was_sealed_or_deleted_meanwhile() {
    for packed in UNFLUSHED {
        [false, true].into_iter().for_each(|is_deleted| comes_late(packed, is_deleted));
    }
}

fn comes_late(packed: &[u8], is_deleted: bool) {
    let scene = Unpacked::new(packed, 3);
    let mut engines: Vec<_> = (1..=2).map(|node| open(config(scene.path(), node, 3))).collect();
    let all = continue_and_seal(&engines[0]);
    let first = shard(&engines[0], 0).within(PATIENCE);
    if is_deleted {
        first.commit(Batch::new().delete(GROWING)).wait().expect("a majority runs");
    }
    // A snapshot follows every 16 entries.
    for number in 0..34 {
        first.put(format!("later/{number}"), "later").wait().expect("a majority runs");
    }

    engines.push(open(config(scene.path(), 3, 3)));
    ready(&engines[2]);
    let late = shard(&engines[2], 0);
    until("the late node has all files", || holds(&late, 35 + usize::from(!is_deleted)));
    assert!(fs::read(late.directory().join(GROWING)).ok() == (!is_deleted).then_some(all));
    let copies = scene.path().join("node-3/shard-0000/.ringway/tails");
    let is_copy = |name: &String| name.rsplit('.').next() == Some("data");
    until("its copy has gone", || !copies.exists() || !files(&copies).keys().any(is_copy));
    assert_eq!(late.admin().growing_files(PATIENCE).wait(), Ok(Vec::new()));
    engines.into_iter().for_each(Engine::shut_down);
}

#[test]
fn a_call_that_the_old_level_lacks_waits_for_the_lift() {
    let scene = Unpacked::new(ONE[0], 1);
    let engine = open(config(scene.path(), 1, 1));
    let options = LogOptions::default().within(PATIENCE).calls_within(PATIENCE);
    let log = shard(&engine, 0).open_log("log", options).wait().expect("the node is lifted");
    log.append(b"one").wait().expect("it runs");
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_growing_file_of_level_8_is_backed_up_and_recovered_from_another_root() {
    let scene = Unpacked::new(UNFLUSHED[0], 3);
    let (at, all) = (|name: &str| scene.path().join(name), content(GROWING, 20 * APPEND_BYTES));
    // Node 1 stays down, so the file gets no entry.
    let engines = [2, 3].map(|node| open(config(scene.path(), node, 3)));
    until("a leader answers", || Backups::create(at("backups"), &engines[0], &Default::default()).is_ok());
    let backups = Backups::open(at("backups")).expect("made");
    backups.restore_to(at("plain"), &Default::default()).expect("restored");
    assert!(fs::read(at("plain/shard-0000").join(GROWING)).expect("it is in the backup") == all);
    engines.into_iter().for_each(Engine::shut_down);
    drop(scene);

    let scene = Unpacked::new(UNFLUSHED[0], 3);
    fs::remove_dir_all(scene.path().join("node-2/shard-0000/.ringway/tails")).expect("removed");
    lose_unflushed(&scene.path().join("node-3/shard-0000"));
    let mut request = RecoverRequest::new(config(scene.path(), 2, 3));
    (request.roots, request.confirmed) = (vec![scene.path().join("node-3")], true);
    assert_eq!(
        recover_secured(request, Access::new(SECRET, None).expect("a valid secret"))
            .expect("recovered")
            .growing[0]
            .bytes,
        Some(all.len() as u64)
    );
    let engine = open(config(scene.path(), 2, 3));
    Appender::with(&shard(&engine, 0), GROWING, b"");
    assert!(fs::read(shard(&engine, 0).directory().join(GROWING)).expect("opened") == all);
    engine.shut_down();
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_pulled_directory_is_not_fetched_again_and_an_interrupted_one_is_completed() {
    PULL.into_iter().for_each(is_completed);
}

fn is_completed(packed: &[u8]) {
    let scene = Unpacked::new(packed, 2);
    let address = served(scene.path().join("source"), scene.path().join("cache"));
    let all: u64 = PULLED.iter().map(|(_, bytes)| *bytes as u64).sum();
    assert_eq!(pull_to(address, scene.path().join("complete"), never()), Ok(0));
    let fetched = pull_to(address, scene.path().join("cut"), never()).expect("pulled");
    assert!(fetched > 0 && fetched <= all - 1024 * 1024, "{fetched} of {all}");
    for dest in ["complete", "cut"] {
        for (name, bytes) in PULLED {
            let found = fs::read(scene.path().join(dest).join(name)).expect("it is there");
            assert!(found == content(name, bytes), "{dest}: {name}");
        }
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_root_with_another_inode_is_refused_as_a_copy() {
    ONE.into_iter().for_each(is_refused_as_copy);
}

fn is_refused_as_copy(packed: &[u8]) {
    let (scene, _) = Unpacked::copied(packed, 1);
    let opened = Engine::builder().config(config(scene.path(), 1, 1)).secret(SECRET).open();
    let refused = opened.expect_err("it is a copy").to_string();
    assert!(refused.contains("ringway adopt"), "{refused}");
}

/// Shows that the first test relies on the records of the released build. A node that read the file again would find
/// the changed byte.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_root_with_present_inodes_is_believed_without_reading_its_segments() {
    ONE.into_iter().for_each(is_believed);
}

fn is_believed(packed: &[u8]) {
    let scene = Unpacked::new(packed, 1);
    let path = scene.path().join("node-1/shard-0000/segments/base/00");
    let modified = fs::metadata(&path).expect("it exists").modified().expect("it has a time");
    let mut bytes = fs::read(&path).expect("readable");
    bytes[500] ^= 1;
    fs::write(&path, bytes).expect("written in place");
    let file = fs::File::options().write(true).open(&path).expect("it opens");
    file.set_modified(modified).expect("a time that the disk takes");
    // A scrub would read the file.
    let builder = Engine::builder().config(config(scene.path(), 1, 1)).secret(SECRET);
    let engine = builder.scrub_period(None).open().expect("it opens");
    ready(&engine);
    let status = engine.status().wait().expect("it runs");
    assert_eq!((status.shards[0].missing, status.shards[0].damaged), (0, 0));
    assert!(holds(&shard(&engine, 0), 19));
}
