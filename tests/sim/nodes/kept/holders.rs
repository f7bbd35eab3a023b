//! The past reaches new and returning holders after the live files, and is scrubbed and recovered as they are.

use ringway::broken::Broken;
use ringway::status::ProblemKind;
use ringway::uring::Errno;
use ringway::{Batch, Durability, NodeId};

use super::scene::{FOR_GOOD, SHARD, Scene, bytes, check, key};
use crate::nodes::checks::Found;
use crate::nodes::ledger::file;
use crate::nodes::{millis, secs};
use crate::simulator::{Fault, OpKind, Rule};

const BYTES: usize = 70_001;

/// Writes more versions than an announcement has exceptions, and then as many live keys.
fn write_past(scene: &mut Scene) -> Result<(), Found> {
    for number in 0..70 {
        scene.put("hot", bytes(number % 35, 17_000))?;
    }
    for number in 0..10 {
        scene.put(number, bytes(100 + number, BYTES))?;
    }
    scene.settle()
}

fn has_live(scene: &Scene, node: NodeId) -> bool {
    scene.entries().iter().all(|entry| entry.kept().is_some() || scene.holds(node, entry))
}

fn is_ready(scene: &Scene, node: NodeId) -> bool {
    let behind = scene.cluster.shard(node, SHARD).and_then(|shard| shard.replication.overdue());
    behind.is_some_and(|behind| behind.missing == 0)
}

#[test]
fn an_emptied_node_fetches_the_live_files_first_and_each_content_of_the_past_once() {
    check(&[Broken::VersionsFetchedFirst], |seed| {
        let mut scene = Scene::new(seed, 3)?;
        let node = scene.other;
        write_past(&mut scene)?;
        scene.empty(node);
        let versions = scene.versions();
        let live =
            scene.entries().into_iter().find(|entry| entry.path().as_str() == key("hot")).expect("it is");
        let is_fetched =
            |scene: &Scene| versions.iter().any(|one| one.root != live.root && scene.holds(node, one));
        for _ in 0..30_000 {
            if is_fetched(&scene) {
                break;
            }
            scene.cluster.go_on(millis(1))?;
        }
        if !has_live(&scene, node) {
            return Ok(false);
        }
        scene.settle()?;
        assert_eq!(scene.inodes(node, 17_000).len(), 35);
        let fetched = scene.cluster.shard(node, SHARD).expect("it runs").stats().bytes_fetched.get();
        assert_eq!(fetched, 35 * 17_000 + 10 * BYTES as u64);
        Ok(true)
    });
}

#[test]
fn a_node_without_the_past_serves_views_and_takes_puts_but_gets_no_vote() {
    check(&[Broken::VersionsAnnounced], |seed| {
        let mut scene = Scene::new(seed, 3)?;
        let node = scene.other;
        write_past(&mut scene)?;
        scene.empty(node);
        let refusal = Rule::new(Fault::Fail(Errno::IO)).on(OpKind::MakeDir).path("versions");
        scene.cluster.sim.fault(node, refusal.times(u64::MAX));
        assert!(scene.until(30, |scene| has_live(scene, node) && is_ready(scene, node))?);
        let put = Batch::new().put(key("hot"), bytes(200, BYTES)).durability(Durability::Landed(3));
        let committed =
            scene.cluster.answer_of(scene.handle(scene.leader).commit(put))?.expect("all land it");
        assert_eq!(committed.landed, 3);
        assert!(scene.cluster.answer_of(scene.handle(node).view_from(committed.index, secs(5)))?.is_ok());
        let votes = |scene: &Scene| scene.cluster.is_voter(node, SHARD.group());
        if scene.until(10, votes)? {
            return Ok(false);
        }
        scene.cluster.sim.clear_faults(node);
        assert!(scene.until(40, votes)?);
        Ok(scene
            .versions()
            .iter()
            .all(|version| version.id.index >= committed.index || scene.holds(node, version)))
    });
}

#[test]
fn a_follower_links_its_old_files_after_a_snapshot_across_deletions_and_trashes_none() {
    check(&[], |seed| {
        let mut scene = Scene::new(seed, 3)?;
        let node = scene.other;
        for (number, name) in (0..).zip(["forgotten", "deleted", "replaced", "renamed"]) {
            scene.put(name, bytes(number, BYTES))?;
        }
        scene.settle()?;
        let mut before = scene.inodes(node, BYTES);
        scene.cluster.kill(node, FOR_GOOD);
        scene.commit(Batch::new().delete(key("forgotten")))?;
        scene.erase()?;
        scene.commit(Batch::new().delete(key("deleted")).rename(key("renamed"), key("moved")))?;
        scene.commit(Batch::new().put(key("replaced"), "new").delete(key("moved")))?;
        for number in 0..150 {
            scene.put(format!("other-{number}"), Vec::new())?;
        }
        let installed = scene.cluster.checks.borrow().installed;
        let now = scene.cluster.sim.now();
        scene.cluster.host_mut(node).down(now);
        scene.settle()?;
        assert!(scene.cluster.checks.borrow().installed > installed, "the node has got a snapshot");
        assert_eq!(scene.versions().len(), 4);
        let fetched = scene.cluster.shard(node, SHARD).expect("it runs").stats().bytes_fetched.get();
        let after = scene.inodes(node, BYTES);
        before.retain(|inode| after.contains(inode));
        Ok(fetched < BYTES as u64 && (after.len(), before.len()) == (3, 3))
    });
}

#[test]
fn a_scrub_repairs_a_version_and_one_without_any_copy_is_a_notice_until_it_is_erased() {
    check(&[], |seed| {
        let mut scene = Scene::new(seed, 3)?;
        scene.put("table", bytes(1, BYTES))?;
        scene.put("table", bytes(2, BYTES))?;
        scene.settle()?;
        let version = scene.versions().pop().expect("it is kept");
        let path = file(SHARD, version.path().as_str());
        assert!(scene.cluster.sim.host(scene.other).disk.rot(&path, 5000, 1));
        scene.cluster.sim.host(scene.other).disk.evict();
        let report =
            scene.cluster.answer_of(scene.handle(scene.other).admin().scrub(secs(20)))?.expect("it runs");
        assert!(matches!(&report.damaged[..], [damaged] if damaged.repaired), "{report:?}");
        assert_eq!(scene.file(scene.other, version.path().as_str()), Some(bytes(1, BYTES)));

        let nodes = scene.cluster.nodes();
        for node in &nodes {
            scene.cluster.kill(*node, millis(50));
            scene.cluster.sim.host(*node).disk.remove(&path);
        }
        scene.cluster.go_on(secs(30))?;
        scene.leader = scene.cluster.leader_of(SHARD.group()).expect("a leader is elected");
        let of_files = |scene: &Scene, node| {
            let mut problems = scene.problems(node);
            problems.retain(|problem| problem.kind != ProblemKind::FilesSetAside);
            problems
        };
        for node in &nodes {
            let problems = of_files(&scene, *node);
            let [problem] = &problems[..] else { panic!("{problems:?}") };
            assert_eq!(
                (problem.kind, problem.path.clone()),
                (ProblemKind::VersionMissing, Some(key("table")))
            );
            assert!(problem.message.contains("no node has their content"), "{problem:?}");
            assert!(
                scene.cluster.answer_of(scene.handle(*node).admin().sync(secs(5)))?.is_ok()
                    && is_ready(&scene, *node)
            );
        }
        // Nor does the lost version keep a new disk from its vote.
        let node = NodeId(scene.leader.0 % 3 + 1);
        scene.empty(node);
        assert!(
            scene.until(60, |scene| has_live(scene, node) && scene.cluster.is_voter(node, SHARD.group()))?
        );
        scene.erase()?;
        scene.until(20, |scene| nodes.iter().all(|node| of_files(scene, *node).is_empty()))
    });
}

/// Only the later version was asked for, so the leader awaited the earlier one before each vote.
#[test]
fn two_lost_versions_with_one_content_keep_no_node_from_its_vote() {
    check(&[Broken::UnaskedVersionAwaited], |seed| {
        let mut scene = Scene::new(seed, 3)?;
        for number in [1, 2, 1, 3] {
            scene.put("table", bytes(number, BYTES))?;
        }
        scene.settle()?;
        let versions = scene.versions();
        for node in scene.cluster.nodes() {
            scene.cluster.kill(node, millis(50));
            for version in [&versions[0], &versions[2]] {
                scene.cluster.sim.host(node).disk.remove(&file(SHARD, version.path().as_str()));
            }
        }
        scene.cluster.go_on(secs(30))?;
        scene.leader = scene.cluster.leader_of(SHARD.group()).expect("a leader is elected");
        let node = NodeId(scene.leader.0 % 3 + 1);
        scene.empty(node);
        scene.until(60, |scene| has_live(scene, node) && scene.cluster.is_voter(node, SHARD.group()))
    });
}

#[test]
fn a_scrub_reads_the_file_of_many_versions_once_and_each_request_reads_it_anew() {
    check(&[], |seed| {
        let mut scene = Scene::new(seed, 1)?;
        for _ in 0..6 {
            scene.put("nightly", bytes(1, BYTES))?;
        }
        scene.commit(Batch::new().delete(key("nightly")))?;
        scene.settle()?;
        let shard = scene.handle(scene.leader);
        let report = scene.cluster.answer_of(shard.admin().scrub(secs(20)))?.expect("it runs");
        let read = scene.cluster.shard(scene.leader, SHARD).expect("it runs").health.figures().bytes;
        assert_eq!((report.damaged.len(), read), (0, BYTES.next_multiple_of(4096) as u64));
        let path = file(SHARD, scene.versions()[0].path().as_str());
        assert!(scene.cluster.sim.host(scene.leader).disk.rot(&path, 5000, 1));
        scene.cluster.sim.host(scene.leader).disk.evict();
        let report = scene.cluster.answer_of(shard.admin().scrub(secs(20)))?.expect("it runs");
        Ok(report.damaged.len() == 6)
    });
}

#[test]
fn a_recovery_keeps_the_versions_of_its_survivor_also_those_that_have_not_landed() {
    check(&[], |seed| {
        let mut scene = Scene::new(seed, 3)?;
        let node = scene.leader;
        scene.put("large", bytes(1, BYTES))?;
        scene.settle()?;
        scene.put("small", bytes(2, 900))?;
        scene.put("small", bytes(3, 900))?;
        scene.commit(Batch::new().delete(key("large")))?;
        let versions = scene.versions();
        assert!(versions.len() == 2 && !scene.holds(node, &versions[1]));
        scene.cluster.nodes().into_iter().for_each(|node| scene.cluster.power_cut(node, FOR_GOOD));
        let recovery = scene.cluster.recover(node, &[])?;
        assert!(recovery.groups.iter().all(|group| group.missing.is_empty()), "{recovery:?}");
        let leads = |scene: &Scene| scene.cluster.leader_of(SHARD.group()) == Some(node);
        assert!(
            scene.until(30, |scene| leads(scene)
                && versions.iter().all(|version| scene.holds(node, version)))?
        );
        scene.commit(Scene::restoring(&versions))?;
        scene.until(5, |scene| {
            scene.file(node, &key("large")) == Some(bytes(1, BYTES))
                && scene.file(node, &key("small")) == Some(bytes(2, 900))
        })
    });
}
