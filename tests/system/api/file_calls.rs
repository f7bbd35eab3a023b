//! The short calls of a shard do the same as the long ones.

use std::fs;
use std::io::Read;

use futures_util::StreamExt;
use ringway::admin::{new_cluster_id, new_secret};
use ringway::testing::TestCluster;
use ringway::{
    Change, ChangeOptions, Durability, EventCursor, EventKind, NewSegment, SegmentFilter, SegmentRef,
    block_on,
};

use crate::calls::ShortCalls;
use support::wait::PATIENCE;

#[test]
fn files_are_registered_updated_and_opened_by_their_paths_and_followed_as_a_stream() {
    let nodes = TestCluster::new(1);
    let shard = nodes.engine(1).shards().next().expect("one");
    let write = |name: &str, text: &str| fs::write(shard.directory().join(name), text).expect("written");
    write("a", "one");
    write("b", "two");
    let options = ChangeOptions::durable(Durability::LandedQuorum).within(PATIENCE);
    let first = shard.register("a".into(), options).wait().expect("committed");
    let labelled = NewSegment::at("b").label("kind", "table");
    shard.register(labelled, options).wait().expect("committed");
    write("new", "three");
    fs::rename(shard.directory().join("new"), shard.directory().join("a")).expect("renamed");
    shard.update("a".into(), options).wait().expect("committed");
    let read = |which: SegmentRef| {
        let mut text = String::new();
        block_on(shard.open_file(which)).expect("here").file.read_to_string(&mut text).expect("read");
        text
    };
    assert_eq!((read("a".into()), read("b".into())), ("three".to_owned(), "two".to_owned()));
    assert!(block_on(shard.open_file(first.segments[0])).is_err(), "the first version was replaced");
    shard.batch([Change::delete("b", "test")], options).wait().expect("committed");
    let told: Vec<_> = block_on(
        shard
            .follow(EventCursor::default())
            .map(|event| event.expect("it is kept"))
            .filter_map(|event| async move { Some((event.what, event.segment?.path)) })
            .take_while(|(what, _)| std::future::ready(!matches!(what, EventKind::Deleted { .. })))
            .collect(),
    );
    let has = |what: EventKind, path: &str| told.contains(&(what, path.to_owned()));
    assert!(
        has(EventKind::Registered, "a") && has(EventKind::Updated, "a") && has(EventKind::Registered, "b")
    );
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_segments_are_found_by_prefix_and_label_in_pages_of_one_version() {
    let nodes = TestCluster::new(1);
    let shard = nodes.engine(1).shards().next().expect("one");
    let names = ["a", "a/b", "ab", "b/1", "b/2", "c"].map(|name| name.replace("a/b", "aa/b"));
    let changes: Vec<_> = names
        .iter()
        .map(|name| {
            let file = shard.directory().join(name);
            fs::create_dir_all(file.parent().expect("below")).expect("made");
            fs::write(file, name).expect("written");
            let parity = if name.len() % 2 == 0 { "even" } else { "odd" };
            Change::Register(NewSegment::at(name.as_str()).label("length", parity))
        })
        .collect();
    let done = shard
        .batch(changes, ChangeOptions::from(Durability::Committed).within(PATIENCE))
        .wait()
        .expect("committed");
    let found = |filter| {
        let page = shard.find(filter, None).wait().expect("it runs");
        assert!(page.index >= done.index && page.next.is_none());
        page.segments.into_iter().map(|segment| segment.path).collect::<Vec<_>>()
    };
    assert_eq!(found(SegmentFilter::All), ["a", "aa/b", "ab", "b/1", "b/2", "c"]);
    assert_eq!(found(SegmentFilter::prefix("a")), ["a", "aa/b", "ab"], "the path itself counts");
    assert_eq!(found(SegmentFilter::prefix("b/")), ["b/1", "b/2"]);
    assert_eq!(found(SegmentFilter::prefix("d")), [""; 0]);
    assert_eq!(found(SegmentFilter::label("length", "even")), ["aa/b", "ab"]);
    assert_eq!(found(SegmentFilter::label("length", "none")), [""; 0]);
    let more: Vec<_> = (0..1200)
        .map(|number| {
            let name = format!("many/{number:04}");
            fs::create_dir_all(shard.directory().join("many")).expect("made");
            fs::write(shard.directory().join(&name), &name).expect("written");
            Change::Register(NewSegment::from(name).label("many", "yes"))
        })
        .collect();
    for part in more.chunks(400) {
        let options = ChangeOptions::default().within(PATIENCE);
        shard.batch(part.to_vec(), options).wait().expect("committed");
    }
    for filter in [SegmentFilter::prefix("many/"), SegmentFilter::label("many", "yes")] {
        let (mut after, mut count, mut pages) = (None, 0, 0);
        loop {
            let page = shard.find(filter.clone(), after).wait().expect("it runs");
            (count, pages, after) = (count + page.segments.len(), pages + 1, page.next);
            if after.is_none() {
                break;
            }
        }
        assert_eq!((count, pages), (1200, 2), "{filter:?}");
    }
}

#[test]
fn a_drawn_secret_and_cluster_id_are_valid_and_never_the_same() {
    assert!(ringway::admin::access::admin_token(&new_secret()).is_ok());
    assert_ne!(new_secret(), new_secret());
    assert_ne!(new_cluster_id(), new_cluster_id());
}
