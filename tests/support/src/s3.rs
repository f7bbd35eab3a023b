//! Client for S3 of a few lines, which shares no code with the endpoint.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::time::{Duration, SystemTime};

use ring::digest::{SHA256, digest};
use ring::hmac;

use crate::http::{NoReply, Reply, exchange, try_exchange};

pub struct Request<'a> {
    pub address: SocketAddr,
    /// Method and encoded target, whose parameters are sorted and have a `=`.
    pub line: &'a str,
    pub headers: Vec<(&'a str, String)>,
    pub key: (&'a str, &'a str),
    pub time: SystemTime,
}

impl<'a> Request<'a> {
    pub fn with(mut self, name: &'a str, value: impl ToString) -> Self {
        self.headers.push((name, value.to_string()));
        self
    }

    pub fn send(self, body: &[u8]) -> Reply {
        exchange(self.address, &[self.head(body).as_bytes(), body].concat())
            .settled()
            .expect("a whole answer")
    }

    /// Sends the request as [`try_exchange`] does.
    ///
    /// # Errors
    /// No answer has come.
    pub fn try_send(self, body: &[u8], limit: Duration) -> Result<Reply, NoReply> {
        let reply = try_exchange(self.address, &[self.head(body).as_bytes(), body].concat(), limit)?;
        reply.settled().ok_or(NoReply::Lost(ErrorKind::UnexpectedEof.into()))
    }

    /// Returns the signed head for a body.
    pub fn head(&self, body: &[u8]) -> String {
        let time = humantime::format_rfc3339_seconds(self.time).to_string().replace(['-', ':'], "");
        let (payload, scope) =
            (hex(digest(&SHA256, body).as_ref()), format!("{}/us-east-1/s3/aws4_request", &time[..8]));
        let mut headers = self.headers.clone();
        headers.extend([
            ("host", self.address.to_string()),
            ("x-amz-content-sha256", payload.clone()),
            ("x-amz-date", time.clone()),
        ]);
        headers.sort();
        let (method, target) = self.line.split_once(' ').expect("a method and a target");
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let lines = String::from_iter(headers.iter().map(|(name, value)| format!("{name}:{value}\n")));
        let names = Vec::from_iter(headers.iter().map(|(name, _)| *name)).join(";");
        let canonical = format!("{method}\n{path}\n{query}\n{lines}\n{names}\n{payload}");
        let text = format!(
            "AWS4-HMAC-SHA256\n{time}\n{scope}\n{}",
            hex(digest(&SHA256, canonical.as_bytes()).as_ref())
        );
        let sign = |key: Vec<u8>, text: &str| {
            hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), text.as_bytes()).as_ref().to_vec()
        };
        let signature =
            hex(&scope.split('/').chain([&text[..]]).fold(format!("AWS4{}", self.key.1).into_bytes(), sign));
        format!(
            "{} HTTP/1.1\r\n{}connection: close\r\ncontent-length: {}\r\nauthorization: AWS4-HMAC-SHA256 \
             Credential={}/{scope}, SignedHeaders={names}, Signature={signature}\r\n\r\n",
            self.line,
            lines.replace('\n', "\r\n"),
            body.len(),
            self.key.0
        )
    }
}

impl Reply {
    /// Reads an answer whose head has come early as an SDK does: an error inside the 200 decides the status. Returns
    /// `None` if its end is missing.
    fn settled(mut self) -> Option<Self> {
        if self.header("transfer-encoding") != Some("chunked") {
            return Some(self);
        }
        let text = self.text();
        let chunks = text.strip_suffix("\r\n0\r\n\r\n")?.split("\r\n").skip(1).step_by(2);
        self.body = String::from_iter(chunks).into_bytes();
        match self.all("Code").concat().as_str() {
            "InternalError" => self.status = 500,
            "SlowDown" => self.status = 503,
            // Some clients take any other error for a success, and so does this one.
            _ => {}
        }
        Some(self)
    }

    /// Returns the texts of all elements with this name.
    pub fn all(&self, name: &str) -> Vec<String> {
        let text = self.text();
        text.split(&format!("<{name}>"))
            .skip(1)
            .filter_map(|rest| Some(rest.split_once("</")?.0.to_owned()))
            .collect()
    }

    /// Returns the status and the code of an error.
    pub fn error(&self) -> String {
        format!("{} {}", self.status, self.all("Code").concat())
    }
}

/// Returns bytes as hexadecimal digits in lower case.
pub fn hex(bytes: &[u8]) -> String {
    String::from_iter(bytes.iter().map(|byte| format!("{byte:02x}")))
}
