//! Compares docs/internals/formats.md with the code: every vector is decoded, encoded and compared, and every table has
//! to match the code.

use ringway::digest::{
    ChunkList, Kernel, TreeAndFlat, VerifiedChunks, chunk_digest, root_digest, sidecar_decode, sidecar_encode,
};
use ringway::growing_rules::{Ballot, Copy, History, Listing, RedoEntry, TailRecord, Term};
use ringway::health_rules::VerifiedTimes;
use ringway::limits::CHUNK_BYTES;
use ringway::manifest::ReadableVersion;
use ringway::raft::GroupRole;
use ringway::records::{
    Change, EventBatch, EventsHead, Facts, Held, NewSegment, QueueRecord, Refused, Sent, SessionRecord,
    decode_change, encode_change, put_batch, put_events_batch, put_events_head, put_head, read_events,
    replay,
};
use ringway::segment::{Identity, Ownership, records_in};
use ringway::shard::{decode_event, decode_readable, encode_event, encode_readable};
use ringway::status::{SessionId, UnixNanos};
use ringway::wire::archive::{ArchiveHeader, ArchiveKind, archive_buffer, open_archive, seal_archive};
use ringway::wire::{
    Class, HEADER_BYTES, Header, Kind, Purpose, PutAnswer, PutStep, Refusal, Role, TailAnswer, TailStep,
};
use ringway::{Digest, Event, EventCursor, EventKind, EventSegment, LogIndex, NodeId, SegmentId};

mod document;
mod samples;

use document::{Vector, forms, table, text, unhex, vectors};
use samples::Sample;

const HEADER_FIELDS: usize = 11;

/// Returns each kind of frame with its vector and its sample.
fn frames() -> Vec<(Kind, Vector, Sample)> {
    let vectors = vectors(&text(), "frame");
    let samples = samples::all();
    assert_eq!(vectors.len(), Kind::ALL.len(), "one vector for each kind");
    assert_eq!(samples.len(), Kind::ALL.len(), "one sample for each kind");
    let both = vectors.into_iter().zip(samples);
    Kind::ALL.iter().zip(both).map(|(kind, (vector, sample))| (*kind, vector, sample)).collect()
}

/// Returns the frame as it is sent over the wire.
fn whole(sample: &Sample) -> Vec<u8> {
    let mut out = Vec::new();
    let header = sample.envelope.encode(&sample.body, sample.payload.len(), &mut out).unwrap();
    if sample.envelope.tagged {
        out.extend_from_slice(&samples::tag());
    }
    out.extend_from_slice(sample.payload);
    assert_eq!(out.len(), header.frame_bytes());
    out
}

#[test]
fn every_frame_is_written_as_its_vector() {
    for (kind, vector, sample) in frames() {
        assert_eq!(sample.body.kind(), kind);
        assert_eq!(vector.name, format!("frame {kind}"));
        let (found, expected) = (whole(&sample), vector.bytes());
        assert_eq!(found, expected, "{kind}: {found:02x?}");
    }
}

#[test]
fn every_vector_is_read_as_its_frame() {
    for (kind, vector, sample) in frames() {
        let bytes = vector.bytes();
        let (head, rest) = bytes.split_first_chunk::<HEADER_BYTES>().unwrap();
        let header = Header::decode(head).unwrap();
        assert_eq!((header.kind, header.group), (kind, sample.envelope.group));
        assert_eq!((header.stream, header.sequence), (sample.envelope.stream, sample.envelope.sequence));
        assert_eq!((header.tagged, header.payload_bytes), (sample.envelope.tagged, sample.payload.len()));
        assert_eq!(header.frame_bytes(), bytes.len());
        let (body, behind) = rest.split_at(header.body_bytes);
        assert_eq!(header.decode_body(body), Ok(sample.body), "{kind}");
        assert_eq!(&behind[header.tag_bytes()..], sample.payload);
    }
}

#[test]
fn the_lines_of_a_vector_are_the_fields_of_the_body() {
    let forms = forms(&text());
    for (kind, vector, _) in frames() {
        let mut lines = vector.lines[HEADER_FIELDS..].iter();
        for field in kind.forms() {
            let line = lines.next().unwrap();
            assert_eq!((line.name.as_str(), line.form.as_str()), (field.name, field.form), "{kind}");
            let (fixed, item) = forms[field.form];
            let items = if item == 0 { 0 } else { u32::from_le_bytes(line.bytes[..4].try_into().unwrap()) };
            assert_eq!(line.bytes.len(), fixed + item * items as usize, "{kind}: {}", field.name);
            if field.padding > 0 {
                let line = lines.next().unwrap();
                assert_eq!((line.form.as_str(), line.bytes.len()), ("pad", field.padding), "{kind}");
            }
        }
        assert!(lines.all(|line| ["(tag)", "(payload)"].contains(&line.name.as_str())), "{kind}");
    }
}

#[test]
fn the_header_is_as_its_table_says() {
    let rows = table(&text(), "| offset | field | form | meaning |");
    assert_eq!(rows.len(), HEADER_FIELDS);
    for (kind, vector, _) in frames() {
        let mut offset = 0;
        for (row, line) in rows.iter().zip(&vector.lines) {
            assert_eq!(row[..3], [offset.to_string(), line.name.clone(), line.form.clone()], "{kind}");
            offset += line.bytes.len();
        }
        assert_eq!(offset, HEADER_BYTES);
        assert_eq!(vector.of("kind"), [kind.code()]);
    }
}

#[test]
fn the_table_of_kinds_is_that_of_the_code() {
    let rows = table(&text(), "| code | kind | body, bytes at most | payload, bytes at most |");
    let row = |kind: &Kind| {
        let sizes = [kind.body_bytes_max(), kind.payload_bytes_max()];
        vec![kind.code().to_string(), kind.to_string(), sizes[0].to_string(), sizes[1].to_string()]
    };
    assert_eq!(rows, Kind::ALL.iter().map(row).collect::<Vec<_>>());
}

#[test]
fn the_table_of_words_is_that_of_the_code() {
    let row = |what: &str, code: u16, name: &str| vec![what.to_owned(), code.to_string(), name.to_owned()];
    let mut expected = Vec::new();
    expected.extend(Role::ALL.iter().map(|word| row("role", word.code().into(), word.name())));
    expected.extend(Class::ALL.iter().map(|word| row("class", word.code().into(), word.name())));
    expected.extend(Purpose::ALL.iter().map(|word| row("purpose", word.code().into(), word.name())));
    expected.extend(TailStep::ALL.iter().map(|word| row("tail_step", word.code().into(), word.name())));
    expected.extend(TailAnswer::ALL.iter().map(|word| row("tail_answer", word.code().into(), word.name())));
    expected.extend(PutStep::ALL.iter().map(|word| row("put_step", word.code().into(), word.name())));
    expected.extend(PutAnswer::ALL.iter().map(|word| row("put_answer", word.code().into(), word.name())));
    expected.extend(Refusal::ALL.iter().map(|word| row("refusal", word.code(), word.name())));
    assert_eq!(table(&text(), "| word | code | name |"), expected);
}

fn content(len: usize) -> Vec<u8> {
    (0..len).map(|i| (i % 251) as u8).collect()
}

fn digest(hex: &str) -> Digest {
    Digest(unhex(hex).try_into().unwrap())
}

fn verified(len: usize) -> VerifiedChunks {
    let mut hasher = TreeAndFlat::new(Kernel::Ring);
    hasher.update(&content(len));
    let tree = hasher.finish().0;
    let root = tree.root;
    ChunkList::from(tree).verify(root).unwrap()
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_every_kernel_gives_the_digests_of_the_page() {
    let rows = table(&text(), "| length | root | flat SHA-256 |");
    assert!(rows.len() >= 10);
    for row in rows {
        let bytes = content(row[0].parse().unwrap());
        for kernel in Kernel::present() {
            let mut hasher = TreeAndFlat::new(kernel);
            hasher.update(&bytes);
            let (tree, flat) = hasher.finish();
            assert_eq!((tree.root, flat), (digest(&row[1]), digest(&row[2])), "{kernel}, {} bytes", row[0]);
        }
    }
}

#[test]
fn the_chunks_of_the_page_make_its_last_root() {
    let text = text();
    let roots = table(&text, "| length | root | flat SHA-256 |");
    let last = roots.last().unwrap();
    let bytes = content(last[0].parse().unwrap());
    let chunks: Vec<Digest> = table(&text, "| chunk | digest |").iter().map(|row| digest(&row[1])).collect();
    let found: Vec<Digest> =
        bytes.chunks(CHUNK_BYTES).map(|chunk| chunk_digest(Kernel::Ring, chunk)).collect();
    assert_eq!(found, chunks);
    assert_eq!(root_digest(bytes.len() as u64, &chunks), digest(&last[1]));
}

#[test]
fn the_sidecar_is_written_and_read_as_its_vector() {
    let vectors = vectors(&text(), "sidecar");
    let [vector] = &vectors[..] else { panic!("one sidecar") };
    let chunks = verified(CHUNK_BYTES + 1);
    assert_eq!(sidecar_encode(&chunks), vector.bytes());
    assert_eq!(sidecar_decode(&vector.bytes(), chunks.root()), Ok(chunks.clone()));
    assert_eq!(vector.of("root"), chunks.root().0);
    assert_eq!(vector.of("chunk_1"), chunks.digest(1).unwrap().0);
}

#[test]
fn the_archive_is_written_and_read_as_its_vector() {
    let vectors = vectors(&text(), "archive");
    let [vector] = &vectors[..] else { panic!("one archive") };
    let header = ArchiveHeader { kind: ArchiveKind::Manifest, version: 1, ordinal: 2, index: 99, last: true };
    let payload = vector.of("(payload)");
    let mut bytes = archive_buffer(payload.len());
    bytes.extend_from_slice(payload);
    seal_archive(&mut bytes, &header);
    assert_eq!(bytes.as_slice(), vector.bytes());
    let found = open_archive(&vector.bytes(), ArchiveKind::Manifest, 1, 100)
        .map(|(head, bytes)| (head, bytes.to_vec()));
    assert_eq!(found, Ok((header, payload.to_vec())));
}

#[test]
fn the_inventory_is_read_as_its_vector() {
    let vectors = vectors(&text(), "inventory");
    let [vector] = &vectors[..] else { panic!("one inventory") };
    let (records, cut) = records_in(&vector.bytes());
    let found: Vec<_> = records.iter().map(|record| (record.id.index.0, record.path.as_str())).collect();
    // The first record is dropped, and the third is only an intent.
    assert_eq!((found, cut), (vec![(2, "ü")], None));
    let identity = Identity { device: 4, inode: 5, bytes: 77, modified: UnixNanos(u64::MAX) };
    let (record, root) = (&records[0], Digest([9; 32]));
    assert_eq!(
        (record.owner, record.len, record.root, record.identity),
        (Ownership::Engine, 77, root, identity)
    );
}

#[test]
fn the_queue_of_a_registrar_is_written_and_read_as_its_vectors() {
    let (heads, batches) = (vectors(&text(), "queue"), vectors(&text(), "batch"));
    let ([head], [batch]) = (&heads[..], &batches[..]) else { panic!("one head, one batch") };
    let update = Change::Update(NewSegment {
        flat: Some(Digest([7; 32])),
        tier: 1,
        facts: Some(Facts { bytes: 10, inode: 9, modified: 11 }),
        ..NewSegment::at("db/a").label("k", "v")
    });
    let delete = Change::delete("old", "gc");
    let held = |number, change: &Change| {
        let content = encode_change(change).unwrap().into();
        Held { number, at: UnixNanos(999 + number), content }
    };
    let sent = Sent { last: 2, session: SessionId([3; 16]), number: 77 };
    let refused = Refused { number: 1, path: "db/a".to_owned(), why: "gone".to_owned() };
    let lines = [
        QueueRecord::Change(held(1, &update)),
        QueueRecord::Change(held(2, &delete)),
        QueueRecord::Refused(refused.clone()),
        QueueRecord::Done(1),
        QueueRecord::Sent(sent),
    ];
    let salt = u64::from_le_bytes(head.of("salt").try_into().unwrap());
    let mut bytes = put_head(salt);
    assert_eq!(bytes[..28], head.bytes());
    put_batch(&mut bytes, salt, 1, &lines);
    let expected = batch.bytes();
    assert_eq!(bytes[4096..4096 + expected.len()], expected);
    assert!(bytes[4096 + expected.len()..].iter().chain(&bytes[28..4096]).all(|byte| *byte == 0));
    let kept = replay(&bytes).unwrap();
    assert_eq!((kept.done, kept.sent, &kept.refused[0]), (1, Some(sent), &refused));
    assert_eq!(decode_change(&kept.held[0].content), Ok(delete));
}

#[test]
fn events_are_written_and_read_as_their_vectors() {
    let vectors = vectors(&text(), "events");
    let [head, batch] = &vectors[..] else { panic!("one head, one batch") };
    let salt = u64::from_le_bytes(head.of("salt").try_into().unwrap());
    let opened = EventsHead { salt, life: 9, after: 41, installed: LogIndex(7) };
    let mut bytes = put_events_head(&opened);
    assert_eq!(bytes, head.bytes(), "{bytes:02x?}");
    let (cursor, applied) = (EventCursor { life: 9, number: 42 }, LogIndex(11));
    let segment =
        Some(EventSegment { id: SegmentId { index: LogIndex(5), ordinal: 1 }, path: "db/a".to_owned() });
    let deleted = EventKind::Deleted { reason: "gc".to_owned() };
    let role = EventKind::RoleChanged { role: GroupRole::Follower, leader: Some(NodeId(2)) };
    let told =
        [(segment, deleted), (None, role)].map(|(segment, what)| Event { cursor, applied, segment, what });
    let events = told.iter().map(encode_event).collect();
    let written = EventBatch { applied, installed: LogIndex(10), closed: true, events };
    put_events_batch(&mut bytes, salt, &written).unwrap();
    let found = &bytes[head.bytes().len()..];
    assert_eq!(found, batch.bytes(), "{found:02x?}");
    assert_eq!(read_events(&bytes), Ok((opened, vec![written.clone()])));
    for (bytes, event) in written.events.iter().zip(told) {
        assert_eq!(decode_event(bytes, cursor), Ok(event));
    }
}

#[test]
fn the_record_of_a_session_is_written_and_read_as_its_vector() {
    let vectors = vectors(&text(), "session");
    let [vector] = &vectors[..] else { panic!("one record") };
    let session = SessionId::of(NodeId(3), std::array::from_fn(|at| 0x10 + at as u8));
    let record = SessionRecord { session, reserved: 8192 };
    assert_eq!(record.encode().as_slice(), vector.bytes());
    assert_eq!(SessionRecord::decode(&vector.bytes()), Ok(record));
    assert_eq!((vector.of("session"), session.node()), (&session.0[..], NodeId(3)));
}

#[test]
fn the_readable_version_is_written_and_read_as_its_vector() {
    let vectors = vectors(&text(), "readable");
    let [vector] = &vectors[..] else { panic!("one file") };
    let version = ReadableVersion { index: Some(LogIndex(4)), applied: LogIndex(7), retired: Vec::new() };
    let found = encode_readable(&version);
    assert_eq!(found, vector.bytes(), "{found:02x?}");
    assert_eq!(decode_readable(&vector.bytes()), Some(version));
}

#[test]
fn the_times_of_verification_are_written_and_read_as_their_vector() {
    let vectors = vectors(&text(), "verified");
    let [vector] = &vectors[..] else { panic!("one file") };
    let id = |index, ordinal| SegmentId { index: LogIndex(index), ordinal };
    let mut times = VerifiedTimes::default();
    times.cursor = Some(id(40, 0));
    times.damaged.insert(id(9, 2));
    times.verified(id(3, 0), 1_798_070_400, None, 9);
    times.verified(id(40, 0), 1_798_070_401, Some(id(3, 0)), 9);
    assert_eq!(times.encode(), vector.bytes());
    assert_eq!(VerifiedTimes::decode(&vector.bytes()), Some(times));
}

#[test]
fn the_record_of_a_growing_file_is_written_and_read_as_its_vector() {
    let (entries, vectors) = (vectors(&text(), "tail-entry"), vectors(&text(), "tail-record"));
    let [vector, with_bytes, listed, unconfirmed] = &vectors[..] else { panic!("four records") };
    let mut history = History::default();
    history.begin(Term { epoch: 9, generation: 0 });
    history.extend(4096);
    history.begin(Term { epoch: 12, generation: 1 });
    history.extend(4102);
    let copy = Copy { promised: Ballot { epoch: 12, node: NodeId(3) }, history };
    let record = TailRecord {
        number: 5,
        copy,
        is_writer: false,
        path: "wal/1.l".to_owned(),
        last_bytes: Vec::new(),
        listing: None,
    };
    assert_eq!(record.encode(), vector.bytes());
    assert_eq!(TailRecord::decode(&vector.bytes()), Some(record.clone()));
    let record = TailRecord { last_bytes: b"record".to_vec(), ..record };
    assert_eq!(record.encode(), with_bytes.bytes());
    assert_eq!(TailRecord::decode(&with_bytes.bytes()), Some(record.clone()));
    let salt = 0x0807_0605_0403_0201;
    let listing = Listing { id: LogIndex(8), is_owned: true, majority: 4096, salt, ..Listing::default() };
    let record = TailRecord { last_bytes: Vec::new(), listing: Some(listing), ..record };
    assert_eq!(record.encode(), listed.bytes());
    assert_eq!(TailRecord::decode(&listed.bytes()), Some(record.clone()));
    let listing = Listing { is_owned: false, unconfirmed: (4096..4102).into(), ..listing };
    let record = TailRecord { listing: Some(listing), ..record };
    assert_eq!(record.encode(), unconfirmed.bytes());
    assert_eq!(TailRecord::decode(&unconfirmed.bytes()), Some(record));
    let entry = RedoEntry { salt, number: 5, at: 4102, majority: 4102, bytes: b"record" };
    assert_eq!(entry.encode(), entries[0].bytes());
    assert_eq!(RedoEntry::decode(&entries[0].bytes(), salt), Some(entry));
}
