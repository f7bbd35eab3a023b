//! Patterns of the known engines, which `presets.toml` has.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use serde::Deserialize;

use crate::flows::cuts::Patterns;
use crate::flows::directory::path_filter::PathFilter;

/// Most names of a directory that are compared with the signs of the engines.
const NAMES_MAX: usize = 100_000;

static PRESETS: LazyLock<BTreeMap<String, Preset>> =
    LazyLock::new(|| toml::from_str(include_str!("presets.toml")).expect("a test reads the file"));

#[derive(Deserialize, Default)]
#[serde(default, deny_unknown_fields)]
struct Preset {
    signs: Vec<String>,
    markers: Vec<String>,
    appended: Vec<String>,
    exclude: Vec<String>,
    rewritten: Vec<String>,
    in_last_cut: Vec<String>,
    stop: Option<Stop>,
}

/// Way to stop an engine for which SIGTERM does not do.
#[derive(Deserialize, Clone, Copy)]
#[serde(deny_unknown_fields)]
pub struct Stop {
    pub signal: i32,
    /// Time until SIGKILL.
    pub seconds: u64,
}

/// Returns the names of the engines.
pub fn names() -> Vec<&'static str> {
    PRESETS.keys().map(String::as_str).collect()
}

/// Returns the patterns of an engine.
pub fn patterns(engine: &str) -> Option<Patterns> {
    PRESETS.get(engine).map(|preset| Patterns {
        markers: preset.markers.clone(),
        appended: preset.appended.clone(),
        include: Vec::new(),
        exclude: preset
            .exclude
            .iter()
            .cloned()
            .chain(preset.rewritten.iter().map(|one| [Patterns::REWRITTEN, one].concat()))
            .collect(),
    })
}

/// Returns the patterns of an engine's `exclude` that do not hold for the last cut.
pub(crate) fn in_last_cut(engine: &str) -> Vec<String> {
    PRESETS.get(engine).map(|preset| preset.in_last_cut.clone()).unwrap_or_default()
}

/// Returns whether an engine has such a file only beside its data, as it has a lock or a log of messages.
pub(crate) fn is_left_by_readers(path: &str) -> bool {
    static FILTER: LazyLock<PathFilter> = LazyLock::new(|| {
        let all = PRESETS.values().flat_map(|preset| preset.exclude.iter().chain(&preset.rewritten));
        // Another engine may keep its data in a folder that one engine excludes.
        let names = Vec::from_iter(all.filter(|pattern| !pattern.ends_with("/*")).cloned());
        PathFilter::new(&[], &names).expect("a test reads the file")
    });
    FILTER.excludes(path)
}

/// Returns the way to stop an engine.
pub fn stop(engine: &str) -> Option<Stop> {
    PRESETS.get(engine)?.stop
}

/// Returns the engine whose signs are among the names at the top of a directory.
pub(crate) fn recognise(names: &[&str]) -> Option<&'static str> {
    static SIGNS: LazyLock<Vec<(&str, Vec<PathFilter>)>> = LazyLock::new(|| {
        let filter = |sign| PathFilter::new(sign, &[]).expect("a test reads the file");
        PRESETS
            .iter()
            .map(|(engine, preset)| (engine.as_str(), preset.signs.chunks(1).map(filter).collect()))
            .collect()
    });
    let is_there = |sign: &PathFilter| names.iter().take(NAMES_MAX).any(|name| sign.selects(name));
    SIGNS.iter().find(|(_, signs)| signs.iter().all(is_there)).map(|(engine, _)| *engine)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::flows::cuts::Rules;

    /// One numbered file of 24 characters stopped the replication of a directory of plain files.
    #[test]
    fn a_numbered_file_is_no_sign_of_an_archive() {
        for name in ["00000000000000000001.log", "0000000000000000001.json", "0000_initial_migrate.sql"] {
            assert_eq!(recognise(&[name]), None, "{name}");
        }
        for name in ["000000010000000000000001", "0000000A0000012F000000FE", "000000010000000000000FFF"] {
            assert_eq!(recognise(&[name]), Some("postgres-archive"), "{name}");
        }
    }

    #[test]
    fn every_preset_has_signs_markers_valid_patterns_and_a_recipe() {
        for (name, preset) in &*PRESETS {
            assert!(!preset.signs.is_empty() && !preset.markers.is_empty(), "{name}");
            assert!(preset.in_last_cut.iter().all(|one| preset.exclude.contains(one)), "{name}");
            PathFilter::new(&preset.signs, &[]).expect(name);
            Rules::new(patterns(name).expect(name)).expect(name);
            assert!(include_str!("../../docs/engines.md").contains(&format!("### `{name}`")), "{name}");
        }
    }
}
