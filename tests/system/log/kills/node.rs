//! One process of the kills: it appends to the log while it has the writer lease, and follows the log always.

use std::fs::{self, File};
use std::io::Write;
use std::os::unix::process::parent_id;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};
use std::{env, thread};

use ringway::admin::duties::{LeaseKind, LeaseMode, LeaseRule, PlanChange};
use ringway::status::GroupStatus;
use ringway::{Engine, Log, LogError, LogOptions, LogPosition, NodeId, Shard, ShardId, block_on};

use crate::log::{NAME, START};
use crate::nodes::{CLUSTER, SECRET};
use support::binary::appending;
use support::wait::{PATIENCE, until};

/// Number of a record, and its position. The number is the time of the append, so it grows on every node.
pub type Note = (u64, LogPosition);
pub const NOTE_BYTES: usize = 24;

const CALL: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(50);
/// Node whose reader is slow: it pauses in every fourth file.
const SLOW_NODE: u8 = 3;

struct Node {
    number: u8,
    dir: PathBuf,
    engine: Engine,
    shard: Shard,
}

/// Returns the notes in a file.
pub fn notes(path: &Path) -> Vec<Note> {
    let word = |note: &[u8], at: usize| u64::from_le_bytes(note[at..at + 8].try_into().expect("eight bytes"));
    let note = |note: &[u8; NOTE_BYTES]| (word(note, 0), LogPosition::new(word(note, 8), word(note, 16)));
    let bytes = fs::read(path).unwrap_or_default();
    bytes.as_chunks::<NOTE_BYTES>().0.iter().map(note).collect()
}

fn encode(number: u64, position: LogPosition) -> Vec<u8> {
    [number, position.file, position.offset].map(u64::to_le_bytes).concat()
}

/// Replaces the content of a file in one step.
pub fn replace(path: &Path, bytes: &[u8]) {
    let new = path.with_extension(format!("new-{}", std::process::id()));
    fs::write(&new, bytes).and_then(|()| fs::rename(new, path)).expect("written");
}

fn record(number: u64) -> Vec<u8> {
    number.to_le_bytes().repeat(1 + (number % 13) as usize)
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "a part of the kills of a log's writer"]
fn one_node() {
    let (Ok(number), Some(dir)) = (env::var("KILLS_NODE"), env::var_os("KILLS_DIR")) else { return };
    tracing_subscriber::fmt().with_writer(std::io::stderr).with_ansi(false).init();
    let (number, dir, parent) = (number.parse::<u8>().expect("a number"), PathBuf::from(dir), parent_id());
    let mut builder =
        Engine::builder().cluster(CLUSTER).secret(SECRET).root(dir.join(number.to_string())).copies(3);
    for (member, address) in (1..).zip(env::var("KILLS_ADDRESSES").expect("set").split(',')) {
        let (id, address) = (NodeId(u64::from(member)), address.parse().expect("an address"));
        builder = if member == number { builder.node(id, address) } else { builder.member(id, address) };
    }
    let engine = builder.open().expect("it opens");
    let node = Node { number, dir, shard: engine.shard(ShardId(0)).expect("there is one"), engine };
    thread::scope(|scope| {
        scope.spawn(|| node.found());
        scope.spawn(|| node.write());
        scope.spawn(|| node.follow());
        while parent_id() == parent {
            node.obey();
            thread::sleep(2 * PAUSE);
        }
        std::process::exit(1);
    });
}

impl Node {
    fn own(&self, name: &str) -> PathBuf {
        self.dir.join(format!("{name}-{}", self.number))
    }

    /// Opens a file of notes for appending. A kill may have left a part of one.
    fn notes_file(&self, name: &str) -> File {
        let file = appending(self.own(name));
        let len = file.metadata().expect("it is there").len();
        file.set_len(len - len % NOTE_BYTES as u64).expect("cut");
        file
    }

    fn found(&self) {
        if self.number == 1 && !self.dir.join("founded").exists() {
            self.engine.admin().bootstrap_within(PATIENCE).wait().expect("all run");
            let rule = LeaseRule { mode: LeaseMode::Automatic, ..LeaseRule::default() };
            until("the lease is on", || {
                self.engine.admin().set_lease(LeaseKind::Writer, rule, CALL).wait().is_ok()
            });
            fs::write(self.dir.join("founded"), "").expect("written");
        }
    }

    /// Tells the test who holds the shard, sets the zones that it asks for, and keeps the lease with a holder.
    fn obey(&self) {
        if let Some(pair) = fs::read(self.dir.join("pair")).ok().filter(|_| self.number == 1) {
            let set = |node: u8| {
                let zone = PlanChange::Zone(format!("z{}", if pair.contains(&node) { 0 } else { node }));
                self.engine.admin().plan_member(NodeId(node.into()), zone, CALL).wait().is_ok()
            };
            if (1..=4).all(set) {
                fs::remove_file(self.dir.join("pair")).expect("it is there");
            }
        }
        let Ok(placement) = self.engine.admin().placement().wait() else { return };
        let holders: Vec<NodeId> = placement.nodes_of(ShardId(0)).collect();
        let holds = holders.contains(&NodeId(self.number.into()));
        if !holds && !holders.is_empty() && self.engine.primary_writer().is_some() {
            let to = holders[now() as usize / 1000 % holders.len()];
            let _tried_again = self.engine.admin().hand_lease_over(LeaseKind::Writer, Some(to), CALL).wait();
        }
        if !self.own("holders").exists() {
            let Ok(status) = self.engine.status().wait() else { return };
            // Both groups have three voters. A node that is named as one must also act as one.
            let is_member = |group: &GroupStatus| {
                let votes = ["leader", "follower"].contains(&group.role.as_str());
                group.voters.len() == 3 && votes == group.voters.contains(&status.node)
            };
            let own = status.members.iter().find(|member| member.node == status.node);
            let is_known =
                own.is_some_and(|own| own.incarnation == status.incarnation && own.role == "voter");
            let is_placed = placement.shard(ShardId(0)).is_some_and(|shard| shard.replicas.len() == 3);
            let is_fit = is_known && is_placed && status.ready && status.groups.iter().all(is_member);
            let told: Vec<u8> = holders.iter().filter(|_| is_fit).map(|node| node.0 as u8).collect();
            replace(&self.own("holders"), &told);
        }
    }

    fn write(&self) {
        let mut acknowledged = self.notes_file("acknowledged");
        let options = LogOptions::default().within(CALL).file_bytes(20_000);
        while !self.dir.join("end").exists() {
            thread::sleep(PAUSE);
            if self.dir.join("founded").exists() {
                let opened = self.shard.open_log(NAME, options).wait();
                match opened.and_then(|log| self.append(&log, &mut acknowledged)) {
                    Ok(end) => replace(&self.dir.join("end"), &encode(0, end)),
                    Err(LogError::Elsewhere(_)) => {}
                    Err(error @ LogError::Damaged { .. }) => panic!("{error}"),
                    Err(error) => tracing::info!(%error, "this node does not write"),
                }
            }
        }
    }

    /// Appends until the test stops that, and returns the end of the log. Only Ringway looks at the lease.
    fn append(&self, log: &Log, acknowledged: &mut File) -> Result<LogPosition, LogError> {
        while !self.dir.join("stop").exists() {
            let appends: Vec<_> = (0..10).map(|_| now()).map(|now| (now, log.append(&record(now)))).collect();
            for (number, append) in appends {
                match append.wait() {
                    Ok(position) => acknowledged.write_all(&encode(number, position)).expect("written"),
                    Err(LogError::TimedOut) => {}
                    Err(error) => return Err(error),
                }
            }
            thread::sleep(PAUSE / 5);
        }
        log.rotate().wait()
    }

    /// Follows the log from where the last process of this node has ended. Then reads all of it once more.
    fn follow(&self) {
        let mut file = self.notes_file("read");
        let from = notes(&self.own("read")).last().map_or(START, |(_, position)| *position);
        self.read(from, |note| {
            file.write_all(&encode(note.0, note.1)).expect("written");
            if self.number == SLOW_NODE && note.1.file % 4 == 0 && note.1.offset < 120 {
                thread::sleep(Duration::from_millis(500));
            }
        });
        let mut all = Vec::new();
        self.read(START, |note| all.extend(encode(note.0, note.1)));
        replace(&self.own("all"), &all);
    }

    fn read(&self, from: LogPosition, mut take: impl FnMut(Note)) {
        let mut reader = self.shard.follow_log(NAME, from).named("kills");
        loop {
            match block_on(reader.next(4 * PAUSE)) {
                Ok(found) => {
                    let found = found.expect("a follower has no end");
                    let number = u64::from_le_bytes(found.bytes[..8].try_into().expect("eight bytes"));
                    assert!(found.bytes == record(number), "{found:?}");
                    take((number, found.position));
                }
                Err(LogError::TimedOut) if notes(&self.dir.join("end")) == [(0, reader.position())] => return,
                Err(LogError::TimedOut) => {}
                // The node has just started, or does not hold the shard.
                Err(LogError::Elsewhere(_) | LogError::Stopped) => thread::sleep(PAUSE),
                Err(error) => panic!("at {}: {error}", reader.position()),
            }
        }
    }
}

fn now() -> u64 {
    SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).expect("after 1970").as_nanos() as u64
}
