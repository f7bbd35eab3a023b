//! Patterns that tell an engine's markers from its data. Pure.

use crate::flows::cut_format::format::Patterns;
use crate::flows::directory::path_filter::{PathFilter, PatternError};
use crate::state::growing_rules::is_log_file;
use crate::state::manifest::{PUTS_FOLDER, RESERVED_COMPONENT};
use crate::store::blocking::paths::{parent, split, with_folders};
use crate::store::segment::CUTS_FOLDER;

/// Compiled patterns.
#[derive(Debug)]
pub struct Rules {
    patterns: Patterns,
    markers: Vec<PathFilter>,
    appended: PathFilter,
    rewritten: Option<PathFilter>,
    filter: PathFilter,
}

/// Part that a path has in an engine's commits. Paths land in the order of this type.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Class {
    Data,
    Log,
    /// Marker, with the position of its pattern.
    Marker(usize),
}

/// Class of a path, a key that sorts by the number in its name, and the path.
pub(super) type Rank = (Class, String, String);

impl Rules {
    /// Compiles patterns.
    ///
    /// # Errors
    /// `PatternError` for the first bad pattern.
    pub fn new(patterns: Patterns) -> Result<Self, PatternError> {
        let markers = patterns.markers.chunks(1).map(|one| PathFilter::new(one, &[]));
        let own = [CUTS_FOLDER, PUTS_FOLDER, RESERVED_COMPONENT].map(|folder| format!("/{folder}"));
        let exclude = [&patterns.exclude[..], &own];
        let rewritten = patterns.exclude.iter().filter_map(|one| one.strip_prefix(Patterns::REWRITTEN));
        let rewritten = Vec::from_iter(rewritten.map(str::to_owned));
        Ok(Self {
            markers: markers.collect::<Result<_, _>>()?,
            appended: PathFilter::new(&patterns.appended, &[])?,
            rewritten: (!rewritten.is_empty()).then(|| PathFilter::new(&rewritten, &[])).transpose()?,
            filter: PathFilter::new(&patterns.include, &exclude.concat())?,
            patterns,
        })
    }

    /// Returns the patterns as they were given.
    #[must_use]
    pub fn patterns(&self) -> &Patterns {
        &self.patterns
    }

    /// Returns the filter of `include` and `exclude`, which also leaves Ringway's own folders out.
    #[must_use]
    pub fn filter(&self) -> &PathFilter {
        &self.filter
    }

    /// Returns whether a cut has a file or a link with this path.
    pub(super) fn selects(&self, path: &str) -> bool {
        self.filter.selects(path) && !is_log_file(path)
    }

    /// Returns whether the rules are those of a watched directory, whose files are independent of each other.
    pub(super) fn is_plain(&self) -> bool {
        self.markers.is_empty()
    }

    pub(super) fn is_rewritten(&self, path: &str) -> bool {
        self.rewritten.as_ref().is_some_and(|rewritten| rewritten.selects(path))
    }

    pub(super) fn class(&self, path: &str) -> Class {
        match self.markers.iter().position(|marker| marker.selects(path)) {
            Some(rank) => Class::Marker(rank),
            None if self.is_appended(path) => Class::Log,
            None => Class::Data,
        }
    }

    pub(super) fn is_appended(&self, path: &str) -> bool {
        !self.patterns.appended.is_empty() && self.appended.selects(path)
    }

    /// Returns the marker folder that a path is, or is in.
    pub(super) fn unit<'a>(&self, path: &'a str) -> Option<&'a str> {
        let Class::Marker(rank) = self.class(path) else { return None };
        let mut above = with_folders(path).filter(|_| self.patterns.markers[rank].ends_with('/'));
        above.find(|folder| self.markers[rank].selects(folder))
    }

    /// Returns whether a marker has nothing to do with its neighbours, as a branch of git. Its pattern ends with `**`.
    pub(super) fn is_loose(&self, path: &str) -> bool {
        matches!(self.class(path), Class::Marker(rank) if self.patterns.markers[rank].ends_with("**"))
    }

    /// Returns what a numbered marker shares with the others of its series: pattern, folder, and stem.
    pub(super) fn series<'a>(&self, path: &'a str) -> Option<(usize, &'a str, &'a str)> {
        let Class::Marker(rank) = self.class(path) else { return None };
        let stem = split(path).1.split('.').next()?;
        let text = stem.trim_end_matches(|letter: char| letter.is_ascii_digit());
        (text != stem && !self.is_loose(path) && self.unit(path).is_none())
            .then(|| (rank, parent(path), text))
    }

    /// Returns the key by which paths land.
    pub(super) fn order(&self, path: &str) -> Rank {
        let class = self.class(path);
        let key =
            if class == Class::Data { String::new() } else { by_number(self.unit(path).unwrap_or(path)) };
        (class, key, path.to_owned())
    }
}

/// Returns a key that sorts the paths of a folder by the numbers before their first dots. A number may get another
/// digit. One above 2^63 counts down, as in Lance. In Delta, `N.json` comes before all else with its number, and
/// `M.N.…` sums up the commits up to N.
fn by_number(path: &str) -> String {
    let (folder, name) = split(path);
    let (mut stem, rest) = name.split_once('.').unwrap_or((name, ""));
    if let Some((end, _)) =
        rest.split_once('.').filter(|(end, _)| end.len() == stem.len() && end.parse::<u64>().is_ok())
    {
        stem = end;
    }
    let down =
        stem.parse::<u64>().ok().filter(|number| number >> 63 == 1).map(|number| format!("{:020}", !number));
    let stem = down.as_deref().unwrap_or(stem);
    format!("{:04}{folder}{:03}{stem}{}{:03}", folder.len(), stem.len(), u8::from(rest != "json"), name.len())
}
