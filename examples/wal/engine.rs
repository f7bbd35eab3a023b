//! The engine on one node: it appends to the log while this node has the writer lease, and applies the log always.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write;
use std::net::SocketAddr;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use ringway::engine::{
    ChangeOptions, Engine, FollowError, LeaseKind, LeaseMode, LeaseRule, NewSegment, Shard, Tail, TailError,
    TailOptions, TailPlace, block_on,
};
use ringway::ids::{NodeId, ShardId};

use super::{Failure, PATIENCE};

/// Bytes of a record: its number, a key and a value. The number is the time, so it grows on every node.
pub const RECORD_BYTES: usize = 16;
/// Number of records after which a log file is sealed.
const FILE_RECORDS: usize = 300;
/// Time-out of one attempt to open a log file. A node without the lease waits it out, and then looks for the end again.
const OPEN_TIME: Duration = Duration::from_secs(2);
/// Node whose reader is slow: it pauses in the middle of every fourth file.
const SLOW_NODE: u64 = 3;

/// Records that this node has read. They are in a file, and the place up to which it is complete is in another one. So
/// the engine goes on there after a restart.
struct Applied {
    file: File,
    place_file: PathBuf,
    /// Number of the present log file, and the offset at which it begins in `file`.
    number: u32,
    start: u64,
    /// Place in the present log file.
    place: TailPlace,
    map: BTreeMap<[u8; 4], [u8; 4]>,
}

pub fn log_file(number: u32) -> String {
    format!("wal/{number:06}.log")
}

/// Returns the number of a record.
pub fn number_of(record: &[u8]) -> u64 {
    u64::from_le_bytes(record[..8].try_into().expect("eight bytes"))
}

pub fn run_node(node: &str, dir: &Path, addresses: &str) -> Result<(), Failure> {
    let number: u64 = node.parse()?;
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
    let engine = builder.open()?;
    if number == 1 {
        let _founded_already = engine.bootstrap().wait();
        let rule = LeaseRule { mode: LeaseMode::Automatic, ..LeaseRule::default() };
        // A new cluster takes leases a moment after its founding.
        let until = Instant::now() + PATIENCE;
        while let Err(error) = engine.set_lease(LeaseKind::Writer, rule, PATIENCE).wait() {
            if Instant::now() > until {
                return Err(error.into());
            }
            thread::sleep(Duration::from_millis(50));
        }
    }
    let (shard, home) = (engine.shard(ShardId(0))?, dir.to_owned());
    let writer = thread::spawn(move || write_logs(&shard, number, &home));
    apply_logs(&engine.shard(ShardId(0))?, number, dir)?;
    writer.join().map_err(|_| "the writer has panicked")??;
    fs::write(dir.join(format!("done-{node}")), "")?;
    while !(1..=3).all(|node| dir.join(format!("done-{node}")).exists()) {
        thread::sleep(Duration::from_millis(20)); // the others may still need this node
    }
    thread::sleep(Duration::from_secs(1));
    engine.shut_down();
    Ok(())
}

/// Writes one log file after the other whenever this node is the writer.
fn write_logs(shard: &Shard, node: u64, dir: &Path) -> Result<(), Failure> {
    let (mut number, last) = (1, dir.join("last"));
    let mut acknowledged =
        File::options().create(true).append(true).open(dir.join(format!("acknowledged-{node}")))?;
    while !last.exists() {
        let options = TailOptions::default().within(OPEN_TIME);
        match shard.open_tail(log_file(number), options).wait() {
            Ok(tail) => {
                replace(&dir.join("writer"), node, &node.to_string())?;
                if let Err(error) = append(shard, &tail, &mut acknowledged, dir) {
                    eprintln!("node {node} stops writing: {error}");
                    continue;
                }
                let ask = ChangeOptions::default().within(PATIENCE);
                let sealed = tail.seal(NewSegment::at(tail.path()), ask).wait();
                if sealed.is_ok() && dir.join("stop").exists() {
                    let new = dir.join(format!("last-{node}"));
                    fs::write(&new, number.to_string())?;
                    let _another_node_was_first = fs::hard_link(new, &last);
                }
            }
            Err(TailError::Registered) => number += 1,
            Err(_) => {} // Another node writes.
        }
    }
    Ok(())
}

/// Replaces the content of a small file in one step.
fn replace(path: &Path, node: u64, text: &str) -> std::io::Result<()> {
    let new = path.with_extension(format!("new-{node}"));
    fs::write(&new, text)?;
    fs::rename(new, path)
}

/// Appends records until the file is full, and notes those that a second node has.
fn append(shard: &Shard, tail: &Tail, acknowledged: &mut File, dir: &Path) -> Result<(), Failure> {
    let path: PathBuf = shard.directory().join(tail.path());
    let mut file = File::options().append(true).open(path)?;
    let record_bytes = RECORD_BYTES as u64;
    let mut len = file.metadata()?.len() / record_bytes * record_bytes;
    file.set_len(len)?; // A killed engine may have left a part of a record.
    tail.advance(len);
    while len < FILE_RECORDS as u64 * record_bytes && !dir.join("stop").exists() {
        let mut numbers = Vec::new();
        for key in 0..10_u32 {
            let number = u64::try_from(SystemTime::now().duration_since(UNIX_EPOCH)?.as_nanos())?;
            file.write_all(&[&number.to_le_bytes()[..], &key.to_le_bytes(), &[7; 4]].concat())?;
            numbers.extend(number.to_le_bytes());
        }
        len += 10 * record_bytes;
        tail.advance(len);
        tail.wait_durable(2, Duration::from_secs(5)).wait()?;
        acknowledged.write_all(&numbers)?;
    }
    Ok(())
}

/// Applies the log on this node, file after file.
fn apply_logs(shard: &Shard, node: u64, dir: &Path) -> Result<(), Failure> {
    let mut applied = Applied::open(dir, node)?;
    let last = || fs::read_to_string(dir.join("last")).ok().and_then(|last| last.parse().ok());
    while last().is_none_or(|last: u32| applied.number <= last) {
        let path = log_file(applied.number);
        let mut follower = shard.follow_tail(path).from(applied.place).named(format!("map-{node}"));
        loop {
            match block_on(follower.next(Duration::from_millis(500))) {
                Ok(found) if found.is_end => break,
                Ok(_) if last().is_some_and(|last| last < applied.number) => break,
                Ok(found) => {
                    let is_slow = node == SLOW_NODE && applied.number % 4 == 0 && applied.place.offset == 0;
                    applied.add(&found.bytes, found.place)?;
                    if is_slow {
                        thread::sleep(Duration::from_secs(2));
                    }
                }
                // A later writer has gone on without these records, which nobody has acknowledged.
                Err(FollowError::Gap { from }) => applied.undo(from)?,
                Err(error) => return Err(error.into()),
            }
        }
        applied.next_file()?;
    }
    assert_eq!(applied.map.len(), 10, "every key has a value");
    Ok(())
}

impl Applied {
    /// Goes on where an earlier process ended.
    fn open(dir: &Path, node: u64) -> Result<Self, Failure> {
        let path = dir.join(format!("read-{node}"));
        let file = File::options().read(true).write(true).create(true).truncate(false).open(path)?;
        let place_file = dir.join(format!("place-{node}"));
        let text = fs::read_to_string(&place_file).unwrap_or_else(|_| "1 0 0.0.0".to_owned());
        let [number, start, place] = text.split(' ').collect::<Vec<_>>()[..] else {
            return Err("the place of the reader cannot be read".into());
        };
        let (number, start, place) = (number.parse()?, start.parse()?, place.parse::<TailPlace>()?);
        file.set_len(start + place.offset)?;
        let mut applied = Self { file, place_file, number, start, place, map: BTreeMap::new() };
        applied.apply(0, start)?;
        Ok(applied)
    }

    /// Adds bytes of the present log file. Their place becomes known after them.
    fn add(&mut self, bytes: &[u8], place: TailPlace) -> Result<(), Failure> {
        self.file.write_all_at(bytes, self.start + self.place.offset)?;
        self.place = place;
        self.keep()
    }

    /// Forgets the bytes after a place.
    fn undo(&mut self, from: TailPlace) -> Result<(), Failure> {
        self.place = from;
        self.keep()?;
        self.file.set_len(self.start + from.offset)?;
        Ok(())
    }

    /// Applies the present log file, which is complete.
    fn next_file(&mut self) -> Result<(), Failure> {
        let end = self.start + self.place.offset;
        self.apply(self.start, end)?;
        (self.number, self.start, self.place) = (self.number + 1, end, TailPlace::default());
        self.keep()
    }

    fn apply(&mut self, from: u64, to: u64) -> Result<(), Failure> {
        let mut records = vec![0; usize::try_from(to - from)?];
        self.file.read_exact_at(&mut records, from)?;
        for record in records.chunks_exact(RECORD_BYTES) {
            self.map.insert(record[8..12].try_into()?, record[12..].try_into()?);
        }
        Ok(())
    }

    fn keep(&self) -> Result<(), Failure> {
        let text = format!("{} {} {}", self.number, self.start, self.place);
        let new = self.place_file.with_extension("new");
        fs::write(&new, text)?;
        fs::rename(new, &self.place_file)?;
        Ok(())
    }
}
