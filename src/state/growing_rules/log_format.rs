//! Names and records of the files of a log (docs/internals/formats.md).

use crate::base::limits::WAL_RECORD_BYTES_MAX;

/// Bytes before the content of a record: its length and kind, the checksum of the content, and that of both.
pub const LOG_HEADER_BYTES: usize = 12;

const FILE_PREFIX: &str = "ringlog-";
const DIGITS: usize = 20;
const KIND_RECORD: u8 = 1;
const KIND_END: u8 = 2;

const _: () = assert!(WAL_RECORD_BYTES_MAX < 1 << 24, "a length has three bytes");

/// Sound records at the beginning of some bytes, and what follows them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Records {
    /// Number of bytes in the records.
    pub len: usize,
    /// Reason why no further record follows.
    pub stop: RecordsStop,
}

/// Reason why a run of records ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RecordsStop {
    /// The next record is not complete. It has at least this number of bytes.
    Short(usize),
    /// The mark follows that ends a file. The log goes on in the next one.
    End,
    /// A checksum fails.
    Damaged,
}

impl Records {
    /// Verifies the records at the beginning of `bytes`.
    #[must_use]
    pub fn of(bytes: &[u8]) -> Self {
        let mut len = 0;
        loop {
            match verify(&bytes[len..]) {
                Ok(more) => len += more,
                Err(stop) => return Self { len, stop },
            }
        }
    }

    /// Returns the number of sound bytes, with the end mark if it follows.
    #[must_use]
    pub fn sound(self) -> usize {
        self.len + if self.stop == RecordsStop::End { LOG_HEADER_BYTES } else { 0 }
    }
}

/// Returns the bytes of a record.
///
/// # Panics
/// Panics if the content is longer than `WAL_RECORD_BYTES_MAX`.
#[must_use]
pub fn encode_log_record(content: &[u8]) -> Vec<u8> {
    [&header(KIND_RECORD, content)[..], content].concat()
}

/// Returns the bytes of the mark that ends a file.
#[must_use]
pub fn encode_log_end() -> Vec<u8> {
    header(KIND_END, &[]).to_vec()
}

/// Returns the content of the first record in bytes that `Records::of` has verified.
#[must_use]
pub fn first_log_record(verified: &[u8]) -> &[u8] {
    &verified[LOG_HEADER_BYTES..][..content_len(verified)]
}

/// Returns the beginning that the paths of a log's files have in common.
#[must_use]
pub fn log_prefix(log: &str) -> String {
    format!("{log}/{FILE_PREFIX}")
}

/// Returns the path of a file of a log. Paths sort as their numbers do.
#[must_use]
pub fn log_path(log: &str, number: u64) -> String {
    format!("{log}/{FILE_PREFIX}{number:0DIGITS$}")
}

/// Returns the name of the log and the number of the file, if the path is one of a log.
#[must_use]
pub fn parse_log_path(path: &str) -> Option<(&str, u64)> {
    let (log, file) = path.rsplit_once('/')?;
    let digits = file.strip_prefix(FILE_PREFIX)?;
    let is_plain = digits.len() == DIGITS && digits.bytes().all(|byte| byte.is_ascii_digit());
    Some((log, digits.parse().ok().filter(|_| is_plain)?))
}

/// Reason with which a trim deletes the files of a log.
pub const LOG_TRIMMED: &str = "the log was trimmed";

/// Returns whether the path is one of a log. Ringway owns such a file on every node.
#[must_use]
pub fn is_log_file(path: &str) -> bool {
    parse_log_path(path).is_some()
}

fn header(kind: u8, content: &[u8]) -> [u8; LOG_HEADER_BYTES] {
    assert!(content.len() <= WAL_RECORD_BYTES_MAX, "the caller has checked the length");
    let mut header = [0; LOG_HEADER_BYTES];
    header[..3].copy_from_slice(&content.len().to_le_bytes()[..3]);
    header[3] = kind;
    header[4..8].copy_from_slice(&crc32fast::hash(content).to_le_bytes());
    let checksum = crc32fast::hash(&header[..8]);
    header[8..].copy_from_slice(&checksum.to_le_bytes());
    header
}

fn content_len(header: &[u8]) -> usize {
    u32::from_le_bytes([header[0], header[1], header[2], 0]) as usize
}

/// Returns the length of the first record. The header has a checksum of its own, so that a damaged length is never
/// taken for a record that is still on its way.
fn verify(bytes: &[u8]) -> Result<usize, RecordsStop> {
    let header = bytes.get(..LOG_HEADER_BYTES).ok_or(RecordsStop::Short(LOG_HEADER_BYTES))?;
    let has = |at: usize, covered: &[u8]| header[at..at + 4] == crc32fast::hash(covered).to_le_bytes();
    let len = LOG_HEADER_BYTES + content_len(header);
    match header[3] {
        _ if !has(8, &header[..8]) => Err(RecordsStop::Damaged),
        KIND_END if len == LOG_HEADER_BYTES => Err(RecordsStop::End),
        KIND_RECORD if content_len(header) <= WAL_RECORD_BYTES_MAX => {
            let content = bytes.get(LOG_HEADER_BYTES..len).ok_or(RecordsStop::Short(len))?;
            if has(4, content) { Ok(len) } else { Err(RecordsStop::Damaged) }
        }
        _ => Err(RecordsStop::Damaged),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::growing_rules::tests::Chance;

    /// Returns a file with its end mark, the contents of its records, and the offsets at which its parts begin.
    fn file(chance: &mut Chance) -> (Vec<u8>, Vec<Vec<u8>>, Vec<usize>) {
        let mut bytes = Vec::new();
        let mut contents = Vec::new();
        let mut starts = vec![0];
        for _ in 0..chance.below(6) {
            let len = chance.below(3) * chance.below(20);
            let values = 1 + chance.below(2) * 255;
            let content: Vec<u8> = (0..len).map(|_| chance.below(values) as u8).collect();
            bytes.extend(encode_log_record(&content));
            contents.push(content);
            starts.push(bytes.len());
        }
        bytes.extend(encode_log_end());
        (bytes, contents, starts)
    }

    fn start_of(starts: &[usize], at: usize) -> usize {
        starts[starts.partition_point(|start| *start <= at) - 1]
    }

    #[test]
    fn a_file_gives_its_records_back_and_each_prefix_needs_more_bytes() {
        for seed in 0..200 {
            let (bytes, contents, starts) = file(&mut Chance(seed));
            let all = Records::of(&bytes);
            assert_eq!((all.stop, all.sound()), (RecordsStop::End, bytes.len()), "seed {seed}");
            for (content, start) in contents.iter().zip(&starts) {
                assert_eq!(first_log_record(&bytes[*start..]), content, "seed {seed}");
            }
            for end in 0..bytes.len() {
                let Records { len, stop } = Records::of(&bytes[..end]);
                assert_eq!(len, start_of(&starts, end), "seed {seed}");
                let is_more = |needed| (end + 1..=bytes.len()).contains(&(len + needed));
                assert!(matches!(stop, RecordsStop::Short(needed) if is_more(needed)), "seed {seed}");
            }
        }
    }

    #[test]
    fn a_flipped_bit_or_zeros_are_damage_in_their_record_and_never_an_end() {
        for seed in 0..200 {
            let mut chance = Chance(seed);
            let (bytes, _, starts) = file(&mut chance);
            for at in 0..bytes.len() {
                let damaged = Records { len: start_of(&starts, at), stop: RecordsStop::Damaged };
                let mut rotten = bytes.clone();
                rotten[at] ^= 1 << chance.below(8);
                assert_eq!(Records::of(&rotten), damaged, "seed {seed}");
                rotten[at..].fill(0);
                assert!(bytes[at] == 0 || Records::of(&rotten) == damaged, "seed {seed}");
            }
        }
    }

    #[test]
    fn the_bytes_are_those_of_the_documented_format() {
        let record =
            [0x03, 0x00, 0x00, 0x01, 0xc2, 0x41, 0x24, 0x35, 0xc5, 0x15, 0x8a, 0xdc, 0x61, 0x62, 0x63];
        assert_eq!(encode_log_record(b"abc"), record);
        assert_eq!(
            encode_log_end(),
            [0x00, 0x00, 0x00, 0x02, 0x00, 0x00, 0x00, 0x00, 0x09, 0x8c, 0xe2, 0x1f]
        );
    }

    #[test]
    fn a_path_belongs_to_one_log_at_most() {
        for log in ["wal", "wal/a", "ü b", "a/ringlog-00000000000000000001"] {
            for number in [0, 9, 10, u64::MAX] {
                assert_eq!(parse_log_path(&log_path(log, number)), Some((log, number)));
            }
        }
        assert!(log_path("wal", 9) < log_path("wal", 10));
        let others = ["ringlog-00000000000000000001", "a/ringlog-1", "a/ringlog-+0000000000000000001"];
        assert!(!others.into_iter().any(is_log_file) && !is_log_file("a/ringlog-99999999999999999999"));
    }
}
