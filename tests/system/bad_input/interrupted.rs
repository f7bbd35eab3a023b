//! Tests Ctrl-C and SIGTERM before the work is complete: the exit code is 130, a line reports the interruption, and the
//! data that has arrived is kept.

use std::fs::{self, File};
use std::io::Read;
use std::net::{SocketAddr, TcpListener};

use crate::bad_input::tools::Logged;
use crate::disk::Disk;
use crate::processes::{Place, finish, up_command};
use crate::pull::rig::Rig;
use support::binary::{content, json, pull, same, secret, succeeded, write};
use support::wait::{PATIENCE, until};

/// Sends the signal. The process has to end with code 130 and these words in its log.
#[track_caller]
fn interrupted(logged: &mut Logged, signal: i32, words: &str) {
    assert_eq!(logged.running.end(signal).code(), Some(130), "{}", logged.log());

    assert!(logged.log().contains(words) && !logged.log().contains("panicked"), "{}", logged.log());
}

#[test]
fn a_pull_that_waits_for_its_source_ends_with_130_at_ctrl_c_and_at_sigterm() {
    let dir = tempfile::tempdir().expect("a directory");
    let secret = secret(dir.path(), "secret");
    // This listener accepts the connection and never answers.
    let silent = TcpListener::bind(SocketAddr::from(([127, 0, 0, 1], 0))).expect("loopback");
    let address = silent.local_addr().expect("bound");
    for signal in [libc::SIGINT, libc::SIGTERM] {
        let command = pull(address, &dir.path().join("dest"), &secret, &[]);
        let mut waiting = Logged::start(command, &dir.path().join("log"));
        let (mut stream, _) = silent.accept().expect("it dials");
        stream.set_read_timeout(Some(PATIENCE)).expect("it can be set");
        stream.read_exact(&mut [0]).expect("it speaks first");
        interrupted(&mut waiting, signal, "interrupted; what came is kept");
    }
}

#[test]
fn a_pull_that_is_interrupted_in_the_middle_keeps_what_came_and_the_next_one_goes_on() {
    let rig = Rig::new();
    let Some(disk) = Disk::in_memory(&rig.dest, 64 << 10, 1000) else { return };
    for index in 0..8 {
        write(&rig.source, &format!("{index}"), &content(index, 2 << 20));
    }
    let (_serve, address) = rig.serve();
    disk.fill_but(9);
    let command = rig.command(address, &["--wait-for-space"]);
    let mut waiting = Logged::start(command, &rig.dir.path().join("log"));
    waiting.says("the disk is full; waiting for room");
    interrupted(&mut waiting, libc::SIGINT, "interrupted; what came is kept");
    disk.make_room();
    let rest = finish(&mut rig.command(address, &[]));
    succeeded(&rest);
    assert!(json(&rest)["bytes_reused"].as_u64() > Some(0), "{}", json(&rest));
    same(&rig.source, &rig.dest);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_cluster_that_is_interrupted_before_every_node_has_everything_says_so_and_the_next_start_goes_on() {
    let Place { source, root, .. } = &Place::new();
    // These are many files of zeros, so that copying them takes some time on every disk.
    fs::create_dir_all(source).expect("made");
    for index in 0..400 {
        File::create(source.join(index.to_string())).and_then(|file| file.set_len(4 << 20)).expect("sparse");
    }
    let mut command = up_command(root, &["--shards", "1", "--import"]);
    command.arg(source);
    let mut up = Logged::start(command, &root.with_extension("log"));
    until("it copies", || root.join("node-1/import").exists());
    interrupted(&mut up, libc::SIGINT, "interrupted");
    assert!(crate::processes::pids_of(root).is_empty(), "its nodes have ended with it");
    for index in 4..400 {
        fs::remove_file(source.join(index.to_string())).expect("ours");
    }
    // A kill leaves staging files. They stayed for good, unless the next import used their names.
    write(root, "node-1/import/worker-3/99", b"half");
    succeeded(&crate::processes::up(root, &["--shards", "1", "--import", source.to_str().expect("utf-8")]));
    assert!(!root.join("node-1/import/worker-3/99").exists());
}
