//! Seeds of a test. The test lists all its seeds, and the tier decides which of them run.
//!
//! ```text
//! for seed in Seeds::one_of(1..=4) { … }
//! ```
//!
//! | variable | seeds that run |
//! |---|---|
//! | none | the quick tier: the first one or two, as the test says |
//! | `RINGWAY_TIER=ci` | an eighth. `RINGWAY_ROTATION=n` chooses it, and eight successive numbers cover all seeds |
//! | `RINGWAY_TIER=long` | all |
//! | `FIRST_SEED=m`, `SEEDS=n` | m to n in every tier. The defaults are 1 and the test's highest seed |
//! | `SEED=n` | n alone |
//!
//! A seed that panics prints the command that replays it. [`search`] finds the seed that shows an injected fault.

use std::env::{self, VarError};
use std::io::{self, Write};
use std::iter::once;
use std::ops::RangeInclusive;
use std::thread;

/// Number of rotations in which the CI tier runs all seeds.
const ROTATIONS: usize = 8;

/// All seeds of a test. Iteration yields the seeds that the environment selects.
#[derive(Clone, Debug)]
pub struct Seeds {
    all: Vec<u64>,
    /// Number of seeds in the quick tier. `None` keeps all seeds in every tier.
    quick: Option<usize>,
    extent: Extent,
    /// Index of the test's part, and the number of parts.
    part: (u64, u64),
    /// Name of the test. The test's thread has this name, and the threads that it starts do not.
    test: String,
}

/// Variables that replace the seeds of a test.
#[derive(Clone, Copy, Debug)]
enum Extent {
    /// `FIRST_SEED` and `SEEDS` give the first and the last seed.
    Range,
    /// The variable of this name gives the number of seeds.
    Count(&'static str),
    Fixed,
}

impl Seeds {
    /// Returns seeds of which the quick tier runs the first one.
    pub fn one_of(all: impl IntoIterator<Item = u64>) -> Self {
        Self { quick: Some(1), ..Self::all_of(all) }
    }

    /// Returns seeds of which the quick tier runs the first two.
    pub fn two_of(all: impl IntoIterator<Item = u64>) -> Self {
        Self { quick: Some(2), ..Self::all_of(all) }
    }

    /// Returns seeds that all run in every tier, for a scene that takes milliseconds.
    pub fn all_of(all: impl IntoIterator<Item = u64>) -> Self {
        let test = test_name();
        Self { all: all.into_iter().collect(), quick: None, extent: Extent::Range, part: (0, 1), test }
    }

    /// Returns seeds that once found a bug. All of them run in every tier, and only `SEED` replaces them.
    pub fn recorded(all: impl IntoIterator<Item = u64>) -> Self {
        Self { extent: Extent::Fixed, ..Self::all_of(all) }
    }

    /// Keeps the seeds with `seed % parts == part`. The tier selects among these.
    #[must_use]
    pub fn part(self, part: u64, parts: u64) -> Self {
        Self { part: (part, parts), ..self }
    }

    /// Lets `variable` give the number of seeds, instead of `FIRST_SEED` and `SEEDS`.
    #[must_use]
    pub fn counted_by(self, variable: &'static str) -> Self {
        Self { extent: Extent::Count(variable), ..self }
    }

    /// Returns the seeds that run.
    ///
    /// # Panics
    /// If a variable of the environment has an invalid value.
    pub fn selected(&self) -> Vec<u64> {
        self.select(&variable).unwrap_or_else(|error| panic!("{error}"))
    }

    /// Returns whether all seeds of the test run, or as many others. An assertion about sums holds only then.
    pub fn is_complete(&self) -> bool {
        self.selected().len() >= self.in_part(self.all.iter().copied()).len()
    }

    /// Returns the command that runs this test with one seed.
    pub fn replay_command(&self, seed: u64) -> String {
        // Cargo names a test program `NAME-HASH`.
        let path = env::current_exe().unwrap_or_default();
        let file = path.file_name().unwrap_or_default().to_string_lossy();
        let program = file.rsplit_once('-').map_or(&*file, |(name, _)| name);
        let target = if program == "ringway" { "--lib".to_owned() } else { format!("--test {program}") };
        // The simulator is worth the longer build. A seed gives the same run in both.
        let is_higher_tier = self.test.contains("::slow_") || self.test.contains("::long_");
        let cargo = if program == "sim" || is_higher_tier { "optimised" } else { "test" };
        format!("SEED={seed} cargo {cargo} {target} -- --exact {} --include-ignored --nocapture", self.test)
    }

    /// Returns a guard that prints the replay command at a panic. A test needs it to run seeds on its own threads.
    pub fn guard(&self, seed: u64) -> ReplayGuard {
        ReplayGuard { seeds: Self { all: Vec::new(), test: self.test.clone(), ..*self }, seed }
    }

    /// Selects the seeds. `variable` reads the environment.
    fn select(&self, variable: &dyn Fn(&str) -> Option<String>) -> Result<Vec<u64>, String> {
        let number = |name: &str| {
            let parse = |text: String| text.parse().map_err(|_| format!("{name} is {text:?}: give a number"));
            variable(name).map(parse).transpose()
        };
        let tier = Tier::parse(variable("RINGWAY_TIER").as_deref())?;
        let rotation: u64 = number("RINGWAY_ROTATION")?.unwrap_or(0);
        if let Some(seed) = number("SEED")? {
            return Ok(self.in_part(seed..=seed));
        }
        match self.extent {
            Extent::Range => {
                let (first, last) = (number("FIRST_SEED")?, number("SEEDS")?);
                if first.is_some() || last.is_some() {
                    let last = last.or(self.all.iter().copied().max()).unwrap_or(0);
                    let first = first.unwrap_or(1);
                    if first > last {
                        return Err(format!("no seed from {first} to {last}: SEEDS names the last seed"));
                    }
                    return Ok(self.in_part(first..=last));
                }
            }
            Extent::Count(name) => {
                if let Some(count) = number(name)? {
                    let first = self.all.first().copied().unwrap_or(0);
                    return Ok(self.in_part(first..first + count));
                }
            }
            Extent::Fixed => {}
        }
        let all = self.in_part(self.all.iter().copied());
        Ok(match (tier, self.quick) {
            (Tier::Long, _) | (Tier::Quick | Tier::Ci, None) => all,
            (Tier::Quick, Some(count)) => all.into_iter().take(count).collect(),
            (Tier::Ci, Some(_)) => eighth(&all, rotation),
        })
    }

    fn in_part(&self, seeds: impl Iterator<Item = u64>) -> Vec<u64> {
        let (part, parts) = self.part;
        seeds.filter(|seed| seed % parts == part).collect()
    }
}

impl IntoIterator for Seeds {
    type Item = u64;
    type IntoIter = SeedIter;

    fn into_iter(self) -> SeedIter {
        SeedIter { rest: self.selected().into_iter(), seeds: self, running: None }
    }
}

impl IntoIterator for &Seeds {
    type Item = u64;
    type IntoIter = SeedIter;

    fn into_iter(self) -> SeedIter {
        self.clone().into_iter()
    }
}

/// Iterator over the selected seeds. A panic in the loop prints the command that replays the current seed.
pub struct SeedIter {
    seeds: Seeds,
    rest: std::vec::IntoIter<u64>,
    running: Option<ReplayGuard>,
}

impl Iterator for SeedIter {
    type Item = u64;

    fn next(&mut self) -> Option<u64> {
        let seed = self.rest.next();
        self.running = seed.map(|seed| self.seeds.guard(seed));
        seed
    }
}

/// Guard that prints the command that replays a seed, if a panic drops it.
#[must_use = "the guard has to live while the seed runs"]
pub struct ReplayGuard {
    seeds: Seeds,
    seed: u64,
}

impl Drop for ReplayGuard {
    fn drop(&mut self) {
        if thread::panicking() {
            eprintln!("replay: {}", self.seeds.replay_command(self.seed));
        }
    }
}

/// Returns a seed with which `attempt` finds an injected fault or a rare state, and the result of that attempt.
///
/// The search is the same in every tier. It tries the `recorded` seed first. A change of the product can move the fault
/// to other seeds. The search then tries `others`, and prints the seed that the test should record.
///
/// # Panics
/// If no seed finds `target`.
pub fn search<T>(
    target: &str,
    recorded: u64,
    others: RangeInclusive<u64>,
    mut attempt: impl FnMut(u64) -> Option<T>,
) -> (u64, T) {
    let mut seeds = once(recorded).chain(others.clone().filter(|seed| *seed != recorded));
    let found = seeds.find_map(|seed| Some((seed, attempt(seed)?)));
    let (seed, found) = found.unwrap_or_else(|| panic!("no seed in {others:?} finds {target}"));
    if seed != recorded && !cfg!(test) {
        // The harness would hide the output of `eprintln!`, because the test passes.
        let test = test_name();
        let note = format!("{test}: seed {recorded} no longer finds {target}; record seed {seed}\n");
        let _only_a_hint = io::stderr().write_all(note.as_bytes());
    }
    (seed, found)
}

#[derive(Clone, Copy)]
enum Tier {
    Quick,
    Ci,
    Long,
}

impl Tier {
    fn parse(text: Option<&str>) -> Result<Self, String> {
        match text {
            None => Ok(Self::Quick),
            Some("ci") => Ok(Self::Ci),
            Some("long") => Ok(Self::Long),
            Some(text) => Err(format!("RINGWAY_TIER is {text:?}: give ci or long, or unset it")),
        }
    }
}

fn test_name() -> String {
    thread::current().name().unwrap_or("NAME_OF_THE_TEST").to_owned()
}

fn variable(name: &str) -> Option<String> {
    match env::var(name) {
        Ok(text) => Some(text),
        Err(VarError::NotPresent) => None,
        Err(VarError::NotUnicode(text)) => Some(text.to_string_lossy().into_owned()),
    }
}

/// Returns an eighth of the seeds, and at least one. These seeds are neighbours. Every eighth seed would miss the
/// variants that a scene chooses by `seed % 2` or `seed % 4`.
fn eighth(all: &[u64], rotation: u64) -> Vec<u64> {
    let index = (rotation % ROTATIONS as u64) as usize;
    let (start, end) = (index * all.len() / ROTATIONS, (index + 1) * all.len() / ROTATIONS);
    all.iter().copied().skip(start).take((end - start).max(1)).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn select(seeds: &Seeds, variables: &[(&str, &str)]) -> Result<Vec<u64>, String> {
        seeds.select(&|name| variables.iter().find(|pair| pair.0 == name).map(|pair| pair.1.to_owned()))
    }

    #[test]
    fn the_quick_tier_runs_the_first_seeds_and_the_long_tier_all() {
        assert_eq!(select(&Seeds::one_of(1..=4), &[]), Ok(vec![1]));
        assert_eq!(select(&Seeds::two_of(1..=20).part(0, 4), &[]), Ok(vec![4, 8]));
        assert_eq!(select(&Seeds::one_of([2, 5, 9]), &[("RINGWAY_TIER", "long")]), Ok(vec![2, 5, 9]));
    }

    #[test]
    fn cheap_and_recorded_seeds_run_in_every_tier() {
        for variables in [&[][..], &[("RINGWAY_TIER", "ci")], &[("RINGWAY_TIER", "long")]] {
            assert_eq!(select(&Seeds::all_of(0..5), variables), Ok(vec![0, 1, 2, 3, 4]));
            assert_eq!(select(&Seeds::recorded([144, 237]), variables), Ok(vec![144, 237]));
        }
    }

    #[test]
    fn eight_successive_rotations_cover_every_part_and_none_is_empty() {
        for (parts, first) in [(1, 0), (2, 7), (3, 2), (4, u64::MAX - 7)] {
            for (count, part) in (parts..=50).flat_map(|count| (0..parts).map(move |part| (count, part))) {
                let seeds = Seeds::two_of(1..=count).part(part, parts);
                let all: BTreeSet<u64> = (1..=count).filter(|seed| seed % parts == part).collect();
                let mut covered = BTreeSet::new();
                for rotation in (first..=first + 7).map(|rotation| rotation.to_string()) {
                    let variables = [("RINGWAY_TIER", "ci"), ("RINGWAY_ROTATION", &rotation)];
                    let eighth = select(&seeds, &variables).unwrap();
                    assert!((1..=all.len().div_ceil(8)).contains(&eighth.len()), "{eighth:?} of {all:?}");
                    covered.extend(eighth);
                }
                assert_eq!(covered, all);
            }
        }
    }

    #[test]
    fn seeds_that_the_environment_names_replace_those_of_the_tier() {
        let seeds = Seeds::one_of(1..=4);
        assert_eq!(select(&seeds, &[("SEED", "77"), ("SEEDS", "3")]), Ok(vec![77]));
        assert_eq!(select(&seeds, &[("SEEDS", "3"), ("RINGWAY_TIER", "ci")]), Ok(vec![1, 2, 3]));
        assert_eq!(select(&seeds, &[("FIRST_SEED", "3")]), Ok(vec![3, 4]));
        assert_eq!(select(&seeds.part(1, 2), &[("FIRST_SEED", "6"), ("SEEDS", "9")]), Ok(vec![7, 9]));
        assert_eq!(select(&Seeds::recorded([144]), &[("SEEDS", "3")]), Ok(vec![144]));
        let rounds = Seeds::all_of(0..9).counted_by("ROUNDS");
        assert_eq!(select(&rounds, &[("ROUNDS", "2"), ("SEEDS", "5")]), Ok(vec![0, 1]));
    }

    #[test]
    fn an_invalid_value_is_refused_with_the_name_of_its_variable() {
        for name in ["RINGWAY_TIER", "RINGWAY_ROTATION", "SEED", "SEEDS", "FIRST_SEED"] {
            let error = select(&Seeds::all_of(1..=4), &[(name, "lang")]).unwrap_err();
            assert!(error.starts_with(&format!("{name} is \"lang\": give ")), "{error}");
        }
    }

    #[test]
    fn a_search_tries_other_seeds_only_if_the_recorded_one_misses() {
        for (recorded, expected) in [(6, vec![6]), (2, vec![2, 1, 3])] {
            let mut tried = Vec::new();
            let (seed, ()) = search("an example", recorded, 1..=9, |seed| {
                tried.push(seed);
                seed.is_multiple_of(3).then_some(())
            });
            assert_eq!((Some(&seed), &tried), (expected.last(), &expected));
        }
    }

    #[test]
    #[should_panic(expected = "no seed in 1..=9 finds an example")]
    fn a_search_that_finds_nothing_fails() {
        search("an example", 4, 1..=9, |_| None::<()>);
    }

    #[test]
    fn the_replay_command_names_the_seed_and_the_test() {
        let command = Seeds::all_of(1..=4).replay_command(3);
        assert!(command.starts_with("SEED=3 cargo test --test "), "{command}");
        assert!(command.contains("::the_replay_command_names_the_seed_and_the_test --"), "{command}");
    }
}
