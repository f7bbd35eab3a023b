//! Tests the binary on hosts that lack a feature of the kernel or of the file system. Each feature is taken away from
//! the real binary. Ringway works without it and reports that, or says what to allow. `tests/kernel/refusals.rs` tests
//! the library on such hosts.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};
use std::sync::{Mutex, MutexGuard, PoisonError};

use serde_json::Value;

use crate::bad_input::tools::Logged;
use crate::disk::Disk;
use crate::processes::{Place, finish, run_at, same_on_every_node, status_of, up_command};
use crate::pull::rig::Rig;
use support::binary::{content, errors, json, pull, ringway, same, secret, serve, succeeded, write};
use support::without::{Forbidden, REGISTER_BUFFERS, with_memlock};

const MIB: usize = 1 << 20;
/// Number of buffers of a core in a cluster that `up` has created.
const BUFFERS: u64 = 16;
/// Limit on locked memory that is enough for the queues of some rings, but not for a core's buffers.
const LITTLE: u64 = 4 << 20;
/// Limit on locked memory that is not enough for the queues of one ring.
const TOO_LITTLE: u64 = 64 << 10;

/// Takes the turn of a test that limits locked memory. The kernel counts that memory for each user, so the processes
/// of one such test would use up the limit of another.
fn locking_turn() -> MutexGuard<'static, ()> {
    static TURN: Mutex<()> = Mutex::new(());
    TURN.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns how often a log has these words.
fn count(log: &str, words: &str) -> usize {
    log.matches(words).count()
}

fn doctor(dir: &Path) -> Command {
    let mut command = ringway();
    command.arg("doctor").arg(dir).args(["-o", "json"]);
    command
}

/// Returns one check of a doctor's report.
fn check_of(output: &Output, name: &str) -> Value {
    let report = json(output);
    let checks = report["checks"].as_array().expect("a list");
    checks.iter().find(|check| check["name"] == name).unwrap_or_else(|| panic!("no {name}: {report}")).clone()
}

/// Serves a source with one file of several chunks. Returns the server and the command that pulls from it.
fn served(dir: &Path) -> (support::binary::Running, Command) {
    let source = dir.join("source");
    write(&source, "file", &content(1, 3 * MIB + 17));
    let secret = secret(dir, "secret");
    let (running, address) = serve(&source, &secret, &dir.join("cache"));
    (running, pull(address, &dir.join("dest"), &secret, &[]))
}

#[track_caller]
fn works(command: &mut Command, dir: &Path) -> String {
    let done = finish(command);
    succeeded(&done);
    same(&dir.join("source"), &dir.join("dest"));
    errors(&done)
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_without_io_uring_a_pull_works_and_says_once_what_to_allow() {
    for (forbidden, name) in [
        (Forbidden::always(libc::SYS_io_uring_setup, libc::EPERM), "io_uring_setup: "),
        (Forbidden::always(libc::SYS_io_uring_setup, libc::ENOSYS), "io_uring_setup: "),
        (Forbidden::always(libc::SYS_io_uring_enter, libc::EPERM), "io_uring_enter: "),
        (Forbidden::always(libc::SYS_io_uring_register, libc::EPERM), "io_uring_register: "),
    ] {
        let dir = tempfile::tempdir().expect("a directory");
        let (_running, mut pulling) = served(dir.path());
        forbidden.of(&mut pulling);
        let log = works(&mut pulling, dir.path());
        assert_eq!(count(&log, "io_uring is not in use"), 1, "{log}");
        for words in [name, "seccomp profile", "--security-opt", "SystemCallFilter=@aio"] {
            assert!(log.contains(words), "{words}: {log}");
        }
        let mut looking = doctor(dir.path());
        forbidden.of(&mut looking);
        let check = check_of(&finish(&mut looking), "io_uring");
        assert_eq!(check["standing"], "slower", "{check}");
        assert!(check["change"].as_str().is_some_and(|change| change.contains(name)), "{check}");
    }
}

/// The root moves from a host without io_uring to one with it.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_without_io_uring_a_cluster_works_and_its_log_and_status_say_so() {
    let place = Place::new();
    let root = &place.root;
    let setup = Forbidden::always(libc::SYS_io_uring_setup, libc::EPERM);
    let mut cluster = two_nodes(&place, |command| setup.of(command));
    for number in [1, 2] {
        assert_eq!(status_of(root, number)["cores"][0]["backend"], "threads");
        assert!(told(root, number).contains("io_uring is not in use: "), "{}", told(root, number));
    }
    cluster.stop();
    let log = cluster.log();
    assert_eq!(count(&log, "io_uring is not in use"), 2, "once for each node: {log}");
    let mut unhindered = two_nodes(&place, |_| ());
    assert_eq!(status_of(root, 1)["cores"][0]["backend"], "io_uring");
    unhindered.stop();
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_with_little_memory_to_lock_a_pull_works_and_says_once_what_to_raise() {
    let _turn = locking_turn();
    let dir = tempfile::tempdir().expect("a directory");
    let (_running, mut pulling) = served(dir.path());
    with_memlock(&mut pulling, LITTLE);
    let log = works(&mut pulling, dir.path());
    assert_eq!(count(&log, "registered buffers are not in use"), 1, "{log}");
    for words in
        ["33554432 bytes wanted", "4194304 may be locked", "RLIMIT_MEMLOCK", "ulimit -l", "CAP_IPC_LOCK"]
    {
        assert!(log.contains(words), "{words}: {log}");
    }
    let mut looking = doctor(dir.path());
    with_memlock(&mut looking, LITTLE);
    let check = check_of(&finish(&mut looking), "registered buffers");
    assert_eq!(check["standing"], "slower", "{check}");
    assert!(check["change"].as_str().is_some_and(|change| change.contains("RLIMIT_MEMLOCK")), "{check}");
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_with_too_little_memory_to_lock_for_a_ring_a_pull_works_and_says_how_much_there_is_and_what_to_raise()
{
    let _turn = locking_turn();
    let dir = tempfile::tempdir().expect("a directory");
    let (_running, mut pulling) = served(dir.path());
    with_memlock(&mut pulling, TOO_LITTLE);
    let log = works(&mut pulling, dir.path());
    if count(&log, "io_uring is not in use") == 0 {
        return support::skip("a kernel that counts the queues of a ring as locked memory");
    }
    for words in ["65536 bytes", "ulimit -l", "LimitMEMLOCK=", "CAP_IPC_LOCK"] {
        assert!(log.contains(words), "{words}: {log}");
    }
    let mut looking = doctor(dir.path());
    with_memlock(&mut looking, TOO_LITTLE);
    let check = check_of(&finish(&mut looking), "io_uring");
    assert_eq!(check["standing"], "slower", "{check}");
    assert!(check["change"].as_str().is_some_and(|change| change.contains("65536 bytes")), "{check}");
}

#[test]
fn a_pull_works_without_registered_buffers_and_reports_that_once() {
    for (errno, words) in [
        (libc::EPERM, "allow io_uring_register with all of its operations"),
        (libc::ENOMEM, "RLIMIT_MEMLOCK"),
        (libc::EINVAL, "Invalid argument"),
    ] {
        let dir = tempfile::tempdir().expect("a directory");
        let (_running, mut pulling) = served(dir.path());
        Forbidden { call: libc::SYS_io_uring_register, errno, with: &[REGISTER_BUFFERS] }.of(&mut pulling);
        let log = works(&mut pulling, dir.path());
        assert_eq!(count(&log, "registered buffers are not in use"), 1, "{log}");
        assert!(log.contains(words), "{words}: {log}");
    }
}

/// Starts two nodes with one shard, and waits until they have replicated some MiB.
fn two_nodes(place: &Place, take_away: impl Fn(&mut Command)) -> Logged {
    let Place { source, root, .. } = place;
    write(source, "file", &content(1, 5 * MIB + 17));
    let mut command = up_command(root, &["--nodes", "2", "--shards", "1", "--import"]);
    command.arg(source);
    take_away(&mut command);
    let mut cluster = Logged::start(command, &root.with_extension("log"));
    let report: Value = serde_json::from_str(&cluster.running.first_line()).expect("a report");
    assert_eq!(report["synced"], true, "{report}");
    same_on_every_node(root, 2, 1, source);
    cluster
}

/// Returns the text that `ringway status` prints for people.
fn told(root: &Path, number: u64) -> String {
    let output = run_at(root, number, &["status"]);
    String::from_utf8(output.stdout).expect("text")
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_with_little_memory_to_lock_works_and_its_log_and_status_say_what_it_goes_without() {
    let _turn = locking_turn();
    let place = Place::new();
    let root = &place.root;
    let mut cluster = two_nodes(&place, |command| with_memlock(command, LITTLE));
    for number in [1, 2] {
        let core = status_of(root, number)["cores"][0].clone();
        let (all, registered) = (&core["buffers"], &core["buffers_registered"]);
        assert_eq!(
            (all, registered, &core["buffer_bytes"]),
            (&BUFFERS.into(), &0.into(), &MIB.into()),
            "{core}"
        );
        let findings = core["findings"].as_array().expect("a list");
        let finding =
            findings.iter().find(|finding| finding["name"] == "registered buffers").expect("it is told");
        assert_eq!(finding["in_use"], false, "{finding}");
        assert!(told(root, number).contains("RLIMIT_MEMLOCK"), "{}", told(root, number));
    }
    cluster.stop();
    let log = cluster.log();
    assert_eq!(count(&log, "registered buffers are not in use"), 2, "once for each node: {log}");
    let mut unhindered = two_nodes(&place, |_| ());
    let core = status_of(root, 1)["cores"][0].clone();
    if core["buffers_registered"] == 0 {
        support::skip(format!("memory for {BUFFERS} registered buffers"));
    } else {
        assert_eq!(core["buffers_registered"], core["buffers"], "{core}");
        assert_eq!(count(&unhindered.log(), "not in use"), 0, "{}", unhindered.log());
    }
    unhindered.stop();
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_congestion_control_that_the_system_does_not_give_is_warned_of_and_status_reports_the_one_in_force()
{
    let default = fs::read_to_string("/proc/sys/net/ipv4/tcp_congestion_control").expect("Linux");
    for (errno, words) in
        [(libc::ENOENT, "modprobe tcp_cubic"), (libc::EPERM, "net.ipv4.tcp_allowed_congestion_control")]
    {
        let place = Place::new();
        let root = &place.root;
        let mut cluster = two_nodes(&place, |command| Forbidden::congestion(errno).of(command));
        let status = status_of(root, 1);
        let connections = status["connections"].as_array().expect("a list");
        assert!(!connections.is_empty());
        for connection in connections {
            assert_eq!(connection["congestion"], default.trim(), "{connection}");
        }
        cluster.stop();
        let log = cluster.log();
        assert_eq!(count(&log, "congestion control cubic is not in use"), 2, "once for each node: {log}");
        assert!(log.contains(words), "{words}: {log}");
        assert!(!log.contains("bbr is not"), "nobody asked for it: {log}");
    }
}

const REFUSED: &str = "the file system refuses O_DIRECT";

#[test]
fn where_the_file_system_has_no_direct_io_a_pull_works_and_says_so_once() {
    let dir = tempfile::tempdir().expect("a directory");
    let Some(_disk) = Disk::without_direct(&dir.path().join("dest")) else { return };
    let (_running, mut pulling) = served(dir.path());
    let log = works(&mut pulling, dir.path());
    assert_eq!(count(&log, REFUSED), 1, "{log}");
    let check = check_of(&finish(&mut doctor(&dir.path().join("dest"))), "direct I/O");
    assert_eq!(check["standing"], "slower", "{check}");
    assert!(check["change"].as_str().is_some_and(|change| change.contains("ext4")), "{check}");
}

/// Number of cachestat(2), equal on all architectures.
const CACHESTAT: libc::c_long = 451;

/// Data in the page cache is not read with O_DIRECT. Without cachestat(2) the source cannot tell which data that is.
#[test]
fn where_the_file_system_has_no_direct_io_a_source_serves_and_says_so_once() {
    let rig = Rig::new();
    let Some(_disk) = Disk::without_direct(&rig.source) else { return };
    for index in 0..3 {
        write(&rig.source, &format!("file-{index}"), &content(index, 2 * MIB));
    }
    let mut command = ringway();
    command.arg("serve").arg(&rig.source).args(["--listen", "127.0.0.1:0", "-o", "json", "--secret-file"]);
    command.arg(&rig.secret).arg("--cache").arg(rig.dir.path().join("cache"));
    Forbidden::always(CACHESTAT, libc::ENOSYS).of(&mut command);
    let mut serving = Logged::start(command, &rig.dir.path().join("log"));
    let ready: Value = serde_json::from_str(&serving.running.first_line()).expect("it listens");
    let address = ready["listening"].as_str().expect("an address").parse().expect("an address");
    works(&mut pull(address, &rig.dir.path().join("dest"), &rig.secret, &[]), rig.dir.path());
    serving.stop();
    assert_eq!(count(&serving.log(), REFUSED), 1, "{}", serving.log());
}

#[test]
fn where_the_file_system_has_no_direct_io_a_node_works_and_its_log_and_status_say_so() {
    let place = Place::new();
    let root = &place.root;
    let Some(disk) = Disk::without_direct(&root.join("node-2")) else { return };
    let mut cluster = two_nodes(&place, |_| ());
    let shard = status_of(root, 2)["shards"][0].clone();
    assert_eq!((&shard["direct"], &shard["direct_asked"]), (&false.into(), &true.into()), "{shard}");
    assert!(told(root, 2).contains(REFUSED), "{}", told(root, 2));
    cluster.stop();
    assert_eq!(count(&cluster.log(), REFUSED), 1, "{}", cluster.log());
    drop(disk);
}
