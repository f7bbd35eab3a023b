//! One test for each page, and one for pages that are wrong.

use super::page::{read, steps};
use super::shell::Shell;

/// Follows a page whose commands need these programs beside `ringway`.
#[track_caller]
fn follow(path: &str, programs: &[&str]) {
    let steps = steps(&read(path));
    assert!(steps.iter().any(|step| !step.shown.is_empty()), "{path} shows no output of a command");
    let mut shell = match Shell::start(programs) {
        Ok(shell) => shell,
        Err(lack) => return support::skip(lack),
    };
    if let Err(difference) = steps.iter().try_for_each(|step| shell.follow(step)) {
        panic!("{path} is not true:\n{difference}");
    }
}

#[test]
fn a_wrong_output_or_exit_code_is_found() {
    let mut shell = match Shell::start(&[]) {
        Ok(shell) => shell,
        Err(lack) => return support::skip(lack),
    };
    let mut is_true = |block: &str| {
        steps(&format!("```sh\n{block}\n```\n")).iter().try_for_each(|step| shell.follow(step)).is_ok()
    };
    assert!(is_true("ringway secret new a\n# created secret: a"));
    assert!(!is_true("ringway secret new b\n# created secret: a"));
    assert!(!is_true("ringway gone") && is_true("ringway gone    # exits with 2"));
    assert!(!is_true("ringway --version    # exits with 2"));
}

/// The pages failed on a host with less than a tenth of its disk free.
#[test]
fn the_pages_have_an_empty_disk_of_their_own() {
    let mut shell = match Shell::start(&[]) {
        Ok(shell) => shell,
        Err(lack) => return support::skip(lack),
    };
    let page = steps("```sh\ndf --output=pcent . | tail -n 1 | tr -d ' '\n# 0%\n```\n");
    assert_eq!(page.iter().try_for_each(|step| shell.follow(step)), Ok(()));
}

#[test]
fn the_start_is_true() {
    follow("docs/start.md", &[]);
}

/// The first put came after three builds, which took more than half an hour.
#[test]
fn the_first_put_of_readme_needs_one_build() {
    let page = read("README.md");
    let (before, _) = page.split_once("-X PUT").expect("README has a put");
    let builds = Vec::from_iter(before.lines().filter(|line| line.starts_with("cargo ")));
    assert!(matches!(builds[..], [only] if only.starts_with("cargo run -- up --s3")), "{builds:?}");
    assert_eq!(steps(&page)[0].command, "ringway up --s3");
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_readme_is_true() {
    follow("README.md", &["curl"]);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_guide_to_s3_is_true() {
    follow("docs/s3.md", &["curl", "restic"]);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_guide_to_engines_is_true() {
    follow("docs/engines.md", &["git"]);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_guide_to_copies_is_true() {
    follow("docs/copies.md", &[]);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_guide_to_deployment_is_true() {
    follow("docs/deployment.md", &["curl"]);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_guide_to_operation_is_true() {
    follow("docs/operation.md", &["curl"]);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_guide_to_failures_is_true() {
    follow("docs/when-it-breaks.md", &[]);
}
