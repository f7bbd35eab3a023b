//! Runs tests of the current test binary again, as on a host that refuses io_uring.

use std::process::Command;

use crate::without::Forbidden;

/// Runs the tests of the quick tier whose names contain one of the `chosen` words, or all of them if there is no such
/// word. Tests whose names contain a word of `left_out` are skipped.
#[track_caller]
pub fn without_io_uring(chosen: &[&str], left_out: &[&str]) {
    let mut command = this_program();
    command.args(chosen);
    for name in left_out {
        command.args(["--skip", name]);
    }
    passes_without_io_uring(command);
}

/// Runs the tests of the quick tier and of the CI tier whose names begin with one of the `prefixes`.
///
/// The tests are named one by one, because other ignored tests take very long or write the data of a release.
#[track_caller]
pub fn two_tiers_without_io_uring(prefixes: &[&str]) {
    let ignored = listed(&["--ignored"]);
    let mut names = listed(&[]);
    names.retain(|name| !name.contains("without_io_uring"));
    names.retain(|name| prefixes.iter().any(|prefix| name.starts_with(prefix)));
    names.retain(|name| name.contains("::slow_") || !ignored.contains(name));
    for prefix in prefixes {
        assert!(names.iter().any(|name| name.starts_with(prefix)), "no test begins with {prefix}");
    }
    let mut command = this_program();
    command.args(["--include-ignored", "--exact"]).args(names);
    passes_without_io_uring(command);
}

fn this_program() -> Command {
    Command::new(std::env::current_exe().expect("it runs"))
}

/// Returns the names of the tests that these arguments select.
fn listed(args: &[&str]) -> Vec<String> {
    let list = this_program().arg("--list").args(args).output().expect("it is there").stdout;
    let list = String::from_utf8(list).expect("names are text");
    list.lines().filter_map(|line| line.strip_suffix(": test")).map(str::to_owned).collect()
}

#[track_caller]
fn passes_without_io_uring(mut command: Command) {
    command.args(["--skip", "without_io_uring", "--show-output"]);
    // Tests of io_uring skip there. The first run has found the other skips.
    command.env_remove(crate::skip::ALLOWED);
    Forbidden::always(libc::SYS_io_uring_setup, libc::EPERM).of(&mut command);
    let done = command.output().expect("it is there");
    let [told, errors] = [&done.stdout, &done.stderr].map(|text| String::from_utf8_lossy(text));
    assert!(done.status.success(), "{told}\n{errors}");
    assert!(!told.contains("running 0 tests"), "{told}");
    told.lines().filter(|line| line.starts_with("skipped: ")).for_each(|line| println!("{line}"));
}
