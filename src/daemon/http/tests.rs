//! Tests of the limits on a request's head and on a connection.

#![cfg_attr(not(feature = "all-tests"), allow(unused, reason = "the other tests use these items"))]

use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};
use std::thread;
use std::time::Instant;

use parking_lot::Mutex;
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use support::wait::until;

use super::super::connection::{HEAD_BYTES_MAX, HEADERS_MAX};
use super::super::request::{REQUEST_TIME, STALL_TIME, extended};
use super::*;
use crate::net::auth::Certificates;

const TOKEN: &str = "POST /v1/change HTTP/1.1\r\nHost: 127.0.0.1:80\r\nAuthorization: Bearer x\r\n";

fn get(headers: &str) -> String {
    format!("GET /livez HTTP/1.1\r\n{headers}\r\n")
}

/// Returns the status with which a server answers, if it may be named as `node-1.example`.
fn status(request: &str) -> u16 {
    let names = vec!["node-1.example".to_owned()];
    let serve = |request: &mut Request| Answer::json(200, request.path().to_owned());
    let server = Server::start(([127, 0, 0, 1], 0).into(), names, || None, serve).expect("a port is free");
    let answer = asked(server.address(), request);
    answer.get(9..12).and_then(|code| code.parse().ok()).expect(&answer)
}

#[track_caller]
fn refused(head: &str, code: u16) {
    assert_eq!(status(head), code, "{head}");
}

#[test]
fn a_request_may_come_in_pieces_and_its_client_may_end_its_direction() {
    let serve = |request: &mut Request| {
        let body = String::from_utf8(request.body().expect("it comes")).expect("text");
        let token = request.authorization().unwrap_or_default();
        Answer::json(
            200,
            format!("{} {}?{} {token} {body}", request.method(), request.path(), request.query()),
        )
    };
    let server =
        Server::start(([127, 0, 0, 1], 0).into(), Vec::new(), || None, serve).expect("a port is free");
    let mut stream = TcpStream::connect(server.address()).expect("it listens");
    stream.set_nodelay(true).expect("set");
    let request =
        TOKEN.replace("/v1/change", "http://10.0.0.1:7500/v1/change?a=b") + "Content-Length: 3\r\n\r\nabc";
    request.bytes().for_each(|byte| stream.write_all(&[byte]).expect("it takes it"));
    stream.shutdown(Shutdown::Write).expect("ended");
    let answer = io::read_to_string(stream).expect("it answers");
    assert!(answer.ends_with("\r\n\r\nPOST /v1/change?a=b Bearer x abc"), "{answer}");
}

#[test]
fn lengths_that_are_missing_too_great_or_no_numbers_are_refused_before_a_body() {
    refused(&format!("{TOKEN}\r\n"), 411);
    refused(&format!("{TOKEN}Transfer-Encoding: chunked\r\n\r\n"), 501);
    refused(&format!("{TOKEN}Transfer-Encoding: chunked\r\nContent-Length: 3\r\n\r\n"), 501);
    for length in ["4194305", "17592186044416"] {
        refused(&format!("{TOKEN}Content-Length: {length}\r\n\r\n"), 413);
    }
    for length in ["", "-1", "+1", "0x1", "1, 1", "1 1", "99999999999999999999999999"] {
        refused(&format!("{TOKEN}Content-Length: {length}\r\n\r\n"), 400);
    }
    refused(&format!("{TOKEN}Content-Length: 1\r\nContent-Length: 2\r\n\r\n"), 400);
    assert_eq!(status(&format!("{TOKEN}Content-Length: 4194304\r\n\r\n")), 200);
}

#[test]
fn heads_that_are_too_long_or_no_heads_are_refused() {
    let long = "x".repeat(HEAD_BYTES_MAX);
    refused(&get(&format!("Host: localhost\r\nX: {long}\r\n")), 431);
    refused(&format!("GET /{long}"), 431);
    refused(&get(&"A: b\r\n".repeat(HEADERS_MAX + 1)), 431);
    for head in ["\0\r\n\r\n", "GET\r\n\r\n", "GET / HTTP/2.0\r\n\r\n", "GET / HTTP/1.1\r\n: x\r\n\r\n"] {
        refused(head, 400);
    }
}

#[test]
fn only_an_address_or_localhost_is_a_host_and_pages_are_not_answered() {
    let good =
        ["127.0.0.1", "127.0.0.1:80", "10.1.2.3:65535", "[::1]", "[fe80::1]:80", "localhost", "LOCALHOST:1"];
    for host in good {
        assert_eq!(status(&get(&format!("Host: {host}\r\n"))), 200, "{host}");
    }
    let bad = [
        "",
        "evil.example",
        "evil.example:80",
        "127.0.0.1.evil.example",
        "localhost.evil.example",
        "127.0.0.1:evil",
        "127.0.0.1:80:80",
        "127.0.0.1@evil.example",
        "[evil.example]",
        "[::1].evil.example",
        "::1",
        "127.1",
    ];
    for host in bad {
        refused(&get(&format!("Host: {host}\r\n")), 403);
    }
    refused(&get("Host: 127.0.0.1\r\nOrigin: http://127.0.0.1\r\n"), 403);
    refused(&get("Host: 127.0.0.1\r\nOrigin: null\r\n"), 403);
    refused(&get(""), 400);
    refused(&get("Host: 127.0.0.1\r\nHost: evil.example\r\n"), 400);
    assert_eq!(status("GET /livez HTTP/1.0\r\n\r\n"), 200, "HTTP/1.0 knows no hosts");
}

#[test]
fn a_name_that_the_operator_allows_is_a_host_and_a_target_may_have_its_own() {
    for host in ["node-1.example", "NODE-1.example:7500"] {
        assert_eq!(status(&get(&format!("Host: {host}\r\n"))), 200, "{host}");
    }
    for host in ["node-2.example", "x.node-1.example", "node-1.example.evil:80"] {
        assert_eq!(status(&get(&format!("Host: {host}\r\n"))), 403, "{host}");
    }
    let absolute = |host| status(&format!("GET http://{host}/v1/status HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n"));
    assert_eq!(absolute("10.0.0.1:7500"), 200);
    assert_eq!(absolute("evil.example"), 403, "its host counts before the header");
}

fn echo(request: &mut Request) -> Answer {
    request.body().map_or_else(Answer::refusal, Answer::content)
}

fn serving(address: SocketAddr) -> Server {
    Server::start(address, Vec::new(), || None, echo).expect("a port is free")
}

fn asked(address: SocketAddr, request: &str) -> String {
    let mut stream = TcpStream::connect(address).expect("it listens");
    stream.write_all(request.as_bytes()).expect("it takes it");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).expect("it answers");
    answer
}

#[test]
fn a_full_table_or_a_stop_closes_connections_that_still_send() {
    let server = serving(([127, 0, 0, 1], 0).into());
    let one = |_| TcpStream::connect(server.address()).expect("it listens");
    let mut silent: Vec<_> = (0..3 * 64).map(one).collect();
    for stream in &mut silent {
        let _shut_already = stream.write_all(TOKEN.as_bytes());
    }
    let answer = asked(server.address(), &format!("{TOKEN}Content-Length: 2\r\n\r\nhi"));
    assert!(answer.starts_with("HTTP/1.1 200 OK\r\n") && answer.ends_with("\r\n\r\nhi"), "{answer}");
    let eldest = silent[0].read(&mut [0; 10]);
    assert!(!eldest.is_ok_and(|count| count > 0), "it was shut down without a word");
    drop(server);
    // A server that waited for this request would have answered 408 in the end.
    let youngest = silent.last_mut().expect("there are many").read(&mut [0; 10]);
    assert!(!youngest.is_ok_and(|count| count > 0), "stopping shut it down without a word");
}

#[test]
fn expect_continue_is_answered_and_a_large_body_gets_its_refusal() {
    let server = serving(([127, 0, 0, 1], 0).into());
    let mut stream = TcpStream::connect(server.address()).expect("it listens");
    let head = format!("{TOKEN}Content-Length: 2\r\nExpect: 100-continue\r\n\r\n");
    stream.write_all(head.as_bytes()).expect("it takes it");
    let mut told = [0; 25];
    let mut answer = String::new();
    stream.read_exact(&mut told).expect("it answers");
    assert_eq!(String::from_utf8_lossy(&told), "HTTP/1.1 100 Continue\r\n\r\n");
    stream.write_all(b"hi").expect("it takes it");
    stream.read_to_string(&mut answer).expect("it answers");
    assert!(answer.starts_with("HTTP/1.1 200 OK\r\n") && answer.ends_with("\r\n\r\nhi"), "{answer}");
    let much = "x".repeat(100_000);
    let answer = asked(server.address(), &format!("{TOKEN}Content-Length: 5000000\r\n\r\n{much}"));
    assert!(answer.starts_with("HTTP/1.1 413 "), "{answer}");
}

#[test]
fn a_body_that_does_not_come_in_time_is_refused() {
    let server = serving(([127, 0, 0, 1], 0).into());
    let answer =
        asked(server.address(), &format!("{TOKEN}Content-Length: 9\r\nExpect: 100-continue\r\n\r\n"));
    assert!(answer.starts_with("HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 408"), "{answer}");
}

#[test]
fn a_busy_server_refuses_new_clients_and_a_stop_completes_its_answers() {
    let began = Arc::new(Mutex::new(0));
    let barrier = Arc::new(Mutex::new(()));
    let counted = Arc::clone(&began);
    let closed = Arc::clone(&barrier);
    let serve = move |_: &mut Request| {
        *counted.lock() += 1;
        drop(closed.lock());
        Answer::json(200, "late".to_owned())
    };
    let server =
        Server::start(([127, 0, 0, 1], 0).into(), Vec::new(), || None, serve).expect("a port is free");
    let address = server.address();
    let held = barrier.lock();
    let one = move |_| thread::spawn(move || asked(address, &get("Host: localhost\r\n")));
    let askers: Vec<_> = (0..64).map(one).collect();
    while *began.lock() < 64 {
        thread::sleep(Duration::from_millis(5));
    }
    let answer = asked(address, &get("Host: localhost\r\n"));
    assert!(answer.starts_with("HTTP/1.1 503 ") && answer.contains("\r\nRetry-After: 1\r\n"), "{answer}");
    let stopped = thread::spawn(move || drop(server));
    thread::sleep(Duration::from_millis(50));
    assert!(!stopped.is_finished(), "those being answered are waited for");
    drop(held);
    for asker in askers {
        assert!(asker.join().expect("it is answered").ends_with("late"));
    }
    stopped.join().expect("it ends");
}

/// Returns the settings of a server with a certificate for `localhost`, and those of a client that trusts it.
fn both_ends() -> (Arc<ServerConfig>, Arc<ClientConfig>) {
    let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]).expect("made");
    let own = made.cert.pem();
    let key = made.signing_key.serialize_pem();
    let server =
        Certificates::from_pem(own.as_bytes(), own.as_bytes(), key.as_bytes()).expect("sound").https();
    let mut roots = RootCertStore::empty();
    roots.add(made.cert.der().clone()).expect("sound");
    let client = ClientConfig::builder_with_provider(Arc::clone(server.crypto_provider()));
    let client = client.with_safe_default_protocol_versions().expect("TLS 1.3");
    (server, Arc::new(client.with_root_certificates(roots).with_no_client_auth()))
}

fn asked_with_tls(address: SocketAddr, client: &Arc<ClientConfig>) -> String {
    let connection = ClientConnection::new(Arc::clone(client), "localhost".try_into().expect("a name"));
    let socket = TcpStream::connect(address).expect("it listens");
    let mut stream = StreamOwned::new(connection.expect("sound"), socket);
    let mut answer = String::new();
    stream.write_all(get("Host: localhost\r\n").as_bytes()).expect("it speaks TLS");
    stream.read_to_string(&mut answer).expect("it answers");
    answer
}

/// Regression test: every byte of a handshake renewed the time limit, also that of the refusal. Such clients kept all
/// permits, and the server could not stop.
#[test]
fn clients_that_drag_out_a_handshake_are_ended() {
    let (tls, client) = both_ends();
    let server = Server::start(([127, 0, 0, 1], 0).into(), Vec::new(), move || Some(Arc::clone(&tls)), echo);
    let server = server.expect("a port is free");
    let one = |number| (number, 0, TcpStream::connect(server.address()).expect("it listens"));
    let mut slow: Vec<_> = (0..CONNECTIONS_MAX).map(one).collect();
    let begun = Instant::now();
    // Each client sends the head of a long record and then its bytes. Half of them begin when their time is over.
    until("the server has closed all connections", || {
        slow.retain_mut(|(number, sent, socket)| {
            if *number % 2 == 0 && begun.elapsed() < REQUEST_TIME + Duration::from_millis(300) {
                return true;
            }
            *sent += 1;
            socket.write(&[[22, 3, 1, 63].get(*sent - 1).copied().unwrap_or(0)]).is_ok()
        });
        slow.is_empty()
    });
    assert!(asked_with_tls(server.address(), &client).starts_with("HTTP/1.1 200 "));
}

/// Regression test: the refusal was plain text, which a client took for a corrupt message.
#[test]
fn with_tls_a_client_that_is_turned_away_can_read_why() {
    let (tls, client) = both_ends();
    let barrier = Arc::new((Mutex::new(0), Mutex::new(())));
    let theirs = Arc::clone(&barrier);
    let serve = move |request: &mut Request| {
        *theirs.0.lock() += 1;
        drop(theirs.1.lock());
        echo(request)
    };
    let server = Server::start(([127, 0, 0, 1], 0).into(), Vec::new(), move || Some(Arc::clone(&tls)), serve);
    let server = server.expect("a port is free");
    thread::scope(|scope| {
        let _held = barrier.1.lock();
        for count in 1..=CONNECTIONS_MAX {
            scope.spawn(|| asked_with_tls(server.address(), &client));
            until("the handler runs", || *barrier.0.lock() == count);
        }
        let _silent: Vec<_> = (0..2 * REFUSED_MAX).map(|_| TcpStream::connect(server.address())).collect();
        let answer = asked_with_tls(server.address(), &client);
        assert!(answer.starts_with("HTTP/1.1 503 "), "{answer}");
    });
}

#[test]
fn a_plain_client_of_a_port_with_tls_is_told_so() {
    let (tls, _) = both_ends();
    let server = Server::start(([127, 0, 0, 1], 0).into(), Vec::new(), move || Some(Arc::clone(&tls)), echo);
    let answer = asked(server.as_ref().expect("a port is free").address(), &get("Host: localhost\r\n"));
    assert!(answer.starts_with("HTTP/1.1 400 ") && answer.contains("use https"), "{answer}");
}

#[test]
fn a_server_starts_and_stops_in_a_task_of_another_runtime_and_frees_its_port() {
    let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
    runtime.block_on(async {
        let address = serving(([127, 0, 0, 1], 0).into()).address();
        let server = serving(address);
        assert!(asked(server.address(), &get("Host: localhost\r\n")).starts_with("HTTP/1.1 200 "));
    });
}

#[test]
fn progress_extends_a_deadline_up_to_the_stall_time() {
    let begun = tokio::time::Instant::now();
    assert_eq!(extended(begun, 8 << 10), begun + Duration::from_secs(2));
    assert!(extended(begun, 4 << 20) <= tokio::time::Instant::now() + STALL_TIME);
}

/// Size of an answer that does not fit into the buffers of a connection.
const LARGE_BYTES: usize = 8 << 20;

fn serving_much() -> Server {
    let serve = |request: &mut Request| {
        let answer = echo(request);
        Answer { bytes: vec![b'x'; if answer.code == 200 { LARGE_BYTES } else { 0 }], ..answer }
    };
    Server::start(([127, 0, 0, 1], 0).into(), Vec::new(), || None, serve).expect("a port is free")
}

/// Regression test: a body and an answer had five seconds each, so `fetch` never got a chunk at 1 Mbit/s.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "long tier"]
fn long_a_slow_but_steady_client_sends_its_body_and_gets_its_answer() {
    let server = serving_much();
    let mut stream = TcpStream::connect(server.address()).expect("it listens");
    let mut part = [b'y'; 8 << 10];
    write!(stream, "{TOKEN}Content-Length: {}\r\n\r\n", 14 * part.len()).expect("sent");
    for _ in 0..14 {
        thread::sleep(Duration::from_millis(500));
        stream.write_all(&part).expect("sent");
    }
    for _ in 0..14 {
        thread::sleep(Duration::from_millis(500));
        stream.read_exact(&mut part).expect("it answers");
    }
    // Closing a socket with these bytes unread would discard the end of the answer.
    stream.write_all(b"\r\n").expect("sent");
    assert!(14 * part.len() + stream.read_to_end(&mut Vec::new()).expect("it answers") > LARGE_BYTES);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "long tier"]
fn long_clients_that_do_not_read_block_neither_others_nor_a_stop() {
    let server = serving_much();
    let request = get("Host: localhost\r\n");
    let begun = Instant::now();
    let stalled = |_| {
        let mut stream = TcpStream::connect(server.address()).expect("it listens");
        stream.write_all(request.as_bytes()).and_then(|()| stream.read_exact(&mut [0])).expect("it answers");
        stream
    };
    let _stalled: Vec<_> = (0..CONNECTIONS_MAX).map(stalled).collect();
    thread::sleep(Duration::from_secs(5));
    assert!(asked(server.address(), &request).starts_with("HTTP/1.1 200 "));
    drop(server);
    assert!(begun.elapsed() < STALL_TIME, "the server waited for the deadlines");
}
