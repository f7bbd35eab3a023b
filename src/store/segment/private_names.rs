//! Names of files in the private folder. Ringway chooses all of them, from the id and root of a segment or from the
//! identity of a file. They never contain text from a peer.

use std::fmt;

use crate::base::ids::{Digest, LogIndex, SegmentId, hex_decode};

use super::disk::identity::Identity;
use super::path::RelativePath;

/// Version of a segment that a private file belongs to.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct SegmentVersion {
    /// Id of the segment.
    pub id: SegmentId,
    /// Root of the content.
    pub root: Digest,
}

/// End of the name of a staging file's bitmap.
const MAP: &str = ".map";
/// End of the name of the file with the digests of a version's leaves.
const LEAVES: &str = ".leaves";
/// Beginning of the name of a landed file that is being removed.
const GONE: &str = "gone-";
/// Beginning of the name of a staged file while it replaces the version before.
const SWAP: &str = "swap-";
const DRAFT: &str = "draft-";
/// Beginning of the name of a draft that is a checkpoint's file. Such a draft gets the segment's name once the segment
/// has an id.
const TAKEN: &str = "taken-";
/// Beginning of the names in `checkpoints/`.
const CAPTURED: &str = "captured-";

/// Meaning of a name in `staging/`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum StagingName {
    /// Staged data.
    Data(SegmentVersion),
    /// Bitmap of the verified chunks.
    Map(SegmentVersion),
    /// File that had a final name and is being removed.
    Gone(GoneName),
    /// File that takes part in an exchange of names, or has come out of one.
    Swap(SwapName),
}

/// Facts in a name that identify the file for which the name was made.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Mark {
    inode: u64,
    bytes: u64,
    /// Modification time. File systems reuse inode numbers, so the time tells a new file from one that is gone.
    modified: u64,
}

impl Mark {
    fn of(file: &Identity) -> Self {
        Self { inode: file.inode, bytes: file.bytes, modified: file.modified.0 }
    }

    fn parse<'a>(parts: &mut impl Iterator<Item = &'a str>) -> Option<Self> {
        let mut number = || u64::from_str_radix(parts.next()?, 16).ok();
        Some(Self { inode: number()?, bytes: number()?, modified: number()? })
    }
}

impl fmt::Display for Mark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}-{:x}-{:x}", self.inode, self.bytes, self.modified)
    }
}

/// Name that a segment's file gets before it is unlinked. The name tells which file was meant, because another process
/// may have put a new file under the final name since it was checked.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct GoneName {
    version: SegmentVersion,
    file: Mark,
}

impl GoneName {
    pub(super) fn new(version: SegmentVersion, file: &Identity) -> Self {
        Self { version, file: Mark::of(file) }
    }

    /// Returns the version that is being removed.
    pub(super) fn version(&self) -> SegmentVersion {
        self.version
    }

    /// Returns whether a file is the one that was meant. A file whose time was reverted by a power cut is not.
    pub(super) fn means(&self, file: &Identity) -> bool {
        Mark::of(file) == self.file
    }

    fn parse(text: &str) -> Option<Self> {
        let mut parts = text.strip_prefix(GONE)?.splitn(4, '-');
        let file = Mark::parse(&mut parts)?;
        let gone = Self { version: SegmentVersion::parse(parts.next()?)?, file };
        (gone.to_string() == text).then_some(gone)
    }
}

impl fmt::Display for GoneName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{GONE}{}-{}", self.file, self.version)
    }
}

/// Name of a staged file while it replaces the version before. The name tells which file is the staged one, and which
/// one was expected to come out. See `exchange.rs`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct SwapName {
    version: SegmentVersion,
    ours: Mark,
    older: Mark,
}

impl SwapName {
    pub(super) fn new(version: SegmentVersion, ours: &Identity, older: &Identity) -> Self {
        Self { version, ours: Mark::of(ours), older: Mark::of(older) }
    }

    /// Returns the staged version.
    pub(super) fn version(&self) -> SegmentVersion {
        self.version
    }

    /// Returns whether a file is the staged one. The staged file is held open for as long as an exchange with it is
    /// possible, so no other file can have its inode number. The time is not compared, because a power cut may have
    /// reverted it.
    pub(super) fn is_ours(&self, file: &Identity) -> bool {
        (file.inode, file.bytes) == (self.ours.inode, self.ours.bytes)
    }

    /// Returns whether a file is the version before.
    pub(super) fn is_older(&self, file: &Identity) -> bool {
        Mark::of(file) == self.older
    }

    fn parse(text: &str) -> Option<Self> {
        let mut parts = text.strip_prefix(SWAP)?.splitn(7, '-');
        let ours = Mark::parse(&mut parts)?;
        let older = Mark::parse(&mut parts)?;
        let swap = Self { version: SegmentVersion::parse(parts.next()?)?, ours, older };
        (swap.to_string() == text).then_some(swap)
    }
}

impl fmt::Display for SwapName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{SWAP}{}-{}-{}", self.ours, self.older, self.version)
    }
}

/// Number of hexadecimal digits of the log index in the name of a segment version.
const INDEX_DIGITS: usize = 16;
const ORDINAL_DIGITS: usize = 8;
const VERSION_DIGITS: usize = INDEX_DIGITS + ORDINAL_DIGITS + 2 * Digest::BYTES;

impl SegmentVersion {
    /// Returns the name of the bitmap beside the staged data.
    pub(super) fn map(self) -> String {
        format!("{self}{MAP}")
    }

    /// Returns the name of the digests of the leaves beside the chunk list.
    pub(super) fn leaves(self) -> String {
        format!("{self}{LEAVES}")
    }

    /// Parses the name of a chunk list, or of the digests of leaves.
    pub(super) fn of_digests(name: &str) -> Option<Self> {
        Self::parse(name.strip_suffix(LEAVES).unwrap_or(name))
    }

    /// Parses a name as `Display` writes it.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        // A store parses the names of all its pins when it opens. This parser refuses numbers of another width, and
        // capital letters.
        let (index, rest) = text.split_at_checked(INDEX_DIGITS)?;
        let (ordinal, root) = rest.strip_prefix('-')?.split_at_checked(ORDINAL_DIGITS)?;
        let id = SegmentId {
            index: LogIndex(u64::from_be_bytes(hex_decode(index)?)),
            ordinal: u32::from_be_bytes(hex_decode(ordinal)?),
        };
        let root = Digest::from_hex(root.strip_prefix('-')?)?;
        let has_capital = text.bytes().fold(false, |found, byte| found | byte.is_ascii_uppercase());
        (!has_capital).then_some(Self { id, root })
    }

    /// Returns the range of all versions of a segment.
    pub(super) fn all_of(id: SegmentId) -> std::ops::RangeInclusive<Self> {
        Self { id, root: Digest([0; 32]) }..=Self { id, root: Digest([0xff; 32]) }
    }
}

impl fmt::Display for SegmentVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut name = [b'-'; VERSION_DIGITS + 2];
        let (index, rest) = name.split_at_mut(INDEX_DIGITS);
        let (ordinal, root) = rest[1..].split_at_mut(ORDINAL_DIGITS);
        hex::encode_to_slice(self.id.index.0.to_be_bytes(), index).map_err(|_| fmt::Error)?;
        hex::encode_to_slice(self.id.ordinal.to_be_bytes(), ordinal).map_err(|_| fmt::Error)?;
        hex::encode_to_slice(self.root.0, &mut root[1..]).map_err(|_| fmt::Error)?;
        f.write_str(std::str::from_utf8(&name).map_err(|_| fmt::Error)?)
    }
}

/// Parses a name in `staging/`. Returns `None` for a name that Ringway did not choose.
pub(super) fn staging_name(bytes: &[u8]) -> Option<StagingName> {
    let text = std::str::from_utf8(bytes).ok()?;
    if let Some(gone) = GoneName::parse(text) {
        return Some(StagingName::Gone(gone));
    }
    if let Some(swap) = SwapName::parse(text) {
        return Some(StagingName::Swap(swap));
    }
    match text.strip_suffix(MAP) {
        Some(version) => SegmentVersion::parse(version).map(StagingName::Map),
        None => SegmentVersion::parse(text).map(StagingName::Data),
    }
}

/// Returns the name of a pin whose segment has no id yet. One file may be digested twice, under two of its names or for
/// two registrations. Each digest has its own pin, so that none ends with another one.
pub(super) fn draft_name(identity: &Identity, number: u32, path: &RelativePath) -> String {
    let Identity { device, inode, modified, .. } = identity;
    format!("{DRAFT}{device:x}-{inode:x}-{:x}-{number:x}-{}", modified.0, path_mark(path))
}

/// Returns whether a draft may have been made for this path. Former releases do not mark the path in the name.
#[must_use]
pub fn may_be_draft_for(name: &str, path: &RelativePath) -> bool {
    name.strip_prefix(DRAFT)
        .is_some_and(|parts| parts.split('-').nth(4).is_none_or(|mark| mark == path_mark(path)))
}

fn path_mark(path: &RelativePath) -> String {
    format!("{:x}", crc32fast::hash(path.as_str().as_bytes()))
}

/// Returns whether a name in `pins/` belongs to a draft of this file. The device number in the name may be that of an
/// earlier start.
pub(super) fn is_draft_of(name: &str, identity: &Identity) -> bool {
    let mut parts = name.strip_prefix(DRAFT).into_iter().flat_map(|numbers| numbers.split('-').skip(1));
    let mut is_next =
        |number: u64| parts.next().is_some_and(|part| u64::from_str_radix(part, 16) == Ok(number));
    is_next(identity.inode) && is_next(identity.modified.0)
}

/// Returns whether a name in `pins/` belongs to a draft.
pub(super) fn is_draft(name: &str) -> bool {
    name.starts_with(DRAFT) || is_taken(name)
}

/// Returns the name of a draft that is a checkpoint's file, which belongs to Ringway.
pub(super) fn taken_name(identity: &Identity, number: u32) -> String {
    format!("{TAKEN}{:x}-{:x}-{number:x}", identity.inode, identity.modified.0)
}

/// Returns whether a name in `pins/` belongs to a checkpoint's file that has no id yet.
pub(super) fn is_taken(name: &str) -> bool {
    name.starts_with(TAKEN)
}

/// Returns the name of a file that a checkpoint links or copies, before the file is a draft. `number` is never used
/// twice.
#[must_use]
pub fn captured_name(process: u32, number: u64) -> String {
    format!("{CAPTURED}{process:x}-{number:x}")
}

/// Returns whether a name in `checkpoints/` is one of `captured_name`.
pub(super) fn is_captured(name: &str) -> bool {
    name.starts_with(CAPTURED)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::ids::UnixNanos;
    use crate::base::limits::PATH_COMPONENT_BYTES_MAX;

    #[test]
    fn a_segment_version_parses_only_the_name_that_it_displays() {
        let version =
            SegmentVersion { id: SegmentId { index: LogIndex(0xfeed), ordinal: 3 }, root: Digest([7; 32]) };
        assert_eq!(SegmentVersion::parse(&version.to_string()), Some(version));
        assert_eq!(staging_name(version.to_string().as_bytes()), Some(StagingName::Data(version)));
        assert_eq!(staging_name(version.map().as_bytes()), Some(StagingName::Map(version)));
        assert_eq!(version.to_string(), format!("000000000000feed-00000003-{}", "07".repeat(32)));
        assert_eq!(SegmentVersion::parse(&version.to_string().to_uppercase()), None, "one name only");
        for at in [0, 16, 17, 25, 26, 89] {
            let mut shorter = version.to_string();
            shorter.remove(at);
            let longer = format!("{}0{}", &version.to_string()[..at], &version.to_string()[at..]);
            assert_eq!(
                (SegmentVersion::parse(&shorter), SegmentVersion::parse(&longer)),
                (None, None),
                "at {at}"
            );
        }
        for other in ["", "inventory", "1-2-3", &format!("{version}-x"), &format!("+{version}")] {
            assert_eq!(staging_name(other.as_bytes()), None, "{other:?}");
        }
        assert!(SegmentVersion::all_of(version.id).contains(&version));
    }

    /// Regression test: after a start that numbered the disks anew, a draft was not found for its file.
    #[test]
    fn a_draft_matches_its_file_whatever_the_device_number_is() {
        let file = Identity { device: 0x7_0000_0001, inode: 0xabc, bytes: 77, modified: UnixNanos(5) };
        let [path, other] = ["a", "b"].map(|path| RelativePath::parse(path).expect("it is a path"));
        let name = draft_name(&file, 3, &path);
        let released = "draft-700000001-abc-5-3";
        assert_eq!(name, format!("{released}-e8b7be43"), "released builds read the first numbers");
        assert!(may_be_draft_for(&name, &path) && !may_be_draft_for(&name, &other));
        assert!(may_be_draft_for(released, &other) && is_draft_of(released, &file));
        assert!(is_draft_of(&name, &file) && is_draft_of(&name, &Identity { device: 8, ..file }));
        for other in [Identity { inode: 0xab, ..file }, Identity { modified: UnixNanos(0x53), ..file }] {
            assert!(!is_draft_of(&name, &other), "{other}");
        }
        assert!(!is_draft_of("draft-", &file) && !is_draft_of(&taken_name(&file, 3), &file));
    }

    #[test]
    fn a_staging_name_identifies_its_files_even_if_an_inode_number_is_reused() {
        let version =
            SegmentVersion { id: SegmentId { index: LogIndex(0xfeed), ordinal: 3 }, root: Digest([7; 32]) };
        let file = Identity { device: 1, inode: 0xabc, bytes: 77, modified: UnixNanos(5) };
        let others = [
            Identity { inode: 0xabd, ..file },
            Identity { bytes: 78, ..file },
            Identity { modified: UnixNanos(6), ..file },
        ];
        let gone = GoneName::new(version, &file);
        assert_eq!(staging_name(gone.to_string().as_bytes()), Some(StagingName::Gone(gone)));
        assert!(gone.means(&file) && gone.version() == version);
        let ours = Identity { inode: u64::MAX, bytes: u64::MAX, modified: UnixNanos(u64::MAX), ..file };
        let swap = SwapName::new(version, &ours, &file);
        assert_eq!(staging_name(swap.to_string().as_bytes()), Some(StagingName::Swap(swap)));
        assert!(swap.is_older(&file) && swap.is_ours(&ours) && swap.version() == version);
        for other in &others {
            assert!(!gone.means(other) && !swap.is_older(other) && !swap.is_ours(other), "{other}");
        }
        assert!(swap.is_ours(&Identity { modified: UnixNanos(6), ..ours }), "a power cut takes a time back");
        let longest = SwapName::new(version, &ours, &ours).to_string();
        assert!(longest.len() <= PATH_COMPONENT_BYTES_MAX, "{}", longest.len());
    }
}
