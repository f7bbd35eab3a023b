//! Tests the trash with real processes: what nodes delete comes back by one command, and the trash gives way to writes.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

use serde_json::Value;

use crate::cluster::asked::Asked;
use crate::cluster::fleet::Fleet;
use crate::cluster::placed::{holders, placement};
use crate::disk::Disk;
use crate::processes::{add_config, has_segment, watcher_knows};
use support::binary::{appending, both_outputs, content, files, json, run, write};

type Tree = BTreeMap<String, Vec<u8>>;

const WATCHED: &str = "[register.0]\nquiet_seconds = 1\n";

/// Founds a cluster with one node for each text, which follows `[trash]` at the end of its configuration.
fn founded(more: &[&str]) -> Fleet {
    let mut fleet = Fleet::temporary(u8::try_from(more.len()).expect("few"));
    for (node, more) in (1..).zip(more) {
        fleet.use_default_trash(node);
        // The machine's own disk may be nearly full.
        let free = if more.contains("[segments]") { "" } else { "free_percent = 0\n" };
        add_config(&fleet.root, node, &format!("[trash]\n{free}{more}"));
    }
    fleet.found();
    fleet
}

/// Runs a command that has to end with this code, and to say these words.
#[track_caller]
fn ends(fleet: &Asked, node: u64, args: &[&str], code: i32, words: &[&str]) {
    let output = fleet.run(node, args);
    let says = words.iter().all(|words| both_outputs(&output).contains(words));
    assert!(
        output.status.code() == Some(code) && says,
        "{args:?}: {}: {}",
        output.status,
        both_outputs(&output)
    );
}

fn folder(fleet: &Asked, node: u64) -> PathBuf {
    fleet.segments(node).with_file_name(".ringway/trash")
}

/// Returns the paths of the files in the trash of a node.
fn trashed(fleet: &Asked, node: u64) -> Vec<String> {
    let listed = fleet.told(node, &["trash", "list"]);
    let is_here = |file: &&Value| file["nodes"].as_array().expect("a list").contains(&node.into());
    let files = listed["files"].as_array().expect("a list").iter().filter(is_here);
    let mut paths: Vec<String> =
        files.map(|file| file["path"].as_str().expect("a path").to_owned()).collect();
    paths.sort();
    paths
}

fn problem(fleet: &Asked, node: u64, kind: &str) -> Option<String> {
    let status = fleet.status(node)?;
    let found = status["problems"].as_array()?.iter().find(|problem| problem["kind"] == kind);
    found.map(|problem| problem["message"].to_string())
}

#[track_caller]
fn everywhere(fleet: &Asked, tree: &Tree) {
    fleet.wait("every node has every file", |fleet| {
        fleet
            .numbers()
            .all(|node| tree.iter().all(|(path, bytes)| has_segment(&fleet.root, node, path, bytes)))
    });
}

/// Writes a file at node 1 under a new inode, and registers it on all nodes.
#[track_caller]
fn put(fleet: &Asked, path: &str, bytes: &[u8]) {
    let is_update = fs::remove_file(fleet.segments(1).join(path)).is_ok();
    write(&fleet.segments(1), path, bytes);
    let args = ["register", "--durability", "all", "--timeout", "60", path, "--update"];
    fleet.told(1, &args[..args.len() - usize::from(!is_update)]);
}

/// Deletes files as an engine on node 1 does.
#[track_caller]
fn delete(fleet: &Asked, paths: &[&str]) {
    fleet.told(1, &[&["delete", "--yes"], paths].concat());
    paths.iter().for_each(|path| fs::remove_file(fleet.segments(1).join(path)).expect("there"));
}

/// Fills a watched directory, removes all of it, and writes one more file. Returns all files.
fn removed_and_written(fleet: &Asked) -> Tree {
    let sizes = [0, 10, 5000, 100_000, (2 << 20) + 7, 300_000];
    let file = |(seed, bytes): (u64, usize)| (format!("db/{}/{seed} ü.sst", seed % 2), content(seed, bytes));
    let mut tree: Tree = (0..).zip(sizes).map(file).collect();
    tree.iter().for_each(|(path, bytes)| write(&fleet.segments(1), path, bytes));
    everywhere(fleet, &tree);
    fs::remove_dir_all(fleet.segments(1)).expect("removed");
    write(&fleet.segments(1), "CURRENT", b"1");
    tree.insert("CURRENT".to_owned(), b"1".to_vec());
    tree
}

/// Regression test: one `rm -r` in a watched directory and one more write removed every file from every node for good.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_after_rm_r_and_further_writes_one_command_brings_back_the_files_whose_deletion_is_held() {
    let fleet = founded(&[WATCHED, "", ""]);
    let tree = removed_and_written(&fleet);
    fleet.wait("the deletions are held", |fleet| problem(fleet, 1, "deletions_held").is_some());
    ends(&fleet, 2, &["trash", "restore", "--since", "1h"], 1, &["node 1 watches shard 0"]);
    assert_eq!(fleet.told(1, &["trash", "restore", "--since", "1h"])["restored"], 6);
    everywhere(&fleet, &tree);
    fleet.wait("nothing is held", |fleet| problem(fleet, 1, "deletions_held").is_none());
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_after_rm_r_and_further_writes_one_command_brings_back_the_files_that_every_node_has_deleted() {
    let mut fleet = founded(&[WATCHED, "", ""]);
    let mut tree = removed_and_written(&fleet);
    fleet.wait("the deletions are held", |fleet| problem(fleet, 1, "deletions_held").is_some());
    fleet.told(1, &["deletions", "confirm", "--yes"]);
    fleet.wait("all have deleted", |fleet| fleet.numbers().all(|node| trashed(fleet, node).len() == 6));
    assert!(fleet.numbers().all(|node| !fleet.segments(node).join("db/0/2 ü.sst").exists()));
    fleet.kill(1);
    fleet.start(1);
    fleet.all_ready();
    ends(&fleet, 2, &["trash", "restore", "--since", "1h"], 1, &["node 1 registers the files"]);
    assert_eq!(fleet.told(1, &["trash", "restore", "--since", "1h"])["restored"], 6);
    everywhere(&fleet, &tree);
    let again = fleet.told(1, &["trash", "restore", "--since", "1h"]);
    assert_eq!((&again["restored"], &again["present"]), (&0.into(), &6.into()));

    // The files are the engine's again, once the watcher has seen them. This deletion is too small to be held.
    fleet.wait("the watcher knows the file", |fleet| watcher_knows(&fleet.root, 1, "0/2 ü"));
    fs::remove_file(fleet.segments(1).join("db/0/2 ü.sst")).expect("there");
    fleet.wait("the file is deleted", |fleet| !fleet.segments(2).join("db/0/2 ü.sst").exists());
    write(&fleet.segments(1), "later", b"2");
    tree.insert("later".to_owned(), b"2".to_vec());
    assert_eq!(fleet.told(1, &["trash", "restore", "./db/"])["restored"], 1);
    everywhere(&fleet, &tree);
}

/// A trash that lacked space dropped the outline of a folder before its file. The folder returned with a wider mode,
/// without a word.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_restore_names_a_folder_whose_mode_the_trash_has_lost() {
    let fleet = founded(&[WATCHED]);
    let (ours, rows) = (fleet.segments(1), content(2, 5000));
    write(&ours, "stays", &content(1, 100_000));
    write(&ours, "private/file", &rows);
    fleet.wait("the watcher knows the files", |fleet| {
        ["stays", "private/file"].iter().all(|path| watcher_knows(&fleet.root, 1, path))
    });
    fs::rename(ours.join("private"), fleet.root.join("away")).expect("moved");
    let outlines = || {
        let all = files(&folder(&fleet, 1)).into_iter();
        Vec::from_iter(all.filter(|(name, bytes)| !name.contains("notes") && *bytes != rows))
    };
    fleet.wait("the trash has the file and the outline", |fleet| {
        trashed(fleet, 1) == ["private/file"] && !outlines().is_empty()
    });
    outlines().iter().for_each(|(name, _)| fs::remove_file(folder(&fleet, 1).join(name)).expect("there"));
    ends(
        &fleet,
        1,
        &["trash", "restore", "private"],
        9,
        &["restored 1", "private: the trash has lost the mode"],
    );
    assert!(has_segment(&fleet.root, 1, "private/file", &rows));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_restore_takes_sound_content_from_any_node_and_names_what_it_leaves() {
    let mut fleet = founded(&["", "", ""]);
    let bytes = |seed| content(seed, (1 << 20) + 100);
    (0..).zip(["far", "rotten", "newer"]).for_each(|(seed, path)| put(&fleet, path, &bytes(seed)));
    delete(&fleet, &["far", "rotten", "newer"]);
    fleet.wait("all have deleted", |fleet| fleet.numbers().all(|node| trashed(fleet, node).len() == 3));
    put(&fleet, "newer", b"new");
    assert_eq!(fleet.told(1, &["trash", "empty", "--yes"])["files"], 3);
    for (node, seeds) in [(2, 0..2), (3, 1..2)] {
        for (name, mut found) in files(&folder(&fleet, node)) {
            if seeds.clone().any(|seed| found == bytes(seed)) {
                found[1 << 20] ^= 1;
                fs::write(folder(&fleet, node).join(name), found).expect("written");
            }
        }
    }
    let words = ["restored 1 file", "rotten: node 2: the stored content is damaged", "newer: a newer file"];
    ends(&fleet, 1, &["trash", "restore", "--since", "1h"], 9, &words);
    let tree = Tree::from([("far".to_owned(), bytes(0)), ("newer".to_owned(), b"new".to_vec())]);
    everywhere(&fleet, &tree);
    assert_eq!(files(&fleet.segments(1)), tree, "no half file stays");
    ends(&fleet, 1, &["trash", "restore", "never"], 1, &["never: no trash"]);
    ends(&fleet, 1, &["trash", "restore"], 2, &["--since"]);

    // A token that only reads may list the trash, and do nothing else with it.
    let (secret, token) = (fleet.root.join("secret"), fleet.root.join("token"));
    let made = run(&["token", "--read-only", "--secret-file", secret.to_str().expect("utf-8"), "-o", "json"]);
    fs::copy(&secret, &token)
        .and_then(|_| fs::write(&token, json(&made)["token"].as_str().expect("a token")))
        .expect("written");
    let (admin, to) = (crate::processes::admin(&fleet.root, 1), fleet.root.join("to"));
    let of = ["--endpoint", &admin, "--secret-file", token.to_str().expect("utf-8")];
    for change in [&["trash", "empty", "--yes"][..], &["trash", "restore", "newer", "--overwrite"]] {
        assert!(both_outputs(&run(&[change, &of].concat())).contains("permits only to read"), "{change:?}");
    }
    assert!(both_outputs(&run(&[&["trash", "list"], &of[..]].concat())).contains("newer"));
    let copy = ["trash", "restore", "newer", "--to", to.to_str().expect("utf-8")];
    assert!(both_outputs(&run(&[&copy[..], &of[..]].concat())).contains("permits only to read"));
    let copied = fleet.run(1, &copy);
    assert!(copied.status.success(), "{}", both_outputs(&copied));
    assert_eq!(files(&to), Tree::from([("shard-0000/newer".to_owned(), bytes(2))]));

    fleet.stop(3);
    ends(&fleet, 1, &["trash", "restore", "newer", "--overwrite"], 0, &["restored 1", "node 3 was not read"]);
    fleet.start(3);
    everywhere(&fleet, &Tree::from([("newer".to_owned(), bytes(2))]));
    fleet.wait("the replaced version is kept", |fleet| trashed(fleet, 1) == ["newer"]);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_trash_stays_when_its_shard_leaves_and_returns_a_file_that_the_holder_has_lost() {
    let fleet = founded(&["", "", ""]);
    // An earlier version that was deleted does not hide the one that is lost.
    put(&fleet, "a/kept", b"earlier");
    delete(&fleet, &["a/kept"]);
    fleet.wait("all have deleted", |fleet| fleet.numbers().all(|node| trashed(fleet, node).len() == 1));
    put(&fleet, "a/kept", &content(1, 200_000));
    ends(&fleet, 1, &["cluster", "replicas", "1"], 2, &["deletes the other copies", "--yes"]);
    fleet.told(1, &["cluster", "replicas", "1", "--yes"]);
    let mut holder = 0;
    fleet.wait("one node holds the shard, and the others have it in their trash", |fleet| {
        let nodes = placement(fleet, 1).and_then(|placed| holders(&placed).remove(&0)).unwrap_or_default();
        holder = nodes.first().copied().unwrap_or_default();
        let has_left = |node| !fleet.segments(node).with_file_name("raft").exists();
        nodes.len() == 1
            && fleet.others(holder).all(|node| has_left(node) && trashed(fleet, node) == ["a/kept"; 2])
    });
    let other = fleet.others(holder).next().expect("there are three");
    ends(&fleet, other, &["trash", "restore", "a/kept"], 1, &[&holder.to_string()]);
    let file = fleet.segments(holder).join("a/kept");
    fs::write(&file, content(2, 200_000)).and_then(|()| fs::remove_file(&file)).expect("destroyed");
    let _fails = fleet.run(holder, &["scrub", "--within", "1"]);
    fleet.wait("the file is lost", |fleet| problem(fleet, holder, "file_lost").is_some());
    assert_eq!(fleet.told(holder, &["trash", "restore", "--since", "1h"])["restored"], 1);
    assert_eq!(fleet.run(holder, &["fetch", "a/kept"]).stdout, content(1, 200_000));
}

#[test]
fn above_its_limit_the_trash_drops_replaced_versions_first_and_a_restore_names_the_rest() {
    let fleet = founded(&["max_bytes = 350000\n"]);
    (1..).zip(["a", "b", "c", "d", "v"]).for_each(|(seed, path)| put(&fleet, path, &content(seed, 100_000)));
    put(&fleet, "huge", &content(9, 400_000));
    delete(&fleet, &["a", "b"]);
    put(&fleet, "v", &content(6, 100_000));
    fleet.wait("three files fit", |fleet| trashed(fleet, 1) == ["a", "b", "v"]);
    delete(&fleet, &["c"]);
    fleet.wait("the replaced one goes", |fleet| trashed(fleet, 1) == ["a", "b", "c"]);
    assert_eq!(problem(&fleet, 1, "trash_failing"), None);
    delete(&fleet, &["d", "huge"]);
    fleet.wait("the oldest goes, and none for a file that never fits", |fleet| {
        trashed(fleet, 1) == ["b", "c", "d"]
            && problem(fleet, 1, "trash_failing").is_some_and(|text| text.contains("limit"))
    });
    assert_eq!(fleet.status(1).expect("it answers")["trash"]["bytes"], 3 * 102_400);
    ends(
        &fleet,
        1,
        &["trash", "restore", "--since", "1h"],
        9,
        &["restored 3", "a: every trash", "huge: every trash"],
    );
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_trash_that_fails_blocks_no_deletion_and_files_go_after_their_time() {
    let fleet = founded(&["", "keep_seconds = 4\n"]);
    fs::write(folder(&fleet, 1), "in the way").expect("written");
    put(&fleet, "a", &content(1, 100_000));
    delete(&fleet, &["a"]);
    fleet.wait("node 2 has used its trash", |fleet| folder(fleet, 2).join("notes").exists());
    fleet.wait("node 1 reports the failure, and deletes", |fleet| {
        problem(fleet, 1, "trash_failing").is_some()
            && fs::read_dir(folder(fleet, 1).with_file_name("pins")).expect("there").count() == 0
    });
    fleet.wait("node 2 keeps nothing", |fleet| {
        let size = |entry: std::io::Result<fs::DirEntry>| {
            entry.and_then(|entry| entry.metadata()).map_or(1, |facts| facts.len())
        };
        !fleet.segments(2).join("a").exists()
            && fs::read_dir(folder(fleet, 2)).expect("there").map(size).sum::<u64>() == 0
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_trash_gives_way_to_a_fetch_and_to_an_engine_that_fills_the_disk_of_the_segments() {
    let dir = tempfile::tempdir().expect("a directory");
    let small = dir.path().join("small");
    let Some(disk) = Disk::mount(&small, 48) else { return };
    let apart = format!("max_percent = 50\n[segments]\n0 = {:?}\n", small.join("segments"));
    let fleet = founded(&["", &apart]);
    let paths = ["1", "2", "3", "4", "5", "6"];
    (1..).zip(paths).for_each(|(seed, path)| put(&fleet, path, &content(seed, 2 << 20)));
    delete(&fleet, &paths);
    fleet.wait("the trash has all", |fleet| trashed(fleet, 2) == paths);

    // More than a tenth is free, and the file needs more.
    disk.fill_but(8);
    put(&fleet, "large", &content(7, 9 << 20));
    let left = trashed(&fleet, 2);
    assert!(
        (1..6).contains(&left.len()) && paths.ends_with(&left.iter().map(String::as_str).collect::<Vec<_>>()),
        "{left:?}"
    );

    // Nothing but the engine writes now.
    fleet.wait("the engine's writes have emptied the trash", |fleet| {
        let mut engine = appending(small.join("engine"));
        let _may_be_full = std::io::Write::write_all(&mut engine, &[1; 1 << 20]);
        trashed(fleet, 2).is_empty()
    });
    fleet.wait("it is a problem", |fleet| {
        problem(fleet, 2, "trash_failing").is_some_and(|text| text.contains("space"))
    });
    assert_eq!(trashed(&fleet, 1), paths);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_restore_by_time_or_folder_is_incomplete_while_a_trash_is_not_read() {
    let mut fleet = founded(&["", "", ""]);
    put(&fleet, "d/a", b"a");
    delete(&fleet, &["d/a"]);
    fleet.wait("it is in the trash", |fleet| trashed(fleet, 1) == ["d/a"]);
    fs::remove_dir_all(fleet.segments(1).join("d")).ok();
    write(&fleet.segments(1), "d", b"in the way");
    ends(&fleet, 1, &["trash", "restore", "d/a"], 1, &["move that away"]);
    fs::remove_file(fleet.segments(1).join("d")).expect("removed");
    fleet.stop(3);
    ends(&fleet, 1, &["trash", "restore", "--since", "1h"], 9, &["restored 1", "may have more"]);
    ends(&fleet, 1, &["trash", "restore", "d"], 9, &["may have more"]);
}
