//! Commands in remedies.
//!
//! A remedy has its commands between backquotes. A reporter may write `--shard N`, `[register.N]`, `PATH` and
//! `--config FILE` there, and the list puts in the problem's shard and path, and the node's configuration.

use std::fmt::Write;

use super::problem::Problem;

/// Returns the remedy with the values that are known. `config` is the path of the node's configuration.
pub(super) fn filled(problem: &Problem, config: Option<&str>) -> String {
    let shard = problem.shard.map(|shard| shard.to_string());
    with_values(&problem.remedy, |before, word| match (before, word) {
        ("--shard", "N") => shard.clone(),
        (_, "[register.N]") => Some(format!("[register.{}]", shard.as_ref()?)),
        ("--config", "FILE") => config.map(shell_word),
        (_, "PATH") => {
            let path = problem.path.as_deref()?;
            Some(format!("{}{}", if path.starts_with('-') { "-- " } else { "" }, shell_word(path)))
        }
        _ => None,
    })
}

/// Returns a problem's remedy without the values in which shards and nodes differ. Problems can share a line if these
/// patterns are equal.
#[must_use]
pub fn remedy_pattern(problem: &Problem) -> String {
    with_values(&problem.remedy, |before, word| match before {
        "--shard" => Some("N".to_owned()),
        "--config" => Some("FILE".to_owned()),
        _ => word.starts_with("[register.").then(|| "[register.N]".to_owned()),
    })
}

/// Returns the remedy for several shards: that of the first one, with a hint if it names that shard.
#[must_use]
pub fn remedy_of_shards(first: &Problem) -> String {
    let pattern = remedy_pattern(first);
    match pattern.contains("--shard N") || pattern.contains("[register.N]") {
        true => format!("{}; likewise for the other shards", first.remedy),
        false => first.remedy.clone(),
    }
}

/// Replaces words between backquotes. `value` gets each word after the one before it.
fn with_values(remedy: &str, value: impl Fn(&str, &str) -> Option<String>) -> String {
    let part = |(place, part): (usize, &str)| {
        if place % 2 == 0 {
            return part.to_owned();
        }
        let pairs = std::iter::once("").chain(part.split(' ')).zip(part.split(' '));
        let words = pairs.map(|(before, word)| value(before, word).unwrap_or_else(|| word.to_owned()));
        words.collect::<Vec<_>>().join(" ")
    };
    remedy.split('`').enumerate().map(part).collect::<Vec<_>>().join("`")
}

/// Returns a text as one word of a shell. The word has no backquote, and nothing that a line of output would escape.
pub(crate) fn shell_word(text: &str) -> String {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "/._-+@%:,=".contains(letter);
    let is_shown = |letter: char| letter.is_alphanumeric() || matches!(letter, ' '..='_' | 'a'..='~');
    if !text.is_empty() && text.chars().all(is_plain) {
        return text.to_owned();
    }
    if text.chars().all(is_shown) {
        return format!("'{}'", text.replace('\'', r"'\''"));
    }
    let mut word = "$'".to_owned();
    for byte in text.bytes() {
        match is_plain(byte.into()) {
            true => word.push(byte.into()),
            false => write!(word, "\\{byte:03o}").expect("a string takes every text"),
        }
    }
    word + "'"
}
