//! Tests malicious requests to a node's admin port: lengths beyond any memory, bodies that never arrive, and names to
//! which a browser was lured. The node continues to run, and stops on request.

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;

use crate::bad_input::tools::{cluster, terminated};
use crate::processes::{Place, admin, pids_of, status_of};
use support::binary::write;
use support::wait::{PATIENCE, until_some};

fn send(address: &str, request: &str) -> TcpStream {
    let mut stream = TcpStream::connect(address).expect("it listens");
    stream.set_read_timeout(Some(PATIENCE)).expect("it can be set");
    stream.write_all(request.as_bytes()).expect("it takes it");
    stream
}

fn is_unanswered(stream: &TcpStream) -> bool {
    stream.set_nonblocking(true).expect("it can be set");
    let is_silent = stream.peek(&mut [0]).is_err_and(|error| error.kind() == ErrorKind::WouldBlock);
    stream.set_nonblocking(false).expect("it can be set");
    is_silent
}

/// Returns the status code and the body.
#[track_caller]
fn heard(mut stream: TcpStream) -> (u16, String) {
    let mut answer = String::new();
    stream.read_to_string(&mut answer).expect("it answers");
    let code = answer.strip_prefix("HTTP/1.1 ").and_then(|rest| rest.get(..3)?.parse().ok());
    let (_, body) = answer.split_once("\r\n\r\n").expect("it has an end of its head");
    (code.expect("a status"), body.to_owned())
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_silent_client_a_huge_length_and_a_foreign_host_name_neither_block_nor_end_a_node() {
    let Place { source, root, .. } = &Place::new();
    write(source, "segment", b"of them");
    let mut cluster = cluster(root, source, &[]);
    cluster.running.first_line();
    let pid = pids_of(&root.join("node-1/node.toml"))[0];
    let place = admin(root, 1);
    let post = format!("POST /v1/change HTTP/1.1\r\nHost: {place}\r\n");

    // 16 TiB. Regression test: the code that read the rest of a refused body allocated all of it at once, and the
    // process was aborted.
    let huge = heard(send(&place, &format!("{post}Content-Length: 17592186044416\r\n\r\n")));
    assert_eq!(huge.0, 413, "{}", huge.1);
    // Without the token, the node does not wait for the body. Its answer after a wait would be 408.
    let stranger = heard(send(&place, &format!("{post}Content-Length: 1000\r\n\r\n")));
    assert_eq!(stranger.0, 401, "{}", stranger.1);

    // Regression test: eight such requests without their bodies occupied all threads that answer.
    let token = ringway::admin::access::admin_token(
        &std::fs::read_to_string(root.join("secret")).expect("the cluster's secret"),
    );
    let known = format!("{post}Authorization: Bearer {}\r\n", token.expect("it is one"));
    let held = || send(&place, &format!("{known}Content-Length: 1000\r\n\r\n"));
    let silent = until_some("the node answers while all silent requests still wait", || {
        let silent: Vec<_> = (0..32).map(|_| held()).collect();
        let alive = heard(send(&place, &format!("GET /livez HTTP/1.1\r\nHost: {place}\r\n\r\n")));
        assert_eq!(alive.0, 200, "{}", alive.1);
        let is_ready = status_of(root, 1)["ready"] == true;
        (is_ready && silent.iter().all(is_unanswered)).then_some(silent)
    });

    for stream in silent {
        assert_eq!(heard(stream).0, 408, "a request has five seconds");
    }

    // A browser may show a page under a name that its owner has pointed to this address.
    for foreign in ["Host: evil.example", "Host: localhost\r\nOrigin: http://evil.example"] {
        let (code, body) = heard(send(&place, &format!("GET /v1/status HTTP/1.1\r\n{foreign}\r\n\r\n")));
        assert!(code == 403 && body.contains("error") && !body.contains("cluster"), "{code} {body}");
    }

    let silent: Vec<_> = (0..32).map(|_| held()).collect();
    terminated(pid);
    drop(silent);
    cluster.stop();
}
