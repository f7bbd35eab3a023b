//! Tests of the event log: places, gaps, repeated entries, and changes that are held back.

use std::rc::Rc;

use super::*;
use crate::base::ids::{Digest, NodeId, SessionId, UnixNanos};
use crate::raft::GroupRole;
use crate::state::manifest::{Batch, Command, Operation, Registration, State, Tier};

fn entry() -> Rc<Entry> {
    let mut state = State::new();
    let session = SessionId([1; 16]);
    state.apply(LogIndex(1), &Command::OpenSession { session }.encode());
    let registration = Registration {
        path: "a".to_owned(),
        bytes: 1,
        root: Digest([1; 32]),
        flat: None,
        origin: NodeId(1),
        sealed_at: UnixNanos(1),
        tier: Tier(0),
        labels: Vec::new(),
    };
    let operations = vec![Operation::Register(registration)];
    let batch = Batch { session, number: 0, low_water: 0, proposed_at: UnixNanos(1), operations };
    state.apply(LogIndex(2), &Command::Batch(batch).encode());
    Rc::clone(state.by_path("a").expect("it is registered"))
}

fn words(log: &EventLog, place: EventCursor) -> Result<Option<Vec<&'static str>>, EventsGone> {
    let word = |event: Event| match event.what {
        EventKind::Registered => "registered",
        EventKind::Updated => "updated",
        EventKind::Deleted { .. } => "deleted",
        EventKind::Installed => "installed",
        EventKind::Damaged => "damaged",
        EventKind::Repaired => "repaired",
        EventKind::Unavailable { .. } => "unavailable",
        EventKind::RoleChanged { .. } => "role",
        EventKind::RootWasEmpty => "emptied",
    };
    let told = log.after(place, |life| (life == 1).then_some(None))?;
    Ok(told.map(|events| events.into_iter().map(word).collect()))
}

/// Marks all events as written.
fn write(log: &mut EventLog) {
    let (head, events) = log.unwritten(LogIndex(0));
    log.wrote(head.after + events.len() as u64);
}

fn after(life: u64, number: u64) -> EventCursor {
    EventCursor { life, number }
}

/// Returns the events that an earlier start has left, which reported the entries up to `applied`.
fn found(last: u64, applied: u64, closed: bool) -> Option<EventsFound> {
    let applied = LogIndex(applied);
    Some(EventsFound { last, life: Some(1), applied, closed, ..EventsFound::default() })
}

#[test]
fn events_are_delivered_only_once_written_and_a_failing_disk_blocks_no_consumer() {
    let mut log = EventLog::new(2, None);
    let entry = entry();
    log.manifest_is_at(LogIndex(1));
    let start = log.end();
    log.begin(LogIndex(2));
    log.entry_event(&entry, EventKind::Registered);
    assert_eq!(words(&log, start), Ok(Some(vec![])), "it is not written");
    log.refused();
    assert_eq!(words(&log, start), Ok(Some(vec!["registered"])), "it cannot be");
    write(&mut log);
    log.change_here(&entry, Local::Landed);
    assert_eq!(words(&log, start), Ok(Some(vec!["registered"])), "the disk takes it again");
    write(&mut log);
    assert_eq!(words(&log, start), Ok(Some(vec!["registered", "installed"])));
    assert_eq!(words(&log, after(2, 1)), Ok(Some(vec!["installed"])));
    for nowhere in [after(2, 3), after(3, 1), after(1, 1)] {
        assert_eq!(words(&log, nowhere), Err(EventsGone), "{nowhere:?}");
    }
}

#[test]
fn memory_keeps_the_latest_events_and_the_unwritten_ones_up_to_a_limit() {
    let mut log = EventLog::new(2, None);
    log.manifest_is_at(LogIndex(1));
    let start = log.end();
    for _ in 0..EVENTS_UNWRITTEN_MAX {
        log.node_event(EventKind::RoleChanged { role: GroupRole::Leader, leader: None });
    }
    assert_eq!((log.latest.len(), log.is_broken()), (EVENTS_UNWRITTEN_MAX, false));
    write(&mut log);
    assert_eq!((log.latest.len(), log.is_unwritten()), (EVENTS_MAX, false));
    assert_eq!(words(&log, start), Ok(None), "the files have them");
    for _ in 0..=EVENTS_UNWRITTEN_MAX {
        log.node_event(EventKind::RoleChanged { role: GroupRole::Leader, leader: None });
    }
    assert!(log.is_broken());
    assert_eq!(words(&log, start), Err(EventsGone), "the files end before what is in memory");
    log.mended();
    let (head, rest) = log.unwritten(LogIndex(0));
    assert_eq!((head.after + rest.len() as u64, rest.len()), (log.end().number, EVENTS_UNWRITTEN_MAX));
}

#[test]
fn replayed_entries_are_reported_once_and_skipped_ones_are_a_gap() {
    let entry = entry();
    let mut log = EventLog::new(2, found(5, 3, true));
    log.manifest_is_at(LogIndex(1));
    for index in 2..=4 {
        log.begin(LogIndex(index));
        log.entry_event(&entry, EventKind::Updated);
    }
    write(&mut log);
    assert_eq!(words(&log, after(1, 5)), Ok(Some(vec!["updated"])), "of entry 4 alone");
    log.begin(LogIndex(6));
    assert_eq!(words(&log, after(1, 5)), Err(EventsGone), "entry 5 has come with a snapshot");
    let mut log = EventLog::new(2, found(5, 3, true));
    log.manifest_is_at(LogIndex(4));
    assert_eq!(words(&log, after(1, 5)), Err(EventsGone), "so has entry 4");
    let mut log = EventLog::new(2, found(5, 3, true));
    log.manifest_is_at(LogIndex(1));
    log.installed_snapshot(LogIndex(3));
    assert_eq!(words(&log, after(1, 5)), Ok(Some(vec![])), "a snapshot of what was told is no gap");
    log.installed_snapshot(LogIndex(4));
    assert_eq!(words(&log, after(1, 5)), Err(EventsGone));
}

#[test]
fn local_events_wait_until_the_log_has_replayed_the_reported_entries() {
    let entry = entry();
    let mut log = EventLog::new(2, found(5, 3, true));
    log.manifest_is_at(LogIndex(1));
    log.change_here(&entry, Local::Landed);
    assert!(!log.has_held_back() && !log.is_unwritten());
    log.begin(LogIndex(3));
    assert_eq!(log.take_held_back(), [(entry.id, Local::Landed)]);
    log.change_here(&entry, Local::Landed);
    write(&mut log);
    assert_eq!(words(&log, after(1, 5)), Ok(Some(vec!["installed"])));
}

#[test]
fn unreported_installations_are_reported_after_a_kill() {
    let entry = entry();
    let told = |log: &mut EventLog| {
        log.manifest_is_at(LogIndex(3));
        log.change_here(&entry, Local::Held);
        log.change_here(&entry, Local::Held);
        write(log);
        words(log, after(1, 5)).expect("no gap").expect("in memory")
    };
    assert_eq!(told(&mut EventLog::new(2, found(5, 3, true))), [""; 0], "a stop tells all");
    assert_eq!(told(&mut EventLog::new(2, found(5, 3, false))), ["installed"], "once");
    let mut log = EventLog::new(2, found(5, 3, false));
    let segment = Some(EventSegment { id: entry.id, path: "a".to_owned() });
    let cursor = after(1, 4);
    let repaired = Event { cursor, applied: LogIndex(3), segment, what: EventKind::Repaired };
    let damaged = Event { what: EventKind::Damaged, ..repaired.clone() };
    [&damaged, &repaired].into_iter().for_each(|event| log.restore(event));
    assert_eq!(told(&mut log), [""; 0], "it was told");
    let mut log = EventLog::new(2, found(5, 3, false));
    [&repaired, &damaged].into_iter().for_each(|event| log.restore(event));
    assert_eq!(told(&mut log), [""; 0], "a damaged segment has no event before a scrub reads it");
    log.verified(entry.id);
    log.take_held_back().into_iter().for_each(|(_, what)| log.change_here(&entry, what));
    assert_eq!(told(&mut log), ["repaired"]);
    let kept = found(5, 3, false).map(|found| EventsFound { installed_first: LogIndex(2), ..found });
    assert_eq!(told(&mut EventLog::new(2, kept)), [""; 0], "before the first file was begun");
}

/// A segment of the snapshot had landed just before a kill. A new entry that the start applied hid it from the look.
#[test]
fn entries_that_a_start_applies_hide_no_unreported_installation() {
    let mut log = EventLog::new(2, found(5, 3, false));
    log.begin(LogIndex(4));
    log.manifest_is_at(LogIndex(4));
    log.change_here(&entry(), Local::Held);
    write(&mut log);
    assert_eq!(words(&log, after(1, 5)), Ok(Some(vec!["installed"])));
}

#[test]
fn a_segment_held_before_its_entry_is_applied_is_reported_with_that_entry() {
    let entry = entry();
    // The files of an earlier start are missing, or its log is shorter than the segments that it has fetched.
    for (found, start) in [(None, after(2, 0)), (found(5, 1, true), after(1, 5))] {
        let mut log = EventLog::new(2, found);
        log.manifest_is_at(LogIndex(1));
        log.begin(LogIndex(2));
        log.entry_event(&entry, EventKind::Registered);
        log.change_here(&entry, Local::Held);
        write(&mut log);
        assert_eq!(words(&log, start), Ok(Some(vec!["registered", "installed"])));
        log.begin(LogIndex(3));
        log.change_here(&entry, Local::Held);
        assert!(!log.is_unwritten(), "once");
        assert!(log.told.ids.is_empty(), "what is not asked about again is not kept");
    }
    let mut log = EventLog::new(2, None);
    log.manifest_is_at(LogIndex(2));
    log.change_here(&entry, Local::Held);
    assert!(!log.is_unwritten(), "a new consumer walks the manifest first");
}

#[test]
fn each_damage_repair_and_loss_is_reported_once() {
    let mut log = EventLog::new(2, None);
    let entry = entry();
    log.manifest_is_at(LogIndex(2));
    let start = log.end();
    log.change_here(&entry, Local::Lost(LogIndex(1)));
    log.change_here(&entry, Local::Unavailable("not_here"));
    log.change_here(&entry, Local::Unavailable("not_here"));
    log.change_here(&entry, Local::Landed);
    for _ in 0..2 {
        log.change_here(&entry, Local::Lost(LogIndex(2)));
    }
    log.change_here(&entry, Local::Landed);
    log.change_here(&entry, Local::Lost(LogIndex(2)));
    log.forget(entry.id);
    log.change_here(&entry, Local::Unavailable("corrupt"));
    write(&mut log);
    let expected = ["unavailable", "installed", "damaged", "repaired", "damaged", "unavailable"];
    assert_eq!(words(&log, start), Ok(Some(expected.to_vec())), "what was never installed is not damaged");
    // An earlier start had installed the segment, and this start does not find it.
    let kept = found(5, 3, true).map(|found| EventsFound { installed: LogIndex(2), ..found });
    let mut log = EventLog::new(3, kept);
    log.manifest_is_at(LogIndex(3));
    log.change_here(&entry, Local::Lost(LogIndex(0)));
    write(&mut log);
    assert_eq!(words(&log, after(1, 5)), Ok(Some(vec!["damaged"])));
}

#[test]
fn a_start_without_events_does_not_change_the_cursor() {
    let kept = found(5, 3, true).map(|found| EventsFound { silent: Some(7), ..found });
    let mut log = EventLog::new(8, kept);
    log.manifest_is_at(LogIndex(3));
    assert_eq!(log.end(), after(1, 5), "the place is that of who told the last event");
    log.node_event(EventKind::RoleChanged { role: GroupRole::Leader, leader: None });
    assert_eq!(log.end(), after(7, 6));
    assert_eq!(words(&log, after(7, 5)), Ok(Some(vec![])));
}
