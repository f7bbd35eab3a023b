//! Tests that the modes, times, links and empty folders of a watched directory reach its replicas and its backups.

use std::collections::BTreeMap;
use std::fs::{self, File, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown, symlink};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, UNIX_EPOCH};

use ringway::internal::{Attributes, Outline, Shape};

use crate::processes::{Place, ROOMY_TRASH, ask, config, finish, is_ready, reconfigure, segments, start, up};
use support::binary::{Running, chmod, content, errors, ringway, succeeded, utf8, write};
use support::seeds::Seeds;
use support::wait::{until, until_or_tell};
use support::without::without_capability;

use super::mass_deletion::{problems_of, steer};

const PLAIN: &str = "[register.0]\nquiet_seconds = 1\n";
const NOBODY: u32 = 65534;

/// Creates a cluster without files, and adds a text to the configuration of each node.
pub(super) fn configure(root: &Path, sections: &[&str]) {
    let (nodes, empty) = (sections.len().to_string(), tempfile::tempdir().expect("a directory"));
    succeeded(&up(root, &["--nodes", &nodes, "--shards", "1", "--import", utf8(empty.path())]));
    for (node, section) in (1..).zip(sections) {
        reconfigure(root, node, |text| {
            format!("{ROOMY_TRASH}{}\n{section}", text.replace("[segments]\n", ""))
        });
    }
}

pub(super) fn cluster(root: &Path, sections: &[&str]) -> Vec<Running> {
    configure(root, sections);
    (1..=sections.len() as u64).map(|node| start(root, node)).collect()
}

/// Moves a file with a mode and an old time into a directory.
pub(super) fn put(directory: &Path, path: &str, bytes: &[u8], mode: u32) {
    let (new, to) = (directory.with_file_name("new"), directory.join(path));
    fs::write(&new, bytes)
        .and_then(|()| fs::set_permissions(&new, Permissions::from_mode(mode)))
        .expect("written");
    let time = UNIX_EPOCH + Duration::new(1_000_000_000, mode);
    File::open(&new).and_then(|file| file.set_modified(time)).expect("dated");
    fs::create_dir_all(to.parent().expect("it has one")).and_then(|()| fs::rename(new, to)).expect("moved");
}

/// Describes each entry of a directory but the hidden folder. An entry that vanishes meanwhile is left out.
pub(super) fn tree(top: &Path) -> BTreeMap<PathBuf, String> {
    let (mut all, mut folders) = (BTreeMap::new(), vec![top.to_owned()]);
    while let Some(folder) = folders.pop() {
        let paths = fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
        for path in paths.filter(|path| !path.ends_with(".ringway-cuts")) {
            let Ok(facts) = fs::symlink_metadata(&path) else { continue };
            let told = if facts.is_file() {
                let sum = fs::read(&path).ok().map(|bytes| crc32fast::hash(&bytes));
                format!("{:o} {}.{} {sum:?}", facts.mode(), facts.mtime(), facts.mtime_nsec())
            } else {
                format!("{:?}", fs::read_link(&path).ok())
            };
            all.insert(path.strip_prefix(top).expect("it is below").to_owned(), told);
            folders.extend(facts.is_dir().then_some(path));
        }
    }
    all
}

#[track_caller]
pub(super) fn until_like(expected: &BTreeMap<PathBuf, String>, directory: &Path) {
    let seen = || format!("{:#?}, not {expected:#?}", tree(directory));
    until_or_tell("the directory has the tree", || tree(directory) == *expected, seen);
}

pub(super) fn fill(directory: &Path) {
    put(directory, "data/small", b"in the log", 0o640);
    put(directory, "data/large", &content(1, 1_200_000), 0o444);
    put(directory, "nothing", b"", 0o604);
    fs::create_dir_all(directory.join("refs/heads")).expect("made");
    symlink("data/small", directory.join("current")).expect("made");
    symlink("../nowhere", directory.join("data/dangling")).expect("made");
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_modes_times_links_and_empty_folders_reach_replicas_and_backups_and_go_again() {
    let Place { root, dir, .. } = &Place::new();
    let (_nodes, ours) = (cluster(root, &[PLAIN, "", PLAIN]), segments(root, 1));
    let until_same = || [2, 3].map(|node| until_like(&tree(&ours), &segments(root, node)));
    fill(&ours);
    until_same();
    let (backups, restored) = (dir.path().join("backups"), dir.path().join("restored"));
    steer(root, &["backup", "create", utf8(&backups)]);
    for _ in 0..2 {
        ask(&["backup", "restore", utf8(&backups), "--to", utf8(&restored)]);
    }
    assert_eq!(tree(&restored.join("shard-0000")), tree(&ours));
    assert!(!restored.join("shard-0000/.ringway-cuts").exists());

    put(&ours, "same-content", &content(1, 1_200_000), 0o755);
    chmod(ours.join("data/large"), 0o600);
    fs::remove_file(ours.join("current"))
        .and_then(|()| symlink("data", ours.join("current")))
        .expect("changed");
    fs::remove_file(ours.join("nothing"))
        .and_then(|()| symlink("data", ours.join("nothing")))
        .expect("changed");
    fs::remove_dir_all(ours.join("refs")).expect("removed");
    fs::remove_file(ours.join("data/dangling")).expect("removed");
    let expected = tree(&ours);
    until_same();
    assert_eq!(tree(&ours), expected, "the second watcher brings nothing back");
    let found = dir.path().join("found");
    steer(root, &["trash", "restore", "--since", "1h", "--to", utf8(&found)]);
    let mut deleted = tree(&restored.join("shard-0000"));
    deleted.retain(|path, _| {
        ["nothing", "data", "data/dangling", "refs", "refs/heads"].map(Path::new).contains(&&**path)
    });
    assert_eq!(tree(&found.join("shard-0000")), deleted);
    assert!(!steer(root, &["trash", "list"]).to_string().contains("outline"));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "long tier"]
fn long_links_outlast_a_mass_deletion_an_obstacle_and_the_loss_of_the_cluster() {
    let Place { root, dir, .. } = &Place::new();
    let (mut nodes, ours, theirs) = (cluster(root, &[PLAIN, ""]), segments(root, 1), segments(root, 2));
    write(&theirs, "current", b"in the way");
    fill(&ours);
    let expected = tree(&ours);
    until("the obstacle is named", || {
        problems_of(root, 2, "file_blocked").iter().any(|one| one["path"] == "current")
    });
    fs::remove_file(theirs.join("current")).expect("it has stayed");
    until_like(&expected, &theirs);
    steer(root, &["register", "data/small"]);

    fs::remove_dir_all(&ours).and_then(|()| fs::create_dir(&ours)).expect("emptied");
    until("the deletions are held", || steer(root, &["deletions", "list"])["files"] == 3);
    std::thread::sleep(Duration::from_secs(5));
    assert_eq!(tree(&theirs), expected);
    steer(root, &["deletions", "discard"]);
    assert_eq!(tree(&ours), expected);

    let (backups, second) = (dir.path().join("backups"), dir.path().join("second"));
    steer(root, &["backup", "create", utf8(&backups)]);
    let _second = cluster(&second, &["", PLAIN]);
    until("the new cluster is ready", || is_ready(&second, 2));
    ask(&["backup", "restore", utf8(&backups), "--config", utf8(&config(&second, 2))]);
    (1..=2).for_each(|node| until_like(&expected, &segments(&second, node)));

    // These changes are found without a notification, and the replica needs a repair.
    nodes.clear();
    chmod(ours.join("nothing"), 0o700);
    ["current", "data/dangling"].iter().for_each(|link| fs::remove_file(ours.join(link)).expect("removed"));
    fs::remove_dir_all(ours.join("refs")).expect("removed");
    fs::remove_file(theirs.join("data/large")).expect("removed");
    write(&theirs, "data/small", b"in the log");
    let (expected, _nodes) = (tree(&ours), [start(root, 1), start(root, 2)]);
    until_like(&expected, &theirs);
    until("no hidden folder is left", || {
        [&ours, &theirs].iter().all(|top| !top.join(".ringway-cuts").exists())
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_configured_owner_reads_its_replica_and_a_node_that_cannot_give_files_away_does_not_start() {
    let Place { root, dir, .. } = &Place::new();
    if chown(tempfile::NamedTempFile::new().expect("a file").path(), Some(NOBODY), None).is_err() {
        return support::skip("root, to give files to another user");
    }
    let theirs = dir.path().join("replica/files");
    configure(
        root,
        &[PLAIN, &format!("[segments]\n0 = '{}'\n[owner]\n0 = 'nobody:{NOBODY}'\n", utf8(&theirs))],
    );
    let refusal = |capability: Option<_>| {
        let mut command = ringway();
        capability.into_iter().for_each(|capability| without_capability(&mut command, capability));
        errors(&finish(command.args(["node", "--config", utf8(&config(root, 2))])))
    };
    chmod(dir.path(), 0o700);
    assert!(refusal(None).contains("the configured owner cannot enter"));
    chmod(dir.path(), 0o711);
    // CAP_CHOWN, CAP_DAC_OVERRIDE and CAP_FOWNER.
    assert!([0, 1, 3].into_iter().all(|capability| refusal(Some(capability)).contains("cannot give files")));
    put(&segments(root, 1), "a/b/private", b"for the engine", 0o600);
    let _nodes = [start(root, 1), start(root, 2)];
    let read = |user| Command::new("cat").arg(theirs.join("a/b/private")).uid(user).gid(user).output();
    until("the owner reads the file", || read(NOBODY).expect("it runs").stdout == b"for the engine");
    assert!(!read(NOBODY - 1).expect("it runs").status.success());
}

#[test]
fn an_outline_and_attributes_are_read_as_written_unless_they_are_damaged_or_lead_outside() {
    let seeds = Seeds::all_of(0..200);
    for seed in seeds.selected() {
        let (_replay, random) = (seeds.guard(seed), content(seed, 48));
        let name = |byte: u8| ["a", "d755", "l", "größe", "x y"][usize::from(byte) % 5];
        let entry = |of: &[u8]| match of[0] % 2 {
            0 => (format!("{}/{}", name(of[1]), name(of[2])), Shape::Link(format!("../{}\n", name(of[3])))),
            _ => (name(of[1]).to_owned(), Shape::Folder(u32::from(of[2]) * 2)),
        };
        let mut outline = Outline(random.chunks(4).take(usize::from(random[0]) % 12).map(entry).collect());
        let (mut bytes, root) = outline.encode();
        assert_eq!(Outline::decode(&bytes, root).as_ref(), Some(&outline));
        let at = usize::from(random[1]) % bytes.len();
        bytes[at] ^= 1;
        assert_eq!(Outline::decode(&bytes, root), None);
        let bad =
            [("z", "/etc"), ("z", ".."), ("z", "a/.."), ("../z", "a"), (".ringway-cuts/z", "a"), ("z", "")];
        let (path, target) = bad[usize::from(random[2]) % bad.len()];
        outline.0.insert(path.to_owned(), Shape::Link(target.to_owned()));
        let (bytes, root) = outline.encode();
        assert_eq!(Outline::decode(&bytes, root), None);

        let modified = i128::from_le_bytes(random.as_chunks().0[0]) >> (40 + random[3] % 80);
        let attributes = Attributes { mode: u32::from(random[4]) * 3, modified };
        assert_eq!(
            Attributes::parse(&attributes.to_string()),
            Some(attributes).filter(|one| one.mode <= 0o777)
        );
    }
}
