//! Sections `register.N` of the configuration: watched directories, and those that are replicated as cuts.

use std::path::Path;
use std::time::Duration;

use super::file::{FileError, Registering};
use crate::base::ids::Nanos;
use crate::daemon::presets;
use crate::daemon::watch::Watched;
use crate::flows::cuts::{Patterns, Rules, Section};

/// Time without a write after which a file is registered, unless configured.
const QUIET_TIME: Duration = Duration::from_secs(10);
/// Shortest time for which a cut is kept after a large loss. A trash that keeps its files longer extends it.
const KEPT_TIME_MIN: Nanos = Nanos::from_secs(24 * 3600);

impl Registering {
    /// Returns the rules for the cuts of a shard, or `None` if the section registers single files.
    pub(super) fn cuts(&self, shard: u32, path: &Path) -> Result<Option<Section>, FileError> {
        let wrong = |why: String| FileError::Section { path: path.to_owned(), shard, why };
        if self.exclude.iter().any(String::is_empty) {
            return Err(wrong(
                "an empty pattern in `exclude` would exclude every file; remove it".to_owned(),
            ));
        }
        // These sections have replicated their files, so their nodes keep starting.
        if [&self.include, &self.markers, &self.appended].into_iter().flatten().any(String::is_empty) {
            tracing::warn!(
                "{}",
                wrong("an empty pattern matches every file; remove it, or write `*`".to_owned())
            );
        }
        let preset = self.engine.as_deref().map(|engine| {
            presets::patterns(engine).ok_or_else(|| {
                let known = presets::names().join(", ");
                wrong(format!("the engine {engine:?} is unknown; choose one of {known}, or set `markers`"))
            })
        });
        let mut patterns = preset.transpose()?.unwrap_or_default();
        patterns.markers.extend_from_slice(&self.markers);
        patterns.appended.extend_from_slice(&self.appended);
        patterns.include.extend_from_slice(&self.include);
        patterns.exclude.extend_from_slice(&self.exclude);
        if patterns.markers.is_empty() {
            let alone = || wrong("`appended` needs `engine` or `markers`".to_owned());
            return if self.appended.is_empty() { Ok(None) } else { Err(alone()) };
        }
        let mut in_last_cut = self.engine.as_deref().map(presets::in_last_cut).unwrap_or_default();
        in_last_cut.retain(|pattern| !self.exclude.contains(pattern));
        let rules = Rules::new(patterns).map_err(|error| wrong(error.to_string()))?;
        Ok(Some(Section {
            rules,
            in_last_cut,
            holds_deletions: self.hold_deletions.unwrap_or(true),
            keeps_for: KEPT_TIME_MIN,
        }))
    }

    pub(super) fn watched(&self, shard: u32, path: &Path) -> Result<Watched, FileError> {
        let wrong = |given: &str, wanted| FileError::value(path, "register", given, wanted);
        let rules = Rules::new(Patterns {
            include: self.include.clone(),
            exclude: self.exclude.clone(),
            ..Patterns::default()
        });
        Ok(Watched {
            shard,
            quiet: self.quiet_seconds.unwrap_or(QUIET_TIME),
            rules: rules.map_err(|error| wrong(&error.pattern, "a pattern such as *.sst"))?,
            holds_deletions: self.hold_deletions.unwrap_or(true),
        })
    }
}
