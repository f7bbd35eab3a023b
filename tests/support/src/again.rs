//! Runs tests of the current test binary again, as on a host that refuses io_uring.

use std::process::Command;

use crate::without::Forbidden;

/// Runs the tests whose names contain one of the `chosen` words, or all tests if there is no such word. Tests whose
/// names contain a word of `left_out` are skipped.
#[track_caller]
pub fn without_io_uring(chosen: &[&str], left_out: &[&str]) {
    let mut command = Command::new(std::env::current_exe().expect("it runs"));
    command.args(chosen);
    for name in left_out.iter().chain(&["without_io_uring"]) {
        command.args(["--skip", name]);
    }
    Forbidden::always(libc::SYS_io_uring_setup, libc::EPERM).of(&mut command);
    let done = command.output().expect("it is there");
    let [told, errors] = [&done.stdout, &done.stderr].map(|text| String::from_utf8_lossy(text));
    assert!(done.status.success(), "{told}\n{errors}");
    assert!(!told.contains("running 0 tests"), "{told}");
    told.lines().filter(|line| line.starts_with("skipped: ")).for_each(|line| println!("{line}"));
}
