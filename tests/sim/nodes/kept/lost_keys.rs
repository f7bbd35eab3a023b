//! A key that all nodes have lost leaves a lost version when it is deleted. No other work waits for that version.

use std::rc::Rc;

use ringway::broken::Broken;
use ringway::manifest::Entry;
use ringway::status::Absence;
use ringway::{Batch, LogIndex};

use super::scene::{SHARD, Scene, bytes, check, key};
use crate::nodes::checks::Found;
use crate::nodes::ledger::file;
use crate::nodes::{millis, secs};

const BYTES: usize = 70_001;

/// Removes the files of these keys from all nodes, and waits until the nodes know of the loss and have a leader.
fn lose(scene: &mut Scene, names: &[&str]) -> Result<(), Found> {
    scene.settle()?;
    let mut lost = scene.entries();
    lost.retain(|entry| names.iter().any(|name| entry.path().as_str() == key(name)));
    assert_eq!(lost.len(), names.len());
    for node in scene.cluster.nodes() {
        scene.cluster.kill(node, millis(50));
        for name in names {
            scene.cluster.sim.host(node).disk.remove(&file(SHARD, &key(name)));
        }
    }
    let is_led = |scene: &Scene| scene.cluster.leader_of(SHARD.group()).is_some();
    assert!(scene.until(60, |scene| is_led(scene) && lost.iter().all(|entry| is_lost(scene, entry)))?);
    scene.leader = scene.cluster.leader_of(SHARD.group()).expect("a leader is elected");
    Ok(())
}

/// Returns whether each node knows that no node has the content of an entry.
fn is_lost(scene: &Scene, entry: &Entry) -> bool {
    scene.cluster.nodes().into_iter().all(|node| {
        let shard = scene.cluster.shard(node, SHARD);
        shard.is_some_and(|shard| shard.replication.absence(entry.id) == Some(Absence::Lost))
    })
}

fn version_of(scene: &Scene, name: &str) -> Rc<Entry> {
    let path = key(name);
    let is_of_key = |entry: &Rc<Entry>| entry.kept().is_some_and(|kept| *kept.key == *path);
    scene.versions().into_iter().find(is_of_key).expect("it is kept")
}

/// The removal of the key waited to give the version a content that it did not have. Each erasure waited for it.
#[test]
fn the_deletion_of_a_lost_key_keeps_no_holder_from_erasing_another_bucket() {
    check(&[Broken::LostKeyStaysDonor], |seed| {
        let mut scene = Scene::new(seed, 3)?;
        scene.commit(Batch::new().put(".ringway-buckets/other", ""))?;
        scene.commit(Batch::new().put("other/table", bytes(1, BYTES)))?;
        scene.commit(Batch::new().put("other/table", bytes(2, BYTES)))?;
        scene.put("lost", bytes(3, BYTES))?;
        lose(&mut scene, &["lost"])?;
        scene.commit(Batch::new().delete(key("lost")))?;
        let version = version_of(&scene, "lost");
        assert!(scene.until(60, |scene| is_lost(scene, &version))?);

        scene.begin_erasure("other");
        let erased_at = |scene: &Scene| {
            let shard = scene.cluster.shard(scene.leader, SHARD).expect("it runs");
            shard.group().machine().borrow().erased_at()
        };
        assert!(scene.until(10, |scene| erased_at(scene) > LogIndex(0) && scene.versions().len() == 1)?);
        assert_eq!(scene.versions()[0].id, version.id, "the lost version stays");
        let index = erased_at(&scene);
        scene.until(40, |scene| {
            scene.cluster.nodes().into_iter().all(|node| {
                let shard = scene.cluster.shard(node, SHARD).expect("it runs");
                shard.leaving() == 0 && shard.erasure.confirm(index).is_ok()
            })
        })
    });
}

/// No holder told its files up to an index while it lacked the later version of a key from before that index. So a
/// restore found no majority for a version that all nodes had.
#[test]
fn a_version_between_the_deletions_of_two_lost_keys_is_restored() {
    check(&[Broken::LostVersionAwaited], |seed| {
        let mut scene = Scene::new(seed, 3)?;
        for (number, name) in (1..).zip(["first", "sound", "second"]) {
            scene.put(name, bytes(number, BYTES))?;
        }
        lose(&mut scene, &["first", "second"])?;
        // Announcements go by log entries. The lost version hides the sound one, so the restore asks the holders.
        scene.commit(Batch::new().delete(key("first")).put(key("sound"), "new"))?;
        scene.commit(Batch::new().delete(key("second")))?;
        let [first, sound, second] = ["first", "sound", "second"].map(|name| version_of(&scene, name));
        let nodes = scene.cluster.nodes();
        let is_held = |scene: &Scene| nodes.iter().all(|node| scene.holds(*node, &sound));
        assert!(
            scene.until(60, |scene| is_lost(scene, &first) && is_lost(scene, &second) && is_held(scene))?
        );

        let is_rid =
            |scene: &Scene, node| scene.cluster.shard(node, SHARD).is_some_and(|one| one.leaving() == 0);
        assert!(scene.until(10, |scene| nodes.iter().all(|node| is_rid(scene, *node)))?);

        let shard = scene.handle(scene.leader).within(secs(5));
        if scene.cluster.answer_of(shard.commit(Scene::restoring(&[sound])))?.is_err() {
            return Ok(false);
        }
        let content = Some(bytes(2, BYTES));
        scene.until(20, |scene| nodes.iter().all(|node| scene.file(*node, &key("sound")) == content))
    });
}
