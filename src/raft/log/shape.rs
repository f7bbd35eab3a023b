//! Conversion between entries and records, the same on disk and on the wire.

use openraft::EntryPayload;
use openraft::entry::RaftEntry;

use crate::raft::members::{members_payload, read_members_payload};
use crate::raft::own_log::OwnLog;
use crate::raft::payload::{CommandBytes, CommandFormat};
use crate::raft::types::{Entry, LogPosition};

use super::error::Fault;
use super::record::{Kind, Record};

/// Kind and content of an entry's record.
pub(in crate::raft) struct Shape {
    kind: Kind,
    content: Content,
}

enum Content {
    None,
    Command(CommandBytes),
    Members(Vec<u8>),
}

impl Shape {
    pub(in crate::raft) fn of(entry: &Entry) -> Self {
        match &entry.payload {
            EntryPayload::Blank => Self { kind: Kind::Blank, content: Content::None },
            EntryPayload::Normal(bytes) => {
                let kind = match bytes.format() {
                    format if bytes.time().is_some() && format.has_files() => Kind::DatedInline,
                    _ if bytes.time().is_some() => Kind::Dated,
                    CommandFormat::V1 => Kind::Command,
                    CommandFormat::V2 => Kind::CommandV2,
                    CommandFormat::V3 => Kind::CommandV3,
                    CommandFormat::V5 => Kind::CommandV5,
                    CommandFormat::V6 => Kind::CommandV6,
                    CommandFormat::V7 => Kind::CommandV7,
                    CommandFormat::V9 => Kind::CommandV9,
                    CommandFormat::V9Inline => Kind::CommandV9Inline,
                    CommandFormat::V10 => Kind::CommandV10,
                    CommandFormat::V11 => Kind::CommandV11,
                    CommandFormat::V13 => Kind::CommandV13,
                    CommandFormat::V13Inline => Kind::CommandV13Inline,
                    CommandFormat::V16 => Kind::CommandV16,
                    CommandFormat::V16Inline => Kind::CommandV16Inline,
                    CommandFormat::V20 => unreachable!("a leader dates every command of level 20"),
                };
                Self { kind, content: Content::Command(bytes.clone()) }
            }
            EntryPayload::Membership(members) => {
                Self { kind: Kind::Members, content: Content::Members(members_payload(members)) }
            }
        }
    }

    pub(in crate::raft) fn payload(&self) -> &[u8] {
        match &self.content {
            Content::None => &[],
            Content::Command(bytes) => bytes.stored(),
            Content::Members(bytes) => bytes,
        }
    }

    pub(in crate::raft) fn record(&self, point: LogPosition) -> Record<'_> {
        Record { kind: self.kind, term: point.term, index: point.index, payload: self.payload() }
    }
}

/// Returns the entry of a record. `command` returns the bytes of a command of the given length.
pub(in crate::raft) fn entry_of(
    record: &Record<'_>,
    own: &OwnLog,
    command: impl FnOnce(usize) -> CommandBytes,
) -> Result<Entry, Fault> {
    let payload = match record.kind {
        Kind::Blank => EntryPayload::Blank,
        Kind::Command => EntryPayload::Normal(command(record.payload.len())),
        Kind::CommandV2 => EntryPayload::Normal(command(record.payload.len()).in_format(CommandFormat::V2)),
        Kind::CommandV3 => EntryPayload::Normal(command(record.payload.len()).in_format(CommandFormat::V3)),
        Kind::CommandV5 => EntryPayload::Normal(command(record.payload.len()).in_format(CommandFormat::V5)),
        Kind::CommandV6 => EntryPayload::Normal(command(record.payload.len()).in_format(CommandFormat::V6)),
        Kind::CommandV7 => EntryPayload::Normal(command(record.payload.len()).in_format(CommandFormat::V7)),
        Kind::CommandV9 => EntryPayload::Normal(command(record.payload.len()).in_format(CommandFormat::V9)),
        Kind::CommandV9Inline => {
            EntryPayload::Normal(command(record.payload.len()).in_format(CommandFormat::V9Inline))
        }
        Kind::CommandV10 => EntryPayload::Normal(command(record.payload.len()).in_format(CommandFormat::V10)),
        Kind::CommandV11 => EntryPayload::Normal(command(record.payload.len()).in_format(CommandFormat::V11)),
        Kind::CommandV13 => EntryPayload::Normal(command(record.payload.len()).in_format(CommandFormat::V13)),
        Kind::CommandV13Inline => {
            EntryPayload::Normal(command(record.payload.len()).in_format(CommandFormat::V13Inline))
        }
        Kind::CommandV16 => EntryPayload::Normal(command(record.payload.len()).in_format(CommandFormat::V16)),
        Kind::CommandV16Inline => {
            EntryPayload::Normal(command(record.payload.len()).in_format(CommandFormat::V16Inline))
        }
        Kind::Dated | Kind::DatedInline => {
            let dated = command(record.payload.len()).with_own_date();
            let dated = dated.filter(|dated| dated.format().has_files() == record.kind.has_files());
            EntryPayload::Normal(dated.ok_or(Fault::Content)?)
        }
        Kind::Members => {
            let members = read_members_payload(record.payload, own, record.index);
            EntryPayload::Membership(members.map_err(|_| Fault::Content)?)
        }
        Kind::Head
        | Kind::Batch
        | Kind::Vote
        | Kind::Committed
        | Kind::Truncated
        | Kind::Purged
        | Kind::SnapshotHead
        | Kind::SnapshotPart
        | Kind::SnapshotEnd => return Err(Fault::Content),
    };
    let id = LogPosition { term: record.term, index: record.index }.log_id().ok_or(Fault::Content)?;
    Ok(Entry::new(id, payload))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::ids::{LogIndex, Term, UnixNanos};

    #[test]
    fn a_jump_reads_back_and_a_date_that_is_too_short_for_one_is_refused() {
        let command = CommandBytes::with_jump(b"command", CommandFormat::V16, UnixNanos(99), UnixNanos(77));
        let read = |bytes: &[u8]| CommandBytes::copy_of(bytes).with_own_date();
        let back = read(command.stored()).expect("it has a date");
        assert_eq!((&*back, back.format(), back.switches()), (&b"command"[..], CommandFormat::V16, true));
        assert_eq!((back.jumped_from(), back.time()), (Some(UnixNanos(99)), Some(UnixNanos(77))));
        assert_eq!(read(&command.stored()[8..]), None);
    }

    #[test]
    fn a_dated_command_reads_back_with_its_format_and_a_record_without_a_valid_date_is_refused() {
        let point = LogPosition { term: Term(2), index: LogIndex(5) };
        let read = |record: &Record<'_>| {
            entry_of(record, &OwnLog::NOBODY, |_| CommandBytes::copy_of(record.payload))
        };
        for format in [
            CommandFormat::V1,
            CommandFormat::V7,
            CommandFormat::V16,
            CommandFormat::V16Inline,
            CommandFormat::V20,
        ] {
            let command =
                CommandBytes::dated(b"command", format, UnixNanos(77), format == CommandFormat::V20);
            assert_eq!((&*command, command.time()), (&b"command"[..], Some(UnixNanos(77))));
            let id = point.log_id().expect("an entry");
            let shape = Shape::of(&Entry::new(id, EntryPayload::Normal(command.clone())));
            let record = shape.record(point);
            assert!(
                matches!(read(&record).map(|entry| entry.payload), Ok(EntryPayload::Normal(back)) if back == command)
            );
            let other = if format.has_files() { Kind::Dated } else { Kind::DatedInline };
            assert!(read(&Record { kind: other, ..record }).is_err());
            assert!(read(&Record { payload: &record.payload[8..], ..record }).is_err());
            assert!(read(&Record { payload: &[0xff; 9], ..record }).is_err());
        }
    }
}
