//! Growing file of a cluster of three engines with one core each.

use std::fs::File;
use std::io::Write;
use std::path::Path;
use std::sync::mpsc::channel;
use std::thread;
use std::time::Instant;

use ringway::internal::BOOTSTRAP_TIMEOUT;
use ringway::{Engine, ShardId, Tail, TailOptions, block_on};

use super::{Arrivals, Failure, Log, PATIENCE, cluster};

const MEMBERS: usize = 3;
const PATH: &str = "log";

pub struct Replicated {
    tail: Tail,
    file: File,
    len: u64,
    _engines: Vec<Engine>,
}

/// Founds the cluster.
pub fn engines(dir: &Path) -> Result<Vec<Engine>, Failure> {
    let addresses = cluster::addresses(MEMBERS)?;
    let engines =
        (1..=MEMBERS).map(|node| cluster::open(dir, node, &addresses)).collect::<Result<Vec<_>, _>>()?;
    engines[0].admin().bootstrap_within(BOOTSTRAP_TIMEOUT).wait()?;
    Ok(engines)
}

impl Replicated {
    pub fn open(dir: &Path) -> Result<(Box<dyn Log>, Arrivals), Failure> {
        let engines = engines(dir)?;
        let shard = engines[0].shard(ShardId(0))?;
        let tail = shard.open_tail(PATH, TailOptions::default().within(PATIENCE)).wait()?;
        let file = File::options().append(true).open(shard.directory().join(PATH))?;
        let mut reader = engines[1].shard(ShardId(0))?.follow_tail(PATH);
        let (arrived, arrivals) = channel();
        thread::spawn(move || {
            while let Ok(found) = block_on(reader.next(PATIENCE)) {
                if arrived.send((found.place.offset, Instant::now())).is_err() {
                    return;
                }
            }
        });
        Ok((Box::new(Self { tail, file, len: 0, _engines: engines }), arrivals))
    }
}

impl Log for Replicated {
    fn append(&mut self, record: &[u8], _is_durable: bool) -> Result<(), Failure> {
        self.file.write_all(record)?;
        self.len += record.len() as u64;
        self.tail.advance(self.len);
        Ok(())
    }

    fn wait_durable(&mut self) -> Result<(), Failure> {
        self.tail.wait_durable(2, PATIENCE).wait()?;
        Ok(())
    }
}
