//! Tests a process under signals, a service manager, a missing name and a limit of open files.

use std::fs::{self, File};
use std::net::TcpListener;
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::UnixDatagram;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::thread;

use ringway::status::{Problem, ProblemKind};
use ringway::testing::TestCluster;
use serde_json::json;

use super::pair::silent;
use crate::cluster::fleet::Fleet;
use crate::processes::edit_config;
use support::binary::{Running, files, program, pull, refused, ringway, succeeded, warned, write};
use support::ports;
use support::wait::{PATIENCE, until, until_some};

fn logging(pair: &Fleet) -> Command {
    let mut command = silent();
    command.stderr(File::create(pair.root.join("log")).expect("made"));
    command
}

#[track_caller]
fn until_logged(pair: &Fleet, words: &str) {
    until(words, || fs::read_to_string(pair.root.join("log")).expect("there").contains(words));
}

/// Returns the program after a line of the shell.
fn after(line: &str) -> Command {
    let mut command = Command::new("sh");
    command.args(["-c", &format!(r#"{line} && exec "$0" "$@""#)]).arg(program()).stdout(Stdio::null());
    command
}

/// Returns the start of a `listen` line that does not resolve. The name is too long for DNS, so no query is sent.
fn nameless() -> String {
    format!("listen = '{}:1' #", "x".repeat(64))
}

/// Regression test: the node ended with 3, after which systemd does not start it. An early SIGHUP killed it.
#[test]
fn a_node_waits_for_its_name_and_obeys_signals_meanwhile() {
    let mut pair = Fleet::temporary(2);
    edit_config(&pair.root, 1, "listen =", &nameless());
    pair.start_by(1, logging(&pair).arg("-q"));
    until_logged(&pair, "the node waits for its own name");
    pair.stop(1);
    // The kernel drops SIGTTOU for an orphaned group, which that of the tests may be.
    pair.start_by(1, logging(&pair).process_group(0));
    until_logged(&pair, "the node waits for its own name");
    pair.signal(1, libc::SIGTTOU);
    pair.signal(1, libc::SIGUSR1);
    until_logged(&pair, "SIGUSR1 has no effect");
    edit_config(&pair.root, 1, &nameless(), "listen =");
    pair.signal(1, libc::SIGHUP);
    until("the node answers", || pair.run_json(1, &["status"]).status.success());
}

#[test]
fn a_joined_node_waits_for_its_name_too() {
    let (pair, root, address) = (Fleet::temporary(2), "a\u{202e}b", ports::address().to_string());
    edit_config(&pair.root, 1, "listen =", &nameless());
    write(&pair.root.join(root), "node.toml", &fs::read(pair.config(1)).expect("there"));
    let mut command = logging(&pair);
    command.args(["join", "--root", root, "--token-file", "none", "--seed", &address, "--listen", &address]);
    command.current_dir(&pair.root);
    let mut running = Running::start(command);
    until_logged(&pair, "the node waits for its own name");
    until_logged(&pair, r"a\u{202e}b");
    assert_eq!(running.end(libc::SIGTERM).code(), Some(0));
}

#[test]
fn serve_goes_on_if_it_cannot_print_its_address() {
    let (pair, address, mut command) =
        (Fleet::temporary(2), ports::address(), after("exec >/dev/full 2>log"));
    let dir = &pair.root;
    ["log", "source/file"].into_iter().for_each(|file| write(dir, file, b"content"));
    command.args(["serve", "source", "--cache", "cache", "--secret-file", "secret", "--listen"]);
    command.arg(address.to_string()).current_dir(dir);
    let _serve = Running::start(command);
    until_logged(&pair, &format!("listening on {address}, and cannot print that"));
    succeeded(&pull(address, &dir.join("copy"), &dir.join("secret"), &[]).output().expect("it runs"));
}

#[test]
fn a_problem_from_a_lack_of_descriptors_names_their_limit() {
    let mut nodes = TestCluster::unfounded(1, 1);
    let engine = nodes.open(1);
    let reporter = engine.problem_reporter();
    for (errno, remedy) in [(libc::EMFILE, "limit of open files"), (libc::EIO, "check the disk")] {
        let message = format!("a\u{2028}b: {}", ringway::admin::host::Errno(errno));
        reporter.set([Problem::new(ProblemKind::RecordUnwritable, message, "check the disk")]);
        let lines = Problem::lines(&engine.problems()).concat();
        assert!(lines.contains(remedy) && lines.contains(r"a\u{2028}b"), "{lines}");
    }
}

/// Starts node 2 under a service manager, and returns the messages up to `STOPPING=1`.
fn start_managed(pair: &mut Fleet) -> Receiver<String> {
    let path = pair.root.join("notify");
    let (socket, (sender, messages)) = (UnixDatagram::bind(&path).expect("bound"), mpsc::channel());
    thread::spawn(move || {
        let mut bytes = [0; 999];
        while let Ok(count) = socket.recv(&mut bytes) {
            let message = String::from_utf8_lossy(&bytes[..count]).trim().to_owned();
            if sender.send(message.clone()).is_err() || message == "STOPPING=1" {
                return;
            }
        }
    });
    pair.start_by(
        2,
        silent().env("NOTIFY_SOCKET", path).env("WATCHDOG_USEC", "90000").env_remove("WATCHDOG_PID"),
    );
    messages
}

/// Regression test: a node that was left behind sent STOPPING=1 and went on, so systemd killed it 90 seconds later.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "long tier"]
fn long_a_node_that_opens_again_feeds_the_watchdog_and_reports_one_start_and_one_stop() {
    let mut pair = Fleet::temporary(2);
    (1..=2).for_each(|node| _ = pair.start_by(node, &mut silent()));
    pair.all_ready();
    (1..=2).for_each(|node| pair.stop(node));
    let recovered = ringway().args(["recover", "--yes", "--config"]).arg(pair.config(1)).output();
    succeeded(&recovered.expect("it runs"));
    let messages = start_managed(&mut pair);
    let expect = |wanted: &str| {
        until(wanted, || {
            let message = messages.recv_timeout(PATIENCE).expect(wanted);
            assert!(message == wanted || !["READY=1", "STOPPING=1"].contains(&message.as_str()), "{message}");
            message.starts_with(wanted)
        });
    };
    expect("READY=1");
    // The missing name holds node 2 between its two runs.
    edit_config(&pair.root, 2, "listen =", &nameless());
    pair.start_by(1, &mut silent());
    ["STATUS=waiting", "WATCHDOG=1", "WATCHDOG=1"].into_iter().for_each(expect);
    edit_config(&pair.root, 2, &nameless(), "listen =");
    pair.signal(2, libc::SIGHUP);
    until("node 2 is open again", || pair.run_json(2, &["status"]).status.success());
    pair.stop(2);
    expect("STOPPING=1");
}

#[test]
fn a_low_hard_limit_of_open_files_is_explained_and_a_low_soft_one_is_raised() {
    let mut pair = Fleet::temporary(2);
    edit_config(&pair.root, 1, "shards = 1", "shards = 4");
    let ended =
        after("ulimit -n 40").args(["node", "--config"]).arg(pair.config(1)).output().expect("it runs");
    refused(&ended, 1, "4 shards needs about 304 open files, and the limit is 40");
    refused(&ended, 1, "for each shard; raise the hard limit");
    pair.start_by(1, after("ulimit -Sn 40").stderr(Stdio::null()));
    until("the node answers", || pair.run_json(1, &["status"]).status.success());
}

/// Regression test: the handler panicked at its line, and the command went on. SIGHUP gave a pull no clean end.
#[test]
fn a_command_whose_standard_error_is_full_ends_cleanly_at_a_signal() {
    for (args, signal) in [(&["status", "--endpoint"][..], libc::SIGTERM), (&["pull"], libc::SIGHUP)] {
        let (pair, mute) = (Fleet::temporary(2), TcpListener::bind("127.0.0.1:0").expect("a port"));
        // The tests themselves may run under nohup.
        let mut command = Command::new("env");
        command.arg("--default-signal=HUP").arg(program()).current_dir(&pair.root);
        command.args(args).arg(mute.local_addr().expect("bound").to_string());
        command.args((args == ["pull"]).then_some("dest")).args(["--secret-file", "secret"]);
        command.stderr(File::options().write(true).open("/dev/full").expect("Linux"));
        let mut running = Running::start(command);
        mute.set_nonblocking(true).expect("ours");
        let _connection = until_some("the command connects", || mute.accept().ok());
        assert_eq!(running.end(signal).code(), Some(130), "{args:?}");
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "long tier"]
fn long_settings_are_compared_with_the_running_node_its_root_and_its_cluster() {
    let mut pair = Fleet::temporary(2);
    edit_config(&pair.root, 2, "shards", "log = 'warning'\nhealth.dead_millis = 60000\nshards");
    (1..=2).for_each(|node| _ = pair.start_by(node, &mut silent()));
    pair.all_ready();
    edit_config(&pair.root, 2, "dead_millis = 60000", "dead_millis = '1m'\nregister.0 = {}");
    assert_eq!(pair.told(2, &["reload"])["needs_restart"], json!(["register.0"]));
    let replicas = ["cluster", "replicas", "7", "--yes", "--replace-after", "1.5h"];
    let set = until_some("the rules are set", || {
        Some(pair.run_json(2, &replicas)).filter(|set| set.status.success())
    });
    warned(&set, "each shard has at most 2 until more nodes join");
    assert_eq!(pair.told(2, &["cluster", "shards"])["replace_after_seconds"], 5400);
    pair.stop(2);
    edit_config(&pair.root, 2, "register.0 = {}", "copies = 2");
    pair.start_by(2, &mut logging(&pair));
    // The unknown word in `log` once switched all warnings off.
    until_logged(&pair, "`copies = 2` has no effect: the cluster has 7");
    edit_config(&pair.root, 2, "shards = 1", "shards = 4");
    let checked =
        ringway().args(["config", "check", "--config"]).arg(pair.config(2)).output().expect("it runs");
    refused(&checked, 3, "and 4 are configured");
}

/// The workers of an import kept 512 files open for their shared flushes. Its batches were too long for the node, which
/// then got the files one by one.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_an_import_of_small_files_needs_no_more_open_files_than_its_node() {
    let dir = tempfile::tempdir().expect("a directory");
    let source = dir.path().join("source");
    (0..600).for_each(|number| write(&source, &number.to_string(), b"content"));
    let mut up = after("ulimit -n 256");
    up.args(["up", "-vv", "--nodes", "1", "--shards", "1", "--exit-when-synced", "--import"]).arg(&source);
    up.args(["--port", &ports::consecutive(2).to_string()]);
    let done = up.arg("--root").arg(dir.path().join("root")).output().expect("it runs");
    let logged = String::from_utf8_lossy(&done.stderr);
    assert!(done.status.success() && !logged.contains("Too many open files"), "{logged}");
}

/// Eight batches of a cut kept 2,048 files open. The cut also has files at the top, and folders that land as a whole.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_first_cut_of_many_files_needs_at_most_1024_open_files() {
    let dir = tempfile::tempdir().expect("a directory");
    let [source, root, log] = ["source", "root", "log"].map(|name| dir.path().join(name));
    for number in 0..2300 {
        let folder = ["", "a/", "a/b/", "c/d/"][number % 4];
        write(&source, &format!("{folder}{number}"), number.to_string().as_bytes());
    }
    write(&source, "meta.json", b"{}");
    let (expected, mut command) = (files(&source), after("ulimit -n 1024"));
    command.args(["up", "-vv", "--exit-when-synced", "--engine", "tantivy", "--watch"]).arg(&source);
    command.args(["--port", &ports::consecutive(6).to_string(), "--root"]).arg(&root);
    let mut up = Running::spawn(command.stderr(File::create(&log).expect("made")));
    let replicas = [2, 3].map(|node| root.join(format!("node-{node}/shard-0000/segments")));
    until("the replicas have the marker", || {
        let has_landed = replicas.iter().all(|replica| replica.join("meta.json").exists());
        let logged = fs::read_to_string(&log).unwrap_or_default();
        assert!(!logged.contains("Too many open files"), "{logged}");
        has_landed
    });
    assert!(up.wait().success());
    for replica in replicas {
        let mut found = files(&replica);
        found.retain(|path, _| !path.starts_with(".ringway-cuts/"));
        assert!(found == expected, "{} has other files", replica.display());
        let of = |top: &Path, path: &str| fs::metadata(top.join(path)).expect("there");
        assert!(of(&replica, "a/b/2").nlink() > 1, "data is stored once");
        for path in ["0", "a", "a/b", "a/b/2", "c/d"] {
            let [ours, theirs] =
                [of(&source, path), of(&replica, path)].map(|one| (one.mode(), one.modified().ok()));
            assert_eq!(ours, theirs, "{path}");
        }
    }
}
