//! Tests restores on a sole node whose clock has fallen for good, and commands on a host with a wrong clock.
//!
//! The log follows a fall after an hour of running time. libfaketime moves the node's steady clock too, so that the
//! hour passes at once. All distances are positive, because the steady clock of a new machine is close to zero.

use std::fs;
use std::process::Output;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde_json::Value;

use super::calls::{moment, text_of};
use crate::cluster::clock_jumps::with_clock;
use crate::s3::store::Store;
use support::binary::{errors, has_program, printed, refused, succeeded, write};
use support::http::Reply;
use support::s3::Request;
use support::wait::PATIENCE;

/// Minutes by which the clock is ahead at first, and again at the end.
const AHEAD: u64 = 180;
/// Minutes by which the clock is ahead after its fall.
const FALLEN: u64 = 60;
/// Minutes by which the clock is ahead when the fall has lasted for over an hour.
const FOLLOWED: u64 = FALLEN + 70;

fn set_clock(store: &Store, minutes: u64) {
    let root = &store.fleet.root;
    write(root, "clock.new", format!("+{minutes}m").as_bytes());
    fs::rename(root.join("clock.new"), root.join("clock")).expect("renamed");
}

/// Starts the node anew. Each later change of its clock counts as running time.
fn restart(store: &mut Store, minutes: u64) {
    store.fleet.kill(1);
    set_clock(store, minutes);
    let root = store.fleet.root.clone();
    store.fleet.start_with(1, |command| _ = with_clock(command, &root).env("DONT_FAKE_MONOTONIC", "0"));
    store.fleet.all_ready();
}

/// Repeats a request until it succeeds. The node takes its signature only once the clock is so many minutes ahead.
fn send(store: &Store, minutes: u64, line: &str, body: &[u8]) -> Reply {
    store.fleet.wait_some(line, |_| {
        let time = SystemTime::now() + Duration::from_mins(minutes);
        let request = Request { time, ..store.request(1, line) };
        request.try_send(body, PATIENCE).ok().filter(|reply| reply.status == 200)
    })
}

/// Runs a command whose words are separated by spaces. Its token has to fit the node's clock.
fn run_with_clock(store: &Store, line: &str) -> Output {
    let fleet = &store.fleet;
    let mut command = fleet.command(1);
    command.args(line.split(' ')).args(["--endpoint", &fleet.admin[0].to_string(), "--secret-file"]);
    with_clock(command.arg(&fleet.secret), &fleet.root).output().expect("it runs")
}

/// Returns a time between the earlier changes and the later ones, by a clock that is so many minutes ahead.
fn moment_ahead(minutes: u64) -> String {
    text_of(humantime::parse_rfc3339(&moment()).expect("a time") + Duration::from_mins(minutes))
}

/// Restores both states of a time that occurs twice into new buckets. Returns the key of each.
fn keys_at(store: &Store, minutes: u64, at: &str, name: &str) -> [String; 2] {
    let refusal = run_with_clock(store, &format!("bucket restore data --yes --at {at}"));
    refused(&refusal, 1, "that time occurs twice; give `--index ");
    let said = errors(&refusal);
    let indexes = Vec::from_iter(said.split('`').filter_map(|words| words.strip_prefix("--index ")));
    <[&str; 2]>::try_from(indexes).expect("two indexes").map(|index| {
        let target = format!("{name}-{index}");
        succeeded(&run_with_clock(
            store,
            &format!("bucket restore data --at {at} --index {index} --as {target}"),
        ));
        send(store, minutes, &format!("GET /{target}/key"), b"").text()
    })
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_time_that_occurs_twice_is_refused_and_each_of_its_indexes_gives_its_state() {
    if !has_program("faketime") {
        return support::skip("faketime, for a clock that falls");
    }
    let mut store = Store::found(1, "1");
    store.told(1, "bucket create data");
    store.told(1, "bucket set data --keep 7d");
    store.done(1, "PUT /data/key", b"before the jump");
    restart(&mut store, AHEAD);
    send(&store, AHEAD, "PUT /data/key", b"first");
    let at = moment_ahead(AHEAD);
    send(&store, AHEAD, "PUT /data/key", b"after the first");

    restart(&mut store, FALLEN);
    // The hour begins with the first entry after the fall.
    send(&store, FALLEN, "PUT /data/key", b"during the fall");
    let in_the_hour = moment_ahead(FALLEN);
    send(&store, FALLEN, "PUT /data/key", b"later in the hour");
    assert_eq!(keys_at(&store, FALLEN, &in_the_hour, "pending")[1], "during the fall");
    set_clock(&store, FOLLOWED);
    send(&store, FOLLOWED, "PUT /data/key", b"second");
    assert_eq!(keys_at(&store, FOLLOWED, &in_the_hour, "followed")[1], "during the fall");
    // No entry has reached this time yet, because the next tick comes after five minutes.
    set_clock(&store, FOLLOWED + 3);
    // A signature may be 15 minutes off, so only the new clock takes this one.
    send(&store, FOLLOWED + 3 + 14, "GET /data/key", b"");
    let idle = moment_ahead(FOLLOWED + 2);
    assert_eq!(keys_at(&store, FOLLOWED + 3, &idle, "idle"), ["before the jump", "second"]);
    set_clock(&store, AHEAD);
    send(&store, AHEAD, "PUT /data/key", b"after the second");

    assert_eq!(keys_at(&store, AHEAD, &at, "twice"), ["first", "second"]);
    assert_eq!(send(&store, AHEAD, "GET /data/key", b"").text(), "after the second");
}

/// Regression test: for an hour, the list showed a time that had not come yet, and a restore refused all earlier ones.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_right_after_a_clock_is_set_back_a_restore_takes_the_time_of_the_list() {
    if !has_program("faketime") {
        return support::skip("faketime, for a clock that falls");
    }
    let mut store = Store::found(1, "1");
    restart(&mut store, FALLEN + 2 * AHEAD);
    succeeded(&run_with_clock(&store, "bucket create data"));
    send(&store, FALLEN + 2 * AHEAD, "PUT /data/key", b"first");
    moment();
    restart(&mut store, AHEAD);
    send(&store, AHEAD, "PUT /data/key", b"second");
    let at = moment_ahead(AHEAD);
    send(&store, AHEAD, "PUT /data/key", b"third");

    let list: Value =
        serde_json::from_str(&printed(&run_with_clock(&store, "bucket list -o json"))).expect("JSON");
    let since = list["buckets"][0]["restorable_since"].as_u64().expect("a time");
    let since = text_of(UNIX_EPOCH + Duration::from_secs(since));
    assert!(since <= at, "{since} is after {at}");
    // By the former clock, the bucket did not exist at these times.
    succeeded(&run_with_clock(&store, &format!("bucket restore data --at {since} --as earliest")));
    succeeded(&run_with_clock(&store, &format!("bucket restore data --at {at} --yes")));
    assert_eq!(send(&store, AHEAD, "GET /data/key", b"").text(), "second");
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_wrong_clock_of_the_commands_host_hides_no_version() {
    if !has_program("faketime") {
        return support::skip("faketime, for a wrong clock");
    }
    let store = Store::found(1, "1");
    store.told(1, "bucket create data");
    store.done(1, "PUT /data/key", b"first");
    store.done(1, "PUT /data/key", b"second");
    set_clock(&store, AHEAD);
    assert!(printed(&run_with_clock(&store, "trash list --since 1h")).contains("data/key"));
    write(&store.fleet.root, "clock", b"-180m");
    refused(&run_with_clock(&store, "bucket set data --keep 10s"), 2, "drops 1 version");
}
