//! Opens the objects, the `Log`, the cuts, the trash and the backup that the releases have stored.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use ringway::admin::backup::{Backups, RestoreOptions};
use ringway::admin::duties::LeaseKind;
use ringway::testing::TestCluster;
use ringway::{ChangeError, Engine, Log, LogError, LogPosition, Shard, ShardId, block_on};

use super::make::{content, manifest, shard};
use super::make_store::{
    COMMITS, OBJECTS, RECORDS, TABLES, TRASHED, commit, daemons, directory, embed, log_options, record,
    succeeds, swap,
};
use super::unpacked::Unpacked;
use crate::journal::list::{List, append, leader, long_lease};
use support::binary::files;
use support::wait::{PATIENCE, until};

fn scene() -> Unpacked {
    Unpacked::new(include_bytes!("roots/13/store.roots"), 3)
}

fn last_scene() -> Unpacked {
    Unpacked::new(include_bytes!("roots/19/store.roots"), 3)
}

#[track_caller]
fn has_objects(shard: &Shard) {
    let listed = shard.list("a/").all().wait().expect("a leader answers");
    assert!(listed.iter().map(|object| &object.path).eq(OBJECTS.map(|object| object.0)), "{listed:?}");
    assert_eq!(listed[6].labels, [("kind".to_owned(), "swap".to_owned())]);
    for (path, name, bytes) in OBJECTS {
        let object = shard.get(path).wait().expect("it is listed");
        assert!(object.read(..).wait().expect("a copy is there") == content(name, bytes), "{path}");
    }
}

/// Opens the log, and checks that it has the records after its trimmed file, up to `last`.
#[track_caller]
fn has_records(scene: &Unpacked, shard: &Shard, last: usize) -> Log {
    let log = shard.open_log("wal", log_options()).wait().expect("a majority runs");
    let position: LogPosition = scene.noted("position").parse().expect("a position");
    let from_start = block_on(log.replay(LogPosition::START).next(PATIENCE));
    assert!(
        matches!(from_start, Err(LogError::Trimmed { first, .. }) if first == position),
        "{from_start:?}"
    );
    let mut replay = log.replay(position);
    let found = std::iter::from_fn(|| block_on(replay.next(PATIENCE)).expect("it is readable"));
    assert!(found.map(|found| found.bytes).eq((11..=last).map(record)));
    log
}

/// Returns whether a directory has the engine's files after this commit, and no others.
fn is_engines(directory: &Path, commit: usize) -> bool {
    let mut expected: BTreeMap<_, _> =
        TABLES.map(|(path, bytes)| (path.to_owned(), content(path, bytes))).into();
    expected.insert("log".to_owned(), (1..=commit).flat_map(record).collect());
    expected.insert("MARKER".to_owned(), commit.to_string().into_bytes());
    files(directory).into_iter().filter(|(path, _)| !path.starts_with(".ringway-cuts/")).eq(expected)
}

#[test]
fn objects_tokens_and_the_log_are_whole_on_every_node_and_go_on() {
    objects_go_on(&scene());
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_those_of_level_15_go_on_too_and_stream_their_puts() {
    let scene = Unpacked::new(include_bytes!("roots/15/store.roots"), 3);
    let engines = objects_go_on(&scene);
    let bytes = content("streamed", 100_000);
    let writer = shard(&engines[0], 0).within(PATIENCE);
    let drafts = scene.path().join("node-1/shard-0000/.ringway/drafts");
    until("a put has a draft", || writer.put("streamed", bytes.clone()).wait().is_ok() && drafts.exists());
    let found = shard(&engines[1], 0).within(PATIENCE).get("streamed").wait().expect("it is listed");
    assert!(found.read(..).wait().expect("readable") == bytes);
}

/// No release has level 16. Its build, 871a7be5, has left the only stored manifest with a snapshot of version 6.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_those_of_level_16_go_on_too() {
    objects_go_on(&Unpacked::new(include_bytes!("roots/16/store.roots"), 3));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_those_of_level_19_go_on_too_and_the_log_takes_appends_once_the_level_has_risen() {
    let scene = last_scene();
    let engines = objects_go_on(&scene);
    until("the level rises", || engines[0].admin().raise_level(PATIENCE).wait().is_ok());
    let log = has_records(&scene, &shard(&engines[0], 0), RECORDS + 1);
    log.append(&record(RECORDS + 2)).wait().expect("it goes on");
    has_records(&scene, &shard(&engines[1], 0), RECORDS + 2);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_so_do_the_engine_the_trash_and_the_backup_of_level_19() {
    engine_and_trash_go_on(&last_scene());
    backup_is_restored(&last_scene());
}

fn objects_go_on(scene: &Unpacked) -> [Engine; 3] {
    let engines = embed(scene.path());
    let shards = engines.each_ref().map(|engine| shard(engine, 0).within(PATIENCE));
    for shard in &shards {
        has_objects(shard);
        assert_eq!(manifest(shard), scene.noted("manifest-0"));
    }
    let repeated = shards[1].commit(swap()).wait().expect("the token is known");
    assert_eq!(repeated.index.to_string(), scene.noted("swapped"));
    has_records(scene, &shards[1], RECORDS).append(&record(RECORDS + 1)).wait().expect("it goes on");
    has_records(scene, &shards[2], RECORDS + 1);
    shards[2].put("a/large", "another").wait().expect("a majority runs");
    let copy = shards[0].get("a/copied").wait().expect("it stays").read(..).wait().expect("readable");
    assert!(copy == content("a/large", copy.len()) && copy.len() == OBJECTS[0].2);
    engines
}

#[test]
fn the_engine_goes_on_from_its_last_cut_and_the_trash_gives_its_object_back() {
    engine_and_trash_go_on(&scene());
}

fn engine_and_trash_go_on(scene: &Unpacked) {
    let (dir, _daemons) = (scene.path(), daemons(scene.path()));
    succeeds(dir, &["cuts", "wait", "--shard", "1"]);
    assert!(is_engines(&directory(dir, 1), COMMITS));
    // The replicas were stored with a file in its grace time. Under its new inode it stays until the next cut.
    commit(dir, COMMITS + 1);
    until("all have the commit", || (1..=3).all(|node| is_engines(&directory(dir, node), COMMITS + 1)));
    succeeds(dir, &["trash", "restore", "--shard", "0", TRASHED.0]);
    let restored = dir.join("node-3/shard-0000/segments").join(TRASHED.0);
    until("the object is back", || fs::read(&restored).ok() == Some(content(TRASHED.0, TRASHED.1)));
}

#[test]
fn the_backup_gives_the_engines_directory_and_a_cluster_with_the_objects_and_the_log() {
    backup_is_restored(&scene());
}

fn backup_is_restored(scene: &Unpacked) {
    succeeds(scene.path(), &["backup", "check", "backups"]);
    let backups = Backups::open(scene.path().join("backups")).expect("it has a backup");
    backups.restore_to(scene.path().join("plain"), &RestoreOptions::default()).expect("restored");
    assert!(is_engines(&scene.path().join("plain/shard-0001"), COMMITS));

    let (nodes, options) = (TestCluster::new(2), RestoreOptions::default().shards([ShardId(0)]));
    backups.restore(nodes.engine(1), &options).expect("restored");
    has_objects(&nodes.shard(2));
    has_records(scene, &nodes.shard(2), RECORDS);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_journal_is_refused_at_level_19_without_a_lease_and_works_once_the_level_has_risen() {
    let scene = last_scene();
    let engines = objects_go_on(&scene);
    let refused = engines[0].journal("db").wait().err();
    assert_eq!(refused, Some(LogError::Batch(Box::new(ChangeError::NeedsLevel { level: 20 }))));
    for engine in &engines {
        shard(engine, 0).put("unleased", "any node writes").wait().expect("the shard has no lease");
    }
    let admin = engines[0].admin();
    until("the level rises", || admin.raise_level(PATIENCE).wait().is_ok());
    admin.set_lease(LeaseKind::Writer, long_lease(), PATIENCE).wait().expect("all run");
    let lists = Vec::from_iter(engines.iter().map(|engine| List::open(engine, List::options())));
    let (at, writer) = leader(&lists);
    append(&writer, 0..30);
    writer.commit(lists[at].flush_of(&writer)).wait().expect("it leads");
    append(&writer, 30..40);
    lists.iter().for_each(|list| assert_eq!(list.current(), Ok(Vec::from_iter(0..40))));
    // The journals keep their nodes, whose addresses the next test needs.
    engines.into_iter().for_each(Engine::shut_down);
}
