//! Tests the output and the errors of commands that need no cluster.

use std::fs::{self, File, OpenOptions};
use std::io::Write;
use std::net::TcpListener;
use std::process::Command;

use super::rig::Rig;
use crate::processes::{finish, finish_unread};
use support::binary::{chmod, errors, json, refused, ringway, run, secret, serve, succeeded, utf8, write};
use support::wait::until;

/// Regression test: the error was only logged, and the command reported success.
#[test]
fn unwritable_output_is_a_failure_and_a_closed_pipe_is_none() {
    let dir = tempfile::tempdir().expect("a directory");
    write(dir.path(), "file", b"content");
    let file = dir.path().join("file");
    for args in
        [&["digest", utf8(&file)][..], &["digest", "-o", "json", utf8(&file)], &["completions", "bash"]]
    {
        let full = OpenOptions::new().write(true).open("/dev/full").expect("it is there");
        refused(&finish_unread(ringway().args(args).stdout(full)), 5, "standard output");
        let (reader, mut writer) = std::io::pipe().expect("a pipe");
        drop(reader);
        // A child of another test holds the reading end until it executes its program.
        until("no process can read", || writer.write(b"\n").is_err());
        let gone = finish_unread(ringway().args(args).stdout(writer));
        assert!(gone.status.success() && errors(&gone).is_empty(), "{args:?}: {}", errors(&gone));
    }
}

#[test]
fn every_command_has_a_manual_page() {
    let dir = tempfile::tempdir().expect("a directory");
    let pages = dir.path().join("new/pages");
    succeeded(&finish_unread(ringway().arg("man").arg(&pages)));
    let page = |name: &str| fs::read_to_string(pages.join(name)).expect(name);
    assert!(page("ringway.1").contains("ringway\\-up(1)"));
    assert!(page("ringway-members-add.1").contains("Address where the other nodes reach it"));
    refused(&finish_unread(ringway().args(["man", "/proc/none"])), 1, "/proc/none");
}

#[test]
fn digest_goes_on_after_a_missing_or_irregular_file() {
    let dir = tempfile::tempdir().expect("a directory");
    write(dir.path(), "good", b"content");
    let [good, fifo, missing] = ["good", "fifo", "missing"].map(|name| dir.path().join(name));
    assert!(Command::new("mkfifo").arg(&fifo).status().expect("it runs").success());
    for flat in [&[][..], &["--flat"]] {
        let mut command = ringway();
        command.arg("digest").args(flat).args([&fifo, &missing, &good]).arg("/dev/zero");
        let output = finish(&mut command);
        refused(&output, 1, "fifo: not a regular file");
        refused(&output, 1, "missing: ");
        refused(&output, 1, "/dev/zero: not a regular file");
        assert!(String::from_utf8_lossy(&output.stdout).contains("/good\n"));
    }
    write(dir.path(), "a\\b\nc", b"content");
    let odd = dir.path().join("a\\b\nc");
    let theirs = Command::new("sha256sum").arg(&odd).output().expect("it runs");
    assert_eq!(run(&["digest", "--flat", utf8(&odd)]).stdout, theirs.stdout);
}

#[test]
fn names_are_looked_up_and_an_address_that_is_taken_is_refused_before_the_digesting() {
    let rig = Rig::new();
    write(&rig.source, "file", b"content");
    let (_serve, address) = rig.serve();
    let name = format!("localhost:{}", address.port());
    let pulled = run(&["pull", &name, utf8(&rig.dest), "--secret-file", utf8(&rig.secret), "-o", "json"]);
    succeeded(&pulled);
    assert_eq!(json(&pulled)["segments"], 1);
    let taken = TcpListener::bind("127.0.0.1:0").expect("free");
    let listen = taken.local_addr().expect("bound").to_string();
    let cache = rig.dir.path().join("none");
    let mut command = ringway();
    command.args(["serve", utf8(&rig.source), "--listen", &listen, "--secret-file", utf8(&rig.secret)]);
    refused(&finish_unread(command.arg("--cache").arg(&cache)), 1, "cannot listen on");
    assert!(!cache.exists(), "nothing was digested");
    refused(&run(&["status", "--endpoint", "nowhere"]), 2, "not an address");
    refused(&run(&["segments", "--endpoint", &listen, "--limit", "0"]), 2, "--limit");
}

#[test]
fn an_impossible_import_leaves_no_root() {
    let dir = tempfile::tempdir().expect("a directory");
    let source = dir.path().join("source");
    write(&source, "file", b"content");
    let (beside, inside) = (dir.path().join("root"), source.join("root"));
    refused(&run(&["up", "--root", utf8(&beside), "--import", "/nonexistent/source"]), 1, "/nonexistent");
    refused(&run(&["up", "--root", utf8(&inside), "--import", utf8(&source)]), 2, "imported");
    assert!(!beside.exists() && !inside.exists());
}

#[test]
fn config_check_and_secret_new_say_that_it_went_well_and_a_short_secret_is_named() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("secret");
    let made = run(&["secret", "new", utf8(&path), "-o", "json"]);
    assert_eq!(json(&made), serde_json::json!({"version": 1, "secret_file": utf8(&path)}));
    let config = dir.path().join("node.toml");
    let lines = "cluster = \"000102030405060708090a0b0c0d0e0f\"\nnode = 1\nroot = \"data\"\n\
        listen = \"127.0.0.1:7001\"\nsecret_file = \"secret\"\nshards = 2\n[members]\n1 = \"127.0.0.1:7001\"\n";
    fs::write(&config, lines).expect("written");
    let check = ["config", "check", "--config", utf8(&config)];
    let said = String::from_utf8(run(&check).stdout).expect("utf-8");
    assert!(said.ends_with("OK (node 1 of 1 member, 2 shards)\n"), "{said:?}");
    let document = json(&run(&[&check[..], &["-o", "json"]].concat()));
    assert_eq!((&document["version"], &document["shards"]), (&1.into(), &2.into()));
    File::create(&path).expect("ours");
    chmod(&path, 0o600);
    refused(&run(&check), 3, utf8(&path));
}

#[test]
fn serve_without_a_home_keeps_no_digests_and_says_so() {
    let dir = tempfile::tempdir().expect("a directory");
    let (source, log) = (dir.path().join("source"), dir.path().join("log"));
    write(&source, "file", b"content");
    let secret = secret(dir.path(), "secret");
    let mut command = ringway();
    command.args(["serve", utf8(&source), "--listen", "localhost:0", "--secret-file", utf8(&secret)]);
    command.env_remove("HOME").env_remove("XDG_CACHE_HOME").env("TMPDIR", dir.path());
    command.stderr(File::create(&log).expect("made"));
    let mut running = support::binary::Running::start(command);
    assert!(running.first_line().starts_with("listening on "));
    let said = fs::read_to_string(&log).expect("there");
    assert_eq!(said.matches("--cache").count(), 1, "{said}");
    assert!(!dir.path().join("ringway").exists());
    assert_eq!(running.end(libc::SIGINT).code(), Some(0));
}

/// Regression test: most of these starts failed. The kernel keeps the socket of a killed process for some milliseconds,
/// as part of its ring.
#[test]
fn serve_listens_again_at_once_after_it_was_killed() {
    let rig = Rig::new();
    write(&rig.source, "file", b"content");
    let (mut running, address) = rig.serve();
    for round in 0..10 {
        running.kill();
        let mut command = ringway();
        command.args(["serve", utf8(&rig.source), "--listen", &address.to_string(), "-q", "--secret-file"]);
        command.arg(&rig.secret).arg("--cache").arg(rig.dir.path().join("cache"));
        running = support::binary::Running::start(command);
        assert_eq!(running.first_line(), format!("listening on {address}\n"), "round {round}");
    }
}

/// Regression test: service managers do not expand `~`, so a folder of that name was created in the working directory.
#[test]
fn a_tilde_means_the_home_directory() {
    let dir = tempfile::tempdir().expect("a directory");
    let (source, home) = (dir.path().join("source"), dir.path().join("home"));
    write(&source, "file", b"content");
    fs::create_dir(&home).expect("made");
    let secret = secret(&home, "secret");
    let (_serve, address) = serve(&source, &secret, &dir.path().join("cache"));
    let pull = |dest: &str| {
        let mut command = ringway();
        command.args(["pull", &address.to_string(), dest, "--secret-file", "~/secret", "-q"]);
        command.current_dir(dir.path()).env("HOME", &home).output().expect("it runs")
    };
    succeeded(&pull("~/dest"));
    assert!(home.join("dest/file").exists() && !dir.path().join("~").exists());
    refused(&pull("~nobody/dest"), 2, "in full");
    fs::create_dir_all(dir.path().join("~/dest")).expect("made");
    assert!(pull("~/dest").status.success());
    assert!(dir.path().join("~/dest/file").exists(), "a path that exists as written is taken as it is");
}
