//! Section `trash` of the configuration: how long and how much a node keeps of what it removes.

use std::path::Path;
use std::time::Duration;

use ringway::engine::TrashRules;
use ringway::ids::ShardId;
use serde::{Deserialize, Serialize};

use super::file::FileError;
use super::units;
use super::watch::Watched;

/// Longest time for which a trash may keep a file: ten years.
const KEEP_SECONDS_MAX: u64 = 3650 * 24 * 3600;

#[derive(Deserialize, Serialize, Debug, Default, PartialEq, Eq)]
#[serde(deny_unknown_fields)]
pub(crate) struct TrashPart {
    #[serde(default, deserialize_with = "units::seconds")]
    pub(super) keep_seconds: Option<u64>,
    pub(super) max_percent: Option<u8>,
    pub(super) free_percent: Option<u8>,
    #[serde(default, deserialize_with = "units::bytes")]
    pub(super) max_bytes: Option<u64>,
    pub(super) max_files: Option<usize>,
}

impl TrashPart {
    /// Returns whether no key is set. A file without the section is valid for older builds too.
    pub(super) fn is_default(&self) -> bool {
        *self == Self::default()
    }

    /// Returns the rules of a node that watches these directories.
    pub(super) fn rules(&self, path: &Path, watched: &[Watched]) -> Result<TrashRules, FileError> {
        let check = |key, given: Option<u64>, range: std::ops::RangeInclusive<u64>, wanted| match given {
            Some(given) if !range.contains(&given) => {
                Err(FileError::Value { path: path.to_owned(), key, given: given.to_string(), wanted })
            }
            Some(_) | None => Ok(()),
        };
        let positive = "above 0; `keep_seconds = 0` switches the trash off";
        check("trash.keep_seconds", self.keep_seconds, 0..=KEEP_SECONDS_MAX, "at most ten years")?;
        check("trash.max_percent", self.max_percent.map(u64::from), 1..=90, "from 1 to 90")?;
        check("trash.free_percent", self.free_percent.map(u64::from), 0..=90, "from 0 to 90")?;
        check("trash.max_bytes", self.max_bytes, 1..=u64::MAX, positive)?;
        check("trash.max_files", self.max_files.map(|files| files as u64), 1..=u64::MAX, positive)?;
        let mut rules = TrashRules::default();
        rules.keep = self.keep_seconds.map_or(rules.keep, Duration::from_secs);
        rules.max_percent = self.max_percent.unwrap_or(rules.max_percent);
        rules.free_percent = self.free_percent.unwrap_or(rules.free_percent);
        rules.max_bytes = self.max_bytes.unwrap_or(rules.max_bytes);
        rules.max_files = self.max_files.unwrap_or(rules.max_files);
        rules.watched = watched.iter().map(|watched| ShardId(watched.shard)).collect();
        Ok(rules)
    }
}
