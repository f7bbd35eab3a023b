//! Tests that `ringway deletions confirm` deletes what its question has shown, and nothing else.

use std::fs;
use std::io::{Read, Write};
use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::json;

use super::cuts::{SECTION, commit, pinned, steer, until_same, with_sections};
use super::kept_cuts::{fill, kept, lose};
use super::mass_deletion::{self, listed, old, watched};
use crate::processes::{Place, admin, segments};
use support::binary::{content, flip_bit, program, write};
use support::wait::{PATIENCE, until};

const CHANGED: &str = "have changed since they were listed";

/// Runs the command on a terminal, and answers yes after `meanwhile`. Returns its output, or `None` without script(1).
fn answer_after(endpoint: &str, secret: &Path, meanwhile: impl FnOnce()) -> Option<String> {
    let mut command = Command::new("script");
    let line = format!("{} deletions confirm --endpoint {endpoint}", program().display());
    command.args(["-qec", &line, "/dev/null"]).env("SHELL", "/bin/sh").env("RINGWAY_SECRET_FILE", secret);
    let mut terminal = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().ok()?;
    let mut screen = terminal.stdout.take().expect("a pipe");
    let mut said = Vec::new();
    while !said.ends_with(b"[y/N] ") {
        let mut byte = [0];
        assert!(screen.read_exact(&mut byte).is_ok(), "no question: {}", String::from_utf8_lossy(&said));
        said.extend(byte);
    }
    meanwhile();
    terminal.stdin.as_mut().expect("a pipe").write_all(b"y\n").expect("typed");
    screen.read_to_end(&mut said).expect("read");
    let has_succeeded = terminal.wait().expect("it ends").success();
    let said = String::from_utf8_lossy(&said);
    assert_eq!(has_succeeded, !said.contains(CHANGED), "{said}");
    Some(said.into_owned())
}

/// The answer also ended a cut that was kept after the question, and deleted files that a bare directory lost later.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_an_answer_ends_no_later_kept_cut_and_deletes_no_later_loss_of_a_directory_without_markers() {
    let Place { root, .. } = &Place::new();
    let fleet = pinned(with_sections(root, SECTION));
    let ours = fleet.segments(1);
    let answer = |meanwhile: &dyn Fn()| answer_after(&admin(root, 1), &fleet.secret, meanwhile);
    let lose_new = |folder| {
        fill(&ours, folder, 100_000);
        commit(&fleet, 1, folder);
        lose(&fleet, folder);
    };
    lose_new("first");
    let Some(said) = answer(&|| lose_new("second")) else { return support::skip("script, for a terminal") };
    assert!(said.contains("first/1") && said.contains(CHANGED), "{said}");
    assert_eq!(kept(&fleet, 1), ["first/1", "second/1"]);
    assert!(answer(&|| ()).is_some_and(|said| said.contains("deleted on every node")));
    assert!(kept(&fleet, 1).is_empty());

    ["a", "b"].iter().for_each(|path| write(&ours, path, b"data"));
    commit(&fleet, 1, "2");
    until_same(&fleet, 1);
    fs::remove_file(ours.join("HEAD")).expect("removed");
    let remove = |path| fs::remove_file(ours.join(path)).expect("removed");
    assert!(answer(&|| remove("a")).is_some_and(|said| said.contains(CHANGED)));
    assert_eq!(fleet.told(1, &["deletions", "list"])["paths"], json!(["HEAD", "a"]));
    assert!(answer(&|| ()).is_some_and(|said| said.contains("2 files deleted on every node")));
    until_same(&fleet, 1);

    // A caller that knows no ids confirms whatever has gone.
    commit(&fleet, 1, "3");
    lose_new("third");
    let body = json!({"shard": 0, "action": "confirm", "timeout_millis": 30_000}).to_string();
    assert_eq!(fleet.ask(1, "POST /v1/deletions", &body, PATIENCE).expect("an answer").0, 200);
    assert!(kept(&fleet, 1).is_empty());
    steer(&fleet, 1, &["deletions", "confirm", "--yes"]);
}

/// The list lacked the file for which a landing waited, so the command gave that up without a question.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_an_answer_gives_up_only_the_lost_files_that_it_has_shown() {
    let Place { root, .. } = &Place::new();
    let mut fleet = pinned(with_sections(root, SECTION));
    fleet.stop(3);
    write(&fleet.segments(1), "rotten", &content(0, 1_000_000));
    commit(&fleet, 1, "1");
    fleet.wait("it has landed", |fleet| fleet.segments(2).join("rotten").exists());
    for node in [2, 1] {
        fleet.kill(node);
        flip_bit(&fleet.segments(node).join("rotten"), 7);
    }
    fleet.numbers().for_each(|node| fleet.start(node));
    fleet.wait("the list has the lost file", |fleet| {
        String::from_utf8_lossy(&fleet.run(3, &["deletions", "list"]).stdout).contains("rotten")
    });
    let Some(said) = answer_after(&admin(root, 3), &fleet.secret, || ()) else {
        return support::skip("script, for a terminal");
    };
    assert!(said.contains("rotten"), "{said}");
    assert_eq!(fs::read(fleet.segments(3).join("HEAD")).expect("there"), b"1");

    // The writer has no good bytes to set the file back to, so an operator has to accept the present ones.
    let file = fs::File::open(fleet.segments(1).join("rotten")).expect("there");
    file.set_modified(std::time::SystemTime::now()).expect("touched");
    commit(&fleet, 1, "2");
    until_same(&fleet, 1);
}

/// The answer also deleted the files that were held after the question.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_an_answer_deletes_no_file_of_a_watched_directory_that_was_held_after_the_question() {
    let Place { root, .. } = &Place::new();
    let _nodes = watched(root, 1, "");
    let ours = segments(root, 1);
    let lose = |numbers: std::ops::Range<u64>| {
        numbers.clone().for_each(|number| fs::remove_file(ours.join(old(number))).expect("removed"));
        until("they are held", || mass_deletion::steer(root, &["deletions", "list"])["files"] == numbers.end);
    };
    lose(0..4);
    let Some(said) = answer_after(&admin(root, 1), &root.join("secret"), || lose(4..5)) else {
        return support::skip("script, for a terminal");
    };
    assert!(said.contains(CHANGED) && listed(root).len() == 6, "{said}");
    answer_after(&admin(root, 1), &root.join("secret"), || ());
    assert_eq!(listed(root), [old(5)]);
}
