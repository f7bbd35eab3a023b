//! A version is a further name of its key's file: no byte is hashed or copied for it, and it needs no room.

use ringway::broken::Broken;
use ringway::limits::CHUNK_BYTES;
use ringway::status::ProblemKind;
use ringway::uring::Errno;
use ringway::{Batch, Durability};

use super::scene::{SHARD, Scene, bytes, check, is_named_for, key};
use crate::nodes::host::ROOT;
use crate::nodes::ledger::file;
use crate::nodes::{millis, secs};
use crate::simulator::{Fault, OpKind, Rule};

const LARGE: usize = CHUNK_BYTES + 70_001;
const MEDIUM: usize = 70_001;

#[test]
fn an_overwrite_of_a_shared_object_hashes_and_writes_only_the_new_bytes_whichever_lands_first() {
    check(&[Broken::VersionsCopied], |seed| {
        let mut scene = Scene::new(seed, 3)?;
        for (round, (len, is_version_first)) in
            (0..).zip([(MEDIUM, false), (MEDIUM, true), (LARGE, false), (LARGE, true)])
        {
            let len = len + round as usize;
            scene.put(round, bytes(round, len))?;
            scene.commit(Batch::new().copy(key(round), key(format!("copy-{round}"))))?;
            scene.settle()?;
            let nodes = scene.cluster.nodes();
            let before = Vec::from_iter(nodes.iter().map(|node| scene.inodes(*node, len)));
            let contents = scene.watch_contents();
            let new = Batch::new().put(key(round), bytes(100 + round, 20_000));
            for node in nodes.iter().filter(|_| is_version_first) {
                scene
                    .cluster
                    .sim
                    .fault(*node, Rule::new(Fault::Slow(secs(1))).on(OpKind::Link).path("/drafts/"));
            }
            scene.commit(if is_version_first { new } else { new.durability(Durability::Landed(3)) })?;
            scene.cluster.go_on(millis(if is_version_first { 300 } else { 0 }))?;
            let version = scene.versions().pop().expect("it is kept");
            let has_successor = scene.file(scene.leader, &key(round)).is_some_and(|now| now.len() != len);
            let order = (scene.holds(scene.leader, &version), has_successor);
            scene.settle()?;
            let is_linked = |(node, before)| scene.inodes(node, len).is_subset(before);
            if scene.count(&contents) > 0 || !nodes.iter().copied().zip(&before).all(is_linked) {
                return Ok(false);
            }
            assert_eq!(order, (is_version_first, !is_version_first), "round {round}");
            let digests = scene.cluster.sim.host(scene.other).disk.paths(ROOT);
            let mut names = digests.iter().filter_map(|path| Some(path.split_once("/digests/")?.1));
            assert_eq!(names.any(|name| is_named_for(name, &version)), len >= LARGE, "its chunk list");
            nodes.into_iter().for_each(|node| scene.cluster.sim.clear_faults(node));
        }
        Ok(true)
    });
}

#[test]
fn the_same_bytes_take_one_file_however_often_they_are_put() {
    check(&[Broken::VersionsUnshared], |seed| {
        let mut scene = Scene::new(seed, 1)?;
        for round in 0..6 {
            scene.put("nightly", bytes(1, MEDIUM))?;
            scene.cluster.go_on(millis(if round % 2 == 0 { 200 } else { 0 }))?;
        }
        // So many versions keep a file of their own, or each put would have to move them all.
        for _ in 0..80 {
            scene.put("hot", bytes(2, 20_000))?;
            scene.put("small", bytes(3, 900))?;
            scene.cluster.go_on(millis(60))?;
        }
        scene.settle()?;
        assert_eq!(scene.versions().len(), 5 + 2 * 79);
        Ok([MEDIUM, 20_000, 900].map(|len| scene.inodes(scene.leader, len).len()) == [1, 2, 2])
    });
}

#[test]
fn versions_take_further_files_when_one_has_all_its_links() {
    check(&[], |seed| {
        let mut scene = Scene::new(seed, 1)?;
        scene.cluster.sim.host(scene.leader).disk.options().links_max = 6;
        for _ in 0..20 {
            scene.put("small", bytes(1, 900))?;
            scene.cluster.go_on(millis(120))?;
        }
        scene.settle()?;
        assert_eq!(scene.inodes(scene.leader, 900).len(), 19_usize.div_ceil(6) + 1);
        Ok(true)
    });
}

#[test]
fn versions_that_go_before_they_land_come_from_the_log_and_from_drafts() {
    check(&[], |seed| {
        let mut scene = Scene::new(seed, 1)?;
        let shard = scene.handle(scene.leader);
        let sizes = (0..).zip([900, 0, 16_384, MEDIUM, 900, MEDIUM, 1].repeat(3));
        let puts = Vec::from_iter(sizes.map(|(seed, len)| shard.put(key("hot"), bytes(seed, len))));
        for put in puts {
            scene.cluster.answer_of(put)?.expect("it runs");
        }
        scene.commit(Batch::new().delete(key("hot")))?;
        assert!(scene.versions().len() >= 7, "puts that share an entry leave one version");
        if seed % 2 == 1 {
            scene.cluster.power_cut(scene.leader, millis(10));
        }
        scene.settles()
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_sole_node_loses_no_version_and_leaves_no_file_after_a_crash_at_any_step() {
    use crate::simulator::{Crash, How, Loss};

    check(&[Broken::LinkWithoutIntent, Broken::LinkUnsynced], |seed| {
        let mut scene = Scene::new(seed, 1)?;
        let node = scene.leader;
        let how = if seed % 4 == 3 { How::Kill } else { How::PowerCut };
        for step in 0.. {
            scene.put("replaced", bytes(3 * step, LARGE))?;
            scene.put("in/deleted", bytes(3 * step + 1, MEDIUM))?;
            scene.put("in/restored", bytes(3 * step + 2, 900))?;
            scene.put("in/restored", bytes(step, 901))?;
            scene.settle()?;
            let version = scene.versions().pop().expect("it is kept");
            let crash = Rule::new(Fault::Crash(Crash { how, after: seed % 4 < 2 }));
            let crash = scene.cluster.sim.fault(node, crash.on_durable_steps().path("/.ringway").skip(step));
            let batch = Scene::restoring(&[version]).delete(key("in/deleted"));
            let _may_be_unknown = scene.handle(node).commit(batch.put(key("replaced"), bytes(step, 902)));
            scene.cluster.go_on(secs(2))?;
            let has_crashed = !scene.cluster.sim.is_up(node) || scene.cluster.sim.hits(node, crash) > 0;
            scene.cluster.sim.clear_faults(node);
            if !scene.settles()? {
                return Ok(false);
            }
            scene.cluster.power_cut_with(node, Loss::All, millis(10));
            if !scene.settles()? {
                return Ok(false);
            }
            if !has_crashed {
                assert!(step > 20, "{step} steps");
                break;
            }
            scene.erase()?;
        }
        Ok(true)
    });
}

#[test]
fn a_file_that_somebody_has_changed_does_not_become_a_version() {
    check(&[Broken::LinkUnchecked], |seed| {
        let mut scene = Scene::new(seed, 3)?;
        scene.put("table", bytes(1, MEDIUM))?;
        scene.settle()?;
        scene.cluster.sim.host(scene.other).disk.overwrite(&file(SHARD, &key("table")), &bytes(2, MEDIUM));
        scene.commit(Batch::new().delete(key("table")))?;
        let version = scene.versions().pop().expect("it is kept");
        assert!(scene.until(20, |scene| scene.holds(scene.other, &version))?);
        Ok(scene.file(scene.other, version.path().as_str()) == Some(bytes(1, MEDIUM)))
    });
}

#[test]
fn a_mass_deletion_and_its_restore_move_no_bytes_and_share_their_flushes_inside_the_reserve() {
    const KEYS: u64 = 200;
    check(&[], |seed| {
        let mut scene = Scene::new(seed, 3)?;
        let names = Vec::from_iter((0..KEYS).map(|number| key(format!("d{}/e/{number}", number % 4))));
        for (some, seed) in names.chunks(50).zip((0..).step_by(50)) {
            let put = |batch: Batch, (name, seed): (&String, u64)| batch.put(&**name, bytes(seed, 900));
            scene.commit(some.iter().zip(seed..).fold(Batch::new(), put))?;
        }
        scene.put("large", bytes(KEYS, 3 * CHUNK_BYTES + 1))?;
        scene.put("large", bytes(KEYS + 1, 3 * CHUNK_BYTES + 2))?;
        scene.settle()?;
        for node in scene.cluster.nodes() {
            let disk = &mut scene.cluster.sim.host(node).disk;
            let space = disk.space(disk.absolute(ROOT.as_bytes()).expect("it exists"));
            // The smallest reserve has 4 MiB.
            disk.set_capacity(ROOT, space.total - space.available + (3 << 20));
        }
        scene.cluster.go_on(secs(2))?;
        let contents = scene.watch_contents();
        let flushes = scene.watch(OpKind::Sync, "/versions");
        scene.commit(names.iter().fold(Batch::new(), |batch, name| batch.delete(&**name)))?;
        scene.settle()?;
        assert_eq!(scene.count(&flushes), 3, "one on each node");
        assert!(
            scene.cluster.sim.host(scene.other).disk.absolute(file(SHARD, &key("d0")).as_bytes()).is_err()
        );
        scene.commit(Scene::restoring(&scene.versions()))?;
        scene.settle()?;
        assert_eq!(scene.count(&contents), 0);
        assert_eq!(scene.file(scene.other, &key("large")), Some(bytes(KEYS, 3 * CHUNK_BYTES + 1)));
        assert_eq!(scene.file(scene.other, &names[7]), Some(bytes(7, 900)));
        Ok(scene.inodes(scene.other, 900).len() as u64 == KEYS)
    });
}

#[test]
fn a_deleted_file_stays_until_the_disk_has_room_for_its_link_or_the_version_is_forgotten() {
    check(&[Broken::ObjectSourceDropped], |seed| {
        let mut scene = Scene::new(seed, 1)?;
        let node = scene.leader;
        for is_forgotten in [false, true] {
            scene.put("table", bytes(u64::from(is_forgotten), MEDIUM))?;
            scene.settle()?;
            scene
                .cluster
                .sim
                .fault(node, Rule::new(Fault::Fail(Errno::NO_SPACE)).on(OpKind::Link).times(u64::MAX));
            scene.commit(Batch::new().delete(key("table")))?;
            scene.cluster.go_on(secs(10))?;
            if scene.file(node, &key("table")).is_none() {
                return Ok(false);
            }
            let kinds = Vec::from_iter(scene.problems(node).iter().map(|problem| problem.kind));
            assert_eq!(kinds, [ProblemKind::VersionMissing]);
            if is_forgotten {
                scene.erase()?;
            } else {
                scene.cluster.sim.clear_faults(node);
            }
            scene.settle()?;
            assert!(scene.until(10, |scene| scene.problems(node).is_empty())?);
        }
        Ok(true)
    });
}
