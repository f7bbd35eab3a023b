//! Measures registrations on a cluster of three nodes on this machine.
//!
//! - Throughput: registrations per second of one client, and with 256 in flight.
//! - Latency of one registration: alone, beside one busy thread for each processor, and beside a bulk transfer to both
//!   followers.
//! - Registrar, with one node and with three: the time until a change is queued durably, and the registrations per
//!   second. The changes are queued one at a time and 256 at a time.
//!
//! `cargo bench -p ringway-benches --bench commits [-- --dir DIR] [--seconds 5] [--bulk-mib 2048]
//! [--queued-only|--bulk-only]`. One case alone, for `scripts/bench-manifest.sh`: `--case register|queue|delete --nodes
//! 1 --in-flight 256`.
//!
//! Three engines of one core each run in one process, on loopback. Their roots are side by side under DIR (default: a
//! temporary directory), so that logs and bulk data share one disk, as on a real node. Each registration is of a sealed
//! file of 4 KiB, which its origin hashes and pins. The origin leads the group. A registration counts when its entry is
//! committed, that is, synced in two logs.

use std::collections::VecDeque;
use std::error::Error;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use ringway::status::SegmentStatus;
use ringway::{Change, ChangeOptions, Durability, Engine, Nanos, NewSegment, Shard, ShardId, block_on};

use crate::calls::ShortCalls;

#[path = "../tests/support/calls.rs"]
mod calls;
mod cluster;
mod led;
mod machine;
mod quantile;
mod taken;

type Failure = Box<dyn Error + Send + Sync>;

const IN_FLIGHT: usize = 256;
const FILE_BYTES: usize = 4096;
const BULK_FILE_BYTES: usize = 64 << 20;

struct Options {
    dir: PathBuf,
    seconds: u64,
    bulk_mib: usize,
    queued_only: bool,
    bulk_only: bool,
    case: Option<String>,
    nodes: usize,
    in_flight: usize,
}

fn main() -> Result<(), Failure> {
    let mut arguments = std::env::args().skip(1);
    let temporary = tempfile::tempdir()?;
    let mut options = Options {
        dir: temporary.path().to_owned(),
        seconds: 5,
        bulk_mib: 2048,
        queued_only: false,
        bulk_only: false,
        case: None,
        nodes: 1,
        in_flight: IN_FLIGHT,
    };
    while let Some(argument) = arguments.next() {
        let mut value = || arguments.next().ok_or(format!("{argument} wants a value"));
        match argument.as_str() {
            "--dir" => options.dir = PathBuf::from(value()?),
            "--seconds" => options.seconds = value()?.parse()?,
            "--bulk-mib" => options.bulk_mib = value()?.parse()?,
            "--queued-only" => options.queued_only = true,
            "--bulk-only" => options.bulk_only = true,
            "--case" => options.case = Some(value()?),
            "--nodes" => options.nodes = value()?.parse()?,
            "--in-flight" => options.in_flight = value()?.parse()?,
            // `cargo bench` adds `--bench`; `cargo test` runs benches without it, to see that they build.
            "--bench" => {}
            other => return Err(format!("unknown argument {other}").into()),
        }
    }
    machine::print();
    if let Some(way) = &options.case {
        return case(&options, way);
    }
    for nodes in [1, 3].into_iter().filter(|_| !options.bulk_only) {
        queued(&options, nodes)?;
    }
    if options.queued_only {
        return Ok(());
    }
    let engines = led::open(&options.dir, 3)?;
    let origin = engines[0].shard(ShardId(0))?;
    let time = Duration::from_secs(options.seconds);
    let mut files = Files { shard: &origin, made: 0 };

    files.make(64)?;
    let _warm = one_client(&mut files, Duration::from_millis(500))?;
    let alone = one_client(&mut files, time)?;
    alone.print("one client");
    if !options.bulk_only {
        in_flight(&mut files, time)?;
    }
    let busy = beside_busy_threads(|| one_client(&mut files, time))?;
    busy.print("one client beside a busy thread for each processor");

    let bulk = Bulk { origin: &origin, followers: &engines[1..], mib: options.bulk_mib };
    bulk.register("alone")?;
    bulk.wait("alone", || {
        std::thread::sleep(Duration::from_millis(20));
        Ok(())
    })?;
    bulk.register("beside")?;
    let mut beside = Sample::default();
    bulk.wait("beside", || {
        beside.0.extend(one_client(&mut files, Duration::from_millis(500))?.0);
        Ok(())
    })?;
    beside.print("one client beside the bulk");
    engines.into_iter().for_each(Engine::shut_down);
    Ok(())
}

/// Sealed files at the origin, each for one registration.
struct Files<'a> {
    shard: &'a Shard,
    made: usize,
}

impl Files<'_> {
    /// Creates `count` more files and returns their paths.
    fn make(&mut self, count: usize) -> Result<Vec<String>, Failure> {
        let dir = self.shard.directory();
        let range = self.made..self.made + count;
        self.made += count;
        range
            .map(|number| {
                let path = format!("small/{:03}/{number}", number / 1000);
                let file = dir.join(&path);
                if let Some(folder) = file.parent() {
                    std::fs::create_dir_all(folder)?;
                }
                let content: Vec<u8> =
                    (0..FILE_BYTES).map(|at| (at ^ number ^ (number >> 8)) as u8).collect();
                std::fs::write(file, content)?;
                Ok(path)
            })
            .collect()
    }
}

/// Durations of the registrations of one measurement.
#[derive(Default)]
struct Sample(Vec<Duration>);

impl Sample {
    fn print(mut self, what: &str) {
        let time: Duration = self.0.iter().sum();
        self.0.sort_unstable();
        let at = |share| quantile::millis(&self.0, share);
        let rate = self.0.len() as f64 / time.as_secs_f64();
        println!(
            "{what}: {} registrations, {rate:.0} in a second; p50 {:.2} ms, p99 {:.2} ms, max {:.2} ms",
            self.0.len(),
            at(0.5),
            at(0.99),
            at(1.0)
        );
    }
}

fn one_client(files: &mut Files<'_>, time: Duration) -> Result<Sample, Failure> {
    let (mut sample, mut spent) = (Vec::new(), Duration::ZERO);
    while spent < time {
        let paths = files.make(64)?;
        // An engine flushes a file when it seals it.
        for path in &paths {
            std::fs::File::open(files.shard.directory().join(path))?.sync_data()?;
        }
        for path in paths {
            let begun = Instant::now();
            files
                .shard
                .register(NewSegment::at(path), ChangeOptions::durable(Durability::Committed))
                .wait()?;
            sample.push(begun.elapsed());
            spent += begun.elapsed();
        }
    }
    Ok(Sample(sample))
}

/// Runs `something` beside one computing thread for each processor. The difference shows the cost of waiting for a
/// processor.
fn beside_busy_threads<T>(something: impl FnOnce() -> T) -> T {
    let over = AtomicBool::new(false);
    let compute = || {
        while !over.load(Ordering::Relaxed) {
            std::hint::spin_loop();
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(compute);
        }
        let done = something();
        over.store(true, Ordering::Relaxed);
        done
    })
}

fn in_flight(files: &mut Files<'_>, time: Duration) -> Result<(), Failure> {
    // The files are created first, so that the measured time covers registrations only.
    let paths = files.make(usize::try_from(time.as_secs())? * 8_000)?;
    let (mut waiting, mut done) = (VecDeque::new(), 0_usize);
    let begun = Instant::now();
    for path in paths {
        if waiting.len() == IN_FLIGHT
            && let Some(first) = waiting.pop_front()
        {
            settle(first)?;
            done += 1;
        }
        if begun.elapsed() >= time {
            break;
        }
        waiting.push_back(
            files.shard.register(NewSegment::at(path), ChangeOptions::durable(Durability::Committed)),
        );
    }
    for reply in waiting {
        settle(reply)?;
        done += 1;
    }
    let rate = done as f64 / begun.elapsed().as_secs_f64();
    println!("{IN_FLIGHT} in flight: {done} registrations, {rate:.0} in a second");
    Ok(())
}

/// Measures one kind of change at one number in flight, and prints it with `taken::Meter`. The files are synced first,
/// as a storage engine seals them.
fn case(options: &Options, way: &str) -> Result<(), Failure> {
    let engines = led::open(&options.dir, options.nodes)?;
    let origin = engines[0].shard(ShardId(0))?;
    let (time, patience) = (Duration::from_secs(options.seconds), Duration::from_secs(600));
    let mut files = Files { shard: &origin, made: 0 };
    let most = usize::try_from(options.seconds)? * if options.in_flight == 1 { 4_000 } else { 15_000 };
    let names = |range: std::ops::Range<usize>| range.map(|number| number.to_string()).collect();
    let (warm, paths) = match way {
        "delete" => (names(0..options.in_flight * 8), names(0..most * 4)),
        _ => (files.make(options.in_flight * 8)?, files.make(most)?),
    };
    let synced = std::process::Command::new("sync").arg("-f").arg(origin.directory()).status()?;
    assert!(synced.success(), "sync");
    let register = async |path| {
        let done = origin.register(NewSegment::at(path), ChangeOptions::durable(Durability::Committed)).await;
        done.map(|_| ()).map_err(Failure::from)
    };
    let queue = async |path| {
        let taken = origin.admin().enqueue_waiting(Change::register(path), patience).await;
        taken.map(|_| ()).map_err(Failure::from)
    };
    // No file exists under the path, so that the log entry causes no work on files.
    let delete = async |path: String| {
        let done = origin.delete(path, "", ChangeOptions::durable(Durability::Committed)).await;
        done.map(|_| ()).map_err(Failure::from)
    };
    let run = |paths: Vec<String>| match way {
        "delete" => block_on(taken::each(paths.into_iter(), options.in_flight, time, delete)),
        "register" => block_on(taken::each(paths.into_iter(), options.in_flight, time, register)),
        "queue" => block_on(taken::each(paths.into_iter(), options.in_flight, time, queue)),
        other => Err(format!("no way {other}").into()),
    };
    run(warm)?;
    origin.admin().drain(patience).wait()?;
    let meter = taken::Meter::begin(&options.dir)?;
    let each = run(paths)?;
    let left = until_registered(&origin, patience)?;
    meter.end(each);
    assert_eq!(left, 0, "changes that are not registered");
    engines.into_iter().for_each(Engine::shut_down);
    Ok(())
}

/// Measures `register` one by one, then the registrar one by one and 256 at a time.
fn queued(options: &Options, nodes: usize) -> Result<(), Failure> {
    let engines = led::open(&options.dir.join(format!("queued-{nodes}")), nodes)?;
    let origin = engines[0].shard(ShardId(0))?;
    let (time, patience) = (Duration::from_secs(options.seconds), Duration::from_secs(600));
    let mut files = Files { shard: &origin, made: 0 };
    let _warm = one_client(&mut files, Duration::from_millis(500))?;
    one_client(&mut files, time)?.print(&format!("{nodes} nodes, registered one by one"));

    let (mut sample, begun) = (Vec::new(), Instant::now());
    let mut making = Duration::ZERO;
    while begun.elapsed() - making < time {
        let making_begun = Instant::now();
        let paths = files.make(64)?;
        making += making_begun.elapsed();
        for path in paths {
            let begun = Instant::now();
            origin.enqueue(Change::register(path)).wait()?;
            sample.push(begun.elapsed());
        }
    }
    let count = sample.len();
    Sample(sample).print(&format!("{nodes} nodes, queued one by one, until durable here"));
    let left = until_registered(&origin, patience)?;
    let rate = count as f64 / (begun.elapsed() - making).as_secs_f64();
    println!("{nodes} nodes, queued one by one: {rate:.0} registered in a second, {left} left");

    let paths = files.make(usize::try_from(time.as_secs())? * 8_000)?;
    let before = origin.admin().registrar().wait()?;
    let (mut waiting, begun) = (VecDeque::new(), Instant::now());
    for path in paths {
        if waiting.len() == IN_FLIGHT
            && let Some(first) = waiting.pop_front()
        {
            settle_queued(first)?;
        }
        if begun.elapsed() >= time {
            break;
        }
        waiting.push_back(origin.admin().enqueue_waiting(Change::register(path), patience));
    }
    for reply in waiting {
        settle_queued(reply)?;
    }
    let taken = begun.elapsed().as_secs_f64();
    until_registered(&origin, patience)?;
    let after = origin.admin().registrar().wait()?;
    let count = after.applied - before.applied;
    let rate = |seconds: f64| count as f64 / seconds;
    let (queued, registered) = (rate(taken), rate(begun.elapsed().as_secs_f64()));
    println!("{nodes} nodes, {IN_FLIGHT} at a time: {count} changes, {queued:.0} queued in a second");
    println!("{nodes} nodes, {IN_FLIGHT} at a time: {registered:.0} registered in a second");
    engines.into_iter().for_each(Engine::shut_down);
    Ok(())
}

/// Waits until the queue is empty, and returns the number of changes that are left. `drain` would also wait for the
/// copies, which no figure here includes.
fn until_registered(origin: &Shard, patience: Duration) -> Result<u64, Failure> {
    let begun = Instant::now();
    loop {
        let left = origin.admin().registrar().wait()?.depth;
        if left == 0 || begun.elapsed() > patience {
            return Ok(left);
        }
        std::thread::sleep(Duration::from_millis(1));
    }
}

fn settle_queued(reply: ringway::Reply<ringway::Ticket, ringway::EnqueueError>) -> Result<(), Failure> {
    reply.wait()?;
    Ok(())
}

type Registered = ringway::Reply<ringway::Committed, ringway::ChangeError>;

fn settle(reply: Registered) -> Result<(), Failure> {
    reply.wait()?;
    Ok(())
}

/// Large segments that are replicated to both followers.
struct Bulk<'a> {
    origin: &'a Shard,
    followers: &'a [Engine],
    mib: usize,
}

impl Bulk<'_> {
    fn files(&self) -> usize {
        (self.mib << 20).div_ceil(BULK_FILE_BYTES)
    }

    /// Writes the segments to a folder called `name` and registers them.
    fn register(&self, name: &str) -> Result<(), Failure> {
        let folder = self.origin.directory().join(name);
        std::fs::create_dir_all(&folder)?;
        let count = self.files();
        for number in 0..count {
            let content = cluster::noise(number as u64 + 1, BULK_FILE_BYTES);
            std::fs::write(folder.join(number.to_string()), content)?;
        }
        let begun = Instant::now();
        let changes = (0..count).map(|number| Change::register(format!("{name}/{number}")));
        self.origin
            .batch(
                changes,
                ChangeOptions {
                    timeout: Nanos::from_secs(120),
                    ..ChangeOptions::durable(Durability::Committed)
                },
            )
            .wait()?;
        println!(
            "bulk {name}: {} MiB hashed and registered in {:.1} s",
            self.mib,
            begun.elapsed().as_secs_f64()
        );
        Ok(())
    }

    /// Waits until both followers have installed the segments, and runs `meanwhile` in the meantime.
    fn wait(&self, name: &str, mut meanwhile: impl FnMut() -> Result<(), Failure>) -> Result<(), Failure> {
        let begun = Instant::now();
        loop {
            meanwhile()?;
            let mut there = true;
            for follower in self.followers {
                let folder = format!("{name}/");
                let page = follower.shard(ShardId(0))?.segments(Some(folder.clone()), self.files()).wait()?;
                let is_there = |segment: &&SegmentStatus| segment.path.starts_with(&folder) && segment.here;
                there &= page.segments.iter().filter(is_there).count() == self.files();
            }
            let seconds = begun.elapsed().as_secs_f64();
            if there {
                let rate = (self.mib << 20) as f64 / 1e9 / seconds;
                println!("bulk {name}: on both followers after {seconds:.1} s, {rate:.2} GB/s to each");
                return Ok(());
            }
            if seconds > 120.0 {
                return Err(format!("bulk {name}: not there after {seconds:.0} s").into());
            }
        }
    }
}
