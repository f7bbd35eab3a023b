//! Patterns that tell an engine's markers from its data. Pure.

use rkyv::{Archive, Deserialize, Serialize};

use super::paths::folders;
use crate::copy::path_filter::{PathFilter, PatternError};
use crate::manifest::RESERVED_COMPONENT;
use crate::segment::CUTS_FOLDER;
use crate::tail::is_log_file;

/// Patterns of a directory, in the syntax of [`PathFilter`]. They travel with the cuts, so a replica needs none.
#[derive(Clone, PartialEq, Eq, Debug, Default, Archive, Serialize, Deserialize)]
pub struct Patterns {
    /// Files that name others. They land in the order of these patterns, and then of their paths. A pattern that ends
    /// with `/` is for folders that appear and go as a whole.
    pub markers: Vec<String>,
    /// Files that only grow. One that is no marker is a log, which lands after all markers.
    pub appended: Vec<String>,
    /// Files to replicate. Without a pattern, all files are.
    pub include: Vec<String>,
    /// Files and folders to leave alone.
    pub exclude: Vec<String>,
}

/// Compiled patterns.
#[derive(Debug)]
pub struct Rules {
    patterns: Patterns,
    markers: Vec<PathFilter>,
    appended: PathFilter,
    filter: PathFilter,
}

/// Part that a path has in an engine's commits. Paths land in the order of this type.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Class {
    Data,
    /// Marker, with the position of its pattern.
    Marker(usize),
    Log,
}

impl Rules {
    /// Compiles patterns.
    ///
    /// # Errors
    /// `PatternError` for the first bad pattern.
    pub fn new(patterns: Patterns) -> Result<Self, PatternError> {
        let markers = patterns.markers.chunks(1).map(|one| PathFilter::new(one, &[]));
        let exclude = [&patterns.exclude[..], &[format!("/{CUTS_FOLDER}"), format!("/{RESERVED_COMPONENT}")]];
        Ok(Self {
            markers: markers.collect::<Result<_, _>>()?,
            appended: PathFilter::new(&patterns.appended, &[])?,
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
        let mut above = folders(path).chain([path]).filter(|_| self.patterns.markers[rank].ends_with('/'));
        above.find(|folder| self.markers[rank].selects(folder))
    }

    /// Returns the key by which paths land. Logs have numbers, which may get another digit.
    pub(super) fn order(&self, path: &str) -> (Class, usize, String) {
        let class = self.class(path);
        (class, if class == Class::Log { path.len() } else { 0 }, path.to_owned())
    }
}
