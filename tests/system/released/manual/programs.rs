//! Runs the whole programs. They read the environment, print, or use fixed addresses, so each test starts this test
//! program again, and runs its program there.

use std::fs;
use std::process::Command;
use std::{env, thread};

use ringway::ShardId;
use ringway::admin::{new_cluster_id, new_secret};

use super::frozen::{self, embedding};
use support::binary::{both_outputs, printed, succeeds};
use support::ports;

/// Environment variable that is set in the second process.
const INSIDE: &str = "RINGWAY_TEST_RUNS_MANUAL";

fn is_inside() -> bool {
    env::var_os(INSIDE).is_some()
}

fn this_program() -> Command {
    Command::new(env::current_exe().expect("it runs"))
}

/// Runs the present test by a command that ends with this test program, and returns what it prints.
#[track_caller]
fn inside(command: &mut Command) -> String {
    let test = thread::current().name().expect("a test names its thread").to_owned();
    command.args(["--include-ignored", "--nocapture", "--exact", &test]).env(INSIDE, "1");
    let output = command.output().expect("it runs");
    assert!(output.status.success() && printed(&output).contains(" 1 passed"), "{}", both_outputs(&output));
    printed(&output)
}

#[test]
fn the_complete_program_runs_twice_on_its_root() {
    if is_inside() {
        return frozen::minimal::main().expect("it succeeds");
    }
    let dir = tempfile::tempdir().expect("a directory");
    for _ in 0..2 {
        assert!(inside(this_program().env("TMPDIR", dir.path())).contains("a table, a record\n"));
    }
    let table = dir.path().join("ringway-minimal/shard-0000/segments/tables/17.sst");
    assert_eq!(fs::read(table).expect("the guide names this file"), b"a table");
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_example_of_a_log_goes_on_after_its_first_writer() {
    if is_inside() {
        return frozen::wal::main().expect("it succeeds");
    }
    let told = inside(&mut this_program());
    assert!(told.contains("replayed 100 records on node 2\nfollowed 110 records on node 3\n"), "{told}");
}

/// The example starts itself for each node, which a test program cannot do. So its nodes are threads here.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_example_of_an_engine_reads_whole_views() {
    if !is_inside() {
        let (secret, cluster) = (new_secret(), new_cluster_id().to_string());
        let told = inside(this_program().env("SECRET", secret).env("CLUSTER", cluster));
        return assert!(told.contains(" views with "), "{told}");
    }
    let dir = tempfile::tempdir().expect("a directory");
    let addresses = Vec::from_iter(ports::addresses(3).iter().map(ToString::to_string)).join(",");
    let run = |node| {
        if let Err(error) = frozen::engine::run_node(node, "0", dir.path().into(), &addresses) {
            // The other nodes would wait for this one.
            eprintln!("node {node}: {error}");
            std::process::exit(1);
        }
    };
    thread::scope(|scope| ["1", "2", "3"].into_iter().for_each(|node| drop(scope.spawn(move || run(node)))));
}

/// Returns a command that runs its arguments in a network of its own, whose loopback has the guide's addresses.
fn in_own_network() -> Command {
    let script =
        "PATH=$PATH:/usr/sbin; ip link set lo up && ip address add 10.0.0.1/24 dev lo && exec \"$@\"";
    let mut command = Command::new("unshare");
    command.args(["--map-root-user", "--net", "sh", "-c", script, "sh"]);
    command
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_cluster_of_three_starts_beyond_loopback_and_starts_again() {
    if !is_inside() {
        if !succeeds(in_own_network().arg("true")) {
            return support::skip("`unshare --net` and `ip`, for a network of its own");
        }
        inside(in_own_network().arg(this_program().get_program()));
        return;
    }
    let (dir, cluster, secret) = (tempfile::tempdir().expect("a directory"), new_cluster_id(), new_secret());
    let start = |node: u8| {
        let root = dir.path().join(node.to_string());
        embedding::start_a_cluster::start(node, cluster, &secret, &root).expect("it starts")
    };
    for is_first in [true, false] {
        let engines = thread::scope(|scope| {
            [1, 2, 3].map(|node| scope.spawn(move || start(node))).map(|node| node.join().expect("started"))
        });
        let shard = |index: usize| engines[index].shard(ShardId(0)).expect("it has one");
        if is_first {
            shard(1).put("table", "rows").wait().expect("a majority runs");
        }
        assert_eq!(shard(2).get("table").wait().expect("listed").read(..).wait().expect("read"), b"rows");
        engines.into_iter().for_each(ringway::Engine::shut_down);
        (1..=3).for_each(|node| ports::until_free(([10, 0, 0, node], 7400).into()));
    }
}
