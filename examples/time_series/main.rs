//! A small time-series store on three nodes, each a process of its own:
//!
//! ```text
//! cargo run --release -p ringway --example time_series -- 20
//! ```
//!
//! Nodes 1 and 2 can write, and node 3 reads. Ringway chooses one of the writers as the primary, and the other one
//! stands by. After a third of the time the program kills the primary. The standby continues the series, and the killed
//! node comes back as its standby. Every node checks that no point is missing and that none is there twice.
//!
//! Each step also waits for the one before, so a slow machine runs longer than it was told. The processes tell each
//! other their progress in small files.

use std::error::Error;
use std::fs;
use std::io::Write;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitCode};
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant, SystemTime};

use ringway::admin::duties::{Duty, PlanChange};
use ringway::admin::{new_cluster_id, new_secret};
use ringway::{
    Batch, Engine, Journal, JournalStep, JournalWriter, LogOptions, LogRecord, NodeId, ShardId, block_on,
};

type Failure = Box<dyn Error + Send + Sync>;

/// Number of points that are appended together.
const ROUND_POINTS: u64 = 100;
/// Number of points from which on they go into a block, which is one file.
const BLOCK_POINTS: usize = 1000;
/// Bytes of a point: its number, and its time in microseconds since 1970.
const POINT_BYTES: usize = 16;
/// Pause between two rounds.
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
    if number == 1 && is_new {
        // Node 3 only reads, and node 1 is the first primary.
        engine.admin().plan_member(NodeId(3), PlanChange::Duty(Duty::Reader), PATIENCE).wait()?;
        engine.admin().plan_member(NodeId(1), PlanChange::Priority(200), PATIENCE).wait()?;
        fs::write(dir.join("planned"), "")?;
    }
    until("the nodes get no duties", || dir.join("planned").exists().then_some(()))?;
    let journal =
        Journal::open(&engine, ShardId(0), "series", LogOptions::default().calls_within(PATIENCE)).wait()?;
    let series = Mutex::new(Series::default());
    std::thread::scope(|scope| {
        let following = scope.spawn(|| follow(journal, &series, number));
        let worked = work(&series, number, dir);
        engine.shut_down();
        worked.and(following.join().expect("the thread does not panic"))
    })
}

/// State of the series on one node.
#[derive(Default)]
struct Series {
    /// Number of the last point in a block.
    in_blocks: u64,
    /// Later points, each in a record of its own.
    recent: Vec<LogRecord>,
    /// Writer of this node, with the number of its next point.
    writer: Option<(JournalWriter, u64)>,
    /// Time of the last step, and the longest wait for one.
    last_step: Option<Instant>,
    longest_wait: Duration,
}

impl Series {
    fn last_point(&self) -> u64 {
        self.in_blocks + self.recent.len() as u64
    }
}

/// Applies the steps until the node stops. Checks that the series has every point up to its last one, once.
fn follow(mut journal: Journal, series: &Mutex<Series>, node: u64) -> Result<(), Failure> {
    while let Some(step) = block_on(journal.next())? {
        let mut series = series.lock().expect("no thread has panicked");
        let wait = series.last_step.replace(Instant::now()).map(|last| last.elapsed());
        series.longest_wait = series.longest_wait.max(wait.unwrap_or_default());
        match step {
            JournalStep::Files(blocks) => {
                series.recent.retain(|point| point.position > blocks.checkpoint());
                series.in_blocks = 0;
                for block in blocks.values() {
                    let mut points = vec![0; block.info().bytes as usize];
                    block.read_at(&mut points, 0)?;
                    series.in_blocks = check(&points, series.in_blocks)?;
                }
            }
            JournalStep::Record(point) => {
                check(&point.bytes, series.last_point())?;
                series.recent.push(point);
            }
            JournalStep::Lead(writer) => {
                let next = series.last_point() + 1;
                println!("node {node} is the primary and writes from point {next} on");
                series.writer = Some((writer, next));
            }
        }
    }
    Ok(())
}

/// Checks that these points follow the one with a number. Returns the number of the last one.
fn check(points: &[u8], before: u64) -> Result<u64, Failure> {
    points.chunks(POINT_BYTES).try_fold(before, |last, point| {
        match point.starts_with(&(last + 1).to_le_bytes()) {
            true => Ok(last + 1),
            false => Err(format!("the series has a gap or a repetition after point {last}").into()),
        }
    })
}

/// Writes while this node is the primary. Ends when the series has the point in the file `stop`, on all nodes.
fn work(series: &Mutex<Series>, node: u64, dir: &Path) -> Result<(), Failure> {
    let lock = || series.lock().expect("no thread has panicked");
    let written = dir.join(format!("written-{node}"));
    while point_in(&dir.join("stop")).is_none_or(|last| lock().last_point() < last) {
        let writer = lock().writer.take();
        if let Some((writer, next)) = writer {
            // A failed append may be in the log or not. The next writer knows, so this one ends here.
            match write(&writer, next, &lock) {
                Ok(last) => {
                    lock().writer.get_or_insert((writer, last + 1));
                    if !written.exists() {
                        fs::write(&written, last.to_string())?;
                    }
                }
                Err(error) if writer.ended().is_some() => println!("node {node} is a standby: {error}"),
                Err(error) => return Err(error),
            }
        }
        std::thread::sleep(PAUSE);
    }
    if node == 3 {
        let series = lock();
        println!(
            "read {} points; the longest wait for one was {:.1?}",
            series.last_point(),
            series.longest_wait
        );
    }
    // The others may still need this node.
    fs::write(dir.join(format!("done-{node}")), "")?;
    let all_done = || (1..=3).all(|node| dir.join(format!("done-{node}")).exists());
    until("another node does not end", || all_done().then_some(()))
}

/// Appends some points, and moves the recent ones into a block if they are many. Returns the last number.
///
/// The steps may not have brought the last block yet. A block of the same name then takes its place.
fn write<'a>(
    writer: &JournalWriter,
    next: u64,
    lock: &impl Fn() -> MutexGuard<'a, Series>,
) -> Result<u64, Failure> {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH)?.as_micros() as u64;
    let append = |number: u64| writer.append([number, now].map(u64::to_le_bytes).as_flattened());
    for append in Vec::from_iter((next..next + ROUND_POINTS).map(append)) {
        append.wait()?;
    }
    let (first, recent) = {
        let series = lock();
        (series.in_blocks + 1, series.recent.clone())
    };
    if let Some(last) = recent.last().filter(|_| recent.len() >= BLOCK_POINTS) {
        let mut block = writer.create();
        recent.iter().try_for_each(|point| block.write_all(&point.bytes))?;
        writer
            .commit(Batch::new().put(format!("{first:012}.points"), &block).covers(last.position))
            .wait()?;
    }
    Ok(next + ROUND_POINTS - 1)
}
