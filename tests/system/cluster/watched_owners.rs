//! Tests a watched directory that rots, whose node leaves, whose section moves, or that loses a folder.

use std::fs;
use std::os::unix::fs::{MetadataExt, symlink};

use super::attributes::{cluster, fill, put, tree, until_like};
use super::mass_deletion::{listed, problems_of, steer};
use crate::processes::{
    Place, add_config, has_segment, is_ready, reconfigure, run_at, segments, start, watcher_knows,
};
use support::binary::{chmod, content, overwrite, write};
use support::wait::until;

const PLAIN: &str = "[register.0]\nquiet_seconds = 1\n";

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_rot_is_not_registered_after_a_new_mode_or_a_new_inode_and_is_repaired_on_request() {
    let Place { root, .. } = &Place::new();
    let (mut nodes, ours) = (cluster(root, &[PLAIN, "", ""]), segments(root, 1));
    let (names, bytes) = (["changed", "moved", "sound"], content(1, 200_000));
    names.iter().for_each(|name| put(&ours, name, &bytes, 0o644));
    (2..=3).for_each(|node| until_like(&tree(&ours), &segments(root, node)));
    let inode = |name: &str| fs::metadata(segments(root, 2).join(name)).expect("there").ino();
    assert!(inode("changed") != inode("moved") && inode("moved") != inode("sound"));
    until("the node knows its files", || watcher_knows(root, 1, "sound"));
    nodes[0].kill();
    put(&ours, "moved", &bytes, 0o644);
    names[..2].iter().for_each(|name| overwrite(&ours.join(name), 0, b"rot"));
    for name in ["changed", "sound"] {
        chmod(ours.join(name), 0o600);
    }
    nodes[0] = start(root, 1);
    for name in &names[..2] {
        until("a problem asks", || {
            is_ready(root, 1) && problems_of(root, 1, "file_changed").iter().any(|one| one["path"] == *name)
        });
        assert!(!has_segment(root, 1, name, &bytes), "the node has decided alone");
        until("the node restores the file", || {
            run_at(root, 1, &["repair", name, "--restore"]).status.success()
        });
    }
    until("the files are repaired", || {
        assert!(names.iter().all(|name| has_segment(root, 2, name, &bytes)), "the rot has spread");
        names.iter().all(|name| has_segment(root, 1, name, &bytes))
    });
    until("the new mode is replicated", || {
        fs::metadata(segments(root, 2).join("sound")).is_ok_and(|it| it.mode() & 0o777 == 0o600)
    });
    until("the problems end", || problems_of(root, 1, "file_changed").is_empty());
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_that_leaves_registers_its_closed_files_and_the_next_watcher_owns_them() {
    let Place { root, .. } = &Place::new();
    let mut nodes = cluster(root, &["[register.0]\nquiet_seconds = 3600\n", "", ""]);
    until("the nodes are ready", || (1..=3).all(|node| is_ready(root, node)));
    fill(&segments(root, 1));
    write(&segments(root, 1), "last", b"closed");
    steer(root, &["cluster", "leave", "--yes"]);
    assert!(has_segment(root, 2, "last", b"closed") || has_segment(root, 3, "last", b"closed"));
    until("node 2 has the files", || {
        has_segment(root, 2, "last", b"closed") && has_segment(root, 2, "data/small", b"in the log")
    });

    nodes[1].kill();
    add_config(root, 2, PLAIN);
    nodes[1] = start(root, 2);
    let theirs = segments(root, 2);
    until("node 2 has taken them over", || watcher_knows(root, 2, "last"));
    write(&theirs, "last", b"changed");
    fs::remove_file(theirs.join("data/small")).expect("removed");
    until_like(&tree(&theirs), &segments(root, 3));
    assert!(!theirs.join("data/small").exists() && has_segment(root, 3, "last", b"changed"));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_folder_returns_from_the_trash_with_its_links_and_modes() {
    let Place { root, dir, .. } = &Place::new();
    let (_nodes, ours) = (cluster(root, &[PLAIN, ""]), segments(root, 1));
    fill(&ours);
    put(&ours, "table/part/file", b"rows", 0o640);
    fs::create_dir(ours.join("table/empty"))
        .and_then(|()| symlink("part/file", ours.join("table/link")))
        .expect("made");
    let modes = [("table", 0o750), ("table/part", 0o711), ("table/empty", 0o700)];
    for (path, mode) in modes {
        chmod(ours.join(path), mode);
    }
    let whole = tree(&ours);
    until_like(&whole, &segments(root, 2));
    fs::rename(ours.join("table"), dir.path().join("away")).expect("moved");
    until("the folder is deleted", || {
        !segments(root, 2).join("table/link").is_symlink()
            && !listed(root).contains(&"table/part/file".into())
    });
    assert_eq!(steer(root, &["trash", "list"])["files"].as_array().map(Vec::len), Some(1));
    steer(root, &["trash", "restore", "table"]);
    assert_eq!(tree(&ours), whole);
    assert_eq!(
        modes.map(|(path, _)| (path, fs::metadata(ours.join(path)).expect("there").mode() & 0o777)),
        modes
    );
    until_like(&whole, &segments(root, 2));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_former_watcher_follows_the_deletions_of_the_next_one() {
    let Place { root, .. } = &Place::new();
    let (mut nodes, [ours, theirs]) =
        (cluster(root, &[PLAIN, "", ""]), [1, 2].map(|node| segments(root, node)));
    fill(&ours);
    until_like(&tree(&ours), &theirs);
    for (node, section) in [(1, ""), (2, PLAIN)] {
        nodes[node as usize - 1].kill();
        reconfigure(root, node, |text| text.replace(PLAIN, "") + section);
        nodes[node as usize - 1] = start(root, node);
    }
    until("node 2 has taken them over", || watcher_knows(root, 2, "nothing"));
    ["data/small", "current"].iter().for_each(|path| fs::remove_file(theirs.join(path)).expect("removed"));
    write(&theirs, "nothing", b"changed");
    let expected = tree(&theirs);
    [1, 3, 2].iter().for_each(|node| until_like(&expected, &segments(root, *node)));
}
