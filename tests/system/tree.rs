//! Copies a large tree of awkward files with `ringway pull` and with `ringway up --import`.
//!
//! The tree has ten thousand small files, and one file that is larger than all buffers together. `sha256sum` compares
//! the copies, as a program that is independent of Ringway.

use std::path::Path;
use std::process::Command;

use crate::processes::up;
use crate::pull::rig::Rig;
use support::binary::{awkward_tree, content, json, reported, succeeded, write};

const SMALL_FILES: usize = 10_000;
/// Size of the large file. It exceeds the 32 buffers of 1 MiB of a pull and the fewer ones of a node together. It is
/// not a multiple of the chunk size.
const LARGE_BYTES: usize = (40 << 20) + 4097;
/// Names that could confuse a shell, a list or one of Ringway's parsers.
const NAMES: [&str; 9] = [
    "quotes/it's \"quoted\"",
    "quotes/back\\slash",
    " begins and ends with a space ",
    "glob/*?[a-z]",
    "-rf",
    "...",
    "dots/..hidden..",
    "ünïcödé/データ/🗄️",
    "$(reboot);&|<>",
];

/// Creates the tree. Returns the number of its files and their total size.
fn tree(dir: &Path) -> (u64, u64) {
    awkward_tree(dir, SMALL_FILES);
    for (seed, name) in (7000..).zip(NAMES) {
        write(dir, name, &content(seed, 1234));
    }
    // File systems take no longer names than this one.
    write(dir, &"n".repeat(255), b"long");
    write(dir, "large", &content(9000, LARGE_BYTES));
    let sums = sha256sum(dir);
    let found = Command::new("find").arg(dir).args(["-type", "f", "-printf", "%s\n"]).output().expect("find");
    let sizes = String::from_utf8(found.stdout).expect("numbers");
    let sizes = sizes.lines().map(|line| line.parse::<u64>().expect("a size"));
    (sums.len() as u64, sizes.sum())
}

/// Returns the output of `sha256sum` for every regular file below `dir` except `.ringway`, sorted by path.
fn sha256sum(dir: &Path) -> Vec<String> {
    let list = "find . -name .ringway -prune -o -type f -print0 | sort -z | xargs -0 sha256sum --";
    let output = Command::new("sh").args(["-c", list]).current_dir(dir).output().expect("a shell");
    succeeded(&output);
    String::from_utf8(output.stdout).expect("names are UTF-8").lines().map(str::to_owned).collect()
}

#[track_caller]
fn same_sums(source: &Path, found: &[String]) {
    let expected = sha256sum(source);
    let differs = expected.iter().zip(found).find(|(one, other)| one != other);
    assert_eq!(differs, None);
    assert_eq!(expected.len(), found.len());
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_ten_thousand_files_of_all_awkward_kinds_are_pulled_and_again_nothing_moves() {
    let rig = Rig::new();
    let (segments, bytes) = tree(&rig.source);
    assert_eq!(segments, (9 + 2 + SMALL_FILES + NAMES.len() + 2) as u64);
    let (_serve, address) = rig.serve();
    let report = reported(&rig.pull(address, &[]));
    println!("pulled: {report}");
    assert_eq!((&report["segments"], &report["bytes"]), (&segments.into(), &bytes.into()));
    assert_eq!((&report["bytes_fetched"], &report["skipped"]), (&bytes.into(), &0.into()));
    same_sums(&rig.source, &sha256sum(&rig.dest));
    let again = json(&rig.pull(address, &[]));
    println!("again: {again}");
    assert_eq!((&again["bytes_fetched"], &again["bytes_reused"]), (&0.into(), &bytes.into()));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "long tier"]
fn long_ten_thousand_files_of_all_awkward_kinds_are_imported_to_every_node_and_again_nothing_moves() {
    let dir = tempfile::tempdir().expect("a directory");
    let (source, root) = (dir.path().join("source"), dir.path().join("root"));
    let (segments, bytes) = tree(&source);
    let import = ["--import", source.to_str().expect("utf-8")];
    let report = reported(&up(&root, &import));
    println!("imported: {report}");
    assert_eq!((&report["segments"], &report["bytes"]), (&segments.into(), &bytes.into()));
    assert_eq!((&report["bytes_fetched"], &report["synced"]), (&(2 * bytes).into(), &true.into()));
    for node in 1..=3 {
        let shards = (0..2).map(|shard| root.join(format!("node-{node}/shard-{shard:04}/segments")));
        let mut all: Vec<_> = shards.flat_map(|dir| sha256sum(&dir)).collect();
        all.sort_by(|one, other| path_of(one).cmp(path_of(other)));
        let mut expected = sha256sum(&source);
        expected.sort_by(|one, other| path_of(one).cmp(path_of(other)));
        assert!(all == expected, "node {node}: {} files of {}", all.len(), expected.len());
    }
    let again = json(&up(&root, &import));
    println!("again: {again}");
    assert_eq!((&again["bytes_fetched"], &again["synced"]), (&0.into(), &true.into()));
}

/// Returns the path in a line of `sha256sum`, without the digest and the mark of an escaped name before it.
fn path_of(line: &str) -> &str {
    line.split_once("  ").map_or("", |(_, path)| path)
}
