//! `Log` of a cluster of three engines. Each writer is a thread that waits for one append after the other.

use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use ringway::{Log, LogOptions, ShardId};

use super::{Failure, Options, PATIENCE, WARM_UP, replicated, taken};

/// Prints the figures of durable appends.
pub fn measure(dir: &Path, options: &Options) -> Result<(), Failure> {
    let engines = replicated::engines(dir)?;
    let log = engines[0].shard(ShardId(0))?.open_log("log", LogOptions::default().within(PATIENCE)).wait()?;
    append(&log, options, WARM_UP)?;
    let meter = taken::Meter::begin(&options.dir)?;
    let each = append(&log, options, options.time)?;
    meter.end(each);
    Ok(())
}

/// Lets all writers append for this time. Returns the duration of each append.
fn append(log: &Log, options: &Options, time: Duration) -> Result<Vec<Duration>, Failure> {
    let (record, end) = (vec![0x5a; options.bytes], Instant::now() + time);
    let write = || -> Result<Vec<Duration>, Failure> {
        let mut each = Vec::new();
        while let Some(begun) = Some(Instant::now()).filter(|now| *now < end) {
            log.append(&record).wait()?;
            each.push(begun.elapsed());
        }
        Ok(each)
    };
    thread::scope(|scope| {
        let writers: Vec<_> = (0..options.writers).map(|_| scope.spawn(write)).collect();
        let mut all = Vec::new();
        for writer in writers {
            all.extend(writer.join().map_err(|_| "a writer has panicked")??);
        }
        Ok(all)
    })
}
