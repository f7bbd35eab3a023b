//! Cluster with an endpoint on each node.

use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::time::SystemTime;

use crate::cluster::fleet::{Fleet, loopback};
use crate::processes::{Place, config};
use support::binary::write;
use support::ports;
use support::s3::{Reply, Request};

pub const SECRET: &str = "secret of all keys";
const KEYS: &str = "[[key]]\nid = 'all'\nsecret = 'secret of all keys'\n";

pub struct Store {
    pub fleet: Fleet,
    pub addresses: Vec<SocketAddr>,
    _place: Place,
}

impl Store {
    /// Founds a cluster. `more` follows the number of shards in each configuration.
    pub fn found(nodes: u8, more: &str) -> Self {
        let mut store = Self::prepare(Place::new(), nodes, more);
        store.fleet.found();
        store
    }

    /// Writes the files of such a cluster.
    pub fn prepare(place: Place, nodes: u8, more: &str) -> Self {
        let (fleet, addresses) = (Fleet::new(&place.root, &loopback(nodes)), ports::addresses(nodes.into()));
        for (node, address) in fleet.numbers().zip(&addresses) {
            let text = fs::read_to_string(config(&fleet.root, node)).expect("there");
            let text = text.replace("shards = 1\n", &format!("shards = {more}\n"));
            let section = format!("[s3]\nlisten = '{address}'\nkeys_file = '../keys'\n");
            fs::write(config(&fleet.root, node), text + &section).expect("written");
        }
        let store = Self { fleet, addresses, _place: place };
        store.set_keys("");
        store
    }

    /// Adds lines to the section `[s3]` of each node, or further sections.
    pub fn configure(&self, lines: &str) {
        for file in self.fleet.numbers().map(|node| config(&self.fleet.root, node)) {
            fs::write(&file, fs::read_to_string(&file).expect("there") + lines).expect("written");
        }
    }

    /// Repeats a command at node 2 until it succeeds.
    #[track_caller]
    pub fn command(&self, line: &str) {
        self.fleet.wait(line, |fleet| fleet.run(2, &Vec::from_iter(line.split(' '))).status.success());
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
