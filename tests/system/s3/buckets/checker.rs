//! Compares restores with a recorded history, through restarts, snapshots, moves and wiped nodes.
//!
//! One client changes two buckets, and notes when each call began and ended. A restore to a second has to give the
//! state before or after the call that was open then. It may never refuse, even after every node has lost its disk.

use std::collections::BTreeMap;
use std::fs;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use super::calls::{Keys, moment, text_of};
use crate::cluster::fleet::Fleet;
use crate::cluster::placed::{holders, placement};
use crate::s3::store::Store;
use support::binary::{both_outputs, content};
use support::chance::Chance;

const NODES: u64 = 4;
const SHARDS: u64 = 2;
const SNAPSHOT_ENTRIES: usize = 20;
const BUCKETS: [&str; 2] = ["one", "three"];
const KEYS: [&str; 7] = ["a", "b", "c", "t/a", "t/b", "t/u/a", "u/a"];
const SIZES: [usize; 6] = [0, 10, 3000, 17_000, 90_000, 1_100_000];
const FAULTS: [Fault; 5] = [Fault::Snapshot, Fault::KillAll, Fault::Move, Fault::Stop, Fault::Kill];
/// Number of restores after each fault.
const RESTORES: u64 = 5;

#[derive(Clone, Copy, Debug)]
enum Fault {
    Stop,
    Kill,
    KillAll,
    /// A node is away for so long that it needs a snapshot.
    Snapshot,
    Move,
    Wipe(u64),
}

/// Keys of a bucket, each with the seed and the size of its content. `None` while the bucket does not exist.
type Model = Option<BTreeMap<&'static str, (u64, usize)>>;

/// Change of one bucket.
struct Call {
    began: SystemTime,
    ended: SystemTime,
    after: Model,
    /// Whether the call is a restore in place, during which the bucket has other states too.
    is_restore: bool,
}

struct Checker {
    store: Store,
    chance: Chance,
    history: [Vec<Call>; 2],
    /// Node that is down.
    absent: Option<u64>,
    counts: BTreeMap<&'static str, u64>,
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_thirty_restores_are_exact_and_none_is_refused() {
    check(1, 30);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "long tier"]
fn long_two_hundred_restores_are_exact_and_none_is_refused() {
    check(SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970").as_secs() % 1_000_000, 200);
}

fn check(seed: u64, restores: u64) {
    println!("seed {seed}");
    let mut checker = Checker::found(seed);
    let rounds = restores / RESTORES;
    for (round, fault) in (1..=rounds).zip(FAULTS.into_iter().cycle()) {
        let node = checker.any_node();
        checker.play(if round == rounds / 2 + 2 { Fault::Wipe(node) } else { fault });
        (0..RESTORES).for_each(|_| checker.restore());
    }
    (1..=NODES).for_each(|node| checker.play(Fault::Wipe(node)));
    (0..2 * RESTORES).for_each(|_| checker.restore());
    println!("{:?}", checker.counts);
    assert!(checker.counted("snapshots installed") > 0 && checker.counted("moves") > 0);
}

impl Checker {
    fn found(seed: u64) -> Self {
        let mut store = Store::prepare(Fleet::temporary(NODES as u8), &format!("{SHARDS}\ncopies = 3"));
        store.fleet.add_to_all(&format!("[raft]\nsnapshot_entries = {SNAPSHOT_ENTRIES}\n"));
        store.fleet.found();
        let mut checker = Self {
            store,
            chance: Chance(seed),
            history: [Vec::new(), Vec::new()],
            absent: None,
            counts: BTreeMap::new(),
        };
        checker.until_healthy();
        (0..BUCKETS.len()).for_each(|bucket| checker.change(bucket));
        // The first bucket has a promise, and the second one the default.
        checker.store.fleet.retry_line(1, &format!("bucket set {} --keep 1d", BUCKETS[0]));
        checker
    }

    fn play(&mut self, fault: Fault) {
        println!("{fault:?}");
        self.work(6);
        let shard = self.store.row(1, BUCKETS[0])["shard"].as_u64().expect("a number");
        // The copies of a new cluster serve before they are reported as complete.
        let holding = self.store.fleet.wait_some("the three holders", |fleet| {
            holders(&placement(fleet, 1)?).remove(&shard).filter(|nodes| nodes.len() == 3)
        });
        let node = self.chance.one_of(&Vec::from_iter(holding.iter().copied()));
        let logged = self.store.fleet.log(node).len();
        match fault {
            Fault::Stop | Fault::Kill | Fault::Snapshot => {
                if matches!(fault, Fault::Stop) {
                    self.store.fleet.stop(node)
                } else {
                    self.store.fleet.kill(node)
                }
                self.absent = Some(node);
                self.work(if matches!(fault, Fault::Snapshot) { 8 * SNAPSHOT_ENTRIES } else { 6 });
                self.store.fleet.start(node);
            }
            Fault::KillAll => {
                (1..=NODES).for_each(|node| self.store.fleet.kill(node));
                (1..=NODES).for_each(|node| self.store.fleet.start(node));
            }
            Fault::Move => self
                .move_shard(shard, (1..=NODES).find(|node| !holding.contains(node)).expect("three hold it")),
            Fault::Wipe(node) => self.wipe(node),
        }
        self.work(6);
        self.absent = None;
        self.until_healthy();
        if matches!(fault, Fault::Snapshot) {
            let has_snapshot = self.store.fleet.log(node)[logged..].contains("installed a snapshot");
            self.count("snapshots installed", u64::from(has_snapshot));
        }
    }

    fn move_shard(&mut self, shard: u64, to: u64) {
        self.store.fleet.retry_line(1, &format!("cluster pin --shard {shard} --node {to}"));
        self.work(10);
        self.store.fleet.wait("the shard has moved", |fleet| {
            let now = placement(fleet, 1).and_then(|now| holders(&now).remove(&shard));
            now.is_some_and(|nodes| nodes.contains(&to) && nodes.len() == 3)
        });
        self.store.fleet.retry_line(1, &format!("cluster unpin --shard {shard} --node {to}"));
        self.count("moves", 1);
    }

    fn wipe(&mut self, node: u64) {
        self.store.fleet.kill(node);
        let entries = fs::read_dir(self.store.fleet.root.join(format!("node-{node}"))).expect("it exists");
        for path in entries.map(|entry| entry.expect("readable").path()) {
            if path.is_dir() {
                fs::remove_dir_all(path).expect("removed");
            } else if !path.ends_with("node.toml") && !path.ends_with("log") {
                fs::remove_file(path).expect("removed");
            }
        }
        self.absent = Some(node);
        self.store.fleet.start(node);
        self.count("wipes", 1);
    }

    fn until_healthy(&self) {
        (1..=NODES).for_each(|node| self.store.fleet.retry_line(node, "status --check"));
        self.store.fleet.retry_line(1, "cluster --check");
    }

    fn work(&mut self, calls: usize) {
        for _ in 0..calls {
            let bucket = self.chance.below(BUCKETS.len());
            self.change(bucket);
            self.chance.sleep(2000 / calls.max(20));
        }
    }

    /// Makes one call, or those that delete a bucket.
    fn change(&mut self, bucket: usize) {
        let name = BUCKETS[bucket];
        let Some(mut keys) = self.present(bucket) else {
            return self.call(bucket, &format!("PUT /{name}"), &[], b"", Some(BTreeMap::new()));
        };
        let key = self.chance.one_of(&KEYS);
        let source = self.chance.one_of(&KEYS);
        match self.chance.below(40) {
            0 => {
                while let Some((key, _)) = keys.pop_first() {
                    self.call(bucket, &format!("DELETE /{name}/{key}"), &[], b"", Some(keys.clone()));
                }
                self.call(bucket, &format!("DELETE /{name}"), &[], b"", None);
                self.count("buckets deleted", 1);
            }
            1..10 => {
                keys.remove(key);
                self.call(bucket, &format!("DELETE /{name}/{key}"), &[], b"", Some(keys));
            }
            10..16 if source != key && keys.contains_key(source) => {
                keys.insert(key, keys[source]);
                let from = format!("{name}/{source}");
                self.call(
                    bucket,
                    &format!("PUT /{name}/{key}"),
                    &[("x-amz-copy-source", &from)],
                    b"",
                    Some(keys),
                );
            }
            _ => {
                let version = (self.chance.u64() % 1_000_000, self.chance.one_of(&SIZES));
                keys.insert(key, version);
                let (bytes, kind) = object(version);
                self.call(
                    bucket,
                    &format!("PUT /{name}/{key}"),
                    &[("content-type", &kind)],
                    &bytes,
                    Some(keys),
                );
            }
        }
    }

    fn call(&mut self, bucket: usize, line: &str, headers: &[(&str, &str)], body: &[u8], after: Model) {
        let node = self.any_node();
        let began = SystemTime::now();
        let reply = self.store.insist(node, line, headers, body);
        // An earlier attempt may have deleted the bucket.
        assert!(reply.status < 300 || (after.is_none() && reply.status == 404), "{line}: {}", reply.text());
        self.history[bucket].push(Call { began, ended: SystemTime::now(), after, is_restore: false });
        self.count("changes", 1);
    }

    /// Restores a bucket or a prefix to some second, in place or under a new name, and checks the result.
    fn restore(&mut self) {
        let bucket = self.chance.below(BUCKETS.len());
        let (time, states) = self.any_second(bucket);
        let prefix = self.chance.one_of(&["", "", "t/", "t/u"]);
        let is_in_place = self.chance.below(3) == 0;
        let name = BUCKETS[bucket];
        let target = if is_in_place { name.to_owned() } else { format!("copy-{}", self.chance.u64()) };
        let before = if is_in_place { self.present(bucket) } else { None };
        let node = self.any_node();
        let line =
            format!("bucket restore {name} --at {} --as {target} --prefix={prefix} --yes", text_of(time));
        self.check_promise(node, bucket);
        let began = SystemTime::now();
        let output = self.store.run(node, &line);
        let said = format!("{line}: {}", both_outputs(&output));
        let possible = match output.status.code() {
            Some(0) => {
                self.count(if is_in_place { "exact in place" } else { "exact under a new name" }, 1);
                Vec::from_iter(
                    states.into_iter().flatten().map(|keys| Some(with_prefix(&before, keys, prefix))),
                )
            }
            Some(1) if said.contains("there was no bucket") && states.contains(&None) => {
                self.count("exact without a bucket", 1);
                vec![before]
            }
            Some(1) if said.contains("no key has that prefix") => {
                self.count("exact without a key", 1);
                let restored = states.into_iter().flatten().map(|keys| with_prefix(&before, keys, prefix));
                let mut keys = restored.map(BTreeMap::into_keys);
                assert!(keys.any(|mut keys| keys.all(|key| !key.starts_with(prefix))), "{said}");
                assert!(before.iter().flatten().all(|(key, _)| !key.starts_with(prefix)), "{said}");
                vec![before]
            }
            _ => panic!("{said}"),
        };
        let found = self.store.keys(node, &target);
        let after = possible.into_iter().find(|model| keys_of(model) == found);
        let after = after.unwrap_or_else(|| panic!("{said}gives {:?}", found.map(Keys::into_keys)));
        if is_in_place {
            self.history[bucket].push(Call { began, ended: SystemTime::now(), after, is_restore: true });
        }
    }

    /// Checks that the list goes back to the second in which the bucket was first made.
    fn check_promise(&self, node: u64, bucket: usize) {
        let row = self.store.row(node, BUCKETS[bucket]);
        let since = UNIX_EPOCH + Duration::from_secs(row["restorable_since"].as_u64().expect("a time"));
        let made = &self.history[bucket][0];
        assert!((made.began..=made.ended + Duration::from_secs(1)).contains(&since), "{row}");
    }

    /// Returns a past second after the first call of a bucket, and the states that the bucket may have had then.
    fn any_second(&mut self, bucket: usize) -> (SystemTime, Vec<Model>) {
        let calls = &self.history[bucket];
        loop {
            // Half of the restores go to the time of the latest fault.
            let among = if self.chance.below(2) == 0 { calls.len() } else { calls.len().min(12) };
            let near = calls[calls.len() - 1 - self.chance.below(among)].ended;
            let seconds = near.duration_since(UNIX_EPOCH).expect("after 1970").as_secs();
            let time = UNIX_EPOCH + Duration::from_secs(seconds + 1);
            if time > SystemTime::now() {
                moment();
            }
            let last = calls.iter().rposition(|call| call.ended <= time).expect("a call has ended");
            let open = calls.get(last + 1).filter(|call| call.began <= time);
            if !open.is_some_and(|call| call.is_restore) {
                return (
                    time,
                    [&calls[last]].into_iter().chain(open).map(|call| call.after.clone()).collect(),
                );
            }
        }
    }

    fn present(&self, bucket: usize) -> Model {
        self.history[bucket].last()?.after.clone()
    }

    fn any_node(&mut self) -> u64 {
        self.chance.one_of(&Vec::from_iter((1..=NODES).filter(|node| Some(*node) != self.absent)))
    }

    fn count(&mut self, what: &'static str, more: u64) {
        *self.counts.entry(what).or_default() += more;
    }

    fn counted(&self, what: &str) -> u64 {
        self.counts.get(what).copied().unwrap_or(0)
    }
}

/// Returns the keys of a bucket after those with a prefix have become as in another state.
fn with_prefix(
    bucket: &Model,
    mut restored: BTreeMap<&'static str, (u64, usize)>,
    prefix: &str,
) -> BTreeMap<&'static str, (u64, usize)> {
    restored.retain(|key, _| key.starts_with(prefix));
    restored.extend(bucket.iter().flatten().filter(|(key, _)| !key.starts_with(prefix)));
    restored
}

fn keys_of(model: &Model) -> Option<Keys> {
    Some(model.as_ref()?.iter().map(|(key, version)| ((*key).to_owned(), object(*version))).collect())
}

/// Returns the content and the content type for a seed and a size.
fn object((seed, bytes): (u64, usize)) -> (Vec<u8>, String) {
    (content(seed, bytes), format!("type/{seed}"))
}
