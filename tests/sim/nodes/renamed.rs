//! Copies and renames, mostly on a single node, where no fetch can hide the loss of a source.

use std::cell::Cell;
use std::rc::Rc;

use ringway::segment::{Edge, Step, Verdict};
use ringway::uring::Errno;
use ringway::{Batch, Durability, NodeId, ShardId};
use support::seeds::Seeds;

use crate::simulator::{Fault, Loss, OpKind, Rule, SimOptions};

use super::checks::Found;
use super::cluster::Cluster;
use super::host::{ROOT, Shape, three};
use super::ledger::file;
use super::workload::content;
use super::{millis, secs, seeds};

const SHARD: ShardId = ShardId(0);
const NODE: NodeId = NodeId(1);
/// Paths before the change. Each has a content of its own.
const BEFORE: [&str; 7] = ["plain", "left", "right", "nested", "flat/file", "copied", "refilled"];
/// Paths after the change, each with the number of its content.
const AFTER: [(&str, usize); 8] = [
    ("copy", 5),
    ("flat", 4),
    ("left", 2),
    ("moved", 0),
    ("nested/file", 3),
    ("refilled", 0),
    ("right", 1),
    ("saved", 6),
];

/// Cluster with the files of `BEFORE`.
struct Scene {
    cluster: Cluster,
    contents: Vec<Vec<u8>>,
}

impl Scene {
    /// The seed decides which files are small, and which ones an engine has written.
    fn new(seed: u64, nodes: u64) -> Result<Self, Found> {
        let shape = Shape { nodes, shards: 1, snapshot_entries: 16, has_trash: true, ..three() };
        let mut scene =
            Self { cluster: Cluster::new(seed, SimOptions::default(), shape), contents: Vec::new() };
        scene.cluster.working = false;
        scene.cluster.go_on(secs(5))?;
        for (number, path) in (0..).zip(BEFORE) {
            let len = [0, 900, 20_000, 70_000, 1_100_000][scene.cluster.sim.draw(5) as usize];
            let bytes = content(number, len).to_vec();
            // An engine keeps the name of a file that is only deleted.
            if path != "copied" && scene.cluster.sim.draw(3) == 0 {
                scene.cluster.seal_bytes(NODE, SHARD, path.to_owned(), &bytes, false);
                scene.commit(Batch::new().register(path))?;
            } else {
                scene.commit(Batch::new().put(path, bytes.clone()))?;
            }
            scene.contents.push(bytes);
        }
        scene.cluster.go_on(secs(1))?;
        Ok(scene)
    }

    fn commit(&mut self, batch: Batch) -> Result<(), Found> {
        let shard = self.cluster.host(NODE).engine().expect("it runs").shard(SHARD).expect("it exists");
        self.cluster
            .answer_of(shard.commit(batch.durability(Durability::Committed)))?
            .expect("it is committed");
        Ok(())
    }

    fn change(&mut self) -> Result<(), Found> {
        let batch = Batch::new().rename("plain", "between").rename("between", "moved");
        let batch = batch.rename("left", "spare").rename("right", "left").rename("spare", "right");
        let batch = batch.rename("nested", "nested/file").rename("flat/file", "flat");
        self.commit(
            batch
                .copy("copied", "copy")
                .delete("copied")
                .rename("refilled", "saved")
                .copy("moved", "refilled"),
        )
    }

    /// Commits entries until a snapshot has the change, so that no start applies it again.
    fn pass_snapshot(&mut self) -> Result<(), Found> {
        let figures = |cluster: &Cluster| cluster.shard(NODE, SHARD).expect("it runs").group().figures();
        let last = figures(&self.cluster).last;
        for _ in 0..200 {
            if figures(&self.cluster).snapshot.is_some_and(|(at, _)| at >= last) {
                return Ok(());
            }
            self.commit(Batch::new().delete("nothing"))?;
            self.cluster.go_on(millis(10))?;
        }
        panic!("no snapshot is written");
    }

    /// Waits until the directory has the files of `AFTER`, and no others unless a snapshot has left some to the engine.
    fn check(&mut self, is_exact: bool) -> Result<(), Found> {
        let names =
            |cluster: &Cluster| cluster.sim.host(NODE).disk.paths(&format!("{ROOT}/shard-0000/segments"));
        let is_done = |cluster: &mut Cluster| {
            let has = |(path, number): &(&str, usize)| {
                cluster.sim.host(NODE).disk.file(&file(SHARD, path)).as_ref() == Some(&self.contents[*number])
            };
            let is_idle = cluster.shard(NODE, SHARD).is_some_and(|shard| {
                shard.store().inventory.held().count() == AFTER.len()
                    && shard.store().inventory.kept().is_empty()
            });
            is_idle
                && AFTER.iter().all(has)
                && (!is_exact
                    || names(cluster).iter().filter(|name| !name.ends_with('/')).count() == AFTER.len())
        };
        let is_done = self.cluster.until(secs(20), is_done)?;
        assert!(is_done, "{:#?}", self.cluster.sim.host(NODE).disk.paths(&format!("{ROOT}/shard-0000")));
        Ok(())
    }
}

/// The seed chooses the step, and how many landings pass it first. A second power cut hits the next start.
///
/// With seeds 2 and 3, an empty file of the engine stayed in the way of its own new path after a snapshot.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_renamed_files_outlive_a_power_cut_at_each_step_of_their_landing() {
    seeds::campaign(Seeds::one_of(1..=4), |seed| {
        let edges = Step::ALL.into_iter().flat_map(|step| [(step, Edge::Before), (step, Edge::After)]);
        for (number, edge) in (0..).zip(edges) {
            let mut scene = Scene::new(seed * 100 + number, 1)?;
            let left = Rc::new(Cell::new(1 + scene.cluster.sim.draw(2)));
            let counted = Rc::clone(&left);
            scene.cluster.shard(NODE, SHARD).expect("it runs").store().disk.watch(move |step, side| {
                counted.set(counted.get().saturating_sub(u64::from((step, side) == edge)));
                // A stopped write keeps its permit, for which a snapshot would wait.
                let may_stop = step != Step::Written || edge.0 == step;
                if counted.get() == 0 && may_stop { Verdict::Stop } else { Verdict::Go }
            });
            scene.change()?;
            scene.cluster.until(secs(1), |_| left.get() == 0)?;
            let is_replayed = scene.cluster.sim.draw(2) == 0 || edge.0 == Step::Written;
            if !is_replayed {
                scene.pass_snapshot()?;
            }
            scene.cluster.power_cut_with(
                NODE,
                if number % 3 == 0 { Loss::All } else { Loss::Drawn },
                millis(10),
            );
            scene.cluster.until(secs(20), |cluster| cluster.host(NODE).engine().is_some())?;
            let pause = scene.cluster.sim.draw(40);
            scene.cluster.sim.run_for(millis(pause));
            scene.cluster.power_cut(NODE, millis(10));
            scene.check(false)?;
        }
        Ok(())
    });
}

#[test]
fn renamed_files_wait_for_space_and_need_no_hard_links() {
    seeds::campaign(Seeds::two_of(1..=12), |seed| {
        let mut scene = Scene::new(seed, 1)?;
        let refusal = |errno| Rule::new(Fault::Fail(errno)).times(100_000);
        scene.cluster.sim.fault(NODE, refusal(Errno::NO_SPACE).path("staging"));
        scene.change()?;
        scene.cluster.go_on(secs(5))?;
        scene.cluster.sim.clear_faults(NODE);
        if seed % 2 == 0 {
            scene.cluster.sim.fault(NODE, refusal(Errno::NOT_SUPPORTED).on(OpKind::Link));
        }
        scene.check(true)
    });
}

#[test]
fn the_trash_gets_neither_the_source_of_a_rename_nor_a_hidden_name() {
    seeds::campaign(Seeds::one_of(1..=6), |seed| {
        let mut scene = Scene::new(seed, 1)?;
        scene.change()?;
        scene.check(true)?;
        scene.cluster.go_on(secs(2))?;
        let paths = scene.cluster.sim.host(NODE).disk.paths(&format!("{ROOT}/shard-0000/.ringway/trash"));
        let trashed = paths.iter().filter_map(|path| scene.cluster.sim.host(NODE).disk.file(path));
        let trashed = Vec::from_iter(trashed.filter(|bytes| scene.contents.contains(bytes)));
        assert!(trashed == [scene.contents[5].clone()], "only the deleted file belongs there: {paths:#?}");
        let notes =
            scene.cluster.sim.host(NODE).disk.file(&format!("{ROOT}/shard-0000/.ringway/trash/notes"));
        let notes = String::from_utf8_lossy(&notes.expect("it exists")).into_owned();
        assert_eq!(Vec::from_iter(BEFORE.into_iter().filter(|path| notes.contains(path))), ["copied"]);
        Ok(())
    });
}

/// Regression test: the trash got such an object without its labels, and a restore made a registered file of it.
#[test]
fn an_object_that_goes_while_it_waits_for_the_disk_has_its_labels_in_the_trash() {
    seeds::campaign(Seeds::one_of(1..=4), |seed| {
        let mut scene = Scene::new(seed, 1)?;
        scene.commit(Batch::new().put("source", content(50, 20_000).to_vec()))?;
        scene.cluster.go_on(secs(1))?;
        for path in ["put-deleted", "put-replaced", "copy-deleted", "copy-replaced"] {
            let (slow, label) = (Rule::new(Fault::Slow(secs(3))), format!("label of {path}"));
            let (slow, batch) = match path.starts_with("put") {
                true => (slow.on(OpKind::Write).path("staging"), Batch::new().put(path, path)),
                false => (slow.on(OpKind::Read).path("source"), Batch::new().copy("source", path)),
            };
            scene.cluster.sim.fault(NODE, slow);
            scene.commit(batch.label("note", &*label))?;
            scene.cluster.go_on(millis(500))?;
            assert_eq!(scene.cluster.sim.host(NODE).disk.file(&file(SHARD, path)), None, "{path}");
            let is_deleted = path.ends_with("deleted");
            scene.commit(if is_deleted {
                Batch::new().delete(path)
            } else {
                Batch::new().put(path, "new")
            })?;
            scene.cluster.go_on(secs(6))?;
            let disk = &scene.cluster.sim.host(NODE).disk;
            assert_eq!(disk.file(&file(SHARD, path)), (!is_deleted).then(|| b"new".to_vec()), "{path}");
            let notes = disk.file(&format!("{ROOT}/shard-0000/.ringway/trash/notes")).unwrap_or_default();
            // The last copy never lands, because its successor is faster.
            let (notes, has_landed) = (String::from_utf8_lossy(&notes), path != "copy-replaced");
            assert_eq!((notes.contains(path), notes.contains(&label)), (has_landed, has_landed), "{path}");
            assert_eq!(
                scene.cluster.shard(NODE, SHARD).expect("it runs").store().staging.staged(),
                [],
                "{path}"
            );
        }
        Ok(())
    });
}

/// The origin counts a small file as landed before it is flushed. Only its log entry has the bytes then.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_renamed_file_comes_from_the_log_entry_of_its_source() {
    seeds::campaign(Seeds::two_of(1..=6), |seed| {
        let mut scene = Scene::new(seed, 1)?;
        let (cluster, bytes) = (&mut scene.cluster, content(seed, 3001).to_vec());
        cluster.seal_bytes(NODE, SHARD, "old".to_owned(), &bytes, false);
        cluster.shard(NODE, SHARD).expect("it runs").store().disk.watch(|_, _| Verdict::Stop);
        scene.commit(Batch::new().register("old"))?;
        scene.cluster.go_on(millis(50))?;
        scene.commit(Batch::new().rename("old", "new"))?;
        for _ in 0..seed % 2 * 3 {
            scene.commit(Batch::new().delete("nothing"))?;
            scene.pass_snapshot()?;
        }
        let cluster = &mut scene.cluster;
        cluster.power_cut_with(NODE, Loss::All, millis(10));
        let mut copies = cluster.sim.host(NODE).disk.paths(&format!("{ROOT}/shard-0000"));
        copies.retain(|path| cluster.sim.host(NODE).disk.file(path).as_ref() == Some(&bytes));
        copies.iter().for_each(|path| cluster.sim.host(NODE).disk.remove(path));
        let comes = |cluster: &mut Cluster| {
            cluster.sim.host(NODE).disk.file(&file(SHARD, "new")).as_ref() == Some(&bytes)
        };
        assert!(cluster.until(secs(20), comes)?, "the content is lost");
        Ok(())
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_node_that_learns_of_renames_by_a_snapshot_fetches_nothing() {
    seeds::campaign(Seeds::one_of(1..=6), |seed| {
        let (mut scene, away) = (Scene::new(seed, 3)?, NodeId(3));
        scene.cluster.kill(away, secs(1000));
        scene.change()?;
        for _ in 0..4 {
            scene.commit(Batch::new().delete("nothing"))?;
            scene.pass_snapshot()?;
        }
        let Scene { cluster, contents } = &mut scene;
        cluster.kill(away, millis(10));
        let has_all = |cluster: &mut Cluster| {
            let read = |path| cluster.sim.host(away).disk.file(&file(SHARD, path));
            AFTER.iter().all(|(path, number)| read(path).as_ref() == Some(&contents[*number]))
        };
        assert!(cluster.until(secs(60), has_all)?, "the node catches up");
        let shard = cluster.shard(away, SHARD).expect("it runs");
        assert_eq!(shard.stats().walk.found.get(), AFTER.len() as u64, "a snapshot has told of the files");
        assert_eq!(shard.stats().bytes_fetched.get(), 0);
        Ok(())
    });
}
