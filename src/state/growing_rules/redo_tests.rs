//! Property tests of a record's file: records and entries in any order, with torn writes and damage.

use crate::base::ids::{LogIndex, NodeId};
use crate::base::limits::{TAIL_ENTRY_BYTES_MAX, TAIL_JOURNAL_BYTES_MAX, TAIL_SLOT_BYTES};

use super::tests::Chance;
use super::{Ballot, Copy, History, Listing, REDO_START, RedoEntry, RedoLog, TailRecord, Term};

const SALT: u64 = 0x5a17;
const TERM: Term = Term { epoch: 7, generation: 0 };

/// File of a record, and the state that a start has to find in it.
struct Stored {
    file: Vec<u8>,
    redo: RedoLog,
    expected: TailRecord,
    /// Offsets of the present record's entries.
    entries: Vec<usize>,
}

impl Stored {
    fn new() -> Self {
        let mut history = History::default();
        history.begin(TERM);
        let copy = Copy { promised: Ballot { epoch: 7, node: NodeId(1) }, history };
        let listing = Some(Listing { id: LogIndex(3), salt: SALT, ..Listing::default() });
        let path = "log".to_owned();
        let last_bytes = Vec::new();
        let expected = TailRecord { number: 0, copy, is_writer: false, path, last_bytes, listing };
        let file = vec![0; REDO_START];
        let redo = RedoLog::default();
        let mut stored = Self { file, redo, expected, entries: Vec::new() };
        stored.record();
        stored
    }

    fn write(&mut self, at: usize, mut bytes: Vec<u8>, len: usize) {
        bytes.resize(len, 0);
        self.file.resize(self.file.len().max(at + len), 0);
        self.file[at..at + len].copy_from_slice(&bytes);
    }

    fn record(&mut self) {
        self.expected.number += 1;
        self.expected.last_bytes.clear();
        self.write(self.expected.offset() as usize, self.expected.encode(), TAIL_SLOT_BYTES);
        self.redo.begin(&self.expected.copy);
        self.entries.clear();
    }

    /// Returns whether the redo log has taken the bytes.
    fn append(&mut self, bytes: &[u8]) -> bool {
        let at = self.expected.copy.history.len();
        let number = self.expected.number;
        let range = at..at + bytes.len() as u64;
        self.expected.copy.history.extend(range.end);
        let Some(place) = self.redo.place(self.expected.copy.promised, TERM, &range) else {
            self.record();
            return false;
        };
        self.write(
            place.start,
            RedoEntry { salt: SALT, number, at, majority: at, bytes }.encode(),
            place.len(),
        );
        self.redo.add(&range, &place);
        self.entries.push(place.start);
        self.expected.last_bytes.extend_from_slice(bytes);
        self.expected.listing.iter_mut().for_each(|listing| listing.majority = at);
        true
    }

    /// Returns what a start finds if a byte is wrong.
    fn found_with_damage(&mut self, at: usize) -> (u64, bool) {
        self.file[at] ^= 1;
        let found = TailRecord::latest(&self.file).expect("one slot is sound");
        self.file[at] ^= 1;
        (found.copy.history.len(), found.listing.is_some_and(|listing| listing.is_partial))
    }
}

#[test]
fn a_start_finds_every_entry_of_the_last_record_and_tells_a_torn_entry_from_damage() {
    for seed in 0..8 {
        let mut chance = Chance(seed);
        let mut stored = Stored::new();
        stored.record();
        for round in 0..40 {
            if chance.below(10) == 0 {
                stored.record();
            }
            let most = [1, 200, 4057, 20_000][chance.below(4) as usize];
            let before = stored.expected.copy.history.len();
            let bytes = vec![round; 1 + chance.below(most) as usize];
            assert!(stored.append(&bytes));
            assert!(TailRecord::latest(&stored.file).as_ref() == Some(&stored.expected), "seed {seed}");
            let first = stored.entries[0];
            let last = stored.entries[stored.entries.len() - 1];
            let within = chance.below(40 + bytes.len() as u64) as usize;
            assert_eq!(stored.found_with_damage(last + within), (before, false), "seed {seed}");
            assert_eq!(stored.found_with_damage(first + 20).1, first != last, "seed {seed}");
            assert!(stored.found_with_damage(stored.expected.offset() as usize + 20).1, "seed {seed}");
        }
    }
}

#[test]
fn a_redo_log_stays_within_its_limit_and_seldom_grows() {
    let mut stored = Stored::new();
    let mut sizes = Vec::new();
    while stored.append(b"record") {
        sizes.push(stored.file.len());
    }
    assert_eq!((sizes.len(), stored.file.len()), (1024, REDO_START + TAIL_JOURNAL_BYTES_MAX));
    sizes.dedup();
    assert!(sizes.len() <= 8, "{sizes:?}");
    assert!(
        stored.append(&vec![1; TAIL_ENTRY_BYTES_MAX]) && !stored.append(&vec![1; TAIL_ENTRY_BYTES_MAX + 1])
    );
    let ballot = stored.expected.copy.promised;
    let at = stored.expected.copy.history.len();
    assert_eq!(stored.redo.place(ballot, Term { generation: 1, ..TERM }, &(at..at + 1)), None);
    assert_eq!(stored.redo.place(Ballot { epoch: 8, ..ballot }, TERM, &(at..at + 1)), None);
    assert_eq!(stored.redo.place(ballot, TERM, &(at + 1..at + 2)), None);
}
