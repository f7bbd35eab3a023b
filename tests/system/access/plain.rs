//! Tests that no link beyond loopback is plain without a permission. Whatever could listen or dial there runs in a
//! network namespace.

use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::process::{Output, Stdio};
use std::thread;

use ringway::admin::access::Access;
use ringway::status::ProblemKind;
use ringway::{Engine, NodeId, OpenError, block_on};

use crate::cluster::space::{Net, Space};
use crate::nodes::SECRET;
use support::binary::{Running, printed, refused, ringway, run, secret, succeeded, utf8, write};
use support::wait::until;
#[cfg(feature = "all-tests")]
use {
    crate::access::fleet::{FILES, certs, replicate, set_head, tls},
    crate::cluster::fleet::Fleet,
    support::binary::errors,
};

const PERMISSION: &str = "plain_beyond_loopback = true";
const REFUSAL: &str = "is beyond loopback, and files would cross the network unencrypted";

fn network(count: u8) -> Option<(Net, Vec<Space>)> {
    let skip = |why| support::skip(format!("network namespaces with veth links and a bridge ({why})"));
    Net::new(count).map_err(skip).ok()
}

/// Runs a command in a namespace and a folder. Its words are separated by spaces.
fn run_in(space: &Space, dir: &Path, line: &str) -> Output {
    space.command(ringway().args(line.split(' '))).current_dir(dir).output().expect("it runs")
}

/// Regression test: `config init` wrote plain links for any address, and a node took them without a word.
#[test]
fn a_configuration_beyond_loopback_has_certificates_or_the_permission() {
    let dir = tempfile::tempdir().expect("a directory");
    let init = |name: &str, flags: &[&str]| {
        let folder = dir.path().join(name);
        let root = dir.path().join("root");
        succeeded(&run(&[&["config", "init", utf8(&folder), "--root", utf8(&root)], flags].concat()));
        succeeded(&run(&["config", "check", "--config", utf8(&folder.join("node-1.toml"))]));
        (fs::read_to_string(folder.join("node-1.toml")).expect("written"), folder.join("node-1.pem").exists())
    };
    let members = ["--member", "10.0.0.1:7400", "--member", "10.0.0.2:7400"];
    let (text, has_certificate) = init("default", &members);
    assert!(has_certificate && text.contains("tls = \"require\"") && !text.contains(PERMISSION), "{text}");
    let (text, has_certificate) = init("plain", &[&members[..], &["--plain", "--s3"]].concat());
    assert!(!has_certificate && text.matches(PERMISSION).count() == 2 && !text.contains("tls"), "{text}");
    let (local, has_certificate) =
        init("local", &["--member", "127.0.0.1:7400", "--member", "127.0.0.1:7410"]);
    assert!(!has_certificate && !local.contains(PERMISSION), "{local}");

    let check = |text: &str| {
        write(dir.path(), "local/tried.toml", text.as_bytes());
        run(&["config", "check", "--config", utf8(&dir.path().join("local/tried.toml"))])
    };
    let listening = |host: &str| local.replace("listen = \"127.0.0.1", &format!("listen = \"{host}"));
    let dialling = |host: &str| local.replace("127.0.0.1:7410", &format!("{host}:7410"));
    let hosts = ["10.0.0.1", "[fd09::1]", "[::ffff:10.0.0.1]"];
    for text in
        hosts.map(dialling).into_iter().chain(hosts.map(listening)).chain(["0.0.0.0", "[::]"].map(listening))
    {
        refused(&check(&text), 3, REFUSAL);
        succeeded(&check(&format!("{PERMISSION}\n{text}")));
    }
    for host in ["127.0.0.2", "[::1]", "[::ffff:127.0.0.1]"] {
        succeeded(&check(&listening(host)));
        succeeded(&check(&dialling(host)));
    }
}

/// Regression test: `serve` and `pull` sent files over any network in plain.
#[test]
fn serve_pull_and_join_leave_loopback_in_plain_only_when_told_to() {
    let Some((net, spaces)) = network(2) else { return };
    let dir = tempfile::tempdir().expect("a directory");
    secret(dir.path(), "secret");
    write(dir.path(), "source/file", b"content");
    let [source, target] = net.addresses()[..] else { panic!("two addresses") };
    let serve = |listen: &str| format!("serve source --cache cache --secret-file secret --listen {listen}");
    let pull = format!("pull {source} copy --secret-file secret");
    let join = format!("join --seed 127.0.0.1:1 --token-file token --root copy --listen {target}");
    for line in [serve(&source.to_string()), serve("0.0.0.0:7400"), pull.clone(), join] {
        let output = run_in(&spaces[0], dir.path(), &line);
        refused(&output, 2, REFUSAL);
        refused(&output, 2, "--plain");
    }
    assert!(!dir.path().join("copy").exists());
    let mut command = spaces[0].command(ringway().args(serve(&source.to_string()).split(' ')).arg("--plain"));
    let mut server = Running::spawn(command.current_dir(dir.path()).stdout(Stdio::piped()));
    assert!(server.first_line().contains("listening"));
    succeeded(&run_in(&spaces[1], dir.path(), &format!("{pull} --plain")));
    assert_eq!(fs::read(dir.path().join("copy/file")).expect("pulled"), b"content");
}

#[test]
fn an_embedded_node_needs_the_permission_and_keeps_it_until_it_is_withdrawn() {
    let Some((net, spaces)) = network(2) else { return };
    let dir = tempfile::tempdir().expect("a directory");
    let root = dir.path().join("root");
    let at = net.addresses();
    let builder = Engine::builder().cluster(ringway::admin::new_cluster_id()).secret(SECRET).root(&root);
    let builder = builder.node(NodeId(1), at[0]).member(NodeId(2), at[1]);
    spaces[0].inside(|| {
        let error = builder.clone().open().map(drop).expect_err("it is refused");
        assert!(matches!(error, OpenError::Plain { address, .. } if address == at[0]), "{error}");
        assert!(!root.exists());
        let engine = builder.plain_beyond_loopback(true).open().expect("it opens");
        let set = |access| block_on(engine.admin().set_access(access)).expect("it runs");
        let access = Access::new(SECRET, None).expect("a secret");
        let is_cut_off = || {
            let problems = engine.problems();
            problems.iter().any(|problem| problem.kind == ProblemKind::TlsUnused && problem.node == Some(2))
        };
        set(access.clone().with_plain_beyond_loopback(false));
        until("the node names the member that it does not dial", is_cut_off);
        set(access.clone().with_plain_beyond_loopback(true));
        set(access);
        until("a new secret alone keeps the permission", || !is_cut_off());
        engine.shut_down();
    });
}

/// A command without `--authority-file` sent its token to a port with TLS, before it learnt of its mistake.
#[test]
fn a_command_sends_no_token_in_plain_to_a_port_that_wants_tls() {
    let Some((net, spaces)) = network(1) else { return };
    let dir = tempfile::tempdir().expect("a directory");
    secret(dir.path(), "secret");
    let address: SocketAddr = net.addresses()[0];
    let listener = spaces[0].inside(|| TcpListener::bind(address)).expect("it is free");
    let port = thread::spawn(move || {
        let (mut socket, _) = listener.accept().expect("the command dials");
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            let mut byte = [0];
            socket.read_exact(&mut byte).expect("a head");
            head.extend(byte);
        }
        socket.write_all(b"HTTP/1.1 400 Bad Request\r\nContent-Length: 0\r\n\r\n").expect("sent");
        String::from_utf8_lossy(&head).to_lowercase()
    });
    let output = run_in(&spaces[0], dir.path(), &format!("reload --endpoint {address} --secret-file secret"));
    let head = port.join().expect("it ends");
    assert!(!head.contains("authorization"), "{head}");
    refused(&output, 2, "--authority-file");
    assert_eq!(printed(&output), "");
}

/// Founds three nodes beyond loopback as the last release, and stops them. Their files then begin with `head`.
#[cfg(feature = "all-tests")]
fn stopped(head: &str) -> Option<(Net, Fleet)> {
    let (net, spaces) = network(3)?;
    let at = net.addresses();
    let mut fleet = Fleet::known_as(&at, &at, spaces).at_level(19);
    certs(&fleet.root, &["--node", "1", "--node", "2", "--node", "3"]);
    fleet.found();
    for node in 1..=3 {
        fleet.stop(node);
        set_head(&fleet, node, head);
    }
    fleet.level = None;
    Some((net, fleet))
}

#[cfg(feature = "all-tests")]
fn reload(fleet: &Fleet, node: u64, head: &str) -> Output {
    set_head(fleet, node, head);
    fleet.run(node, &["reload"])
}

/// Waits until `members raise-level` names exactly these nodes, for this reason.
#[cfg(feature = "all-tests")]
fn wait_until_held_by(fleet: &Fleet, nodes: &[u64], why: &str) {
    fleet.wait("the level is held back", |fleet| {
        let output = fleet.run(1, &["members", "raise-level"]);
        let told = errors(&output);
        assert!(!output.status.success(), "the level has risen");
        let named = fleet.numbers().filter(|node| told.contains(&format!("; node {node}: ")));
        named.eq(nodes.iter().copied()) && told.matches(why).count() == nodes.len()
    });
}

#[cfg(feature = "all-tests")]
fn start_refused(fleet: &Fleet, node: u64, why: &str) {
    let output = fleet.command(node).args(["node", "--config"]).arg(fleet.config(node)).output();
    refused(&output.expect("it runs"), 3, why);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_cluster_of_level_19_keeps_its_plain_links_and_rises_once_each_member_has_tls_or_the_permission() {
    let Some((_net, mut fleet)) = stopped("") else { return };
    (1..=3).for_each(|node| fleet.start(node));
    fleet.all_ready();
    replicate(&fleet, "kept", b"plain", &[]);
    let is_told = |fleet: &Fleet| fleet.told(2, &["status"])["problems"].to_string().contains(PERMISSION);
    until("the plain links are a problem", || is_told(&fleet));
    wait_until_held_by(&fleet, &[1, 2, 3], PERMISSION);
    succeeded(&reload(&fleet, 1, &tls("accept")));
    succeeded(&reload(&fleet, 2, PERMISSION));
    until("the problem ends", || !is_told(&fleet));
    wait_until_held_by(&fleet, &[3], PERMISSION);

    // No node has promised level 20 meanwhile, so the way back is open.
    fleet.stop(2);
    fleet.level = Some(19);
    fleet.start(2);
    fleet.all_ready();
    fleet.stop(2);
    fleet.level = None;
    fleet.start(2);

    succeeded(&reload(&fleet, 3, PERMISSION));
    fleet.retry_line(1, "members raise-level");
    fleet.wait("the level is 20", |fleet| {
        fleet.status(3).is_some_and(|status| status["level"]["level"] == 20)
    });
    refused(&reload(&fleet, 3, ""), 3, REFUSAL);
    replicate(&fleet, "risen", b"permitted", &[]);
    fleet.stop(3);
    start_refused(&fleet, 3, REFUSAL);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_unused_certificates_of_level_19_accept_plain_links_until_every_member_uses_tls() {
    let Some((_net, mut fleet)) = stopped(FILES) else { return };
    let mode = |fleet: &Fleet, node| fleet.told(node, &["status"])["access"]["tls"].clone();
    // Version 0.1.19 has never read these files.
    set_head(&fleet, 3, &format!("{PERMISSION}\n{}", FILES.replace("node-NODE", "absent")));
    (1..=3).for_each(|node| fleet.start(node));
    fleet.all_ready();
    replicate(&fleet, "mixed", b"one node is plain", &[]);
    assert_eq!(mode(&fleet, 1), "accept");
    wait_until_held_by(&fleet, &[1, 2, 3], "or remove the");
    succeeded(&reload(&fleet, 3, FILES));
    fleet.wait("node 1 has seen node 3 with TLS", |fleet| {
        fs::read_to_string(fleet.root.join("node-1/tls-peers")).is_ok_and(|peers| peers == "2\n3\n")
    });

    // A node that goes back ignores its certificates again, and is still dialled.
    fleet.stop(3);
    set_head(&fleet, 3, "");
    fleet.start(3);
    fleet.all_ready();
    replicate(&fleet, "back", b"one node is plain again", &[]);

    succeeded(&reload(&fleet, 3, FILES));
    fleet.retry_line(1, "members raise-level");
    (1..=3).for_each(|node| assert_eq!(mode(&fleet, node), "require"));
    replicate(&fleet, "risen", b"encrypted", &[]);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_an_older_root_and_a_new_disk_are_refused_with_their_steps() {
    let Some((_net, fleet)) = stopped("") else { return };
    let root = fleet.root.join("node-1");
    // The identity gets the promise of level 15, and its checksum.
    let mut identity = fs::read(root.join("identity")).expect("it is there");
    identity[8] = 15;
    let checksum = crc32fast::hash(&identity[..64]);
    identity[64..].copy_from_slice(&checksum.to_le_bytes());
    fs::write(root.join("identity"), identity).expect("it is written");
    let listing = || {
        let mut find = std::process::Command::new("find");
        printed(&find.arg(&root).args(["-printf", "%p %s %C@\n"]).output().expect("it runs"))
    };
    let before = listing();
    start_refused(&fleet, 1, "first upgrade to version 0.1.19");
    assert_eq!(listing(), before);
    crate::processes::edit_config(&fleet.root, 2, "root = \".\"", "root = \"new\"");
    start_refused(&fleet, 2, "If it replaces a disk");
    assert!(!fleet.root.join("node-2/new").exists());
}
