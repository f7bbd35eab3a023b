//! Tests `ringway recover`: a majority is lost forever, and the cluster continues from one node.

use std::path::Path;
use std::process::Output;

use crate::processes::{
    Place, ask_at, config, import_one_shard, is_ready, node, run_at, segments, segments_of, setting, start,
    status_of,
};
use crate::s3::store::Store;
use support::binary::{
    content, copy_tree, errors, files, json, refused, reported, run, succeeded, utf8, write,
};
use support::wait::{until, until_some};

/// Registers a new file on a node.
#[track_caller]
fn register(root: &Path, node: u64, path: &str) {
    write(&segments(root, node), path, &content(node, 5000));
    succeeded(&run_at(root, node, &["register", path]));
}

/// Returns the paths in a node's manifest of shard 0.
fn manifest(root: &Path, node: u64) -> Vec<String> {
    let listed = ask_at(root, node, &["segments"]);
    let segments = listed["segments"].as_array().expect("a list");
    segments.iter().map(|segment| segment["path"].as_str().expect("a path").to_owned()).collect()
}

fn recover(root: &Path, node: u64, more: &[&str]) -> Output {
    run(&[&["recover", "--config", utf8(&config(root, node)), "-o", "json"], more].concat())
}

/// Nodes 2 and 3 have changes that node 1 lacks. They refuse to start, and join the cluster again
/// after `recover --yes`.
fn join_late(root: &Path) {
    for number in [2, 3] {
        refused(&node(&config(root, number)), 3, "`ringway recover --config FILE` lists them");
        let listed = recover(root, number, &[]);
        assert_eq!(
            json(&listed)["only_here"][0]["paths"],
            serde_json::json!(["theirs", "both"]),
            "{}",
            errors(&listed)
        );
        assert!(recover(root, number, &["--yes"]).status.success());
    }
}

/// Checks that node 1 alone reports which voters are lost, and which command helps.
fn names_what_is_lost(root: &Path) {
    let mut first = start(root, 1);
    until("node 1 names what is lost, and the command that helps", || {
        let status = status_of(root, 1);
        let warnings = status["warnings"].as_array().expect("a list");
        warnings.iter().any(|warning| {
            let warning = warning.as_str().expect("text");
            warning.contains("lost their log: 2, 3") && warning.contains("ringway recover")
        })
    });
    first.end(libc::SIGTERM);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_cluster_goes_on_from_one_node_and_takes_nothing_from_the_old_majority() {
    let Place { root, source, .. } = &Place::new();
    for index in 0..4 {
        write(source, &format!("old-{index}"), &content(index, 3000));
    }
    import_one_shard(root, source);

    // Two of three nodes are a majority. They commit changes that node 1 never receives.
    let mut others = [start(root, 2), start(root, 3)];
    until("the two are ready", || is_ready(root, 2) && is_ready(root, 3));
    register(root, 2, "theirs");
    register(root, 2, "both");
    refused(&recover(root, 1, &["--yes"]), 1, "nodes 2, 3 of the cluster still run");
    for other in &mut others {
        other.end(libc::SIGTERM);
    }

    names_what_is_lost(root);
    let plan = reported(&recover(root, 1, &[]));
    assert_eq!(
        (&plan["done"], &plan["generation"], &plan["silent"]),
        (&false.into(), &1.into(), &serde_json::json!([2, 3]))
    );
    assert_eq!(reported(&recover(root, 1, &["--yes"]))["groups"], plan["groups"]);
    let _first = start(root, 1);
    until("node 1 is ready", || is_ready(root, 1));
    register(root, 1, "ours");
    register(root, 1, "both");

    join_late(root);
    assert!(!manifest(root, 1).contains(&"theirs".to_owned()));
    let _others = [start(root, 2), start(root, 3)];
    until("every node is ready", || (1..=3).all(|node| is_ready(root, node)));
    until("three nodes vote", || {
        let status = status_of(root, 1);
        status["groups"]
            .as_array()
            .expect("a list")
            .iter()
            .all(|group| group["voters"] == serde_json::json!([1, 2, 3]))
    });
    let expected = ["both", "old-0", "old-1", "old-2", "old-3", "ours"];
    for number in 1..=3 {
        assert_eq!(manifest(root, number), expected, "node {number}");
        assert_eq!(setting(root, number, "cluster"), setting(root, 1, "cluster"));
    }
    let kept = segments_of(root, 2, 1);
    assert_eq!(kept.get("theirs"), Some(&content(2, 5000)), "the file stays where it is");
    assert!(expected.iter().all(|path| kept.contains_key(*path)));
    assert_eq!(kept.get("both"), Some(&content(1, 5000)));
    let kept = files(&root.join("node-2/shard-0000/.ringway/quarantine"));
    let kept: Vec<_> = kept.iter().filter(|(name, _)| !name.ends_with(".why")).collect();
    assert_eq!(kept.len(), 1, "only the other content of one path is in the way: {:?}", kept);
    assert_eq!(*kept[0].1, content(2, 5000));
}

/// This includes nodes that have lost their disks and no longer know any voters.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_every_node_names_the_command_that_helps() {
    let Place { root, source, .. } = &Place::new();
    write(source, "old", &content(1, 3000));
    import_one_shard(root, source);
    for node in [2, 3] {
        let folder = root.join(format!("node-{node}"));
        let text = std::fs::read(folder.join("node.toml")).expect("there");
        std::fs::remove_dir_all(&folder).expect("ours");
        std::fs::create_dir(&folder).expect("made");
        std::fs::write(folder.join("node.toml"), text).expect("written");
    }
    let _three = [1, 2, 3].map(|node| start(root, node));

    let names_it = |node: u64| {
        let status = status_of(root, node);
        status["warnings"].to_string().contains("ringway recover --config FILE")
            && !status["not_ready"].to_string().contains("--bootstrap")
    };
    until("every node names the command", || (1..=3).all(names_it));
}

/// For each group, the longest log counts, wherever it is.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_that_has_less_takes_over_the_log_of_a_copied_root() {
    let Place { root, source, dir, .. } = &Place::new();
    write(source, "old", &content(1, 3000));
    import_one_shard(root, source);
    let mut others = [start(root, 2), start(root, 3)];
    until("the two are ready", || is_ready(root, 2) && is_ready(root, 3));
    register(root, 2, "late");
    for other in &mut others {
        other.end(libc::SIGTERM);
    }
    let copy = dir.path().join("copy");
    copy_tree(&root.join("node-2"), &copy);
    let done = recover(root, 1, &["--yes", "--root", copy.to_str().expect("utf-8")]);
    succeeded(&done);
    assert_eq!(json(&done)["groups"][1]["root"], copy.to_str().expect("utf-8"));
    let _three = [1, 2, 3].map(|node| start(root, node));
    until("every node is ready", || (1..=3).all(|node| is_ready(root, node)));
    assert_eq!(manifest(root, 1), ["late", "old"]);
    assert_eq!(segments_of(root, 1, 1)["late"], content(2, 5000));
}

#[test]
fn a_cluster_goes_on_from_the_copied_root_of_a_node_without_a_vote() {
    let Place { root, source, .. } = &Place::new();
    write(source, "old", &content(1, 3000));
    import_one_shard(root, source);
    let mut three = [1, 2, 3].map(|node| start(root, node));
    until("every node is ready", || (1..=3).all(|node| is_ready(root, node)));
    succeeded(&run_at(root, 1, &["members", "role", "--node", "3", "--role", "non-voter"]));
    let founding = || status_of(root, 3)["founding"].as_str().map(str::to_owned);
    let before = until_some("node 3 knows the founding", founding);
    for node in &mut three {
        node.end(libc::SIGTERM);
    }
    std::fs::rename(root.join("node-3"), root.join("lost")).expect("moved");
    copy_tree(&root.join("lost"), &root.join("node-3"));
    assert_eq!(node(&config(root, 3)).status.code(), Some(3), "a copy does not start");
    succeeded(&recover(root, 3, &["--yes"]));
    let _third = start(root, 3);
    until("node 3 is ready", || is_ready(root, 3));
    register(root, 3, "new");
    assert_eq!(manifest(root, 3), ["new", "old"]);
    assert_eq!(founding(), Some(before), "backups of the recovered cluster replace the earlier ones");
}

/// The report of a survivor without files was that of a complete one. A backup that brought them back then printed
/// "restored 0 files".
#[test]
fn a_recovery_names_the_files_that_the_survivor_lacks_and_a_backup_counts_them() {
    let mut store = Store::found(1, "1");
    store.done(1, "PUT /data", b"");
    let lost = Vec::from_iter((10..32).map(|number| format!("data/lost-{number}")));
    let large = ["data/copied", "data/drafted", "data/here", "data/twin"].map(str::to_owned);
    for (seed, path) in (1..).zip(lost.iter().chain(&large)) {
        let seed = if path == "data/twin" { seed - 1 } else { seed };
        store.done(1, &format!("PUT /{path}"), &content(seed, 20_000));
    }
    store.done(1, "PUT /data/logged", b"small");
    let fleet = &mut store.fleet;
    fleet.at_rest();
    let [backups, copy] = ["backups", "copy"].map(|name| fleet.root.join(name));
    fleet.told(1, &["backup", "create", utf8(&backups)]);
    fleet.stop(1);
    let (root, files) = (&fleet.root.clone(), fleet.segments(1));
    lost.iter().for_each(|path| std::fs::remove_file(files.join(path)).expect("it exists"));
    let drafts = files.with_file_name(".ringway").join("drafts");
    copy_tree(&root.join("node-1"), &copy);
    let draft = copy.join(drafts.strip_prefix(root.join("node-1")).expect("below the root"));
    write(&draft, "00000000000000ff", &std::fs::read(files.join("data/drafted")).expect("it exists"));
    for name in ["copied", "drafted", "logged", "twin"] {
        std::fs::remove_file(files.join("data").join(name)).expect("it exists");
    }

    let told = run(&["recover", "--config", utf8(&config(root, 1))]);
    let told = String::from_utf8_lossy(&told.stdout);
    let wanted = ["node 1 lacks 24 files", "\"data/lost-10\"", "and 4 more", "`ringway backup restore`"];
    assert!(wanted.iter().all(|words| told.contains(words)), "{told}");
    refused(&recover(root, 1, &["--yes", "--root", utf8(&root.join("mistyped"))]), 3, "mistyped");
    let mut missing = Vec::from_iter(lost.iter().map(|path| serde_json::json!({"path": path, "root": null})));
    missing.push(serde_json::json!({"path": "data/copied", "root": copy}));
    let done = reported(&recover(root, 1, &["--yes", "--root", utf8(&copy)]));
    assert_eq!(done["groups"][1]["missing"], serde_json::json!(missing));

    fleet.start(1);
    for path in ["data/drafted", "data/logged", "data/twin"] {
        fleet.retry("a file that was not named is there", 1, &["fetch", path]);
    }
    let restored = run(&["backup", "restore", utf8(&backups), "--config", utf8(&config(root, 1))]);
    let told = String::from_utf8_lossy(&restored.stdout);
    assert!(told.contains("restored 23 files"), "{told}{}", errors(&restored));
    fleet.all_ready();
}
