//! Tests events: their order, reading from a cursor of the consumer, and the gap error for events that no longer exist.

use std::time::Duration;

use ringway::limits::EVENTS_MAX;
use ringway::raft::GroupRole;
use ringway::testing::TestCluster;
use ringway::{
    Change, Durability, Event, EventCursor, EventKind, EventsError, NewSegment, SegmentId, Shard, block_on,
};

use crate::calls::ShortCalls;
use crate::nodes::{patient, register, seal};
use support::wait::{PATIENCE, until};

/// Reads `count` events of segments after a cursor. Events of roles are left out.
fn follow(shard: &Shard, mut after: EventCursor, count: usize) -> Vec<Event> {
    let mut all: Vec<Event> = Vec::new();
    while all.len() < count {
        let some = shard.next_events(after).wait().expect("no gap");
        after = some.last().expect("at least one").cursor;
        all.extend(some.into_iter().filter(|event| event.segment.is_some()));
    }
    all
}

fn words(events: &[Event]) -> Vec<String> {
    let word = |event: &Event| {
        let path = event.segment.as_ref().map_or("", |segment| &segment.path);
        match &event.what {
            EventKind::Registered => format!("registered {path}"),
            EventKind::Updated => format!("updated {path}"),
            EventKind::Deleted { reason } => format!("deleted {path} ({reason})"),
            EventKind::Installed => format!("installed {path}"),
            EventKind::Damaged => format!("damaged {path}"),
            EventKind::Repaired => format!("repaired {path}"),
            EventKind::Unavailable { why } => format!("unavailable {path} ({why})"),
            other @ (EventKind::RoleChanged { .. } | _) => format!("{other:?}"),
        }
    };
    events.iter().map(word).collect()
}

fn id_of(event: &Event) -> SegmentId {
    event.segment.as_ref().expect("it is about one").id
}

#[test]
fn events_arrive_in_order_and_can_be_read_again_from_any_cursor() {
    let nodes = TestCluster::new(1);
    let shard = nodes.shard(1);
    let start = shard.events_now().wait().expect("it runs");
    let first = register(&shard, "a", b"one");
    shard.wait_installed(first.index, PATIENCE).wait().expect("here");
    seal(&shard, "a", b"two");
    let second = shard.update(NewSegment::at("a"), patient(Durability::Committed)).wait().expect("committed");
    shard.wait_installed(second.index, PATIENCE).wait().expect("here");
    shard.delete("a", "why not", patient(Durability::Committed)).wait().expect("committed");
    let all = follow(&shard, start, 5);
    let expected = ["registered a", "installed a", "updated a", "installed a", "deleted a (why not)"];
    assert_eq!(words(&all), expected);
    assert!(all.is_sorted_by_key(|event| event.applied));
    assert_eq!((all[0].applied, id_of(&all[0])), (first.index, first.segments[0]));
    assert_eq!((all[3].applied, id_of(&all[3])), (second.index, second.segments[0]));
    assert_eq!(words(&follow(&shard, all[1].cursor, 3)), expected[2..], "from a place in the middle");
    assert_eq!(shard.events_now().wait().expect("it runs"), all[4].cursor);
}

#[test]
fn a_consumer_waits_for_the_next_event_and_one_that_goes_away_does_no_harm() {
    let nodes = TestCluster::new(1);
    let shard = nodes.shard(1);
    let before = register(&shard, "before", b"x");
    shard.wait_installed(before.index, PATIENCE).wait().expect("here");
    let now = shard.events_now().wait().expect("it runs");
    drop(shard.next_events(now));
    let follower = shard.clone();
    let waiting = std::thread::spawn(move || follower.next_events(now).wait());
    std::thread::sleep(Duration::from_millis(20));
    assert!(!waiting.is_finished(), "there is nothing to tell");
    register(&shard, "after", b"y");
    let told = waiting.join().expect("it ends").expect("told");
    assert_eq!(told[0].segment.as_ref().map(|segment| segment.path.as_str()), Some("after"));
}

#[test]
fn after_a_restart_a_consumer_goes_on_where_it_was_and_hears_nothing_twice() {
    let mut nodes = TestCluster::new(1);
    let start = nodes.shard(1).events_now().wait().expect("it runs");
    let mut all = Vec::new();
    for (round, path) in ["a", "b", "c"].into_iter().enumerate() {
        let shard = nodes.shard(1);
        let done = register(&shard, path, b"x");
        shard.wait_installed(done.index, PATIENCE).wait().expect("here");
        // In the second round no event is read before the restart.
        if round != 1 {
            let after = all.last().map_or(start, |event: &Event| event.cursor);
            all.extend(follow(&shard, after, if round == 0 { 2 } else { 4 }));
        }
        nodes.stop(1);
        nodes.open(1);
    }
    let expected =
        ["registered a", "installed a", "registered b", "installed b", "registered c", "installed c"];
    assert_eq!(words(&all), expected);
    assert_eq!(words(&follow(&nodes.shard(1), start, 6)), expected, "from the first place again");
    assert_ne!(all[1].cursor.life, all[5].cursor.life);
    // Restarts without any event keep the cursor valid, too.
    let now = nodes.shard(1).events_now().wait().expect("it runs");
    for _ in 0..2 {
        nodes.stop(1);
        nodes.open(1);
    }
    register(&nodes.shard(1), "d", b"x");
    assert_eq!(words(&follow(&nodes.shard(1), now, 2)), ["registered d", "installed d"]);
}

#[test]
fn an_unknown_cursor_is_a_gap_that_names_the_cursor_to_continue_from() {
    let nodes = TestCluster::new(1);
    let shard = nodes.shard(1);
    let settled = |path: &str| {
        let done = register(&shard, path, b"x");
        shard.wait_installed(done.index, PATIENCE).wait().expect("here");
    };
    settled("a");
    let now = shard.events_now().wait().expect("it runs");
    let (ahead, foreign) =
        (EventCursor { number: now.number + 1000, ..now }, EventCursor { life: now.life + 1, number: 1 });
    for nowhere in [ahead, foreign] {
        let Err(EventsError::Gap { now }) = block_on(shard.next_events(nowhere)) else { panic!("a place") };
        // After a gap, a consumer takes the new cursor, reads the manifest, and then the events after the cursor.
        assert_eq!(shard.segments(None, 10).wait().expect("a page").segments[0].path, "a");
        let path = format!("b{}", nowhere.life);
        settled(&path);
        assert_eq!(words(&follow(&shard, now, 1))[0], format!("registered {path}"));
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_consumer_that_is_far_behind_is_served_from_the_disk_and_nothing_is_left_out() {
    let nodes = TestCluster::new(1);
    let shard = nodes.shard(1);
    let start = shard.events_now().wait().expect("it runs");
    for round in 0..EVENTS_MAX / 500 + 1 {
        let paths: Vec<_> = (0..500).map(|at| format!("{round:03}-{at:03}")).collect();
        paths.iter().for_each(|path| seal(&shard, path, path.as_bytes()));
        let changes = paths.iter().map(|path| Change::Register(NewSegment::at(path)));
        let done = shard.batch(changes, patient(Durability::Committed)).wait().expect("committed");
        shard.wait_installed(done.index, PATIENCE).wait().expect("here");
    }
    let count = (EVENTS_MAX / 500 + 1) * 500;
    let all = words(&follow(&shard, start, 2 * count));
    let told = |word: &str| all.iter().filter(|told| told.starts_with(word)).count();
    assert_eq!((told("registered"), told("installed")), (count, count));
}

#[test]
fn role_changes_are_events() {
    let mut nodes = TestCluster::new(1);
    let now = nodes.shard(1).events_now().wait().expect("it runs");
    nodes.stop(1);
    nodes.open(1);
    let mut after = now;
    loop {
        let told = nodes.shard(1).next_events(after).wait().expect("no gap");
        let leads = EventKind::RoleChanged { role: GroupRole::Leader, leader: Some(nodes.config(1).node) };
        if told.iter().any(|event| event.what == leads && event.segment.is_none()) {
            return;
        }
        after = told.last().expect("at least one").cursor;
    }
}

#[test]
fn a_replica_reports_what_it_applies_and_what_it_has_landed() {
    let nodes = TestCluster::new(3);
    let replica = nodes.shard(3);
    let start = replica.events_now().wait().expect("it runs");
    let done = register(&nodes.shard(1), "a", b"one");
    let told = follow(&replica, start, 2);
    assert_eq!(words(&told), ["registered a", "installed a"]);
    assert!(told.iter().all(|event| id_of(event) == done.segments[0]));
}

/// A disk that is not mounted leaves an empty root like this one.
#[test]
fn a_known_node_that_starts_with_an_empty_root_says_so_as_an_event_and_a_warning() {
    let mut nodes = TestCluster::new(3);
    register(&nodes.shard(1), "a", b"one");
    nodes.stop(3);
    let root = nodes.root(3);
    std::fs::remove_dir_all(&root).expect("ours");
    std::fs::create_dir(&root).expect("made");
    nodes.open(3);
    let shard = nodes.shard(3);
    let mut after = EventCursor::default();
    until("the node says it", || {
        match shard.next_events(after).wait() {
            Ok(events) if events.iter().any(|event| event.what == EventKind::RootWasEmpty) => return true,
            Ok(events) => after = events.last().expect("at least one").cursor,
            Err(EventsError::Gap { now }) => after = now,
            Err(error) => panic!("{error}"),
        }
        false
    });
    let warnings = block_on(nodes.engine(3).admin().warnings()).expect("it runs");
    assert!(warnings.iter().any(|warning| warning.contains("root_must_exist")), "{warnings:?}");
}
