//! Tests the errors of functions that work without a node: serving, pulling, verifying and rejoining.

use std::fs::{self, OpenOptions};
use std::io::IoSliceMut;
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::sync::mpsc;
use std::thread;

use ringway::admin::access::Access;
use ringway::admin::copy::{
    PullError, PullOptions, PullRequest, ServeError, ServeOptions, pull_secured, serve_renewing,
};
use ringway::admin::offline::{Damage, Damaged, RejoinError, RootError, Verified, rejoin, verify_segments};
use ringway::testing::TestCluster;
use ringway::{NodeId, ShardId};
use rustix::fs::{Advice, fadvise};
use rustix::io::{ReadWriteFlags, preadv2};

use crate::nodes::{SECRET, access, register};
use support::ports;
use support::wait::{PATIENCE, SetOnDrop, until};

const OTHER_SECRET: &str = "1123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef";

fn local() -> TcpListener {
    TcpListener::bind("127.0.0.1:0").expect("loopback")
}

fn served(dir: &Path, listen: SocketAddr) -> ServeError {
    let options = ServeOptions { dir: dir.to_owned(), listen, cache: Some(dir.with_extension("cache")) };
    serve_renewing(&options, access(), mpsc::channel().1, &AtomicBool::new(false), &|_| (), |_| ())
        .expect_err("it is refused")
}

fn pulled(address: SocketAddr, dest: &Path, secret: &str, is_stopped: bool) -> PullError {
    let options =
        PullOptions { address, dest: dest.to_owned(), delete: false, wait_for_space: false, cores: None };
    pull_secured(
        PullRequest::new(options),
        Access::new(secret, None).expect("a valid secret"),
        &AtomicBool::new(is_stopped),
        |_| (),
    )
    .expect_err("it does not go well")
}

#[test]
fn each_failure_to_serve_has_its_own_error_variant() {
    let dir = tempfile::tempdir().expect("a directory");
    let taken = local();
    let address = taken.local_addr().expect("bound");
    let error = served(&dir.path().join("none"), address);
    assert!(matches!(&error, ServeError::Directory { why } if why.contains("none")), "{error:?}");
    let error = served(dir.path(), address);
    assert!(matches!(&error, ServeError::Listen { address: told, .. } if *told == address), "{error:?}");
}

#[test]
fn each_failure_of_a_pull_has_its_own_error_variant() {
    let dir = tempfile::tempdir().expect("a directory");
    let (source, dest) = (dir.path().join("source"), dir.path().join("dest"));
    fs::create_dir(&source).expect("made");
    fs::write(source.join("file"), b"content").expect("written");
    let (stop, (tell, told)) = (AtomicBool::new(false), mpsc::channel());
    let (cache, listen) = (dir.path().join("cache"), ports::address());
    let options = ServeOptions { dir: source.clone(), listen, cache: Some(cache) };
    thread::scope(|scope| {
        // Stops the server even after a panic. Otherwise the scope would wait for it forever.
        let stopping = SetOnDrop(&stop);
        let server = scope.spawn(|| {
            serve_renewing(&options, access(), mpsc::channel().1, &stop, &|_| (), move |at| {
                tell.send(at).expect("heard")
            })
        });
        let address = told.recv_timeout(PATIENCE).expect("it listens");
        let error = pulled(address, &dest, OTHER_SECRET, false);
        assert!(matches!(error, PullError::Refused { .. }), "{error:?}");
        let error = pulled(address, &source.join("file"), SECRET, false);
        assert!(matches!(&error, PullError::Dest { why } if why.contains("file")), "{error:?}");
        assert_eq!(pulled(address, &dest, SECRET, true), PullError::Interrupted);
        drop(stopping);
        server.join().expect("it ends").expect("it was served");
        ports::until_free(address);
        let error = pulled(address, &dest, SECRET, false);
        assert!(matches!(error, PullError::Unreachable { .. }), "{error:?}");
    });
}

#[test]
fn each_fault_of_a_landed_file_is_reported_by_its_kind() {
    let nodes = TestCluster::new(3);
    let names = ["changed", "gone", "longer", "sound"];
    let last =
        names.map(|name| register(&nodes.shard(1), name, format!("{name:7}, as it was").as_bytes()).index);
    let replica = nodes.shard(2);
    replica.wait_installed(last[3], PATIENCE).wait().expect("they land");
    let at = |name: &str| replica.directory().join(name);
    fs::write(at("changed"), b"changed, as it is ").expect("written");
    fs::remove_file(at("gone")).expect("removed");
    let longer = OpenOptions::new().write(true).open(at("longer")).expect("there");
    longer.set_len(19).expect("room");
    let mut found = verify_segments(replica.directory(), |_| ()).expect("an inventory");
    found.damaged.sort_by(|one, other| one.path.cmp(&other.path));
    let kinds: Vec<_> = found.damaged.iter().map(|damaged| (damaged.path.as_str(), &damaged.why)).collect();
    let [("changed", Damage::Content { .. }), ("gone", missing), ("longer", size)] = &kinds[..] else {
        panic!("{kinds:?}");
    };
    assert_eq!((*missing, *size), (&Damage::Missing, &Damage::Size { expected: 18, found: 19 }));
    assert_eq!((found.segments, found.inventory_cut), (4, None));
}

/// Regression test: a missing inventory was taken for that of a node without segments.
#[test]
fn a_missing_or_truncated_inventory_is_reported_as_damage_with_the_unlisted_files() {
    let mut nodes = TestCluster::new(1);
    let shard = nodes.shard(1);
    let segments = shard.directory().to_owned();
    let last = ["a", "b"].map(|name| register(&shard, name, b"content").index);
    // An entry is committed before its file is pinned.
    shard.wait_installed(last[1], PATIENCE).wait().expect("they are pinned");
    drop(shard);
    nodes.stop(1);
    let inventory = segments.parent().expect("a shard's").join(".ringway/inventory");
    let whole = fs::read(&inventory).expect("it is there");
    let look = || verify_segments(&segments, |_| ()).expect("a directory");
    let others = |found: &Verified| match &found.damaged[..] {
        [] => None,
        [Damaged { path, why: Damage::Inventory { others, .. } }] if path == ".ringway/inventory" => {
            Some(*others)
        }
        more => panic!("{more:?}"),
    };
    assert_eq!((look().segments, others(&look())), (2, None));
    let mut rotten = whole.clone();
    rotten[40] ^= 1;
    fs::write(&inventory, &rotten).expect("written");
    assert_eq!((look().segments, others(&look())), (0, Some(2)));
    fs::write(&inventory, [&whole[..], b"torn"].concat()).expect("written");
    let torn = look();
    assert_eq!((torn.segments, others(&torn), torn.inventory_cut.is_some()), (2, None, true));
    fs::remove_file(&inventory).expect("removed");
    assert_eq!((look().segments, others(&look())), (0, Some(2)));
}

#[test]
fn a_root_that_cannot_rejoin_is_told_why_and_nothing_is_set_aside() {
    let mut nodes = TestCluster::new(1);
    let config = nodes.engine(1).config().clone();
    let refused = |config: &ringway::admin::config::NodeConfig, groups: &[u32]| {
        let groups = groups.iter().map(|shard| ShardId(*shard).group()).collect();
        rejoin(config.clone(), groups).expect_err("it is refused")
    };
    let error = refused(&config, &[0]);
    assert!(matches!(error, RejoinError::Root(RootError::InUse { .. })), "{error:?}");
    nodes.stop(1);
    assert_eq!(refused(&config, &[]), RejoinError::NothingDamaged);
    assert_eq!(refused(&config, &[0, 9]), RejoinError::NoShard { shard: ShardId(9) });
    let mut other = config.clone();
    other.node = NodeId(9);
    assert_eq!(refused(&other, &[0]), RejoinError::Other { root: config.root.clone() });
    other.root = config.root.join("none");
    let error = refused(&other, &[0]);
    assert!(matches!(error, RejoinError::Root(RootError::Disk { doing: "open", .. })), "{error:?}");
    fs::create_dir(&other.root).expect("made");
    assert_eq!(refused(&other, &[0]), RejoinError::Root(RootError::NoNode { root: other.root.clone() }));
    fs::write(other.root.join("identity"), b"rubbish").expect("written");
    assert!(matches!(refused(&other, &[0]), RejoinError::Root(RootError::Identity(_))));
    nodes.open(1);
    let is_ready = || nodes.engine(1).status().wait().expect("it runs").ready;
    until("all of it did no harm", is_ready);
}

/// Returns the segments' folder of a stopped node that has these files.
fn stopped_with(nodes: &mut TestCluster, names: &[String], content: &[u8]) -> PathBuf {
    let shard = nodes.shard(1);
    let last = names.iter().map(|name| register(&shard, name, content).index).max().expect("a file");
    shard.wait_installed(last, PATIENCE).wait().expect("they are pinned");
    nodes.stop(1);
    shard.directory().to_owned()
}

#[test]
fn verifying_leaves_no_pages_in_the_cache() {
    const BYTES: usize = 8 << 20;
    let mut nodes = TestCluster::new(1);
    let segments = stopped_with(&mut nodes, &["large".to_owned()], &vec![7; BYTES]);
    let file = fs::File::open(segments.join("large")).expect("it is there");
    let read = |at: usize, flags| preadv2(&file, &mut [IoSliceMut::new(&mut [0])], at as u64, flags);
    if read(0, ReadWriteFlags::from_bits_retain(0x80)).is_err() {
        return support::skip("this kernel or file system lacks RWF_DONTCACHE");
    }
    fadvise(&file, 0, None, Advice::DontNeed).expect("advice is taken");
    let found = verify_segments(&segments, |_| ()).expect("a directory");
    assert_eq!((found.bytes, found.damaged), (BYTES as u64, Vec::new()));
    // A read that misses the cache may load the pages after it, so the reads go backwards.
    let mebibytes = (1..8).rev().map(|number| number << 20);
    let cached = mebibytes.filter(|at| read(*at, ReadWriteFlags::NOWAIT).is_ok()).count();
    assert!(cached < 4, "{cached} of 7 pages are cached");
}

/// Regression test: the inventory was read again for each damaged file, so the time grew with the square of the files.
#[test]
fn verifying_many_damaged_files_reads_the_inventory_twice() {
    let mut nodes = TestCluster::new(1);
    let names: Vec<String> = (0..40).map(|number| number.to_string()).collect();
    let segments = stopped_with(&mut nodes, &names, b"content");
    names.iter().for_each(|name| fs::write(segments.join(name), b"").expect("emptied"));
    let inventory = fs::metadata(segments.with_file_name(".ringway/inventory")).expect("it is there").len();
    let bytes_read = || {
        let counts = fs::read_to_string("/proc/thread-self/io").ok()?;
        counts.lines().next()?.strip_prefix("rchar: ")?.parse::<u64>().ok()
    };
    let Some(before) = bytes_read() else { return support::skip("this kernel counts no reads") };
    assert_eq!(verify_segments(&segments, |_| ()).expect("a directory").damaged.len(), names.len());
    let read = bytes_read().expect("counted") - before;
    assert!((inventory..3 * inventory).contains(&read), "{read} bytes; the inventory has {inventory}");
}
