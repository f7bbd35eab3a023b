//! Lifts the clusters that the released programs have left, and keeps older versions out of a lifted cluster.

use std::fs;
use std::net::TcpStream;

use ringway::{Engine, NodeId};

use super::killed::{
    ALL_PROMISED, Fixture, HOLDING, Killed, LAST, LIFTED, NODES, ONE_PROMISED, SHARDS, UNCOMMITTED,
};
use super::make::{SECRET, config};
use support::binary::{files, printed, ringway, succeeded};
use support::chance::Chance;
use support::seeds::Seeds;

/// Levels of the last release, and of this build.
const PREVIOUS: u8 = 19;
const PRESENT: u8 = 20;

/// Words in the log of a node.
const PROMISED: &str = "this node has promised the level";
const COMMITTED: &str = "the cluster is lifted";
const OLDER: &str = "runs an older version";

/// Returns all clusters that are lifted.
fn all_old() -> impl Iterator<Item = Fixture> {
    LIFTED.into_iter().chain([ONE_PROMISED, ALL_PROMISED])
}

/// Starts the nodes that do not run. Checks that the cluster is lifted and whole, and that it takes a change.
#[track_caller]
fn ends_whole(cluster: &mut Killed) {
    cluster.start(NODES);
    cluster.until_ready_at(PRESENT);
    cluster.until_whole();
    cluster.has_leases();
    // A root that has promised the last release's level follows the cluster after a read barrier.
    cluster.wait("all have promised", |_| NODES.map(|node| cluster.promise(node)) == [PRESENT; 5]);
    cluster.put("last", 1);
    cluster.expect_present_segments();
    cluster.until_whole();
}

/// Starts all nodes but one, and checks that they have everything at this level.
#[track_caller]
fn opens_without(cluster: &mut Killed, away: u64, level: u8) {
    cluster.start(cluster.others(away));
    cluster.until_ready_at(level);
    cluster.until_whole();
    cluster.has_leases();
    cluster.has_placement();
}

fn is_lifted_without_the_lagging_node(fixture: Fixture) {
    let mut cluster = Killed::new(fixture);
    let lagging = cluster.lagging;
    opens_without(&mut cluster, lagging, PRESENT);
    ends_whole(&mut cluster);
}

#[test]
fn a_majority_of_level_8_is_lifted_with_its_files_leases_and_placement() {
    is_lifted_without_the_lagging_node(LIFTED[1]);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_so_is_a_majority_of_each_other_release() {
    [LIFTED[0], LIFTED[2], LIFTED[3]].into_iter().for_each(is_lifted_without_the_lagging_node);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_longest_log_comes_late_and_loses_only_its_uncommitted_entry() {
    for fixture in LIFTED {
        let mut cluster = Killed::new(fixture);
        let writer = cluster.writer;
        opens_without(&mut cluster, writer, PRESENT);
        ends_whole(&mut cluster);
        let listed = cluster.told(writer, &["segments"])["segments"].to_string();
        assert!(!listed.contains(UNCOMMITTED), "{listed}");
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_cluster_whose_raise_was_interrupted_is_lifted() {
    for fixture in [ONE_PROMISED, ALL_PROMISED] {
        let mut cluster = Killed::new(fixture);
        assert_eq!(cluster.promise(cluster.writer), PREVIOUS);
        ends_whole(&mut cluster);
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_last_release_keeps_its_level_and_its_promises_until_the_raise() {
    let mut cluster = Killed::new(LAST);
    let (writer, lagging) = (cluster.writer, cluster.lagging);
    opens_without(&mut cluster, lagging, PREVIOUS);
    assert!(!cluster.run(writer, &["members", "raise-level"]).status.success(), "a member is away");
    cluster.start(NODES);
    cluster.put("before the raise", 1);
    cluster.expect_present_segments();
    cluster.until_ready_at(PREVIOUS);
    cluster.until_whole();
    assert_eq!(NODES.map(|node| cluster.promise(node)), [PREVIOUS; 5], "the way back is open");
    cluster.retry_line(writer, "members raise-level");
    ends_whole(&mut cluster);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_that_comes_a_week_later_gets_the_changes_and_drops_the_deleted_files() {
    if !support::binary::has_program("faketime") {
        return;
    }
    for fixture in LIFTED {
        let mut cluster = Killed::new(fixture);
        let (writer, lagging, dir) = (cluster.writer, cluster.lagging, cluster.root.clone());
        opens_without(&mut cluster, lagging, PRESENT);
        // The late node has both files. A snapshot follows every 16 entries.
        cluster.put("early-4", 2);
        cluster.told(writer, &["delete", "--yes", "early-0"]);
        (0..34).for_each(|number| cluster.put(&format!("week-{number}"), 1));
        cluster.expect_present_segments();
        cluster.has_placement();

        cluster.kill(NODES);
        fs::write(dir.join("clock"), "+7d").expect("written");
        let start = |cluster: &mut Killed, node| {
            cluster.start_with(node, |command| _ = crate::cluster::clock_jumps::with_clock(command, &dir));
        };
        cluster.others(lagging).for_each(|node| start(&mut cluster, node));
        cluster.until_ready_at(PRESENT);
        assert_eq!(cluster.promise(lagging), cluster.level);
        start(&mut cluster, lagging);
        ends_whole(&mut cluster);
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_held_deletion_becomes_a_kept_cut_that_only_an_operator_ends() {
    let mut cluster = Killed::new(HOLDING);
    let replica = cluster.directory(cluster.lagging, 1);
    let held = files(&replica.join("data"));
    let is_kept = || {
        let mut hidden = fs::read_dir(replica.join(".ringway-cuts")).into_iter().flatten().flatten();
        hidden.any(|entry| entry.file_name().to_string_lossy().starts_with("held-"))
    };
    assert!(held.len() == 2 && !is_kept());
    cluster.start(NODES);
    cluster.until_ready_at(PRESENT);
    cluster.wait("the replicas follow the deletion", |_| is_kept() && !replica.join("data").exists());
    cluster.retry_line(cluster.writer, "deletions discard --shard 1");
    let has_files = |node: &u64| {
        let folder = cluster.directory(*node, 1).join("data");
        held.iter().all(|(name, bytes)| fs::read(folder.join(name)).is_ok_and(|found| found == *bytes))
    };
    cluster.wait("the files are back", |_| !is_kept() && NODES.iter().all(has_files));
}

fn kill_at_each_step(fixture: Fixture) {
    let mut cluster = Killed::new(fixture);
    let has_said = |cluster: &Killed, node, words| cluster.log(node).contains(words);
    for node in NODES {
        cluster.start([node]);
        cluster.kill([node]);
        // That kill usually comes before the promise, but it may come between the promise and its line.
        cluster.start([node]);
        cluster.wait("the node has promised", |_| {
            has_said(&cluster, node, PROMISED) || cluster.promise(node) == PRESENT
        });
        cluster.kill([node]);
        assert_eq!(cluster.promise(node), PRESENT, "the promise comes before its line");
    }

    // Two of five nodes commit nothing.
    cluster.start([1, 2]);
    cluster.wait("both answer", |cluster| cluster.status(1).is_some() && cluster.status(2).is_some());
    assert!(!cluster.is_ready(1) && !cluster.is_ready(2));
    cluster.kill(NODES);

    cluster.start(NODES);
    cluster.wait("a leader lifts the cluster", |_| {
        NODES.iter().any(|node| has_said(&cluster, *node, COMMITTED))
    });
    cluster.kill(NODES);
    ends_whole(&mut cluster);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_kill_at_each_step_of_the_lift_loses_nothing() {
    LIFTED.into_iter().for_each(kill_at_each_step);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_kills_at_random_moments_of_the_lift_lose_nothing() {
    let fixtures = Vec::from_iter(all_old());
    for seed in Seeds::one_of(1..=24) {
        let mut chance = Chance(seed);
        let mut cluster = Killed::new(chance.one_of(&fixtures));
        // The first pauses end within the start of a node, and the last ones after the elections.
        for millis_max in [20, 100, 500, 1000, 1000, 2000] {
            cluster.start(NODES.into_iter().filter(|_| chance.below(5) > 0));
            chance.sleep(millis_max);
            let kills_all = chance.below(2) == 0;
            cluster.kill(NODES.into_iter().filter(|_| kills_all || chance.below(2) == 0));
        }
        ends_whole(&mut cluster);
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_backup_of_each_release_gives_plain_files_and_a_new_cluster() {
    // The first release has no backups.
    for fixture in LIFTED.into_iter().skip(1).chain([LAST]) {
        let mut cluster = Killed::new(fixture);
        let dir = cluster.root.clone();
        let run = |line: &str| {
            succeeded(&ringway().current_dir(&dir).args(line.split(' ')).output().expect("it runs"))
        };
        run("backup check backups");
        run("backup restore backups --to plain");
        for shard in SHARDS {
            let plain = files(&dir.join(format!("plain/shard-{shard:04}")));
            assert!(plain == cluster.expected_files(shard), "shard {shard}: {:?}", plain.keys());
        }

        for node in NODES {
            fs::remove_dir_all(cluster.data_root(node)).expect("removed");
            cluster.start_with(node, |command| _ = command.args(["--bootstrap-node", "1"]));
        }
        cluster.until_ready_at(PRESENT);
        run("backup restore backups --config node-1/node.toml");
        let has_files = |node, shard| files(&cluster.directory(node, shard)) == cluster.expected_files(shard);
        cluster.wait("every node has the files", |_| {
            NODES.iter().all(|node| SHARDS.iter().all(|shard| has_files(*node, *shard)))
        });
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_sole_survivor_is_recovered_and_then_lifted() {
    for fixture in LIFTED {
        let mut cluster = Killed::new(fixture);
        let survivor = cluster.writer;
        let mut recover = ringway();
        recover.args(["recover", "--yes", "--config"]).arg(cluster.config(survivor));
        succeeded(&recover.output().expect("it runs"));
        cluster.start([survivor]);
        cluster.until_ready_at(PRESENT);
        cluster.until_whole();
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_an_old_root_beside_an_older_version_stays_unchanged_and_names_that_node() {
    let mut cluster = Killed::new(ONE_PROMISED);
    let (older, waiting) = (cluster.writer, cluster.lagging);
    cluster.start_with(older, |command| _ = command.env("RINGWAY_LEVEL", PREVIOUS.to_string()));
    cluster.wait("the older node answers", |cluster| cluster.status(older).is_some());
    let before = files(&cluster.data_root(waiting));
    let names_it = |text: &str| text.contains(OLDER) && text.contains(&format!("node {older}"));

    let mut own = config(&cluster.root, waiting, 5);
    own.root = cluster.data_root(waiting);
    own.listen = cluster.listen(waiting);
    own.members = NODES.into_iter().map(|node| (NodeId(node), cluster.listen(node))).collect();
    let refusal = Engine::builder().config(own).secret(SECRET).open().expect_err("an older node runs");
    assert!(names_it(&refusal.to_string()), "{refusal}");

    cluster.start([waiting]);
    cluster.wait("the program names the older node", |cluster| cluster.log(waiting).lines().any(names_it));
    assert!(TcpStream::connect(cluster.listen(waiting)).is_err(), "the port for the other nodes is closed");
    let after = files(&cluster.data_root(waiting));
    let changed =
        Vec::from_iter(before.keys().chain(after.keys()).filter(|it| before.get(*it) != after.get(*it)));
    assert!(changed.is_empty(), "{changed:?}");

    cluster.kill([older]);
    cluster.wait("the program goes on by itself", |cluster| cluster.log(waiting).contains(PROMISED));
    ends_whole(&mut cluster);
}

/// Regression test: an older version on an empty disk got a vote, and led a cluster whose log it could not read.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_an_older_version_on_an_empty_root_is_refused_by_its_version_and_gets_no_vote() {
    let mut cluster = Killed::new(LIFTED[3]);
    let (writer, older) = (cluster.writer, cluster.lagging);
    opens_without(&mut cluster, older, PRESENT);
    fs::remove_dir_all(cluster.data_root(older)).expect("removed");
    cluster.start_with(older, |command| _ = command.env("RINGWAY_LEVEL", PREVIOUS.to_string()));
    cluster.wait("a node logs the version", |cluster| {
        cluster.others(older).any(|node| cluster.log(node).contains(OLDER))
    });
    cluster.wait("a problem names the version", |cluster| {
        printed(&cluster.run_json(writer, &["cluster"])).contains(OLDER)
    });
    cluster.put("beside the older node", 1);
    cluster.expect_present_segments();
    let status = cluster.wait_some("the older node answers", |cluster| cluster.status(older));
    let groups = status["groups"].as_array().expect("a list");
    let is_outside = groups.iter().all(|group| group["leader"].is_null() && group["voters"][0].is_null());
    assert!(is_outside && status["ready"] == false, "{groups:?}");

    cluster.kill([older]);
    cluster.start([older]);
    cluster.until_ready_at(PRESENT);
    cluster.until_whole();
}
