//! Encoding of the list of a served directory, which a pull reads in pages before it fetches
//! (docs/internals/formats.md, section 16).
//!
//! Format 1 has only files. Format 2 also names every entry that the source leaves out, and answers whether a name
//! exists. A pull asks for format 2 by a cursor that is not UTF-8. A source that knows only format 1 takes this cursor
//! for the beginning of the list, and answers in format 1. Format 3 adds folders, links, modes and times.

use std::fmt;

use super::left_out::{LeftOutReason, Omitted};
use crate::base::ids::Digest;
use crate::base::limits::{PATH_BYTES_MAX, SEGMENT_BYTES_MAX};
use crate::base::wire::{CodecError, Reader, Writer};
use crate::flows::pull::archive::entry::{Entry, MODE_BITS, ROOT, SECOND};
use crate::state::manifest::{PathError, SafePath};
use crate::store::segment::{Attributes, RelativePath};

/// First byte of every cursor of format 2. It occurs in no UTF-8 text.
const CURSOR_MARK: u8 = 0xff;
/// Second byte of a cursor that asks for the rows after a path.
const REQUEST_LIST: u8 = 1;
/// Second byte of a cursor that asks whether a name exists.
const REQUEST_NAME: u8 = 2;
/// Second byte of a cursor that asks for the rows after a path, in format 3.
const REQUEST_ARCHIVE: u8 = 3;
/// First field of every page of format 2. In format 1 it is the number of skipped entries, which is never that large.
const PAGE_MARK: u32 = u32::MAX;
/// Beginning of the path in a page that says why there is no list. Earlier pulls refuse this path, and print it.
const FAILURE: &str = "//error: ";
/// Value of a page of rows whose modes have the sticky bit.
const WITH_STICKY: u64 = 1;

/// Returns whether `serve` lists a path in format 2: every relative UTF-8 path without control characters. Format 1 and
/// manifests also refuse a path that begins with a letter and a colon.
pub(crate) fn is_carried(path: &str) -> bool {
    match SafePath::parse(path) {
        Ok(_) => true,
        Err(PathError::DriveLetter) => {
            RelativePath::parse(path).is_ok() && !path.chars().any(char::is_control)
        }
        Err(_) => false,
    }
}

/// File in the list.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Listed {
    pub(crate) path: String,
    pub(crate) bytes: u64,
    pub(crate) root: Digest,
    /// Mode and time, in format 3.
    pub(crate) attributes: Option<Attributes>,
}

/// File in a whole list. It stays in this box until it has landed, so no table of a pull holds a second copy.
pub(crate) type Boxed = Box<Listed>;

/// Row of the list.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Row {
    File(Listed),
    /// Entry that exists at the source and is not replicated.
    LeftOut(Omitted),
    /// Folder or link with its path, in format 3.
    Entry(String, Entry),
}

impl Row {
    pub(crate) fn path(&self) -> &[u8] {
        match self {
            Self::File(file) => file.path.as_bytes(),
            Self::LeftOut(omitted) => &omitted.path,
            Self::Entry(path, _) => path.as_bytes(),
        }
    }
}

/// Request that a cursor encodes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ListRequest<'a> {
    /// Asks for the rows after a path, in format 1.
    Files(&'a [u8]),
    /// Asks for the rows after a path, in format 2.
    Rows(&'a [u8]),
    /// Asks whether a name exists at the source now.
    Name(&'a [u8]),
    /// Asks for the rows after a path, in format 3.
    Archive(&'a [u8]),
}

impl<'a> ListRequest<'a> {
    pub(crate) fn decode(cursor: &'a [u8]) -> Self {
        match cursor {
            [CURSOR_MARK, REQUEST_LIST, path @ ..] => Self::Rows(path),
            [CURSOR_MARK, REQUEST_NAME, path @ ..] => Self::Name(path),
            [CURSOR_MARK, REQUEST_ARCHIVE, path @ ..] => Self::Archive(path),
            path => Self::Files(path),
        }
    }

    pub(crate) fn encode(self) -> Vec<u8> {
        match self {
            Self::Files(path) => path.to_vec(),
            Self::Rows(path) => [&[CURSOR_MARK, REQUEST_LIST], path].concat(),
            Self::Name(path) => [&[CURSOR_MARK, REQUEST_NAME], path].concat(),
            Self::Archive(path) => [&[CURSOR_MARK, REQUEST_ARCHIVE], path].concat(),
        }
    }
}

/// Decoded page.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Answer {
    /// Format 1: the number of entries that are not replicated, and files.
    Files(u32, Vec<Row>),
    /// Formats 2 and 3: rows, and whether their modes have the sticky bit.
    Rows(Vec<Row>, bool),
    /// Format 2: the list is not ready, because the source digests files. The number of bytes digested so far.
    Wait(u64),
    /// Format 2: whether the name exists.
    Name(bool),
}

/// Codes of the answers of format 2.
const ROWS: u32 = 1;
const WAIT: u32 = 2;
const NAME: u32 = 3;

/// Codes of the rows of format 2.
const FILE: u8 = 1;
const LEFT_OUT: u8 = 2;
/// Codes of the rows that format 3 adds.
const FILE_WITH_ATTRIBUTES: u8 = 3;
const ENTRY: u8 = 4;

/// Reason why a page of the list is refused.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum ListingError {
    /// The source has no list. Control characters of its reason are escaped here.
    #[error("the source cannot list its directory: {why}")]
    Source { why: String },
    /// The bytes do not decode.
    #[error("the source's list does not decode: {0}")]
    Codec(#[from] CodecError),
    /// The path is unsafe. Its control characters are escaped here.
    #[error("the source lists the path {path:?}: {why}")]
    Path { path: String, why: String },
    /// The size is larger than any segment.
    #[error("the source lists a file of {bytes} bytes")]
    Bytes { bytes: u64 },
    /// The path does not sort after the one before it.
    #[error("the source lists {path:?} behind a path that follows it")]
    Order { path: String },
    /// The page has no rows and is not the last one, so that the list would have no end.
    #[error("the source's list has no end: a page without files is not its last")]
    NoEnd,
    /// The list has more rows than a pull accepts.
    #[error("the source lists more than {most} files")]
    TooMany { most: usize },
}

/// Begins a page of format 1 with the number of entries that the source does not replicate.
pub(crate) fn begin_files(skipped: u32) -> Vec<u8> {
    skipped.min(PAGE_MARK - 1).to_le_bytes().to_vec()
}

/// Appends a file to a page of format 1.
pub(crate) fn put_file(path: &[u8], bytes: u64, root: Digest, page: &mut Vec<u8>) -> Result<(), CodecError> {
    let mut writer = Writer::new(page);
    writer.bytes(path, PATH_BYTES_MAX)?;
    writer.u64(bytes);
    writer.put(&root.0);
    Ok(())
}

fn begin(answer: u32, value: u64) -> Vec<u8> {
    let mut page = Vec::new();
    let mut writer = Writer::new(&mut page);
    writer.u32(PAGE_MARK);
    writer.u32(answer);
    writer.u64(value);
    page
}

/// Begins a page of rows in format 2 or 3.
pub(crate) fn begin_rows(has_sticky: bool) -> Vec<u8> {
    begin(ROWS, if has_sticky { WITH_STICKY } else { 0 })
}

/// Returns a page that makes a pull of any format fail with this reason.
pub(crate) fn failure(why: &str) -> Vec<u8> {
    let mut page = begin_files(0);
    let mut path = [FAILURE, why].concat().into_bytes();
    path.truncate(PATH_BYTES_MAX);
    put_file(&path, 0, Digest::default(), &mut page).expect("the path was truncated to the limit");
    page
}

/// Returns a page that tells the pull to ask again later.
pub(crate) fn wait(bytes_done: u64) -> Vec<u8> {
    begin(WAIT, bytes_done)
}

/// Returns a page that says whether a name exists.
pub(crate) fn name(is_there: bool) -> Vec<u8> {
    begin(NAME, is_there.into())
}

/// Appends a row to a page of format 2 or 3.
pub(crate) fn put_row(row: &Row, page: &mut Vec<u8>) -> Result<(), CodecError> {
    match row {
        Row::File(file) => {
            page.push(if file.attributes.is_some() { FILE_WITH_ATTRIBUTES } else { FILE });
            put_file(file.path.as_bytes(), file.bytes, file.root, page)?;
            if let Some(attributes) = file.attributes {
                put_attributes(attributes, page);
            }
            Ok(())
        }
        Row::Entry(path, entry) => {
            page.push(ENTRY);
            let mut writer = Writer::new(page);
            writer.bytes(path.as_bytes(), PATH_BYTES_MAX)?;
            writer.bytes(entry.target.as_deref().unwrap_or_default().as_bytes(), PATH_BYTES_MAX)?;
            put_attributes(entry.attributes, page);
            Ok(())
        }
        Row::LeftOut(omitted) => {
            page.push(LEFT_OUT);
            let mut writer = Writer::new(page);
            writer.bytes(&omitted.path, PATH_BYTES_MAX)?;
            writer.u8(omitted.reason.code());
            Ok(())
        }
    }
}

fn put_attributes(attributes: Attributes, page: &mut Vec<u8>) {
    let mut writer = Writer::new(page);
    writer.u32(attributes.mode);
    writer.put(&attributes.modified.to_le_bytes());
}

/// Decodes a page. Every path of a file has been checked by [`is_carried`], or in format 1 by `SafePath`.
pub(crate) fn decode(page: &[u8]) -> Result<Answer, ListingError> {
    let mut reader = Reader::new(page);
    let first = reader.u32()?;
    let mut rows = Vec::new();
    if first != PAGE_MARK {
        while reader.left() > 0 {
            rows.push(Row::File(file(&mut reader, |path| SafePath::parse(path).is_ok())?));
        }
        return Ok(Answer::Files(first, rows));
    }
    let answer = reader.u32()?;
    let value = reader.u64()?;
    match answer {
        ROWS => {
            while reader.left() > 0 {
                rows.push(row(&mut reader)?);
            }
            Ok(Answer::Rows(rows, value & WITH_STICKY != 0))
        }
        WAIT => Ok(Answer::Wait(value)),
        NAME => Ok(Answer::Name(value != 0)),
        other => {
            let found = u16::try_from(other).unwrap_or(u16::MAX);
            Err(CodecError::Unknown { of: "answer of a list", found }.into())
        }
    }
}

fn row(reader: &mut Reader<'_>) -> Result<Row, ListingError> {
    match reader.u8()? {
        FILE => file(reader, is_carried).map(Row::File),
        FILE_WITH_ATTRIBUTES => {
            let file = file(reader, is_carried)?;
            Ok(Row::File(Listed { attributes: Some(attributes(reader)?), ..file }))
        }
        ENTRY => entry(reader),
        LEFT_OUT => {
            let path = reader.bytes(PATH_BYTES_MAX)?.to_vec();
            let reason = LeftOutReason::of_code(reader.u8()?);
            Ok(Row::LeftOut(Omitted { path, reason, last: None }))
        }
        other => Err(CodecError::Unknown { of: "row of a list", found: other.into() }.into()),
    }
}

fn entry(reader: &mut Reader<'_>) -> Result<Row, ListingError> {
    let path = path(reader, |path| path == ROOT || is_carried(path))?;
    let target = match std::str::from_utf8(reader.bytes(PATH_BYTES_MAX)?) {
        Ok("") => None,
        Ok(target) if path != ROOT => Some(target.to_owned()),
        Ok(_) | Err(_) => return Err(ListingError::Path { path, why: "the link is invalid".to_owned() }),
    };
    Ok(Row::Entry(path, Entry { target, attributes: attributes(reader)? }))
}

/// Reads a mode without its setuid and setgid bits, and a time within the range of the kernel.
fn attributes(reader: &mut Reader<'_>) -> Result<Attributes, CodecError> {
    let mode = reader.u32()? & MODE_BITS;
    let limit = i128::from(i64::MAX) * SECOND;
    Ok(Attributes { mode, modified: i128::from_le_bytes(reader.array()?).clamp(-limit, limit) })
}

fn path(reader: &mut Reader<'_>, takes: impl Fn(&str) -> bool) -> Result<String, ListingError> {
    let raw = reader.bytes(PATH_BYTES_MAX)?;
    if let Some(why) = raw.strip_prefix(FAILURE.as_bytes()) {
        return Err(ListingError::Source { why: why.escape_ascii().to_string() });
    }
    let refuse = |why: &dyn fmt::Display| ListingError::Path {
        path: raw.escape_ascii().to_string(),
        why: why.to_string(),
    };
    let path = match SafePath::parse_bytes(raw) {
        Ok(path) => path.as_str(),
        Err(error) => match std::str::from_utf8(raw) {
            Ok(path) if takes(path) => path,
            Ok(_) | Err(_) => return Err(refuse(&error)),
        },
    };
    Ok(path.to_owned())
}

fn file(reader: &mut Reader<'_>, takes: impl Fn(&str) -> bool) -> Result<Listed, ListingError> {
    let path = path(reader, takes)?;
    let bytes = reader.u64()?;
    if bytes > SEGMENT_BYTES_MAX {
        return Err(ListingError::Bytes { bytes });
    }
    Ok(Listed { path, bytes, root: Digest(reader.array()?), attributes: None })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::wire::page::{hex, vector};

    fn listed(path: &str) -> Listed {
        Listed { path: path.to_owned(), bytes: 7, root: Digest([3; 32]), attributes: None }
    }

    fn omitted(path: &[u8]) -> Omitted {
        Omitted { path: path.to_vec(), reason: LeftOutReason::Symlink, last: None }
    }

    fn files(path: &str, bytes: u64) -> Vec<u8> {
        let mut page = begin_files(5);
        put_file(path.as_bytes(), bytes, Digest([3; 32]), &mut page).expect("short");
        page
    }

    fn rows(rows: &[Row]) -> Vec<u8> {
        let mut page = begin_rows(false);
        rows.iter().for_each(|row| put_row(row, &mut page).expect("short"));
        page
    }

    #[test]
    fn pages_and_cursors_are_those_of_formats_md() {
        assert_eq!(hex(&files("a/b", 7)), vector("list 1"));
        let both = [Row::File(listed("a/b")), Row::LeftOut(omitted(b"a/c"))];
        assert_eq!(hex(&rows(&both)), vector("list 2"));
        assert_eq!(hex(&wait(9)), vector("list wait"));
        assert_eq!(hex(&failure("x")), vector("list failure"));
        assert_eq!(hex(&name(true)), vector("list name"));
        assert_eq!(hex(&ListRequest::Rows(b"a/b").encode()), vector("cursor rows"));
        assert_eq!(hex(&ListRequest::Name(b"a/b").encode()), vector("cursor name"));
    }

    #[test]
    fn pages_read_back_and_hostile_paths_are_refused() {
        let page = files("a/b", 7);
        assert_eq!(decode(&page), Ok(Answer::Files(5, vec![Row::File(listed("a/b"))])));
        for length in (0..4).chain(5..page.len()) {
            assert!(matches!(decode(&page[..length]), Err(ListingError::Codec(_))), "{length} bytes");
        }
        assert_eq!(decode(&page[..4]), Ok(Answer::Files(5, vec![])), "a page without files");
        let both = vec![Row::File(listed("x:1.sst")), Row::LeftOut(omitted(b"\xff\n"))];
        let page = rows(&both);
        assert_eq!(decode(&page), Ok(Answer::Rows(both, false)));
        for length in (0..16).chain(17..40) {
            assert!(matches!(decode(&page[..length]), Err(ListingError::Codec(_))), "{length} bytes");
        }
        for path in ["../x", "/etc/passwd", "a//b", ".ringway/inventory", "a\nb", "", "c:/../x", "c:a\nb"] {
            let pages = [files(path, 7), rows(&[Row::File(listed(path))])];
            for page in pages {
                assert!(matches!(decode(&page), Err(ListingError::Path { .. })), "{path:?}");
            }
        }
        assert!(matches!(decode(&files("x:1.sst", 7)), Err(ListingError::Path { .. })), "not in format 1");
    }

    fn archived(path: &str, attributes: Attributes) -> Vec<Row> {
        vec![
            Row::File(Listed { attributes: Some(attributes), ..listed("a/b") }),
            Row::Entry(path.to_owned(), Entry { target: Some("b".to_owned()), attributes }),
        ]
    }

    #[test]
    fn rows_of_format_3_read_back_without_special_bits_and_hostile_paths() {
        let attributes = Attributes { mode: 0o777, modified: -2 };
        assert_eq!(hex(&rows(&archived("a/c", attributes))), vector("list 3"));
        for path in [".", "..", "../x", "/x", "a/", ".ringway", ""] {
            assert!(
                matches!(decode(&rows(&archived(path, attributes))), Err(ListingError::Path { .. })),
                "{path}"
            );
        }
        for seed in 0..500_u32 {
            let mode = crc32fast::hash(&seed.to_le_bytes());
            let modified = i128::from(mode.cast_signed()) << (seed % 60);
            let page = rows(&archived("a/c", Attributes { mode, modified }));
            let expected = archived("a/c", Attributes { mode: mode & 0o1777, modified });
            assert_eq!(decode(&page), Ok(Answer::Rows(expected, false)), "seed {seed}");
            assert!(decode(&page[..page.len() - 1 - seed as usize % 32]).is_err(), "seed {seed}");
        }
    }

    #[test]
    fn the_reason_of_a_failure_reads_back_without_control_characters() {
        for seed in 0..200_u32 {
            let random = crc32fast::hash(&seed.to_le_bytes());
            let text = String::from_utf8_lossy(&random.to_le_bytes()).repeat(random as usize % 2000);
            let Err(ListingError::Source { why }) = decode(&failure(&format!("gone {text}"))) else {
                panic!("seed {seed}: the page is no failure");
            };
            assert!(why.starts_with("gone ") && !why.chars().any(char::is_control), "seed {seed}");
        }
    }

    /// The released source answers a cursor that is not UTF-8 with its first page.
    #[test]
    fn a_cursor_of_format_2_is_no_text() {
        for request in [
            ListRequest::Rows(b""),
            ListRequest::Rows(b"a/b"),
            ListRequest::Name(b"a"),
            ListRequest::Files(b"a/b"),
            ListRequest::Files(b""),
        ] {
            let cursor = request.encode();
            assert_eq!(ListRequest::decode(&cursor), request);
            assert_eq!(std::str::from_utf8(&cursor).is_ok(), matches!(request, ListRequest::Files(_)));
        }
    }

    #[test]
    fn a_size_that_no_segment_has_is_refused() {
        assert!(decode(&files("a", SEGMENT_BYTES_MAX)).is_ok());
        for bytes in [SEGMENT_BYTES_MAX + 1, u64::MAX] {
            assert_eq!(decode(&files("a", bytes)), Err(ListingError::Bytes { bytes }));
        }
    }
}
