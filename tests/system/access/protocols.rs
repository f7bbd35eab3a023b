//! Tests what the RFCs of TLS and HTTP allow to other programs, although Ringway's own clients never do it.

use std::io::{Read, Write};
use std::sync::Arc;

use ringway::admin::config::TlsMode;
use ringway::auth::{Certificates, RECORD_BYTES_MAX, RecordOpener, Tls, TlsHandshake, TlsProgress};
use rustls::ServerConnection;

use crate::access::issued::Issued;
use support::binary::{content, write};
use support::seeds::Seeds;
use support::wait::until;

/// Gives bytes to the server, and returns all that it has to send.
fn exchange(server: &mut ServerConnection, mut bytes: &[u8]) -> Vec<u8> {
    while !bytes.is_empty() {
        server.read_tls(&mut bytes).expect("taken");
        server.process_new_packets().expect("valid");
    }
    let mut sent = Vec::new();
    while server.wants_write() {
        server.write_tls(&mut sent).expect("written");
    }
    sent
}

/// Regression test: a ticket or a request for a new key cut the connection, with the words for a changed record.
#[test]
fn tickets_in_any_pieces_are_dropped_and_a_request_for_a_new_key_is_answered_once() {
    let made = rcgen::generate_simple_self_signed(Certificates::names(None)).expect("made");
    let own = (made.cert.pem() + &made.signing_key.serialize_pem()).into_bytes();
    let tls = Tls::new(TlsMode::Require, Certificates::from_pem(&own, &own, &own).expect("sound"));
    for seed in Seeds::all_of(1..=40) {
        let mut config = Arc::unwrap_or_clone(tls.certificates.https());
        (config.max_fragment_size, config.send_tls13_tickets) =
            (Some(32 + usize::from(content(seed, 8)[7])), 8);
        let mut server = ServerConnection::new(Arc::new(config)).expect("sound");
        let (mut handshake, mut hello, mut last) =
            (TlsHandshake::dial(&tls).expect("sound"), Vec::new(), Vec::new());
        handshake.advance(&[], &mut hello);
        assert_eq!(handshake.advance(&exchange(&mut server, &hello), &mut last), TlsProgress::Done);
        let (mut session, _) = handshake.finish().expect("done");
        let mut records = exchange(&mut server, &last);
        assert!(!records.is_empty(), "tickets were sent");
        server.refresh_traffic_keys().expect("asked");
        server.writer().write_all(b"question").expect("written");
        records.extend(exchange(&mut server, &[]));
        let mut text = Vec::new();
        while let Some(length) = RecordOpener::length(&records).expect("a record") {
            let range = session.opener.open(&mut records[..length]).expect("allowed");
            text.extend_from_slice(&records[range]);
            records.drain(..length);
        }
        assert_eq!(text, b"question");
        for has_update in [true, false] {
            let (mut out, mut heard) = (vec![0; 2 * RECORD_BYTES_MAX], [0; 6]);
            let (_, written) = session.sealer.seal(b"answer", &mut out).expect("sealed");
            assert_eq!(RecordOpener::length(&out) != Ok(Some(written)), has_update);
            exchange(&mut server, &out[..written]);
            server.reader().read_exact(&mut heard).expect("decrypted");
            assert_eq!(&heard, b"answer");
        }
    }
}

#[test]
fn requests_are_understood_in_each_allowed_form_and_a_path_cannot_reorder_a_listing() {
    let Some(issued) = Issued::new() else { return };
    let _node = issued.start("node --config node.toml --bootstrap");
    let ask = |head: &str| {
        let request = format!("{head}\r\nHost: localhost\r\nContent-Length: 2\r\n\r\n{{}}");
        support::http::exchange(issued.admin, request.as_bytes())
    };
    let reload = |scheme| {
        format!("POST /v1/reload HTTP/1.1\r\nAuthorization: {scheme} {}", issued.told("token").trim())
    };
    for head in
        ["GET HTTPS://localhost/livez HTTP/1.1", "GET http://localhost?a=b HTTP/1.1", &reload("bearer ")]
    {
        let answer = ask(head);
        assert!(
            answer.head.starts_with("HTTP/1.1 200 ") && answer.header("Date").is_some(),
            "{head}: {answer:?}"
        );
    }
    assert!(ask(&reload("Basic")).text().contains("Bearer TOKEN"));
    let refusal = ask("HEAD https://other.example/livez HTTP/1.1");
    assert!(refusal.head.starts_with("HTTP/1.1 403 ") && refusal.body.is_empty(), "{refusal:?}");

    until("the node is ready", || issued.run("status --check").status.success());
    write(issued.dir.path(), "root/shard-0000/segments/ä\u{202e}b", b"content");
    issued.told("register ä\u{202e}b");
    let listing = issued.told("segments");
    let (header, row) = listing.split_once('\n').expect("two lines");
    assert_eq!(row.find(r"ä\u{202e}b"), header.find("path"), "{listing}");
    assert!(issued.told("segments -o json").contains("ä\u{202e}b"));
}
