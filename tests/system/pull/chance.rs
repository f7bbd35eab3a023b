//! Runs many short histories of a source that changes at random, both between and during rounds of `pull --delete`.
//!
//! In no round may the copy lose a file that the source has all the time. When the source no longer changes, one more
//! round makes both equal. `SEED=7` runs one history alone, `HISTORIES=1000` sets their number.

use std::collections::BTreeSet;
use std::fs::{self, OpenOptions};
use std::io::Write;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Output;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use super::pulled;
use support::binary::{chmod, content, errors, same, secret, serve};
use support::chance::Chance;
use support::seeds::Seeds;

const HISTORIES: u64 = 24;
const ROUNDS: usize = 5;
const NAMES: [&str; 9] = ["a", "b.log", "c:1", "CURRENT", "d/1", "d/2", "d/e/3", "wal/4", "wal/5"];

/// Served directory, with the state of its random changes.
struct Source {
    root: PathBuf,
    /// Folder outside of the served directory, on the same file system.
    outside: PathBuf,
    chance: Chance,
    /// Number of the next content.
    version: u64,
}

impl Source {
    fn path(&self, name: &str) -> PathBuf {
        self.root.join(name)
    }

    /// Replaces a name by a new file or a link. The name exists all the time.
    fn replace(&mut self, name: &str, make: impl FnOnce(&Path, Vec<u8>)) {
        self.version += 1;
        let limit = if self.chance.below(8) == 0 { 3_000_000 } else { 5_000 };
        let bytes = 20 + self.chance.below(limit);
        let new = self.outside.join("new");
        make(&new, content(self.version, bytes));
        fs::create_dir_all(self.path(name).parent().expect("it has one")).expect("made");
        fs::rename(new, self.path(name)).expect("replaced");
    }

    fn replace_by_file(&mut self, name: &str) {
        self.replace(name, |path, bytes| fs::write(path, bytes).expect("written"));
    }

    /// Makes one random change. Returns the names that were missing for a moment, or are missing now.
    fn change(&mut self) -> Vec<&'static str> {
        let name = NAMES[self.chance.below(NAMES.len())];
        let path = self.path(name);
        let is_file = path.symlink_metadata().is_ok_and(|facts| facts.is_file());
        match self.chance.below(10) {
            0..3 if is_file => {
                self.version += 1;
                let file = OpenOptions::new().append(true).open(path);
                drop(file.and_then(|mut file| file.write_all(&content(self.version, 700)))); // it may be unreadable
            }
            3 if is_file => self.rewrite_under_old_time(&path),
            4 if is_file => {
                let mode = if self.chance.below(2) == 0 { 0o000 } else { 0o644 };
                chmod(path, mode);
            }
            5 => self.replace(name, |path, _| symlink("a", path).expect("made")),
            6 => {
                drop(fs::remove_file(path)); // it may be gone already
                return vec![name];
            }
            7 => return self.move_folder(),
            _ => self.replace_by_file(name),
        }
        Vec::new()
    }

    fn rewrite_under_old_time(&mut self, path: &Path) {
        let facts = fs::metadata(path).expect("it is there");
        self.version += 1;
        let bytes = content(self.version, usize::try_from(facts.len()).expect("small"));
        let Ok(mut file) = OpenOptions::new().write(true).open(path) else { return };
        file.write_all(&bytes).expect("written");
        file.set_modified(facts.modified().expect("it has one")).expect("ours");
    }

    /// Moves the folder `wal` elsewhere and leaves a link, or moves it back.
    fn move_folder(&mut self) -> Vec<&'static str> {
        let (wal, elsewhere) = (self.path("wal"), self.outside.join("wal"));
        if wal.is_symlink() {
            fs::remove_file(&wal).expect("removed");
            fs::rename(&elsewhere, &wal).expect("moved");
        } else if wal.is_dir() {
            fs::rename(&wal, &elsewhere).expect("moved");
            symlink(&elsewhere, &wal).expect("made");
        }
        NAMES.into_iter().filter(|name| name.starts_with("wal/")).collect()
    }

    /// Changes every entry that `pull` does not copy into one that it copies.
    fn rest(&mut self) {
        if self.path("wal").is_symlink() {
            self.move_folder();
        }
        for name in NAMES {
            match self.path(name).symlink_metadata() {
                Ok(facts) if facts.is_symlink() => self.replace_by_file(name),
                Ok(_) => {
                    let readable = fs::Permissions::from_mode(0o644);
                    fs::set_permissions(self.path(name), readable).expect("ours");
                }
                Err(_) => {}
            }
        }
    }
}

/// Returns the names that exist below a directory, whatever their type.
fn existing(root: &Path) -> BTreeSet<&'static str> {
    NAMES.into_iter().filter(|name| root.join(name).symlink_metadata().is_ok()).collect()
}

/// Runs one history. Its changes all follow from the seed, but their timing relative to a pull depends on the machine.
fn history(seed: u64) {
    let dir = tempfile::tempdir().expect("a directory");
    let [root, outside, dest] = ["source", "outside", "dest"].map(|name| dir.path().join(name));
    fs::create_dir(&root).and_then(|()| fs::create_dir(&outside)).expect("made");
    let mut source = Source { root: root.clone(), outside, chance: Chance(seed), version: seed << 32 };
    NAMES.iter().for_each(|name| source.replace_by_file(name));
    let secret = secret(dir.path(), "secret");
    let (_server, address) = serve(&root, &secret, &dir.path().join("cache"));
    let pull = || -> Output { pulled(address, &dest, &secret, &["--delete"]) };
    for round in 0..ROUNDS {
        for _ in 0..source.chance.below(6) {
            source.change();
        }
        let (had, mut steady) = (existing(&dest), existing(&root));
        let (is_over, pause) = (AtomicBool::new(false), source.chance.below(8));
        let done = thread::scope(|scope| {
            let changing = scope.spawn(|| {
                let mut absent = Vec::new();
                while !is_over.load(Ordering::Relaxed) && pause > 0 {
                    absent.extend(source.change());
                    thread::sleep(Duration::from_millis(pause as u64));
                }
                absent
            });
            let done = pull();
            is_over.store(true, Ordering::Relaxed);
            let absent = changing.join().expect("it ends");
            steady.retain(|name| !absent.contains(name));
            done
        });
        let lost: Vec<_> =
            had.intersection(&steady).filter(|name| !existing(&dest).contains(*name)).collect();
        assert!(lost.is_empty(), "seed {seed}, round {round}: lost {lost:?}; {}", errors(&done));
    }
    source.rest();
    let last = pull();
    assert!(last.status.success(), "seed {seed}: {}", errors(&last));
    println!("seed {seed}: {}", String::from_utf8_lossy(&last.stdout).trim_end());
    same(&root, &dest);
}

#[test]
fn no_round_loses_a_file_that_the_source_has_and_the_last_one_makes_both_equal() {
    let seeds = Seeds::two_of(1..=HISTORIES).counted_by("HISTORIES");
    let (selected, next) = (seeds.selected(), AtomicUsize::new(0));
    let work = || {
        while let Some(&seed) = selected.get(next.fetch_add(1, Ordering::Relaxed)) {
            let _replay = seeds.guard(seed);
            history(seed);
        }
    };
    thread::scope(|scope| (0..8).for_each(|_| drop(scope.spawn(work))));
}
