//! Finds tests that do not run. The scripts choose the ignored tests of a tier by the beginning of their names.

use crate::source::{Source, name_at, words};

/// Reasons of `#[ignore]` that name a tier, and the prefixes of its tests.
const TIERS: [(&str, &str); 2] = [("CI tier", "slow_"), ("long tier", "long_")];
/// Beginnings of the reasons of other ignored tests: tools for a release, and tests that need another build.
const OUTSIDE: [&str; 3] = ["writes ", "a part of ", "needs the JSON of rustdoc"];
/// Attribute that keeps a test out of the quick tier's build.
const GATE: &str = "#[cfg(feature = \"all-tests\")]";

/// Returns the ignored tests whose reason and name do not belong to the same tier.
pub fn forgotten(source: &Source) -> Vec<String> {
    let is_forgotten = |at: &usize| {
        let attribute = source.text[*at..].lines().next().unwrap_or_default();
        let reason = attribute.split('"').nth(1).unwrap_or_default();
        let rest = &source.code[*at..];
        let name = words(rest, "fn").next().map_or("", |at| name_at(rest[at + 2..].trim_start()));
        // A macro gets the names from its list.
        let is_macro =
            words(rest, "fn").next().is_some_and(|at| rest[at + 2..].trim_start().starts_with('$'));
        if is_macro {
            return reason != TIERS[0].0;
        }
        // CI builds the unit tests for the quick tier only.
        if source.path.starts_with("src/") && reason == TIERS[0].0 {
            return true;
        }
        match TIERS.iter().find(|(_, prefix)| name.starts_with(prefix)) {
            Some((tier, _)) => !reason.starts_with(tier),
            None => !OUTSIDE.iter().any(|outside| reason.starts_with(outside)),
        }
    };
    let what =
        "no tier runs this test: \"CI tier\" goes with `slow_` in tests/, and \"long tier\" with `long_`";
    words(&source.code, "#[ignore").filter(is_forgotten).map(|at| source.finding(at, what)).collect()
}

/// Returns the ignored tests that `cargo test` would compile.
pub fn compiled_in_vain(source: &Source) -> Vec<String> {
    if !["src/", "tests/"].iter().any(|folder| source.path.starts_with(folder)) {
        return Vec::new();
    }
    let is_compiled = |at: &usize| {
        let before = source.text[..*at].trim_end().trim_end_matches("#[test]");
        !before.trim_end().ends_with(GATE)
    };
    let what = format!("an ignored test begins with {GATE}");
    words(&source.code, "#[ignore").filter(is_compiled).map(|at| source.finding(at, &what)).collect()
}

/// Returns the places that announce a skipped test without `support::skip`, so that CI would not notice them.
pub fn unchecked_skips(source: &Source) -> Vec<String> {
    let places = source.text.match_indices(concat!("ln!(\"skip", "ped: ")).map(|(at, _)| at);
    let places = places
        .filter(|_| source.path != "tests/support/src/skip.rs" && !source.path.starts_with("examples/"));
    places.map(|at| source.finding(at, "a test skips by `support::skip`")).collect()
}

#[test]
fn a_skip_that_is_only_printed_is_found() {
    let found = |line: &str| unchecked_skips(&Source::new("tests/a.rs", line)).len();
    assert_eq!([found(concat!("println!(\"skip", "ped: cc\")")), found("support::skip(\"cc\")")], [1, 0]);
}

#[test]
fn a_reason_and_a_name_that_disagree_are_found() {
    let found = |ignore: &str, name: &str| {
        forgotten(&Source::new("tests/a.rs", &format!("#[test]\n#[{ignore}]\nfn {name}() {{}}\n"))).len()
    };
    assert_eq!(found("ignore = \"CI tier\"", "slow_a"), 0);
    assert_eq!(found("ignore = \"long tier\"", "long_a"), 0);
    assert_eq!(found("ignore = \"writes a release\"", "write_a"), 0);
    assert_eq!(found("ignore = \"CI tier\"", "a"), 1);
    assert_eq!(found("ignore = \"CI tier\"", "long_a"), 1);
    assert_eq!(found("ignore = \"writes a release\"", "slow_a"), 1);
    assert_eq!(found("ignore", "a"), 1);
}

#[test]
fn an_ignored_test_without_the_feature_is_found() {
    let found = |first: &str| {
        compiled_in_vain(&Source::new("tests/a.rs", &format!("{first}\n#[test]\n#[ignore]\nfn a() {{}}\n")))
            .len()
    };
    assert_eq!([found(""), found(GATE)], [1, 0]);
}
