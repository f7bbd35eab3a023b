//! Tests that backups and the trash give the files of a cut back under the engine's own names.

use std::fs;
use std::io::Write;
use std::path::Path;
use std::time::Duration;

use crate::processes::{Place, ask, config, is_ready, run_at, segments};
use support::binary::{appending, content, files, run, utf8};
use support::wait::until;

use super::attributes::{cluster, fill, put, tree, until_like};
use super::mass_deletion::{problems_of, steer};

const CUTS: &str = "[register.0]\nmarkers = ['MARKER']\nappended = ['log']\n";

/// Appends to the log, replaces the marker, and waits until the second node has both.
fn commit(root: &Path, record: &[u8]) {
    let ours = segments(root, 1);
    appending(ours.join("log")).write_all(record).expect("written");
    put(&ours, "MARKER", record, 0o644);
    until_like(&tree(&ours), &segments(root, 2));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_backup_of_a_cut_gives_the_engines_tree_and_a_cluster_that_goes_on() {
    let Place { root, dir, .. } = &Place::new();
    let (nodes, ours) = (cluster(root, &[CUTS, ""]), segments(root, 1));
    let [backups, whole, part, second] =
        ["backups", "whole", "part", "second"].map(|name| dir.path().join(name));
    fill(&ours);
    commit(root, &content(2, 9000));
    commit(root, b"second");
    steer(root, &["backup", "create", utf8(&backups)]);
    drop(nodes);
    let (mut expected, restore) = (tree(&ours), ["backup", "restore", utf8(&backups)]);
    ask(&[&restore[..], &["--to", utf8(&whole)]].concat());
    assert_eq!(tree(&whole.join("shard-0000")), expected);
    assert!(!whole.join("shard-0000/.ringway-cuts").exists());
    let time = |folder: &Path| fs::metadata(folder).and_then(|facts| facts.modified()).expect("there");
    assert_eq!(time(&whole.join("shard-0000/data")), time(&ours.join("data")));

    let (_nodes, first) = (cluster(&second, &[CUTS, CUTS]), config(&second, 1));
    until("the new cluster is ready", || is_ready(&second, 1));
    let into_cluster = [&restore[..], &["--config", utf8(&first)]].concat();
    let chosen = ["cluster", "hand-over", "writer", "--shard", "0", "--to", "1"];
    until("node 1 gets the lease", || run_at(&second, 1, &chosen).status.success());
    until("node 1 knows that, and takes the backup", || run(&into_cluster).status.success());
    (1..=2).for_each(|node| until_like(&expected, &segments(&second, node)));
    commit(&second, b"third");
    assert!(!run(&into_cluster).status.success(), "the engine has gone on");

    let (piece, _) =
        files(&backups).into_iter().find(|(_, bytes)| *bytes == content(2, 9000)).expect("stored");
    fs::remove_file(backups.join(&piece))
        .and_then(|()| fs::write(backups.join(piece), content(3, 9000)))
        .expect("damaged");
    let done = run(&[&restore[..], &["--to", utf8(&part), "--path", "data", "--path", "log"]].concat());
    assert_eq!(done.status.code(), Some(7));
    expected.retain(|path, _| path.starts_with("data"));
    assert_eq!(tree(&part.join("shard-0000")), expected);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "long tier"]
fn long_the_trash_has_the_deleted_files_of_cuts_under_their_paths_and_nothing_else() {
    let Place { root, dir, .. } = &Place::new();
    let (_nodes, ours) = (cluster(root, &[CUTS, "", "[register.0]\nquiet_seconds = 1\n"]), segments(root, 1));
    let path = "data/100%2F.sst";
    fill(&ours);
    put(&ours, path, b"deleted", 0o640);
    (0..5).for_each(|number| commit(root, &[number]));
    let before = tree(&ours);
    fs::remove_file(ours.join(path))
        .and_then(|()| fs::remove_file(ours.join("data/dangling")))
        .expect("removed");
    commit(root, b"last");
    until("the plain section is named", || {
        problems_of(root, 3, "not_registered")
            .iter()
            .any(|one| one.to_string().contains("replicated as cuts"))
    });
    // The manifest keeps the segments of a former cut for a minute.
    std::thread::sleep(Duration::from_secs(55));
    let listed = || steer(root, &["trash", "list"])["files"].as_array().expect("a list").clone();
    until("the trash has the file", || {
        listed().iter().any(|file| file["path"] == path && file["pending"] == false)
    });
    assert_eq!(listed().len(), 1, "{:?}", listed());
    steer(root, &["trash", "restore", "data", "--to", utf8(dir.path())]);
    steer(root, &["trash", "restore", "data"]);
    for top in [dir.path().join("shard-0000"), segments(root, 2)] {
        let is_back = |path| tree(&top).get(Path::new(path)) == before.get(Path::new(path));
        until("the file and the link are back", || is_back(path) && is_back("data/dangling"));
    }
}
