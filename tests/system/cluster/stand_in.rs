//! HTTP server with prepared answers. It stands in for a proxy, or for a node in a state that is costly to produce.

use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;

/// Starts a server for the rest of the test program, and returns its address. `answer` gets the path and the head.
pub fn stand_in(answer: impl Fn(&str, &str) -> (u16, String) + Send + Sync + 'static) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("bound").to_string();
    let serve = Arc::new(move |mut stream: TcpStream| {
        let lines = BufReader::new(&stream).lines().map_while(Result::ok);
        let head = lines.take_while(|line| !line.is_empty()).collect::<Vec<_>>().join("\n");
        let Some(path) = head.split(' ').nth(1) else { return };
        let (code, body) = answer(path, &head);
        let headers =
            format!("Content-Type: text/html\r\nConnection: close\r\nContent-Length: {}", body.len());
        let _client_may_be_gone = write!(stream, "HTTP/1.1 {code} Answer\r\n{headers}\r\n\r\n{body}");
    });
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let serve = Arc::clone(&serve);
            thread::spawn(move || serve(stream));
        }
    });
    address
}
