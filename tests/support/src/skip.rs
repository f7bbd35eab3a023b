//! Reports a test that cannot run on this machine, and fails it where it has to run.

use std::env;
use std::fmt::Display;

/// Variable whose lines are the beginnings of the reasons for which a test may skip. Without it, every test may.
pub const ALLOWED: &str = "RINGWAY_ALLOWED_SKIPS";

/// Prints what the machine lacks for a test, or for a part of it.
///
/// # Panics
/// If the variable [`ALLOWED`] is set, and does not allow this reason.
#[track_caller]
pub fn skip(reason: impl Display) {
    let reason = reason.to_string();
    let is_allowed = env::var(ALLOWED).ok().is_none_or(|allowed| allows(&allowed, &reason));
    assert!(is_allowed, "this test has to run here, and lacks what {ALLOWED} does not name: {reason}");
    println!("skipped: {reason}");
}

fn allows(allowed: &str, reason: &str) -> bool {
    allowed.lines().map(str::trim).any(|line| !line.is_empty() && reason.starts_with(line))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_named_reasons_are_allowed() {
        let allowed = "# A comment.\n\nreflink\nbbr\n";
        assert!(allows(allowed, "reflink on this file system") && allows(allowed, "bbr"));
        assert!(!allows(allowed, "valgrind") && !allows(allowed, "no reflink") && !allows("", "bbr"));
    }
}
