//! RocksDB on three nodes:
//!
//! ```text
//! apt install librocksdb-dev
//! cargo run -p ringway-rocksdb-example -- /tmp/rocksdb
//! ```
//!
//! Node 1 runs the database. RocksDB's listener queues each new table file, so it is copied while the database goes on.
//! A checkpoint is registered as a whole: its tables are on the replicas already, and only its small files are sent.
//! Node 3 copies the last checkpoint out of a view, and opens it with RocksDB.

mod database;

use std::error::Error;
use std::fs;
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use database::Database;
use ringway::admin::{new_cluster_id, new_secret};
use ringway::{Batch, Change, ClusterId, Engine, LogIndex, NodeId, Shard, ShardId};

type Failure = Box<dyn Error + Send + Sync>;

const CHECKPOINTS: u64 = 3;
const KEYS_BETWEEN: u64 = 50_000;

fn main() -> Result<(), Failure> {
    let dir = PathBuf::from(std::env::args().nth(1).ok_or("usage: ringway-rocksdb-example NEW_DIRECTORY")?);
    let nodes = start_nodes(&dir)?;
    for node in &nodes {
        node.ready(Duration::from_secs(60)).wait()?;
    }
    let (source, replica) = (nodes[0].shard(ShardId(0))?, nodes[2].shard(ShardId(0))?);

    let db = open_database(&source)?;
    let mut registered = LogIndex(0);
    for number in 1..=CHECKPOINTS {
        for key in (number - 1) * KEYS_BETWEEN..number * KEYS_BETWEEN {
            db.put(&key.to_be_bytes(), &[key as u8; 100])?;
        }
        let began = Instant::now();
        registered = register_checkpoint(&source, &db, number)?;
        println!("checkpoint {number} is on a majority of the nodes after {:.0?}", began.elapsed());
    }

    let copy = dir.join("copy");
    copy_checkpoint(&replica, registered, &copy)?;
    println!("node 3 opened its copy of the last checkpoint: {} keys", database::count(&copy)?);
    drop(db);
    nodes.into_iter().for_each(Engine::shut_down);
    Ok(())
}

fn start_nodes(dir: &Path) -> Result<Vec<Engine>, Failure> {
    // The listeners choose free ports, and are closed before the nodes use them.
    let listeners = (0..3).map(|_| TcpListener::bind("127.0.0.1:0")).collect::<Result<Vec<_>, _>>()?;
    let addresses = listeners.iter().map(TcpListener::local_addr).collect::<Result<Vec<_>, _>>()?;
    drop(listeners);
    let (cluster, secret) = (new_cluster_id(), new_secret());
    (1..=3).map(|number| start_node(number, &addresses, dir, cluster, &secret)).collect()
}

fn start_node(
    number: u64,
    addresses: &[SocketAddr],
    dir: &Path,
    cluster: ClusterId,
    secret: &str,
) -> Result<Engine, Failure> {
    let root = dir.join(format!("node-{number}"));
    let mut builder = Engine::builder().cluster(cluster).secret(secret).root(root);
    for (member, address) in (1..).zip(addresses) {
        builder = match member == number {
            true => builder.node(NodeId(member), *address),
            false => builder.member(NodeId(member), *address),
        };
    }
    Ok(builder.open()?)
}

/// Opens the database in the shard's directory. Its table files are queued for registration as soon as they are
/// complete, and for deletion when a compaction has removed them.
fn open_database(shard: &Shard) -> Result<Database, Failure> {
    let handle = shard.clone();
    let on_table = move |path: &Path, created: bool| {
        let below = path.strip_prefix(handle.directory()).expect("the database is in the shard's directory");
        let path = below.to_string_lossy().into_owned();
        let change = if created { Change::register(path) } else { Change::delete(path, "compacted") };
        // The queue is on this disk: RocksDB's threads do not wait for the cluster.
        if let Err(error) = handle.enqueue(change).wait() {
            eprintln!("{}: {error}", below.display());
        }
    };
    Ok(Database::open(&shard.directory().join("db"), on_table)?)
}

/// Takes a checkpoint, and replaces the previous one by it in a single change. Returns the log index of the change.
fn register_checkpoint(shard: &Shard, db: &Database, number: u64) -> Result<LogIndex, Failure> {
    let folder = |number| format!("checkpoints/{number:06}");
    let files = |number| -> Result<Vec<String>, Failure> {
        let entries = fs::read_dir(shard.directory().join(folder(number)))?;
        let path =
            |entry: fs::DirEntry| format!("{}/{}", folder(number), entry.file_name().to_string_lossy());
        entries.map(|entry| Ok(path(entry?))).collect()
    };
    fs::create_dir_all(shard.directory().join("checkpoints"))?;
    db.checkpoint(&shard.directory().join(folder(number)))?;
    let old = if number > 1 { files(number - 1)? } else { Vec::new() };
    let deletions = old.into_iter().map(|path| Change::delete(path, "replaced by a newer checkpoint"));
    let batch: Batch = files(number)?.into_iter().map(Change::register).chain(deletions).collect();
    let committed = shard.commit(batch).wait()?;
    if number > 1 {
        fs::remove_dir_all(shard.directory().join(folder(number - 1)))?;
    }
    Ok(committed.index)
}

/// Copies the checkpoint that this node has at a log index. The replica's own files belong to Ringway, and RocksDB
/// writes to a directory that it opens.
fn copy_checkpoint(shard: &Shard, index: LogIndex, to: &Path) -> Result<(), Failure> {
    fs::create_dir(to)?;
    let view = shard.view_from(index, Duration::from_secs(30)).wait()?;
    for segment in view.list("checkpoints/").all().wait()? {
        let name = Path::new(&segment.path).file_name().ok_or("a segment has no name")?;
        let mut file = view.get(segment.id).wait()?.open_checked().wait()?;
        std::io::copy(&mut file, &mut fs::File::create(to.join(name))?)?;
    }
    Ok(())
}
