//! Tests `ringway run`, with shell scripts as engines.

use std::fs;
use std::os::unix::fs::chown;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use super::cuts::replace_marker;
use super::fleet::{Fleet, loopback};
use crate::processes::{Place, admin, finish};
use support::binary::{Running, appending, chmod, errors, program, refused, ringway};
use support::wait::{until, until_or_tell};

/// Engine that counts on from its marker, and notes each commit outside of the directory. SIGTERM adds a commit.
pub(super) const COUNTER: &str = r#"
    cd "$RINGWAY_DIRECTORY"; n=0; [ -e HEAD ] && read n < HEAD
    commit() { n=$((n + 1)); echo $n > data-$n; echo $n > HEAD.tmp
        until [ ! -e HEAD.tmp ]; do mv HEAD.tmp HEAD; done; echo "$n $NODE $1" >> "$ROOT/commits"; }
    trap 'ends=1' TERM
    until [ "$ends" ]; do commit; sleep 0.1; done
    commit last"#;
/// Engine that ignores SIGTERM, and notes the process id of its child.
const STUBBORN: &str = r#"trap '' TERM; sleep 600 & echo $! >> "$ROOT/children"; wait"#;

/// Starts nodes whose marker is `HEAD`. Node 1 has the first files, and makes the cuts.
pub fn with_markers(root: &Path, count: u8) -> Fleet {
    let mut fleet = Fleet::new(root, &loopback(count));
    fleet.add_to_all("[register.0]\nmarkers = ['HEAD']\nexclude = ['*.tmp']\n");
    fleet.found();
    replace_marker(&fleet, 1, "0\n");
    fleet.retry("node 1 has made a cut", 1, &["cuts", "wait"]);
    // On a busy machine, a failover could come at any time, and would lose commits.
    let manual = ["cluster", "lease", "writer", "--shard", "0", "--mode", "manual"];
    fleet.retry("the lease stays", 1, &manual);
    fleet
}

pub(super) fn run_as(mut command: Command, root: &Path, node: u64, more: &[&str]) -> Command {
    command.args(["run", "--endpoint", &admin(root, node)]).args(more);
    command.env("RINGWAY_SECRET_FILE", root.join("secret")).env("ROOT", root).env("NODE", node.to_string());
    command
}

/// Starts `ringway run`, with its standard error in the file `said`.
pub(super) fn start(root: &Path, node: u64, stop_seconds: &str, script: &str) -> Running {
    start_as(run_as(ringway(), root, node, &["--stop-timeout", stop_seconds, "--", "sh", "-c", script]), root)
}

pub(super) fn start_as(mut command: Command, root: &Path) -> Running {
    command.stderr(appending(root.join("said")));
    Running::start(command)
}

pub(super) fn text(root: &Path, name: &str) -> String {
    fs::read_to_string(root.join(name)).unwrap_or_default()
}

#[track_caller]
pub(super) fn until_said(root: &Path, words: &str) {
    until_or_tell(words, || text(root, "said").contains(words), || text(root, "said"));
}

/// Returns the number of living children of `STUBBORN`.
fn children(root: &Path) -> usize {
    let lives =
        |id: &&str| fs::read(format!("/proc/{id}/cmdline")).is_ok_and(|line| line.starts_with(b"sleep"));
    text(root, "children").lines().filter(lives).count()
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_hand_over_and_a_clean_stop_of_the_node_lose_no_commit() {
    let Place { root, .. } = &Place::new();
    let mut fleet = with_markers(root, 3);
    let commits_at = |node: u64| text(root, "commits").ends_with(&format!(" {node} \n"));
    let mut first = start(root, 1, "60", COUNTER);
    fleet.wait("the engine commits at node 1", |_| commits_at(1));
    let mut second = start(root, 2, "60", COUNTER);
    until_said(root, "waiting: the node does not have the writer lease of shard 0");
    let hand_over = |to| ["cluster", "hand-over", "writer", "--shard", "0", "--to", to];
    fleet.retry("the lease is handed over", 1, &hand_over("2"));
    fleet.wait("the engine commits at node 2", |_| commits_at(2));
    fleet.stop(2);
    fleet.retry("the lease is handed back", 1, &hand_over("1"));
    fleet.wait("the engine commits at node 1 again", |_| commits_at(1));
    for runner in [&mut first, &mut second] {
        assert_eq!(runner.end(libc::SIGTERM).code(), Some(0), "{}", text(root, "said"));
    }
    let commits = text(root, "commits");
    assert!(commits.contains(" 2 last\n") && commits.ends_with(" 1 last\n"), "{commits}");
    let counts_on = (1..).zip(commits.lines()).all(|(count, line)| line.starts_with(&format!("{count} ")));
    assert!(counts_on, "{commits}{}", text(root, "said"));
    fleet.kill(1);
    fleet.start(2);
    let last = format!("{}\n", commits.lines().count());
    fleet.wait("node 2 has the last commit", |fleet| text(&fleet.segments(2), "HEAD") == last);
}

#[test]
fn a_node_has_one_engine_which_dies_with_its_runner_and_with_the_node() {
    let Place { root, .. } = &Place::new();
    let mut fleet = with_markers(root, 1);
    let mut first = start(root, 1, "0", STUBBORN);
    until("the engine runs", || children(root) == 1);
    let mut second = start(root, 1, "0", STUBBORN);
    until_said(root, "waiting: another engine runs on this node");
    assert!(children(root) <= 1);
    first.kill();
    until("only the second engine runs", || {
        text(root, "children").lines().count() > 1 && children(root) == 1
    });
    // Ctrl-Z stopped the runner alone, and its engine outlasted the lease.
    second.signal(libc::SIGTSTP);
    fleet.signal(1, libc::SIGSTOP);
    until("the engine of a frozen node ends", || children(root) == 0);
    fleet.signal(1, libc::SIGCONT);
    until("the engine runs again", || children(root) == 1);
    fleet.kill(1);
    until("the engine of a dead node ends", || children(root) == 0);
    fleet.start(1);
    until("the engine runs after the node's restart", || children(root) == 1);
    second.kill();
    until("the engine of a killed runner ends", || children(root) == 0);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_runner_exits_with_the_code_of_its_engine_whichever_user_it_has() {
    let Place { root, dir, .. } = &Place::new();
    let fleet = with_markers(root, 1);
    let run = |more: &[&str]| finish(&mut run_as(ringway(), root, 1, more));
    refused(&run(&["--", "sh", "-c", "sleep 600 & echo $! > $ROOT/children; exit 42"]), 42, "has ended");
    assert_eq!(children(root), 0);
    refused(&run(&["--", "sh", "-c", "kill -9 $$"]), 137, "has ended");
    refused(&run(&["--", "/no/engine"]), 1, "cannot start /no/engine");
    refused(&run(&["--shard", "1", "--", "true"]), 1, "no section [register.1]");

    let (copy, secret, nobody) = (dir.path().join("ringway"), dir.path().join("secret"), 65534);
    fs::copy(root.join("secret"), &secret).expect("copied");
    if chown(&secret, Some(nobody), None).is_ok() {
        // A file that this process has written could be busy in a child of another test.
        assert!(Command::new("cp").args([&program(), &copy]).status().expect("cp runs").success());
        for folder in fleet.segments(1).ancestors().take_while(|folder| folder.starts_with(dir.path())) {
            chmod(folder, 0o755);
        }
        let mut command = run_as(Command::new(copy), root, 1, &["--", "id", "-u"]);
        let output = finish(command.env("RINGWAY_SECRET_FILE", secret).uid(nobody).gid(nobody));
        assert!(output.status.success() && output.stdout.ends_with(b"65534\n"), "{}", errors(&output));
    } else {
        support::skip("root, for an engine of another user");
    }
    let without_marker = run(&["--timeout", "1", "--", "sh", "-c", "cd $RINGWAY_DIRECTORY; mv HEAD other"]);
    assert!(!without_marker.status.success() && errors(&without_marker).contains("may be on this node only"));

    // The socket of a runner on another host does not exist on this one.
    let body = r#"{"shard":0,"socket":1,"key":1,"stop_millis":0}"#;
    let (status, answer) = fleet.ask(1, "POST /v1/run", body, support::wait::PATIENCE).expect("it answers");
    assert!(status == 409 && answer.to_string().contains("another host"), "{answer}");
}
