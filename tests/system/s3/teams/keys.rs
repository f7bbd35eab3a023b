//! Tests of `ringway key`, and of files of keys that change or differ.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;

use serde_json::json;

use crate::cluster::fleet::Fleet;
use crate::cluster::space::Net;
use crate::processes::{add_config, edit_config};
use crate::s3::store::{SECRET, Store, upload};
use support::binary::{both_outputs, chmod, files, printed, refused, succeeded, write};
use support::s3::Request;
use support::wait::PATIENCE;

/// Adds a key, and returns its secret.
fn add(store: &Store, node: u64, words: &str) -> String {
    store.told(node, &format!("key add {words}"))["secret"].as_str().expect("it is told once").to_owned()
}

/// Returns the status and the error code of a request with a key. A node that does not listen has none.
fn answer(store: &Store, node: u64, key: (&str, &str), line: &str) -> String {
    let reply = Request { key, ..store.request(node, line) }.try_send(b"", PATIENCE);
    reply.map(|reply| reply.error().trim().to_owned()).unwrap_or_default()
}

fn has_problem(store: &Store, node: u64, words: &str) -> bool {
    store.fleet.status(node).is_some_and(|status| status["problems"].to_string().contains(words))
}

#[test]
fn a_key_has_its_rights_until_it_is_removed_and_its_secret_is_told_once() {
    let mut store = Store::found(1, "1");
    store.done(1, "PUT /data", b"");
    let secret = add(&store, 1, "team --bucket s3://data/");
    let reader = add(&store, 1, "reader --read-only");
    for (key, line, expected) in [
        (("team", &*secret), "PUT /data/a", "200"),
        (("team", &secret), "PUT /other", "403 AccessDenied"),
        (("team", &reader), "GET /data/a", "403 SignatureDoesNotMatch"),
        (("reader", &reader), "GET /data/a", "200"),
        (("reader", &reader), "DELETE /data/a", "403 AccessDenied"),
    ] {
        assert_eq!(answer(&store, 1, key, line), expected, "{line}");
    }
    refused(&store.run(1, "key add team"), 1, "has a key with this id");
    refused(&store.run(1, "key add all"), 1, "the file of keys of node 1 has this id");
    refused(&store.run(1, "key remove all"), 1, "delete it from the file");
    refused(&store.run(1, "key remove taem"), 1, "has no key");
    assert!(both_outputs(&store.run(1, &format!("key add {}", "a".repeat(129)))).contains("at most 128"));
    let buckets = Vec::from_iter((0..100).map(|number| format!("{number:063}"))).join(",");
    add(&store, 1, &format!("wide --bucket {buckets}"));
    let told = both_outputs(&store.run(1, "key add typo --bucket data,dtaa"));
    assert!(told.contains("bucket dtaa does not exist") && !told.contains("bucket data"), "{told}");
    let listed = store.told(1, "key list");
    assert_eq!(
        listed["keys"][1],
        json!({"id": "team", "read_only": false, "buckets": ["data"], "is_of_file": false})
    );

    let shown = store.fleet.root.join("shown");
    fs::create_dir(&shown).expect("made");
    store.told(1, &format!("support {}/support", shown.display()));
    store.told(1, &format!("backup create {}/backups", shown.display()));
    let texts = files(&shown).into_values().map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
    assert!(texts.chain([listed.to_string(), store.fleet.log(1)]).all(|text| !text.contains(&secret)));
    let log = fs::metadata(store.fleet.root.join("node-1/cluster")).expect("the cluster's log");
    assert_eq!(log.permissions().mode() & 0o077, 0);

    store.told(1, "key remove team");
    assert_eq!(answer(&store, 1, ("team", &secret), "GET /data/a"), "403 InvalidAccessKeyId");
    store.fleet.kill(1);
    store.fleet.start(1);
    store.fleet.all_ready();
    assert_eq!(answer(&store, 1, ("team", &secret), "GET /data/a"), "403 InvalidAccessKeyId");
    assert_eq!(answer(&store, 1, ("reader", &reader), "GET /data/a"), "200");
}

/// Begins each kind of request with a body at a node, removes their key, and sends the rest of the bodies.
fn assert_that_a_removal_ends_requests(store: &Store, node: u64) {
    store.done(1, "PUT /data/a", b"of the owner");
    let secret = add(store, 1, "team");
    let (completion, parts) = upload(store, 1, "/data/a", &[b"of the team"]);
    let part = completion.replace("POST", "PUT").replace('?', "?partNumber=2&");
    let requests: [(&str, &[u8]); 5] = [
        ("PUT /data/a", b"of the team"),
        ("PUT /data/a", &vec![7; 700_000]),
        (&part, b"part"),
        (&completion, &parts),
        ("POST /data?delete=", b"<Delete><Object><Key>a</Key></Object></Delete>"),
    ];
    let begun = requests.map(|(line, body)| {
        let request = Request { key: ("team", &secret), ..store.request(node, line) };
        let mut stream = TcpStream::connect(request.address).expect("it listens");
        stream.set_read_timeout(Some(PATIENCE)).expect("a socket");
        let head = request.with("expect", "100-continue").head(body);
        stream.write_all(head.as_bytes()).expect("the socket has room");
        let mut admitted = [0; b"HTTP/1.1 100 Continue\r\n\r\n".len()];
        stream.read_exact(&mut admitted).expect("the node asks for the body");
        assert!(admitted.starts_with(b"HTTP/1.1 100"), "{line}");
        (stream, line, body)
    });
    store.told(1, "key remove team");
    for (mut stream, line, body) in begun {
        // The node may refuse, and close the connection, before the last byte.
        let _sent = stream.write_all(body);
        let mut status = [0; b"HTTP/1.1 403".len()];
        if stream.read_exact(&mut status).is_ok() {
            assert_eq!(String::from_utf8_lossy(&status), "HTTP/1.1 403", "{line}");
        }
    }
    assert_eq!(store.done(1, "GET /data/a", b"").text(), "of the owner");
    assert_eq!(store.done(1, &completion.replace("POST", "GET"), b"").all("PartNumber"), ["1"]);
}

/// A slow put began before `key remove`, committed after it, and replaced the owner's later put.
#[test]
fn a_request_that_has_begun_changes_nothing_after_its_key_is_removed() {
    let store = Store::found(1, "1");
    store.done(1, "PUT /data", b"");
    assert_that_a_removal_ends_requests(&store, 1);

    let bytes = 24 << 20;
    store.done(1, "PUT /data/large", &vec![7; bytes]);
    let secret = add(&store, 1, "reader");
    let request = Request { key: ("reader", &secret), ..store.request(1, "GET /data/large") };
    let mut stream = TcpStream::connect(request.address).expect("it listens");
    stream.set_read_timeout(Some(PATIENCE)).expect("a socket");
    stream.write_all(request.head(b"").as_bytes()).expect("the socket has room");
    stream.read_exact(&mut [0; 1000]).expect("the download begins");
    store.told(1, "key remove reader");
    let mut rest = Vec::new();
    let _cut_off = stream.read_to_end(&mut rest);
    assert!(rest.len() < bytes - 1000, "the download has gone on");
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_removal_also_ends_the_requests_that_a_node_passes_on() {
    let mut store = Store::prepare(Fleet::temporary(3), "1\ncopies = 1");
    store.fleet.found();
    store.insist(1, "PUT /data", &[], b"").succeeded();
    (1..=3).for_each(|node| assert_that_a_removal_ends_requests(&store, node));
}

/// The node's own log has the key, and not its removal.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_that_has_missed_a_removal_is_named_and_never_takes_the_key_after_a_start() {
    let mut store = Store::found(3, "1");
    store.done(1, "PUT /data", b"");
    let secret = add(&store, 2, "team");
    let key = ("team", &*secret);
    (1..=3).for_each(|node| assert_eq!(answer(&store, node, key, "PUT /data/a"), "200"));
    store.fleet.stop(3);
    refused(&store.run(1, "key remove team"), 9, "node 3 has not confirmed");
    (1..=2).for_each(|node| assert_eq!(answer(&store, node, key, "GET /data/a"), "403 InvalidAccessKeyId"));
    (1..=2).for_each(|node| store.fleet.stop(node));

    let mut plan = store.fleet.command(3);
    let plan = plan.args(["recover", "--config"]).arg(store.fleet.config(3)).output().expect("it runs");
    assert!(printed(&plan).contains("These access keys stay valid: team."), "{plan:?}");
    store.fleet.start(3);
    // This request needs no shard to be refused, so the 503 is about the key.
    let alone = store.fleet.wait_some("node 3 listens", |_| {
        Some(answer(&store, 3, key, "GET /A")).filter(|told| !told.is_empty())
    });
    assert_eq!(alone, "503 ServiceUnavailable");
    assert_eq!(answer(&store, 3, ("all", SECRET), "GET /A"), "400 InvalidBucketName");
    store.fleet.start(1);
    store.fleet.wait("node 3 knows the removal", |_| match answer(&store, 3, key, "GET /A").as_str() {
        "503 ServiceUnavailable" => false,
        "403 InvalidAccessKeyId" => true,
        other => panic!("the removed key got {other}"),
    });
}

/// A node that missed a reload kept a replaced key, and the verdict was `healthy`.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_changed_file_of_keys_is_taken_up_and_files_that_differ_are_a_problem() {
    let mut store = Store::prepare(Fleet::temporary(2), "1");
    let own_file = |text: &str| {
        write(&store.fleet.root, "keys-2", text.as_bytes());
        chmod(store.fleet.root.join("keys-2"), 0o600);
    };
    let key = |id: &str| format!("[[key]]\nid = '{id}'\nsecret = '{SECRET}'\n");
    own_file(&key("all"));
    edit_config(&store.fleet.root, 2, "../keys", "../keys-2");
    store.fleet.found();
    let own_file = |text: &str| write(&store.fleet.root, "keys-2", text.as_bytes());
    add(&store, 1, "team");

    own_file(&(key("next") + &key("team")));
    store.fleet.wait("the new key works", |_| answer(&store, 2, ("next", SECRET), "GET /") == "200");
    assert_eq!(answer(&store, 2, ("all", SECRET), "GET /"), "403 InvalidAccessKeyId");
    assert_eq!(answer(&store, 2, ("team", SECRET), "GET /"), "403 InvalidAccessKeyId");
    store.fleet.wait("both tell", |_| {
        has_problem(&store, 1, "those of node 2") && has_problem(&store, 2, "both have it")
    });
    refused(&store.run(1, "cluster --check-at notice"), 8, "");

    own_file("[[key]]\nid = ");
    store.fleet.wait("the flaw is told", |_| has_problem(&store, 2, "the old ones stay"));
    assert_eq!(answer(&store, 2, ("next", SECRET), "GET /"), "200");
    own_file(&key("all"));
    store.fleet.wait("the problems end", |_| (1..=2).all(|node| !has_problem(&store, node, "keys")));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_secret_crosses_no_plain_link_beyond_loopback_unless_that_is_allowed() {
    let skip = |why| support::skip(format!("network namespaces with veth links and a bridge ({why})"));
    let Ok((network, spaces)) = Net::new(4).map_err(skip) else { return };
    let addresses = network.addresses();
    let mut store = Store::prepare(Fleet::known_as(&addresses, &addresses, spaces), "1");
    store.fleet.found_three();
    store
        .fleet
        .wait("the key is refused", |_| both_outputs(&store.run(1, "key add team")).contains("unencrypted"));
    add_config(&store.fleet.root, 2, "plain_beyond_loopback = true\n");
    succeeded(&store.run(2, "reload"));
    store.fleet.retry_line(2, "key add team");
    store.fleet.wait("node 1 tells", |_| has_problem(&store, 1, "may travel unencrypted"));
    store.fleet.start(4);
    let join = format!("members add --node 4 --address {} --within 0", addresses[3]);
    refused(&store.run(1, &join), 1, "would travel unencrypted");
    store.fleet.retry_line(2, &join);
    store.fleet.wait("node 4 has the key", |_| printed(&store.run(4, "key list")).contains("team"));
}
