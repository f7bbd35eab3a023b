//! Writes the scene `buckets` of a release of level 15 or higher: three nodes that serve S3, with the default distance
//! of snapshots. Level 15 is killed during a large put, while two nodes keep an overwritten key for readers. Like
//! `make`, this file is compiled with the released sources.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::thread;
use std::time::SystemTime;

use support::binary::{Running, chmod, ringway, write};
use support::http::Reply;
use support::s3::Request;

use super::make::{PATIENCE, SECRET, config, content, until};

/// Keys that stay, each with the name that its content is made from and its size.
pub const KEYS: [(&str, &str, usize); 7] = [
    ("again/key", "second bucket", 100),
    ("data/copied", "middle", 70_000),
    ("data/empty", "", 0),
    ("data/folder/middle", "middle", 70_000),
    ("data/labelled", "labelled", 10),
    ("data/overwritten", "second", 300),
    ("data/uploaded", "uploaded", 30_000),
];
/// Headers of the key `labelled`.
pub const HEADERS: [(&str, &str); 2] = [("content-type", "text/csv"), ("x-amz-meta-owner", "sales")];

/// Starts the three nodes, and waits until each answers for the buckets. `more` ends their configurations.
pub fn nodes(dir: &Path, more: &str) -> [Running; 3] {
    for (name, text) in
        [("secret", SECRET.to_owned()), ("keys", format!("[[key]]\nid = 'all'\nsecret = '{SECRET}'\n"))]
    {
        write(dir, name, text.as_bytes());
        chmod(dir.join(name), 0o600);
    }
    let nodes = [1, 2, 3].map(|node| {
        let own = config(dir, node.into(), 3);
        let members: String = own.members.iter().map(|(id, at)| format!("{id} = '{at}'\n")).collect();
        let text = format!(
            "cluster = '{}'\nnode = {node}\nroot = 'node-{node}'\nlisten = '{}'\nadmin = '{}:7401'\n\
             shards = 1\nsecret_file = 'secret'\n[members]\n{members}[s3]\nlisten = '{}'\nkeys_file = 'keys'\n{more}",
            own.cluster,
            own.listen,
            own.listen.ip(),
            address(node)
        );
        let path = dir.join(format!("node-{node}.toml"));
        fs::write(&path, text).expect("written");
        Running::spawn(ringway().args(["node", "-q", "--bootstrap-node", "1", "--config"]).arg(path))
    });
    for node in 1..=3 {
        let lists = || request(node, "GET /").try_send(b"", PATIENCE).is_ok_and(|reply| reply.status == 200);
        until("the node lists the buckets", lists);
    }
    nodes
}

fn address(node: u8) -> SocketAddr {
    SocketAddr::from(([127, 82, 3, node], 7402))
}

pub fn request(node: u8, line: &str) -> Request<'_> {
    Request {
        address: address(node),
        line,
        headers: Vec::new(),
        key: ("all", SECRET),
        time: SystemTime::now(),
    }
}

/// Sends a request to the first node, which has to succeed.
#[track_caller]
pub fn done(line: &str, body: &[u8]) -> Reply {
    request(1, line).send(body).succeeded()
}

/// Returns the lists of all buckets and keys, with their times and ETags.
pub fn listings(node: u8) -> String {
    let lines = ["GET /", "GET /again?list-type=2", "GET /data?list-type=2"];
    lines.map(|line| request(node, line).send(b"").succeeded().text()).join("\n")
}

/// Sends an attempt of an SDK's conditional put, whose token the shard has to remember.
pub fn lock(attempt: u32) {
    let put = request(1, "PUT /data/lock").with("if-none-match", "*").with("amz-sdk-invocation-id", "lock");
    put.with("amz-sdk-request", format!("attempt={attempt}")).send(b"taken").succeeded();
}

fn fill() {
    for bucket in ["again", "deleted"] {
        done(&format!("PUT /{bucket}"), b"");
        done(&format!("PUT /{bucket}/key"), b"first bucket");
        done(&format!("DELETE /{bucket}/key"), b"");
        done(&format!("DELETE /{bucket}"), b"");
    }
    done("PUT /again", b"");
    done("PUT /again/key", &content("second bucket", 100));
    done("PUT /data", b"");
    lock(1);
    done("DELETE /data/lock", b"");
    done("PUT /data/empty", b"");
    done("PUT /data/folder/middle", &content("middle", 70_000));
    request(1, "PUT /data/copied").with("x-amz-copy-source", "data/folder/middle").send(b"").succeeded();
    let labelled =
        HEADERS.iter().fold(request(1, "PUT /data/labelled"), |put, (name, value)| put.with(name, value));
    labelled.send(&content("labelled", 10)).succeeded();
    done("PUT /data/overwritten", b"first");

    let id = done("POST /data/uploaded?uploads=", b"").all("UploadId").concat();
    let part = done(&format!("PUT /data/uploaded?partNumber=1&uploadId={id}"), &content("uploaded", 30_000));
    let etag = part.header("etag").expect("a part has one");
    let part = format!("<Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part>");
    let parts = format!("<CompleteMultipartUpload>{part}</CompleteMultipartUpload>");
    done(&format!("POST /data/uploaded?uploadId={id}"), parts.as_bytes());
}

/// Plays the scene.
pub fn buckets(dir: &Path) {
    let _nodes = nodes(dir, "[transfer]\nreceive_bytes_per_second = '1MiB'\n");
    fill();
    let replicas = [2, 3].map(|node| dir.join(format!("node-{node}/shard-0000")));
    let has_keys = |shard: &Path| KEYS.iter().all(|(key, ..)| shard.join("segments").join(key).exists());
    until("the replicas have all keys", || replicas.iter().all(|shard| has_keys(shard)));

    // From level 16 on, a large put has no entry before the replicas have its bytes. So it keeps no file.
    if replicas.iter().any(|shard| shard.join(".ringway/drafts").exists()) {
        done("PUT /data/overwritten", &content("second", 300));
        return fs::write(dir.join("listings"), listings(1)).expect("written");
    }
    // A replica keeps its last complete version for as long as it lacks this content.
    thread::spawn(|| request(1, "PUT /data/unfinished").try_send(&vec![0; 20 << 20], PATIENCE));
    let fetches = |shard: &Path| {
        let mut staged = fs::read_dir(shard.join(".ringway/staging")).expect("it exists").flatten();
        staged.any(|file| file.metadata().is_ok_and(|facts| facts.len() >= 1 << 20))
    };
    until("the replicas fetch the large content", || replicas.iter().all(|shard| fetches(shard)));
    done("PUT /data/overwritten", &content("second", 300));
    fs::write(dir.join("listings"), listings(1)).expect("written");
    let keeps = |shard: &Path| {
        let record = fs::read(shard.join("readable")).unwrap_or_default();
        String::from_utf8_lossy(&record).contains("data/overwritten")
    };
    until("the replicas have recorded the kept file", || replicas.iter().all(|shard| keeps(shard)));
}
