//! A small time-series store on three nodes, each a process of its own:
//!
//! ```text
//! cargo run --release -p ringway --example time_series -- 20
//! ```
//!
//! Nodes 1 and 2 can write, and node 3 reads. Ringway chooses one of the writers as the primary, and the other one
//! stands by. After a third of the time the program kills the primary. The standby continues the series, and the killed
//! node comes back as its standby. The reader checks that no point is missing and that none is there twice.
//!
//! Each step also waits for the one before, so a slow machine runs longer than it was told. The processes tell each
//! other their progress in small files.

use std::error::Error;
use std::fs;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitCode};
use std::time::{Duration, Instant, SystemTime};

use ringway::admin::duties::{Duty, LeaseKind, LeaseMode, LeaseRule, PlanChange};
use ringway::admin::{new_cluster_id, new_secret};
use ringway::{Engine, LogIndex, NodeId, Shard, ShardId, View, ViewError};

type Failure = Box<dyn Error + Send + Sync>;

/// Number of points in a block, which is one segment.
const BLOCK_POINTS: u64 = 100;
/// Bytes of a point: its number, and its time in microseconds since 1970.
const POINT_BYTES: usize = 16;
/// Pause between two blocks.
const PAUSE: Duration = Duration::from_millis(20);
/// Time after which a wait counts as a hang.
const PATIENCE: Duration = Duration::from_secs(120);

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let done = match &args[..] {
        [node, dir, addresses] => run_node(node, dir.as_ref(), addresses),
        [] => run_all("12"),
        [seconds, ..] => run_all(seconds),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

/// Starts three processes of this program, kills the primary, starts it again, and waits for all of them.
fn run_all(seconds: &str) -> Result<(), Failure> {
    let time = Duration::from_secs(seconds.parse()?);
    let dir = std::env::temp_dir().join(format!("ringway-series-{}", std::process::id()));
    // The listeners choose free ports, and are closed before the nodes use them. No other program takes the ports
    // meanwhile, because the loopback address is made of this process's id.
    let host = Ipv4Addr::from_bits(127 << 24 | std::process::id());
    let listeners: Vec<_> = (0..3).map(|_| TcpListener::bind((host, 0))).collect::<Result<_, _>>()?;
    let addresses = listeners.iter().map(|one| Ok(one.local_addr()?.to_string()));
    let addresses = addresses.collect::<Result<Vec<_>, Failure>>()?.join(",");
    drop(listeners);
    let (secret, cluster) = (new_secret(), new_cluster_id().to_string());
    let start = |node: usize| {
        Command::new(std::env::current_exe()?)
            .args([node.to_string().as_ref(), dir.as_os_str(), addresses.as_ref()])
            .envs([("SECRET", secret.as_str()), ("CLUSTER", &cluster)])
            .spawn()
    };
    let mut nodes = [start(1)?, start(2)?, start(3)?];
    let done = fail_over(&mut nodes, start, &dir, time / 3);
    for node in &mut nodes {
        let _ended_already = node.kill();
        node.wait()?;
    }
    let removed = fs::remove_dir_all(&dir);
    done?;
    Ok(removed?)
}

/// Runs three steps, each for `step` at least: with the first primary, without it, and with it as the standby.
fn fail_over(
    nodes: &mut [Child; 3],
    start: impl Fn(usize) -> std::io::Result<Child>,
    dir: &Path,
    step: Duration,
) -> Result<(), Failure> {
    let written = |node: usize| point_in(&dir.join(format!("written-{node}")));
    std::thread::sleep(step);
    let primary = until("no node writes", || (1..=2).find(|node| written(*node).is_some()))?;
    println!("node {primary} is killed");
    nodes[primary - 1].kill()?;
    nodes[primary - 1].wait()?;
    std::thread::sleep(step);
    let continued = until("the standby does not write", || written(3 - primary))?;
    nodes[primary - 1] = start(primary)?;
    std::thread::sleep(step);
    fs::write(dir.join("stop"), continued.to_string())?;
    for (number, node) in (1..).zip(nodes) {
        let status = until("a node does not end", || node.try_wait().transpose())??;
        if !status.success() {
            return Err(format!("node {number} ended with {status}").into());
        }
    }
    Ok(())
}

/// Waits until `look` returns a value.
fn until<T>(failure: &str, mut look: impl FnMut() -> Option<T>) -> Result<T, Failure> {
    let since = Instant::now();
    while since.elapsed() < PATIENCE {
        if let Some(found) = look() {
            return Ok(found);
        }
        std::thread::sleep(PAUSE);
    }
    Err(failure.into())
}

/// Returns the number of a point that another process has written into a file.
fn point_in(file: &Path) -> Option<u64> {
    fs::read_to_string(file).ok()?.parse().ok()
}

fn run_node(node: &str, dir: &Path, addresses: &str) -> Result<(), Failure> {
    let number: u64 = node.parse()?;
    let addresses: Vec<SocketAddr> = addresses.split(',').map(str::parse).collect::<Result<_, _>>()?;
    let root: PathBuf = dir.join(node);
    let is_new = !root.exists();
    let mut builder = Engine::builder()
        .cluster(std::env::var("CLUSTER")?.parse()?)
        .secret(&std::env::var("SECRET")?)
        .root(root);
    for (member, address) in (1..).zip(addresses) {
        builder = if member == number {
            builder.node(NodeId(member), address)
        } else {
            builder.member(NodeId(member), address)
        };
    }
    let engine = builder.start()?;
    let shard = engine.shard(ShardId(0))?.within(PATIENCE);
    if number == 1 && is_new {
        set_duties(&engine)?;
    }
    match number {
        3 => read_series(&shard, dir)?,
        _ => write_series(&engine, &shard, number, dir)?,
    }
    // The others may still need this node.
    fs::write(dir.join(format!("done-{node}")), "")?;
    let all_done = || (1..=3).all(|node| dir.join(format!("done-{node}")).exists());
    until("another node does not end", || all_done().then_some(()))?;
    engine.shut_down();
    Ok(())
}

/// Makes node 3 a reader, lets node 1 be the first primary, and switches the writer lease on.
fn set_duties(engine: &Engine) -> Result<(), Failure> {
    engine.admin().plan_member(NodeId(3), PlanChange::Duty(Duty::Reader), PATIENCE).wait()?;
    engine.admin().plan_member(NodeId(1), PlanChange::Priority(200), PATIENCE).wait()?;
    let automatic = LeaseRule { mode: LeaseMode::Automatic, ..LeaseRule::default() };
    engine.admin().set_lease(LeaseKind::Writer, automatic, PATIENCE).wait()?;
    Ok(())
}

/// Writes blocks of points while this node is the primary. A new primary continues the series of the one before.
fn write_series(engine: &Engine, shard: &Shard, node: u64, dir: &Path) -> Result<(), Failure> {
    let (mut present, mut next, written) = (None, 1, dir.join(format!("written-{node}")));
    while !dir.join("stop").exists() {
        let Some(epoch) = engine.primary_writer() else {
            present = None;
            std::thread::sleep(PAUSE);
            continue;
        };
        if present != Some(epoch) {
            next = last_point(shard)? + 1;
            present = Some(epoch);
            println!("node {node} is the primary and writes from point {next} on");
        }
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH)?.as_micros() as u64;
        let points = (next..next + BLOCK_POINTS).flat_map(|number| [number, now]);
        let block: Vec<u8> = points.flat_map(u64::to_le_bytes).collect();
        // A majority has the bytes before a block counts, so the block survives the loss of this node.
        match shard.put(format!("{next:012}.points"), block).wait() {
            Ok(_) => {
                next += BLOCK_POINTS;
                if !written.exists() {
                    fs::write(&written, (next - 1).to_string())?;
                }
            }
            // Another node may be the primary now, or the block may be registered after all. The manifest knows it.
            Err(_) => present = None,
        }
        std::thread::sleep(PAUSE);
    }
    Ok(())
}

/// Returns the last point of the series. A new primary knows all that earlier ones have registered.
fn last_point(shard: &Shard) -> Result<u64, Failure> {
    let Some(block) = shard.list("").all().wait()?.pop() else { return Ok(0) };
    Ok(block.path.trim_end_matches(".points").parse::<u64>()? + BLOCK_POINTS - 1)
}

/// Reads each new view, and checks that it has every point up to its last one, once. Ends when it has read the point in
/// the file `stop`.
fn read_series(shard: &Shard, dir: &Path) -> Result<(), Failure> {
    let (mut next, mut count, mut read) = (LogIndex(0), 0, 0);
    let (mut last_new, mut longest) = (None::<Instant>, Duration::ZERO);
    while point_in(&dir.join("stop")).is_none_or(|last| (count as u64) < last) {
        // A view comes when something has changed, so the last one may come long before the end.
        let view = match shard.view_from(next, PAUSE).wait() {
            Err(ViewError::NotReadable { .. }) => continue,
            view => view?,
        };
        next = LogIndex(view.index().0 + 1);
        let points = read_view(&view)?;
        if !points.iter().copied().eq(1..=points.len() as u64) {
            return Err(format!("version {} lacks points, or has some twice", view.index()).into());
        }
        if points.len() > count {
            longest = longest.max(last_new.map_or(Duration::ZERO, |last| last.elapsed()));
            last_new = Some(Instant::now());
        }
        (count, read) = (points.len(), read + 1);
    }
    println!("read {count} points in {read} views; the longest wait for new points was {longest:.1?}");
    Ok(())
}

fn read_view(view: &View) -> Result<Vec<u64>, Failure> {
    let mut points = Vec::new();
    for block in view.list("").all().wait()? {
        let content = view.get(block.id).wait()?.read(..).wait()?;
        let numbers = content.as_chunks::<POINT_BYTES>().0.iter().filter_map(|point| point.first_chunk());
        points.extend(numbers.map(|number| u64::from_le_bytes(*number)));
    }
    Ok(points)
}
