//! Tests attempts that their clients have given up, and calls that share the id of an SDK.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::thread::{scope, sleep};
use std::time::Duration;

use super::store::{Store, upload};
use support::binary::content;
use support::s3::Request;

const DELETION: &[u8] = b"<Delete><Object><Key>k</Key></Object></Delete>";
/// Time in which a request gets as far as it can. A slower machine only makes the test weaker.
const UNDER_WAY: Duration = Duration::from_millis(500);

type Sent<'a> = (Request<'a>, &'a [u8]);

/// Makes the state that each of the `writes` changes.
fn fill(store: &Store, node: u64) {
    ["PUT /data", "PUT /kept", "PUT /data/source"].iter().for_each(|line| drop(store.done(node, line, b"")));
    store.request(node, "DELETE /gone").send(b"");
    store.done(node, "PUT /data/k", b"new");
}

fn writes(store: &Store, node: u64) -> Vec<Sent<'static>> {
    vec![
        (store.request(node, "PUT /data/k"), b"old"),
        (store.request(node, "PUT /data/k"), &[7; 20_000]),
        (store.request(node, "PUT /data/k").with("if-match", "*"), b"old"),
        (store.request(node, "PUT /data/k").with("x-amz-copy-source", "data/source"), b""),
        (store.request(node, "DELETE /data/k"), b""),
        (store.request(node, "POST /data?delete="), DELETION),
        (store.request(node, "PUT /gone"), b""),
        (store.request(node, "DELETE /kept"), b""),
    ]
}

#[track_caller]
fn assert_unchanged(store: &Store, node: u64) {
    assert_eq!(store.done(node, "GET /", b"").all("Name"), ["data", "kept"]);
    assert!(store.done(node, "GET /data/k", b"").body == b"new");
}

/// Sends requests, and closes their connections without an answer. Returns their number.
fn abandon(requests: Vec<Sent<'_>>) -> u64 {
    let open = Vec::from_iter(requests.into_iter().map(|(request, body)| {
        let mut stream = TcpStream::connect(request.address).expect("it listens");
        stream.write_all(&[request.head(body).as_bytes(), body].concat()).expect("the socket has room");
        stream
    }));
    sleep(UNDER_WAY);
    open.len() as u64
}

/// Returns the number of clients' requests that a node has ended.
fn ended(store: &Store, node: u64) -> u64 {
    let status = store.fleet.wait_some("the node answers", |fleet| fleet.status(node));
    let operations = status["s3"]["operations"].as_array().expect("a list");
    operations.iter().filter_map(|operation| operation["requests"].as_u64()).sum()
}

fn attempt(request: Request<'_>, id: usize, number: u32) -> Request<'_> {
    request.with("amz-sdk-invocation-id", id).with("amz-sdk-request", format!("attempt={number}; max=3"))
}

/// Returns a filled cluster, the only holder of its shard, and a node that passes requests on.
fn relaying() -> (Store, u64, u64) {
    let store = Store::found(3, "1\ncopies = 1");
    let holder = store.fleet.wait_some("the shard has one node", |fleet| {
        let holds = |node: &u64| fleet.status(*node).is_none_or(|one| !one["shards"][0].is_null());
        let holders = Vec::from_iter(fleet.numbers().filter(holds));
        (holders.len() == 1).then(|| holders[0])
    });
    let door = holder % 3 + 1;
    fill(&store, door);
    (store, holder, door)
}

/// A node woke from a pause, and committed the requests in its sockets. Their clients had long gone on.
#[test]
fn a_node_that_wakes_commits_nothing_for_clients_that_have_left() {
    let store = Store::found(1, "1");
    fill(&store, 1);
    let (line, parts) = upload(&store, 1, "/data/k", &[b"part"]);
    let part = line.replace("POST", "PUT").replace('?', "?partNumber=1&");
    let mut all = writes(&store, 1);
    all.extend([(store.request(1, &line), &parts[..]), (store.request(1, &part), &b"other"[..])]);
    let mut due = ended(&store, 1);
    store.fleet.while_frozen(1, || due += abandon(all));
    store.fleet.wait("the requests end", |_| ended(&store, 1) >= due);
    assert_unchanged(&store, 1);
    store.done(1, &line, &parts);
    assert_eq!(store.done(1, "GET /data/k", b"").text(), "part");
}

/// Writes waited for a majority or were with a leader that died. Their node then sent them to the next leader.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_new_leader_gets_no_write_whose_client_has_left() {
    let mut store = Store::found(3, "1");
    (1..=3).for_each(|node| fill(&store, node));
    let leader = store.fleet.wait_leader();
    let [node, third] = [leader % 3 + 1, (leader + 1) % 3 + 1];
    let (line, parts) = upload(&store, node, "/data/k", &[&content(1, 600_000)]);
    let mut all = writes(&store, node);
    all.push((store.request(node, &line), &parts));
    let before = ended(&store, node);
    [leader, third].iter().for_each(|other| store.fleet.signal(*other, libc::SIGSTOP));
    sleep(UNDER_WAY / 5);
    let due = before + abandon(all);
    store.fleet.kill(leader);
    store.fleet.signal(third, libc::SIGCONT);
    store.fleet.wait("the requests end", |_| ended(&store, node) >= due);
    store.fleet.wait("the shard reads", |_| store.request(node, "HEAD /data").send(b"").status == 200);
    assert_unchanged(&store, node);
}

/// The holder of the shard committed what another node had passed on before its pause.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_relayed_write_ends_with_its_client() {
    let (store, holder, door) = relaying();
    let before = ended(&store, door);
    store.fleet.while_frozen(holder, || {
        let due = before + abandon(writes(&store, door));
        store.fleet.wait("the requests end", |_| ended(&store, door) >= due);
        sleep(UNDER_WAY);
    });
    store.fleet.all_ready();
    sleep(UNDER_WAY);
    assert_unchanged(&store, door);
}

/// A network can deliver an attempt after the next one, and before the end of its connection.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_no_relayed_attempt_commits_after_its_call_has_succeeded() {
    let (store, _, door) = relaying();
    for (id, [first, late, class]) in [[2, 1, 4], [1, 2, 2], [3, 2, 2]].into_iter().enumerate() {
        for (one, again) in writes(&store, door).into_iter().zip(writes(&store, door)) {
            let line = one.0.line;
            attempt(one.0, id, first).send(one.1).succeeded();
            fill(&store, door);
            let status = attempt(again.0, id, late).send(again.1).status;
            assert_unchanged(&store, door);
            assert_eq!(u32::from(status) / 100, class, "{line}: attempt {late} after {first}");
        }
    }
    // The first attempt of a forked process is a new call.
    for _fork in 0..3 {
        attempt(store.request(door, "PUT /data/k"), 9, 1).send(b"fork").succeeded();
        assert_eq!(store.done(door, "GET /data/k", b"").text(), "fork");
        fill(&store, door);
    }
}

/// Place at which attempts stay until their calls have succeeded at another node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Pause {
    BeforeLastByte,
    InSocket,
    /// The node waits for its majority.
    BeforeConfirmation,
    /// The proposal is with a leader that dies, so the node sends it again.
    AfterProposal,
}

/// Returns the writes, and that of a part.
fn writes_and_part<'a>(store: &Store, node: u64, part: &'a str) -> Vec<Sent<'a>> {
    let mut all: Vec<Sent<'a>> = writes(store, node);
    all.push((store.request(node, part), &[8; 20_000]));
    all
}

/// Freezes a node with attempts, repeats them at another one, writes again, and lets the node go on. Returns
/// whether the buckets, the key and the part have stayed as they were written last.
fn overtake(store: &mut Store, pause: Pause, number: u32) -> [bool; 3] {
    let leader = store.fleet.wait_leader();
    let node = leader % 3 + 1;
    let other = node % 3 + 1;
    fill(store, node);
    let (line, parts) = upload(store, other, "/data/parts", &[b"new"]);
    let part = line.replace("POST", "PUT").replace('?', "?partNumber=1&");
    let frozen = match pause {
        Pause::BeforeLastByte => vec![],
        Pause::InSocket => vec![node],
        Pause::BeforeConfirmation => vec![leader, other],
        Pause::AfterProposal => vec![leader],
    };
    frozen.iter().for_each(|one| store.fleet.signal(*one, libc::SIGSTOP));
    let open = Vec::from_iter(writes_and_part(store, node, &part).into_iter().map(|(request, body)| {
        let mut stream = TcpStream::connect(request.address).expect("it listens");
        let mut bytes = [attempt(request, pause as usize, number).head(body).as_bytes(), body].concat();
        let rest = bytes.split_off(bytes.len() - usize::from(pause == Pause::BeforeLastByte));
        stream.write_all(&bytes).expect("the socket has room");
        (stream, rest)
    }));
    sleep(UNDER_WAY / 3);
    store.fleet.signal(node, libc::SIGSTOP);
    if frozen.contains(&leader) {
        store.fleet.kill(leader);
        store.fleet.start(leader);
        store.fleet.signal(other, libc::SIGCONT);
    }
    store.fleet.wait("the shard reads", |_| store.request(other, "HEAD /data").send(b"").status == 200);
    for (request, body) in writes_and_part(store, other, &part) {
        fill(store, other);
        attempt(request, pause as usize, number + 1).send(body).succeeded();
    }
    fill(store, other);
    store.done(other, &part, b"new");
    store.fleet.signal(node, libc::SIGCONT);
    for (mut stream, rest) in open {
        let _any_end = stream.write_all(&rest).and_then(|()| stream.read_to_end(&mut Vec::new()));
    }
    store.fleet.all_ready();
    [
        store.done(other, "GET /", b"").all("Name") == ["data", "kept"],
        store.request(other, "GET /data/k").send(b"").body == b"new",
        store.request(other, &line).send(&parts).status == 200,
    ]
}

/// A proxy kept the connections of abandoned attempts open. Their node woke, and undid what the clients had written
/// after their calls.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_no_attempt_commits_after_its_call_has_succeeded_wherever_it_has_paused() {
    let mut store = Store::found(3, "1");
    let pauses = [
        (Pause::InSocket, 1),
        (Pause::BeforeLastByte, 2),
        (Pause::BeforeConfirmation, 1),
        (Pause::AfterProposal, 1),
    ];
    assert_eq!(pauses.map(|(pause, number)| overtake(&mut store, pause, number)), [[true; 3]; 4]);
}

/// A later attempt may find its result there already. The earlier one then undid the next write all the same.
#[test]
fn a_success_without_a_change_ends_the_earlier_attempts_and_a_fork_loses_no_write() {
    let store = Store::found(1, "1");
    fill(&store, 1);
    let sent = |line, number| attempt(store.request(1, line), 1, number);
    store.done(1, "PUT /gone", b"");
    sent("PUT /gone", 2).send(b"").succeeded();
    store.done(1, "DELETE /data/k", b"");
    assert_eq!(sent("DELETE /data/k", 2).with("if-match", "*").send(b"").error(), "404 NoSuchKey");
    sent("PUT /data/k", 3).send(b"old").succeeded();
    sent("POST /data/k?uploads=", 2).send(b"").succeeded();
    fill(&store, 1);
    let late = [
        sent("POST /data/k?uploads=", 1).send(b""),
        sent("PUT /gone", 1).send(b""),
        sent("DELETE /data/k", 1).with("if-match", "*").send(b""),
        sent("PUT /data/k", 1).send(b"old"),
        sent("PUT /data/k", 2).send(b"old"),
    ];
    assert_eq!(late.map(|reply| reply.error()), ["400 RequestTimeout"; 5]);
    assert_unchanged(&store, 1);
    sent("PUT /data/k", 3).send(b"old").succeeded();
    assert_eq!(store.done(1, "GET /data/k", b"").text(), "old");
}

/// The attempts of one call reach the holder straight, and through another node.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_relayed_and_direct_attempts_end_each_other() {
    let (store, holder, door) = relaying();
    // In the last call, the third attempt succeeds through the receipt of the first.
    let calls = [(&[2][..], holder, door, 1), (&[2], door, holder, 1), (&[1, 3], door, holder, 2)];
    for (id, (numbers, first, second, late)) in calls.into_iter().enumerate() {
        let put = |node, number| attempt(store.request(node, "PUT /data/k"), id, number).send(b"old");
        numbers.iter().for_each(|number| drop(put(first, *number).succeeded()));
        fill(&store, door);
        assert_eq!(put(second, late).error(), "400 RequestTimeout", "call {id}");
        assert_unchanged(&store, door);
    }
}

/// Forked processes send the same id. All of them were told that they had won, or got 400 for another content.
#[test]
fn of_forked_clients_one_wins_a_condition() {
    let store = &Store::found(1, "1");
    store.done(1, "PUT /data", b"");
    (0..4).for_each(|fork| drop(store.done(1, &format!("PUT /data/{fork}"), &[fork])));
    for kind in ["equal", "large", "own", "copy"] {
        let write = |fork: usize, number| {
            let line = format!("PUT /data/{kind}");
            let request = attempt(store.request(1, &line), 1, number).with("if-none-match", "*");
            let reply = match kind {
                "equal" => request.send(b"taken"),
                "large" => request.send(&[7; 20_000]),
                // Contents that end with their CRC-32 all have the same one.
                "own" => {
                    let text = fork.to_string().into_bytes();
                    request.send(&[&text[..], &crc32fast::hash(&text).to_le_bytes()].concat())
                }
                _ => request.with("x-amz-copy-source", format!("data/{fork}")).send(b""),
            };
            reply.status
        };
        let mut answers = scope(|scope| {
            [0, 1, 2, 3]
                .map(|fork| scope.spawn(move || (write(fork, 1), fork)))
                .map(|one| one.join().expect("it is answered"))
        });
        answers.sort_unstable();
        assert_eq!(answers.map(|(status, _)| status), [200, 412, 412, 412], "{kind}");
        let [(_, winner), (_, loser), ..] = answers;
        assert_eq!([write(winner, 2), write(winner, 12), write(loser, 1)], [200, 200, 412], "{kind}");
        if matches!(kind, "own" | "copy") {
            assert_eq!(write(loser, 2), 412, "{kind}");
        }
    }
}
