//! Errors keep their kinds: no code searches a message, and each public error converts to the common one.

use super::source::{Source, inline_modules, name_at, words};
use super::{none, product};

/// The one reader of the refusals that cross the network as a text.
const DECODER: &str = "src/base/remote_reason.rs";
/// Expressions whose value is the text of an error.
const MESSAGES: [&str; 6] =
    ["why", "message", "message()", "error.to_string()", "errno.to_string()", "failure.to_string()"];
const SEARCHES: [&str; 8] =
    ["contains", "starts_with", "ends_with", "find", "strip_prefix", "strip_suffix", "split_once", "replace"];
/// Files that export the public names.
const EXPORTS: [&str; 4] = ["src/lib.rs", "src/api/admin.rs", "src/api/status.rs", "src/api/internal/mod.rs"];
/// The common error, the box for an embedder's errors, and a generic error.
const NOT_CONVERTED: [&str; 3] = ["Error", "DataError", "TreeCopyError"];

fn searches(source: &Source) -> Vec<String> {
    let Source { path, code, .. } = source;
    if path == DECODER || path.ends_with("tests.rs") || path.contains("/tests/") {
        return Vec::new();
    }
    let searches_message = |at: &usize| {
        let Some(receiver) = code[..*at].strip_suffix('.').map(str::trim_end) else { return false };
        let is_receiver = |message: &&str| {
            receiver.strip_suffix(message).is_some_and(|before| !before.ends_with(char::is_alphanumeric))
        };
        MESSAGES.iter().any(is_receiver) && inline_modules(code, *at) == 0
    };
    let places = SEARCHES.into_iter().flat_map(|search| words(code, search)).filter(searches_message);
    places.map(|at| source.finding(at, "a message is searched: match a variant or an `ErrorKind`")).collect()
}

fn unconverted(sources: &[Source]) -> Vec<String> {
    let converts = |name: &str| {
        let calls = |source: &Source| {
            words(&source.code, "convertible!(")
                .any(|at| name_at(&source.code[at + "convertible!(".len()..]) == name)
        };
        NOT_CONVERTED.contains(&name) || sources.iter().any(calls)
    };
    let mut found = Vec::new();
    for source in sources.iter().filter(|source| EXPORTS.contains(&source.path.as_str())) {
        let names = source.code.split(|letter: char| !letter.is_alphanumeric());
        let errors = names.filter(|name| name.ends_with("Error") && !converts(name));
        found.extend(errors.map(|name| format!("{}: `{name}` lacks `convertible!`", source.path)));
    }
    found
}

#[test]
fn no_code_searches_a_message() {
    none(product().iter().flat_map(searches));
}

#[test]
fn every_public_error_converts_to_the_common_one() {
    none(unconverted(&product()));
}

#[test]
fn a_search_of_a_message_is_found() {
    let found = |path, text| searches(&Source::new(path, text)).len();
    for text in ["why.contains(FULL)", "self.message\n    .ends_with(FULL)", "error.to_string().find(FULL)"] {
        assert_eq!([found("src/shard/a.rs", text), found(DECODER, text)], [1, 0], "{text}");
    }
    for text in ["path.contains(FULL)", "why.len()", "mod tests { why.contains(FULL) }"] {
        assert_eq!(found("src/shard/a.rs", text), 0, "{text}");
    }
}

#[test]
fn a_public_error_without_a_conversion_is_found() {
    let exports = Source::new("src/lib.rs", "pub use a::{Error, OneError, Other, OtherError};");
    let found = unconverted(&[exports, Source::new("src/a.rs", "convertible!(OneError, Config);")]);
    assert_eq!(found, ["src/lib.rs: `OtherError` lacks `convertible!`"]);
}
