//! Tests what the admin endpoint tells to whom, which tokens the commands send, and the modes of printed secrets.

use std::fs::{self, File, Permissions};
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;
use std::sync::mpsc;
use std::thread;

use ringway::admin::access::{TokenError, TokenRight, admin_token, limited_token, token_right};

use crate::cluster::fleet::Fleet;
use crate::processes::{admin, reconfigure};
use support::binary::{
    exited, json, printed, refused, ringway, run, secret, succeeded, utf8, write, write_private,
};
use support::http::{Reply, exchange};
use support::page::table;
use support::ports;
use support::wait::{PATIENCE, until};

/// Routes that answer without a token, and those of them that `admin_read_token` closes.
const OPEN: [&str; 5] = ["GET /", "GET /livez", "GET /readyz", "GET /-/ready", "POST /v1/invite"];
const FIGURES: [&str; 2] = ["GET /metrics", "GET /v1/verdict"];

fn ask(at: &str, route: &str, token: Option<&str>) -> Reply {
    let header = token.map(|token| format!("Authorization: Bearer {token}\r\n")).unwrap_or_default();
    exchange(at, format!("{route} HTTP/1.1\r\nHost: {at}\r\n{header}Content-Length: 0\r\n\r\n").as_bytes())
}

fn cluster_token(secret: &Path) -> String {
    admin_token(&fs::read_to_string(secret).expect("there")).expect("a secret")
}

/// Any local user listed the names and digests of all files, and a token for a dashboard fetched their contents.
#[test]
fn names_need_the_token_that_reads_and_every_other_route_the_full_one() {
    let fleet = Fleet::founded(1);
    write(&fleet.segments(1), "dismissals", b"content");
    fleet.register(1, "dismissals", PATIENCE).expect("registered");
    let at = admin(&fleet.root, 1);
    let reader = limited_token(&cluster_token(&fleet.secret), TokenRight::Read, None);
    for route in table("Admin endpoint").iter().map(|row| row[0].as_str()) {
        let stranger = ask(&at, route, None);
        assert!(!stranger.text().contains("dismissals"), "{route}");
        if OPEN.contains(&route) || FIGURES.contains(&route) {
            assert!(!stranger.text().contains("needs a token;"), "{route}");
            continue;
        }
        assert_eq!(stranger.status, 401, "{route}");
        let status = ask(&at, route, Some(&reader)).status;
        match route {
            "POST /v1/trash/list" => assert_eq!(status, 400, "the body is read"),
            _ if route.starts_with("GET ") => assert_eq!(status, 200, "{route}"),
            _ => assert_eq!(status, 403, "{route}"),
        }
    }
    let file = write_private(&fleet.root, "reader", reader.as_bytes());
    let with_reader =
        |args: &[&str]| run(&[args, &["--endpoint", &at, "--secret-file", utf8(&file)]].concat());
    assert!(printed(&with_reader(&["segments"])).contains("dismissals"));
    refused(&with_reader(&["fetch", "dismissals"]), 4, "no content");

    refused(&run(&["status", "--endpoint", &at]), 4, "--secret-file");
    until("the node is ready", || printed(&run(&["status", "--check", "--endpoint", &at])) == "ready\n");
    let word = json(&run(&["cluster", "--check-at", "critical", "-o", "json", "--endpoint", &at]));
    assert_eq!(Vec::from_iter(word["verdict"].as_object().expect("there").keys()).len(), 2, "{word}");

    reconfigure(&fleet.root, 1, |text| format!("admin_read_token = true\n{text}"));
    succeeded(&fleet.run(1, &["reload"]));
    for route in FIGURES {
        assert_eq!([None, Some(&*reader)].map(|token| ask(&at, route, token).status), [401, 200], "{route}");
    }
}

#[test]
fn a_probe_tells_its_reasons_only_for_a_token() {
    let mut fleet = Fleet::temporary(3);
    fleet.start(2);
    let at = admin(&fleet.root, 2);
    let token = cluster_token(&fleet.secret);
    until("the node answers", || fleet.status(2).is_some());
    for route in ["GET /readyz", "GET /-/ready"] {
        let [hidden, told] = [None, Some(&*token)].map(|token| ask(&at, route, token));
        assert_eq!((hidden.status, told.status), (503, 503), "{route}");
        assert!(hidden.text().contains("with a token") && !told.text().contains("with a token"), "{route}");
    }
    exited(&run(&["status", "--check", "--endpoint", &at]), 8);
}

/// Runs a command against a listener that refuses each token with this date. Returns the tokens that it got.
fn tokens_for(date: &'static str, secret: &Path, args: &[&str]) -> Vec<String> {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let at = listener.local_addr().expect("bound").to_string();
    let (sender, tokens) = mpsc::channel();
    thread::spawn(move || {
        // The connections stay open, because a close with an unread body would discard the answer.
        let mut open = Vec::new();
        for mut stream in listener.incoming().flatten() {
            let head = BufReader::new(&stream).lines().map_while(Result::ok);
            for line in head.take_while(|line| !line.is_empty()) {
                if let Some((_, token)) = line.split_once("Bearer ") {
                    sender.send(token.to_owned()).expect("the test waits");
                }
            }
            let body = r#"{"error":"ended","time":4102444800,"proof":"none"}"#;
            let head = format!("Date: {date}\r\nConnection: close\r\nContent-Length: {}", body.len());
            write!(stream, "HTTP/1.1 401 Unauthorized\r\n{head}\r\n\r\n{body}").expect("the command waits");
            open.push(stream);
        }
    });
    exited(&run(&[args, &["--endpoint", &at, "--secret-file", utf8(secret)]].concat()), 4);
    tokens.try_iter().collect()
}

/// Each command sent the cluster's own token to any program that listened at the port.
#[test]
fn a_listener_that_is_no_node_gets_no_token_that_lasts() {
    let dir = tempfile::tempdir().expect("a directory");
    let secret = secret(dir.path(), "secret");
    let own = cluster_token(&secret);
    for (command, right) in [("status", TokenRight::Read), ("reload", TokenRight::Change)] {
        let tokens = tokens_for("Fri, 01 Jan 2100 00:00:00 GMT", &secret, &[command]);
        let [token] = &tokens[..] else { panic!("{command} has sent {tokens:?}") };
        let now = std::time::UNIX_EPOCH.elapsed().expect("later").as_secs();
        assert_eq!(token_right(token, &own, 0), Ok(right));
        assert_eq!(token_right(token, &own, now + 300), Err(TokenError::Ended));
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_command_works_although_its_clock_is_years_behind_the_nodes() {
    if !support::binary::has_program("faketime") {
        return;
    }
    let fleet = Fleet::founded(1);
    write(&fleet.root, "clock", b"-3y");
    for words in ["status", "reload"] {
        let mut command = ringway();
        command.args([words, "--endpoint", &admin(&fleet.root, 1), "--secret-file"]).arg(&fleet.secret);
        let command = crate::cluster::clock_jumps::with_clock(&mut command, &fleet.root);
        succeeded(&command.output().expect("it runs"));
    }
}

/// Another user joined with the token that the guide had written by `>`, and got the cluster's secret.
#[test]
fn a_printed_token_closes_its_file_and_join_refuses_an_open_one() {
    let dir = tempfile::tempdir().expect("a directory");
    let secret = secret(dir.path(), "secret");
    let path = dir.path().join("token");
    let nobody = ports::address().to_string();
    let open = || fs::set_permissions(&path, Permissions::from_mode(0o644)).expect("ours");
    // `key add` closes the file before the cluster makes the key.
    for words in [&["key", "add", "team", "--endpoint", &nobody][..], &["token"], &["cluster", "token"]] {
        let file = File::create(&path).expect("made");
        open();
        ringway().args(words).arg("--secret-file").arg(&secret).stdout(file).output().expect("it runs");
        assert_eq!(fs::metadata(&path).expect("there").mode() & 0o777, 0o600, "{words:?}");
    }
    open();
    let root = dir.path().join("root");
    let join =
        ["join", "--seed", &nobody, "--listen", &nobody, "--root", utf8(&root), "--token-file", utf8(&path)];
    refused(&run(&join), 3, "chmod 600");
}

/// The guides write tokens, keys and roots into this folder, and every user could enter it.
#[test]
fn the_folder_of_a_new_configuration_is_private() {
    let dir = tempfile::tempdir().expect("a directory");
    let folder = dir.path().join("cluster");
    let root = folder.join("data");
    succeeded(&run(&["config", "init", utf8(&folder), "--root", utf8(&root), "--member", "127.0.0.1:7400"]));
    assert_eq!(fs::metadata(&folder).expect("made").mode() & 0o077, 0);
}
