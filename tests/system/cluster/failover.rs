//! Tests of the writer lease with real processes: the primary is killed, frozen or cut off under a writing load.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::cluster::asked::Asked;
use crate::cluster::fleet::{Fleet, loopback};
use crate::cluster::partitions::in_namespaces;
use crate::processes::{Place, admin, ask, reconfigure};
use support::binary::{Running, content, json, refused, ringway, run, succeeded, write};
use support::ports;
use support::wait::{PATIENCE, until_or_tell};

/// Longest time from the failure of a primary to the first accepted write of its successor, on a machine that is not
/// busy.
const FAILOVER_MAX: Duration = Duration::from_secs(3);
/// Time after which a writer of the load tries again.
const WITHIN: Duration = Duration::from_secs(10);
/// Variable with the number of failures in each of these tests. With it, each failover has to keep the limit.
/// `scripts/failovers.sh` sets it.
const ROUNDS: &str = "RINGWAY_FAILOVERS";

/// Write that was accepted.
struct Accepted {
    at: Instant,
    node: u64,
    path: String,
}

/// One writer at each node, which waits until a quorum has each file. A node that does not hold the lease refuses the
/// writes of its own.
struct Load {
    stop: Arc<AtomicBool>,
    accepted: Arc<Mutex<Vec<Accepted>>>,
    writers: Vec<JoinHandle<()>>,
}

impl Load {
    fn start(asked: &Arc<Asked>) -> Self {
        let (stop, accepted) = (Arc::<AtomicBool>::default(), Arc::<Mutex<Vec<Accepted>>>::default());
        let writers = asked.numbers().map(|node| {
            let (asked, stop, accepted) = (Arc::clone(asked), Arc::clone(&stop), Arc::clone(&accepted));
            thread::spawn(move || {
                for number in 0.. {
                    if stop.load(Ordering::Relaxed) {
                        return;
                    }
                    let path = format!("of-{node}/{number}");
                    write(&asked.segments(node), &path, &content(number, 2000));
                    // A refused file is registered again, because thousands of files take long to remove.
                    let register = || asked.register_to(node, &path, "quorum", WITHIN);
                    while register().is_err() && !stop.load(Ordering::Relaxed) {
                        thread::sleep(Duration::from_millis(10));
                    }
                    if !stop.load(Ordering::Relaxed) {
                        accepted.lock().expect("sound").push(Accepted { at: Instant::now(), node, path });
                    }
                    thread::sleep(Duration::from_millis(5));
                }
            })
        });
        Self { writers: writers.collect(), stop, accepted }
    }

    /// Returns the first node other than `before` that accepts a write after `since`, and the time until then.
    fn first_elsewhere(&self, fleet: &Asked, before: u64, since: Instant) -> (u64, Duration) {
        let first = || {
            let accepted = self.accepted.lock().expect("sound");
            accepted
                .iter()
                .find(|one| one.at > since && one.node != before)
                .map(|one| (one.node, one.at - since))
        };
        fleet.wait_some("another node accepts writes", |_| first())
    }

    /// Waits until a node has accepted a write.
    fn wait_for(&self, fleet: &Asked, node: u64) {
        let has_written = |_: &Asked| self.accepted.lock().expect("sound").iter().any(|one| one.node == node);
        fleet.wait("the primary accepts writes", has_written);
    }

    /// Returns the paths of all accepted files.
    fn end(mut self) -> BTreeSet<String> {
        self.stop.store(true, Ordering::Relaxed);
        self.writers.drain(..).for_each(|writer| writer.join().expect("it ends well"));
        self.accepted.lock().expect("sound").drain(..).map(|one| one.path).collect()
    }
}

fn cluster(fleet: &Asked, node: u64) -> Value {
    json(&fleet.run(node, &["cluster", "-o", "json"]))
}

/// Returns the primary writer, as a node knows it.
fn primary(fleet: &Asked, node: u64) -> Option<u64> {
    fleet.status(node)?;
    let report = cluster(fleet, node);
    report["leases"].as_array()?.iter().find(|lease| lease["lease"] == "writer")?["holder"].as_u64()
}

/// Waits until a node knows a primary, and returns it.
fn first_primary(fleet: &Asked, node: u64) -> u64 {
    fleet.wait_some("there is a primary", |fleet| primary(fleet, node))
}

/// Founds a cluster whose writer lease is on.
fn founded(mut fleet: Fleet) -> Fleet {
    fleet.found();

    succeeded(&fleet.run(2, &["cluster", "lease", "writer", "--mode", "automatic"]));
    first_primary(&fleet, 1);
    fleet
}

/// Returns the segments of a node, in the order of the log: their paths, and the nodes that wrote them.
fn log_of(fleet: &Asked, node: u64) -> Vec<(String, u64)> {
    let all = json(&fleet.run(node, &["segments", "-o", "json"]));
    let place = |segment: &Value| {
        let (index, ordinal) = segment["segment"].as_str()?.split_once('.')?;
        Some((index.parse::<u64>().ok()?, ordinal.parse::<u64>().ok()?))
    };
    let segments = all["segments"].as_array().expect("a list").iter();
    let one = |one: &Value| {
        let path = one["path"].as_str().expect("a path").to_owned();
        (place(one).expect("an id"), (path, one["origin"].as_u64().expect("a node")))
    };
    segments.map(one).collect::<BTreeMap<_, _>>().into_values().collect()
}

/// Makes the primary fail under load, again and again. Each time another node has to take over. In the end, every
/// node has every accepted file, and each primary wrote without a break: when the next one had begun, no call of an
/// earlier one was accepted.
fn fail_over(mut fleet: Fleet, rounds: u64, fail: impl Fn(&mut Fleet, u64), back: impl Fn(&mut Fleet, u64)) {
    let wanted = std::env::var(ROUNDS).ok().map(|rounds| rounds.parse().expect("a number"));
    let load = Load::start(&fleet.asked());
    let mut primaries = vec![first_primary(&fleet, 1)];
    load.wait_for(&fleet, primaries[0]);
    let mut times = Vec::new();
    for _ in 0..wanted.unwrap_or(rounds) {
        thread::sleep(Duration::from_millis(700));
        let before = *primaries.last().expect("there is one");
        let since = Instant::now();
        fail(&mut fleet, before);
        let (next, time) = load.first_elsewhere(&fleet, before, since);
        times.push(time);
        primaries.push(next);
        back(&mut fleet, before);
        // A node that starts names earlier primaries while it applies its log.
        fleet.wait("the former primary knows its successor", |fleet| primary(fleet, before) == Some(next));
        fleet.all_ready();
    }
    let accepted = load.end();
    eprintln!("from the failure to the first write of the next primary: {times:?}");
    let longest = times.iter().max().expect("there is one");
    eprintln!("{} failovers, the longest took {longest:?}, {} files accepted", times.len(), accepted.len());
    // A busy machine delays elections. The simulated clusters hold every failover to the limit.
    assert!(wanted.is_none() || *longest < FAILOVER_MAX, "{times:?}");
    fleet.at_rest();
    for node in fleet.numbers() {
        let log = log_of(&fleet, node);
        let paths: BTreeSet<String> = log.iter().map(|(path, _)| path.clone()).collect();
        let lost: Vec<_> = accepted.difference(&paths).collect();
        assert!(lost.is_empty(), "node {node} lacks {lost:?}");
        assert!(
            paths.iter().all(|path| fleet.segments(node).join(path).is_file()),
            "node {node} has every file"
        );
        let mut writers: Vec<u64> = log.into_iter().map(|(_, writer)| writer).collect();
        writers.dedup();
        assert_eq!(writers, primaries, "the log of node {node}");
    }
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_primary_killed_under_load_is_followed_by_another() {
    let fleet = founded(Fleet::temporary(3));
    fail_over(fleet, 4, Fleet::kill, Fleet::start);
}

/// When the frozen primary continues, it takes itself for the primary still, and requests wait in its sockets.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_frozen_primary_that_wakes_up_is_refused() {
    let fleet = founded(Fleet::temporary(3));
    let wake = |fleet: &mut Fleet, node| {
        thread::sleep(Duration::from_millis(500));
        fleet.signal(node, libc::SIGCONT);
        thread::sleep(Duration::from_secs(1));
    };
    fail_over(fleet, 3, |fleet, node| fleet.signal(node, libc::SIGSTOP), wake);
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_primary_that_is_cut_off_is_followed_and_refused() {
    let Some((net, fleet)) = in_namespaces() else { return };
    let fleet = founded(fleet);
    fail_over(fleet, 3, |_, node| net.cut(node), |_, node| net.heal(node));
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_joins_by_a_token_and_leaves_and_the_whole_cluster_is_one_table() {
    let (place, at) = (Place::new(), loopback(4));
    let fleet = founded(Fleet::new(&place.root, &at[..3]));
    let secret = fleet.root.join("secret");
    let secret = secret.to_str().expect("utf-8");
    let token = |valid: &str| {
        let made = ask(&["cluster", "token", "--secret-file", secret, "--valid", valid]);
        support::binary::write_private(
            &fleet.root,
            "token",
            made["token"].as_str().expect("a text").as_bytes(),
        );
    };
    let (root, at) = (fleet.root.join("node-4"), at[3]);
    let admin_at = SocketAddr::new(at.ip(), at.port() + 1);
    let join = || {
        let mut command = ringway();
        command.args(["join", "-v", "--seed", &ports::address().to_string(), "--seed"]);
        command.arg(admin(&fleet.root, 2)).arg("--token-file").arg(fleet.root.join("token"));
        command.arg("--root").arg(&root).args([
            "--listen",
            &at.to_string(),
            "--admin",
            &admin_at.to_string(),
        ]);
        command
    };
    token("1");
    thread::sleep(Duration::from_millis(1100));
    refused(&join().output().expect("it runs"), 4, "expired");
    token("600");
    let mut running = Running::start(join());
    fleet.wait("the new node is a voter", |fleet| {
        cluster(fleet, 1)["members"].as_array().is_some_and(|members| {
            members.len() == 4
                && members.iter().all(|one| one["role"] == "voter" && one["state"] == "healthy")
        })
    });
    let table = || {
        support::binary::printed(&run(&[
            "cluster",
            "--endpoint",
            &admin_at.to_string(),
            "--secret-file",
            secret,
        ]))
    };
    let is_whole = |table: String| {
        table.lines().filter(|line| line.contains(" healthy ")).count() == 4
            && table.contains("writer lease (automatic): node ")
    };
    until_or_tell("the new node has the whole table", || is_whole(table()), table);
    let leave = ["cluster", "leave", "--yes", "--endpoint", &admin_at.to_string(), "--secret-file", secret];
    assert!(run(&leave).status.success());
    fleet.wait("the node has left", |fleet| {
        cluster(fleet, 1)["members"].as_array().is_some_and(|members| members.len() == 3)
    });
    assert_eq!(running.end(libc::SIGTERM).code(), Some(0));
}

/// A node that joined answered reads without a token, although all other members asked for one.
#[test]
fn a_node_that_joins_guards_its_reads_as_its_seed_does() {
    let (place, at) = (Place::new(), loopback(2));
    let mut fleet = Fleet::new(&place.root, &at[..1]);
    fleet.found();
    reconfigure(&fleet.root, 1, |text| format!("admin_read_token = true\n{text}"));
    assert!(fleet.run(1, &["reload"]).status.success());
    let asked = |args: &[&str], at: &str| {
        let mut command = ringway();
        command.env("RINGWAY_ENDPOINT", at).env("RINGWAY_SECRET_FILE", fleet.root.join("secret"));
        command.args(args).output().expect("it runs")
    };
    let (seed, own) =
        (admin(&fleet.root, 1).to_string(), SocketAddr::new(at[1].ip(), at[1].port() + 1).to_string());
    assert!(asked(&["token", "--read-only"], &seed).status.success());
    let made = json(&asked(&["cluster", "token", "-o", "json"], &seed));
    support::binary::write_private(&fleet.root, "token", made["token"].as_str().expect("a text").as_bytes());
    let mut join = ringway();
    join.args(["join", "--seed", &seed, "--listen", &at[1].to_string(), "--admin", &own]);
    join.arg("--token-file").arg(fleet.root.join("token")).arg("--root").arg(fleet.root.join("node-2"));
    let _running = Running::start(join);
    fleet.wait("the new node answers with a token", |_| asked(&["members"], &own).status.success());
    assert_eq!(support::http::request(&own, "GET /metrics").status, 401);
}

#[test]
fn a_compaction_replaces_segments_over_http_and_by_command() {
    let fleet = Fleet::founded(1);
    for name in ["a", "b", "ab"] {
        write(&fleet.segments(1), name, &content(1, 3000));
    }
    for name in ["a", "b"] {
        fleet.register(1, name, PATIENCE).expect("registered");
    }
    let compact = ["compact", "--job", "7", "--source", "a", "--source", "b", "ab"];
    let sources = &compact[..7];
    refused(&fleet.run(1, sources), 2, "this deletes \"a\" and 1 more");
    refused(&fleet.run(1, &[sources, &["a"]].concat()), 1, "both a result and a source");
    succeeded(&fleet.run(1, &compact));
    let all = fleet.told(1, &["segments"]);
    let paths: Vec<_> = all["segments"].as_array().expect("a list").iter().map(|one| &one["path"]).collect();
    assert_eq!(paths, ["ab"]);
}
