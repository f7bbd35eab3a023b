//! Tests lapses and hand-overs of the writer lease that meet an unfinished cut.

use std::fs;
use std::thread;
use std::time::Duration;

use serde_json::json;

use super::cuts::{commit, hidden, steer, until_same};
use super::fleet::Fleet;
use super::mass_deletion::problems_of;
use super::runner::{start, text, with_markers};
use crate::processes::{Place, reconfigure};
use support::binary::{chmod, content, errors, json, write};
use support::wait::PATIENCE;
use support::without::without_capability;

/// Lowest limit of the rate, and the size of a file that takes over ten seconds under it.
const LIMIT: &str = "[transfer]\nserve_bytes_per_second = 1048576\n";
const LARGE_BYTES: usize = 16 << 20;
/// Engine that commits once at each start, and then notes the commit outside of the directory.
const ONE_COMMIT: &str = r#"
    cd "$RINGWAY_DIRECTORY"; read n < HEAD; n=$((n + 1))
    echo $n > HEAD.tmp && mv HEAD.tmp HEAD && echo $n >> "$ROOT/commits"; exec sleep 600"#;

fn set_limit(fleet: &Fleet, limit: &str) {
    reconfigure(&fleet.root, 1, |text| text.replace(LIMIT, "") + limit);
    steer(fleet, 1, &["reload"]);
}

/// Gives node 1 a data file whose cut stays on its way until the limit is lifted.
fn add_slow_file(fleet: &Fleet) {
    set_limit(fleet, LIMIT);
    write(&fleet.root, "large", &content(1, LARGE_BYTES));
    fs::rename(fleet.root.join("large"), fleet.segments(1).join("large")).expect("moved");
}

/// Waits until the manifest has the large file, and returns its pieces.
fn large_pieces(fleet: &Fleet) -> Vec<(String, u64)> {
    fleet.wait_some("the large file is registered", |_| {
        let mut pieces = hidden(fleet, "");
        pieces.retain(|(_, bytes)| *bytes == LARGE_BYTES as u64);
        Some(pieces).filter(|pieces| !pieces.is_empty())
    })
}

/// Returns the holder of the shard's writer lease and its successor, as node 1 knows them.
fn lease(fleet: &Fleet) -> [Option<u64>; 2] {
    let report = json(&fleet.run(1, &["cluster", "-o", "json"]));
    ["holder", "successor"].map(|key| report["shard_leases"][0][key].as_u64())
}

/// Asks for a hand-over. The command would also wait for its end.
fn ask_hand_over(fleet: &Fleet, to: u64) {
    let mut timeout_millis = 100;
    fleet.wait("the hand-over is asked", |_| {
        timeout_millis += 100;
        let body = json!({
            "change": "hand_over", "lease": "writer", "shard": 0, "to": to, "timeout_millis": timeout_millis,
        });
        fleet.ask(1, "POST /v1/duties", &body.to_string(), PATIENCE).expect("it answers");
        let [holder, successor] = lease(fleet);
        successor.or(holder) == Some(to)
    });
}

/// Waits until node 2 makes the cuts. On a busy machine, its silence may have withdrawn the hand-over.
fn finish_hand_over(fleet: &Fleet) {
    fleet.wait("node 2 makes the cuts", |_| {
        ask_hand_over(fleet, 2);
        fleet.run(2, &["cuts", "wait"]).status.success()
    });
}

/// Each lapse began the cut anew, so a large cut never ended on an overloaded host.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "long tier"]
fn long_a_cut_on_its_way_outlasts_a_lapse_of_the_lease() {
    let Place { root, .. } = &Place::new();
    let fleet = with_markers(root, 3);
    add_slow_file(&fleet);
    let pieces = large_pieces(&fleet);
    for (signal, is_writer) in [(libc::SIGSTOP, false), (libc::SIGCONT, true)] {
        fleet.others(1).for_each(|node| fleet.signal(node, signal));
        fleet.wait("the lease lapses, and comes back", |fleet| {
            fleet.status(1).is_some_and(|status| status["cuts"][0]["is_writer"] == is_writer)
        });
    }
    set_limit(&fleet, "");
    commit(&fleet, 1, "1");
    assert_eq!(large_pieces(&fleet), pieces, "the file is captured once");
    until_same(&fleet, 1);
}

/// The withdrawal started the engine again. The second hand-over then took the cut of the first one for the last cut.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_hand_over_that_is_withdrawn_and_asked_again_during_its_last_cut_loses_no_commit() {
    let Place { root, .. } = &Place::new();
    let fleet = with_markers(root, 3);
    let _runner = start(root, 1, "60", ONE_COMMIT);
    fleet.wait("a commit is in a cut", |fleet| {
        !text(root, "commits").is_empty() && fleet.run(1, &["cuts", "wait"]).status.success()
    });
    // Data without a marker waits for a second, so the last cut takes the file.
    add_slow_file(&fleet);
    ask_hand_over(&fleet, 2);
    large_pieces(&fleet);
    ask_hand_over(&fleet, 1);
    // An engine that starts too early commits in this time.
    thread::sleep(Duration::from_secs(1));
    ask_hand_over(&fleet, 2);
    set_limit(&fleet, "");
    finish_hand_over(&fleet);
    let last = |all: String| all.lines().last().and_then(|line| line.parse::<u64>().ok()).expect("a number");
    let (made, arrived) = (last(text(root, "commits")), last(text(&fleet.segments(2), "HEAD")));
    assert!(arrived >= made, "node 2 has commit {arrived} of {made}\n{}", text(root, "said"));
}

/// A hand-over waited for an unreadable file, but went ahead without the files of an unreadable folder.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "long tier"]
fn long_unreadable_files_and_folders_are_named_and_a_hand_over_waits_for_them() {
    let Place { root, .. } = &Place::new();
    let mut fleet = with_markers(root, 3);
    fleet.stop(1);
    // Without CAP_DAC_OVERRIDE, CAP_DAC_READ_SEARCH and CAP_FOWNER, modes bind root like any user.
    fleet.start_with(1, |command| (1..=3).for_each(|capability| without_capability(command, capability)));
    commit(&fleet, 1, "1");
    let ours = fleet.segments(1);
    for (name, file) in [("file", "new.tmp"), ("folder", "new.tmp/below")] {
        write(&ours, file, b"data");
        chmod(ours.join("new.tmp"), 0);
        fs::rename(ours.join("new.tmp"), ours.join(name)).expect("renamed");
    }
    fleet.wait("both are named", |_| {
        let all = problems_of(root, 1, "not_registered");
        ["file", "folder"].iter().all(|path| all.iter().any(|one| one["path"] == *path))
    });
    let until_lacks = |path: &str| {
        fleet.wait("`cuts wait` names the path", |_| {
            assert_eq!(lease(&fleet)[0], Some(1), "the lease has moved without {path:?}");
            let waited = fleet.run(1, &["cuts", "wait"]);
            assert!(!waited.status.success());
            errors(&waited).contains(&format!("the cut lacks {path:?}: the node's user cannot read it"))
        });
    };
    ask_hand_over(&fleet, 2);
    until_lacks("file");
    chmod(ours.join("file"), 0o644);
    fleet.wait("the waiting hand-over is a problem", |_| {
        ask_hand_over(&fleet, 2);
        until_lacks("folder");
        fleet.numbers().any(|node| !problems_of(root, node, "hand_over_waits").is_empty())
    });
    chmod(ours.join("folder"), 0o755);
    finish_hand_over(&fleet);
    assert_eq!(["file", "folder/below"].map(|path| text(&fleet.segments(2), path)), ["data"; 2]);
    until_same(&fleet, 2);
}
