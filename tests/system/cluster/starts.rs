//! Tests starts that must not lose data: old nodes after a recovery, and a node whose disk is not mounted.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use crate::cluster::fleet::Fleet;
use crate::disk::Disk;
use crate::processes::{add_config, edit_config, finish, node_command};
use support::binary::{flip_bit, json, refused, ringway, run, succeeded, succeeds, utf8, write};

#[track_caller]
fn register(fleet: &Fleet, node: u64, path: &str) {
    write(&fleet.segments(node), path, path.as_bytes());
    fleet.wait("the node takes a write", |fleet| fleet.register(node, path, Duration::from_secs(1)).is_ok());
}

/// Two old nodes elected a leader, and acknowledged writes until they asked for the generation three seconds later.
#[test]
fn old_nodes_that_start_together_after_a_recovery_acknowledge_no_write_of_their_own() {
    let mut fleet = Fleet::founded(3);
    fleet.at_rest();
    (1..=3).for_each(|node| fleet.kill(node));
    succeeded(&run(&["recover", "--yes", "--config", utf8(&fleet.config(1))]));
    fleet.start(1);
    fleet.wait("node 1 is ready", |fleet| fleet.is_ready(1));
    // Node 3 knows the recovered node from its log alone, as it would know one that has joined later.
    edit_config(&fleet.root, 3, &format!("1 = \"{}\"\n", fleet.listen[0]), "");
    [2, 3].into_iter().for_each(|node| fleet.start(node));
    register(&fleet, 2, "late");
    succeeded(&fleet.run(1, &["sync"]));
    assert_eq!(fleet.run(1, &["fetch", "late"]).stdout, b"late");
    fleet.all_ready();
    assert!([2, 3].iter().all(|node| !fleet.log(*node).contains("stops serving")), "both have asked first");
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_starts_while_a_member_is_frozen_or_down() {
    let mut fleet = Fleet::founded(3);
    fleet.signal(3, libc::SIGSTOP);
    fleet.kill(2);
    fleet.start(2);
    register(&fleet, 2, "frozen");
    [2, 3].into_iter().for_each(|node| fleet.kill(node));
    fleet.start(2);
    register(&fleet, 2, "down");
}

/// Returns a single node whose root is below a mount point, with that point and an empty folder for a disk.
fn on_a_disk() -> (Fleet, PathBuf, PathBuf) {
    let fleet = Fleet::temporary(1);
    let [point, store] = ["the disk", "store"].map(|name| fleet.root.join(name));
    [&point, &store].into_iter().for_each(|folder| fs::create_dir(folder).expect("made"));
    edit_config(&fleet.root, 1, "root = \".\"", "root = \"../the disk/root\"");
    (fleet, point, store)
}

fn founding_node(fleet: &Fleet) -> Command {
    let mut command = node_command(&fleet.config(1));
    command.args(["--bootstrap-node", "1"]);
    command
}

fn run_once(fleet: &mut Fleet, command: &mut Command) {
    write(&fleet.root, "node-1/node.toml.permit", b"each new disk gets a new cluster");
    fleet.start_by(1, command.stdout(Stdio::null()));
    fleet.all_ready();
    fleet.stop(1);
}

fn is_empty(folder: &Path) -> bool {
    fs::read_dir(folder).expect("it exists").next().is_none()
}

/// The node created a root in the bare mount point, and founded an empty cluster there.
#[test]
fn a_node_whose_disk_is_not_mounted_creates_no_root_and_takes_any_disk_there() {
    let (mut fleet, point, store) = on_a_disk();
    // This disk has the device of the bare mount point.
    let Some(disk) = Disk::bind(&point, &store) else { return };
    run_once(&mut fleet, &mut ringway());
    drop(disk);
    let note = fleet.root.join("node-1/node.toml.disk");
    let unmounted = finish(&mut founding_node(&fleet));
    refused(&unmounted, 3, "the disk, and none is mounted there; mount it");
    refused(&unmounted, 3, "mount a new one there, or remove /");
    refused(&run(&["config", "check", "--config", utf8(&fleet.config(1))]), 3, "node-1/node.toml.disk");
    // The sandbox of a service does this.
    let sandbox = Disk::bind(&point, &point);
    refused(&finish(&mut founding_node(&fleet)), 3, "none is mounted there");
    drop(sandbox);
    assert!(is_empty(&point));

    let replacement = Disk::in_memory(&point, 1 << 17, 10_000);
    run_once(&mut fleet, &mut ringway());
    drop(replacement);
    fs::remove_file(&note).expect("it exists");
    run_once(&mut fleet, &mut ringway());
    fs::remove_dir_all(point.join("root")).expect("removed");
    run_once(&mut fleet, &mut ringway());
}

/// The packaged service cannot write beside its configuration.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_state_directory_and_a_directory_of_segments_each_tell_of_the_disk() {
    let (mut fleet, point, store) = on_a_disk();
    let state = fleet.root.join("state");
    fs::create_dir(&state).expect("made");
    add_config(&fleet.root, 1, "[segments]\n0 = \"../engine/data\"\n");
    let Some(disk) = Disk::bind(&point, &store) else { return };
    run_once(&mut fleet, ringway().env("STATE_DIRECTORY", &state));
    drop(disk);
    fs::remove_file(fleet.root.join("node-1/node.toml.disk")).expect("it exists");
    refused(&finish(&mut founding_node(&fleet)), 3, "engine/.ringway/root.disk");
    fs::remove_file(fleet.root.join("engine/.ringway/root.disk")).expect("it exists");
    refused(&finish(founding_node(&fleet).env("STATE_DIRECTORY", &state)), 3, "state/root.disk");
    assert!(is_empty(&point));
}

/// A start made the directory again on the bare mount point, and filled the wrong disk.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_directory_of_segments_is_not_made_without_its_disk() {
    let (mut fleet, _, store) = on_a_disk();
    let point = fleet.root.join("engine");
    fs::create_dir(&point).expect("made");
    add_config(&fleet.root, 1, "[segments]\n0 = \"../engine/data\"\n");
    let Some(disk) = Disk::bind(&point, &store) else { return };
    run_once(&mut fleet, &mut ringway());
    drop(disk);
    refused(&finish(&mut founding_node(&fleet)), 3, "root/segments-0000.disk");
    assert!(is_empty(&point));
}

/// `verify` looked for the configuration only in the root. It called a sound node damaged, and missed real damage.
#[test]
fn verify_reads_a_directory_of_segments_that_a_configuration_elsewhere_names() {
    let mut fleet = Fleet::temporary(1);
    let data = fleet.root.join("disk/data");
    fs::create_dir_all(&data).expect("made");
    add_config(&fleet.root, 1, &format!("[segments]\n0 = {data:?}\n"));
    fleet.found();
    write(&data, "a", b"content");
    fleet.register_to(1, "a", "all", Duration::from_secs(60)).expect("registered");
    fleet.stop(1);
    let node = fleet.root.join("node-1");
    edit_config(&fleet.root, 1, "root = \".\"", "root = \"../node-1\"");
    let config = fleet.root.join("etc/node.toml");
    fs::create_dir(fleet.root.join("etc")).expect("made");
    fs::rename(node.join("node.toml"), &config).expect("moved");

    refused(&run(&["verify", "--root", utf8(&node)]), 1, "pass --config");
    let verify = || run(&["verify", "--config", utf8(&config), "-o", "json"]);
    let sound = verify();
    succeeded(&sound);
    assert_eq!(json(&sound)["segments"], 1);
    flip_bit(&data.join("a"), 3);
    assert_eq!(json(&verify())["damaged"][0]["path"], "a");
}

#[test]
fn no_root_is_created_below_a_mount_point_of_fstab_that_is_not_mounted() {
    let (fleet, point, _) = on_a_disk();
    let escaped = utf8(&point).replace(' ', "\\040");
    write(&fleet.root, "fstab", format!("# disks\nLABEL=data {escaped}/ xfs nofail 0 2\n").as_bytes());
    let with_fstab = || {
        let mut command = Command::new("unshare");
        command.args(["--mount", "sh", "-c", "mount --bind \"$0\" /etc/fstab && exec \"$@\""]);
        command.arg(fleet.root.join("fstab"));
        command
    };
    if !succeeds(with_fstab().arg("true")) {
        return support::skip("mount --bind");
    }
    let ended = |args: &[&str]| finish(with_fstab().arg(ringway().get_program()).args(args));
    refused(&ended(&["node", "--bootstrap", "--config", utf8(&fleet.config(1))]), 3, "line in /etc/fstab");
    let [seed, listen] = [fleet.admin[0], fleet.listen[0]].map(|address| address.to_string());
    let join = ["join", "--seed", &seed, "--listen", &listen, "--token-file", utf8(&fleet.secret), "--root"];
    refused(&ended(&[&join[..], &[utf8(&point.join("joined"))]].concat()), 3, "line in /etc/fstab");
    assert!(is_empty(&point));
}
