//! Tests the groups, modes and ACLs of pulled files. cp(1) is the reference.

use std::fs;
use std::path::Path;

use rustix::fs::{XattrFlags, getxattr, setxattr};
use support::binary::{Running, content, succeeded, write};
use support::wait::until;

use super::rig::{Rig, sh};
use super::staged;

const ACCESS: &str = "system.posix_acl_access";
const DEFAULT: &str = "system.posix_acl_default";
/// Beginning of a command that cannot set a group of which it is no member.
const NO_MEMBER: &str = "umask 022; exec setpriv --clear-groups --bounding-set=-chown,-fsetid";

/// Sets an ACL with the rights of the owner, of the user 4321, of the group, of the mask and of the others.
fn set_acl(path: &Path, name: &str, rights: [u32; 5]) {
    let entries = [0x01, 0x02, 0x04, 0x10, 0x20].into_iter().zip(rights);
    let words = [2].into_iter().chain(entries.flat_map(|(tag, rights)| [tag | (rights << 16), 4321]));
    let value = Vec::from_iter(words.flat_map(u32::to_le_bytes));
    setxattr(path, name, &value, XattrFlags::empty()).expect("the file system has ACLs");
}

/// Returns the path, mode, owner, group and the rights in the ACLs of everything in a tree.
fn rules(dir: &Path) -> Vec<String> {
    let found = sh(dir, "find . -name .ringway -prune -o -printf '%p %m %U %G\\n' | sort");
    let with_acls = |line: &str| {
        let path = dir.join(line.split(' ').next().expect("a path"));
        let acls = [ACCESS, DEFAULT].map(|name| {
            let mut value = [0; 64];
            getxattr(&path, name, &mut value)
                .ok()
                .map(|bytes| Vec::from_iter(value[..bytes].iter().copied().skip(6).step_by(8)))
        });
        format!("{line} {acls:?}")
    };
    found.lines().map(with_acls).collect()
}

fn is_root(rig: &Rig) -> bool {
    let is_root = sh(rig.dir.path(), "id -u") == "0";
    if !is_root {
        support::skip("root, to give files to other groups");
    }
    is_root
}

/// A file of mode 0644 relied on its private directory, and arrived in one that `mkdir` had left open.
#[test]
fn a_private_directory_closes_an_empty_destination_and_an_open_one_does_not() {
    for (served, expected) in [("700", "700"), ("755", "755")] {
        let rig = Rig::new();
        write(&rig.source, "file", b"content");
        fs::create_dir(&rig.dest).expect("made");
        sh(rig.dir.path(), &format!("chmod {served} source"));
        sh(&rig.dest, "chmod 755 .");
        let (_server, address) = rig.serve();
        succeeded(&rig.pull_after("exec", address, &[]));
        assert_eq!(sh(&rig.dest, "stat -c %a ."), expected);
    }
}

/// Regression test: files got the group and the ACL of the staging folder, and new folders lost the setgid bit.
#[test]
fn new_files_and_folders_inherit_as_those_of_cp_do_also_for_no_member_of_the_group() {
    let rig = Rig::new();
    if !is_root(&rig) {
        return;
    }
    for folder in [".", "new/deep", "team", "team/new", "plain", "acl", "acl/new"] {
        write(&rig.source, &format!("{folder}/small"), folder.as_bytes());
        write(&rig.source, &format!("{folder}/large"), &content(folder.len() as u64, 70_001));
    }
    sh(&rig.source, "chmod 666 small */small; chmod 444 large acl/new/*; chmod 777 new team/new");
    let reference = rig.dir.path().join("reference");
    for dest in [&rig.dest, &reference] {
        fs::create_dir(dest).expect("made");
        sh(dest, "mkdir team plain acl; chgrp 4001 .; chgrp 4002 team; chmod g+s . team");
        set_acl(dest, DEFAULT, [7, 5, 5, 5, 0]);
        set_acl(&dest.join("acl"), DEFAULT, [7, 7, 0, 7, 4]);
    }
    let (_server, address) = rig.serve();
    succeeded(&rig.pull_after(NO_MEMBER, address, &[]));
    sh(rig.dir.path(), &format!("{NO_MEMBER} cp -r source/. reference"));
    assert_eq!(rules(&rig.dest), rules(&reference));
    assert_eq!(sh(&rig.dest, "stat -c %g new/deep/small team/new/large plain/small"), "4001\n4002\n0");
}

/// Regression test: a key with mode 0600 arrived with 0644.
#[test]
fn a_private_file_folder_or_source_stays_private() {
    let rig = Rig::new();
    sh(&rig.source, "mkdir -m 700 keys closed; echo 1 | tee key keys/a closed/a tool; chmod 600 key");
    sh(&rig.source, "chmod 644 keys/a; chmod 4777 tool; chmod 750 .; chmod 550 closed");
    let (_server, address) = rig.serve();
    succeeded(&rig.pull_after("umask 022; exec", address, &[]));
    let modes = sh(&rig.dest, "echo $(stat -c %a . key keys keys/a tool closed .ringway/staging)");
    assert_eq!(modes, "750 600 700 644 755 750 700");
    sh(&rig.source, "chmod 700 closed");
}

/// Regression test: an update dropped the ACL, so that its mask became the rights of the group. A group that could not
/// be kept left its rights to the group of the puller.
#[test]
fn an_update_opens_a_file_to_no_further_user() {
    let rig = Rig::new();
    if !is_root(&rig) {
        return;
    }
    sh(&rig.source, "echo 1 | tee acl bare group");
    let (_server, address) = rig.serve();
    succeeded(&rig.pull_after(NO_MEMBER, address, &[]));
    sh(&rig.dest, "chmod 640 bare group; chgrp 4001 group");
    set_acl(&rig.dest.join("acl"), ACCESS, [6, 6, 0, 6, 0]);
    set_acl(&rig.dest, DEFAULT, [7, 7, 7, 7, 7]);
    let mut before = rules(&rig.dest);
    sh(&rig.source, "echo 2 | tee acl bare group");
    succeeded(&rig.pull_after("exec", address, &[]));
    assert_eq!(rules(&rig.dest), before);
    sh(&rig.source, "echo 3 | tee acl bare group");
    succeeded(&rig.pull_after(NO_MEMBER, address, &[]));
    before[3] = "./group 600 0 0 [None, None]".to_owned();
    assert_eq!((rules(&rig.dest), sh(&rig.dest, "cat *")), (before, "3\n3\n3".to_owned()));
}

#[test]
fn content_that_was_staged_for_another_folder_loses_the_acl_of_that_folder() {
    let rig = Rig::new();
    write(&rig.source, "shared/file", &content(1, 3 << 20));
    sh(rig.dir.path(), "mkdir -p dest/shared; chmod 640 source/shared/file");
    set_acl(&rig.dest.join("shared"), DEFAULT, [7; 5]);
    let (_server, address) = rig.serve();
    let mut running = Running::start(rig.command(address, &["-q", "--limit", "100K"]));
    until("the pull has begun", || staged(&rig.dest) > 0);
    running.kill();
    sh(&rig.source, "mv shared/file .");
    succeeded(&rig.pull_after("umask 022; exec", address, &[]));
    let file = &rules(&rig.dest)[1];
    assert!(file.starts_with("./file 640") && file.ends_with("[None, None]"), "{file}");
}

/// Regression test: stat(2) shows the mask of an ACL as the rights of the group, and the copy had no ACL.
#[test]
fn the_mask_of_an_acl_at_the_source_gives_the_group_no_rights() {
    let rig = Rig::new();
    sh(&rig.source, "mkdir folder; echo 1 >file");
    set_acl(&rig.source.join("file"), ACCESS, [6, 6, 0, 6, 0]);
    set_acl(&rig.source.join("folder"), ACCESS, [7, 7, 5, 7, 0]);
    let modes = |address| {
        succeeded(&rig.pull_after("exec", address, &["--archive"]));
        sh(&rig.dest, "stat -c %a file folder")
    };
    let (mut server, address) = rig.serve();
    assert_eq!(modes(address), "600\n750");
    set_acl(&rig.source.join("file"), ACCESS, [6, 6, 4, 6, 0]);
    assert_eq!(modes(address), "640\n750");
    server.kill();
    let (_server, address) = rig.serve();
    assert_eq!(modes(address), "640\n750", "the digests come from the cache");
}
