//! Tests the reads of objects: ranges from each place that has them, old versions, and listings.

use std::fs;
use std::io::Read;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::StreamExt;
use ringway::admin::config::{Rates, TransferConfig};
use ringway::internal::UploadRecord;
use ringway::limits::RATE_BYTES_MIN;
use ringway::testing::TestCluster;
use ringway::{
    Batch, Change, Durability, Listing, LocateError, Nanos, NewSegment, Object, SegmentFilter, Shard,
    block_on,
};

use crate::nodes::{FETCHED_BYTES, patient, register, seal};
use support::binary::overwrite;
use support::wait::{PATIENCE, SetOnDrop, until};

const MIB: usize = 1 << 20;

fn content(bytes: usize) -> Vec<u8> {
    Vec::from_iter(0..251).repeat(bytes / 251 + 1)[..bytes].to_vec()
}

#[track_caller]
fn get(shard: &Shard, path: &str) -> Object {
    shard.within(PATIENCE).get(path).wait().expect("the path is there")
}

fn change(shard: &Shard, changes: impl IntoIterator<Item = Change>) {
    shard.batch(changes, patient(Durability::Committed)).wait().expect("committed");
}

fn all_of(mut file: impl Read) -> Vec<u8> {
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes).expect("read");
    bytes
}

fn paths(listing: Listing) -> Vec<String> {
    listing.all().wait().expect("listed").into_iter().map(|info| info.path).collect()
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_ranges_come_from_the_file_from_a_peer_from_the_log_and_from_the_staging_file() {
    let cluster = TestCluster::new(3);
    let reader = cluster.leader() % 3 + 1;
    let (origin, shard) = (cluster.shard(cluster.leader()), cluster.shard(reader));
    let large = content(2 * MIB + 5);
    for (path, bytes) in [("large", &large[..]), ("small", b"small")] {
        seal(&shard, &format!("{path}/obstacle"), b"the file cannot land");
        register(&origin, path, bytes);
    }
    for object in [get(&origin, "large"), get(&shard, "large")] {
        let ranges = [0..0, 3..9, MIB - 1..MIB + 1, 1..large.len(), 2 * MIB..usize::MAX, 3 * MIB..4 * MIB];
        for range in ranges {
            let read = object.read(range.start as u64..range.end as u64).wait().expect("read");
            assert!(read == large[range.start.min(large.len())..range.end.min(large.len())], "{range:?}");
        }
        // These are more reads than may run at a time.
        for (at, read) in Vec::from_iter((0..100).map(|at| (at, object.read(at..=at)))) {
            assert_eq!(read.wait().expect("read"), [at as u8]);
        }
    }

    let slow = Rates { receive: Some(RATE_BYTES_MIN), ..Rates::default() };
    cluster.engine(reader).admin().set_rates(slow).wait().expect("valid");
    change(&origin, [Change::delete("large", "test")]);
    register(&origin, "staged", &content(8 * MIB));
    let (small, staged) = (get(&shard, "small"), get(&shard, "staged"));
    let only_here = shard.stale().within(Nanos(0)).get("staged").wait().expect("applied");
    until("the first chunk is staged", || only_here.read(5..8).wait().is_ok());
    cluster.cut_off(reader);
    assert_eq!(staged.read(5..8).wait().expect("staged"), [5, 6, 7]);
    assert_eq!(small.read(1..).wait().expect("in the log"), b"mall");
    assert!(!get(&shard.stale(), "small").info().here);
}

#[test]
fn an_object_keeps_its_bytes_after_an_overwrite_and_a_deletion() {
    let transfer = TransferConfig { delete_grace: Nanos(0), ..TransferConfig::default() };
    let cluster = TestCluster::with(2, |builder| builder.transfer(transfer));
    let (origin, replica) = (cluster.shard(1), cluster.shard(2));
    let [old, new] = [1, 2].map(|byte| vec![byte; FETCHED_BYTES]);
    register(&origin, "file", &old);
    let objects = [get(&origin, "file"), get(&replica, "file")];
    assert_eq!(fs::read(objects[1].pin().wait().expect("it lands").file).expect("named"), old);

    seal(&origin, "file", &new);
    change(&origin, [Change::Update(NewSegment::at("file"))]);
    assert_eq!(all_of(get(&replica, "file").open().wait().expect("it lands")), new);
    change(&origin, [Change::delete("file", "test")]);
    until("the newer file is removed", || !replica.directory().join("file").exists());
    for object in objects {
        assert_eq!(object.read(..).wait().expect("kept"), old);
        assert_eq!(all_of(object.open().wait().expect("kept")), old);
        assert_eq!(all_of(object.open_checked().wait().expect("kept")), old);
        assert_eq!(object.pin().wait().err(), Some(LocateError::Gone));
    }
}

#[test]
fn a_version_whose_file_the_engine_has_written_into_is_gone() {
    let cluster = TestCluster::new(1);
    let shard = cluster.shard(1);
    register(&shard, "file", &content(FETCHED_BYTES));
    let destroyed = get(&shard, "file");
    drop(destroyed.pin().wait().expect("it is here"));
    fs::write(shard.directory().join("file"), vec![7; 2 * FETCHED_BYTES]).expect("written");
    change(&shard, [Change::Update(NewSegment::at("file"))]);
    assert_eq!(destroyed.read(..9).wait(), Err(LocateError::Gone));
    assert_eq!(destroyed.open().wait().err(), Some(LocateError::Gone));
}

#[test]
fn a_listing_is_one_sorted_version_without_the_files_of_ringway() {
    let cluster = TestCluster::new(1);
    let shard = cluster.shard(1).within(PATIENCE);
    let mut names = Vec::from_iter((0..70).map(|number| format!("a/{number:02}")));
    names.extend(["a0", "b"].map(str::to_owned));
    let file = |path: &str| {
        seal(&shard, path, b"old");
        NewSegment { labels: vec![("kind".to_owned(), "table".to_owned())], ..NewSegment::at(path) }
    };
    let of_log = ringway::growing_rules::log_path("a", 1);
    change(&shard, names.iter().chain([&of_log]).map(|path| Change::Register(file(path))));
    let (view, label) =
        (shard.current_view().wait().expect("complete"), SegmentFilter::label("kind", "table"));
    let mut listings = [shard.list(""), shard.list(label.clone()), view.list(""), view.list(label)];
    let mut leaping = shard.list("a");
    for listing in listings.iter_mut().chain([&mut leaping]) {
        assert_eq!(block_on(listing.next()).expect("one").expect("listed").path, "a/00");
    }

    seal(&shard, "a/50", b"newer");
    let deletions = ["a/40", "a0"].map(|path| Change::delete(path, "test"));
    let others = [Change::Update(NewSegment::at("a/50")), Change::Register(file("a/99"))];
    change(&shard, deletions.into_iter().chain(others));
    for listing in listings {
        assert_eq!(paths(listing), names[1..]);
    }
    leaping.skip_to("a0");
    leaping.skip_to("a/");
    assert_eq!(paths(leaping), ["a0"]);
    assert_eq!(paths(shard.list("a").after("a/68")), ["a/69", "a/99"]);
    assert_eq!(paths(shard.list("b").after("a")), ["b"]);
    assert_eq!(view.get("a/50").wait().expect("in the view").read(..).wait().expect("kept"), b"old");
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_read_sees_each_acknowledged_change_while_other_readers_keep_barriers_running() {
    let cluster = TestCluster::new(3);
    let (writer, reader) = (cluster.shard(cluster.leader()), cluster.shard(cluster.leader() % 3 + 1));
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let _ends = SetOnDrop(&is_over);
        scope.spawn(|| {
            while !is_over.load(Ordering::Relaxed) {
                drop(reader.get("other").wait());
            }
        });
        for path in (0..15).map(|number| number.to_string()) {
            register(&writer, &path, path.as_bytes());
            assert_eq!(get(&reader, &path).read(..).wait().expect("read"), path.as_bytes());
        }
    });
}

#[test]
fn an_object_outlasts_the_rename_of_its_path_and_the_next_put() {
    let transfer = TransferConfig { delete_grace: Nanos(0), ..TransferConfig::default() };
    let cluster = TestCluster::with(2, |builder| builder.transfer(transfer));
    let shards = [1, 2].map(|node| cluster.shard(node).within(PATIENCE));
    for old in [0, 3, FETCHED_BYTES].map(content) {
        shards[0].put("first", &old[..]).wait().expect("committed");
        let objects = shards.each_ref().map(|shard| get(shard, "first"));
        objects.iter().for_each(|object| drop(object.pin().wait().expect("it lands")));
        shards[0].commit(Batch::new().rename("first", "second")).wait().expect("committed");
        assert_eq!(get(&shards[1], "second").read(..).wait().expect("read"), old);
        shards[0].commit(Batch::new().put("first", "new").delete("second")).wait().expect("committed");
        for (shard, object) in shards.iter().zip(objects) {
            assert_eq!(all_of(get(shard, "first").open().wait().expect("it lands")), b"new");
            until("the target is removed", || !shard.directory().join("second").exists());
            assert_eq!(object.read(..).wait().expect("kept"), old);
            assert_eq!(all_of(object.open().wait().expect("kept")), old);
        }
    }
}

#[test]
fn no_listing_shows_an_upload_in_progress() {
    let cluster = TestCluster::new(1);
    let shard = cluster.shard(1).within(PATIENCE);
    let owner = shard.put("owner", "").wait().expect("committed").segments[0];
    let upload = UploadRecord {
        name: "1".to_owned(),
        key: "key".to_owned(),
        owner_path: "owner".to_owned(),
        owner,
        note: "note".to_owned(),
    };
    shard.commit(upload.begin(b"description".into())).wait().expect("committed");
    shard.commit(upload.put_part(1, content(FETCHED_BYTES))).wait().expect("committed");
    let view = shard.current_view().wait().expect("the node has every file");
    assert_eq!([paths(shard.list("")), paths(view.list(""))], [["owner"]; 2]);
    assert_eq!(shard.find(SegmentFilter::All, None).wait().expect("it runs").segments.len(), 1);
    assert_eq!(shard.segments(None, 10).wait().expect("it runs").segments.len(), 1);
}

#[test]
fn a_deleted_object_that_is_still_read_makes_way_for_a_folder_of_its_name() {
    let cluster = TestCluster::new(1);
    let shard = cluster.shard(1).within(PATIENCE);
    let mut held = Vec::new();
    for (path, bytes) in [("a", "1"), ("a/b", "2"), ("a", "3")] {
        shard.put(path, bytes).wait().expect("committed");
        let object = get(&shard, path);
        drop(object.pin().wait().expect("it lands"));
        shard.commit(Batch::new().delete(path)).wait().expect("committed");
        held.push(object);
    }
    let read = held.iter().flat_map(|object| all_of(object.open().wait().expect("kept")));
    assert_eq!(Vec::from_iter(read), b"123");
}

#[test]
fn a_read_of_a_whole_object_returns_no_rot_and_has_the_file_repaired() {
    let cluster = TestCluster::new(2);
    for (path, sound) in [("small", content(FETCHED_BYTES)), ("large", content(MIB + 5))] {
        register(&cluster.shard(1), path, &sound);
        let object = get(&cluster.shard(2), path);
        let name = object.pin().wait().expect("it lands").file;
        overwrite(&name, sound.len() as u64 - 3, b"rot");
        assert!(object.read(..).wait().expect("a peer has it") == sound, "{path}");
        until("the file is repaired", || fs::read(&name).is_ok_and(|found| found == sound));
    }
}
