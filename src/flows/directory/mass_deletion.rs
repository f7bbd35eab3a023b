//! Tells a mass deletion from an engine's ordinary work (decision D33). Pure.
//!
//! Files are a mass deletion if they had more bytes than the registered files that remain, and files of less than half
//! their size have come. Files that were deleted a short while ago count too, until as many new bytes are registered.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::loss::Loss;
use crate::store::blocking::paths::folders;

/// Time in nanoseconds for which a deletion counts, and a registered file can be the result of a compaction.
const WINDOW: i128 = Loss::WINDOW;

/// Size and modification time of a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Weight {
    /// Size in bytes.
    pub bytes: u64,
    /// Nanoseconds since 1970.
    pub modified: i128,
}

impl Weight {
    /// Returns the size that counts. An empty file counts too.
    fn counted(self) -> u128 {
        self.bytes.max(1).into()
    }
}

/// State of a directory in which registered files are missing.
#[derive(Debug, Default)]
pub struct Observed {
    /// Registered files that are gone.
    pub gone: Vec<Weight>,
    /// Registered files that are there.
    pub registered: Vec<Weight>,
    /// Files that are not registered yet. One that is still written has only the bytes that it has gained lately.
    pub new: Vec<Weight>,
    /// Whether a folder that has lost a file has no registered file left.
    pub has_emptied_folder: bool,
}

impl Observed {
    /// Notes whether a folder has lost its last file, by the paths of `gone` and of `registered`.
    pub fn note_folders<'a>(
        &mut self,
        gone: impl Iterator<Item = &'a String>,
        registered: impl Iterator<Item = &'a String>,
    ) {
        let mut emptied: BTreeSet<&str> = gone.map(|path| folders(path).last().unwrap_or("")).collect();
        for path in registered {
            if emptied.is_empty() {
                break;
            }
            folders(path).chain([""]).for_each(|folder| _ = emptied.remove(folder));
        }
        self.has_emptied_folder = !emptied.is_empty();
    }

    /// Returns whether files with at least half of the bytes of `gone` have come. The result of a compaction may be
    /// registered before its sources go. It is newer than most of their bytes.
    fn replaces(&self, mut gone: Vec<Weight>, now: i128) -> bool {
        gone.sort_unstable_by_key(|file| file.modified);
        let vanished = sum(&gone);
        let mut older = 0;
        let middle = gone.iter().find(|file| {
            older += file.counted();
            older * 2 >= vanished
        });
        let after = middle.map_or(now, |file| file.modified).max(now - WINDOW);
        let merged = self.registered.iter().filter(|file| file.modified > after);
        (sum(&self.new) + merged.map(|file| file.counted()).sum::<u128>()) * 2 >= vanished
    }
}

fn sum(files: &[Weight]) -> u128 {
    files.iter().map(|file| file.counted()).sum()
}

/// Earlier sizes of the files that are not registered, each with its time. A log that is never quiet is no result of
/// a compaction, however large it is.
#[derive(Debug, Default)]
pub struct EarlierSizes(Option<BTreeMap<String, (i128, u64)>>);

impl EarlierSizes {
    /// Notes the present sizes. A file that has come since the last call has grown from nothing.
    pub fn note<'a>(&mut self, files: impl Iterator<Item = (&'a String, u64)>, now: i128) {
        let before = self.0.take();
        let earlier = |path: &String, bytes: u64| match before.as_ref().map(|before| before.get(path)) {
            Some(None) => (now, 0),
            Some(Some(&(at, earlier))) if at >= now - WINDOW => (at, earlier.min(bytes)),
            Some(Some(_)) | None => (now, bytes),
        };
        self.0 = Some(files.map(|(path, bytes)| (path.clone(), earlier(path, bytes))).collect());
    }

    /// Returns the bytes that a file of this size has gained lately.
    pub fn gained(&self, path: &str, bytes: u64) -> u64 {
        self.0.as_ref().and_then(|all| all.get(path)).map_or(0, |(_, earlier)| bytes.saturating_sub(*earlier))
    }
}

/// Recent deletions that no later registration has made up for, each with its time.
#[derive(Debug, Default)]
pub struct RecentDeletions {
    files: VecDeque<(i128, Weight)>,
    /// Bytes of the next deletions that were judged to be a compaction.
    replaced: u128,
}

impl RecentDeletions {
    /// Notes a committed deletion.
    pub fn deleted(&mut self, file: Weight, now: i128) {
        self.forget_old(now);
        match self.replaced.checked_sub(file.counted()) {
            Some(left) => self.replaced = left,
            None => self.files.push_back((now, file)),
        }
    }

    /// Notes that the registered files have grown by this many bytes.
    pub fn grown(&mut self, mut bytes: u64) {
        while let Some((_, first)) = self.files.front_mut().filter(|_| bytes > 0) {
            let paid = bytes.min(first.bytes);
            (first.bytes, bytes) = (first.bytes - paid, bytes - paid);
            if first.bytes == 0 {
                self.files.pop_front();
            }
        }
    }

    /// Returns whether the files that are gone are a mass deletion.
    pub fn is_mass_deletion(&mut self, observed: &Observed, now: i128) -> bool {
        self.forget_old(now);
        let remaining = sum(&observed.registered);
        if sum(&observed.gone) >= remaining && observed.replaces(observed.gone.clone(), now) {
            // A compaction of most of the directory makes up for earlier deletions, and for its own.
            self.files.clear();
            self.replaced = sum(&observed.gone);
            return false;
        }
        self.replaced = 0;
        let gone: Vec<Weight> =
            self.files.iter().map(|(_, file)| *file).chain(observed.gone.clone()).collect();
        // The last file of a folder counts whatever its size.
        let loss =
            Loss { bytes: sum(&gone), files: gone.len() as u64 + u64::from(observed.has_emptied_folder) };
        !observed.gone.is_empty() && loss.exceeds(remaining) && !observed.replaces(gone, now)
    }

    fn forget_old(&mut self, now: i128) {
        while self.files.front().is_some_and(|(at, _)| *at < now - WINDOW) {
            self.files.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SINGLE_BYTES_MIN: u64 = 1 << 20;
    const SECOND: i128 = 1_000_000_000;
    const NOW: i128 = 100 * WINDOW;

    fn draws(seed: u64) -> impl FnMut(u64) -> u64 {
        let mut state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        move |below| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (state >> 33) % below
        }
    }

    fn observed(gone: &[Weight], registered: &[Weight], new: &[Weight]) -> Observed {
        let has_emptied_folder = registered.is_empty();
        Observed {
            gone: gone.to_vec(),
            registered: registered.to_vec(),
            new: new.to_vec(),
            has_emptied_folder,
        }
    }

    #[test]
    fn more_than_half_of_the_bytes_are_held_unless_half_as_many_come() {
        let old = |bytes| Weight { bytes, modified: 0 };
        let fresh = |bytes| Weight { bytes, modified: NOW };
        let is_held = |gone: &[Weight], registered: &[Weight], new: &[Weight]| {
            RecentDeletions::default().is_mass_deletion(&observed(gone, registered, new), NOW)
        };
        let gone = [old(50), old(50)];
        assert!(is_held(&gone, &[old(99)], &[]) && !is_held(&gone, &[old(100)], &[]));
        assert!(is_held(&gone, &[], &[old(49)]) && !is_held(&gone, &[], &[old(50)]));
        assert!(is_held(&gone, &[fresh(49)], &[]) && !is_held(&gone, &[fresh(50)], &[]));
        assert!(is_held(&[old(0), old(0)], &[], &[]), "empty files count");
        assert!(is_held(&[old(9)], &[], &[]) && !is_held(&[old(9)], &[old(1)], &[]));
        assert!(is_held(&[old(SINGLE_BYTES_MIN)], &[old(1)], &[]));
    }

    #[test]
    fn a_slow_removal_of_old_files_is_held_before_half_of_the_bytes_are_deleted() {
        for seed in 1..=200 {
            let mut draw = draws(seed);
            let mut recent = RecentDeletions::default();
            let mut now = NOW;
            let file = |_| Weight { bytes: SINGLE_BYTES_MIN + draw(1 << 24), modified: draw(1000).into() };
            let mut files: Vec<Weight> = (0..2 + seed % 60).map(file).collect();
            let total = files.iter().map(|file| file.bytes).sum::<u64>();
            let mut deleted = 0;
            loop {
                now += SECOND * i128::from(draw(10));
                let gone = files.split_off(files.len().saturating_sub(1 + draw(4) as usize));
                assert!(!gone.is_empty(), "seed {seed}: nothing was held");
                if recent.is_mass_deletion(&observed(&gone, &files, &[]), now) {
                    break;
                }
                gone.iter().for_each(|file| recent.deleted(*file, now));
                deleted += gone.iter().map(|file| file.bytes).sum::<u64>();
            }
            assert!(deleted * 2 <= total, "seed {seed}");
        }
    }

    /// The engine flushes files, and merges all of them into one with at least 70% of their bytes. It removes them at
    /// once, or when the merged file is registered.
    #[test]
    fn no_series_of_compactions_is_held() {
        for seed in 1..=200 {
            let mut draw = draws(seed);
            let mut recent = RecentDeletions::default();
            let mut now = NOW;
            let mut files: Vec<Weight> = Vec::new();
            for round in 0..40 {
                for _ in 0..=draw(5) {
                    now += SECOND * i128::from(1 + draw(60));
                    files.push(Weight { bytes: 1000 + draw(1 << 22), modified: now });
                    recent.grown(files[files.len() - 1].bytes);
                }
                now += SECOND;
                let bytes = files.iter().map(|file| file.bytes).sum::<u64>() * (70 + draw(31)) / 100;
                let merged = [Weight { bytes, modified: now }];
                let is_registered = draw(2) == 0;
                let (registered, new) =
                    if is_registered { (&merged[..], &[][..]) } else { (&[][..], &merged[..]) };
                recent.grown(if is_registered { bytes } else { 0 });
                let is_held = recent.is_mass_deletion(&observed(&files, registered, new), now);
                assert!(!is_held, "seed {seed}, round {round}");
                files.iter().for_each(|file| recent.deleted(*file, now));
                recent.grown(if is_registered { 0 } else { bytes });
                files = merged.to_vec();
            }
        }
    }
}
