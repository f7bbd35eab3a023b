//! Process of one node. It embeds the library, runs the clients, and obeys the driver.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use std::{fs, io, panic, process, thread};

use ringway::admin::access::Certificates;
use ringway::admin::backup::{BackupError, BackupOptions, Backups};
use ringway::admin::config::{RaftConfig, TlsMode};
use ringway::manifest::PUTS_FOLDER;
use ringway::{ClusterId, Engine, LogOptions, LogPosition, NodeId, SegmentFilter, Shard, ShardId, block_on};
use support::ports::until_free;
use support::wait::{PATIENCE, until, until_or_tell};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

use crate::host::live;
use crate::journal::engine::List;
use crate::network::address;
use crate::notes::{CLUSTER, LOG, NODES, Note, Order, SHARDS, SNAPSHOT_ENTRIES, now, parse_record};
use crate::{clients, objects};

/// Number of clients of the registers on each node.
const CLIENTS: usize = 3;
const OBJECT_CLIENTS: usize = 2;
/// Record that ends the log.
pub const LAST_RECORD: &[u8] = b"end";

/// State that the threads of a node share.
pub struct Node {
    pub number: usize,
    pub dir: PathBuf,
    pub engine: Engine,
    pub shard: Shard,
    /// Whether the node's file system has a journal.
    pub has_journal: bool,
    pub is_stopping: AtomicBool,
    /// Counter of ids. It begins at the time of the start, above the ids of earlier processes.
    ids: AtomicU64,
}

/// Runs a node until the driver shuts it down.
pub fn run(number: usize, dir: &Path, has_journal: bool) {
    let report = panic::take_hook();
    panic::set_hook(Box::new(move |panic| {
        report(panic);
        process::exit(101);
    }));
    let levels: Targets = "info,openraft=off".parse().expect("a filter");
    tracing_subscriber::fmt().with_writer(io::stderr).with_ansi(false).finish().with(levels).init();
    until_free(address(number));
    let engine = open(number, dir);
    let node = Node {
        number,
        dir: dir.to_owned(),
        shard: engine.shard(ShardId(0)).expect("a cluster has a shard"),
        engine,
        has_journal,
        is_stopping: AtomicBool::new(false),
        ids: AtomicU64::new(now() / 1000),
    };
    let list = List::start(&node.engine);
    thread::scope(|scope| {
        let mut clients: Vec<_> =
            (0..CLIENTS).map(|_| scope.spawn(|| clients::use_registers(&node))).collect();
        clients.push(scope.spawn(|| clients::use_log(&node)));
        clients.extend([scope.spawn(|| list.write(&node)), scope.spawn(|| list.read(&node))]);
        clients.extend((0..OBJECT_CLIENTS).map(|_| scope.spawn(|| objects::use_objects(&node))));
        for line in io::stdin().lines() {
            let order = serde_json::from_str(&line.expect("a pipe")).expect("an order");
            match order {
                Order::Found => node.engine.admin().bootstrap_within(PATIENCE).wait().expect("the founding"),
                Order::RaiseLevel => raise_level(&node.engine),
                Order::Backup => {
                    clients.push(scope.spawn(|| back_up(&node.engine, dir)));
                    continue;
                }
                Order::StopClients | Order::ShutDown => {
                    node.is_stopping.store(true, Ordering::Relaxed);
                    clients.drain(..).for_each(|client| client.join().expect("a panic ends the process"));
                }
                Order::SealLog => node.seal_log(),
                Order::List => node.list(&list),
            }
            if matches!(order, Order::ShutDown) {
                break;
            }
            tell(&Note::Done);
        }
    });
    node.engine.shut_down();
}

/// Sends a note to the driver. The pipe keeps it through a kill.
pub fn tell(note: &Note) {
    println!("{}", serde_json::to_string(note).expect("plain values"));
}

/// Tells the driver of an event for its table.
pub fn count(what: &str) {
    tell(&Note::Event { at: now(), what: what.to_owned() });
}

fn open(number: usize, dir: &Path) -> Engine {
    let read = |name: &str| fs::read_to_string(dir.join(name)).expect("the driver has made the file");
    let (authority, own) = (read("certs/authority.pem"), read(&format!("certs/node-{number}.pem")));
    let certificates = Certificates::from_pem(authority.as_bytes(), own.as_bytes(), own.as_bytes());
    let builder = Engine::builder()
        .cluster(ClusterId::from_hex(CLUSTER).expect("32 digits"))
        .node(NodeId(number as u64), address(number))
        .root(live(dir).join(format!("node-{number}/root")))
        .shards(SHARDS)
        .secret(&read("secret"))
        .tls(TlsMode::Require, certificates.expect("certificates"))
        .raft(RaftConfig { snapshot_entries: SNAPSHOT_ENTRIES, ..RaftConfig::default() })
        .remove_deleted_files(true);
    let builder =
        NODES.iter().fold(builder, |builder, node| builder.member(NodeId(*node as u64), address(*node)));
    builder.open().unwrap_or_else(|error| panic!("the node does not open: {error}"))
}

fn raise_level(engine: &Engine) {
    let before = engine.admin().level().wait().expect("the node runs");
    assert!(before.level < before.supported, "nothing was upgraded: the cluster has level {}", before.level);
    until("the level is raised", || {
        engine.admin().raise_level(Duration::from_secs(5)).wait() == Ok(before.supported)
    });
    count(&format!("rolling upgrades from level {} to {}", before.level, before.supported));
}

fn back_up(engine: &Engine, dir: &Path) {
    let began = now();
    match Backups::create(dir.join("backups"), engine, &BackupOptions::default()) {
        Ok(report) => tell(&Note::Backup { name: report.backup, began, ended: now() }),
        Err(
            error @ (BackupError::Incomplete(_)
            | BackupError::NoShard(_)
            | BackupError::Node(_)
            | BackupError::Busy { .. }),
        ) => tracing::info!(%error, "a fault has ended a backup"),
        Err(error) => tell(&Note::Wrong(format!("a backup has failed: {error}"))),
    }
}

impl Node {
    /// Returns a value or id that no other call has. Its last digit is the number of the node.
    pub fn new_id(&self) -> u64 {
        10 * self.ids.fetch_add(1, Ordering::Relaxed) + self.number as u64
    }

    fn seal_log(&self) {
        let options = LogOptions::default().within(PATIENCE).calls_within(PATIENCE);
        let log = self.shard.open_log(LOG, options).wait().expect("the log opens");
        log.append(LAST_RECORD).wait().expect("the last append");
        log.rotate().wait().expect("the last rotation");
    }

    fn list(&self, journal: &List) {
        until("the node has caught up", || self.shard.admin().sync(Duration::from_secs(5)).wait().is_ok());
        let (mut paths, mut after) = (Vec::new(), None);
        loop {
            let page = self.shard.find(SegmentFilter::All, after).wait().expect("the node runs");
            paths.extend(page.segments.into_iter().map(|segment| segment.path));
            after = page.next;
            if after.is_none() {
                break;
            }
        }
        let (mut reader, mut records) = (self.shard.follow_log(LOG, LogPosition::START), Vec::new());
        loop {
            let record = block_on(reader.next(PATIENCE)).expect("a record").expect("a follower has no end");
            if record.bytes == LAST_RECORD {
                break;
            }
            records.push((
                parse_record(&record.bytes).unwrap_or(0),
                (record.position.file, record.position.offset),
            ));
        }
        let hidden = || {
            let folders = [PUTS_FOLDER, "../.ringway/checkpoints", "../.ringway/drafts"]
                .map(|name| self.shard.directory().join(name));
            let names = folders.into_iter().flat_map(fs::read_dir).flatten();
            Vec::from_iter(names.flatten().map(|entry| entry.file_name()))
        };
        until_or_tell("no put has left a file", || hidden().is_empty(), || format!("{:?}", hidden()));
        // The clients delete more files than the trash of so small a disk keeps.
        let is_overflow = |message: &str| {
            message.starts_with("the trash has not kept")
                && ["it has reached its limit", "its disk lacks space"]
                    .iter()
                    .any(|why| message.ends_with(why))
        };
        let has_none = || self.engine.problems().iter().all(|problem| is_overflow(&problem.message));
        until_or_tell("the node has no problem", has_none, || format!("{:#?}", self.engine.problems()));
        tell(&Note::Listing { paths, records, journal: journal.current() });
    }
}
