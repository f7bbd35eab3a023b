//! Opens data of earlier levels: 1 is commit a1a352f, 5 is d7f1d61, 6 is 9ccd269, 8 is 74a73b1, 9 is ea99cfe, 10 is
//! 06f6ee4, 11 is 5608c47, 12 is c93a4c8, 13 is a1e0b5a6, 14 is 473b00ed, 15 is 5f2e76a0, 16 is 871a7be5, and 17 is
//! 24cb590d. Level 18 is from version 0.1.18, which has no commit on the main branch, and 19 is f0f0598d. Every root
//! opens with all of its content, and its nodes continue from their last state.

use std::fs;
use std::io::{Read, Write};
use std::path::Path;
use std::time::Duration;

use ringway::admin::access::Access;
use ringway::admin::backup::Backups;
use ringway::admin::members::BootstrapError;
use ringway::admin::offline::{RecoverRequest, recover_secured, verify_segments};
use ringway::internal::BOOTSTRAP_TIMEOUT;
use ringway::{
    Durability, Engine, Event, EventCursor, EventKind, LogError, LogOptions, LogPosition, NewSegment, Shard,
    TailError, TailOptions, Ticket, block_on,
};

use super::make::{
    APPEND_BYTES, GROWING, LARGE_BYTES, PULLED, SECRET, config, content, holds, manifest, never, open,
    pull_to, seal, served, shard,
};
use super::unpacked::Unpacked;
use crate::calls::ShortCalls;
use crate::nodes::patient;
use support::ports;
use support::wait::{NEVER, PATIENCE, until};

/// Levels of the roots in `ONE`.
const LEVELS: [u32; 15] = [1, 5, 6, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19];
const ONE: [&[u8]; 15] = [
    include_bytes!("roots/1/one.roots"),
    include_bytes!("roots/5/one.roots"),
    include_bytes!("roots/6/one.roots"),
    include_bytes!("roots/8/one.roots"),
    include_bytes!("roots/9/one.roots"),
    include_bytes!("roots/10/one.roots"),
    include_bytes!("roots/11/one.roots"),
    include_bytes!("roots/12/one.roots"),
    include_bytes!("roots/13/one.roots"),
    include_bytes!("roots/14/one.roots"),
    include_bytes!("roots/15/one.roots"),
    include_bytes!("roots/16/one.roots"),
    include_bytes!("roots/17/one.roots"),
    include_bytes!("roots/18/one.roots"),
    include_bytes!("roots/19/one.roots"),
];
const THREE: [&[u8]; 15] = [
    include_bytes!("roots/1/three.roots"),
    include_bytes!("roots/5/three.roots"),
    include_bytes!("roots/6/three.roots"),
    include_bytes!("roots/8/three.roots"),
    include_bytes!("roots/9/three.roots"),
    include_bytes!("roots/10/three.roots"),
    include_bytes!("roots/11/three.roots"),
    include_bytes!("roots/12/three.roots"),
    include_bytes!("roots/13/three.roots"),
    include_bytes!("roots/14/three.roots"),
    include_bytes!("roots/15/three.roots"),
    include_bytes!("roots/16/three.roots"),
    include_bytes!("roots/17/three.roots"),
    include_bytes!("roots/18/three.roots"),
    include_bytes!("roots/19/three.roots"),
];
const PULL: [&[u8]; 15] = [
    include_bytes!("roots/1/pull.roots"),
    include_bytes!("roots/5/pull.roots"),
    include_bytes!("roots/6/pull.roots"),
    include_bytes!("roots/8/pull.roots"),
    include_bytes!("roots/9/pull.roots"),
    include_bytes!("roots/10/pull.roots"),
    include_bytes!("roots/11/pull.roots"),
    include_bytes!("roots/12/pull.roots"),
    include_bytes!("roots/13/pull.roots"),
    include_bytes!("roots/14/pull.roots"),
    include_bytes!("roots/15/pull.roots"),
    include_bytes!("roots/16/pull.roots"),
    include_bytes!("roots/17/pull.roots"),
    include_bytes!("roots/18/pull.roots"),
    include_bytes!("roots/19/pull.roots"),
];
const UNFLUSHED: [&[u8]; 12] = [
    include_bytes!("roots/8/unflushed.roots"),
    include_bytes!("roots/9/unflushed.roots"),
    include_bytes!("roots/10/unflushed.roots"),
    include_bytes!("roots/11/unflushed.roots"),
    include_bytes!("roots/12/unflushed.roots"),
    include_bytes!("roots/13/unflushed.roots"),
    include_bytes!("roots/14/unflushed.roots"),
    include_bytes!("roots/15/unflushed.roots"),
    include_bytes!("roots/16/unflushed.roots"),
    include_bytes!("roots/17/unflushed.roots"),
    include_bytes!("roots/18/unflushed.roots"),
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
    let unremoved = match released {
        14 => 0,
        15 => 2,
        _ => 3,
    };
    sound(&node, 0, 19 + unremoved);
    sound(&node, 1, 1);
    assert!(!node.join("shard-0000/segments/base/07").exists(), "its pin is all that there is");

    let engine = open(config(scene.path(), 1, 1));
    assert_eq!(
        engine.admin().bootstrap_within(BOOTSTRAP_TIMEOUT).wait(),
        Err(BootstrapError::AlreadyFounded)
    );
    engine.ready(PATIENCE).wait().expect("it finds its cluster");
    let level = engine.admin().level().wait().expect("it runs");
    assert!(level.level <= released, "a start leaves the way back to the old build open");
    ready(&engine);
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

/// Raises the level of a stored cluster, and waits until its growing file has an entry.
fn adopt(engines: &[Engine]) {
    until("the level rises", || engines[0].admin().raise_level(PATIENCE).wait().is_ok());
    let first = shard(&engines[0], 0);
    until("the file has an entry", || first.admin().catch_up_tail(GROWING, PATIENCE).wait().is_ok());
    assert_eq!(first.admin().growing_files(PATIENCE).wait(), Ok(vec![GROWING.to_owned()]));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_growing_file_without_a_writer_gets_its_entry_and_keeps_its_appends() {
    let scene = Unpacked::new(UNFLUSHED[1], 3);
    let mut engines: Vec<_> = (1..=3).map(|node| open(config(scene.path(), node, 3))).collect();
    adopt(&engines);
    engines.remove(0).shut_down();
    let next = shard(&engines[0], 0);
    next.open_tail(GROWING, TailOptions::default().within(PATIENCE)).wait().expect("a majority");
    assert!(fs::read(next.directory().join(GROWING)).expect("there") == content(GROWING, 20 * APPEND_BYTES));
    engines.into_iter().for_each(Engine::shut_down);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_writer_of_a_growing_file_goes_on_while_the_level_rises() {
    let scene = Unpacked::new(UNFLUSHED[1], 3);
    let engines: Vec<_> = (1..=3).map(|node| open(config(scene.path(), node, 3))).collect();
    let (second, all) = (shard(&engines[1], 0), content(GROWING, 40 * APPEND_BYTES));
    let tail = second.open_tail(GROWING, TailOptions::default().within(PATIENCE)).wait().expect("a majority");
    assert_eq!(second.admin().growing_files(PATIENCE).wait(), Err(TailError::LevelTooLow));
    let mut file = fs::File::options().append(true).open(second.directory().join(GROWING)).expect("opened");
    for (count, append) in (1..).zip(all.chunks(APPEND_BYTES)).skip(20) {
        file.write_all(append).expect("written");
        tail.advance(count * APPEND_BYTES as u64);
        if count == 30 {
            adopt(&engines);
        }
        tail.wait_majority(PATIENCE).wait().expect("durable");
    }
    tail.seal(NewSegment::at(GROWING), patient(Durability::Landed(3))).wait().expect("sealed");
    for engine in engines {
        assert!(fs::read(shard(&engine, 0).directory().join(GROWING)).expect("landed") == all);
        engine.shut_down();
    }
}

#[test]
fn a_log_is_refused_without_a_wait_until_the_level_is_raised() {
    let scene = Unpacked::new(ONE[3], 1);
    let engine = open(config(scene.path(), 1, 1));
    let (first, options) = (shard(&engine, 0), LogOptions::default().within(NEVER).calls_within(NEVER));
    assert_eq!(first.open_log("log", options).wait().err(), Some(LogError::LevelTooLow));
    assert_eq!(block_on(first.follow_log("log", LogPosition::START).next(NEVER)), Err(LogError::LevelTooLow));
    engine.admin().raise_level(PATIENCE).wait().expect("it is alone");
    first
        .open_log("log", options)
        .wait()
        .expect("the level is raised")
        .append(b"one")
        .wait()
        .expect("it runs");
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_growing_file_of_level_8_is_backed_up_and_recovered_from_another_root() {
    let scene = Unpacked::new(include_bytes!("roots/8/unflushed.roots"), 3);
    let (at, all) = (|name: &str| scene.path().join(name), content(GROWING, 20 * APPEND_BYTES));
    // Node 1 stays down, so the level stays.
    let engines = [2, 3].map(|node| open(config(scene.path(), node, 3)));
    until("a leader answers", || Backups::create(at("backups"), &engines[0], &Default::default()).is_ok());
    let backups = Backups::open(at("backups")).expect("made");
    backups.restore_to(at("plain"), &Default::default()).expect("restored");
    assert!(fs::read(at("plain/shard-0000").join(GROWING)).expect("it is in the backup") == all);
    engines.into_iter().for_each(Engine::shut_down);
    drop(scene);

    let scene = Unpacked::new(include_bytes!("roots/8/unflushed.roots"), 3);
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
    crate::nodes::Appender::with(&shard(&engine, 0), GROWING, b"");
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
