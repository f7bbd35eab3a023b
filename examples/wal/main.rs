//! A small key-value engine whose write-ahead log is on three nodes while it grows, each node a process of its own:
//!
//! ```text
//! cargo run --release -p ringway --example wal -- [KILLS] [FREEZES]
//! ```
//!
//! The node with the writer lease appends to the log, and waits until a second node has each record. Every node follows
//! the log and applies it to its map (`engine.rs`). The program kills the writing node at random moments, and freezes
//! it for longer than its lease. In the end each node has every acknowledged record once and in order.

mod engine;

use std::error::Error;
use std::fs;
use std::net::{Ipv4Addr, TcpListener};
use std::path::Path;
use std::process::{Child, Command, ExitCode};
use std::thread;
use std::time::{Duration, Instant, SystemTime};

type Failure = Box<dyn Error + Send + Sync>;

/// Longest time for which a node writes before it fails.
const LIFE_MILLIS: u64 = 2500;
/// Time for which a node is frozen. Another node has the writer lease when it wakes up.
const FREEZE: Duration = Duration::from_secs(4);
/// Time after which a wait counts as a hang.
const PATIENCE: Duration = Duration::from_secs(120);
/// Least number of acknowledged records in a run. A slow machine writes on after the last failure.
const ACKNOWLEDGED_MIN: u64 = 300;

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let number = |at: usize, unless: u32| args.get(at).map_or(Ok(unless), |text| text.parse());
    let done = match &args[..] {
        [node, dir, addresses] => engine::run_node(node, Path::new(dir), addresses),
        _ => match (number(0, 5), number(1, 1)) {
            (Ok(kills), Ok(freezes)) => run_all(kills, freezes),
            _ => Err("usage: wal [KILLS] [FREEZES]".into()),
        },
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

/// Runs three processes of this program, lets the writing one fail again and again, and compares what the nodes have.
fn run_all(kills: u32, freezes: u32) -> Result<(), Failure> {
    let dir = std::env::temp_dir().join(format!("ringway-wal-{}", std::process::id()));
    fs::create_dir_all(&dir)?;
    // The listeners choose free ports, and are closed before the nodes use them. No other program takes the ports
    // meanwhile, because the loopback address is made of this process's id.
    let host = Ipv4Addr::from_bits(127 << 24 | std::process::id());
    let listeners: Vec<_> = (0..3).map(|_| TcpListener::bind((host, 0))).collect::<Result<_, _>>()?;
    let addresses = listeners.iter().map(|one| Ok(one.local_addr()?.to_string()));
    let addresses = addresses.collect::<Result<Vec<_>, Failure>>()?.join(",");
    drop(listeners);
    let (secret, cluster) = (ringway::engine::new_secret(), ringway::engine::new_cluster_id().to_string());
    let start = |node: usize| {
        Command::new(std::env::current_exe()?)
            .args([node.to_string().as_ref(), dir.as_os_str(), addresses.as_ref()])
            .envs([("SECRET", secret.as_str()), ("CLUSTER", &cluster)])
            .spawn()
    };
    let mut nodes = [start(1)?, start(2)?, start(3)?];
    let done = fail_writers(&mut nodes, start, &dir, (kills, freezes)).and_then(|()| {
        fs::write(dir.join("stop"), "")?;
        nodes.iter_mut().try_for_each(|node| match node.wait()?.success() {
            true => Ok(()),
            false => Err(Failure::from("a node has failed")),
        })?;
        let (logs, records, acknowledged) = compare(&dir)?;
        println!(
            "{kills} kills, {freezes} freezes, {records} records in {logs} files, {acknowledged} acknowledged"
        );
        Ok(())
    });
    for node in &mut nodes {
        let _ended_already = node.kill();
        node.wait()?;
    }
    match &done {
        Ok(()) => fs::remove_dir_all(&dir)?,
        Err(_) => eprintln!("the files of the nodes are in {}", dir.display()),
    }
    done
}

/// Kills and freezes the node that writes, each so many times and at random moments.
fn fail_writers(
    nodes: &mut [Child; 3],
    start: impl Fn(usize) -> std::io::Result<Child>,
    dir: &Path,
    (mut kills, mut freezes): (u32, u32),
) -> Result<(), Failure> {
    while kills + freezes > 0 {
        let writer = next_writer(dir)?;
        thread::sleep(random_time(LIFE_MILLIS)?);
        let node = &mut nodes[writer - 1];
        let is_frozen = random_time(u64::from(kills + freezes))?.as_millis() < u128::from(freezes);
        if is_frozen {
            signal(node, "-STOP")?;
            let _none_is_there = fs::remove_file(dir.join("writer"));
            thread::sleep(FREEZE);
            signal(node, "-CONT")?;
            freezes -= 1;
        } else {
            node.kill()?;
            node.wait()?;
            let _none_is_there = fs::remove_file(dir.join("writer"));
            thread::sleep(random_time(LIFE_MILLIS)?);
            *node = start(writer)?;
            kills -= 1;
        }
    }
    next_writer(dir)?;
    let bytes = |node| fs::metadata(dir.join(format!("acknowledged-{node}"))).map_or(0, |file| file.len());
    let since = Instant::now();
    while (1..=3).map(bytes).sum::<u64>() / 8 < ACKNOWLEDGED_MIN {
        if since.elapsed() > PATIENCE {
            return Err("too few records are acknowledged".into());
        }
        thread::sleep(Duration::from_millis(10));
    }
    Ok(())
}

/// Waits until a node has begun to write, and returns its number.
fn next_writer(dir: &Path) -> Result<usize, Failure> {
    let (since, file) = (Instant::now(), dir.join("writer"));
    while since.elapsed() < PATIENCE {
        if let Some(writer) = fs::read_to_string(&file).ok().and_then(|text| text.parse().ok()) {
            fs::remove_file(&file)?;
            return Ok(writer);
        }
        thread::sleep(Duration::from_millis(10));
    }
    Err("no node writes".into())
}

fn random_time(below_millis: u64) -> Result<Duration, Failure> {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH)?;
    Ok(Duration::from_millis(u64::from(now.subsec_micros()) % below_millis.max(1)))
}

fn signal(node: &Child, signal: &str) -> Result<(), Failure> {
    // Every shell has `kill` built in. The program of that name is not always installed.
    let sent = Command::new("sh").args(["-c", &format!("kill {signal} {}", node.id())]).status()?;
    sent.success().then_some(()).ok_or_else(|| "a node does not run".into())
}

/// Checks that every node has every acknowledged record, once and in order: in what its engine has read, and in its
/// files. Returns the numbers of files, of records, and of acknowledged ones.
fn compare(dir: &Path) -> Result<(u32, usize, usize), Failure> {
    let last: u32 = fs::read_to_string(dir.join("last"))?.parse()?;
    let read = fs::read(dir.join("read-1"))?;
    for node in 1..=3 {
        let segments = dir.join(format!("{node}/shard-0000/segments"));
        let files = (1..=last).map(|number| fs::read(segments.join(engine::log_file(number))));
        if files.collect::<Result<Vec<_>, _>>()?.concat() != read {
            return Err(format!("node {node} has other files than node 1 has read").into());
        }
        if fs::read(dir.join(format!("read-{node}")))? != read {
            return Err(format!("node {node} has read other records than node 1").into());
        }
    }
    let numbers: Vec<u64> = read.chunks_exact(engine::RECORD_BYTES).map(engine::number_of).collect();
    if !numbers.is_sorted_by(|one, next| one < next) {
        return Err("records are there twice or in another order".into());
    }
    let mut acknowledged = 0;
    for node in 1..=3 {
        for number in fs::read(dir.join(format!("acknowledged-{node}")))?.chunks_exact(8) {
            let number = engine::number_of(number);
            let found = numbers.binary_search(&number);
            found.map_err(|_| format!("record {number} of node {node} is lost"))?;
            acknowledged += 1;
        }
    }
    Ok((last, numbers.len(), acknowledged))
}
