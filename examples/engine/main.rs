//! A small storage engine on three nodes, each a process of its own:
//!
//! ```text
//! cargo run --release -p ringway --example engine -- 60
//! ```
//!
//! Node 1 writes tables and merges them without a pause. Node 3 receives only 2 MiB/s, so merged tables reach it late.
//! A reader there opens every file of every view. Each version of the manifest has each record exactly once, so the
//! reader would notice a file that is missing, and files of two versions in one view.

use std::error::Error;
use std::fs;
use std::io::Write;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitCode};
use std::time::{Duration, Instant};

use ringway::admin::config::Rates;
use ringway::admin::{new_cluster_id, new_secret};
use ringway::{Batch, Engine, LogIndex, NodeId, Shard, ShardId, View};

type Failure = Box<dyn Error + Send + Sync>;

/// Bytes of a record: its number, and content that stands for data.
const RECORD_BYTES: usize = 16 * 1024;
/// Number of tables of one level that are merged into one of the next level.
const MERGED: usize = 4;
/// Pause between two new tables.
const PAUSE: Duration = Duration::from_millis(100);
/// Bytes that node 3 receives in a second.
const SLOW: u64 = 2 << 20;
/// Least number of views that the reader checks. A slow machine runs longer than it was told.
const VIEWS_MIN: u64 = 20;
/// Time after which a wait counts as a hang.
const PATIENCE: Duration = Duration::from_secs(120);

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let done = match &args[..] {
        [node, time, dir, addresses] => run_node(node, time, dir.into(), addresses),
        [] => run_all("10"),
        [time, ..] => run_all(time),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

/// Starts three processes of this program, and waits for them.
fn run_all(seconds: &str) -> Result<(), Failure> {
    let time = Duration::from_secs(seconds.parse()?);
    let dir = std::env::temp_dir().join(format!("ringway-engine-{}", std::process::id()));
    // The listeners choose free ports, and are closed before the nodes use them. No other program takes the ports
    // meanwhile, because the loopback address is made of this process's id.
    let host = Ipv4Addr::from_bits(127 << 24 | std::process::id());
    let listeners: Vec<_> = (0..3).map(|_| TcpListener::bind((host, 0))).collect::<Result<_, _>>()?;
    let addresses = listeners.iter().map(|one| Ok(one.local_addr()?.to_string()));
    let addresses = addresses.collect::<Result<Vec<_>, Failure>>()?.join(",");
    drop(listeners);
    let (secret, cluster) = (new_secret(), new_cluster_id().to_string());
    let start = |node: u64| {
        Command::new(std::env::current_exe()?)
            .args([&node.to_string(), seconds])
            .args([dir.as_os_str(), addresses.as_ref()])
            .envs([("SECRET", secret.as_str()), ("CLUSTER", &cluster)])
            .spawn()
    };
    let mut nodes = [start(1)?, start(2)?, start(3)?];
    let done = wait_for_all(&mut nodes, Instant::now() + time + PATIENCE);
    for node in &mut nodes {
        let _ended_already = node.kill();
        node.wait()?;
    }
    let removed = fs::remove_dir_all(&dir);
    done?;
    Ok(removed?)
}

/// Waits until all nodes have ended, or one has failed.
fn wait_for_all(nodes: &mut [Child], end: Instant) -> Result<(), Failure> {
    while Instant::now() < end {
        let mut running = 0;
        for (number, node) in (1..).zip(&mut *nodes) {
            match node.try_wait()? {
                None => running += 1,
                Some(status) if status.success() => {}
                Some(status) => return Err(format!("node {number} ended with {status}").into()),
            }
        }
        if running == 0 {
            return Ok(());
        }
        std::thread::sleep(PAUSE);
    }
    Err("the nodes do not end".into())
}

fn run_node(node: &str, seconds: &str, dir: PathBuf, addresses: &str) -> Result<(), Failure> {
    let (number, seconds): (u64, u64) = (node.parse()?, seconds.parse()?);
    let addresses: Vec<SocketAddr> = addresses.split(',').map(str::parse).collect::<Result<_, _>>()?;
    let mut builder = Engine::builder()
        .cluster(std::env::var("CLUSTER")?.parse()?)
        .secret(&std::env::var("SECRET")?)
        .root(dir.join(node));
    for (member, address) in (1..).zip(addresses) {
        builder = if member == number {
            builder.node(NodeId(member), address)
        } else {
            builder.member(NodeId(member), address)
        };
    }
    if number == 3 {
        builder = builder.rates(Rates { receive: Some(SLOW), ..Rates::default() });
    }
    let engine = builder.start()?;
    let shard = engine.shard(ShardId(0))?.within(PATIENCE);
    // The reader ends first, then the writer, and then the nodes. Two empty files tell the other processes.
    let (read, written) = (dir.join("read"), dir.join("written"));
    match number {
        1 => {
            write_tables(&shard, &read)?;
            fs::write(&written, "")?;
        }
        3 => {
            read_views(&shard, Instant::now() + Duration::from_secs(seconds))?;
            fs::write(&read, "")?;
        }
        _ => {}
    }
    while !written.exists() {
        std::thread::sleep(PAUSE);
    }
    engine.shut_down();
    Ok(())
}

/// Writes one table after the other, and merges tables of the same level, until the file `stop` exists.
fn write_tables(shard: &Shard, stop: &Path) -> Result<(), Failure> {
    let mut levels: Vec<Vec<String>> = vec![Vec::new()];
    let (mut records, mut tables) = (0_u64, 0_u64);
    let mut name = || {
        tables += 1;
        format!("{tables:06}.table")
    };
    while !stop.exists() {
        records += 1;
        let table = name();
        let mut content = vec![0; RECORD_BYTES];
        content[..8].copy_from_slice(&records.to_le_bytes());
        shard.put(&table, content).wait()?;
        levels[0].push(table);
        for level in 0.. {
            if levels[level].len() < MERGED {
                break;
            }
            let (sources, merged) = (std::mem::take(&mut levels[level]), name());
            let (mut file, mut batch) = (shard.create().wait()?, Batch::new());
            for source in &sources {
                file.write_all(&shard.get(source.as_str()).wait()?.read(..).wait()?)?;
                batch = batch.delete(source);
            }
            shard.commit(batch.put(&merged, file)).wait()?;
            levels.resize(levels.len().max(level + 2), Vec::new());
            levels[level + 1].push(merged);
        }
        std::thread::sleep(PAUSE);
    }
    println!("wrote {records} records in {tables} tables");
    Ok(())
}

/// Reads each new view, and checks that it has each record once.
fn read_views(shard: &Shard, end: Instant) -> Result<(), Failure> {
    let (mut next, mut read, mut files) = (LogIndex(0), 0, 0);
    let (mut last, mut longest) = (Instant::now(), Duration::ZERO);
    while Instant::now() < end || read < VIEWS_MIN {
        let view = shard.view_from(next, PATIENCE).wait()?;
        next = LogIndex(view.index().0 + 1);
        longest = longest.max(last.elapsed());
        last = Instant::now();
        let mut records = Vec::new();
        files += read_view(&view, &mut records)?;
        records.sort_unstable();
        if !records.iter().copied().eq(1..=records.len() as u64) {
            return Err(format!("version {} has the records {records:?}", view.index()).into());
        }
        read += 1;
    }
    println!("read {read} views with {files} files; the longest wait for a new one was {longest:.1?}");
    Ok(())
}

/// Opens every file of a view, and returns their number.
fn read_view(view: &View, records: &mut Vec<u64>) -> Result<usize, Failure> {
    let tables = view.list("").all().wait()?;
    for table in &tables {
        let content = view.get(table.id).wait()?.read(..).wait()?;
        let numbers = content.as_chunks::<RECORD_BYTES>().0.iter().filter_map(|record| record.first_chunk());
        records.extend(numbers.map(|number| u64::from_le_bytes(*number)));
    }
    Ok(tables.len())
}
