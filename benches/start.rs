//! Measures how soon a node with many files answers after its start, and how much memory it takes.
//!
//! `cargo bench -p ringway-benches --bench start -- --files 1000000 [--bytes 64] [--rounds 5] [--dir DIR]`
//!
//! One node with one shard registers the files, a thousand at a time, and stops. A DIR that has the node's root already
//! is used again. Each start is a new process, whose time runs from before the process is created:
//! - open: the call that opens the node has returned
//! - read: a file was opened by its path
//! - write: a new file is registered
//!
//! The starts alternate between those after an orderly stop and those after a process that ended without one. The
//! memory is read when it no longer changes, because a node lists its pins after it has opened.

use std::error::Error;
use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use ringway::internal::BOOTSTRAP_TIMEOUT;
use ringway::{Change, ChangeOptions, Durability, Engine, Nanos, NewSegment, Shard, ShardId};

use crate::calls::ShortCalls;

#[path = "../tests/support/calls.rs"]
mod calls;
#[allow(dead_code, reason = "the benchmarks of segments use the rest")]
mod cluster;
mod machine;
mod quantile;

type Failure = Box<dyn Error + Send + Sync>;

const BATCH: usize = 1000;
const STEPS: [&str; 3] = ["open", "read", "write"];
const PATIENCE: Nanos = Nanos::from_secs(600);

fn main() -> Result<(), Failure> {
    let mut arguments = std::env::args().skip(1).filter(|argument| argument != "--bench");
    let temporary = tempfile::tempdir()?;
    let (mut dir, mut files, mut bytes, mut rounds) = (temporary.path().to_owned(), 10_000, 64, 5);
    while let Some(argument) = arguments.next() {
        let value = arguments.next().ok_or(format!("{argument} wants a value"))?;
        match argument.as_str() {
            "--dir" => dir = PathBuf::from(value),
            "--files" => files = value.parse()?,
            "--bytes" => bytes = value.parse()?,
            "--rounds" => rounds = value.parse()?,
            // The benchmark gives this to the processes that it starts.
            "--end" => {
                drop(temporary);
                return start(&dir, value == "stop");
            }
            other => return Err(format!("unknown argument {other}").into()),
        }
    }
    machine::print();
    if !dir.join("node-1").exists() {
        fill(&dir, files, bytes)?;
    }
    let (mut stopped, mut crashed) = (Vec::new(), Vec::new());
    for _ in 0..rounds {
        stopped.push(measure(&dir, "crash")?);
        crashed.push(measure(&dir, "stop")?);
    }
    print("after a stop", &stopped);
    print("after a crash", &crashed);
    Ok(())
}

fn open(dir: &Path) -> Result<(Engine, Shard), Failure> {
    let address: SocketAddr = std::fs::read_to_string(dir.join("address"))?.parse()?;
    let engine = cluster::open(dir, 1, &[address])?;
    let shard = engine.shard(ShardId(0))?;
    Ok((engine, shard))
}

fn path(number: usize) -> String {
    format!("tables/{:05}/{number:08}.sst", number / BATCH)
}

fn options() -> ChangeOptions {
    ChangeOptions { timeout: PATIENCE, ..ChangeOptions::durable(Durability::Committed) }
}

/// Founds the node and registers its files. Prints time and memory after each tenth of them.
fn fill(dir: &Path, files: usize, bytes: usize) -> Result<(), Failure> {
    std::fs::create_dir_all(dir)?;
    std::fs::write(dir.join("address"), cluster::addresses(1)?[0].to_string())?;
    let (engine, shard) = open(dir)?;
    engine.admin().bootstrap_within(BOOTSTRAP_TIMEOUT).wait()?;
    for number in 0..files {
        let file = shard.directory().join(path(number));
        if let Some(folder) = file.parent().filter(|_| number % BATCH == 0) {
            std::fs::create_dir_all(folder)?;
        }
        std::fs::write(file, cluster::noise(number as u64, bytes))?;
    }
    rustix::fs::syncfs(std::fs::File::open(dir)?)?;
    let begun = Instant::now();
    for first in (0..files).step_by(BATCH) {
        let end = files.min(first + BATCH);
        let changes = (first..end).map(|number| Change::register(path(number)));
        let done = shard.batch(changes, options()).wait()?;
        if end * 10 / files > first * 10 / files {
            shard.wait_installed(done.index, PATIENCE).wait()?;
            println!("{end} files after {:.1} s, {}", begun.elapsed().as_secs_f64(), memory()?);
        }
    }
    engine.shut_down();
    Ok(())
}

/// Starts the node in this process, and prints a line after each of `STEPS`.
fn start(dir: &Path, stops: bool) -> Result<(), Failure> {
    let (engine, shard) = open(dir)?;
    println!();
    shard.open_file(path(0).as_str()).wait()?;
    println!();
    let new = format!("new-{}", std::time::UNIX_EPOCH.elapsed()?.as_nanos());
    std::fs::write(shard.directory().join(&new), &new)?;
    let done = shard.register(NewSegment::at(new), options()).wait()?;
    println!();
    shard.wait_installed(done.index, PATIENCE).wait()?;
    println!("{}", settled_memory()?);
    if stops {
        engine.shut_down();
    }
    std::process::exit(0)
}

/// Returns the times of `STEPS` in a new process, and its memory.
fn measure(dir: &Path, end: &str) -> Result<(Vec<Duration>, String), Failure> {
    // The kernel releases the files of a process's ring a moment after its end.
    std::thread::sleep(Duration::from_millis(500));
    let (mut command, begun) = (Command::new(std::env::current_exe()?), Instant::now());
    let mut child = command.arg("--dir").arg(dir).args(["--end", end]).stdout(Stdio::piped()).spawn()?;
    let mut lines = BufReader::new(child.stdout.take().ok_or("no output")?).lines();
    let times = lines.by_ref().take(STEPS.len()).map(|_| begun.elapsed()).collect();
    let memory = lines.next();
    child.wait()?;
    Ok((times, memory.ok_or("the node did not answer")??))
}

fn print(what: &str, starts: &[(Vec<Duration>, String)]) {
    let Some((_, memory)) = starts.last() else { return };
    print!("{what}, median (longest) of {}:", starts.len());
    for (at, step) in STEPS.iter().enumerate() {
        let mut times: Vec<Duration> = starts.iter().map(|(times, _)| times[at]).collect();
        times.sort_unstable();
        print!(" {step} {:.0} ({:.0}) ms,", quantile::millis(&times, 0.5), quantile::millis(&times, 1.0));
    }
    println!(" {memory}");
}

/// Returns the memory once it has stayed the same for two seconds.
fn settled_memory() -> Result<String, Failure> {
    loop {
        let before = memory()?;
        std::thread::sleep(Duration::from_secs(2));
        if memory()? == before {
            return Ok(before);
        }
    }
}

fn memory() -> Result<String, Failure> {
    let status = std::fs::read_to_string("/proc/self/status")?;
    let mib = |name: &str| {
        let kib = status.lines().find_map(|line| line.strip_prefix(name)?.split_whitespace().next());
        kib.and_then(|kib| kib.parse::<u64>().ok()).unwrap_or_default() / 1024
    };
    Ok(format!("{} MiB (peak {})", mib("VmRSS:"), mib("VmHWM:")))
}
