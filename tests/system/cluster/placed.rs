//! Test of placement with real processes: a cluster of three nodes grows to five under a writing load, keeps three
//! copies of each shard, and replaces a node that is killed for good.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use serde_json::Value;

use crate::cluster::asked::Asked;
use crate::cluster::fleet::Fleet;
use support::background::Background;
use support::binary::{
    both_outputs, content, errors, exited, json, printed, reported, run, succeeded, write,
};

const SHARDS: u64 = 8;
/// Size of each registered file in bytes.
pub const BYTES: usize = 20_000;

pub fn segments(fleet: &Asked, node: u64, shard: u64) -> PathBuf {
    fleet.root.join(format!("node-{node}/shard-{shard:04}/segments"))
}

pub fn placement(fleet: &Asked, node: u64) -> Option<Value> {
    let answer = fleet.run(node, &["cluster", "shards", "-o", "json"]);
    answer.status.success().then(|| json(&answer))
}

/// Returns the nodes with a complete copy of each shard.
pub fn holders(placement: &Value) -> BTreeMap<u64, BTreeSet<u64>> {
    let present = |shard: &Value| -> BTreeSet<u64> {
        let replicas = shard["replicas"].as_array().expect("a list").iter();
        let present = replicas.filter(|replica| replica["state"] == "present");
        present.filter_map(|replica| replica["node"].as_u64()).collect()
    };
    let shards = placement["shards"].as_array().expect("a list").iter();
    shards.map(|shard| (shard["shard"].as_u64().expect("a number"), present(shard))).collect()
}

/// Writer that registers files of all shards, each at a node that holds the shard.
struct Load {
    /// Registered paths of each shard, with the seeds of their contents.
    registered: Arc<Mutex<Vec<(u64, u64)>>>,
    writer: Background<()>,
}

impl Load {
    fn start(fleet: &Arc<Asked>, avoided: Arc<Mutex<Option<u64>>>) -> Self {
        let registered = Arc::<Mutex<Vec<(u64, u64)>>>::default();
        let (fleet, done) = (Arc::clone(fleet), Arc::clone(&registered));
        let writer = Background::start(move |goes_on| {
            for number in (0..).take_while(|_| goes_on()) {
                let shard = number % SHARDS;
                let avoided = *avoided.lock().expect("sound");
                let asked = fleet.numbers().find(|node| Some(*node) != avoided).expect("some node runs");
                let Some(placement) = placement(&fleet, asked) else { continue };
                let nodes = holders(&placement).remove(&shard).unwrap_or_default();
                let Some(node) = nodes.into_iter().find(|node| Some(*node) != avoided) else { continue };
                let path = format!("file-{number}");
                write(&segments(&fleet, node, shard), &path, &content(number, BYTES));
                let (shard_text, durable) = (shard.to_string(), ["--durability", "quorum"]);
                let args =
                    ["register", "--shard", &shard_text, "--timeout", "20", durable[0], durable[1], &path];
                if fleet.run(node, &args).status.success() {
                    done.lock().expect("sound").push((shard, number));
                }
            }
        });
        Self { registered, writer }
    }

    fn end(self) -> Vec<(u64, u64)> {
        self.writer.end();
        self.registered.lock().expect("sound").clone()
    }
}

/// Waits until every shard has three complete copies and nobody waits for anything.
#[track_caller]
fn settled(fleet: &Asked, asked: u64, without: Option<u64>) -> BTreeMap<u64, BTreeSet<u64>> {
    let mut found = BTreeMap::new();
    let is_settled = |fleet: &Asked| {
        let Some(placement) = placement(fleet, asked) else { return false };
        found = holders(&placement);
        let is_here =
            |nodes: &BTreeSet<u64>| nodes.iter().filter(|node| Some(**node) != without).count() == 3;
        let shards = placement["shards"].as_array().expect("a list");
        let is_quiet = without.is_some() || shards.iter().all(|shard| shard["waits_for"].is_null());
        is_quiet && found.values().all(is_here)
    };
    fleet.wait("each shard has three copies", is_settled);
    found
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_three_nodes_become_five_under_load_and_a_killed_one_is_replaced() {
    let mut fleet = Fleet::temporary(5);
    fleet.set_shards("8");
    fleet.found_three();
    let avoided = Arc::<Mutex<Option<u64>>>::default();
    let load = Load::start(&fleet.asked(), Arc::clone(&avoided));
    // A busy machine may elect another leader meanwhile.
    fleet.retry("the rules are committed", 2, &["cluster", "replicas", "3", "--yes", "--replace-after", "5"]);
    for node in 4..=5_u64 {
        fleet.start(node);
        let at = fleet.listen[node as usize - 1].to_string();
        let number = node.to_string();
        succeeded(&fleet.run(1, &["members", "add", "--node", &number, "--address", &at, "--within", "0"]));
    }
    fleet.wait("five are ready", |fleet| fleet.numbers().all(|node| fleet.is_ready(node)));
    fleet.wait("the new nodes hold shards", |fleet| {
        let now = placement(fleet, 1).map(|placement| holders(&placement)).unwrap_or_default();
        (4..=5).all(|node| now.values().any(|nodes| nodes.contains(&node)))
    });
    let before = settled(&fleet, 1, None);
    // A node that holds shards and is not asked any more is lost for good.
    let lost = (2..=5).max_by_key(|node| before.values().filter(|nodes| nodes.contains(node)).count());
    let lost = lost.expect("four nodes");
    *avoided.lock().expect("sound") = Some(lost);
    fleet.kill(lost);
    let asked = 1;
    settled(&fleet, asked, Some(lost));
    fleet.wait("the load went on", |_| load.registered.lock().expect("sound").len() > 8);
    let registered = load.end();
    eprintln!("{} files were registered; node {lost} was lost", registered.len());

    // The shards may move on, to spread evenly.
    let holders_now = |fleet: &Asked| placement(fleet, asked).map(|placement| holders(&placement));
    fleet.wait("every file is on every holder", |fleet| {
        let Some(now) = holders_now(fleet) else { return false };
        registered.iter().all(|(shard, number)| {
            let file = |node: &u64| segments(fleet, *node, *shard).join(format!("file-{number}"));
            let is_whole = |file: PathBuf| fs::read(file).is_ok_and(|found| found == content(*number, BYTES));
            now[shard].len() == 3 && now[shard].iter().map(file).all(is_whole)
        })
    });
    // The nodes close a shard soon after its last move.
    fleet.wait("nobody else runs a shard", |fleet| {
        let Some(now) = holders_now(fleet) else { return false };
        let runs = |node: u64, shard: u64| {
            let status = fleet.status(node)?;
            Some(status["shards"].as_array()?.iter().any(|open| open["shard"] == shard))
        };
        let is_right =
            |node| now.iter().all(|(shard, nodes)| runs(node, *shard) == Some(nodes.contains(&node)));
        fleet.others(lost).all(is_right)
    });
}

/// Prepares three nodes with 8 shards, of which each node holds some.
fn partial() -> Fleet {
    let fleet = Fleet::temporary(3);
    fleet.set_shards("8\ncopies = 2");
    fleet
}

/// Founds the cluster, and waits until each shard has two complete copies.
#[track_caller]
fn found(fleet: &mut Fleet) -> BTreeMap<u64, BTreeSet<u64>> {
    fleet.found();
    let mut found = BTreeMap::new();
    fleet.wait("each shard has two copies", |fleet| {
        let Some(placement) = placement(fleet, 1) else { return false };
        found = holders(&placement);
        let is_still = |shard: &Value| shard["replicas"].as_array().map(Vec::len) == Some(2);
        let all_still = placement["shards"].as_array().expect("a list").iter().all(is_still);
        all_still && found.values().all(|nodes| nodes.len() == 2)
    });
    found
}

/// Registers a file in each shard, at a node that holds it.
fn fill(fleet: &Fleet, placed: &BTreeMap<u64, BTreeSet<u64>>) {
    for (shard, nodes) in placed {
        let (node, path) = (*nodes.first().expect("two"), format!("file-{shard}"));
        write(&segments(fleet, node, *shard), &path, &content(*shard, BYTES));
        let shard = shard.to_string();
        succeeded(&fleet.run(node, &["register", "--shard", &shard, "--durability", "all", &path]));
    }
}

/// Founds three such nodes, and registers a file in each shard. Returns the holders of each shard too.
#[track_caller]
pub fn filled() -> (Fleet, BTreeMap<u64, BTreeSet<u64>>) {
    let mut fleet = partial();
    let placed = found(&mut fleet);
    fill(&fleet, &placed);
    (fleet, placed)
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_every_command_works_without_the_shard_or_names_its_nodes() {
    let (fleet, placed) = filled();
    // A shard, and a node without it.
    let (shard, nodes) = placed.iter().next().expect("a shard");
    let other = fleet.numbers().find(|node| !nodes.contains(node)).expect("there are three");
    let (text, file) = (shard.to_string(), format!("file-{shard}"));
    let listed = json(&fleet.run(other, &["segments", "--shard", &text, "-o", "json"]));
    assert_eq!(listed["segments"][0]["path"], file.as_str());
    let fetched = fleet.run(other, &["fetch", "--shard", &text, &file]);
    assert!(fetched.stdout == content(*shard, BYTES), "{}", errors(&fetched));
    let named = nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    let refused: [&[&str]; 6] = [
        &["register", "--shard", &text, "new"],
        &["delete", "--yes", "--shard", &text, &file],
        &["compact", "--shard", &text, "--job", "1", "--source", &file, "new"],
        &["sync", "--shard", &text],
        &["scrub", "--shard", &text],
        &["repair", "--shard", &text, "--restore", &file],
    ];
    for args in refused {
        let answer = fleet.run(other, args);
        let told = both_outputs(&answer);
        assert!(!answer.status.success() && told.contains(&named), "{args:?}: {told}");
    }
    for args in [&["status", "-v"][..], &["sync"], &["scrub"], &["cluster"], &["members"], &["drain"]] {
        let answer = fleet.run(other, args);
        assert!(answer.status.success(), "{args:?}: {}", errors(&answer));
    }
    assert!(fleet.run(other, &["drain", "--undo"]).status.success());

    // A backup has every shard, whichever node is asked.
    let dir = fleet.root.join("backups");
    let dir = dir.to_str().expect("utf-8");
    assert_eq!(reported(&fleet.run(other, &["backup", "create", dir, "-o", "json"]))["files"], placed.len());
    let said = printed(&fleet.run(other, &["status"]));
    assert!(said.contains(" of 2 nodes") && !said.contains(" of 3 nodes"), "{said}");

    // Each node of the new cluster restores its own shards.
    let mut new = partial();
    found(&mut new);
    let restore = |node: u64| {
        let config = new.root.join(format!("node-{node}/node.toml"));
        run(&["backup", "restore", dir, "--config", config.to_str().expect("utf-8"), "-o", "json"])
    };
    let done: Vec<_> = new.numbers().map(restore).collect();
    assert_eq!(done[0].status.code(), Some(9), "shards are left: {}", errors(&done[0]));
    assert!(json(&done[0])["left"].as_array().is_some_and(|left| !left.is_empty()));
    assert_eq!(done[2].status.code(), Some(0), "all are restored: {}", errors(&done[2]));
    for shard in placed.keys() {
        let file = format!("file-{shard}");
        let fetched = new.run(1, &["fetch", "--shard", &shard.to_string(), &file]);
        assert!(fetched.stdout == content(*shard, BYTES), "{}", errors(&fetched));
    }
}

/// A node that left under held moves waited without an end. Afterwards it advised to recover the healthy cluster.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_that_leaves_gives_its_shards_up_first_and_says_that_it_was_removed() {
    let (fleet, _) = filled();
    let hold =
        |is_held: &str| assert!(fleet.run(1, &["cluster", "replicas", "--hold", is_held]).status.success());
    let leave = |node: u64| fleet.run(node, &["cluster", "leave", "--yes"]);
    hold("true");
    fleet
        .wait("node 3 knows of the hold", |fleet| placement(fleet, 3).is_some_and(|now| now["held"] == true));
    assert!(errors(&leave(3)).contains("moves are held"));
    hold("false");
    fleet
        .wait("node 3 knows of its end", |fleet| placement(fleet, 3).is_some_and(|now| now["held"] == false));
    succeeded(&leave(3));
    let after = holders(&placement(&fleet, 1).expect("it runs"));
    assert!(after.values().all(|nodes| *nodes == BTreeSet::from([1, 2])), "{after:?}");
    assert!(errors(&leave(2)).contains("each shard has 2 copies"));
    fleet.wait("node 3 says why it has no leader", |fleet| fleet.log(3).contains("this node was removed"));
    assert!(!fleet.log(3).contains("ringway recover"), "{}", fleet.log(3));
}

/// A backup waited without a word for a shard without a majority, and backed up none of the others.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_shard_without_a_quorum_is_named_and_the_others_are_backed_up() {
    let (mut fleet, placed) = filled();
    let dir = fleet.root.join("backups");
    let dir = dir.to_str().expect("utf-8");
    let create = |fleet: &Fleet, more: &[&str]| {
        let done = fleet.run(2, &[&["backup", "create", dir, "--keep", "1", "-o", "json"], more].concat());
        (done.status.code(), json(&done))
    };
    let (_, complete) = create(&fleet, &[]);
    fleet.kill(3);
    let stuck: Vec<u64> =
        placed.iter().filter(|(_, nodes)| nodes.contains(&3)).map(|(shard, _)| *shard).collect();
    let (code, report) = create(&fleet, &[]);
    let missing =
        report["missing"].as_array().expect("a list").iter().filter_map(|gap| gap["shard"].as_u64());
    assert_eq!((code, &missing.collect::<Vec<_>>()), (Some(9), &stuck), "{report}");
    assert_eq!(report["files"], placed.len() - stuck.len());
    let to = fleet.root.join("restored");
    exited(&run(&["backup", "restore", dir, "--to", to.to_str().expect("utf-8")]), 9);
    let (code, report) = create(&fleet, &["--allow-stale"]);
    assert_eq!((code, &report["stale"], &report["files"]), (Some(0), &stuck.into(), &placed.len().into()));
    assert_eq!(report["spared"][0]["backup"], complete["backup"]);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_growing_file_is_restored_by_a_holder_and_backed_up_through_another_node() {
    let mut fleet = partial();
    let holders = found(&mut fleet).remove(&0).expect("placed");
    let path = |name: &str| fleet.root.join(name).to_str().expect("utf-8").to_owned();
    let (old, new, plain, saved) = (path("old"), path("new"), path("plain"), content(1, 2_500_000));
    let other = fleet.numbers().find(|node| !holders.contains(node)).expect("two of three hold it");
    crate::nodes::back_up_growing(old.as_ref(), &saved);
    let restore =
        |node| run(&["backup", "restore", &old, "--config", &path(&format!("node-{node}/node.toml"))]);
    assert!(errors(&restore(other)).contains("repeat the command on one of them"));
    for node in holders.iter().copied().chain([other]) {
        let done = restore(node);
        assert!(done.status.success(), "node {node}: {}", errors(&done));
    }
    succeeded(&fleet.run(other, &["backup", "create", &new]));
    assert!(run(&["backup", "restore", &new, "--to", &plain]).status.success());
    assert!(fs::read(path("plain/shard-0000/wal")).expect("restored") == saved);
}

/// A backup of one shard with `--keep 1` removed the only backups of all other shards.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_backup_of_some_shards_replaces_no_backup_of_the_others() {
    let (fleet, _) = filled();
    let dir = fleet.root.join("backups");
    let create = |more: &[&str]| {
        let args = ["backup", "create", dir.to_str().expect("utf-8"), "--keep", "1", "-o", "json"];
        let done = json(&fleet.run(1, &[&args, more].concat()));
        (done["backup"].clone(), done["removed"].as_array().expect("a list").clone())
    };
    let (full, _) = create(&[]);
    assert_eq!(fs::metadata(&dir).expect("it exists").mode() & 0o777, 0o700);
    let (part, removed) = create(&["--shard", "1"]);
    assert!(removed.is_empty(), "{removed:?}");
    let (later, removed) = create(&["--shard", "1"]);
    assert_eq!(removed, [part]);
    let to = fleet.root.join("restored");
    let restored =
        run(&["backup", "restore", dir.to_str().expect("utf-8"), "--to", to.to_str().expect("utf-8")]);
    assert!(errors(&restored).contains(full.as_str().expect("a name")), "{}", errors(&restored));
    assert_eq!(create(&[]).1, [full, later]);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_cluster_whose_shards_are_placed_is_recovered_from_two_roots() {
    let (mut fleet, placed) = filled();
    (1..=3).for_each(|node| fleet.kill(node));
    let config = fleet.config(1);
    let recover =
        |more: &[&str]| run(&[&["recover", "--config", config.to_str().expect("utf-8")], more].concat());
    let alone = recover(&[]);
    let told = String::from_utf8_lossy(&alone.stdout);
    assert!(
        told.contains("no given root has its log as a holder. Its holders keep theirs"),
        "{told}{}",
        errors(&alone)
    );
    let other = fleet.root.join("node-2");
    succeeded(&recover(&["--root", other.to_str().expect("utf-8"), "--yes"]));
    (1..=3).for_each(|node| fleet.start(node));
    fleet.wait("each shard has two copies again", |fleet| {
        let Some(placement) = placement(fleet, 1) else { return false };
        let is_still = |shard: &Value| {
            let replicas = shard["replicas"].as_array().expect("a list");
            replicas.len() == 2 && replicas.iter().all(|one| one["state"] == "present")
        };
        placement["shards"].as_array().expect("a list").iter().all(is_still)
    });
    for shard in placed.keys() {
        let fetched = fleet.run(1, &["fetch", "--shard", &shard.to_string(), &format!("file-{shard}")]);
        assert!(fetched.stdout == content(*shard, BYTES), "{}", errors(&fetched));
    }
}
