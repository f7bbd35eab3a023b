//! Writes, damages and compares trees of files with known content.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::{FileExt, PermissionsExt};
use std::path::Path;
use std::process::Command;

/// Returns pseudo-random bytes that differ for every seed.
pub fn content(seed: u64, bytes: usize) -> Vec<u8> {
    let mut state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
    let mut out = Vec::with_capacity(bytes + 8);
    while out.len() < bytes {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        out.extend_from_slice(&state.to_le_bytes());
    }
    out.truncate(bytes);
    out
}

/// Writes a file below `dir` and creates its parent directories.
pub fn write(dir: &Path, path: &str, bytes: &[u8]) {
    let path = dir.join(path);
    fs::create_dir_all(path.parent().expect("a parent")).expect("made");
    File::create(&path).and_then(|mut file| file.write_all(bytes)).expect("written");
}

/// Writes a file that only its owner may read, as one with a token has to be. Returns its path.
pub fn write_private(dir: &Path, path: &str, bytes: &[u8]) -> std::path::PathBuf {
    write(dir, path, bytes);
    let private = PermissionsExt::from_mode(0o600);
    fs::set_permissions(dir.join(path), private).expect("ours");
    dir.join(path)
}

/// Opens a file for appending, and creates it if it is missing.
pub fn appending(path: impl AsRef<Path>) -> File {
    File::options().create(true).append(true).open(path).expect("made")
}

/// Writes over a part of a file, and gives the file its time back, as `rsync --inplace --times` does.
#[track_caller]
pub fn overwrite(path: &Path, at: u64, bytes: &[u8]) {
    // The file of an object is read-only.
    let mode = fs::metadata(path).expect("there").permissions().mode();
    let open = || File::options().write(true).open(path);
    let file = open().unwrap_or_else(|_| {
        chmod(path, mode | 0o200);
        let file = open().expect("ours");
        chmod(path, mode);
        file
    });
    let time = file.metadata().and_then(|facts| facts.modified()).expect("it has one");
    file.write_all_at(bytes, at).and_then(|()| file.set_modified(time)).expect("written");
}

/// Flips one bit of a file, and changes neither its size nor its time, as a failing disk does.
#[track_caller]
pub fn flip_bit(path: &Path, at: u64) {
    let mut byte = [0];
    File::open(path).and_then(|file| file.read_exact_at(&mut byte, at)).expect("long enough");
    overwrite(path, at, &[byte[0] ^ 1]);
}

/// Sets the mode of a file or a folder.
#[track_caller]
pub fn chmod(path: impl AsRef<Path>, mode: u32) {
    fs::set_permissions(path, fs::Permissions::from_mode(mode)).expect("ours");
}

/// Returns a path as an argument of a command.
pub fn utf8(path: &Path) -> &str {
    path.to_str().expect("utf-8")
}

/// Copies a directory with its hard links, modes and times.
#[track_caller]
pub fn copy_tree(from: &Path, to: &Path) {
    assert!(Command::new("cp").arg("-a").args([from, to]).status().expect("cp runs").success());
}

/// Creates a tree with the sizes and names that most often cause errors.
pub fn awkward_tree(dir: &Path, small_files: usize) {
    const MIB: usize = 1 << 20;
    let sizes = [0, 1, 4095, 4096, 4097, MIB - 1, MIB, MIB + 1, 3 * MIB + 12345];
    for (seed, bytes) in sizes.into_iter().enumerate() {
        write(dir, &format!("size-{bytes}"), &content(seed as u64 + 1, bytes));
    }
    let deep: String = (0..20).map(|level| format!("level {level}/")).collect();
    write(dir, &format!("{deep}file"), &content(100, 70_000));
    write(dir, "with space/ü ñ 漢字.seg", &content(101, 5000));
    for index in 0..small_files {
        write(
            dir,
            &format!("small/{:02}/{index}", index % 100),
            &content(1000 + index as u64, 10 + index % 3000),
        );
    }
}

/// Returns `None` if a running node has removed a listed entry, or has put one of another kind in its place.
fn unless_gone<T>(read: std::io::Result<T>) -> Option<T> {
    use std::io::ErrorKind::{IsADirectory, NotADirectory, NotFound};
    match read {
        Err(error) if matches!(error.kind(), NotFound | IsADirectory | NotADirectory) => None,
        read => Some(read.expect("readable")),
    }
}

/// Returns all regular files below `dir` except `.ringway`, by relative path.
pub fn files(dir: &Path) -> BTreeMap<String, Vec<u8>> {
    let mut found = BTreeMap::new();
    let mut open = vec![dir.to_owned()];
    assert!(dir.is_dir(), "{} is no folder", dir.display());
    while let Some(next) = open.pop() {
        let Some(entries) = unless_gone(fs::read_dir(&next)) else { continue };
        for entry in entries.map(|entry| entry.expect("readable")) {
            let path = entry.path();
            if path == dir.join(".ringway") {
                continue;
            }
            let kind = entry.file_type().expect("known");
            if kind.is_dir() {
                open.push(path);
            } else if kind.is_file() {
                let relative = path.strip_prefix(dir).expect("below").to_str().expect("utf-8").to_owned();
                found.extend(unless_gone(fs::read(&path)).map(|bytes| (relative, bytes)));
            }
        }
    }
    found
}

/// Asserts that two directories hold the same files with the same content.
pub fn same(one: &Path, other: &Path) {
    let (one, other) = (files(one), files(other));
    let names = |files: &BTreeMap<String, Vec<u8>>| files.keys().cloned().collect::<Vec<_>>();
    assert_eq!(names(&one), names(&other));
    for (path, bytes) in &one {
        assert!(other[path] == *bytes, "{path} differs");
    }
}
