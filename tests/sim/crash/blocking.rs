//! Interrupts the blocking landing before and after each of its operations, in each way that it is used.
//!
//! Restores, backups and kept cuts run the product's code. The code of imports and of `fetch` is in the program, so
//! their scenes make the same calls of the landing. `nodes::markers` interrupts the landing of cuts.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use ringway::Digest;
use ringway::broken::Broken;
use ringway::internal::buckets::RootHasher;
use ringway::internal::landing::{
    BackupFiles, Existing, FoundEntry, Incoming, Names, PathDisk, Placer, StagingDisk, StagingFile, TreeCopy,
    TreeEntry, TreeSource, UnnamedFile, Wanted, have_directory,
};
use ringway::internal::{Attributes, Shape};
use support::seeds::{Seeds, search};

use super::blocking_disk::{Limit, SimDisk};
use crate::nodes::broken::with;
use crate::simulator::{Loss, Rng};

/// Directory that exists before the first run.
const OLD: &str = "/data";
/// Directory that the first run makes, with the folder above it.
const NEW: &str = "/data/new/top";
/// Content of a file that a run replaces.
const FORMER: &[u8] = b"former content";
const DOCUMENT: &str = "backups/1.json";
const ATTRIBUTES: Attributes = Attributes { mode: 0o750, modified: 1 };
/// Number of files that share a flush.
const GROUP_FILES: usize = 3;

/// Way in which the landing is used.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Way {
    Restore,
    Backup,
    Import,
    Fetch,
    KeptCut,
}

/// Cause that ends the first run.
#[derive(Clone, Copy, Debug)]
enum Interruption {
    PowerCut(Loss),
    /// The page cache survives, so the repetition finds names and contents that are not durable.
    Kill,
    /// One operation fails, and the run handles that.
    Error,
}

/// Files that a way is to land.
struct Scene {
    way: Way,
    seed: u64,
    directory: &'static Path,
    contents: BTreeMap<String, Vec<u8>>,
    /// Path that has the content `FORMER` at first.
    replaced: Option<&'static str>,
}

impl Scene {
    fn new(way: Way, seed: u64) -> Self {
        let tree = ["a", "b/c/d/deep", "b/c/d/other", "e/empty", "f/last"];
        let (directory, paths, replaced): (_, &[&str], _) = match way {
            Way::Restore | Way::KeptCut => (NEW, &tree, None),
            Way::Backup => (NEW, &["files/00/listed", "files/00/other", "files/01/empty", DOCUMENT], None),
            Way::Import => (OLD, &tree, Some("a")),
            Way::Fetch => (OLD, &["a"], (seed % 4 < 2).then_some("a")),
        };
        let mut rng = Rng::new(seed);
        let mut contents = BTreeMap::new();
        for path in paths {
            let mut bytes = vec![0; if path.ends_with("empty") { 0 } else { 1 + rng.index(9000) }];
            rng.fill(&mut bytes);
            contents.insert((*path).to_owned(), bytes);
        }
        Self { way, seed, directory: Path::new(directory), contents, replaced }
    }

    /// Returns a disk as it is before the first run. That of an even seed has syncfs(2) and O_TMPFILE.
    fn disk(&self, variant: u64) -> SimDisk {
        let disk = SimDisk::new(self.seed * 10_000 + variant, self.seed.is_multiple_of(2));
        disk.machine().disk.plant_dir(OLD);
        if let Some(path) = self.replaced {
            disk.machine().disk.plant_file(&format!("{OLD}/{path}"), FORMER);
        }
        disk
    }

    /// Runs once. Returns the paths that the run reports as landed, which are none after an error.
    fn run(&self, disk: &SimDisk) -> BTreeSet<String> {
        let disk = &mut disk.clone();
        let all = |()| self.contents.keys().cloned().collect();
        let landed = match self.way {
            Way::Restore => self.restore(disk),
            Way::Backup => self.back_up(disk).map(all),
            Way::Import => self.import(disk).map(all),
            Way::Fetch => self.fetch(disk).map(all),
            Way::KeptCut => self.copy_kept_cut(disk),
        };
        landed.unwrap_or_default()
    }

    fn restore(&self, disk: &mut SimDisk) -> Option<BTreeSet<String>> {
        have_directory(disk, self.directory).ok()?;
        let mut placer = Placer::open(disk.below(self.directory));
        let mut placed = BTreeSet::new();
        for group in Vec::from_iter(&self.contents).chunks(GROUP_FILES) {
            let files = group.iter().map(|(path, content)| {
                let wanted = Wanted { root: root_of(content), bytes: 0, attributes: Some(ATTRIBUTES) };
                Incoming { path: (*path).clone(), wanted, content: &content[..] }
            });
            let results = group.iter().zip(placer.place_in_turn(files.collect()));
            placed.extend(results.filter(|(_, result)| result.is_ok()).map(|((path, _), _)| (*path).clone()));
        }
        placer.flush().ok().map(|()| placed)
    }

    /// Takes a whole file of an interrupted run as it is, like a backup that finds the file in its ledger.
    fn back_up(&self, disk: &mut SimDisk) -> Option<()> {
        have_directory(disk, self.directory).ok()?;
        for folder in ["backups", "files"] {
            disk.have_folders(&self.directory.join(folder)).ok()?;
        }
        let files = BackupFiles::open(disk.clone(), self.directory, 2);
        let mut new = Vec::new();
        for (index, (path, content)) in self.contents.iter().filter(|(path, _)| *path != DOCUMENT).enumerate()
        {
            let place = self.directory.join(path);
            if self.content_at(disk, path).as_ref() != Some(content) {
                let mut staging = files.create(index % 2).ok()?;
                staging.file.write_all(content).ok()?;
                files.store(staging, &place, path.ends_with("listed")).ok()?;
            }
            new.push(place);
        }
        let document = self.directory.join(DOCUMENT);
        files.commit(&new, || (), &document, |file| file.write_all(&self.contents[DOCUMENT])).ok()
    }

    /// Each group stands for a worker with its own names. All groups use the same temporary names.
    fn import(&self, disk: &mut SimDisk) -> Option<()> {
        let staging = self.directory.join("import/worker-0");
        disk.have_folders(&staging).ok()?;
        let mut all = Names::below(self.directory);
        for group in Vec::from_iter(&self.contents).chunks(GROUP_FILES) {
            let mut unflushed = Vec::new();
            for (index, (_, content)) in group.iter().enumerate() {
                let mut new = StagingFile::create(disk, staging.join(index.to_string()), 0o666).ok()?;
                new.file.write_all(content).ok()?;
                unflushed.push(new);
            }
            let flushed =
                StagingFile::flush_group(disk, unflushed).into_iter().collect::<io::Result<Vec<_>>>().ok()?;
            let mut names = Names::below(self.directory);
            for ((path, _), file) in group.iter().zip(flushed) {
                names.give(disk, file.close(), &self.directory.join(path), Existing::Replace).ok()?;
            }
            all.merge(names);
        }
        all.flush(disk).ok()
    }

    fn fetch(&self, disk: &mut SimDisk) -> Option<()> {
        let temporary = self.directory.join(format!(".ringway-fetch-{:x}", disk.machine().rng.word()));
        let mut new = UnnamedFile::create(disk, temporary, 0o666).ok()?;
        new.file.write_all(&self.contents["a"]).ok()?;
        let flushed = new.flush().ok()?;
        let mut names = Names::in_known_folders();
        names.give(disk, flushed.name, &self.directory.join("a"), Existing::Replace).ok()?;
        names.flush(disk).ok()
    }

    fn copy_kept_cut(&self, disk: &mut SimDisk) -> Option<BTreeSet<String>> {
        let files = self.contents.keys().map(|path| (path.as_str(), None));
        let shapes = shapes().map(|(path, shape)| (path, Some(shape)));
        let entry = |(path, shape): (&str, _)| (path.to_owned(), TreeEntry { shape, attributes: ATTRIBUTES });
        let entries = files.chain(shapes).map(entry).collect();
        let random = disk.machine().rng.word();
        let copy = TreeCopy {
            disk: disk.clone(),
            directory: self.directory,
            entries: &entries,
            source: self,
            random,
        };
        Some(copy.run().ok()?.files.into_iter().collect())
    }

    fn content_at(&self, disk: &SimDisk, path: &str) -> Option<Vec<u8>> {
        disk.machine().disk.file(&format!("{}/{path}", self.directory.display()))
    }

    /// Checks that no final name has a part of a file, and that the `landed` files are there.
    fn check(&self, disk: &SimDisk, landed: &BTreeSet<String>) -> Result<(), String> {
        // A document promises its stored files. Without one, only a file that an earlier backup lists has to be whole.
        let has_document = self.content_at(disk, DOCUMENT).is_some();
        for (path, content) in &self.contents {
            let is_promised = landed.contains(path) || has_document;
            let counts = self.way != Way::Backup || path.ends_with("listed");
            let former = (self.replaced == Some(path)).then(|| FORMER.to_vec());
            match self.content_at(disk, path) {
                Some(found) if found == *content => {}
                found if found == former && is_promised => return Err(format!("{path} is lost")),
                found if found != former && (counts || is_promised) => return Err(format!("{path} is torn")),
                Some(_) | None => {}
            }
        }
        Ok(())
    }

    /// Checks that a complete run has left nothing staged, and has made the folders and links of a kept cut.
    fn check_complete(&self, disk: &SimDisk) -> Result<(), String> {
        let paths = disk.machine().disk.paths(OLD);
        // Nothing tells the temporary name of a killed `fetch` from that of a running one, so it stays.
        let is_staged =
            |path: &&String| ["/restoring-", "/new-", "/backups/new"].iter().any(|name| path.contains(name));
        if let Some(path) = paths.iter().find(is_staged) {
            return Err(format!("{path} is left"));
        }
        for (path, shape) in shapes().filter(|_| self.way == Way::KeptCut) {
            let expected = match shape {
                Shape::Folder(_) => FoundEntry::Folder,
                Shape::Link(target) => FoundEntry::Link(PathBuf::from(target)),
            };
            if disk.find(&self.directory.join(path)).ok().flatten() != Some(expected) {
                return Err(format!("{path} is lost"));
            }
        }
        Ok(())
    }

    /// Interrupts a run after a number of operations, and repeats it. Returns false if the run needs fewer.
    fn interrupt(&self, count: u64, interruption: Interruption) -> Result<bool, String> {
        let disk = self.disk(count);
        disk.machine().limit = Some(match interruption {
            Interruption::PowerCut(_) | Interruption::Kill => Limit::Ends(count),
            Interruption::Error => Limit::FailsOnce(count),
        });
        let landed = self.run(&disk);
        let was_interrupted = disk.machine().operations > count;
        disk.machine().limit = None;
        if let Interruption::PowerCut(loss) = interruption {
            disk.cut_power(loss);
        }
        self.check(&disk, &landed)?;

        let landed = self.run(&disk);
        if landed.len() != self.contents.len() {
            return Err(format!("the repetition lands only {landed:?}"));
        }
        self.check_complete(&disk)?;
        disk.cut_power(Loss::All);
        self.check(&disk, &landed).map_err(|why| format!("after the repetition, {why}"))?;
        if self.way == Way::KeptCut {
            self.check_complete(&disk)?
        }
        Ok(was_interrupted)
    }

    /// Interrupts a run at each operation, and after the last one. Returns the first violation.
    fn interrupt_everywhere(&self) -> Result<(), String> {
        let power_cuts = [Loss::Drawn, Loss::All].map(Interruption::PowerCut);
        for interruption in power_cuts.into_iter().chain([Interruption::Kill, Interruption::Error]) {
            for count in 0.. {
                let context =
                    |why| format!("{:?}, {interruption:?} after {count} operations: {why}", self.way);
                let was_interrupted = self.interrupt(count, interruption).map_err(context)?;
                if !was_interrupted {
                    assert!(count >= 5, "a landing creates, writes, flushes, renames and flushes");
                    break;
                }
            }
        }
        Ok(())
    }
}

impl TreeSource for Scene {
    type Error = io::Error;

    fn write(&self, path: &str, file: &mut dyn Write) -> io::Result<()> {
        file.write_all(&self.contents[path])
    }

    fn compare(&self, path: &str, file: &mut dyn Read) -> io::Result<bool> {
        let mut found = Vec::new();
        file.read_to_end(&mut found)?;
        Ok(found == self.contents[path])
    }
}

/// Returns the folders and the link of the kept cut. One folder is empty.
fn shapes() -> impl Iterator<Item = (&'static str, Shape)> {
    let folders =
        ["b", "b/c", "b/c/d", "e", "f", "f/hollow"].map(|path| (path, Shape::Folder(ATTRIBUTES.mode)));
    folders.into_iter().chain([("b/link", Shape::Link("c".to_owned()))])
}

fn root_of(content: &[u8]) -> Digest {
    let mut hasher = RootHasher::default();
    hasher.update(content);
    hasher.finish()
}

fn survives_interruptions(way: Way, seeds: Seeds) {
    for seed in seeds {
        Scene::new(way, seed).interrupt_everywhere().unwrap_or_else(|why| panic!("seed {seed}: {why}"));
    }
}

#[test]
fn an_interrupted_restore_tears_no_file_and_loses_none_that_it_has_reported() {
    survives_interruptions(Way::Restore, Seeds::one_of(1..=8));
}

#[test]
fn an_interrupted_backup_leaves_no_document_without_its_files() {
    survives_interruptions(Way::Backup, Seeds::two_of(1..=16));
}

#[test]
fn an_interrupted_import_tears_no_file_and_a_repetition_completes_it() {
    survives_interruptions(Way::Import, Seeds::two_of(1..=16));
}

#[test]
fn an_interrupted_fetch_leaves_the_former_file_or_the_new_one() {
    survives_interruptions(Way::Fetch, Seeds::all_of(1..=16));
}

#[test]
fn an_interrupted_copy_of_a_kept_cut_tears_no_file_and_a_repetition_resumes_it() {
    survives_interruptions(Way::KeptCut, Seeds::two_of(1..=16));
}

#[test]
fn each_missing_flush_is_found_in_each_way() {
    let faults = [
        (Broken::LandingContentUnflushed, "is torn"),
        (Broken::LandingNamesUnflushed, "is lost"),
        (Broken::LandingParentsUnflushed, "is lost"),
    ];
    for (fault, words) in faults {
        for way in [Way::Restore, Way::Backup, Way::Import, Way::Fetch, Way::KeptCut] {
            // `fetch` makes no folder, and the other two ways note each of their folders themselves.
            let needs_parents = matches!(way, Way::Restore | Way::Import);
            if fault == Broken::LandingParentsUnflushed && !needs_parents {
                continue;
            }
            search(&format!("{fault:?} in {way:?}"), 1, 1..=8, |seed| {
                with(fault, || Scene::new(way, seed).interrupt_everywhere())
                    .err()
                    .filter(|why| why.contains(words))
            });
        }
    }
}
