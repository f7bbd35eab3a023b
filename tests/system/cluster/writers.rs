//! Load with one writer per node, and a record of the acknowledged files. In the end every node has to have all of
//! them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use crate::cluster::asked::Asked;
use crate::processes::segments_of;
use support::binary::{content, run, succeeded, write};
use support::wait::until;

/// Time limit for one registration, longer than a silent connection lasts.
const WITHIN: Duration = Duration::from_secs(30);
/// Pause before the next attempt at a node that has refused.
const REST: Duration = Duration::from_millis(10);
const BYTES_MAX: u64 = 30_000;

/// Threads that register files without a pause, one thread for each chosen node. They continue while their node is
/// down.
pub struct Writers {
    asked: Arc<Asked>,
    stop: Arc<AtomicBool>,
    threads: Vec<JoinHandle<Vec<Written>>>,
    /// Number of acknowledged registrations, by node.
    acknowledged: BTreeMap<u64, Arc<AtomicU64>>,
}

/// Acknowledged file.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Written {
    path: String,
    seed: u64,
}

impl Written {
    /// Returns a new file. Its name and its content are unique.
    fn new(node: u64) -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(1);
        let seed = NEXT.fetch_add(1, Ordering::Relaxed);
        Self { path: format!("load/{node}-{seed}"), seed }
    }

    fn content(&self) -> Vec<u8> {
        content(self.seed, usize::try_from(self.seed.wrapping_mul(7919) % BYTES_MAX).expect("small"))
    }
}

impl Writers {
    /// Starts writers at all nodes.
    pub fn start(asked: &Arc<Asked>) -> Self {
        Self::at(asked.numbers(), asked)
    }

    /// Starts writers at these nodes. If a node cannot be reached after a registration there, the others fetch the file
    /// only after a pause of half a minute.
    pub fn at(nodes: impl IntoIterator<Item = u64>, asked: &Arc<Asked>) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let acknowledged: BTreeMap<_, _> = nodes.into_iter().map(|node| (node, Arc::default())).collect();
        let threads = acknowledged.iter().map(|(&node, acknowledged)| {
            let (asked, stop, acknowledged) =
                (Arc::clone(asked), Arc::clone(&stop), Arc::clone(acknowledged));
            thread::spawn(move || load(&asked, node, &stop, &acknowledged))
        });
        Self { asked: Arc::clone(asked), threads: threads.collect(), stop, acknowledged }
    }

    /// Waits until `more` further registrations are acknowledged at each of these nodes.
    #[track_caller]
    pub fn wait_for(&self, more: u64, nodes: impl IntoIterator<Item = u64>) {
        let nodes = nodes.into_iter().map(|node| &self.acknowledged[&node]);
        let goals: Vec<_> = nodes.map(|count| (count, count.load(Ordering::Relaxed) + more)).collect();
        self.asked.wait("the load goes on", |_| {
            goals.iter().all(|(count, goal)| count.load(Ordering::Relaxed) >= *goal)
        });
    }

    /// Stops the load, waits until all nodes have installed everything, and checks that each has every acknowledged
    /// file.
    #[track_caller]
    pub fn end(mut self) {
        self.stop.store(true, Ordering::Relaxed);
        let ended = self.threads.drain(..).map(|thread| thread.join().expect("it ends well"));
        let all: BTreeSet<Written> = ended.flatten().collect();
        self.asked.at_rest();
        let root = &self.asked.root;
        for node in self.asked.numbers() {
            let found = segments_of(root, node, 1);
            for written in &all {
                let bytes = found.get(&written.path);
                assert!(bytes.is_some(), "{}, which was acknowledged, is not on node {node}", written.path);
                assert!(bytes == Some(&written.content()), "{} differs on node {node}", written.path);
            }
        }
        verified(root);
    }
}

impl Drop for Writers {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        self.threads.drain(..).for_each(|thread| drop(thread.join()));
    }
}

/// Asserts that `ringway verify` finds no damage.
#[track_caller]
pub fn verified(root: &Path) {
    succeeded(&run(&["verify", "--root", root.to_str().expect("utf-8")]));
}

fn load(asked: &Asked, node: u64, stop: &AtomicBool, acknowledged: &AtomicU64) -> Vec<Written> {
    let mut all = Vec::new();
    let segments = asked.segments(node);
    until("the node has made its folders", || segments.is_dir());
    while !stop.load(Ordering::Relaxed) {
        let written = Written::new(node);
        write(&segments, &written.path, &written.content());
        match asked.register(node, &written.path, WITHIN) {
            Ok(()) => {
                all.push(written);
                acknowledged.fetch_add(1, Ordering::Relaxed);
            }
            Err(_) => thread::sleep(REST),
        }
    }
    all
}
