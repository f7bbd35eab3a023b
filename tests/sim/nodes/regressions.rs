//! Bugs that simulated clusters have found. Each one is described and reproduced.

use ringway::config::Rates;
use ringway::engine::{ChangeOptions, Durability, NewSegment, Seat};
use ringway::ids::{NodeId, ShardId};
use ringway::uring::Errno;
use support::seeds::Seeds;

use crate::simulator::{Fault, OpKind, Rule, SimOptions};

use super::campaign::{run, shape, three};
use super::cluster::Cluster;
use super::host::Shape;
use super::ledger::{Task, Wish, file};
use super::placed::Placed;
use super::workload::content;
use super::{millis, secs, seeds};

const SHARD: ShardId = ShardId(0);

fn quiet(seed: u64) -> Cluster {
    let mut cluster = Cluster::new(seed, SimOptions::default(), three());
    cluster.working = false;
    assert!(cluster.until(secs(20), |cluster| cluster.is_founded()).expect("no checker minds"));
    cluster
}

fn settles(seed: u64, cluster: &mut Cluster) {
    let done = cluster.settle();
    done.unwrap_or_else(|found| panic!("seed {seed}: {}: {}", found.checker, found.what));
}

/// Campaign seed 23: an origin's disk refused the record of a pin. The origin then tried to fetch the segment from the
/// other nodes, which were waiting for the origin. The committed segment stayed unavailable forever, although its file
/// was in place.
#[test]
fn an_origin_whose_disk_refuses_the_pin_pins_again() {
    for seed in Seeds::one_of(1..=6) {
        let mut cluster = quiet(seed);
        let origin = NodeId(1 + seed % 3);
        let place = if seed % 2 == 0 { "pins" } else { "inventory" };
        for kind in [OpKind::Sync, OpKind::Write, OpKind::Rename] {
            cluster.sim.fault(origin, Rule::new(Fault::Fail(Errno::IO)).on(kind).path(place).times(2));
        }
        let ask = ChangeOptions { durability: Durability::Committed, timeout: secs(5) };
        cluster.ask(origin, SHARD, vec![("a".to_owned(), content(seed, 9000).to_vec())], ask);
        settles(seed, &mut cluster);
    }
}

/// Campaign seeds 35 and 36: a node started before it had its log back. It took the segments of later entries for
/// surplus and removed them. When all nodes started at once, every replica was lost.
#[test]
fn what_the_log_has_not_come_back_to_yet_is_not_removed() {
    for seed in Seeds::one_of(1..=6) {
        let mut cluster = quiet(seed);
        for number in 0..5_u64 {
            let ask = ChangeOptions { durability: Durability::Landed(3), timeout: secs(20) };
            let bytes = content(seed * 10 + number, 5000).to_vec();
            cluster.ask(NodeId(1 + number % 3), SHARD, vec![(format!("s-{number}"), bytes)], ask);
            assert!(
                cluster.until(secs(20), |cluster| cluster.ledger.tasks.is_empty()).expect("no checker minds")
            );
        }
        let done = cluster.all_over_again();
        done.unwrap_or_else(|found| panic!("seed {seed}: {}: {}", found.checker, found.what));
    }
}

/// A disk had refused the record of a pin, and the snapshot already had the pin's entry. The next start released the
/// pin. It was the only copy, because an engine may delete a file once its registration is acknowledged as committed.
#[test]
fn a_pin_that_is_not_recorded_is_kept_over_a_snapshot_and_a_start() {
    for seed in Seeds::one_of(1..=3) {
        let mut cluster =
            Cluster::new(seed, SimOptions::default(), Shape { snapshot_entries: 16, ..three() });
        cluster.working = false;
        assert!(cluster.until(secs(20), |cluster| cluster.is_founded()).expect("no checker minds"));
        let origin = NodeId(2);
        let full =
            Rule::new(Fault::Fail(Errno::NO_SPACE)).on(OpKind::Write).path("inventory").times(u64::MAX);
        cluster.sim.fault(origin, full);
        let register = |cluster: &mut Cluster, node, path: &str, number| {
            let ask = ChangeOptions { durability: Durability::Committed, timeout: secs(5) };
            cluster.ask(node, SHARD, vec![(path.to_owned(), content(number, 5000).to_vec())], ask);
            let done = cluster.until(secs(20), |cluster| cluster.ledger.tasks.is_empty());
            assert!(done.expect("no checker minds"), "seed {seed}: {path}");
        };
        register(&mut cluster, origin, "a", seed);
        cluster.sim.host(origin).disk.remove(&file(SHARD, "a"));
        for number in 0..40 {
            register(&mut cluster, NodeId(1), &format!("s-{number}"), 100 * seed + number);
        }
        let shard = cluster.shard(origin, SHARD).expect("it runs");
        let has_snapshot = |_: &mut Cluster| shard.group().figures().snapshot.is_some();
        let is_written = cluster.until(secs(2), has_snapshot).expect("no checker minds");
        assert!(is_written, "40 entries, and one for each 16");
        let (snapshot, _) = shard.group().figures().snapshot.expect("it is written");
        let entry = shard.group().machine().borrow().by_path("a").cloned().expect("it is committed");
        assert!(snapshot.index >= entry.id.index, "a start does not apply the entry again");
        drop(shard);
        cluster.kill(origin, millis(300));
        cluster.sim.clear_faults(origin);
        let everywhere = |cluster: &mut Cluster| {
            cluster.nodes().into_iter().all(|node| {
                let shard = cluster.shard(node, SHARD);
                shard.is_some_and(|shard| shard.store().is_held(entry.id, entry.root))
            })
        };
        assert!(cluster.until(secs(90), everywhere).expect("no checker minds"), "seed {seed}: it is lost");
    }
}

/// Campaign seeds 1 and 20: the installed index passed segments that the node had not looked for yet. This happened
/// after a start from a snapshot, and after a snapshot from the leader.
#[test]
fn installed_does_not_pass_what_a_snapshot_brought_and_nobody_has_looked_for() {
    for seed in Seeds::one_of(1..=4) {
        let shape = Shape { snapshot_entries: 16, ..three() };
        let mut cluster = Cluster::new(seed, SimOptions::default(), shape);
        let mut go_on = |length| {
            let done = cluster.go_on(length);
            done.unwrap_or_else(|found| panic!("seed {seed}: {}: {}", found.checker, found.what));
        };
        go_on(millis(2500));
        let away = NodeId(1 + seed % 3);
        cluster.kill(away, millis(1200));
        let done = cluster.go_on(secs(2));
        done.unwrap_or_else(|found| panic!("seed {seed}: {}: {}", found.checker, found.what));
        settles(seed, &mut cluster);
    }
}

/// Campaign seeds 528, 624, 1208, 1368, 1600 and 2208: the founder was killed when the group had its members and no
/// other entry. Another node led the group from then on, and no node ever committed the cluster's description.
#[test]
fn a_founding_goes_on_when_its_founder_was_killed_in_the_middle() {
    for seed in Seeds::one_of(1..=6) {
        let mut cluster = Cluster::new(seed, SimOptions::default(), three());
        cluster.working = false;
        let has_members = |cluster: &mut Cluster| {
            let seats = cluster.host(NodeId(2)).seats.borrow();
            seats.iter().filter_map(Seat::cluster).any(|group| !group.members().is_empty())
        };
        assert!(cluster.until(secs(20), has_members).expect("no checker minds"), "seed {seed}");
        assert!(!cluster.is_founded(), "seed {seed}");
        cluster.kill(NodeId(1), secs(4));
        settles(seed, &mut cluster);
        assert!(cluster.is_founded(), "seed {seed}");
    }
}

/// Runs seeds that once found a bug, with the workload of that time: no engine updated a segment that another node had
/// sealed.
#[test]
fn seeds_that_found_a_bug_stay_quiet() {
    for seed in Seeds::recorded([144, 237, 254, 528, 624, 625, 1208, 1368, 1600, 2208, 2440, 2853]) {
        let as_it_was = Shape { anyone_updates: false, rates: Rates::default(), ..shape(seed) };
        let mut cluster = Cluster::new(seed, SimOptions::default(), as_it_was);
        let done = run(seed, &mut cluster);
        done.unwrap_or_else(|found| panic!("seed {seed}: {}: {}", found.checker, found.what));
    }
}

/// Campaign seed 7238: a removal that the disk refused once was never tried again.
#[test]
fn a_removal_that_a_disk_has_refused_is_tried_until_the_segment_is_gone() {
    for seed in Seeds::one_of(1..=3) {
        let mut cluster = quiet(seed);
        let ask = ChangeOptions { durability: Durability::Landed(3), timeout: secs(20) };
        cluster.ask(NodeId(1), SHARD, vec![("gone".to_owned(), content(seed, 9000).to_vec())], ask);
        let told = cluster.until(secs(30), |cluster| cluster.ledger.tasks.is_empty());
        assert!(told.expect("no checker minds"), "seed {seed}");
        let refuses = Rule::new(Fault::Fail(Errno::IO)).on(OpKind::Rename).path("gone").times(2);
        let refuses = cluster.sim.fault(NodeId(3), refuses);
        let wishes = vec![Wish::Delete { path: "gone".to_owned() }];
        let task = Task { node: NodeId(2), shard: SHARD, wishes, ask, reply: None, attempts: 0 };
        cluster.ledger.tasks.push(task);
        let told = cluster.until(secs(30), |cluster| cluster.ledger.tasks.is_empty());
        assert!(told.expect("no checker minds"), "seed {seed}");
        settles(seed, &mut cluster);
        assert_eq!(cluster.sim.hits(NodeId(3), refuses), 2, "seed {seed}");
    }
}

/// A node had kept a deleted file for a reader. After its next start, it gave the file up before its log had come back
/// to the deletion. So its manifest listed the segment as installed, and the file was gone.
#[test]
fn a_file_that_was_kept_for_readers_stays_until_the_log_deletes_it_again() {
    seeds::campaign(Seeds::one_of(1..=3), |seed| {
        let mut placed = Placed::found(seed, three())?;
        let cluster = &mut placed.cluster;
        let origin = cluster.leader_of(SHARD.group()).expect("there is one");
        let node = NodeId(1 + origin.0 % 3);
        let [writer, reader] = [origin, node]
            .map(|node| cluster.host(node).engine().expect("it runs").shard(SHARD).expect("it exists"));
        let ask = ChangeOptions { durability: Durability::Landed(3), timeout: secs(20) };
        cluster.seal_bytes(origin, SHARD, "old".to_owned(), &content(seed, 30_000), false);
        cluster.answer_of(writer.register(NewSegment::at("old"), ask))?.expect("it has landed");
        let _view = cluster.answer_of(reader.view())?.expect("it is complete");
        cluster.answer_of(writer.delete("old", "", ask))?.expect("it is committed");
        // By then the node has recorded the kept file. Its log records only after a second that the deletion is
        // committed, so the next start has to hear that from a leader.
        cluster.go_on(millis(900))?;
        cluster.sim.partition(&[node], &[origin, NodeId(1 + node.0 % 3)]);
        cluster.kill(node, millis(50));
        cluster.go_on(secs(10))?;
        let machine = cluster.shard(node, SHARD).expect("it runs").group().machine();
        assert!(machine.borrow().by_path("old").is_some(), "the log has not come to the deletion");
        let is_there =
            |cluster: &mut Cluster| cluster.sim.host(node).disk.file(&file(SHARD, "old")).is_some();
        assert!(is_there(cluster), "the file of a listed segment stays");
        cluster.sim.heal();
        assert!(cluster.until(secs(20), |cluster| !is_there(cluster))?, "the file goes with its deletion");
        Ok(())
    });
}

/// `ringway delete` failed at once during an election, although its time was not over.
#[test]
fn a_question_for_registered_paths_waits_for_a_new_leader() {
    seeds::campaign(Seeds::one_of(1..=3), |seed| {
        let mut cluster = quiet(seed);
        cluster.go_on(secs(2))?;
        let leader = cluster.leader_of(SHARD.group()).expect("there is one");
        cluster.kill(leader, secs(30));
        let engine = cluster.host(NodeId(1 + leader.0 % 3)).engine().expect("it runs");
        let asked = engine.shard(SHARD).expect("it exists").are_registered(vec!["a".to_owned()], secs(20));
        assert_eq!(cluster.answer_of(asked)?, Ok(vec![false]));
        Ok(())
    });
}
