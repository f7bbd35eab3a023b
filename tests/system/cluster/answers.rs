//! Tests what commands take and say: lists of endpoints, secrets from pipes, exit codes, and the paths in messages.

use std::fs;
use std::io::Write;
use std::net::TcpListener;
use std::process::{Command, Output, Stdio};

use crate::cluster::fleet::{Fleet, loopback};
use crate::cluster::stand_in::stand_in;
use crate::processes::{Place, admin, edit_config, setting};
use support::binary::{Running, errors, json, program, refused, ringway, succeeded, warned, write};
use support::ports;

/// Returns a command that runs in the fleet's folder, and asks its first node unless the line says otherwise.
fn command(fleet: &Fleet, line: &str) -> Command {
    let mut command = ringway();
    command.args(line.split(' ')).current_dir(&fleet.root).env("RINGWAY_SECRET_FILE", "secret");
    command.env("RINGWAY_ENDPOINT", admin(&fleet.root, 1));
    command
}

fn ask(fleet: &Fleet, line: &str) -> Output {
    command(fleet, line).output().expect("it runs")
}

/// Returns the standard output of a command that succeeds.
#[track_caller]
fn told(fleet: &Fleet, line: &str) -> String {
    let output = ask(fleet, line);
    succeeded(&output);
    String::from_utf8(output.stdout).expect("utf-8")
}

fn piped(mut command: Command, input: &[u8]) -> Output {
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("it starts");
    child.stdin.take().expect("piped").write_all(input).expect("the pipe has room");
    child.wait_with_output().expect("it ends")
}

#[test]
fn a_list_leads_to_a_node_that_answers_unless_the_command_is_about_the_node_itself() {
    let fleet = Fleet::founded(1);
    let (dead, live) = (ports::address(), admin(&fleet.root, 1));
    let frozen = TcpListener::bind(ports::address()).expect("a port");
    let list = format!("--endpoint {dead},http://{live}/");
    write(&fleet.segments(1), "a", b"content");
    for line in
        ["drain", "cluster leave", "reload", "register a", "sync", "scrub", "cuts wait", "trash empty"]
    {
        refused(&ask(&fleet, &format!("{line} {list}")), 2, "give one address");
    }
    refused(&ask(&fleet, &format!("run {list} -- true")), 2, "give one address");
    told(&fleet, "register a");
    for line in ["status", "cluster", "members", "fetch a", "trash list", "delete -y a", "backup create b"] {
        warned(&ask(&fleet, &format!("{line} {list}")), &format!("asking {live} instead of {dead}"));
    }
    told(&fleet, &format!("status --endpoint {} --endpoint {live}", frozen.local_addr().expect("bound")));
    let unready = stand_in(|_, _| (503, r#"{"error": "no leader here"}"#.to_owned()));
    refused(&ask(&fleet, &format!("status --endpoint {unready},{live}")), 6, "no leader here");
    told(&fleet, &format!("cluster lease writer --mode off --endpoint {unready},{live}"));
    refused(&ask(&fleet, &format!("status --endpoint {dead},{dead}")), 6, "no node of the list answers");
    refused(&ask(&fleet, &format!("status --endpoint https://{live}")), 2, "--authority-file");
}

/// A pipe was refused as "not a regular file". A reload reads the secret again.
#[test]
fn a_secret_or_a_token_comes_from_a_pipe_also_for_a_node_and_its_reload() {
    let mut fleet = Fleet::founded(1);
    let secret = fs::read(fleet.root.join("secret")).expect("there");
    let token = piped(command(&fleet, "token --days 12h --secret-file /dev/stdin"), &secret).stdout;
    for (line, input) in [("scrub", &secret), ("sync", &token)] {
        succeeded(&piped(command(&fleet, &format!("{line} --secret-file /dev/stdin")), input));
    }
    refused(&piped(command(&fleet, "sync --secret-file /dev/stdin"), b""), 3, "/dev/stdin");
    refused(&ask(&fleet, "sync --secret-file /dev/null"), 3, "not a regular file or a pipe");

    fleet.stop(1);
    edit_config(&fleet.root, 1, "../secret", "/dev/stdin");
    ports::until_free(setting(&fleet.root, 1, "listen").parse().expect("an address"));
    let mut node = Command::new("bash");
    node.args(["-c", r#"exec "$0" node --config node-1/node.toml < <(cat secret)"#]).arg(program());
    node.current_dir(&fleet.root);
    let _running = Running::start(node);
    fleet.all_ready();
    assert_eq!(told(&fleet, "reload"), "nothing has changed\n");
}

#[test]
fn a_failure_has_the_exit_code_of_the_manual_and_names_its_path() {
    let fleet = Fleet::founded(1);
    let directory = fs::canonicalize(fleet.segments(1)).expect("there").display().to_string();
    write(&fleet.segments(1), "a", b"content");
    told(&fleet, "register a");
    let reader = told(&fleet, "token --read-only");
    let change = piped(command(&fleet, "delete --yes a --secret-file /dev/stdin"), reader.as_bytes());
    refused(&change, 4, "permits only to read");
    let (dead, listen) = (ports::address(), ports::address());
    for (line, code, words) in [
        ("register absent", 1, directory.as_str()),
        ("compact --job j --source a absent", 1, &directory),
        ("verify --root absent", 3, "absent: "),
        ("fetch absent", 1, "\"absent\" of shard 0"),
        ("scrub absent", 1, "\"absent\" of shard 0"),
        ("repair --restore absent", 1, "\"absent\" of shard 0"),
        ("follow a --to /dev/full --state place", 1, "/dev/full"),
        (&format!("sync --shard 0 --attempts 1 --endpoint {dead}"), 6, "not up to date"),
        (&format!("join --seed {dead} --listen {listen} --root new --token-file absent"), 3, "absent: "),
        (&format!("join --seed {dead} --listen {listen} --root new --token-file secret"), 3, "secret: "),
    ] {
        refused(&ask(&fleet, line), code, words);
    }
    let full = fs::File::options().write(true).open("/dev/full").expect("Linux has it");
    refused(&command(&fleet, "fetch a").stdout(full).output().expect("it runs"), 5, "No space left");
}

/// A repeated `join` failed with "two members have the address", and left a file that failed every later attempt.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_that_came_by_join_returns_under_its_number_after_a_lost_disk() {
    let (place, at) = (Place::new(), loopback(3));
    let mut fleet = Fleet::new(&place.root, &at[..2]);
    fleet.found();
    write(&fleet.segments(1), "a", b"content");
    told(&fleet, "register a");
    support::binary::write_private(&fleet.root, "token", told(&fleet, "cluster token").as_bytes());
    let seed = admin(&fleet.root, 1);
    let line = format!("join --seed http://{seed} --token-file token --root node-3 --listen {}", at[2]);
    let third = || json(&ask(&fleet, "members -o json"))["members"][2].clone();
    let join = |before: &serde_json::Value| {
        let running = Running::start(command(&fleet, &line));
        fleet.wait("node 3 votes with a new root, and has the file", |fleet| {
            let member = third();
            (member["role"] == "voter" && member["incarnation"] != *before)
                && fleet.segments(3).join("a").exists()
        });
        running
    };
    let first = join(&serde_json::Value::Null);
    let copied = line.replace("node-3", "mistyped");
    refused(&ask(&fleet, &copied), 2, "and a program listens there");
    drop(first);
    ports::until_free(at[2]);
    fs::remove_dir_all(fleet.root.join("node-3")).expect("removed");
    refused(&ask(&fleet, &format!("{line} --node 7")), 2, "ringway members remove --node 3");
    refused(&ask(&fleet, &format!("{line} --admin {}", at[2])), 3, "another address than `listen`");
    let _running = join(&third()["incarnation"]);
    assert_eq!(json(&ask(&fleet, "members -o json"))["members"].as_array().map(Vec::len), Some(3));
}

/// After a restore the writer lease was off, and nothing said so. A repeated restore claimed to restore every file.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_restore_names_the_leases_and_pins_that_differ_with_commands_that_restore_them() {
    let place = Place::new();
    let [old, new] = ["old", "new"].map(|name| {
        let mut fleet = Fleet::new(&place.root.join(name), &loopback(1));
        fleet.found();
        fleet
    });
    write(&old.segments(1), "a", b"content");
    for line in [
        "register a",
        "cluster replicas 1",
        "cluster lease writer --mode automatic --silence 2.5s",
        "cluster lease writer --mode manual --shard 0",
        "cluster pin --shard 0 --node 1",
        "backup create ../backups",
    ] {
        told(&old, line);
    }
    told(&new, "cluster replicas 1");
    told(&new, "cluster lease compactor --mode manual");
    let restore = "backup restore ../backups --config node-1/node.toml";
    let first = told(&new, restore);
    assert!(first.starts_with("restored 1 file of 7 B"), "{first}");
    let remedies: Vec<&str> = first.lines().filter_map(|line| line.split('`').nth(1)).collect();
    assert!(remedies.len() == 4 && first.contains("--mode automatic --silence 2500"), "{first}");
    remedies.iter().for_each(|remedy| drop(told(&new, remedy.trim_start_matches("ringway "))));
    new.wait("the node has the lease", |_| ask(&new, restore).status.success());
    let again = json(&ask(&new, &format!("{restore} -o json")));
    assert_eq!((&again["differences"], &again["files_present"]), (&serde_json::json!([]), &1.into()));

    // An earlier build has recorded no settings, which does not mean that all leases were off.
    let documents = fs::read_dir(place.root.join("backups/backups")).expect("there");
    for path in documents.map(|entry| entry.expect("listed").path()) {
        let mut document: serde_json::Value =
            serde_json::from_slice(&fs::read(&path).expect("there")).expect("JSON");
        document.as_object_mut().expect("an object").remove("settings").expect("recorded");
        fs::write(path, document.to_string()).expect("written");
    }
    let older = told(&new, restore);
    assert!(older.starts_with("restored 0 files") && older.lines().count() == 1, "{older}");
}

/// The warning said "Too many open files", which sent operators to `ulimit -n`.
#[test]
fn a_node_without_an_inotify_instance_names_the_limit() {
    let fleet = Fleet::temporary(1);
    fleet.add_to_all("[register.0]\nquiet_seconds = '500ms'\n");
    // The limit is that of a new user namespace, so the machine's stays.
    let limited = |then: &str| {
        let mut command = Command::new("unshare");
        command.args(["-Ur", "sh", "-c", &format!("echo 0 >/proc/sys/user/max_inotify_instances && {then}")]);
        command.arg(program()).current_dir(&fleet.root);
        command
    };
    match limited("true").output() {
        Ok(tried) if tried.status.success() => {}
        tried => return support::skip(format!("user namespaces ({:?})", tried.as_ref().map(errors))),
    }
    let _running =
        Running::start(limited(r#"exec "$0" node --bootstrap --config node-1/node.toml 2>node-1/log"#));
    fleet.wait("the node warns", |fleet| fleet.log(1).contains("every second"));
    assert!(fleet.log(1).contains("fs.inotify.max_user_instances"), "{}", fleet.log(1));
}
