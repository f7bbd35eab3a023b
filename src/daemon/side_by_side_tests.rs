//! Tests that two nodes of one process share no state, and that nothing outlives the guards of their jobs.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::Path;
use std::sync::Arc;

use super::{buckets, cuts, keys, serving, watch};
use crate::base::config::CoreConfig;
use crate::base::ids::{ClusterId, NodeId};
use crate::handles::engine::Engine;
use crate::s3::{Keys, Readiness, Rules, Server, Settings, figures};

fn any_port() -> SocketAddr {
    (Ipv4Addr::LOCALHOST, 0).into()
}

/// Opens a node that has no cluster.
fn open(root: &Path) -> Engine {
    let builder = Engine::builder()
        .cluster(ClusterId([7; 16]))
        .secret(&"0123456789abcdef".repeat(4))
        .root(root)
        .shards(1);
    let cores = CoreConfig { slab_buffers: 8, ..CoreConfig::default() };
    builder.node(NodeId(1), any_port()).cores(cores).open().unwrap()
}

fn serve_s3(engine: &Engine) -> Server {
    let settings = Settings {
        listen: any_port(),
        url: format!("http://{}", any_port()),
        keys_file: None,
        has_tls: false,
        allows_plain: false,
        certificate: None,
        domain: None,
        shards: None,
        computes_md5: false,
        adopts_folders: false,
        logs_requests: false,
        flaws: Vec::new(),
    };
    let rules =
        Rules { settings, keys: Keys::default(), keys_digests: Vec::new(), tls: None, certificate: None };
    let readiness = Readiness { is_stopping: serving::is_stopping, probe: serving::probe };
    Server::start(engine, rules, readiness, 1000).unwrap()
}

/// Returns the number of S3 requests that a node has counted, or `None` if it has no endpoint.
fn requests(engine: &Engine) -> Option<u64> {
    Some(figures::status(engine, &[])?.operations.iter().map(|one| one.requests).sum())
}

#[test]
fn each_node_counts_its_own_requests_and_stops_alone() {
    let dir = tempfile::tempdir().unwrap();
    let [first, second] = ["first", "second"].map(|name| open(&dir.path().join(name)));
    let server = serve_s3(&first);
    assert_eq!(requests(&second), None);
    let _other = serve_s3(&second);

    let mut client = TcpStream::connect(server.address()).unwrap();
    client.write_all(b"GET / HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n").unwrap();
    client.read_to_end(&mut Vec::new()).unwrap();
    drop(client);
    assert_eq!([requests(&first), requests(&second)], [Some(1), Some(0)]);

    serving::begin_stop(&first);
    assert!(serving::is_stopping(&first) && !serving::is_stopping(&second));
    drop(server);
    assert_eq!([requests(&first), requests(&second)], [None, Some(0)]);
}

#[test]
fn guards_that_are_dropped_inside_a_runtime_release_their_node() {
    #[derive(Default)]
    struct Witness;

    let dir = tempfile::tempdir().unwrap();
    let engine = open(&dir.path().join("root"));
    let witness = Arc::downgrade(&engine.local::<Witness>());
    let guards = (
        serve_s3(&engine),
        serving::start(&engine).unwrap(),
        watch::start(&engine, Vec::new()).unwrap(),
        cuts::start(&engine, Vec::new()).unwrap(),
        keys::compare_files(engine.clone()).unwrap(),
        buckets::expire(engine.clone()).unwrap(),
    );
    drop(engine);
    assert!(witness.upgrade().is_some());
    tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(async { drop(guards) });
    assert!(witness.upgrade().is_none(), "a job or a value of the node still holds the engine");
}
