//! Engine that was written for level 1, with every call as its documentation showed it.

use std::fs;
use std::io::Read;
use std::num::NonZeroU16;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use ringway::config::{CoreConfig, NodeConfig, RaftConfig, Rates, Spread, TransferConfig, WorkShares};
use ringway::engine::{
    self, ActiveFile, ActiveFiles, AdoptError, Ask, BootstrapError, Builder, Change, DirectoryAdapter,
    Durability, Engine, EventCursor, EventsError, Frozen, GuestNode, How, Locator, MemberRole, OnDisk,
    PullOptions, RejoinError, SealRule, Sealed, ServeOptions, Shard, SkipReason, Ticket, TransferLeaderError,
    What, block_on,
};
use ringway::ids::{ClusterId, GroupId, LogIndex, Nanos, NodeId, ShardId};
use tempfile::TempDir;

const SECRET: &str = "b94d27b9934d3e08a52e52d7da7dabfac484efe37a5380ee9088f7ace2efcde9";
const PATIENCE: Duration = Duration::from_secs(30);

fn builder(root: &Path) -> Builder {
    Engine::builder()
        .cluster(ClusterId::from_hex("5d2fc2f1b0e44a3c9a5e6b7081c2d3e4").expect("32 digits"))
        .node(NodeId(1), "127.0.0.1:0".parse().expect("an address"))
        .root(root)
        .secret(SECRET)
}

/// Opens a cluster of one node, as the front page of the documentation does.
fn founded() -> (TempDir, Engine, Shard) {
    let dir = tempfile::tempdir().expect("a folder");
    let engine = builder(dir.path()).open().expect("opened");
    match engine.bootstrap().wait() {
        Ok(()) | Err(BootstrapError::AlreadyFounded) => {}
        Err(error) => panic!("{error}"),
    }
    let shard = engine.shards().next().expect("one, unless more are asked for");
    (dir, engine, shard)
}

fn write(shard: &Shard, path: &str, content: &str) {
    fs::write(shard.directory().join(path), content).expect("written");
}

fn read(mut file: fs::File) -> String {
    let mut content = String::new();
    file.read_to_string(&mut content).expect("readable");
    content
}

#[test]
fn the_engine_registers_reads_updates_and_deletes() {
    let (_dir, engine, shard) = founded();
    write(&shard, "000017.seg", "what the engine has sealed");
    let asked = Ask::durable(Durability::LandedQuorum).within(PATIENCE);
    let done = shard.register(Sealed::at("000017.seg"), asked).wait().expect("committed");
    shard.wait_installed(done.index, PATIENCE).wait().expect("installed");
    let which = Locator::Path("000017.seg".to_owned());
    let segment = block_on(shard.open_segment(which.clone())).expect("it opens");
    assert_eq!((segment.id, read(segment.file)), (done.segments[0], "what the engine has sealed".to_owned()));

    write(&shard, "a", "one");
    let flat = Some(engine::flat_digest(&shard.directory().join("a")).expect("readable").0);
    let facts = engine::walk(shard.directory()).expect("readable").files.remove(1).facts;
    let labels = vec![("level".to_owned(), "0".to_owned())];
    let sealed = Sealed { path: "a".to_owned(), flat, tier: 1, labels, facts: Some(facts) };
    let batch = vec![Change::Register(sealed), Change::delete("000017.seg", "compaction:17")];
    let ask = Ask { durability: Durability::Landed(1), timeout: Nanos::from_secs(30) };
    assert!(shard.batch(batch, ask).wait().expect("committed").reached);
    fs::write(shard.directory().join("new"), "two").expect("written");
    fs::rename(shard.directory().join("new"), shard.directory().join("a")).expect("renamed");
    let updated = shard.update(Sealed::at("a"), Ask::default()).wait().expect("committed");
    shard.wait_installed(updated.index, Nanos::from_secs(30)).wait().expect("installed");
    let pinned = block_on(shard.pin_segment(Locator::Id(updated.segments[0]))).expect("it is here");
    assert_eq!(fs::read_to_string(&pinned.file).expect("readable"), "two");

    let page = shard.segments(None, 1000).wait().expect("a page");
    assert_eq!((page.segments.len(), page.segments[0].version, page.next), (1, 2, None));
    let gone = shard.delete("a", "operator", Ask::default()).wait().expect("committed");
    assert!(gone.index > updated.index && shard.id() == ShardId(0));
    engine.shut_down();
}

#[test]
fn a_consumer_follows_and_the_registrar_takes_queued_changes() {
    let (_dir, _engine, shard) = founded();
    let mut after: EventCursor = shard.events_now().wait().expect("it runs");
    write(&shard, "queued", "x");
    let ticket = shard.enqueue(Change::register("queued")).wait().expect("queued");
    assert_eq!(ticket, Ticket(1));
    shard.enqueue_waiting(Change::register("nowhere"), PATIENCE).wait().expect("queued");
    assert_eq!(shard.drain(PATIENCE).wait(), Ok(0));
    assert_eq!(shard.refused(Ticket(0)).wait().expect("it runs")[0].ticket, Ticket(2));
    assert_eq!(shard.registrar().wait().expect("it runs").applied, 1);
    let mut is_installed = false;
    while !is_installed {
        let events = match shard.events(after).wait() {
            Ok(events) => events,
            Err(EventsError::Gap { now }) => {
                after = now;
                continue;
            }
            Err(error) => panic!("{error}"),
        };
        for event in events {
            after = event.cursor;
            is_installed |= matches!(event.what, What::Installed);
        }
    }
}

/// Engine with a file that it still writes to.
struct Active(PathBuf);

impl ActiveFiles for Active {
    fn freeze(&self) -> Result<Frozen, String> {
        let bytes = fs::metadata(&self.0).map_err(|error| error.to_string())?.len();
        Ok(vec![ActiveFile::new(&self.0, "log", How::Copy { bytes })].into())
    }

    fn thaw(&self) {}
}

#[test]
fn checkpoints_and_directories_go_in_as_batches() {
    let (dir, _engine, shard) = founded();
    let log = dir.path().join("log");
    fs::write(&log, "growing").expect("written");
    let files: Arc<dyn ActiveFiles> = Arc::new(Active(log));
    let taken = shard.checkpoint(files, PATIENCE, Ask::default()).wait().expect("taken");
    assert_eq!((taken.files, taken.linked, taken.bytes_copied), (1, 0, 7));
    // Until then the file may not have its final name, and the adapter would take it for deleted.
    shard.wait_installed(taken.committed.index, PATIENCE).wait().expect("installed");

    write(&shard, "file", "flushed");
    let rule = SealRule::Named(Box::new(|path| path == "file"));
    let mut adapter = block_on(DirectoryAdapter::of(&shard, rule)).expect("it runs");
    assert_eq!(adapter.root(), shard.directory());
    let cut = adapter.cut().expect("still");
    assert_eq!((cut.changes.len(), cut.skipped.len()), (1, 0), "{cut:?}");
    let committed = block_on(adapter.commit(&shard, Ask::default())).expect("committed").expect("a change");
    assert_eq!(committed.segments.len(), 1);
}

#[test]
fn a_node_is_described_in_full_and_another_one_joins() {
    let dir = tempfile::tempdir().expect("a folder");
    let shares = WorkShares { live: 60, catch_up: 30, scrub: 10 };
    let rates = Rates { serve: Some(1 << 30), shares, ..Rates::default() };
    let transfer = TransferConfig {
        direct: true,
        congestion: Some("cubic"),
        spread: Spread::Never,
        delete_grace: Nanos::from_millis(100),
        rates,
    };
    // The address of every member has to be known beforehand. The listeners choose free ports and are closed before the
    // nodes bind them.
    let listeners = [(); 2].map(|()| std::net::TcpListener::bind("127.0.0.1:0").expect("loopback"));
    let addresses = listeners.map(|listener| listener.local_addr().expect("bound"));
    let config = |node: u64| NodeConfig {
        cluster: ClusterId([7; 16]),
        node: NodeId(node),
        root: dir.path().join(node.to_string()),
        listen: addresses[usize::try_from(node).expect("a few") - 1],
        members: (1..=node).map(NodeId).zip(addresses).collect(),
        shards: 1,
        segments: Default::default(),
        cores: CoreConfig { count: 1, pin: false, slab_buffers: 16 },
        raft: RaftConfig { snapshot_entries: 1000, ..RaftConfig::default() },
        transfer,
        digest: Default::default(),
    };
    let open = |node| Engine::builder().config(config(node)).secret(SECRET).open().expect("opened");
    let (first, second) = (open(1), open(2));
    assert_eq!((first.config(), first.address()), (&config(1), addresses[0]));
    first.bootstrap().wait().expect("founded");
    first.add_member(NodeId(2), addresses[1], MemberRole::NonVoter, PATIENCE).wait().expect("added");
    let shard = first.shard(ShardId(0)).expect("there is one");
    write(&shard, "a", "x");
    let done = shard.register(Sealed::at("a"), Ask::default()).wait().expect("committed");
    // The group takes over the new membership with a delay.
    let due = (0..600).find_map(|_| {
        let due = shard.sync_member(NodeId(2), PATIENCE).wait().ok();
        due.or_else(|| {
            std::thread::sleep(Duration::from_millis(50));
            None
        })
    });
    assert!(due.expect("the second has it") >= done.index);
    assert_eq!(shard.sync(PATIENCE).wait().expect("up to date").snapshot, None);
    assert!(block_on(second.sync_all(PATIENCE)).failed.is_empty());
    assert_eq!(first.set_rates(Rates::default()).wait(), Ok(()));
    let refused = first.transfer_leader(GroupId::CLUSTER, NodeId(9)).wait();
    assert!(matches!(refused, Err(TransferLeaderError::NotAVoter { .. })), "{refused:?}");
    first.set_member_role(NodeId(2), MemberRole::Voter, PATIENCE).wait().expect("changed");
    first.remove_member(NodeId(2), PATIENCE).wait().expect("removed");
    assert_eq!(first.members().wait().expect("it runs")[0].node, 1);
    assert_eq!(first.status().wait().expect("it runs").shards.len(), 1);
}

#[test]
fn a_stopped_root_is_inspected_and_guests_are_prepared() {
    let (dir, engine, shard) = founded();
    let root = dir.path();
    write(&shard, "a", "x");
    let done = shard.register(Sealed::at("a"), Ask::default()).wait().expect("committed");
    shard.wait_installed(done.index, PATIENCE).wait().expect("installed");
    let (config, segments) = (engine.config().clone(), shard.directory().to_owned());
    engine.shut_down();
    assert!(engine::is_root(root) && engine::shards_of(root).is_ok_and(|count| count == 1));
    let on_disk = engine::last_applied_on_disk(&config, ShardId(0));
    assert!(
        matches!(on_disk, Ok(OnDisk::Applied(at)) if at >= done.index && at > LogIndex(0)),
        "{on_disk:?}"
    );
    let mut bytes = 0;
    let verified = engine::verify_segments(&segments, |more| bytes += more).expect("readable");
    assert_eq!((verified.segments, verified.damaged.len(), bytes), (1, 0, 1));
    assert_eq!(engine::tree_digest(&segments.join("a")).expect("readable").1, 1);
    assert_eq!(engine::adopt(config.clone()), Err(AdoptError::Own { node: NodeId(1) }));
    assert_eq!(engine::rejoin(config, Vec::new()), Err(RejoinError::NothingDamaged));
    assert!(!engine::doctor(root).expect("a file can be written").is_empty());
    let token = engine::admin_token(SECRET).expect("a secret");
    assert!(engine::same_token(&token, &token));

    let settings = builder(root)
        .member(NodeId(1), "127.0.0.1:7400".parse().expect("an address"))
        .shards(1)
        .segments(ShardId(0), segments)
        .cores(CoreConfig::default())
        .rates(Rates::default())
        .sources(|origin, _path| vec![origin])
        .previous_secret(SECRET);
    let GuestNode { engine, cores } = settings.open_guest().expect("prepared");
    let cores: Vec<_> = cores.into_iter().map(|core| core.slice(Duration::from_millis(1))).collect();
    assert_eq!(cores[0].index(), 0);
    drop(cores);
    assert!(engine.wait().is_err(), "nobody runs its cores");
}

#[test]
fn a_directory_is_served_and_pulled() {
    let dir = tempfile::tempdir().expect("a folder");
    let (source, dest) = (dir.path().join("source"), dir.path().join("dest"));
    fs::create_dir(&source).expect("made");
    fs::write(source.join("file"), "content").expect("written");
    std::os::unix::fs::symlink("file", source.join("link")).expect("made");
    let skipped = engine::walk(&source).expect("readable").skipped;
    assert_eq!(skipped[0].why, SkipReason::Symlink);
    let options =
        ServeOptions { dir: source, listen: "127.0.0.1:0".parse().expect("an address"), cache: None };
    let (stop, (ready, address)) = (Arc::new(AtomicBool::new(false)), mpsc::channel());
    let stopping = Arc::clone(&stop);
    let server = std::thread::spawn(move || {
        let tell = |progress: engine::DigestProgress| assert!(progress.bytes_done <= progress.bytes);
        engine::serve(&options, SECRET, &stopping, &tell, move |at| ready.send(at).expect("somebody waits"))
    });
    let address = address.recv_timeout(PATIENCE).expect("it listens");
    let cores = NonZeroU16::new(1);
    let options = PullOptions { address, dest: dest.clone(), delete: true, wait_for_space: false, cores };
    let report = engine::pull(options, SECRET, &AtomicBool::new(false), |_| ()).expect("pulled");
    assert_eq!((report.segments, report.bytes_fetched, report.skipped), (1, 7, 1));
    assert_eq!(fs::read_to_string(dest.join("file")).expect("it came"), "content");
    stop.store(true, Ordering::Relaxed);
    server.join().expect("it ends").expect("served");
}
