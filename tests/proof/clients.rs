//! Clients inside of a node. They change and read registers, and append to the log.
//!
//! A register is one registered file, whose name has the key and the value. No client flushes a file's content.
//! Without a journal, a client flushes its folders: Ringway makes only its own link of an engine's file durable.

use std::fs::{self, File};
use std::io::{ErrorKind, Read};
use std::os::fd::AsRawFd;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use ringway::{
    Change, ChangeError, ChangeOptions, Committed, Condition, Durability, LocateError, Log, LogError,
    LogOptions, LogPosition, Reply, SegmentFilter,
};

use crate::calls::ShortCalls;
use crate::host::live;
use crate::node::{Node, count, tell};
use crate::notes::{
    Append, LOG, NODES, Note, SMALL_BYTES_MAX, Swap, file, file_bytes, now, parse_path, path, prefix, record,
};
use support::chance::Chance;

pub const TIMEOUT: Duration = Duration::from_secs(1);
/// Number of attempts at a change whose outcome stays unknown.
pub const ATTEMPTS: u32 = 3;
/// Number of registers that the clients share at a time.
const KEYS: usize = 3;
/// Number of small files that a client sometimes registers at once. They share entries of the log, and flushes.
const BURST: usize = 32;
/// Time after which the clients go on to new registers, which keeps each history short.
pub const KEY_NANOS: u64 = 4_000_000_000;
/// Time after which the next node opens the log. The earlier writer appends until it is refused.
const TURN_NANOS: u64 = 2_000_000_000;

/// Client of the registers.
struct Client<'a> {
    node: &'a Node,
    chance: Chance,
}

/// Calls the registers until the node stops.
pub fn use_registers(node: &Node) {
    let mut client = Client { node, chance: Chance(node.new_id()) };
    // Keys, with the values that this client has last seen.
    let mut known = [(0, 0); KEYS];
    while !node.is_stopping.load(Relaxed) {
        client.chance.sleep(30);
        let index = client.chance.below(KEYS);
        let key = now() / KEY_NANOS * KEYS as u64 + index as u64;
        let value = if known[index].0 == key { known[index].1 } else { 0 };
        // Only one client ever creates a register, so its first change needs no condition.
        let claim = || File::create_new(live(&node.dir).join(format!("claim-{key}"))).is_ok();
        let seen = match client.chance.below(100) {
            0 if client.chance.below(6) == 0 => {
                client.burst();
                Some(value)
            }
            // A file that no client deletes is a register of its own.
            0..3 => {
                let own = node.new_id();
                client.swap(own, 0, own);
                Some(value)
            }
            3..40 if value != 0 || claim() => client.swap(key, value, node.new_id()),
            40..55 if value != 0 => client.ask(key, value),
            55..70 => client.read_content(key, value),
            _ => client.read(key),
        };
        known[index] = (key, seen.unwrap_or(0));
    }
}

// Each call returns the value that it has learned.
impl Client<'_> {
    fn swap(&mut self, key: u64, from: u64, to: u64) -> Option<u64> {
        let mut swap = self.begin(key, from, to)?;
        let wants_majority = key == to || self.chance.below(2) == 0;
        let durability = if wants_majority { Durability::LandedQuorum } else { Durability::Committed };
        let answer = self.propose(swap, ChangeOptions::durable(durability).within(TIMEOUT))?;
        (swap.ended, swap.is_applied) = (now(), Some(answer.is_some()));
        swap.is_on_majority = wants_majority && answer.as_ref().is_some_and(|done| done.reached);
        tell(&Note::Swap(swap));
        if answer.is_none() {
            fs::remove_file(self.node.shard.directory().join(path(key, to)))
                .expect("the node leaves the file of a refused change");
        }
        answer.map(|_| to)
    }

    /// Writes the file of a value, and tells that its swap begins.
    fn begin(&self, key: u64, from: u64, to: u64) -> Option<Swap> {
        let own = self.node.shard.directory().join(path(key, to));
        let write = || {
            fs::create_dir_all(own.parent().expect("a folder"))?;
            fs::write(&own, file(to))?;
            let mut folders = own.ancestors().skip(1).take(if self.node.has_journal { 0 } else { 2 });
            folders.try_for_each(|folder| File::open(folder)?.sync_all())
        };
        match write() {
            // The node has removed the folder together with its last file.
            Err(error) if error.kind() == ErrorKind::NotFound => return None,
            written => written.expect("the disk takes a file"),
        }
        let swap = Swap::begun(key, from, to);
        tell(&Note::Swap(swap));
        Some(swap)
    }

    /// Registers small files that stay, each by a call of its own. Half are written back and not flushed, so that only
    /// the log makes them durable at first. The node has to flush the others.
    #[expect(unsafe_code, reason = "the standard library cannot write a file back without a flush")]
    fn burst(&self) {
        let shard = &self.node.shard;
        let small =
            std::iter::repeat_with(|| self.node.new_id()).filter(|id| file_bytes(*id) < SMALL_BYTES_MAX);
        let swaps = Vec::from_iter(small.take(BURST).filter_map(|id| self.begin(id, 0, id)));
        for swap in &swaps[..swaps.len() / 2] {
            let file = File::open(shard.directory().join(path(swap.key, swap.to))).expect("it was written");
            let flags = libc::SYNC_FILE_RANGE_WRITE | libc::SYNC_FILE_RANGE_WAIT_AFTER;
            // SAFETY: the call takes no pointers.
            assert_eq!(unsafe { libc::sync_file_range(file.as_raw_fd(), 0, 0, flags) }, 0);
        }
        let options = ChangeOptions::durable(Durability::Committed).within(TIMEOUT);
        let call = |swap: &Swap| shard.batch(vec![Change::register(path(swap.key, swap.to))], options);
        for (reply, swap) in Vec::from_iter(swaps.iter().map(call)).into_iter().zip(swaps) {
            match reply.wait() {
                Ok(done) => {
                    tell(&Note::Swap(Swap { ended: now(), is_applied: Some(true), ..swap }));
                    if done.segments[0].ordinal > 0 {
                        count("registrations in the entry of another call");
                    }
                }
                Err(error) if error.is_retryable() => {}
                Err(error) => tell(&Note::Wrong(format!("{swap:?} is refused: {error}"))),
            }
        }
    }

    /// Returns the commit, or `Some(None)` if the condition has failed, or `None` if the outcome is unknown.
    fn propose(&mut self, swap: Swap, options: ChangeOptions) -> Option<Option<Committed>> {
        let (shard, new) = (&self.node.shard, path(swap.key, swap.to));
        let old = (swap.from != 0).then(|| path(swap.key, swap.from));
        let conditions = || old.iter().map(Condition::registered);
        let deletions = || old.iter().map(|old| Change::delete(old, "swapped"));
        let changes = || [Change::register(&*new)].into_iter().chain(deletions());
        let has_token = self.chance.below(2) == 0;
        for attempt in 1..=ATTEMPTS {
            let answer = match has_token {
                true => shard.apply_once(&new, conditions(), changes(), options).wait(),
                false => shard.apply_if(conditions(), changes(), options).wait(),
            };
            match answer.or_else(ChangeError::into_committed) {
                Ok(done) => return Some(Some(done)),
                Err(ChangeError::ConditionFailed { .. }) => return Some(None),
                // A change without a token or a condition leaves no receipt. Its repetition could undo a deletion.
                Err(error) if error.is_retryable() && !has_token && old.is_none() => {
                    return None;
                }
                Err(error) if error.is_retryable() => {}
                // An earlier attempt was applied, and another swap has deleted its file.
                Err(ChangeError::File { .. }) if attempt > 1 => return None,
                Err(error) => {
                    tell(&Note::Wrong(format!("attempt {attempt} of {swap:?} is refused: {error}")));
                    return None;
                }
            }
        }
        None
    }

    /// Asks whether the register has this value.
    fn ask(&self, key: u64, value: u64) -> Option<u64> {
        let began = now();
        let is_equal = self.node.shard.are_registered(vec![path(key, value)], TIMEOUT).wait().ok()?[0];
        tell(&Note::Read { key, value, is_equal, began, ended: now() });
        is_equal.then_some(value)
    }

    /// Reads the register after a barrier.
    fn read(&self, key: u64) -> Option<u64> {
        let began = now();
        self.node.shard.are_registered(Vec::new(), TIMEOUT).wait().ok()?;
        self.look(key, began)
    }

    /// Reads the register and its file after a `sync`. The file of a value that was known before has to be here.
    fn read_content(&self, key: u64, known: u64) -> Option<u64> {
        let began = now();
        self.node.shard.admin().sync(TIMEOUT).wait().ok()?;
        let value = self.look(key, began).filter(|value| *value != 0)?;
        let (path, mut bytes) = (path(key, value), Vec::new());
        match self.node.shard.open_file(&*path).wait() {
            Ok(mut segment) => {
                segment.file.read_to_end(&mut bytes).expect("the disk gives a file");
                match (bytes == file(value), file_bytes(value) > SMALL_BYTES_MAX) {
                    (true, true) => count("contents compared, above 16 KiB"),
                    (true, false) => count("contents compared, up to 16 KiB"),
                    (false, _) => tell(&Note::Wrong(format!("{path} was read with other content"))),
                }
            }
            Err(LocateError::NotFound | LocateError::Behind { .. }) => {}
            Err(LocateError::NotHere { .. }) if value != known => {}
            Err(error) => tell(&Note::Wrong(format!("{path} does not open after a sync: {error}"))),
        }
        Some(value)
    }

    /// Reads the register in this node's manifest, as the end of a call.
    fn look(&self, key: u64, began: u64) -> Option<u64> {
        let found = self.node.shard.find(SegmentFilter::prefix(prefix(key)), None).wait().ok()?.segments;
        if found.len() > 1 {
            tell(&Note::Wrong(format!("a register has several files: {found:?}")));
        }
        let value = found.first().map_or(0, |file| parse_path(&file.path).expect("the path of a value").1);
        tell(&Note::Read { key, value, is_equal: true, began, ended: now() });
        Some(value)
    }
}

/// Opens the log in each turn of this node, and appends, until the node stops.
pub fn use_log(node: &Node) {
    let mut chance = Chance(node.new_id());
    let options = LogOptions::default().within(TIMEOUT).calls_within(TIMEOUT).file_bytes(100_000);
    while !node.is_stopping.load(Relaxed) {
        chance.sleep(200);
        if NODES[(now() / TURN_NANOS) as usize % NODES.len()] == node.number {
            let opened = node.shard.open_log(LOG, options).wait();
            match opened.and_then(|log| append(node, &log, &mut chance)) {
                Err(error @ (LogError::Damaged { .. } | LogError::Position { .. })) => {
                    tell(&Note::Wrong(format!("the log does not open: {error}")));
                }
                Ok(()) => {}
                Err(error) => tracing::info!(%error, "this node does not write the log"),
            }
        }
    }
}

fn append(node: &Node, log: &Log, chance: &mut Chance) -> Result<(), LogError> {
    count("openings of the log");
    while !node.is_stopping.load(Relaxed) {
        append_some(node, chance, Note::Append, |record| log.append(record))?;
        chance.sleep(50);
    }
    Ok(())
}

/// Appends a few records at once, and tells the driver of each call and each answer.
pub fn append_some(
    node: &Node,
    chance: &mut Chance,
    note: fn(Append) -> Note,
    send: impl Fn(&[u8]) -> Reply<LogPosition, LogError>,
) -> Result<(), LogError> {
    let begin = |_| {
        let append = Append { id: node.new_id(), began: now(), answer: None };
        tell(&note(append));
        (append, send(&record(append.id)))
    };
    let waiting: Vec<_> = (0..=chance.below(4)).map(begin).collect();
    for (append, reply) in waiting {
        match reply.wait() {
            Ok(at) => tell(&note(Append { answer: Some((now(), (at.file, at.offset))), ..append })),
            Err(LogError::TimedOut) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}
