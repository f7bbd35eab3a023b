//! Sends one HTTP request as bytes, and reads its answer.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream, ToSocketAddrs};
use std::time::Duration;

use crate::wait::PATIENCE;

#[derive(Debug)]
pub struct Reply {
    pub status: u16,
    pub head: String,
    pub body: Vec<u8>,
}

/// Reason why a request has no answer.
#[derive(Debug)]
pub enum NoReply {
    /// No connection was made, so the request has had no effect.
    NotSent(io::Error),
    /// The connection has ended or stalled before the head of an answer. The request may have an effect.
    Lost(io::Error),
}

impl Reply {
    #[track_caller]
    pub fn succeeded(self) -> Self {
        assert!(self.status < 300, "{}{}", self.head, self.text());
        self
    }

    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        let mut headers = self.head.lines().filter_map(|line| line.split_once(": "));
        headers.find(|(own, _)| own.eq_ignore_ascii_case(name)).map(|(_, value)| value)
    }
}

/// Sends a request without a body, such as `GET /metrics`.
#[track_caller]
pub fn request(address: &str, line: &str) -> Reply {
    exchange(address, format!("{line} HTTP/1.1\r\nHost: {address}\r\nContent-Length: 0\r\n\r\n").as_bytes())
}

/// Sends bytes, and reads the answer until the connection ends.
#[track_caller]
pub fn exchange(address: impl ToSocketAddrs, request: &[u8]) -> Reply {
    let (mut stream, mut answer) = (TcpStream::connect(address).expect("it listens"), Vec::new());
    transfer(&mut stream, request, &mut answer, PATIENCE).expect("it answers");
    parse(answer).expect("the answer has a head")
}

/// Sends bytes to an endpoint that may fail. `limit` applies to the connection, and to each write and read. The body
/// of the answer is short if the connection has ended early.
///
/// # Errors
/// No head of an answer has come.
pub fn try_exchange(address: SocketAddr, request: &[u8], limit: Duration) -> Result<Reply, NoReply> {
    let mut stream = TcpStream::connect_timeout(&address, limit).map_err(NoReply::NotSent)?;
    let mut answer = Vec::new();
    let ended = transfer(&mut stream, request, &mut answer, limit);
    parse(answer).ok_or_else(|| NoReply::Lost(ended.err().unwrap_or(ErrorKind::UnexpectedEof.into())))
}

fn transfer(stream: &mut TcpStream, request: &[u8], answer: &mut Vec<u8>, limit: Duration) -> io::Result<()> {
    stream.set_read_timeout(Some(limit))?;
    stream.set_write_timeout(Some(limit))?;
    // An endpoint may answer before it has read the whole request.
    let written = stream.write_all(request);
    stream.read_to_end(answer).and(written)
}

fn parse(mut answer: Vec<u8>) -> Option<Reply> {
    let end = answer.windows(4).position(|end| end == b"\r\n\r\n")?;
    let head = String::from_utf8_lossy(&answer[..end]).into_owned();
    Some(Reply { status: head[9..12].parse().expect("a status"), head, body: answer.split_off(end + 4) })
}
