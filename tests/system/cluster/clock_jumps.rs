//! Regression tests: the trash and the kept cuts went by the wall clock, so a jump ahead ended their time at once.
//! libfaketime changes the clock of the node's process only.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use serde_json::Value;

use super::fleet::Fleet;
use crate::processes::add_config;
use support::binary::{content, has_program, json, write};

/// Time in which a node notices a jump, and acts on it.
const NOTICE: Duration = Duration::from_secs(3);

/// Founds a cluster of one node, whose configuration ends with a section `[trash]` and these lines.
fn founded(more: &str) -> Option<Fleet> {
    if !has_program("faketime") {
        support::skip("faketime, for a clock that jumps");
        return None;
    }
    let mut fleet = Fleet::temporary(1);
    fleet.use_default_trash(1);
    add_config(&fleet.root, 1, &format!("[trash]\nfree_percent = 0\n{more}"));
    fleet.found();
    restart(&mut fleet, "+0");
    Some(fleet)
}

/// Sets the distance of the node's clock from the true time.
fn set_clock(fleet: &Fleet, distance: &str) {
    write(&fleet.root, "clock.new", distance.as_bytes());
    fs::rename(fleet.root.join("clock.new"), fleet.root.join("clock")).expect("renamed");
}

/// Gives a command the node's clock.
pub fn with_clock<'a>(command: &'a mut Command, root: &Path) -> &'a mut Command {
    let library = Command::new("faketime").args(["-m", "-f", "+0", "printenv", "LD_PRELOAD"]).output();
    let library = String::from_utf8(library.expect("it is there").stdout).expect("a path");
    command.env("LD_PRELOAD", library.trim()).env("FAKETIME_TIMESTAMP_FILE", root.join("clock"));
    command.envs(["FAKETIME_CACHE_DURATION", "DONT_FAKE_MONOTONIC", "NO_FAKE_STAT"].map(|name| (name, "1")))
}

fn restart(fleet: &mut Fleet, distance: &str) {
    fleet.kill(1);
    set_clock(fleet, distance);
    let root = fleet.root.clone();
    fleet.start_with(1, |command| _ = with_clock(command, &root));
    fleet.all_ready();
}

/// Starts the node so that a change of its clock counts as running time.
fn start_with_both_clocks(fleet: &mut Fleet) {
    let root = fleet.root.clone();
    fleet.start_with(1, |command| _ = with_clock(command, &root).env("DONT_FAKE_MONOTONIC", "0"));
    fleet.all_ready();
}

/// Repeats a command until it succeeds, and returns its report. Its token has to fit the node's clock.
fn told(fleet: &Fleet, args: &[&str]) -> Value {
    fleet.wait_some("the command succeeds", |fleet| {
        let mut command = fleet.command(1);
        command.args(args).args(["-o", "json", "--endpoint", &fleet.admin[0].to_string(), "--secret-file"]);
        let output = with_clock(command.arg(&fleet.secret), &fleet.root).output().expect("it runs");
        output.status.success().then(|| json(&output))
    })
}

fn trashed(fleet: &Fleet) -> u64 {
    fleet.status(1).expect("it runs")["trash"]["files"].as_u64().expect("a number")
}

fn put_and_delete(fleet: &Fleet) {
    write(&fleet.segments(1), "file", &content(1, 40_000));
    told(fleet, &["register", "file"]);
    told(fleet, &["delete", "--yes", "file"]);
    fs::remove_file(fleet.segments(1).join("file")).expect("removed");
    fleet.wait("the trash has the file", |_| trashed(fleet) == 1);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_trash_keeps_a_file_when_the_clock_jumps_ahead_under_a_node_or_before_its_start() {
    let Some(mut fleet) = founded("") else { return };
    put_and_delete(&fleet);
    set_clock(&fleet, "+3d");
    sleep(NOTICE);
    assert_eq!(trashed(&fleet), 1);
    restart(&mut fleet, "+400d");
    sleep(NOTICE);
    assert_eq!(trashed(&fleet), 1);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_file_leaves_the_trash_after_its_time_although_the_clock_goes_back_and_the_node_restarts() {
    let Some(mut fleet) = founded("keep_seconds = 10\n") else { return };
    let began = Instant::now();
    put_and_delete(&fleet);
    let mut days = 0;
    // No process runs for the whole time.
    while trashed(&fleet) == 1 {
        assert!(days < 12, "{}", fleet.log(1));
        days += 1;
        restart(&mut fleet, &format!("-{days}d"));
        sleep(NOTICE);
    }
    assert!(began.elapsed() >= Duration::from_secs(10));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_kept_cut_stays_when_the_clock_jumps_ahead_under_a_node_or_before_its_start() {
    let Some(mut fleet) = founded("[register.0]\nmarkers = ['HEAD']\n") else { return };
    write(&fleet.segments(1), "data", &content(1, 1_200_000));
    write(&fleet.segments(1), "HEAD", b"0");
    told(&fleet, &["cuts", "wait"]);
    fs::remove_file(fleet.segments(1).join("data")).expect("removed");
    told(&fleet, &["cuts", "wait"]);
    let kept_after_a_cut = |fleet: &Fleet, marker: &[u8]| {
        sleep(NOTICE);
        write(&fleet.segments(1), "HEAD", marker);
        told(fleet, &["cuts", "wait"]);
        told(fleet, &["deletions", "list"])["cuts"][0]["paths"][0].clone()
    };
    set_clock(&fleet, "+3d");
    assert_eq!(kept_after_a_cut(&fleet, b"1"), "data");
    restart(&mut fleet, "+400d");
    assert_eq!(kept_after_a_cut(&fleet, b"2"), "data");
}

/// Regression test: a node with an empty trash left the record of its clock as it was.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_an_old_record_of_the_clock_does_not_make_a_new_file_old() {
    let Some(mut fleet) = founded("") else { return };
    fleet.kill(1);
    start_with_both_clocks(&mut fleet);
    put_and_delete(&fleet);
    set_clock(&fleet, "+25h");
    fleet.wait("the file is too old", |_| trashed(&fleet) == 0);
    // With a second file, the record tells of more than a day.
    put_and_delete(&fleet);
    sleep(NOTICE);
    set_clock(&fleet, "+50h");
    fleet.wait("the second file is too old", |_| trashed(&fleet) == 0);
    // The note has to leave the disk too.
    sleep(NOTICE);
    restart(&mut fleet, "+0");
    put_and_delete(&fleet);
    restart(&mut fleet, "+0");
    sleep(NOTICE);
    assert_eq!(trashed(&fleet), 1);
}

/// Regression test: the age of a kept cut began again with each process.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_kept_cut_ends_after_its_time_although_the_writer_restarts() {
    let Some(mut fleet) = founded("[register.0]\nmarkers = ['HEAD']\n") else { return };
    write(&fleet.segments(1), "data", &content(1, 1_200_000));
    write(&fleet.segments(1), "HEAD", b"0");
    told(&fleet, &["cuts", "wait"]);
    fs::remove_file(fleet.segments(1).join("data")).expect("removed");
    told(&fleet, &["cuts", "wait"]);
    let is_kept = |fleet: &Fleet| told(fleet, &["deletions", "list"])["cuts"][0]["paths"][0] == "data";
    for distance in ["+13h", "+26h"] {
        fleet.stop(1);
        start_with_both_clocks(&mut fleet);
        told(&fleet, &["cuts", "wait"]);
        sleep(NOTICE);
        assert!(is_kept(&fleet));
        set_clock(&fleet, distance);
        sleep(NOTICE);
    }
    fleet.wait("the cut has ended", |_| !is_kept(&fleet));
}

/// Regression test: the first record of a process came after a 64th of the trash's time, and none at its stop.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_short_process_stores_the_ages_of_the_trash_and_so_does_a_stop() {
    let Some(mut fleet) = founded("") else { return };
    let path = fleet.root.join("node-1/trash-clock");
    put_and_delete(&fleet);
    restart(&mut fleet, "+0");
    let first = fs::read(&path).expect("a record");
    let second = fleet.wait_some("another record", |_| fs::read(&path).ok().filter(|now| *now != first));
    fleet.stop(1);
    assert_ne!(fs::read(&path).expect("a record"), second);
}
