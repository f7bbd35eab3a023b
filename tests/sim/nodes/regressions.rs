//! Bugs that simulated clusters have found. Each one is described and reproduced.

use ringway::internal::CoreProbe;
use ringway::uring::Errno;
use ringway::{ChangeOptions, Durability, NewSegment, NodeId, ShardId, TailOptions};
use support::seeds::Seeds;

use crate::calls::ShortCalls;
use crate::simulator::{Fault, Loss, OpKind, Rule, SimOptions};

use super::cluster::Cluster;
use super::host::{ROOT, Shape, three};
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
        let options = ChangeOptions { durability: Durability::Committed, timeout: secs(5) };
        cluster.ask(origin, SHARD, vec![("a".to_owned(), content(seed, 9000).to_vec())], options);
        settles(seed, &mut cluster);
    }
}

/// Campaign seeds 35 and 36: a node started before it had its log back. It took the segments of later entries for
/// surplus and removed them. When all nodes started at once, every replica was lost.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_segments_of_entries_that_are_not_replayed_yet_are_not_removed() {
    for seed in Seeds::one_of(1..=6) {
        let mut cluster = quiet(seed);
        for number in 0..5_u64 {
            let options = ChangeOptions { durability: Durability::Landed(3), timeout: secs(20) };
            let bytes = content(seed * 10 + number, 5000).to_vec();
            cluster.ask(NodeId(1 + number % 3), SHARD, vec![(format!("s-{number}"), bytes)], options);
            assert!(
                cluster.until(secs(20), |cluster| cluster.ledger.tasks.is_empty()).expect("no checker minds")
            );
        }
        let done = cluster.all_over_again();
        done.unwrap_or_else(|found| panic!("seed {seed}: {}: {}", found.checker, found.what));
    }
}

/// A node registered a deleted file again that it had fetched, as a restore does. The grace time of the deleted segment
/// ended before the commit, and took the name away from the new one.
#[test]
fn a_deleted_file_that_is_being_registered_again_keeps_its_name() {
    for (seed, bytes) in Seeds::one_of(1..=3).into_iter().flat_map(|seed| [(seed, 900), (seed, 90_000)]) {
        let mut cluster = quiet(seed);
        let (origin, replica, bytes) = (NodeId(1), NodeId(2), content(seed, bytes).to_vec());
        let handle = |cluster: &Cluster, node| {
            cluster.host(node).engine().expect("it runs").shard(SHARD).expect("it exists")
        };
        let options = ChangeOptions { durability: Durability::Landed(3), timeout: secs(60) };
        cluster.seal_bytes(origin, SHARD, "a".to_owned(), &bytes, false);
        let registering = handle(&cluster, origin).register(NewSegment::at("a"), options);
        assert!(cluster.answer_of(registering).expect("no checker minds").is_ok_and(|done| done.reached));
        let deleting = handle(&cluster, replica).delete("a", "a mistake", options);
        cluster.answer_of(deleting).expect("no checker minds").expect("all nodes run");
        let shard = cluster.shard(replica, SHARD).expect("it runs");
        assert!(cluster.until(secs(1), |_| shard.leaving() > 0).expect("no checker minds"));

        let others: Vec<NodeId> = cluster.nodes().into_iter().filter(|node| *node != replica).collect();
        cluster.sim.partition(&[replica], &others);
        // The path gets the same content again on purpose.
        cluster.checks.borrow_mut().once = Default::default();
        let registering = handle(&cluster, replica).register(NewSegment::at("a"), options);
        assert!(cluster.until(secs(30), |_| shard.leaving() == 0).expect("no checker minds"));
        cluster.sim.heal();
        assert!(cluster.answer_of(registering).expect("no checker minds").is_ok_and(|done| done.reached));
        assert!(cluster.sim.host(replica).disk.file(&file(SHARD, "a")) == Some(bytes), "seed {seed}");
    }
}

/// A disk had refused the record of a pin, and the snapshot already had the pin's entry. The next start released the
/// pin. It was the only copy, because an engine may delete a file once its registration is acknowledged as committed.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_pin_that_is_not_recorded_is_kept_over_a_snapshot_and_a_start() {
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
            let options = ChangeOptions { durability: Durability::Committed, timeout: secs(5) };
            cluster.ask(node, SHARD, vec![(path.to_owned(), content(number, 5000).to_vec())], options);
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
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_the_installed_index_does_not_pass_unchecked_segments_of_a_snapshot() {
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
            let probes = cluster.host(NodeId(2)).probes.borrow();
            probes.iter().filter_map(CoreProbe::cluster).any(|group| !group.members().is_empty())
        };
        assert!(cluster.until(secs(20), has_members).expect("no checker minds"), "seed {seed}");
        assert!(!cluster.is_founded(), "seed {seed}");
        cluster.kill(NodeId(1), secs(4));
        settles(seed, &mut cluster);
        assert!(cluster.is_founded(), "seed {seed}");
    }
}

/// Campaign seed 7238: a removal that the disk refused once was never tried again.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_removal_that_a_disk_has_refused_is_tried_until_the_segment_is_gone() {
    for seed in Seeds::one_of(1..=3) {
        let mut cluster = quiet(seed);
        let options = ChangeOptions { durability: Durability::Landed(3), timeout: secs(20) };
        cluster.ask(NodeId(1), SHARD, vec![("gone".to_owned(), content(seed, 9000).to_vec())], options);
        let told = cluster.until(secs(30), |cluster| cluster.ledger.tasks.is_empty());
        assert!(told.expect("no checker minds"), "seed {seed}");
        let refuses = Rule::new(Fault::Fail(Errno::IO)).on(OpKind::Rename).path("gone").times(2);
        let refuses = cluster.sim.fault(NodeId(3), refuses);
        let wishes = vec![Wish::Delete { path: "gone".to_owned() }];
        let task = Task { node: NodeId(2), shard: SHARD, wishes, options, reply: None, attempts: 0 };
        cluster.ledger.tasks.push(task);
        let told = cluster.until(secs(30), |cluster| cluster.ledger.tasks.is_empty());
        assert!(told.expect("no checker minds"), "seed {seed}");
        settles(seed, &mut cluster);
        assert_eq!(cluster.sim.hits(NodeId(3), refuses), 2, "seed {seed}");
    }
}

/// A node had kept a deleted file for a reader. After its next start, it gave the file up before its log had come back
/// to the deletion. So its manifest listed the segment as installed, and the file was gone.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_file_that_was_kept_for_readers_stays_until_the_log_deletes_it_again() {
    seeds::campaign(Seeds::one_of(1..=3), |seed| {
        let mut placed = Placed::found(seed, three())?;
        let cluster = &mut placed.cluster;
        let origin = cluster.leader_of(SHARD.group()).expect("there is one");
        let node = NodeId(1 + origin.0 % 3);
        let [writer, reader] = [origin, node]
            .map(|node| cluster.host(node).engine().expect("it runs").shard(SHARD).expect("it exists"));
        let options = ChangeOptions { durability: Durability::Landed(3), timeout: secs(20) };
        cluster.seal_bytes(origin, SHARD, "old".to_owned(), &content(seed, 30_000), false);
        cluster.answer_of(writer.register(NewSegment::at("old"), options))?.expect("it has landed");
        let _view = cluster.answer_of(reader.view())?.expect("it is complete");
        cluster.answer_of(writer.delete("old", "", options))?.expect("it is committed");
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

/// An engine had replaced its file, and the update was never registered. When the shard returned to that node, the
/// node waited for the registered content under the name for ever, although the other nodes had it.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_an_origin_without_its_pin_fetches_the_registered_version_beside_the_next_one() {
    let (mut cluster, origin, next) = (quiet(1), NodeId(2), content(2, 30_000));
    let options = ChangeOptions { durability: Durability::Landed(3), timeout: secs(20) };
    cluster.ask(origin, SHARD, vec![("a".to_owned(), content(1, 30_000).to_vec())], options);
    assert_eq!(cluster.until(secs(20), |cluster| cluster.ledger.tasks.is_empty()), Ok(true));
    cluster.power_cut(origin, millis(50));
    cluster.seal_bytes(origin, SHARD, "a".to_owned(), &next, true);
    cluster.sim.host(origin).disk.remove(&format!("{ROOT}/shard-0000/.ringway"));
    let holds = |cluster: &mut Cluster| {
        cluster.shard(origin, SHARD).is_some_and(|shard| shard.store().inventory.held().count() == 1)
    };
    assert_eq!(cluster.until(secs(30), holds), Ok(true));
    assert_eq!(cluster.sim.host(origin).disk.file(&file(SHARD, "a")), Some(next.to_vec()));
}

/// After a real power cut, the check of ext4 without a journal left a folder under the name of a chunk list. The node
/// failed to remove it, and did not start.
#[test]
fn a_folder_under_the_name_of_a_private_file_keeps_no_shard_from_opening() {
    let (mut cluster, node) = (quiet(1), NodeId(2));
    cluster.power_cut(node, millis(50));
    let version_name = format!("0000000000000002-00000000-{}", "2d".repeat(32));
    for name in [format!("digests/{version_name}"), format!("staging/{version_name}.map")] {
        cluster.sim.host(node).disk.plant_dir(&format!("{ROOT}/shard-0000/.ringway/{name}"));
    }
    settles(1, &mut cluster);
}

/// The flush of an engine's growing file failed, and the node was restarted as its problem asked. The engine found its
/// last bytes in the page cache. They were acknowledged, although no flush ever wrote them.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_bytes_whose_flush_has_failed_are_written_again_before_they_count() {
    seeds::campaign(Seeds::one_of(1..=3), |seed| {
        let (mut placed, node, name) = (Placed::found(seed, three())?, NodeId(1), file(SHARD, "wal"));
        let (cluster, bytes) = (&mut placed.cluster, content(seed, 100_000));
        for (appended, fails) in [(0..1000, false), (1000..bytes.len(), true), (0..0, false)] {
            assert!(cluster.until(secs(20), |cluster| cluster.host(node).engine().is_some())?);
            let shard = cluster.host(node).engine().expect("it runs").shard(SHARD).expect("it exists");
            let tail = cluster.answer_of(shard.open_tail("wal", TailOptions::default()))?.expect("it opens");
            cluster.sim.host(node).disk.append(&name, &bytes[appended]);
            if fails {
                cluster
                    .sim
                    .fault(node, Rule::new(Fault::Fail(Errno::IO)).on(OpKind::Sync).path("segments/wal"));
            }
            tail.advance(cluster.sim.host(node).disk.file(&name).expect("it exists").len() as u64);
            assert_eq!(cluster.answer_of(tail.wait_durable(3, secs(5)))?.is_err(), fails);
            // The replicas get no bytes that a later opening could fetch.
            [2, 3]
                .into_iter()
                .filter(|_| fails)
                .for_each(|other| cluster.power_cut_with(NodeId(other), Loss::All, millis(50)));
            cluster.kill(node, millis(50));
        }
        cluster.power_cut_with(node, Loss::All, secs(10));
        assert!(
            cluster.sim.host(node).disk.file(&name) == Some(bytes.to_vec()),
            "the disk lacks acknowledged bytes"
        );
        Ok(())
    });
}
