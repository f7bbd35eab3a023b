//! Measures a whole cluster: from the engine's first call until every node has every file on its disk.
//!
//! `cargo bench -p ringway-benches --bench landed [-- --nodes 3] [--files 20000] [--kib 4] [--seconds 60]
//! [--in-flight 256] [--batch 1] [--wave 20000] [--dir DIR] [--put]`
//!
//! The files come in waves. The clock stands while the files of a wave are written and flushed. It then runs until all
//! nodes have them and a syncfs(2) has returned, so that work counts which a node delays. The calls end with the files
//! or after `--seconds` on that clock. The files of a large wave may have left the page cache before their calls.
//! The limit is `cp -r` with one syncfs(2), for the first 20,000 files.
//!
//! With `--put`, the calls put the same contents from memory. The first node then writes its files on the clock too.

use std::cell::Cell;
use std::error::Error;
use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use ringway::{Batch, Change, ChangeOptions, Durability, Engine, Nanos, Shard, ShardId, block_on};

use crate::calls::ShortCalls;

#[path = "../tests/support/calls.rs"]
mod calls;
mod cluster;
mod led;
mod machine;
mod quantile;
mod taken;

type Failure = Box<dyn Error + Send + Sync>;

const TIMEOUT: Nanos = Nanos::from_secs(120);
const FOLDER_FILES: usize = 1000;
/// Files that `cp` copies.
const COPIED: usize = 20_000;
/// Files after which the rate and the memory are printed.
const STEP: usize = 100_000;

fn main() -> Result<(), Failure> {
    let temporary = tempfile::tempdir()?;
    let mut dir = temporary.path().to_owned();
    let (mut nodes, mut files, mut kib, mut seconds, mut in_flight, mut batch) = (3, COPIED, 4, 60, 256, 1);
    let (mut wave, mut puts) = (COPIED, false);
    let mut arguments = std::env::args().skip(1);
    while let Some(argument) = arguments.next() {
        let mut value = || arguments.next().ok_or(format!("{argument} wants a value"));
        match argument.as_str() {
            "--dir" => dir = PathBuf::from(value()?),
            "--nodes" => nodes = value()?.parse()?,
            "--files" => files = value()?.parse()?,
            "--kib" => kib = value()?.parse()?,
            "--seconds" => seconds = value()?.parse()?,
            "--in-flight" => in_flight = value()?.parse()?,
            "--batch" => batch = value()?.parse()?,
            "--wave" => wave = value()?.parse()?,
            "--put" => puts = true,
            "--bench" => {}
            other => return Err(format!("unknown argument {other}").into()),
        }
    }
    machine::print();
    let engines = led::open(&dir, nodes)?;
    let origin = engines[0].shard(ShardId(0))?.within(TIMEOUT);
    let sealed = if puts { dir.join("sealed") } else { origin.directory().to_owned() };
    let content = puts.then(|| cluster::noise(1, kib << 10));
    write(&sealed, 0..files.min(wave), kib << 10)?;
    let limit = copy(&sealed.join("0"), &dir)? / files.min(wave).min(COPIED) as f64;
    origin.delete("wakes the shard", "", ChangeOptions::durable(Durability::Committed)).wait()?;

    let (mut meter, mut each) = (taken::Meter::begin(&dir)?, Vec::new());
    let (time, done, step) = (Duration::from_secs(seconds), Cell::new(0), Cell::new(Duration::ZERO));
    loop {
        let end = files.min(done.get() + wave);
        let register = async |first: usize| {
            let numbers = first..end.min(first + batch);
            commit(&origin, numbers.clone(), content.as_deref()).await?;
            if done.replace(done.get() + numbers.len()) / STEP < done.get() / STEP {
                let rate =
                    STEP as f64 / meter.time().saturating_sub(step.replace(meter.time())).as_secs_f64();
                println!("{} files: {rate:.0} a second, {} MiB of memory", done.get(), memory_mib()?);
            }
            Ok::<(), Failure>(())
        };
        let (firsts, left) = ((done.get()..end).step_by(batch), time.saturating_sub(meter.time()));
        each.extend(block_on(taken::each(firsts, in_flight, left, register))?);
        engines.iter().try_for_each(|engine| wait_for(engine, done.get() as u64))?;
        flush(&dir)?;
        if end == files || meter.time() >= time {
            break;
        }
        meter.without(|| write(&sealed, end..files.min(end + wave), kib << 10))?;
    }
    let (landed, done) = (meter.time().as_secs_f64(), done.get());
    println!("# calls, calls a second, p50 ms, p99 ms, CPU s for 10,000 calls, flushes for 100 calls");
    meter.end(each);
    let (times, rate) = (landed / (done * nodes) as f64 / limit, 1.0 / limit);
    println!("{nodes} nodes, {done} files of {kib} KiB: on all disks after {landed:.2} s");
    println!("for each node {times:.2} times the time of cp ({rate:.0} files a second)");
    engines.into_iter().for_each(Engine::shut_down);
    Ok(())
}

/// Puts files with this content. Without one, registers the files that `write` has made.
async fn commit(shard: &Shard, numbers: Range<usize>, content: Option<&[u8]>) -> Result<(), Failure> {
    if let Some(content) = content {
        let put = |batch: Batch, number| batch.put(path(number), numbered(content.to_vec(), number));
        shard.commit(numbers.fold(Batch::new(), put)).await?;
    } else {
        let changes = numbers.map(|number| Change::register(path(number)));
        shard.batch(changes, ChangeOptions::durable(Durability::Committed).within(TIMEOUT)).await?;
    }
    Ok(())
}

/// Returns the content with a file's number in each KiB.
fn numbered(mut content: Vec<u8>, number: usize) -> Vec<u8> {
    content.chunks_mut(1024).for_each(|part| part[..8].copy_from_slice(&(number as u64).to_le_bytes()));
    content
}

fn path(number: usize) -> String {
    format!("{}/{}/{number}", number / COPIED, number / FOLDER_FILES)
}

/// Writes the files and flushes them, as an engine seals them.
fn write(dir: &Path, numbers: Range<usize>, bytes: usize) -> Result<(), Failure> {
    let mut content = cluster::noise(1, bytes);
    for number in numbers {
        let file = dir.join(path(number));
        if let Some(folder) = file.parent().filter(|_| number.is_multiple_of(FOLDER_FILES)) {
            fs::create_dir_all(folder)?;
        }
        content = numbered(content, number);
        fs::write(file, &content)?;
    }
    flush(dir)
}

/// Returns the seconds of a durable copy of a folder.
fn copy(from: &Path, dir: &Path) -> Result<f64, Failure> {
    let begun = Instant::now();
    if !Command::new("cp").args(["-r", "--reflink=never"]).arg(from).arg(dir.join("copy")).status()?.success()
    {
        return Err("cp has failed".into());
    }
    flush(dir)?;
    Ok(begun.elapsed().as_secs_f64())
}

fn flush(dir: &Path) -> Result<(), Failure> {
    Ok(rustix::fs::syncfs(fs::File::open(dir)?)?)
}

/// Waits until a node has all files.
fn wait_for(engine: &Engine, files: u64) -> Result<(), Failure> {
    let begun = Instant::now();
    loop {
        let shard = engine.status().wait()?.shards.remove(0);
        if shard.segments == files && shard.installed == shard.applied && shard.missing == 0 {
            return Ok(());
        }
        if begun.elapsed() > Duration::from_secs(600) {
            return Err(format!("{} files are still missing", shard.missing).into());
        }
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// Returns the memory of this process, which has all nodes.
fn memory_mib() -> Result<u64, Failure> {
    let status = fs::read_to_string("/proc/self/status")?;
    let kib = status.lines().find_map(|line| line.strip_prefix("RssAnon:")?.split_whitespace().next());
    Ok(kib.ok_or("the kernel tells no memory")?.parse::<u64>()? >> 10)
}
