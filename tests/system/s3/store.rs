//! Cluster with an endpoint on each node.

use std::net::SocketAddr;
use std::time::SystemTime;

use ring::hmac;

use crate::cluster::fleet::Fleet;
use crate::processes::add_config;
use support::binary::{chmod, write};
use support::http::Reply;
use support::ports;
use support::s3::{Request, hex};

pub const SECRET: &str = "secret of all keys";
const KEYS: &str = "[[key]]\nid = 'all'\nsecret = 'secret of all keys'\n";

pub struct Store {
    pub fleet: Fleet,
    pub addresses: Vec<SocketAddr>,
}

impl Store {
    /// Founds a cluster. `more` follows the number of shards in each configuration.
    pub fn found(nodes: u8, more: &str) -> Self {
        let mut store = Self::prepare(Fleet::temporary(nodes), more);
        store.fleet.found();
        store
    }

    /// Writes the files of such a cluster. Each configuration ends with its section `[s3]`.
    pub fn prepare(fleet: Fleet, more: &str) -> Self {
        let addresses = ports::addresses(fleet.listen.len());
        fleet.set_shards(more);
        for (node, address) in fleet.numbers().zip(&addresses) {
            add_config(&fleet.root, node, &format!("[s3]\nlisten = '{address}'\nkeys_file = '../keys'\n"));
        }
        let store = Self { fleet, addresses };
        store.set_keys("");
        store
    }

    /// Gives a node the writer lease, so that the others pass their writes on to it.
    pub fn set_writer(&self, node: u64) {
        self.fleet.retry_line(1, "cluster lease writer --mode manual");
        self.fleet.retry_line(1, &format!("cluster hand-over writer --to {node}"));
        self.fleet.wait("all nodes know the writer", |fleet| {
            fleet.numbers().all(|asked| fleet.told(asked, &["cluster"])["leases"][0]["holder"] == node)
        });
    }

    /// Writes the file with the key `all`, and with further ones.
    pub fn set_keys(&self, more: &str) {
        write(&self.fleet.root, "keys", format!("{KEYS}{more}").as_bytes());
        chmod(self.fleet.root.join("keys"), 0o600);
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

/// Begins an upload at a node, and sends its parts through the others, the last one first. Returns the completion.
pub fn upload(store: &Store, node: u64, target: &str, parts: &[&[u8]]) -> (String, Vec<u8>) {
    let id = store.done(node, &format!("POST {target}?uploads="), b"").all("UploadId").concat();
    send_parts(store, node, target, &id, parts)
}

/// Sends the parts of an upload that has begun at a node. Returns the completion.
pub fn send_parts(store: &Store, node: u64, target: &str, id: &str, parts: &[&[u8]]) -> (String, Vec<u8>) {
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

/// Returns a request without parameters as another node passes it on.
pub fn relayed(request: Request<'_>) -> Request<'_> {
    let task = r#"["whole","0123"]"#;
    let key = hmac::Key::new(hmac::HMAC_SHA256, format!("ringway-task{SECRET}").as_bytes());
    let mac = hmac::sign(&key, format!("{task}\n{}\n", request.line.replace(' ', "\n")).as_bytes());
    request.with("x-ringway-task", format!("{task} {}", hex(mac.as_ref())))
}
