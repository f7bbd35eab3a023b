//! Commands that remove or drain a node while it has the only copy of a file.

use std::fs;

use crate::cluster::asked::Asked;
use crate::cluster::fleet::Fleet;
use crate::processes::setting;
use support::binary::{Running, content, errors, json, printed, succeeded, write};
use support::wait::PATIENCE;

const PATH: &str = "only";
/// Size of the file. It is too large to travel in the log.
const BYTES: usize = 100_000;

/// Returns three nodes, of which only node 3 has an acknowledged file. A folder has its path on the others.
fn with_only_copy() -> Fleet {
    let mut fleet = Fleet::temporary(3);
    fleet.add_to_all("[health]\nunhealthy_millis = 2000\ndead_millis = 5000\n");
    fleet.found();
    fleet.others(3).for_each(|node| write(&fleet.segments(node), &format!("{PATH}/stray"), b"stray"));
    write(&fleet.segments(3), PATH, &content(1, BYTES));
    fleet.register(3, PATH, PATIENCE).expect("committed");
    fleet
}

/// Starts a command, and returns it once it has said that it waits for the file.
#[track_caller]
fn waiting(fleet: &Fleet, node: u64, args: &[&str]) -> Running {
    let said = fleet.root.join("said");
    let mut command = fleet.command(node);
    command.args(args).args(["--endpoint", &setting(&fleet.root, node, "admin"), "--secret-file"]);
    command.arg(fleet.root.join("secret")).stderr(fs::File::create(&said).expect("made"));
    let running = Running::start(command);
    fleet.wait("the command names the file", |fleet| has_said(fleet, "shard 0, \"only\": no other node"));
    running
}

/// Returns whether the latest command that waits has written these words.
fn has_said(fleet: &Asked, words: &str) -> bool {
    fs::read_to_string(fleet.root.join("said")).is_ok_and(|text| text.contains(words))
}

/// Lets the file land on a node.
fn unblock(fleet: &Fleet, node: u64) {
    fs::remove_file(fleet.segments(node).join(PATH).join("stray")).expect("ours");
    succeeded(&fleet.run(node, &["sync"]));
}

fn has_file(fleet: &Fleet, node: u64) -> bool {
    fs::read(fleet.segments(node).join(PATH)).is_ok_and(|found| found == content(1, BYTES))
}

/// `register`, `repair --update` and `compact` exited with 0 while one node had the file.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_no_command_succeeds_with_one_copy_unless_it_is_told_to() {
    let fleet = with_only_copy();
    let compact = ["compact", "--job", "1", "--source", "none", PATH];
    for command in [&["register", PATH][..], &["repair", "--update", PATH], &compact] {
        fleet.wait("it says that the change is committed", |fleet| {
            let done = fleet.run(3, &[command, &["--timeout", "1"]].concat());
            assert_eq!(done.status.code(), Some(6), "{command:?}: {}", errors(&done));
            errors(&done).contains("is committed") && errors(&done).contains("copied to 1 of 3 nodes")
        });
    }
    let body = format!(r#"{{"shard":0,"kind":"register","paths":["{PATH}"],"timeout_millis":300}}"#);
    assert_eq!(fleet.ask(3, "POST /v1/change", &body, PATIENCE).expect("it answers").0, 503);
    succeeded(&fleet.run(3, &["register", "--durability", "committed", PATH]));
    unblock(&fleet, 1);
    succeeded(&fleet.run(3, &["register", PATH]));
    succeeded(&fleet.run(3, &compact));
    assert!(has_file(&fleet, 1));
}

/// `drain` said "can be stopped" while the node had the only copy of an acknowledged file.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_drain_waits_until_every_file_has_a_copy_elsewhere() {
    let fleet = with_only_copy();
    let drained = fleet.run(3, &["drain", "--accept-loss"]);
    succeeded(&drained);
    let accepted = printed(&drained);
    assert!(accepted.contains("accepted: shard 0, \"only\""), "{accepted}");
    let mut drain = waiting(&fleet, 3, &["drain"]);
    unblock(&fleet, 2);
    assert!(drain.wait().success());
    assert!(has_file(&fleet, 2));
}

/// `members remove` cut the transfer of the only copy off, and exited with 0.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_members_remove_waits_for_the_other_holders_and_can_be_interrupted_and_cancelled() {
    let fleet = with_only_copy();
    let remove = ["members", "remove", "--yes", "--node", "3"];
    waiting(&fleet, 1, &remove).kill();
    write(&fleet.segments(3), "late", b"late");
    assert_eq!(fleet.register(3, "late", PATIENCE).map_err(|refused| refused.status), Err(409));
    fleet.wait("node 3 says that it is being removed", |fleet| {
        fleet.status(3).is_some_and(|status| status["problems"].to_string().contains("being_removed"))
    });
    succeeded(&fleet.run(3, &["drain", "--undo"]));
    fleet.wait("node 3 takes changes again", |fleet| fleet.register(3, "late", PATIENCE).is_ok());
    let mut removal = waiting(&fleet, 1, &remove);
    unblock(&fleet, 1);
    fleet.wait("one copy is not enough", |fleet| has_said(fleet, "only 1 other node has a good copy"));
    unblock(&fleet, 2);
    assert!(removal.wait().success());
    assert!(has_file(&fleet, 1) && has_file(&fleet, 2));
}

#[test]
fn a_leave_that_accepts_the_loss_goes_on_and_lists_the_files() {
    let fleet = with_only_copy();
    let left = fleet.run(3, &["cluster", "leave", "--yes", "--accept-loss", "-o", "json"]);
    succeeded(&left);
    let file = &json(&left)["copies"][0]["at_risk"][0];
    assert_eq!((&file["path"], &file["good_copies"]), (&PATH.into(), &0.into()));
    assert!(has_file(&fleet, 3), "its disk is left as it is");
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_remove_dead_names_the_files_that_only_the_dead_node_had() {
    let mut fleet = with_only_copy();
    // A removal that has waited for the file does not take the node for dead.
    let mut removal = waiting(&fleet, 1, &["members", "remove", "--yes", "--node", "3"]);
    fleet.kill(3);
    fleet.wait("the removal still waits", |fleet| has_said(fleet, "does not say which files"));
    removal.kill();
    let said = fleet.wait_some("node 3 is dead and removed", |fleet| {
        let done = fleet.run(1, &["cluster", "remove-dead", "--yes"]);
        succeeded(&done);
        Some(printed(&done)).filter(|said| said.contains("node 3 was removed"))
    });
    assert!(said.contains("lost: shard 0, \"only\""), "{said}");
}
