//! Runs the commands that README and docs/pull.md show, on this machine's loopback device.

use std::process::Stdio;

use support::binary::{Running, content, errors, ringway, same, write};
use support::ports;
use support::wait::until_or_tell;

/// Returns the commands of the block that begins with `ringway secret new`, without their comments.
fn commands(page: &str) -> Vec<Vec<String>> {
    let block =
        page.split("```sh\n").find(|block| block.starts_with("ringway secret new")).expect("it is there");
    let block = block.split("```").next().unwrap_or_default();
    let words = |line: &str| {
        line.split('#').next().unwrap_or_default().split_whitespace().map(str::to_owned).collect()
    };
    block.lines().map(words).collect()
}

#[test]
fn the_commands_of_both_pages_copy_a_directory() {
    for page in [include_str!("../../../README.md"), include_str!("../../../docs/pull.md")] {
        let dir = tempfile::tempdir().expect("a directory");
        let source = dir.path().join("data");
        write(&source, "a/file", &content(1, 300_000));
        let port = ports::address();
        let command = |words: &[String]| {
            let mut command = ringway();
            command.current_dir(dir.path()).stdin(Stdio::null()).env("HOME", dir.path());
            let here = |word: &String| match word.as_str() {
                "/data" => source.display().to_string(),
                "10.0.0.1:7400" => port.to_string(),
                other => other.to_owned(),
            };
            command.args(words[1..].iter().map(here));
            command
        };
        let [secret, serve, pull] = &commands(page)[..] else { panic!("three commands") };
        assert!(command(secret).status().expect("it runs").success());
        let _serving = Running::start(command(serve));
        let pulled = || command(pull).output().expect("it runs");
        until_or_tell("a pull succeeds", || pulled().status.success(), || errors(&pulled()));
        same(&source, &dir.path().join("data-copy"));
    }
}
