//! No reader sees a version, and no trash gets a key.

use ringway::limits::CHUNK_BYTES;
use ringway::uring::Errno;
use ringway::{Batch, LocateError, SegmentFilter};

use super::scene::{SHARD, Scene, bytes, check, key};
use crate::nodes::{millis, secs};
use crate::simulator::{Fault, Rule};

#[test]
fn no_list_view_or_count_has_a_version() {
    check(&[], |seed| {
        let mut scene = Scene::new(seed, 1)?;
        for len in [900, 70_001, 5] {
            scene.commit(Batch::new().put(key("table"), bytes(1, len)).label("kind", "table"))?;
        }
        scene.settle()?;
        let versions = scene.versions();
        assert_eq!(versions.len(), 2);
        let shard = scene.handle(scene.leader);
        let label = SegmentFilter::Label { name: "kind".to_owned(), value: "table".to_owned() };
        for (filter, count) in
            [(SegmentFilter::All, 3), (SegmentFilter::Prefix(".ringway-puts/".to_owned()), 0), (label, 1)]
        {
            let found = scene.cluster.answer_of(shard.find(filter, None))?.expect("it runs");
            assert_eq!(found.segments.len(), count, "{found:?}");
        }
        let view =
            scene.cluster.answer_of(shard.view_from(versions[1].id.index, secs(5)))?.expect("it is complete");
        assert_eq!(scene.cluster.answer_of(view.get(versions[0].id))?.err(), Some(LocateError::NotFound));
        let engine = scene.cluster.host(scene.leader).engine().expect("it runs").clone();
        let status = scene.cluster.answer_of(engine.status())?.expect("it runs");
        Ok((status.shards[0].segments, status.shards[0].bytes) == (3, 5))
    });
}

#[test]
fn no_key_enters_the_trash_without_a_past_either_and_a_forgotten_version_frees_its_file() {
    check(&[], |seed| {
        let mut scene = Scene::new(seed, 3)?;
        for keep in [3600, 0] {
            scene.keep(keep)?;
            for (number, name) in (keep..).zip(["replaced", "deleted", "renamed"]) {
                scene.put(name, bytes(number, 70_001))?;
            }
            scene.settle()?;
            scene.commit(Batch::new().put(key("replaced"), "new").delete(key("deleted")))?;
            scene.commit(Batch::new().rename(key("renamed"), key("moved")))?;
            scene.commit(Batch::new().delete(key("moved")))?;
            scene.cluster.go_on(millis(scene.cluster.sim.draw(1500)))?;
            scene.cluster.power_cut(scene.other, millis(10));
            scene.settle()?;
            assert_eq!(scene.versions().is_empty(), keep == 0);
            scene.erase()?;
            scene.settle()?;
        }
        // A file beside the buckets still has the trash.
        scene.commit(Batch::new().put("plain", "content"))?;
        scene.settle()?;
        scene.commit(Batch::new().delete("plain"))?;
        scene.until(5, |scene| scene.leftovers(scene.other).iter().any(|path| path.contains("/trash/")))
    });
}

#[test]
fn a_running_get_of_a_replaced_or_deleted_key_ends_whole() {
    check(&[], |seed| {
        let mut scene = Scene::new(seed, 3)?;
        let node = scene.other;
        let cases = [(900, false), (CHUNK_BYTES + 9, false), (70_001, true), (CHUNK_BYTES + 9, true)];
        for (number, (len, is_elsewhere)) in (0..).zip(cases) {
            for folder in ["staging/", "drafts/"].into_iter().filter(|_| is_elsewhere) {
                scene.cluster.sim.fault(node, Rule::new(Fault::Fail(Errno::IO)).path(folder).times(u64::MAX));
            }
            scene.put(number, bytes(number, len))?;
            scene.cluster.go_on(millis(200 * (seed % 2)))?;
            let object = scene.cluster.answer_of(scene.handle(node).get(key(number)))?.expect("it exists");
            let is_deleted = (number + seed / 2).is_multiple_of(2);
            let batch = Batch::new();
            scene.commit(if is_deleted {
                batch.delete(key(number))
            } else {
                batch.put(key(number), "new")
            })?;
            // The other nodes have the content only as that of the version by then.
            scene.cluster.go_on(secs(3))?;
            assert_eq!(scene.cluster.shard(scene.leader, SHARD).expect("it runs").leaving(), 0);
            assert!(scene.cluster.answer_of(object.read(..))? == Ok(bytes(number, len)), "case {number}");
            scene.cluster.sim.clear_faults(node);
        }
        scene.settles()
    });
}
