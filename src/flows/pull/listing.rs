//! Encoding of the list of a served directory, which a pull reads in pages before it fetches
//! (docs/internals/formats.md, section 16).
//!
//! The list has files, folders and links with their modes and times, and names every entry that the source leaves out.
//! Early releases had other formats. Their cursors and pages are only recognised, so that both sides can refuse them.

use std::fmt;

use crate::base::ids::Digest;
use crate::base::limits::{PATH_BYTES_MAX, SEGMENT_BYTES_MAX};
use crate::base::wire::{CodecError, Reader, Writer};
use crate::flows::directory::entry::{Entry, MODE_BITS, ROOT, SECOND};
use crate::flows::directory::left_out::{LeftOutReason, Omitted};
use crate::flows::directory::survey::is_carried;
use crate::state::manifest::SafePath;
use crate::store::segment::Attributes;

/// First byte of every cursor.
const CURSOR_MARK: u8 = 0xff;
/// Second byte of a cursor that asks whether a name exists.
const REQUEST_NAME: u8 = 2;
/// Second byte of a cursor that asks for the rows after a path.
const REQUEST_ROWS: u8 = 3;
/// First field of every page but a failure.
const PAGE_MARK: u32 = u32::MAX;
/// Beginning of the path in a page that says why there is no list. Every pull refuses this path, and prints it.
const FAILURE: &str = "//error: ";
/// Value of a page of rows. It says that the modes have the sticky bit.
const WITH_STICKY: u64 = 1;

/// File in the list.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Listed {
    pub(crate) path: String,
    pub(crate) bytes: u64,
    pub(crate) root: Digest,
    pub(crate) attributes: Attributes,
}

/// File in a whole list. It stays in this box until it has landed, so no table of a pull holds a second copy.
pub(crate) type Boxed = Box<Listed>;

/// Row of the list.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Row {
    File(Listed),
    /// Entry that exists at the source and is not replicated.
    LeftOut(Omitted),
    /// Folder or link with its path.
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
    /// Asks for the rows after a path.
    Rows(&'a [u8]),
    /// Asks whether a name exists at the source now.
    Name(&'a [u8]),
}

impl<'a> ListRequest<'a> {
    /// Returns `None` for the cursor of an early release.
    pub(crate) fn decode(cursor: &'a [u8]) -> Option<Self> {
        match cursor {
            [CURSOR_MARK, REQUEST_ROWS, path @ ..] => Some(Self::Rows(path)),
            [CURSOR_MARK, REQUEST_NAME, path @ ..] => Some(Self::Name(path)),
            _ => None,
        }
    }

    pub(crate) fn encode(self) -> Vec<u8> {
        match self {
            Self::Rows(path) => [&[CURSOR_MARK, REQUEST_ROWS], path].concat(),
            Self::Name(path) => [&[CURSOR_MARK, REQUEST_NAME], path].concat(),
        }
    }
}

/// Decoded page.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Answer {
    Rows(Vec<Row>),
    /// The list is not ready, because the source digests files. The number of bytes digested so far.
    Wait(u64),
    /// Whether the name exists.
    Name(bool),
    /// The page is in the format of an early release.
    TooOld,
}

/// Codes of the answers.
const ROWS: u32 = 1;
const WAIT: u32 = 2;
const NAME: u32 = 3;

/// Codes of the rows.
const LEFT_OUT: u8 = 2;
const FILE: u8 = 3;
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

fn put_file(path: &[u8], bytes: u64, root: Digest, page: &mut Vec<u8>) -> Result<(), CodecError> {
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

/// Begins a page of rows.
pub(crate) fn begin_rows() -> Vec<u8> {
    begin(ROWS, WITH_STICKY)
}

/// Returns a page that makes a pull of any release fail with this reason. It is a list of the first release.
pub(crate) fn failure(why: &str) -> Vec<u8> {
    let mut page = 0_u32.to_le_bytes().to_vec();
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

/// Appends a row to a page.
pub(crate) fn put_row(row: &Row, page: &mut Vec<u8>) -> Result<(), CodecError> {
    match row {
        Row::File(file) => {
            page.push(FILE);
            put_file(file.path.as_bytes(), file.bytes, file.root, page)?;
            put_attributes(file.attributes, page);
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

/// Decodes a page. Every path of a file has been checked by [`is_carried`].
pub(crate) fn decode(page: &[u8]) -> Result<Answer, ListingError> {
    let mut reader = Reader::new(page);
    if reader.u32()? != PAGE_MARK {
        return match reader.bytes(PATH_BYTES_MAX).ok().and_then(|path| path.strip_prefix(FAILURE.as_bytes()))
        {
            Some(why) => Err(ListingError::Source { why: why.escape_ascii().to_string() }),
            None => Ok(Answer::TooOld),
        };
    }
    let answer = reader.u32()?;
    let value = reader.u64()?;
    match answer {
        ROWS if value & WITH_STICKY == 0 => Ok(Answer::TooOld),
        ROWS => {
            let mut rows = Vec::new();
            while reader.left() > 0 {
                rows.push(row(&mut reader)?);
            }
            Ok(Answer::Rows(rows))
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
        FILE => file(reader).map(Row::File),
        ENTRY => entry(reader),
        LEFT_OUT => {
            let path = reader.bytes(PATH_BYTES_MAX)?.to_vec();
            let reason = LeftOutReason::of_code(reader.u8()?);
            Ok(Row::LeftOut(Omitted { path, reason }))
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

fn file(reader: &mut Reader<'_>) -> Result<Listed, ListingError> {
    let path = path(reader, is_carried)?;
    let bytes = reader.u64()?;
    if bytes > SEGMENT_BYTES_MAX {
        return Err(ListingError::Bytes { bytes });
    }
    Ok(Listed { path, bytes, root: Digest(reader.array()?), attributes: attributes(reader)? })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::wire::page::vector;

    fn listed(path: &str) -> Listed {
        let attributes = Attributes { mode: 0o777, modified: -2 };
        Listed { path: path.to_owned(), bytes: 7, root: Digest([3; 32]), attributes }
    }

    fn omitted(path: &[u8]) -> Row {
        Row::LeftOut(Omitted { path: path.to_vec(), reason: LeftOutReason::Symlink })
    }

    fn rows(rows: &[Row]) -> Vec<u8> {
        let mut page = begin_rows();
        rows.iter().for_each(|row| put_row(row, &mut page).expect("short"));
        page
    }

    #[test]
    fn pages_and_cursors_are_those_of_formats_md() {
        let mut all = archived("a/c", listed("a").attributes);
        all.push(omitted(b"a/d"));
        assert_eq!(hex::encode(rows(&all)), vector("list rows"));
        assert_eq!(hex::encode(wait(9)), vector("list wait"));
        assert_eq!(hex::encode(failure("x")), vector("list failure"));
        assert_eq!(hex::encode(name(true)), vector("list name"));
        for (request, name) in
            [(ListRequest::Rows(b"a/b"), "cursor rows"), (ListRequest::Name(b"a/b"), "cursor name")]
        {
            assert_eq!(hex::encode(request.encode()), vector(name));
            assert_eq!(ListRequest::decode(&request.encode()), Some(request));
        }
    }

    #[test]
    fn pages_read_back_and_hostile_paths_are_refused() {
        let both = vec![Row::File(listed("x:1.sst")), omitted(b"\xff\n")];
        let page = rows(&both);
        assert_eq!(decode(&page), Ok(Answer::Rows(both)));
        for length in (0..16).chain(17..40) {
            assert!(matches!(decode(&page[..length]), Err(ListingError::Codec(_))), "{length} bytes");
        }
        for path in ["../x", "/etc/passwd", "a//b", ".ringway/inventory", "a\nb", "", "c:/../x", "c:a\nb"] {
            let page = rows(&[Row::File(listed(path))]);
            assert!(matches!(decode(&page), Err(ListingError::Path { .. })), "{path:?}");
        }
    }

    fn archived(path: &str, attributes: Attributes) -> Vec<Row> {
        vec![
            Row::File(Listed { attributes, ..listed("a/b") }),
            Row::Entry(path.to_owned(), Entry { target: Some("b".to_owned()), attributes }),
        ]
    }

    #[test]
    fn rows_read_back_without_special_bits_and_hostile_paths() {
        let attributes = Attributes { mode: 0o777, modified: -2 };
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
            assert_eq!(decode(&page), Ok(Answer::Rows(expected)), "seed {seed}");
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

    #[test]
    fn the_cursors_and_pages_of_early_releases_are_recognised() {
        for cursor in [&b""[..], b"a/b", b"\xff\x01"] {
            assert_eq!(ListRequest::decode(cursor), None);
        }
        let mut with_file = vec![0; 4];
        put_file(b"a/b", 7, Digest([3; 32]), &mut with_file).expect("short");
        for page in [vec![0; 4], with_file, begin(ROWS, 0)] {
            assert_eq!(decode(&page), Ok(Answer::TooOld));
        }
    }

    #[test]
    fn a_size_that_no_segment_has_is_refused() {
        let page = |bytes| rows(&[Row::File(Listed { bytes, ..listed("a") })]);
        assert!(decode(&page(SEGMENT_BYTES_MAX)).is_ok());
        for bytes in [SEGMENT_BYTES_MAX + 1, u64::MAX] {
            assert_eq!(decode(&page(bytes)), Err(ListingError::Bytes { bytes }));
        }
    }
}
