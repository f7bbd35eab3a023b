//! Choice of files by patterns.

use globset::{GlobBuilder, GlobSet, GlobSetBuilder};

use crate::base::error::convertible;

/// Patterns that choose files by their relative paths. `*` and `?` match within a name, `**` also across folders. A
/// pattern without a `/` matches names at any depth. A folder that matches selects everything in it.
#[derive(Debug)]
pub struct PathFilter {
    /// `None` selects every file.
    include: Option<GlobSet>,
    exclude: GlobSet,
}

impl PathFilter {
    /// Creates a filter. Without a pattern in `include`, every file is chosen that `exclude` does not match.
    ///
    /// # Errors
    /// `PatternError` for the first bad pattern.
    pub fn new(include: &[String], exclude: &[String]) -> Result<Self, PatternError> {
        let include = if include.is_empty() { None } else { Some(set(include)?) };
        Ok(Self { include, exclude: set(exclude)? })
    }

    /// Creates a filter as `new` does, and refuses an empty pattern. It would match every path, and comes from an unset
    /// variable. `new` accepts it, because stored cuts may have one.
    pub(crate) fn of_pull(include: &[String], exclude: &[String]) -> Result<Self, PatternError> {
        if include.iter().chain(exclude).any(String::is_empty) {
            let why = "it is empty; leave it out, or write `*` for all files".to_owned();
            return Err(PatternError { pattern: String::new(), why });
        }
        Self::new(include, exclude)
    }

    /// Returns whether the filter chooses a file.
    #[must_use]
    pub fn selects(&self, path: &str) -> bool {
        self.include.as_ref().is_none_or(|include| include.is_match(path)) && !self.excludes(path)
    }

    /// Returns whether a pattern of `exclude` matches a path. The filter then chooses nothing below the path either.
    #[must_use]
    pub fn excludes(&self, path: &str) -> bool {
        self.exclude.is_match(path)
    }
}

/// Pattern that cannot be used, with an explanation.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
#[error("{pattern:?} is not a pattern: {why}")]
pub struct PatternError {
    /// The pattern.
    pub pattern: String,
    /// Explanation.
    pub why: String,
}

convertible!(PatternError, InvalidInput);

/// Compiles patterns. Each one matches a path, and everything below it if the path is a folder.
fn set(patterns: &[String]) -> Result<GlobSet, PatternError> {
    let mut set = GlobSetBuilder::new();
    for pattern in patterns {
        let bad =
            |error: globset::Error| PatternError { pattern: pattern.clone(), why: error.kind().to_string() };
        let name = pattern.trim_start_matches("./").trim_end_matches('/');
        let path = match name.strip_prefix('/') {
            Some(path) => path.to_owned(),
            None if name.contains('/') => name.to_owned(),
            None => format!("**/{name}"),
        };
        for glob in [path.clone(), format!("{path}/**")] {
            set.add(GlobBuilder::new(&glob).literal_separator(true).build().map_err(bad)?);
        }
    }
    set.build().map_err(|error| PatternError { pattern: patterns.join(" "), why: error.to_string() })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn selected(include: &[&str], exclude: &[&str]) -> Vec<&'static str> {
        let owned = |patterns: &[&str]| patterns.iter().map(|one| (*one).to_owned()).collect::<Vec<_>>();
        let filter = PathFilter::new(&owned(include), &owned(exclude)).expect("sound patterns");
        let all = ["a.sst", "b.log", "wal/1.log", "wal/old/2.log", "x/wal/3.sst", "x/a.sst.bak"];
        all.into_iter().filter(|path| filter.selects(path)).collect()
    }

    #[test]
    fn patterns_match_names_at_any_depth_folders_and_whole_paths() {
        assert_eq!(selected(&[], &[]).len(), 6);
        assert_eq!(selected(&["*.sst"], &[]), ["a.sst", "x/wal/3.sst"]);
        assert_eq!(selected(&[], &["*.log"]), ["a.sst", "x/wal/3.sst", "x/a.sst.bak"]);
        assert_eq!(selected(&["wal"], &[]), ["wal/1.log", "wal/old/2.log", "x/wal/3.sst"]);
        assert_eq!(selected(&["/wal/"], &["old"]), ["wal/1.log"]);
        assert_eq!(selected(&["wal/*.log"], &[]), ["wal/1.log"]);
        assert_eq!(selected(&["wal/**"], &["wal/old"]), ["wal/1.log"]);
        assert_eq!(selected(&["?.sst"], &["x"]), ["a.sst"]);
    }

    #[test]
    fn an_invalid_pattern_is_named() {
        let error = PathFilter::new(&["a[".to_owned()], &[]).expect_err("an open class").to_string();
        assert!(error.contains("\"a[\""), "{error}");
    }
}
