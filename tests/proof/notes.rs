//! Values that the driver and the nodes share: their messages, the clock, and the content of files and records.

use serde::{Deserialize, Serialize};
use support::binary::content;
use support::chance::Chance;

/// Numbers of the nodes.
pub const NODES: [usize; 3] = [1, 2, 3];
pub const CLUSTER: &str = "5d2fc2f1b0e44a3c9a5e6b7081c2d3e4";
/// Number of shards of the embedders. The second one has the journal.
pub const SHARDS: u32 = 2;
/// Number of entries between two snapshots. A node that was away often needs one.
pub const SNAPSHOT_ENTRIES: u64 = 500;
/// Name of the log to which the clients append.
pub const LOG: &str = "wal";
/// Size of the largest file that travels in an entry of Raft's log.
pub const SMALL_BYTES_MAX: usize = 16 << 10;
/// Size of the smallest part of an upload that another part may follow.
pub const PART_BYTES: usize = 5 << 20;
/// First value whose file is larger than such a part.
pub const TWO_PARTS: u64 = 1 << 61;
/// First value whose lowest bits are the size of its file, and the number of these bits.
const SIZED: u64 = 3 << 60;
const SIZE_BITS: u32 = 26;
/// Value of every object without a byte.
pub const EMPTY: u64 = SIZED;

/// Request of the driver, as a line on a node's standard input.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum Order {
    Found,
    RaiseLevel,
    /// Makes a backup. This order alone gets no `Note::Done`.
    Backup,
    StopClients,
    /// Appends a last record, and seals the files of the log.
    SealLog,
    /// Catches up, waits until the node has no problem, and sends a `Note::Listing`.
    List,
    ShutDown,
}

/// Conditional change of a register. A client sends it before the call, and again with the answer.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Swap {
    pub key: u64,
    /// Value that the register must have. A register without a file has the value 0.
    pub from: u64,
    pub to: u64,
    pub began: u64,
    pub ended: u64,
    pub is_applied: Option<bool>,
    /// Whether the answer says that a majority has the file.
    pub is_on_majority: bool,
    /// Whether the register is an object.
    pub is_object: bool,
}

impl Swap {
    /// Returns the swap of a file that begins now, and has no answer yet.
    pub fn begun(key: u64, from: u64, to: u64) -> Self {
        let began = now();
        Self { key, from, to, began, ended: 0, is_applied: None, is_on_majority: false, is_object: false }
    }
}

/// Position after a record of the log: the number of its file, and the offset.
pub type Position = (u64, u64);

/// Append to the log. A client sends it before the call, and again with the answer.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Append {
    pub id: u64,
    pub began: u64,
    /// Time of the acknowledgement, and the position in it.
    pub answer: Option<(u64, Position)>,
}

/// Read of the journal's whole list, after a catch-up.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct JournalRead {
    pub len: usize,
    pub digest: u64,
    pub began: u64,
    pub ended: u64,
}

/// Line of the history. A node writes it to its standard output.
#[derive(Debug, Serialize, Deserialize)]
pub enum Note {
    Swap(Swap),
    Append(Append),
    JournalAppend(Append),
    JournalRead(JournalRead),
    /// The register had this value, or with `is_equal` false another one.
    Read {
        key: u64,
        value: u64,
        is_equal: bool,
        began: u64,
        ended: u64,
    },
    /// A complete backup was made.
    Backup {
        name: String,
        began: u64,
        ended: u64,
    },
    /// Paths of the manifest, the records that a reader of the log gets, and the list of the journal.
    Listing {
        paths: Vec<String>,
        records: Vec<(u64, Position)>,
        journal: Vec<(u64, Position)>,
    },
    /// Event that the final table counts.
    Event {
        at: u64,
        what: String,
    },
    /// An answer was wrong by itself.
    Wrong(String),
    /// The node has carried out an order.
    Done,
}

/// Returns the nanoseconds of the monotonic clock, which all processes share.
#[expect(unsafe_code, reason = "an `Instant` cannot leave its process")]
pub fn now() -> u64 {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: the call writes one `timespec`, and `time` outlives it.
    assert_eq!(unsafe { libc::clock_gettime(libc::CLOCK_MONOTONIC, &raw mut time) }, 0);
    time.tv_sec as u64 * 1_000_000_000 + time.tv_nsec as u64
}

/// Returns the node that has drawn a value or the id of a record.
pub fn origin(id: u64) -> usize {
    (id % 10) as usize
}

/// Returns the beginning of the paths of a register.
///
/// The folders are few and stay. Without a journal, a new folder may get the inode of a file whose name is still on the
/// disk. After a power cut, e2fsck then gives the folder that name, in spite of all flushes.
pub fn prefix(key: u64) -> String {
    format!("{}/k{key}-v", key % 7)
}

/// Returns the path of the file that is the value of a register.
pub fn path(key: u64, value: u64) -> String {
    format!("{}{value}", prefix(key))
}

/// Returns the key and the value of such a path.
pub fn parse_path(path: &str) -> Option<(u64, u64)> {
    let (key, value) = path.split_once("/k")?.1.split_once("-v")?;
    Some((key.parse().ok()?, value.parse().ok()?))
}

/// Returns the value with this id whose file has this size, below 64 MiB.
pub fn sized(id: u64, bytes: usize) -> u64 {
    SIZED + (id << SIZE_BITS) + bytes as u64
}

/// Returns the size of a value's file. A few files have more than one chunk.
pub fn file_bytes(value: u64) -> usize {
    let mut chance = Chance(value);
    match chance.below(400) {
        _ if value >= SIZED => (value % (1 << SIZE_BITS)) as usize,
        _ if value >= TWO_PARTS => PART_BYTES + 1 + chance.below(40_000),
        0 => (1 << 20) + chance.below(1 << 18),
        1..120 => SMALL_BYTES_MAX + chance.below(40_000),
        120..160 => SMALL_BYTES_MAX - 1 + chance.below(3),
        _ => chance.below(6000),
    }
}

/// Returns the content of a value's file.
pub fn file(value: u64) -> Vec<u8> {
    content(value, file_bytes(value))
}

/// Returns the path of a register that is an object. No such path begins with another one.
pub fn object_path(key: u64) -> String {
    format!("{}/{key}.object", key % 7)
}

/// Returns the path from which a value is renamed or copied.
pub fn spare_path(value: u64) -> String {
    format!("{}/{value}.spare", value % 7)
}

/// Returns the content of an object, which begins with its value.
pub fn object(value: u64) -> Vec<u8> {
    if value == EMPTY {
        return Vec::new();
    }
    [&value.to_le_bytes()[..], &content(value, file_bytes(value).saturating_sub(8))].concat()
}

/// Returns the value of an object, if all of its bytes are right.
pub fn parse_object(bytes: &[u8]) -> Option<u64> {
    Some(u64::from_le_bytes(*bytes.first_chunk()?)).filter(|value| object(*value) == bytes)
}

/// Returns the record with this id.
pub fn record(id: u64) -> Vec<u8> {
    let mut chance = Chance(id);
    let bytes_max = if chance.below(100) == 0 { 40_000 } else { 300 };
    [&id.to_le_bytes()[..], &content(id, chance.below(bytes_max))].concat()
}

/// Returns the id of a record, if all of its bytes are right.
pub fn parse_record(bytes: &[u8]) -> Option<u64> {
    Some(u64::from_le_bytes(*bytes.first_chunk()?)).filter(|id| record(*id) == bytes)
}
