//! Cluster with an endpoint on each node, and a client of a few lines that shares no code with them.

use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::time::SystemTime;

use ring::digest::{SHA256, digest};
use ring::hmac;

use crate::cluster::fleet::{Fleet, loopback};
use crate::processes::{Place, config};
use support::binary::write;
use support::ports;
use support::wait::PATIENCE;

pub const SECRET: &str = "secret of all keys";
const KEYS: &str = "[[key]]\nid = 'all'\nsecret = 'secret of all keys'\n";

pub struct Store {
    pub fleet: Fleet,
    pub addresses: Vec<SocketAddr>,
    _place: Place,
}

pub struct Request<'a> {
    pub address: SocketAddr,
    /// Method and encoded target, whose parameters are sorted and have a `=`.
    pub line: &'a str,
    pub headers: Vec<(&'a str, String)>,
    pub key: (&'a str, &'a str),
    pub time: SystemTime,
}

#[derive(Debug)]
pub struct Reply {
    pub status: u16,
    pub head: String,
    pub body: Vec<u8>,
}

impl Store {
    /// Founds a cluster. `more` follows the number of shards in each configuration.
    pub fn found(nodes: u8, more: &str) -> Self {
        let place = Place::new();
        let (fleet, addresses) = (Fleet::new(&place.root, &loopback(nodes)), ports::addresses(nodes.into()));
        for (node, address) in fleet.numbers().zip(&addresses) {
            let text = fs::read_to_string(config(&fleet.root, node)).expect("there");
            let text = text.replace("shards = 1\n", &format!("shards = {more}\n"));
            let section = format!("[s3]\nlisten = '{address}'\nkeys_file = '../keys'\n");
            fs::write(config(&fleet.root, node), text + &section).expect("written");
        }
        let mut store = Self { fleet, addresses, _place: place };
        store.set_keys("");
        store.fleet.found();
        store
    }

    /// Writes the file with the key `all`, and with further ones.
    pub fn set_keys(&self, more: &str) {
        write(&self.fleet.root, "keys", format!("{KEYS}{more}").as_bytes());
        fs::set_permissions(self.fleet.root.join("keys"), fs::Permissions::from_mode(0o600)).expect("ours");
    }

    pub fn request<'a>(&self, node: u64, line: &'a str) -> Request<'a> {
        let address = self.addresses[node as usize - 1];
        Request { address, line, headers: Vec::new(), key: ("all", SECRET), time: SystemTime::now() }
    }

    /// Sends a request that has to succeed.
    #[track_caller]
    pub fn done(&self, node: u64, line: &str, body: &[u8]) -> Reply {
        self.request(node, line).send(body).succeeded()
    }
}

impl<'a> Request<'a> {
    pub fn with(mut self, name: &'a str, value: impl ToString) -> Self {
        self.headers.push((name, value.to_string()));
        self
    }

    pub fn send(self, body: &[u8]) -> Reply {
        exchange(self.address, &[self.head(body).as_bytes(), body].concat())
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
    #[track_caller]
    pub fn succeeded(self) -> Self {
        assert!(self.status < 300, "{}{}", self.head, self.text());
        self
    }

    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        self.head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
    }

    /// Returns the texts of all elements with this name.
    pub fn all(&self, name: &str) -> Vec<String> {
        let text = self.text();
        let values = text
            .split(&format!("<{name}>"))
            .skip(1)
            .filter_map(|rest| Some(rest.split_once("</")?.0.to_owned()))
            .collect();
        values
    }

    /// Returns the status and the code of an error.
    pub fn error(&self) -> String {
        format!("{} {}", self.status, self.all("Code").concat())
    }
}

/// Sends bytes, and reads the answer until the connection ends.
pub fn exchange(address: SocketAddr, request: &[u8]) -> Reply {
    let (mut stream, mut answer) = (TcpStream::connect(address).expect("it listens"), Vec::new());
    stream.set_read_timeout(Some(PATIENCE)).expect("a socket");
    stream.write_all(request).and_then(|()| stream.read_to_end(&mut answer)).expect("it answers");
    let end = answer.windows(4).position(|end| end == b"\r\n\r\n").expect("the answer has a head");
    let head = String::from_utf8_lossy(&answer[..end]).into_owned();
    Reply { status: head[9..12].parse().expect("a status"), head, body: answer.split_off(end + 4) }
}

fn hex(bytes: &[u8]) -> String {
    String::from_iter(bytes.iter().map(|byte| format!("{byte:02x}")))
}

/// Begins an upload at a node, and sends its parts through the others, the last one first. Returns the completion.
pub fn upload(store: &Store, node: u64, target: &str, parts: &[&[u8]]) -> (String, Vec<u8>) {
    let id = store.done(node, &format!("POST {target}?uploads="), b"").all("UploadId").concat();
    let mut listed = String::new();
    for (at, part) in parts.iter().enumerate().rev() {
        let (number, through) = (at + 1, (node + at as u64) % store.addresses.len() as u64 + 1);
        let sent = store.done(through, &format!("PUT {target}?partNumber={number}&uploadId={id}"), part);
        let etag = sent.header("etag").expect("a part has one");
        listed.insert_str(0, &format!("<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag></Part>"));
    }
    (
        format!("POST {target}?uploadId={id}"),
        format!("<CompleteMultipartUpload>{listed}</CompleteMultipartUpload>").into(),
    )
}
