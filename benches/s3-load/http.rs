//! Connection of HTTP/1.1 that stays open between requests.

use std::error::Error;
use std::fmt;
use std::io::{self, BufRead, BufReader, ErrorKind, IoSlice, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::linux::net::TcpStreamExt;
use std::time::Duration;

use crate::Failure;

/// Longest silence of a node.
const PATIENCE: Duration = Duration::from_secs(60);
const LINE_BYTES_MAX: u64 = 8 << 10;
const HEADERS_MAX: usize = 100;
const TEXT_BYTES_MAX: u64 = 16 << 20;

/// Answer with an unexpected status.
#[derive(Debug)]
pub struct Refusal {
    pub status: u16,
    text: String,
}

impl fmt::Display for Refusal {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "status {}: {:.160}", self.status, self.text)
    }
}

impl Error for Refusal {}

pub struct Connection(BufReader<TcpStream>);

/// Answer whose head has been read. Reading the value yields the body.
pub struct Answer<'a> {
    pub status: u16,
    /// Whether the node closes the connection after this answer.
    pub closes: bool,
    connection: &'a mut Connection,
    /// Unread bytes of the body, or of its present chunk.
    left: u64,
    /// Whether another chunk follows these bytes.
    has_chunks: bool,
}

impl Connection {
    pub fn open(address: SocketAddr) -> Result<Self, Failure> {
        let socket = TcpStream::connect_timeout(&address, PATIENCE)
            .map_err(|error| format!("cannot connect to {address}: {error}"))?;
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(PATIENCE))?;
        socket.set_write_timeout(Some(PATIENCE))?;
        Ok(Self(BufReader::new(socket)))
    }

    /// Sends both parts by one system call, if the socket takes them.
    pub fn send(&mut self, head: &[u8], body: &[u8]) -> io::Result<()> {
        let socket = self.0.get_mut();
        let sent = socket.write_vectored(&[IoSlice::new(head), IoSlice::new(body)])?;
        socket.write_all(&head[sent.min(head.len())..])?;
        socket.write_all(&body[sent.saturating_sub(head.len())..])
    }

    /// Reads the head of the next answer.
    pub fn answer(&mut self) -> Result<Answer<'_>, Failure> {
        let status = self.line()?.split(' ').nth(1).ok_or("the answer has no status")?.parse()?;
        let (mut length, mut has_chunks, mut closes) = (None, false, false);
        for _ in 0..HEADERS_MAX {
            let line = self.line()?.to_ascii_lowercase();
            let Some((name, value)) = line.split_once(':') else {
                let left = if has_chunks { 0 } else { length.ok_or("the answer has no length")? };
                // A node without TCP_NODELAY would hold the body back for 40 ms, until the head is acknowledged.
                if has_chunks || (self.0.buffer().len() as u64) < left {
                    self.0.get_ref().set_quickack(true)?;
                }
                return Ok(Answer { status, closes, connection: self, left, has_chunks });
            };
            match name {
                "content-length" => length = Some(value.trim().parse()?),
                "transfer-encoding" => has_chunks = value.contains("chunked"),
                "connection" => closes = value.contains("close"),
                _ => {}
            }
        }
        Err(format!("the answer has more than {HEADERS_MAX} headers").into())
    }

    /// Reads a line, and returns it without its end.
    fn line(&mut self) -> io::Result<String> {
        let mut line = String::with_capacity(128);
        self.0.by_ref().take(LINE_BYTES_MAX).read_line(&mut line)?;
        if !line.ends_with("\r\n") {
            return Err(io::Error::other("the connection has ended, or a line of the answer is malformed"));
        }
        line.truncate(line.len() - 2);
        Ok(line)
    }
}

impl Answer<'_> {
    /// Reads the rest of the body.
    pub fn text(&mut self) -> Result<String, Failure> {
        let mut text = String::new();
        if self.take(TEXT_BYTES_MAX).read_to_string(&mut text)? as u64 == TEXT_BYTES_MAX {
            return Err(format!("the answer has {TEXT_BYTES_MAX} bytes or more").into());
        }
        Ok(text)
    }

    /// Fails with the beginning of the body, unless the status is the expected one.
    pub fn check_status(&mut self, expected: u16) -> Result<(), Failure> {
        if self.status == expected {
            return Ok(());
        }
        let text = self.text()?.replace(['\r', '\n'], " ");
        let error = text.find("<Code>").map_or(&text[..], |at| &text[at..]);
        Err(Refusal { status: self.status, text: error.to_owned() }.into())
    }
}

impl Read for Answer<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.left == 0 && self.has_chunks {
            self.left = u64::from_str_radix(&self.connection.line()?, 16).map_err(io::Error::other)?;
            if self.left == 0 {
                self.has_chunks = false;
                self.connection.line()?;
            }
        }
        if self.left == 0 || buffer.is_empty() {
            return Ok(0);
        }
        let count = self.connection.0.by_ref().take(self.left).read(buffer)?;
        if count == 0 {
            return Err(io::Error::new(ErrorKind::UnexpectedEof, "the connection has ended within a body"));
        }
        self.left -= count as u64;
        if self.left == 0 && self.has_chunks {
            self.connection.line()?;
        }
        Ok(count)
    }
}
