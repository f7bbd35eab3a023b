//! Packs a directory into one small file. The repository keeps the data of a release in this form.
//!
//! A file is stored as its size and its blocks that are not zero, because logs are preallocated. Then repetitions are
//! replaced by references to earlier bytes. Paths, contents, hard links, mtimes and inode numbers are kept; owners and
//! modes are not.

use std::collections::{BTreeMap, HashMap};
use std::fs::{self, File, FileTimes};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

const MAGIC: &[u8] = b"RWYROOTS";
const BLOCK_BYTES: usize = 4096;
/// Length of the shortest repetition that is replaced.
const REPEAT_BYTES_MIN: usize = 8;

const FOLDER: u8 = 1;
const FILE: u8 = 2;
const LINK: u8 = 3;

/// New inode number of each file, by the number that it had when it was packed.
pub type Inodes = BTreeMap<u64, u64>;

/// Packs everything below `dir`.
pub fn pack(dir: &Path) -> Vec<u8> {
    let mut plain = Vec::new();
    let mut seen = BTreeMap::new();
    add_folder(dir, Path::new(""), &mut seen, &mut plain);
    [MAGIC, &squeeze(&plain)].concat()
}

/// Unpacks the result of `pack` to `dir`, which has to exist.
pub fn unpack(packed: &[u8], dir: &Path) -> Inodes {
    let plain = expand(packed.strip_prefix(MAGIC).expect("a packed directory"));
    let (mut rest, mut inodes) = (&plain[..], Inodes::new());
    while !rest.is_empty() {
        let kind = take(&mut rest, 1)[0];
        let path = dir.join(take_text(&mut rest));
        match kind {
            FOLDER => fs::create_dir(&path).expect("a new folder"),
            LINK => fs::hard_link(dir.join(take_text(&mut rest)), &path).expect("a new link"),
            FILE => {
                let [inode, modified, size] = [(); 3].map(|()| take_number(&mut rest));
                let file = File::create_new(&path).expect("a new file");
                file.set_len(size).expect("a size that the disk takes");
                for _ in 0..take_number(&mut rest) {
                    let at = take_number(&mut rest) * BLOCK_BYTES as u64;
                    let bytes = usize::try_from((size - at).min(BLOCK_BYTES as u64)).expect("one block");
                    file.write_all_at(take(&mut rest, bytes), at).expect("written");
                }
                let times = FileTimes::new().set_modified(UNIX_EPOCH + Duration::from_nanos(modified));
                file.set_times(times).expect("a time that the disk takes");
                inodes.insert(inode, file.metadata().expect("it is open").ino());
            }
            other => panic!("unknown entry {other}"),
        }
    }
    inodes
}

fn add_folder(dir: &Path, below: &Path, seen: &mut BTreeMap<u64, PathBuf>, out: &mut Vec<u8>) {
    let entries = fs::read_dir(dir.join(below)).expect("a readable folder");
    let mut names: Vec<_> = entries.map(|entry| entry.expect("a readable entry").file_name()).collect();
    names.sort();
    for path in names.iter().map(|name| below.join(name)) {
        let full = dir.join(&path);
        let facts = fs::symlink_metadata(&full).expect("it exists");
        let text = path.to_str().expect("names are UTF-8");
        if facts.is_dir() {
            out.push(FOLDER);
            put_text(out, text);
            add_folder(dir, &path, seen, out);
        } else if let Some(first) = seen.get(&facts.ino()) {
            out.push(LINK);
            put_text(out, text);
            put_text(out, first.to_str().expect("names are UTF-8"));
        } else {
            out.push(FILE);
            put_text(out, text);
            let modified = facts.modified().expect("it has a time").duration_since(UNIX_EPOCH);
            let modified = modified.expect("after 1970").as_nanos();
            put_number(out, facts.ino());
            put_number(out, u64::try_from(modified).expect("before 2554"));
            put_blocks(out, &fs::read(&full).expect("a readable file"));
            seen.insert(facts.ino(), path);
        }
    }
}

fn put_blocks(out: &mut Vec<u8>, content: &[u8]) {
    put_number(out, content.len() as u64);
    let blocks = content.chunks(BLOCK_BYTES).enumerate();
    let written: Vec<_> = blocks.filter(|(_, block)| block.iter().any(|byte| *byte != 0)).collect();
    put_number(out, written.len() as u64);
    for (place, block) in written {
        put_number(out, place as u64);
        out.extend_from_slice(block);
    }
}

fn put_text(out: &mut Vec<u8>, text: &str) {
    put_bytes(out, text.as_bytes());
}

fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_number(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

/// Appends a number with seven bits per byte, the lowest first. The highest bit of a byte says that another one
/// follows.
fn put_number(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

fn take<'a>(rest: &mut &'a [u8], count: usize) -> &'a [u8] {
    let (taken, left) = rest.split_at(count);
    *rest = left;
    taken
}

fn take_text<'a>(rest: &mut &'a [u8]) -> &'a str {
    let count = usize::try_from(take_number(rest)).expect("a length in memory");
    std::str::from_utf8(take(rest, count)).expect("names are UTF-8")
}

fn take_number(rest: &mut &[u8]) -> u64 {
    let (mut number, mut shift) = (0, 0);
    loop {
        let byte = take(rest, 1)[0];
        number |= u64::from(byte & 0x7f) << shift;
        shift += 7;
        if byte & 0x80 == 0 {
            return number;
        }
    }
}

/// Compresses bytes to alternating literals and repetitions. A literal is a count and its bytes, a repetition is a
/// count and the distance back to its source.
fn squeeze(plain: &[u8]) -> Vec<u8> {
    let (mut out, mut seen) = (Vec::new(), HashMap::new());
    let (mut at, mut fresh) = (0, 0);
    while let Some(start) = plain.get(at..at + REPEAT_BYTES_MIN) {
        let Some(before) = seen.insert(start, at) else {
            at += 1;
            continue;
        };
        let same = plain[at..].iter().zip(&plain[before..]).take_while(|(one, other)| one == other).count();
        put_bytes(&mut out, &plain[fresh..at]);
        put_number(&mut out, same as u64);
        put_number(&mut out, (at - before) as u64);
        at += same;
        fresh = at;
    }
    put_bytes(&mut out, &plain[fresh..]);
    out
}

fn expand(mut squeezed: &[u8]) -> Vec<u8> {
    let mut plain = Vec::new();
    loop {
        let count = take_number(&mut squeezed);
        plain.extend_from_slice(take(&mut squeezed, usize::try_from(count).expect("a length in memory")));
        if squeezed.is_empty() {
            return plain;
        }
        let [count, distance] = [(); 2].map(|()| take_number(&mut squeezed));
        let from = plain.len() - usize::try_from(distance).expect("a length in memory");
        // The repetition may overlap with its own output.
        (from..)
            .take(usize::try_from(count).expect("a length in memory"))
            .for_each(|at| plain.push(plain[at]));
    }
}

#[test]
fn an_archive_unpacks_to_the_packed_files() {
    let (one, other) = (tempfile::tempdir().expect("a folder"), tempfile::tempdir().expect("a folder"));
    let from = one.path();
    fs::create_dir_all(from.join("a/b")).expect("made");
    fs::write(from.join("a/empty"), "").expect("written");
    fs::write(from.join("a/text"), "again and again and again and again, and no more").expect("written");
    let sparse = File::create(from.join("a/b/sparse")).expect("made");
    sparse.set_len(100_000).expect("made larger");
    sparse.write_all_at(b"x", 70_001).expect("written");
    fs::hard_link(from.join("a/text"), from.join("a/b/link")).expect("linked");
    let packed = pack(from);
    assert!(packed.len() < 400, "{} bytes", packed.len());
    let inodes = unpack(&packed, other.path());
    for path in ["a/empty", "a/text", "a/b/sparse", "a/b/link"] {
        let (before, after) = (from.join(path), other.path().join(path));
        assert!(fs::read(&before).expect("read") == fs::read(&after).expect("read"), "{path}");
        let (before, after) = (fs::metadata(before).expect("read"), fs::metadata(after).expect("read"));
        assert_eq!(
            (before.modified().ok(), before.nlink()),
            (after.modified().ok(), after.nlink()),
            "{path}"
        );
        assert_eq!(inodes.get(&before.ino()), Some(&after.ino()), "{path}");
    }
}
