//! Tests the results of the C interface, by calls from Rust.

use std::ffi::{CStr, CString, c_char, c_void};
use std::ptr::{null, null_mut};

use ringway::capi::RingwayResult::{End, Invalid, NotReached, Ok as Done, Stopped};
use ringway::capi::*;
use ringway::limits::PAGE_ENTRIES_MAX;
use ringway::testing::TestCluster;

use crate::nodes::{CLUSTER, FETCHED_BYTES, SECRET, seal_in};
use support::wait::{PATIENCE, until, until_some};

pub const MILLIS: u64 = PATIENCE.as_millis() as u64;
pub const ALL: i32 = RingwayDurability::All as i32;

pub fn text(text: impl ToString) -> CString {
    CString::new(text.to_string()).expect("no zero byte")
}

pub fn last_error() -> String {
    unsafe { CStr::from_ptr(ringway_last_error()) }.to_string_lossy().into_owned()
}

/// Describes node 1 of `count` nodes.
pub fn described(nodes: &TestCluster, count: usize) -> *mut RingwayConfig {
    let (cluster, secret, root) = (text(CLUSTER), text(SECRET), text(nodes.root(1).display()));
    let mut config = null_mut();
    assert_eq!(
        unsafe { ringway_config_new(cluster.as_ptr(), secret.as_ptr(), root.as_ptr(), &mut config) },
        Done
    );
    for node in 1..=count {
        assert_eq!(
            unsafe { ringway_config_member(config, node as u64, text(nodes.address(node)).as_ptr()) },
            Done
        );
    }
    assert_eq!(unsafe { ringway_config_node(config, 1, text(nodes.address(1)).as_ptr()) }, Done);
    config
}

/// Opens a node, frees its description, and founds the cluster.
pub fn opened(config: *mut RingwayConfig) -> *mut RingwayEngine {
    let mut engine = null_mut();
    assert_eq!(unsafe { ringway_open(config, &mut engine) }, Done);
    unsafe { ringway_config_free(config) };
    until("the cluster is founded", || unsafe { ringway_bootstrap(engine) } == Done);
    engine
}

pub fn seal(nodes: &TestCluster, path: &str, bytes: usize) -> CString {
    seal_in(&nodes.root(1).join("shard-0000/segments"), path, &vec![7; bytes]);
    text(path)
}

#[test]
fn a_committed_change_without_a_majority_is_not_reached() {
    let mut nodes = TestCluster::unfounded(2, 1);
    nodes.open(2);
    let engine = opened(described(&nodes, 2));
    // A folder under its name keeps the file from the other node.
    seal_in(nodes.shard(2).directory(), "file/stray", b"stray");
    let path = seal(&nodes, "file", FETCHED_BYTES);
    let register = |durability, millis| unsafe {
        ringway_register(engine, 0, path.as_ptr(), durability, millis, null_mut())
    };
    assert_eq!(register(RingwayDurability::Committed as i32, MILLIS), Done);
    let quorum = RingwayDurability::Quorum as i32;
    assert_eq!(
        until_some("it is answered", || Some(register(quorum, 300)).filter(|it| *it != RingwayResult::Retry)),
        NotReached
    );
    std::fs::remove_file(nodes.shard(2).directory().join("file/stray")).expect("removed");
    assert_eq!(register(quorum, MILLIS), Done);
    unsafe { ringway_shut_down(engine) };
}

/// Regression test: the call returned OK when its time ended, while one node lacked the content.
#[test]
fn a_durability_that_is_not_reached_has_a_result_of_its_own() {
    let mut nodes = TestCluster::unfounded(3, 1);
    nodes.open(2);
    nodes.open(3);
    let engine = opened(described(&nodes, 3));
    let register = |path: &CStr, millis| {
        let mut index = 0;
        (unsafe { ringway_register(engine, 0, path.as_ptr(), ALL, millis, &mut index) }, index)
    };
    assert_eq!(register(&seal(&nodes, "first", FETCHED_BYTES), MILLIS).0, Done);
    nodes.stop(3);
    let (path, mut last) = (seal(&nodes, "second", FETCHED_BYTES + 1), (Done, 0));
    until("the change is committed", || {
        last = register(&path, 500);
        last.0 != RingwayResult::Retry
    });
    assert!(last.0 == NotReached && last.1 > 0, "{last:?}");
    let why = last_error();
    assert!(why.contains("committed") && why.contains("of 3 nodes"), "{why}");
    nodes.open(3);
    assert_eq!(register(&path, MILLIS).0, Done);
    assert!(nodes.shard(3).directory().join("second").exists());
    unsafe { ringway_shut_down(engine) };
}

/// Regression test: a failure between two pages lost the cursor, and the next call said that the listing was complete.
#[test]
fn a_listing_that_fails_between_two_pages_does_not_end() {
    let nodes = TestCluster::unfounded(1, 1);
    let engine = opened(described(&nodes, 1));
    let (mut batch, mut view, mut index) = (null_mut(), null_mut(), 0);
    assert_eq!(unsafe { ringway_batch_new(&mut batch) }, Done);
    for number in 0..=PAGE_ENTRIES_MAX {
        assert_eq!(
            unsafe { ringway_batch_register(batch, seal(&nodes, &number.to_string(), 0).as_ptr()) },
            Done
        );
    }
    assert_eq!(unsafe { ringway_apply(engine, 0, batch, ALL, MILLIS, &mut index) }, Done);
    unsafe { ringway_batch_free(batch) };
    assert_eq!(unsafe { ringway_view(engine, 0, index, MILLIS, &mut view) }, Done);
    let next = || unsafe { ringway_view_next(view, &mut RingwaySegment::default()) };
    assert!((0..=PAGE_ENTRIES_MAX).all(|_| next() == Done) && next() == End);
    assert!((0..PAGE_ENTRIES_MAX).all(|_| next() == Done));
    unsafe { ringway_shut_down(engine) };
    assert_eq!([next(), next()], [Stopped, Stopped]);
    unsafe { ringway_view_free(view) };
}

unsafe extern "C" fn count(_event: *const RingwayEvent, counter: *mut c_void) {
    unsafe { *counter.cast::<usize>() += 1 };
}

/// Regression test: a poll gave up before the core could answer, so it missed the events that waited.
#[test]
fn a_poll_without_a_time_gets_the_events_that_wait() {
    let nodes = TestCluster::unfounded(1, 1);
    let engine = opened(described(&nodes, 1));
    let now = || {
        let mut cursor = null_mut();
        assert_eq!(unsafe { ringway_events_now(engine, 0, &mut cursor) }, Done);
        let copy = unsafe { CStr::from_ptr(cursor) }.to_owned();
        unsafe { ringway_text_free(cursor) };
        copy
    };
    let poll = |cursor: &CStr, millis| {
        let mut events = 0_usize;
        let result = unsafe {
            ringway_events(engine, 0, cursor.as_ptr(), millis, Some(count), (&raw mut events).cast())
        };
        (result, events > 0)
    };
    let (before, path) = (now(), seal(&nodes, "file", 10));
    assert_eq!(unsafe { ringway_register(engine, 0, path.as_ptr(), ALL, MILLIS, null_mut()) }, Done);
    assert_eq!(poll(&before, u64::MAX), (Done, true));
    assert!((0..100).all(|_| poll(&before, 0) == (Done, true)));
    until("no event is left", || [0, 20].map(|millis| poll(&now(), millis)) == [(End, false); 2]);
    unsafe { ringway_shut_down(engine) };
}

/// Regression test: a null place gave OK and leaked the result, even a running node. A null function was called.
#[test]
fn a_null_function_and_a_null_place_for_a_result_are_refused() {
    let nodes = TestCluster::unfounded(1, 1);
    let config = described(&nodes, 1);
    assert_eq!(unsafe { ringway_open(config, null_mut()) }, Invalid);
    let engine = opened(config);
    let (mut view, mut cursor, mut index) = (null_mut(), null_mut::<c_char>(), 0);
    let (path, cluster) = (seal(&nodes, "file", 10), text(CLUSTER));
    assert_eq!(unsafe { ringway_events_now(engine, 0, &mut cursor) }, Done);
    assert_eq!(unsafe { ringway_register(engine, 0, path.as_ptr(), ALL, MILLIS, &mut index) }, Done);
    assert_eq!(unsafe { ringway_view(engine, 0, index, MILLIS, &mut view) }, Done);
    let results = [
        unsafe { ringway_config_new(cluster.as_ptr(), text(SECRET).as_ptr(), path.as_ptr(), null_mut()) },
        unsafe { ringway_batch_new(null_mut()) },
        unsafe { ringway_status(engine, null_mut()) },
        unsafe { ringway_events_now(engine, 0, null_mut()) },
        unsafe { ringway_events(engine, 0, cursor, MILLIS, None, null_mut()) },
        unsafe { ringway_events(engine, 0, null(), MILLIS, Some(count), null_mut()) },
        unsafe { ringway_view(engine, 0, index, MILLIS, null_mut()) },
        unsafe { ringway_view_open(view, path.as_ptr(), null_mut()) },
    ];
    assert_eq!(results, [Invalid; 8]);
    unsafe { ringway_text_free(cursor) };
    unsafe { ringway_view_free(view) };
    unsafe { ringway_shut_down(engine) };
}

unsafe extern "C" fn keep_reason(event: *const RingwayEvent, reasons: *mut c_void) {
    let (event, reasons) = (unsafe { &*event }, unsafe { &mut *reasons.cast::<Vec<CString>>() });
    if !event.reason.is_null() {
        reasons.push(unsafe { CStr::from_ptr(event.reason) }.to_owned());
    }
}

/// Regression test: the header promised the reason of a deletion in events, which had no field for it.
#[test]
fn segments_and_events_have_the_fields_of_interface_2() {
    let nodes = TestCluster::unfounded(1, 1);
    let engine = opened(described(&nodes, 1));
    let (mut batch, mut view, mut cursor, mut info, mut index) =
        (null_mut(), null_mut(), null_mut(), null(), 0);
    assert_eq!(unsafe { ringway_events_now(engine, 0, &mut cursor) }, Done);
    for path in ["kept", "gone"].map(|path| seal(&nodes, path, 10)) {
        assert_eq!(unsafe { ringway_register(engine, 0, path.as_ptr(), ALL, MILLIS, null_mut()) }, Done);
    }
    assert_eq!(unsafe { ringway_batch_new(&mut batch) }, Done);
    assert_eq!(unsafe { ringway_batch_update(batch, seal(&nodes, "kept", 20).as_ptr()) }, Done);
    assert_eq!(unsafe { ringway_batch_delete(batch, c"gone".as_ptr(), c"merged".as_ptr()) }, Done);
    assert_eq!(unsafe { ringway_apply(engine, 0, batch, ALL, MILLIS, &mut index) }, Done);
    assert_eq!(unsafe { ringway_view(engine, 0, index, MILLIS, &mut view) }, Done);
    assert_eq!(unsafe { ringway_view_next_info(view, null_mut()) }, Invalid);
    assert_eq!(unsafe { ringway_view_next_info(view, &mut info) }, Done);
    let RingwaySegmentInfo { segment, origin, version, .. } = unsafe { *info };
    assert_eq!(
        (unsafe { CStr::from_ptr(segment.path) }, segment.bytes, origin, version),
        (c"kept", 20, 1, 2)
    );
    assert_eq!(unsafe { ringway_view_next_info(view, &mut info) }, End);
    let mut reasons = Vec::<CString>::new();
    until("the deletion is told", || {
        let context = (&raw mut reasons).cast();
        assert_eq!(unsafe { ringway_events(engine, 0, cursor, MILLIS, Some(keep_reason), context) }, Done);
        !reasons.is_empty()
    });
    assert_eq!(reasons, [text("merged")]);
    unsafe { ringway_text_free(cursor) };
    unsafe { ringway_batch_free(batch) };
    unsafe { ringway_view_free(view) };
    unsafe { ringway_shut_down(engine) };
}

#[test]
fn puts_and_reads_of_objects_check_their_arguments_and_conditions() {
    let nodes = TestCluster::unfounded(1, 1);
    let (engine, path) = (opened(described(&nodes, 1)), text("object"));
    let content = Vec::from_iter((0..(2 << 20) + 9).map(|at| (at % 251) as u8));
    let put = |content: *const u8, length, condition: i32| unsafe {
        ringway_put(engine, 0, path.as_ptr(), content.cast(), length, condition, null(), MILLIS, null_mut())
    };
    let (mut object, mut length, absent) = (null_mut(), 0, RingwayCondition::Absent as i32);
    let mut get =
        || unsafe { ringway_get(engine, 0, path.as_ptr(), MILLIS, &mut object, null_mut(), &mut length) };
    let wrong = [put(null(), 1, 0), put(null(), 0, 3), put(null(), 0, RingwayCondition::Unchanged as i32)];
    assert_eq!((wrong, get()), ([Invalid; 3], RingwayResult::NotFound));
    assert_eq!(put(content.as_ptr(), content.len(), absent), Done);
    assert_eq!((put(null(), 0, absent), get()), (RingwayResult::ConditionFailed, Done));
    assert_eq!((put(null(), 0, 0), length), (Done, content.len() as u64));

    let (mut buffer, mut count) = (vec![0_u8; content.len()], 0);
    for (offset, expected) in [(7, &content[7..]), (u64::MAX, &[])] {
        let read = unsafe {
            ringway_object_read(object, offset, buffer.as_mut_ptr().cast(), buffer.len(), &mut count)
        };
        assert!(read == Done && buffer[..count] == *expected, "from {offset}");
    }
    assert_eq!(unsafe { ringway_object_read(object, 0, null_mut(), 1, &mut count) }, Invalid);
    unsafe { ringway_object_free(object) };
    unsafe { ringway_shut_down(engine) };
}

#[test]
fn a_node_that_never_founds_finds_its_grown_cluster_and_the_trash_can_be_switched_off() {
    let mut nodes = TestCluster::new(1).and_spares(1);
    nodes.open(2);
    let role = ringway::admin::members::MemberRole::NonVoter;
    nodes
        .engine(1)
        .admin()
        .add_member(ringway::NodeId(2), nodes.address(2), role, PATIENCE)
        .wait()
        .expect("added");
    nodes.shard(1).put("mistake", "content").wait().expect("committed");
    nodes.shard(1).commit(ringway::Batch::new().delete("mistake")).wait().expect("committed");
    let trashed =
        |nodes: &TestCluster| nodes.engine(1).admin().trash_status().wait().expect("it answers").files;
    until("the trash has the file", || trashed(&nodes) == 1);
    until("node 2 has joined", || nodes.engine(2).status().wait().is_ok_and(|status| status.ready));
    nodes.stop(1);

    let (config, mut engine) = (described(&nodes, 1), null_mut());
    assert_eq!(unsafe { ringway_open(config, &mut engine) }, Invalid);
    assert!(last_error().contains("ringway_config_never_found"), "{}", last_error());
    unsafe { ringway_config_free(config) };
    let config = described(&nodes, 1);
    assert_eq!(unsafe { ringway_config_never_found(config) }, Done);
    assert_eq!(unsafe { ringway_config_trash(config, 0) }, Done);
    unsafe { ringway_shut_down(opened(config)) };
    nodes.open(1);
    assert_eq!(trashed(&nodes), 0, "the start without a trash has emptied it");
}
