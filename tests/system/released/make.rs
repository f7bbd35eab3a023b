//! Writes the data of a release that later builds have to open. `scripts/released-roots.sh` compiles this file with the
//! released sources and runs `make_all`. So it uses only the public API.
//!
//! Each scene ends its process without stopping the nodes that still run, as a kill does.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::fs;
use std::io::{self, Read, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::num::NonZeroU16;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use ringway::admin::access::Access;
use ringway::admin::config::{NodeConfig, RaftConfig, Rates};
use ringway::admin::copy::{PullError, PullOptions, PullRequest, ServeOptions, pull_secured, serve_renewing};
use ringway::admin::host::flat_digest;
use ringway::{
    Change, ChangeOptions, ClusterId, Durability, Engine, EventCursor, NewSegment, NodeId, Shard, ShardId,
    TailOptions,
};

use super::archive::pack;
use super::make_buckets::buckets;
use super::make_store::store;
use super::make_teams::teams;

pub const SECRET: &str = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef";
pub const PATIENCE: Duration = Duration::from_secs(120);
/// Size of a segment with several chunks, the last of them partly filled.
pub const LARGE_BYTES: usize = 5 * 1024 * 1024 + 77;
/// Files of the pulled directory, with their sizes.
pub const PULLED: [(&str, usize); 5] =
    [("empty", 0), ("a/small", 100), ("a/page", 4096), ("b/c/ü 漢字", 70_000), ("large", LARGE_BYTES)];
/// Path of the growing file. Each of its appends has `APPEND_BYTES`.
pub const GROWING: &str = "wal/1.log";
/// See `GROWING`.
pub const APPEND_BYTES: usize = 100;

type Scene = (&'static str, fn(&Path));
const SCENES: [Scene; 7] = [
    ("one", one),
    ("three", three),
    ("pull", pulled),
    ("unflushed", unflushed),
    ("store", store),
    ("buckets", buckets),
    ("teams", teams),
];
/// Environment variable that tells the child process the name of its scene and its folder.
const SCENE: &str = "RELEASED_SCENE";
/// Environment variable with the folder for the packed scenes.
const OUT: &str = "RELEASED_OUT";
/// Environment variable with the one scene to write. Without it, all are written.
const ONLY: &str = "RELEASED_ONLY";

fn access() -> Access {
    Access::new(SECRET, None).expect("a valid secret")
}

/// Returns the configuration of a node. The committed membership contains these addresses, so they have to stay. The
/// network 127.0.0.0/8 belongs to every host, and nothing else uses this part of it.
pub fn config(dir: &Path, node: u64, nodes: u8) -> NodeConfig {
    let address = |number: u8| SocketAddr::from(([127, 82, nodes, number], 7400));
    NodeConfig {
        cluster: ClusterId([0x52; 16]),
        node: NodeId(node),
        root: dir.join(format!("node-{node}")),
        listen: address(u8::try_from(node).expect("a few")),
        members: (1..=nodes).map(|number| (NodeId(number.into()), address(number))).collect(),
        shards: 2,
        segments: BTreeMap::new(),
        cores: Default::default(),
        raft: RaftConfig { snapshot_entries: 16, ..RaftConfig::default() },
        transfer: Default::default(),
        digest: Default::default(),
    }
}

pub fn open(config: NodeConfig) -> Engine {
    Engine::builder().config(config).secret(SECRET).open().unwrap_or_else(|error| panic!("{error}"))
}

pub fn shard(engine: &Engine, shard: u32) -> Shard {
    engine.shard(ShardId(shard)).expect("there are two")
}

/// Returns the content of a file. Each name gives a different content, and no two chunks of one file are equal.
pub fn content(name: &str, bytes: usize) -> Vec<u8> {
    let line = format!("{name}: this line is repeated\n");
    let line = if line.len().is_power_of_two() { format!("{line}\n") } else { line };
    line.bytes().cycle().take(bytes).collect()
}

#[track_caller]
pub fn until(what: &str, mut done: impl FnMut() -> bool) {
    let end = Instant::now() + PATIENCE;
    while !done() {
        assert!(Instant::now() < end, "not in time: {what}");
        thread::sleep(Duration::from_millis(5));
    }
}

/// Returns a line for every segment of a shard's manifest, with all of its fields.
pub fn manifest(shard: &Shard) -> String {
    let (mut text, mut after) = (String::new(), None);
    loop {
        let page = shard.segments(after, 1000).wait().expect("it runs");
        for found in page.segments {
            let (id, path, bytes, root) = (found.segment, found.path, found.bytes, found.root);
            let (sha256, origin, version) = (found.sha256, found.origin, found.version);
            let line =
                format!("{path:?} {id} {bytes} {root} {sha256:?} {origin} {version} {:?}", found.labels);
            writeln!(text, "{line}").expect("memory takes it");
        }
        after = page.next;
        if after.is_none() {
            return text;
        }
    }
}

/// Whether the manifest has `count` segments and the node has installed all of them.
pub fn holds(shard: &Shard, count: usize) -> bool {
    let page = shard.segments(None, 1000).wait().expect("it runs");
    page.segments.len() == count && page.segments.iter().all(|segment| segment.here)
}

/// Writes a file as an engine does: under another name first, then by rename.
pub fn seal(shard: &Shard, path: &str, bytes: &[u8]) {
    let (path, new) = (shard.directory().join(path), shard.directory().join("new"));
    fs::create_dir_all(path.parent().expect("below the directory")).expect("made");
    fs::write(&new, bytes).expect("written");
    fs::rename(new, path).expect("renamed");
}

fn sealed(shard: &Shard, path: &str, version: u32) -> NewSegment {
    let bytes = if path.contains("large") { LARGE_BYTES } else { 1000 };
    seal(shard, path, &content(&format!("{path} {version}"), bytes));
    let flat = flat_digest(&shard.directory().join(path)).expect("readable").0;
    NewSegment { flat: Some(flat), ..NewSegment::at(path) }
}

fn ask(durability: Durability) -> ChangeOptions {
    ChangeOptions::durable(durability).within(PATIENCE)
}

fn register(shard: &Shard, path: &str) {
    let done = shard
        .batch(vec![Change::Register(sealed(shard, path, 1))], ask(Durability::Committed))
        .wait()
        .expect("committed");
    shard.wait_installed(done.index, PATIENCE).wait().expect("installed");
}

/// Stores the values with which the tests compare: each shard's manifest, and a consumer's position in its events.
fn note(dir: &Path, engine: &Engine, cursors: [EventCursor; 2]) {
    for (number, EventCursor { life, number: at }) in (0..).zip(cursors) {
        let shard = shard(engine, number);
        fs::write(dir.join(format!("manifest-{number}")), manifest(&shard)).expect("written");
        fs::write(dir.join(format!("cursor-{number}")), format!("{life} {at}")).expect("written");
    }
}

/// Runs one node that has written snapshots, updated and deleted. The engine has removed files that Ringway still pins.
fn one(dir: &Path) {
    let engine = open(config(dir, 1, 1));
    engine.admin().bootstrap_within(PATIENCE).wait().expect("founded");
    let (first, second) = (shard(&engine, 0), shard(&engine, 1));
    for number in 0..20 {
        register(&first, &format!("base/{number:02}"));
    }
    let labels = vec![("database".to_owned(), "metrics".to_owned()), ("empty".to_owned(), String::new())];
    let labelled = NewSegment { tier: 2, labels, ..sealed(&first, "labelled/ü 漢字", 1) };
    first.batch(vec![Change::Register(labelled)], ask(Durability::LandedQuorum)).wait().expect("committed");
    first
        .batch(vec![Change::Update(sealed(&first, "base/03", 2))], ask(Durability::Committed))
        .wait()
        .expect("committed");
    let done = first
        .batch(vec![Change::delete("base/04", "compaction:17")], ask(Durability::Committed))
        .wait()
        .expect("committed");
    first.wait_installed(done.index, PATIENCE).wait().expect("installed");
    let begins = |name: &str| {
        let entries = fs::read_dir(dir.join("node-1/shard-0000/raft")).expect("readable");
        entries.flatten().any(|entry| entry.file_name().to_string_lossy().starts_with(name))
    };
    until("a snapshot", || begins("snapshot-"));
    let cursors = [&first, &second].map(|shard| shard.events_now().wait().expect("it runs"));
    // These entries are after the snapshot, and their events after the cursor.
    let merged = Change::Register(sealed(&first, "merged", 1));
    let merge = vec![merged, Change::delete("base/05", "merged"), Change::delete("base/06", "merged")];
    let done = first.batch(merge, ask(Durability::Committed)).wait().expect("committed");
    first.wait_installed(done.index, PATIENCE).wait().expect("installed");
    register(&second, "large");
    for path in ["base/05", "base/06", "base/07", "base/08"] {
        fs::remove_file(first.directory().join(path)).expect("the engine removes its file");
    }
    note(dir, &engine, cursors);
}

/// Runs three nodes. The third has a part of a large segment, and the first has queued changes without a quorum.
fn three(dir: &Path) {
    let mut nodes: Vec<_> = (1..=3).map(|node| open(config(dir, node, 3))).collect();
    nodes[0].admin().bootstrap_within(PATIENCE).wait().expect("founded");
    for (number, engine) in nodes.iter().enumerate() {
        (0..3).for_each(|file| register(&shard(engine, 0), &format!("from-{}/{file}", number + 1)));
        register(&shard(engine, 1), &format!("other-{}", number + 1));
    }
    let first = shard(&nodes[0], 0);
    first.enqueue(Change::register("never written")).wait().expect("queued");
    assert_eq!(first.admin().drain(PATIENCE).wait(), Ok(0), "it is refused");
    until("all have all", || {
        nodes.iter().all(|engine| holds(&shard(engine, 0), 9) && holds(&shard(engine, 1), 3))
    });

    nodes.pop().expect("the third").shut_down();
    let slow = Rates { shard_receive: Some(1024 * 1024), ..Rates::default() };
    let third =
        Engine::builder().config(config(dir, 3, 3)).rates(slow).secret(SECRET).open().expect("opened");
    let large = sealed(&first, "large", 1);
    first.batch(vec![Change::Register(large)], ask(Durability::Landed(2))).wait().expect("on two nodes");
    let fetched = || third.status().wait().expect("it runs").shards[0].bytes_fetched;
    until("a part of it", || fetched() >= 2 * 1024 * 1024);
    assert!(!holds(&shard(&third, 0), 10), "it must not have landed");
    third.shut_down();

    let cursors = [0, 1].map(|number| shard(&nodes[0], number).events_now().wait().expect("it runs"));
    note(dir, &nodes[0], cursors);
    nodes.pop().expect("the second").shut_down();
    for number in 0..4 {
        let change = Change::Register(sealed(&first, &format!("queued/{number}"), 1));
        first.enqueue(change).wait().expect("queued");
    }
    first.enqueue(Change::Update(sealed(&first, "from-1/0", 2))).wait().expect("queued");
    first.enqueue(Change::delete("from-1/1", "compacted")).wait().expect("queued");
    assert_eq!(first.admin().registrar().wait().expect("it runs").depth, 6);
}

/// Runs three nodes of level 8 or higher. Their logs have a small file, and their records the end of a growing one.
fn unflushed(dir: &Path) {
    let nodes: Vec<_> = (1..=3).map(|node| open(config(dir, node, 3))).collect();
    nodes[0].admin().bootstrap_within(PATIENCE).wait().expect("founded");
    let is_raised = |engine: &Engine| engine.admin().level().wait().is_ok_and(|found| found.level >= 8);
    until("all know the level", || nodes.iter().all(is_raised));
    let first = shard(&nodes[0], 0);
    let tail = first.open_tail(GROWING, TailOptions::default().within(PATIENCE)).wait().expect("a quorum");
    let mut file = fs::File::options().append(true).open(first.directory().join(GROWING)).expect("opened");
    for (count, append) in (1..).zip(content(GROWING, 20 * APPEND_BYTES).chunks(APPEND_BYTES)) {
        file.write_all(append).expect("written");
        tail.advance(count * APPEND_BYTES as u64);
        assert_eq!(tail.wait_durable(3, PATIENCE).wait(), Ok(3));
    }
    first
        .batch(vec![Change::Register(sealed(&first, "small", 1))], ask(Durability::Committed))
        .wait()
        .expect("committed");
    std::process::exit(0);
}

/// Creates a served directory with the source's cache, a complete destination, and one whose pull was interrupted.
fn pulled(dir: &Path) {
    let (source, cache) = (dir.join("source"), dir.join("cache"));
    for (name, bytes) in PULLED {
        let path = source.join(name);
        fs::create_dir_all(path.parent().expect("below the source")).expect("made");
        fs::write(path, content(name, bytes)).expect("written");
    }
    let address = served(source, cache);
    let fetched = pull_to(address, dir.join("complete"), never()).expect("pulled");
    assert_eq!(fetched, PULLED.iter().map(|(_, bytes)| *bytes as u64).sum::<u64>());
    let stop = never();
    let cut = pull_to(cut_after(3 * 1024 * 1024, address, stop), dir.join("cut"), stop);
    assert_eq!(cut, Err(PullError::Interrupted));
}

/// Forwards connections to `address`. When `bytes` bytes have arrived over one connection, it sets `stop`.
fn cut_after(bytes: u64, address: SocketAddr, stop: &'static AtomicBool) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").expect("loopback");
    let own = listener.local_addr().expect("bound");
    let pass = move |near: TcpStream| {
        let far = TcpStream::connect(address).expect("served");
        let [mut near_in, mut far_out] =
            [&near, &far].map(|stream| stream.try_clone().expect("a descriptor"));
        thread::spawn(move || io::copy(&mut near_in, &mut far_out));
        if io::copy(&mut (&far).take(bytes), &mut &near).is_ok_and(|passed| passed == bytes) {
            // This leaves time to verify and write the data that has arrived.
            thread::sleep(Duration::from_millis(500));
            stop.store(true, Ordering::Relaxed);
            thread::sleep(PATIENCE);
        }
    };
    thread::spawn(move || {
        listener.incoming().flatten().for_each(|near| drop(thread::spawn(move || pass(near))))
    });
    own
}

pub fn never() -> &'static AtomicBool {
    Box::leak(Box::new(AtomicBool::new(false)))
}

/// Serves a directory until the process ends.
pub fn served(dir: PathBuf, cache: PathBuf) -> SocketAddr {
    let options = ServeOptions { dir, listen: SocketAddr::from(([127, 0, 0, 1], 0)), cache: Some(cache) };
    let (ready, address) = mpsc::channel();
    thread::spawn(move || {
        let tell = move |address| ready.send(address).expect("somebody waits");
        serve_renewing(&options, access(), mpsc::channel().1, &AtomicBool::new(false), &|_| (), tell)
            .expect("served");
    });
    address.recv_timeout(PATIENCE).expect("it listens")
}

/// Pulls with one core and returns the number of bytes fetched.
pub fn pull_to(address: SocketAddr, dest: PathBuf, stop: &AtomicBool) -> Result<u64, PullError> {
    let cores = NonZeroU16::new(1);
    let options = PullOptions { address, dest, delete: false, wait_for_space: false, cores };
    pull_secured(PullRequest::new(options), access(), stop, |_| ())
        .map(|outcome| outcome.report.bytes_fetched)
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "a part of make_all: the process ends with it"]
fn make_one() {
    let scene = std::env::var(SCENE).expect("make_all names the scene");
    let (name, dir) = scene.split_once(' ').expect("a name and a folder");
    let play = SCENES.iter().find(|(scene, _)| *scene == name).expect("a scene").1;
    play(Path::new(dir));
    std::process::exit(0);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "writes the data of a release; run by scripts/released-roots.sh"]
fn make_all() {
    let out = PathBuf::from(std::env::var_os(OUT).expect("the folder for the packed scenes"));
    let only = std::env::var(ONLY).unwrap_or_default();
    for (name, _) in SCENES.into_iter().filter(|(name, _)| only.is_empty() || *name == only) {
        let dir = tempfile::tempdir().expect("a folder");
        let mut player = Command::new(std::env::current_exe().expect("this test"));
        player.args(["--ignored", "--exact", "released::make::make_one", "--nocapture"]);
        let ended = player.env(SCENE, format!("{name} {}", dir.path().display())).status().expect("it runs");
        assert!(ended.success(), "{name}: {ended}");
        let packed = pack(dir.path());
        println!("{name}: {} bytes", packed.len());
        fs::write(out.join(format!("{name}.roots")), packed).expect("written");
    }
}
