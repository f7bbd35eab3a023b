//! Patterns of the known engines, which `presets.toml` has.

use std::collections::BTreeMap;
use std::fs;
use std::sync::LazyLock;

use ringway::engine::{PathFilter, Shard};
use ringway::internal::cuts::Patterns;
use serde::Deserialize;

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
pub(super) struct Stop {
    pub(super) signal: i32,
    /// Time until SIGKILL.
    pub(super) seconds: u64,
}

/// Returns the names of the engines.
pub(crate) fn names() -> Vec<&'static str> {
    PRESETS.keys().map(String::as_str).collect()
}

/// Returns the patterns of an engine.
pub(crate) fn patterns(engine: &str) -> Option<Patterns> {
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
pub(super) fn is_left_by_readers(path: &str) -> bool {
    static FILTER: LazyLock<PathFilter> = LazyLock::new(|| {
        let all = PRESETS.values().flat_map(|preset| preset.exclude.iter().chain(&preset.rewritten));
        // Another engine may keep its data in a folder that one engine excludes.
        let names = Vec::from_iter(all.filter(|pattern| !pattern.ends_with("/*")).cloned());
        PathFilter::new(&[], &names).expect("a test reads the file")
    });
    FILTER.excludes(path)
}

/// Returns the way to stop an engine.
pub(super) fn stop(engine: &str) -> Option<Stop> {
    PRESETS.get(engine)?.stop
}

/// Logs the engine that a shard's directory seems to belong to.
pub(crate) fn suggest(shard: &Shard) {
    // The watcher reports a directory that cannot be read.
    let entries = fs::read_dir(shard.directory()).into_iter().flatten().take(NAMES_MAX);
    let names: Vec<_> = entries.filter_map(|entry| entry.ok()?.file_name().into_string().ok()).collect();
    let is_there =
        |sign| PathFilter::new(sign, &[]).is_ok_and(|sign| names.iter().any(|name| sign.selects(name)));
    if let Some((engine, _)) = PRESETS.iter().find(|(_, preset)| preset.signs.chunks(1).all(is_there)) {
        tracing::warn!(
            "{} looks like a directory of {engine}, whose replicas may not open; set `engine = \"{engine}\"` in \
             [register.{}], as docs/engines.md describes",
            shard.directory().display(),
            shard.id().0
        );
    }
}

#[cfg(test)]
mod tests {
    use ringway::internal::cuts::Rules;

    use super::*;

    #[test]
    fn every_preset_has_signs_markers_valid_patterns_and_a_recipe() {
        for (name, preset) in &*PRESETS {
            assert!(!preset.signs.is_empty() && !preset.markers.is_empty(), "{name}");
            assert!(preset.in_last_cut.iter().all(|one| preset.exclude.contains(one)), "{name}");
            PathFilter::new(&preset.signs, &[]).expect(name);
            Rules::new(patterns(name).expect(name)).expect(name);
            assert!(
                include_str!("../../../../../docs/engines.md").contains(&format!("### `{name}`")),
                "{name}"
            );
        }
    }
}
