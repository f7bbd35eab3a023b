//! Tests of the event line: places, gaps, repeated entries, and changes that are held back.

use std::rc::Rc;

use super::*;
use crate::ids::{Digest, NodeId, SessionId, UnixNanos};
use crate::manifest::{Batch, Command, Operation, Registration, State, Tier};
use crate::raft::GroupRole;

fn entry() -> Rc<Entry> {
    let (mut state, session) = (State::new(), SessionId([1; 16]));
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

fn words(line: &EventLog, place: EventCursor) -> Result<Option<Vec<&'static str>>, EventsGone> {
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
    let told = line.after(place, |life| (life == 1).then_some(None))?;
    Ok(told.map(|events| events.into_iter().map(word).collect()))
}

/// Marks all events as written.
fn write(line: &mut EventLog) {
    let (head, events) = line.unwritten(LogIndex(0));
    line.wrote(head.after + events.len() as u64);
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
    let (mut line, entry) = (EventLog::new(2, None), entry());
    line.manifest_is_at(LogIndex(1));
    let start = line.end();
    line.begin(LogIndex(2));
    line.entry_event(&entry, EventKind::Registered);
    assert_eq!(words(&line, start), Ok(Some(vec![])), "it is not written");
    line.refused();
    assert_eq!(words(&line, start), Ok(Some(vec!["registered"])), "it cannot be");
    write(&mut line);
    line.change_here(&entry, Local::Landed);
    assert_eq!(words(&line, start), Ok(Some(vec!["registered"])), "the disk takes it again");
    write(&mut line);
    assert_eq!(words(&line, start), Ok(Some(vec!["registered", "installed"])));
    assert_eq!(words(&line, after(2, 1)), Ok(Some(vec!["installed"])));
    for nowhere in [after(2, 3), after(3, 1), after(1, 1)] {
        assert_eq!(words(&line, nowhere), Err(EventsGone), "{nowhere:?}");
    }
}

#[test]
fn memory_keeps_the_latest_events_and_the_unwritten_ones_up_to_a_limit() {
    let mut line = EventLog::new(2, None);
    line.manifest_is_at(LogIndex(1));
    let start = line.end();
    for _ in 0..EVENTS_UNWRITTEN_MAX {
        line.node_event(EventKind::RoleChanged { role: GroupRole::Leader, leader: None });
    }
    assert_eq!((line.latest.len(), line.is_broken()), (EVENTS_UNWRITTEN_MAX, false));
    write(&mut line);
    assert_eq!((line.latest.len(), line.is_unwritten()), (EVENTS_MAX, false));
    assert_eq!(words(&line, start), Ok(None), "the files have them");
    for _ in 0..=EVENTS_UNWRITTEN_MAX {
        line.node_event(EventKind::RoleChanged { role: GroupRole::Leader, leader: None });
    }
    assert!(line.is_broken());
    assert_eq!(words(&line, start), Err(EventsGone), "the files end before what is in memory");
    line.mended();
    let (head, rest) = line.unwritten(LogIndex(0));
    assert_eq!((head.after + rest.len() as u64, rest.len()), (line.end().number, EVENTS_UNWRITTEN_MAX));
}

#[test]
fn replayed_entries_are_reported_once_and_skipped_ones_are_a_gap() {
    let entry = entry();
    let mut line = EventLog::new(2, found(5, 3, true));
    line.manifest_is_at(LogIndex(1));
    for index in 2..=4 {
        line.begin(LogIndex(index));
        line.entry_event(&entry, EventKind::Updated);
    }
    write(&mut line);
    assert_eq!(words(&line, after(1, 5)), Ok(Some(vec!["updated"])), "of entry 4 alone");
    line.begin(LogIndex(6));
    assert_eq!(words(&line, after(1, 5)), Err(EventsGone), "entry 5 has come with a snapshot");
    let mut line = EventLog::new(2, found(5, 3, true));
    line.manifest_is_at(LogIndex(4));
    assert_eq!(words(&line, after(1, 5)), Err(EventsGone), "so has entry 4");
    let mut line = EventLog::new(2, found(5, 3, true));
    line.manifest_is_at(LogIndex(1));
    line.installed_snapshot(LogIndex(3));
    assert_eq!(words(&line, after(1, 5)), Ok(Some(vec![])), "a snapshot of what was told is no gap");
    line.installed_snapshot(LogIndex(4));
    assert_eq!(words(&line, after(1, 5)), Err(EventsGone));
}

#[test]
fn local_events_wait_until_the_log_has_replayed_the_reported_entries() {
    let entry = entry();
    let mut line = EventLog::new(2, found(5, 3, true));
    line.manifest_is_at(LogIndex(1));
    line.change_here(&entry, Local::Landed);
    assert!(!line.has_held_back() && !line.is_unwritten());
    line.begin(LogIndex(3));
    assert_eq!(line.take_held_back(), [(entry.id, Local::Landed)]);
    line.change_here(&entry, Local::Landed);
    write(&mut line);
    assert_eq!(words(&line, after(1, 5)), Ok(Some(vec!["installed"])));
}

#[test]
fn unreported_installations_are_reported_after_a_kill() {
    let entry = entry();
    let told = |line: &mut EventLog| {
        line.manifest_is_at(LogIndex(3));
        line.change_here(&entry, Local::Held);
        line.change_here(&entry, Local::Held);
        write(line);
        words(line, after(1, 5)).expect("no gap").expect("in memory")
    };
    assert_eq!(told(&mut EventLog::new(2, found(5, 3, true))), [""; 0], "a stop tells all");
    assert_eq!(told(&mut EventLog::new(2, found(5, 3, false))), ["installed"], "once");
    let mut line = EventLog::new(2, found(5, 3, false));
    let segment = Some(EventSegment { id: entry.id, path: "a".to_owned() });
    let cursor = after(1, 4);
    let repaired = Event { cursor, applied: LogIndex(3), segment, what: EventKind::Repaired };
    let damaged = Event { what: EventKind::Damaged, ..repaired.clone() };
    [&damaged, &repaired].into_iter().for_each(|event| line.restore(event));
    assert_eq!(told(&mut line), [""; 0], "it was told");
    let mut line = EventLog::new(2, found(5, 3, false));
    [&repaired, &damaged].into_iter().for_each(|event| line.restore(event));
    assert_eq!(told(&mut line), [""; 0], "a damaged segment has no event before a scrub reads it");
    line.verified(entry.id);
    line.take_held_back().into_iter().for_each(|(_, what)| line.change_here(&entry, what));
    assert_eq!(told(&mut line), ["repaired"]);
    let kept = found(5, 3, false).map(|found| EventsFound { installed_first: LogIndex(2), ..found });
    assert_eq!(told(&mut EventLog::new(2, kept)), [""; 0], "before the first file was begun");
}

/// A segment of the snapshot had landed just before a kill. A new entry that the start applied hid it from the look.
#[test]
fn entries_that_a_start_applies_hide_no_unreported_installation() {
    let mut line = EventLog::new(2, found(5, 3, false));
    line.begin(LogIndex(4));
    line.manifest_is_at(LogIndex(4));
    line.change_here(&entry(), Local::Held);
    write(&mut line);
    assert_eq!(words(&line, after(1, 5)), Ok(Some(vec!["installed"])));
}

#[test]
fn a_segment_held_before_its_entry_is_applied_is_reported_with_that_entry() {
    let entry = entry();
    // The files of an earlier start are missing, or its log is shorter than the segments that it has fetched.
    for (found, start) in [(None, after(2, 0)), (found(5, 1, true), after(1, 5))] {
        let mut line = EventLog::new(2, found);
        line.manifest_is_at(LogIndex(1));
        line.begin(LogIndex(2));
        line.entry_event(&entry, EventKind::Registered);
        line.change_here(&entry, Local::Held);
        write(&mut line);
        assert_eq!(words(&line, start), Ok(Some(vec!["registered", "installed"])));
        line.begin(LogIndex(3));
        line.change_here(&entry, Local::Held);
        assert!(!line.is_unwritten(), "once");
        assert!(line.told.ids.is_empty(), "what is not asked about again is not kept");
    }
    let mut line = EventLog::new(2, None);
    line.manifest_is_at(LogIndex(2));
    line.change_here(&entry, Local::Held);
    assert!(!line.is_unwritten(), "whoever begins has walked the manifest");
}

#[test]
fn each_damage_repair_and_loss_is_reported_once() {
    let (mut line, entry) = (EventLog::new(2, None), entry());
    line.manifest_is_at(LogIndex(2));
    let start = line.end();
    line.change_here(&entry, Local::Lost(LogIndex(1)));
    line.change_here(&entry, Local::Unavailable("not_here"));
    line.change_here(&entry, Local::Unavailable("not_here"));
    line.change_here(&entry, Local::Landed);
    for _ in 0..2 {
        line.change_here(&entry, Local::Lost(LogIndex(2)));
    }
    line.change_here(&entry, Local::Landed);
    line.change_here(&entry, Local::Lost(LogIndex(2)));
    line.forget(entry.id);
    line.change_here(&entry, Local::Unavailable("corrupt"));
    write(&mut line);
    let expected = ["unavailable", "installed", "damaged", "repaired", "damaged", "unavailable"];
    assert_eq!(words(&line, start), Ok(Some(expected.to_vec())), "what was never installed is not damaged");
    // An earlier start had installed the segment, and this start does not find it.
    let kept = found(5, 3, true).map(|found| EventsFound { installed: LogIndex(2), ..found });
    let mut line = EventLog::new(3, kept);
    line.manifest_is_at(LogIndex(3));
    line.change_here(&entry, Local::Lost(LogIndex(0)));
    write(&mut line);
    assert_eq!(words(&line, after(1, 5)), Ok(Some(vec!["damaged"])));
}

#[test]
fn a_start_without_events_does_not_change_the_cursor() {
    let kept = found(5, 3, true).map(|found| EventsFound { silent: Some(7), ..found });
    let mut line = EventLog::new(8, kept);
    line.manifest_is_at(LogIndex(3));
    assert_eq!(line.end(), after(1, 5), "the place is that of who told the last event");
    line.node_event(EventKind::RoleChanged { role: GroupRole::Leader, leader: None });
    assert_eq!(line.end(), after(7, 6));
    assert_eq!(words(&line, after(7, 5)), Ok(Some(vec![])));
}
