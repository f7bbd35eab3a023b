//! Views: a replica is readable at every moment, also while a merged file is on its way.

use std::io::Read;
use std::time::Duration;

use ringway::admin::config::Rates;
use ringway::admin::trash::TrashRules;
use ringway::testing::TestCluster;
use ringway::{
    Batch, Change, Durability, LocateError, LogIndex, SegmentFilter, Shard, View, ViewError, block_on,
};

use crate::calls::ShortCalls;
use crate::nodes::{patient, register, seal};
use support::wait::{PATIENCE, until};

const MIB: usize = 1 << 20;

/// Reads all files of a view, and returns their paths and sizes.
fn read(view: &View) -> Vec<(String, usize)> {
    let page = view.find(SegmentFilter::All, None).wait().expect("it runs");
    assert_eq!((page.index, page.next), (view.index(), None));
    let read = page.segments.into_iter().map(|segment| {
        assert!(segment.here, "{segment:?}");
        let mut content = Vec::new();
        let mut opened = block_on(view.open(segment.id)).expect("it is in the view");
        opened.file.read_to_end(&mut content).expect("readable");
        assert_eq!(content.len() as u64, segment.bytes);
        (segment.path, content.len())
    });
    read.collect()
}

fn view(shard: &Shard, index: LogIndex) -> View {
    shard.view_from(index, PATIENCE).wait().expect("its files come")
}

/// A replica had no readable file from the commit of a compaction until the merged file had come.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_replica_is_readable_while_the_merged_file_of_a_compaction_is_on_its_way() {
    let mut nodes = TestCluster::new(2);
    let (writer, replica) = (nodes.shard(1), nodes.shard(2));
    let sources = ["a", "b"].map(|path| register(&writer, path, &vec![1; MIB]));
    let before = view(&replica, sources[1].index);
    let files = vec![("a".to_owned(), MIB), ("b".to_owned(), MIB)];
    assert_eq!(read(&before), files);

    // At the lowest rate the merged file needs half a minute. The test lifts the limit when it has seen enough.
    let rates = Rates { receive: Some(1 << 20), ..Rates::default() };
    assert_eq!(nodes.engine(2).admin().set_rates(rates).wait(), Ok(()));
    seal(&writer, "merged", &vec![2; 32 * MIB]);
    let changes = [Change::register("merged"), Change::delete("a", "merged"), Change::delete("b", "merged")];
    let merged = writer.batch(changes, patient(Durability::Committed)).wait().expect("committed");
    until("the replica has applied it", || {
        replica.find(SegmentFilter::All, None).wait().expect("it runs").index >= merged.index
    });
    let late = replica.view_from(merged.index, Duration::from_millis(10)).wait();
    assert!(
        matches!(late, Err(ViewError::NotReadable { readable: Some(at) }) if at < merged.index),
        "{late:?}"
    );
    let meanwhile = replica.view().wait().expect("the version before");
    assert_eq!(read(&meanwhile), files);
    assert!(replica.directory().join("a").exists());

    // A restart in the middle changes nothing for readers.
    std::thread::sleep(Duration::from_millis(1200));
    drop((before, meanwhile, replica));
    nodes.stop(2);
    nodes.open_as(2, |builder| builder.rates(rates));
    let replica = nodes.shard(2);
    let restarted = replica.view().wait().expect("the version before");
    assert!(restarted.index() < merged.index, "{} {}", restarted.index(), merged.index);
    assert_eq!(read(&restarted), files);

    assert_eq!(nodes.engine(2).admin().set_rates(Rates::default()).wait(), Ok(()));
    let after = view(&replica, merged.index);
    assert_eq!(read(&after), [("merged".to_owned(), 32 * MIB)]);
    assert_eq!(read(&restarted), files, "a view keeps its files");
    drop(restarted);
    until("the sources go with their last reader", || !replica.directory().join("a").exists());
}

#[test]
fn a_view_keeps_the_content_that_a_path_had_and_the_file_whose_name_became_a_folder() {
    let nodes = TestCluster::new(2);
    let (writer, replica) = (nodes.shard(1), nodes.shard(2));
    register(&writer, "path", b"old");
    let first = register(&writer, "x", b"file");
    let old = view(&replica, first.index);
    seal(&writer, "path", b"newer");
    std::fs::remove_file(writer.directory().join("x")).expect("the engine's own");
    seal(&writer, "x/y", b"below");
    let changes = [Change::update("path"), Change::delete("x", "test"), Change::register("x/y")];
    let second = writer.batch(changes, patient(Durability::Landed(2))).wait().expect("committed");
    for (shard, index) in [(&replica, second.index), (&writer, second.index)] {
        let new = view(shard, index);
        assert_eq!(read(&new), [("path".to_owned(), 5), ("x/y".to_owned(), 5)]);
        assert!(block_on(new.open("x")).is_err());
    }
    assert_eq!(read(&old), [("path".to_owned(), 3), ("x".to_owned(), 4)]);
    let labelled = SegmentFilter::label("kind", "none");
    assert_eq!(old.find(labelled, None).wait().expect("it runs").segments, []);
    let prefix = old.find(SegmentFilter::prefix("x"), None).wait().expect("it runs").segments;
    assert_eq!(prefix.iter().map(|segment| segment.path.as_str()).collect::<Vec<_>>(), ["x"]);
}

#[test]
fn a_node_that_has_no_files_yet_has_none() {
    let mut alone = TestCluster::unfounded(2, 1);
    alone.open(1);
    let none = alone.shard(1).view_from(LogIndex(0), Duration::from_millis(20)).wait();
    assert!(matches!(none, Err(ViewError::NotReadable { readable: None })), "{none:?}");
}

/// An old view with more than 1 GiB of deleted files ended every other view too.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_view_with_too_many_old_bytes_ends_and_a_younger_one_stays() {
    let cluster = TestCluster::new(1);
    let shard = cluster.shard(1).within(PATIENCE);
    let commit = |batch| shard.commit(batch).wait().expect("committed");
    let path = |number| format!("large/{number}");
    shard.put(path(0), vec![1; 8 * MIB]).wait().expect("put");
    commit((1..140).fold(Batch::new(), |batch, number| batch.copy(path(0), path(number))));
    let old = shard.current_view().wait().expect("complete");
    commit((0..120).map(path).fold(Batch::new(), Batch::delete));
    let young = shard.current_view().wait().expect("complete");
    commit((120..140).map(path).fold(Batch::new(), Batch::delete));
    until("the old view has ended", || old.get(path(0)).wait().err() == Some(LocateError::Gone));
    assert_eq!(young.get(path(139)).wait().expect("it is kept").read(..2).wait().expect("read"), [1, 1]);
}

/// A full disk ended every view, although the files of the oldest one made enough room.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_full_disk_ends_the_oldest_views_until_the_missing_file_fits() {
    let mut no_trash = TrashRules::default();
    no_trash.keep = Duration::ZERO;
    let cluster = TestCluster::with(3, |builder| builder.trash(no_trash));
    let [writer, reader] = [1, 3].map(|node| cluster.shard(node).within(PATIENCE));
    let views = [("tiny", MIB / 8), ("old", 24 * MIB), ("young", MIB)].map(|(path, bytes)| {
        writer.put(path, vec![1; bytes]).wait().expect("put");
        let view = reader.current_view().wait().expect("complete");
        writer.commit(Batch::new().delete(path)).wait().expect("deleted");
        (path, view)
    });
    reader.current_view().wait().expect("it has applied the deletions");
    cluster.fill_disk(3, 8 * MIB as u64);
    seal(&writer, "new", &vec![2; 12 * MIB]);
    let new =
        writer.batch([Change::register("new")], patient(Durability::Committed)).wait().expect("committed");
    view(&reader, new.index);
    assert_eq!(views.map(|(path, view)| view.get(path).wait().is_ok()), [false, false, true]);
}
