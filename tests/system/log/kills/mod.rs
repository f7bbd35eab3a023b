//! Four processes keep a log with three copies. Its writer is killed and frozen at random moments, while disks are
//! wiped and the shard moves. In the end every holder has every acknowledged record once and in order.
//!
//! The processes run this test program again (`node.rs`), and talk to the test through files.

mod node;

use std::collections::BTreeSet;
use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;
use std::thread;
use std::time::{Duration, SystemTime};

use ringway::growing_rules::log_path;

use super::NAME;
use node::{Note, notes};
use support::binary::{Running, appending};
use support::chance::Chance;
use support::ports;
use support::wait::{until, until_some};

/// Time for which a node is frozen. Another node has the writer lease when it wakes up.
const FREEZE: Duration = Duration::from_secs(4);

struct Cluster {
    dir: PathBuf,
    addresses: Vec<SocketAddr>,
    nodes: Vec<Running>,
    chance: Chance,
}

impl Cluster {
    fn new() -> Self {
        let dir = tempfile::Builder::new().prefix("ringway-kills-").tempdir().expect("a directory").keep();
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).expect("after 1970");
        println!("the files of the nodes are in {}, and stay after a failure", dir.display());
        let mut cluster =
            Self { dir, addresses: ports::addresses(4), nodes: Vec::new(), chance: Chance(now.as_secs()) };
        cluster.nodes = (1..=4).map(|node| cluster.start(node)).collect();
        cluster
    }

    fn start(&self, node: usize) -> Running {
        ports::until_free(self.addresses[node - 1]);
        let addresses: Vec<String> = self.addresses.iter().map(ToString::to_string).collect();
        let mut command = Command::new(std::env::current_exe().expect("it runs"));
        command.args(["--ignored", "--exact", "--nocapture", "log::kills::node::one_node"]);
        command.env("KILLS_NODE", node.to_string()).env("KILLS_ADDRESSES", addresses.join(","));
        command.env("KILLS_DIR", &self.dir).stderr(appending(self.dir.join(format!("errors-{node}"))));
        Running::start(command)
    }

    fn acknowledged(&self, node: usize) -> u64 {
        fs::metadata(self.dir.join(format!("acknowledged-{node}"))).map_or(0, |file| file.len())
    }

    /// Waits until a node gets an acknowledgement, and returns that node.
    fn writer(&self) -> usize {
        let before = [1, 2, 3, 4].map(|node| self.acknowledged(node));
        until_some("a node writes", || (1..=4).find(|node| self.acknowledged(*node) > before[node - 1]))
    }

    /// Waits until all nodes say anew that the same three of them hold the shard and vote, and returns these.
    fn holders(&self) -> Vec<usize> {
        let path = |node| self.dir.join(format!("holders-{node}"));
        until_some("three nodes hold the shard", || {
            (1..=4).for_each(|node| drop(fs::remove_file(path(node))));
            let told = [1, 2, 3, 4].map(|node| until_some("the node tells", || fs::read(path(node)).ok()));
            let is_agreed = told[0].len() == 3 && told.iter().all(|holders| *holders == told[0]);
            is_agreed.then(|| told[0].iter().map(|node| usize::from(*node)).collect())
        })
    }

    /// Kills a node, and starts it again a while later, with an empty disk if asked.
    fn restart(&mut self, node: usize, is_wiped: bool) {
        self.nodes[node - 1].kill();
        if is_wiped {
            fs::remove_dir_all(self.dir.join(node.to_string())).expect("it is there");
        }
        self.chance.sleep(2500);
        self.nodes[node - 1] = self.start(node);
    }

    /// Puts two holders into one zone, so that one of them gives its copy to the fourth node.
    fn begin_move(&mut self, holders: &[usize]) {
        let first = self.chance.below(3);
        let pair = [holders[first] as u8, holders[(first + 1) % 3] as u8];
        node::replace(&self.dir.join("pair"), &pair);
        until("the zones are set", || !self.dir.join("pair").exists());
    }

    /// Kills the writer once. Of three kills, one comes with a move and one with a wiped disk. Returns which it was.
    fn kill(&mut self, round: u32) -> (bool, bool) {
        let (moves, wipes) = (round % 3 == 1, round % 3 == 2);
        // One disk is lost at a time. A plain kill waits for nothing.
        let before = if moves || wipes { self.holders() } else { Vec::new() };
        let wiped = wipes
            .then(|| if self.chance.below(2) == 0 { self.writer() } else { before[self.chance.below(3)] });
        if moves {
            self.begin_move(&before);
        }
        let is_writer_wiped = wiped.is_some_and(|wiped| wiped == self.writer());
        if let Some(wiped) = wiped.filter(|_| !is_writer_wiped) {
            self.restart(wiped, true);
        }
        let writer = wiped.filter(|_| is_writer_wiped).unwrap_or_else(|| self.writer());
        self.chance.sleep(if moves { 500 } else { 1500 });
        println!("kill {round}: node {writer}, holders {before:?}, moves {moves}, wiped {wiped:?}");
        self.restart(writer, is_writer_wiped);
        if moves {
            until("the shard has moved", || self.holders() != before);
        }
        (moves, wipes)
    }

    fn freeze(&mut self) {
        let writer = self.writer();
        self.nodes[writer - 1].signal(libc::SIGSTOP);
        thread::sleep(FREEZE);
        self.nodes[writer - 1].signal(libc::SIGCONT);
    }

    /// Ends the appends, and compares what the holders have. Returns the numbers of files, of records, and of
    /// acknowledged ones.
    fn compare(&self) -> (u64, usize, usize) {
        self.writer();
        let holders = self.holders();
        fs::write(self.dir.join("stop"), "").expect("written");
        let read = |name: &str, node: usize| notes(&self.dir.join(format!("{name}-{node}")));
        until("the holders have read all", || {
            holders.iter().all(|node| self.dir.join(format!("all-{node}")).exists())
        });
        let all: Vec<Note> = read("all", holders[0]);
        assert!(all.is_sorted_by(|one, next| one.0 < next.0), "records are there twice or in another order");
        let files = all.last().expect("a record").1.file;
        let file = |node: usize, number| {
            let path = self.dir.join(format!("{node}/shard-0000/segments")).join(log_path(NAME, number));
            until_some("the segment is on the holder", || fs::read(&path).ok())
        };
        let (known, mut acknowledged) = (all.iter().collect::<BTreeSet<_>>(), 0);
        for node in 1..=4 {
            assert!(all.starts_with(&read("read", node)), "node {node} has followed other records");
            if holders.contains(&node) {
                assert!(
                    read("all", node) == all && read("read", node) == all,
                    "node {node} has other records"
                );
                assert!(
                    (1..=files).all(|number| file(node, number) == file(holders[0], number)),
                    "node {node}"
                );
            }
            for note in read("acknowledged", node) {
                assert!(known.contains(&note), "record {note:?} of node {node} is lost");
                acknowledged += 1;
            }
        }
        (files, all.len(), acknowledged)
    }
}

fn fail_writers(kills: u32, freezes: u32) {
    let (mut cluster, mut moves, mut wipes, mut frozen) = (Cluster::new(), 0, 0, 0);
    for round in 0..=kills {
        while frozen < freezes && frozen * kills <= round * freezes {
            cluster.freeze();
            frozen += 1;
        }
        if round < kills {
            let (moved, wiped) = cluster.kill(round);
            (moves, wipes) = (moves + u32::from(moved), wipes + u32::from(wiped));
        }
    }
    until("more than 100 records are acknowledged", || {
        (1..=4).map(|node| cluster.acknowledged(node)).sum::<u64>() > 100 * node::NOTE_BYTES as u64
    });
    let (files, records, acknowledged) = cluster.compare();
    cluster.nodes.iter_mut().for_each(Running::kill);
    for node in 1..=4 {
        let errors = fs::read(cluster.dir.join(format!("errors-{node}"))).expect("it is there");
        assert!(!String::from_utf8_lossy(&errors).contains("panicked"), "node {node} has panicked");
    }
    println!(
        "{kills} kills, {freezes} freezes, {wipes} wiped disks, {moves} moves: {records} records in {files} files, \
         {acknowledged} acknowledged, none lost, twice or in another order"
    );
    fs::remove_dir_all(&cluster.dir).expect("it is there");
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_every_holder_has_every_acknowledged_record_although_writers_are_killed_and_frozen() {
    fail_writers(3, 1);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "long tier"]
fn long_fifty_kills_with_wiped_disks_and_moves_lose_no_acknowledged_record() {
    let number = |name, unless| std::env::var(name).map_or(unless, |text| text.parse().expect("a number"));
    fail_writers(number("KILLS", 50), number("FREEZES", 5));
}
