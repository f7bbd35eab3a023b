//! Uploads in parts: under faults of their nodes, in races with their end, and without a use.

use std::collections::BTreeMap;

use ringway::admin::members::PlacementChange;
use ringway::broken::Broken;
use ringway::internal::{Joined, PieceStream, UploadRecord, Uploads};
use ringway::limits::CHUNK_BYTES;
use ringway::manifest::UPLOADS_PREFIX;
use ringway::status::GroupId;
use ringway::uring::Errno;
use ringway::{Batch, ChangeError, Nanos, NodeId, SegmentId, ShardId};
use support::chance::Chance;
use support::seeds::Seeds;

use crate::simulator::{Fault, OpKind, Rule, SimOptions};

use super::broken::with;
use super::checks::Found;
use super::cluster::{Cluster, poll_call};
use super::host::{ROOT, Shape, three};
use super::last_copy::rules;
use super::ledger::file;
use super::object_reads::handle;
use super::returning::empty;
use super::workload::content;
use super::{millis, secs, seeds};

const SHARD: ShardId = ShardId(0);
const NODES: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
const BUCKET: &str = "bucket";
/// Sizes of parts: whole chunks, and those that shift the later ones.
const ALIGNED: [usize; 3] = [CHUNK_BYTES, CHUNK_BYTES, 20_001];
const SHIFTED: [usize; 5] = [CHUNK_BYTES, 70_001, 0, CHUNK_BYTES + 5, 9];

struct Scene {
    cluster: Cluster,
    chance: Chance,
    owner: SegmentId,
    /// Node that gets the calls.
    node: NodeId,
    /// Number of the names and contents so far.
    made: u64,
}

impl Scene {
    fn new(seed: u64, shares_extents: bool) -> Result<Self, Found> {
        let mut options = SimOptions::default();
        options.disk.reflink = shares_extents;
        let shape = Shape { snapshot_entries: 16, has_trash: true, ..three() };
        let mut cluster = Cluster::new(seed, options, shape);
        cluster.working = false;
        cluster.go_on(secs(5))?;
        let owner =
            cluster.answer_of(handle(&cluster, NODES[0]).put(BUCKET, ""))?.expect("all run").segments[0];
        Ok(Self { cluster, chance: Chance(seed), owner, node: NODES[0], made: 0 })
    }

    /// Returns false if a condition has failed.
    fn commit(&mut self, batch: Batch) -> Result<bool, Found> {
        Ok(has_held(self.cluster.answer_of(handle(&self.cluster, self.node).commit(batch))?))
    }

    fn record(&mut self) -> UploadRecord {
        self.made += 1;
        let name = format!("{:x}", self.made);
        UploadRecord {
            key: format!("key-{name}"),
            name,
            owner_path: BUCKET.into(),
            owner: self.owner,
            note: "note".into(),
        }
    }

    fn begin(&mut self) -> Result<UploadRecord, Found> {
        let upload = self.record();
        assert!(self.commit(upload.begin(b"description".into()))?);
        Ok(upload)
    }

    /// Puts parts of these sizes from a number on, and returns their bytes.
    fn put(&mut self, upload: &UploadRecord, first: u16, sizes: &[usize]) -> Result<Vec<u8>, Found> {
        let mut all = Vec::new();
        for (number, size) in (first..).zip(sizes) {
            self.made += 1;
            let bytes = content(self.made, *size).to_vec();
            all.extend_from_slice(&bytes);
            assert!(self.commit(upload.put_part(number, bytes))?, "the upload is open");
        }
        Ok(all)
    }

    fn join(&mut self, upload: &UploadRecord) -> Result<Joined, Found> {
        let shard = handle(&self.cluster, self.node);
        self.cluster.answer_of(async {
            assert_eq!(Uploads(&shard).description(upload).await.expect("a node has it"), b"description");
            let parts =
                Uploads(&shard).parts(&upload.name, 0, 10_000).await.expect("a leader").expect("open");
            let ids = Vec::from_iter(parts.iter().map(|(_, part)| part.id));
            Uploads(&shard).join(&ids, parts.iter().map(|(_, part)| part.bytes).sum()).await.expect("joined")
        })
    }

    fn complete(&mut self, upload: &UploadRecord) -> Result<(), Found> {
        let joined = self.join(upload)?;
        assert!(self.commit(completion(upload, &joined))?);
        Ok(())
    }

    fn open(&mut self) -> Result<Vec<UploadRecord>, Found> {
        let shard = handle(&self.cluster, self.node);
        let listed = Uploads(&shard).list(self.owner, String::new(), String::new(), 1000);
        Ok(self.cluster.answer_of(listed)?.expect("a leader"))
    }

    /// Returns whether the object of an upload can be read, and all holders get its file.
    fn has_object(&mut self, upload: &UploadRecord, bytes: &[u8]) -> Result<bool, Found> {
        let has_landed = self.soon(|cluster| {
            let found = |node| cluster.sim.host(node).disk.file(&file(SHARD, &upload.key));
            cluster.holders(SHARD).into_iter().all(|node| found(node).as_deref() == Some(bytes))
        })?;
        let shard = handle(&self.cluster, self.node);
        let read = self.cluster.answer_of(async { shard.get(&upload.key).await?.read(..).await })?;
        Ok(has_landed && read.as_deref() == Ok(bytes))
    }

    /// Returns whether all records, parts and drafts leave all disks.
    fn becomes_clean(&mut self) -> Result<bool, Found> {
        self.soon(|cluster| [UPLOADS_PREFIX, "/drafts/"].iter().all(|folder| files_in(cluster, folder) == 0))
    }

    fn soon(&mut self, holds: impl Fn(&Cluster) -> bool) -> Result<bool, Found> {
        for _ in 0..200 {
            if holds(&self.cluster) {
                return Ok(true);
            }
            self.cluster.go_on(millis(200))?;
        }
        Ok(false)
    }

    /// Lets so many short hours pass on all nodes, and then real ones again.
    fn age(&mut self, hours: u64) -> Result<(), Found> {
        let set = |cluster: &Cluster, hour: Nanos| {
            NODES
                .iter()
                .for_each(|node| cluster.shard(*node, SHARD).expect("it runs").uploads.set_hour(hour));
        };
        set(&self.cluster, millis(200));
        self.cluster.go_on(millis(200 * hours))?;
        set(&self.cluster, secs(3600));
        Ok(())
    }
}

fn completion(upload: &UploadRecord, joined: &Joined) -> Batch {
    upload.end_with(Batch::new().put(&upload.key, joined.content()))
}

fn has_held<T>(done: Result<T, ChangeError>) -> bool {
    match done {
        Err(ChangeError::ConditionFailed { .. }) => false,
        done => done.map(|_| true).expect("a majority runs"),
    }
}

fn files_in(cluster: &Cluster, folder: &str) -> usize {
    let paths = NODES.into_iter().flat_map(|node| cluster.sim.host(node).disk.paths(ROOT));
    paths.filter(|path| path.contains(folder) && !path.ends_with('/')).count()
}

/// Runs a scene that returns whether the product did right, also with the faults that it has to find.
fn check(seeds: Seeds, faults: &[Broken], scene: fn(u64) -> Result<bool, Found>) {
    seeds::campaign(seeds, |seed| {
        assert!(scene(seed)?);
        for fault in faults {
            assert!(!with(*fault, || scene(seed)).unwrap_or(false), "{fault:?} is not found");
        }
        Ok(())
    });
}

#[test]
fn parts_of_whole_chunks_are_joined_without_a_write_and_no_list_view_or_trash_has_them() {
    check(Seeds::one_of(1..=4), &[], |seed| {
        let mut scene = Scene::new(seed, true)?;
        let upload = scene.begin()?;
        scene.put(&upload, 2, &[30_000])?;
        scene.cluster.go_on(secs(1))?;
        let bytes = scene.put(&upload, 1, &ALIGNED)?;
        let sleeps = |cluster: &Cluster| cluster.shard(NODES[0], SHARD).expect("it runs").group().is_asleep();
        assert!(scene.soon(sleeps)?, "an open upload lets its shard sleep");
        let shard = handle(&scene.cluster, NODES[1]);
        assert_eq!(scene.cluster.answer_of(shard.list("").all())?.expect("a leader").len(), 1);
        let view = scene.cluster.answer_of(shard.current_view())?.expect("all files are there");
        assert_eq!(scene.cluster.answer_of(view.list("").all())?.expect("it is held").len(), 1);
        let by_a_user = scene.cluster.answer_of(shard.put(upload.path(Some(1)), ""))?;
        assert!(matches!(by_a_user, Err(ChangeError::Path { .. })));
        for (node, folder) in NODES.into_iter().flat_map(|node| [(node, "drafts/"), (node, "staging/")]) {
            let refused = Rule::new(Fault::Fail(Errno::IO)).on(OpKind::Write).path(folder);
            scene.cluster.sim.fault(node, refused.times(u64::MAX));
        }
        scene.complete(&upload)?;
        Ok(scene.has_object(&upload, &bytes)?
            && scene.becomes_clean()?
            && files_in(&scene.cluster, "/trash/") == 0)
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_an_upload_outlives_a_kill_a_power_cut_and_a_wipe_of_any_node_and_a_move() {
    check(Seeds::two_of(1..=24), &[], |seed| {
        let mut scene = Scene::new(seed, seed.is_multiple_of(2))?;
        let upload = scene.begin()?;
        let mut bytes = Vec::new();
        for (number, size) in (1..).zip(SHIFTED) {
            scene.node = scene.chance.one_of(&NODES);
            bytes.extend(scene.put(&upload, number, &[size])?);
            let node = scene.chance.one_of(&NODES);
            match (seed + u64::from(number)) % 4 {
                0 => scene.cluster.kill(node, millis(100)),
                1 => scene.cluster.power_cut(node, millis(100)),
                2 => NODES.into_iter().for_each(|node| scene.cluster.power_cut(node, millis(100))),
                _ => empty(&mut scene.cluster, node),
            }
            scene.cluster.go_on(secs(5))?;
            assert!(scene.soon(Cluster::is_assembled)?);
        }
        let engine = scene.cluster.host(NODES[0]).engine().expect("it runs").clone();
        let mut change = PlacementChange::default();
        change.copies = Some(1);
        scene.cluster.answer_of(engine.admin().set_placement(change, secs(20)))?.expect("committed");
        let having = |cluster: &Cluster| {
            Vec::from_iter(NODES.into_iter().filter(|node| cluster.shard(*node, SHARD).is_some()))
        };
        assert!(scene.soon(|cluster| having(cluster).len() == 1)?);
        let to = NodeId(having(&scene.cluster)[0].0 % 3 + 1);
        scene.cluster.answer_of(engine.admin().pin_shard(SHARD, to, secs(20)))?.expect("committed");
        assert!(scene.soon(|cluster| having(cluster) == [to])?);
        scene.node = to;
        scene.complete(&upload)?;
        Ok(scene.has_object(&upload, &bytes)? && scene.becomes_clean()?)
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_join_gets_a_rotten_or_missing_part_from_another_node() {
    check(Seeds::two_of(1..=8), &[Broken::PartsUnverified], |seed| {
        let mut scene = Scene::new(seed, false)?;
        let upload = scene.begin()?;
        let bytes = scene.put(&upload, 1, if seed.is_multiple_of(2) { &ALIGNED } else { &SHIFTED })?;
        scene.cluster.go_on(secs(2))?;
        let path = |number| file(SHARD, &upload.path(Some(number)));
        for node in &NODES[..2] {
            assert!(scene.cluster.sim.host(*node).disk.rot(&path(2), 50_000, 1));
            scene.cluster.sim.host(*node).disk.evict();
        }
        NODES[1..].iter().for_each(|node| scene.cluster.sim.host(*node).disk.remove(&path(1)));
        let joined = scene.join(&upload)?;
        // Holders that join different bytes refuse the completion.
        let commit = handle(&scene.cluster, scene.node).commit(completion(&upload, &joined));
        let is_committed = scene.cluster.answer_of(commit)?.is_ok();
        drop(joined);
        Ok(is_committed && scene.has_object(&upload, &bytes)? && scene.becomes_clean()?)
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_an_abort_and_a_completion_have_one_winner_and_nothing_follows_an_end() {
    check(Seeds::one_of(1..=12), &[Broken::UploadUnrequired, Broken::PartsKept], |seed| {
        let mut scene = Scene::new(seed, seed.is_multiple_of(2))?;
        for _ in 0..4 {
            let upload = scene.begin()?;
            let size = scene.chance.one_of(&[9, 40_000]);
            let bytes = scene.put(&upload, 1, &[size, size])?;
            let joined = scene.join(&upload)?;
            let part = handle(&scene.cluster, NODES[2]).commit(upload.put_part(3, vec![7; size]));
            let completed = handle(&scene.cluster, NODES[0]).commit(completion(&upload, &joined));
            scene.cluster.go_on(millis(scene.chance.one_of(&[0, 0, 4, 20])))?;
            let aborted = handle(&scene.cluster, NODES[1]).commit(upload.end_with(Batch::new()));
            let aborted = scene.cluster.answer_of(aborted)?;
            let is_completed = has_held(scene.cluster.answer_of(completed)?);
            has_held(scene.cluster.answer_of(part)?);
            if is_completed == has_held(aborted) || scene.commit(upload.put_part(4, "late"))? {
                return Ok(false);
            }
            assert!(!is_completed || scene.has_object(&upload, &bytes)?);
        }
        let upload = scene.begin()?;
        scene.put(&upload, 1, &[40_000])?;
        let joined = scene.join(&upload)?;
        scene.commit(Batch::new().put(BUCKET, "another bucket of this name"))?;
        let late =
            [completion(&upload, &joined), upload.put_part(2, "late"), scene.record().begin(Vec::new())];
        drop(joined);
        for batch in late {
            assert!(!scene.commit(batch)?, "the owner is gone");
        }
        let leader = scene.cluster.leader_of(GroupId(1)).expect("it has just committed");
        scene.cluster.power_cut(leader, secs(3));
        scene.becomes_clean()
    });
}

/// Regression test: a small completion waited until 32 large ones of another bucket had ended.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_small_join_passes_many_large_ones() {
    check(Seeds::one_of(1..=2), &[], |seed| {
        let mut scene = Scene::new(seed, false)?;
        let upload = scene.begin()?;
        scene.put(&upload, 1, &[CHUNK_BYTES])?;
        scene.cluster.go_on(secs(1))?;
        let shard = handle(&scene.cluster, scene.node);
        let parts = scene.cluster.answer_of(Uploads(&shard).parts(&upload.name, 0, 1))?;
        let part = parts.expect("a leader").expect("open")[0].1.id;
        for node in NODES {
            let slow = Rule::new(Fault::Slow(secs(1))).on(OpKind::Read).path(UPLOADS_PREFIX);
            scene.cluster.sim.fault(node, slow.times(u64::MAX));
        }
        let mut large = Vec::from_iter((0..32).map(|_| Box::pin(PieceStream::join(&shard, vec![part; 40]))));
        assert!(large.iter_mut().all(|join| poll_call(join.as_mut()).is_none()));
        scene.cluster.go_on(millis(500))?;
        let began = scene.cluster.sim.now();
        scene.cluster.answer_of(PieceStream::join(&shard, vec![part]))?.expect("joined");
        Ok(scene.cluster.sim.now().since(began) < secs(5))
    });
}

/// Regression test: the parts whose entries a recovery had dropped stayed in their hidden folder for good.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_parts_that_a_recovery_drops_go_to_the_quarantine() {
    check(Seeds::one_of(1..=4), &[], |seed| {
        let mut scene = Scene::new(seed, false)?;
        let kept = scene.begin()?;
        let bytes = scene.put(&kept, 1, &[30_000])?;
        scene.cluster.go_on(secs(2))?;
        scene.cluster.power_cut(NODES[2], secs(10_000));
        scene.cluster.go_on(secs(3))?;
        scene.commit(Batch::new().put("dropped", "too"))?;
        scene.put(&kept, 2, &[40_000])?;
        scene.cluster.go_on(secs(2))?;
        for node in NODES {
            scene.cluster.power_cut(node, secs(10_000));
            scene.cluster.checks.borrow_mut().leaders.emptied(node);
        }
        scene.cluster.recover(NODES[2], &[])?;
        let go_on = |cluster: &mut Cluster| {
            cluster.until(secs(30), |cluster| {
                cluster.checks.borrow_mut().leaders.emptied(NODES[0]);
                false
            })
        };
        // The node hears of the recovery, and joins only when an operator has given its own changes up.
        scene.cluster.kill(NODES[0], millis(10));
        go_on(&mut scene.cluster)?;
        scene.cluster.recover(NODES[0], &[])?;
        go_on(&mut scene.cluster)?;
        let disk = &scene.cluster.sim.host(NODES[0]).disk;
        let is_aside = |path: &String| {
            path.contains("/quarantine/") && disk.file(path).is_some_and(|it| it.len() == 40_000)
        };
        Ok(disk.file(&file(SHARD, &kept.path(Some(1)))) == Some(bytes)
            && disk.file(&file(SHARD, &kept.path(Some(2)))).is_none()
            && disk.paths(ROOT).iter().any(is_aside))
    });
}

/// Regression test: a part that had only its draft entered the trash without a name when its shard left the node.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_a_part_that_has_not_landed_does_not_enter_the_trash() {
    check(Seeds::one_of(1..=4), &[], |seed| {
        let mut scene = Scene::new(seed, false)?;
        let upload = scene.begin()?;
        scene.cluster.go_on(secs(1))?;
        let refused = Rule::new(Fault::Fail(Errno::IO)).on(OpKind::Open).on(OpKind::Link).path("/staging/");
        scene.cluster.sim.fault(NODES[2], refused.times(u64::MAX));
        let bytes = scene.put(&upload, 1, &[30_000])?;
        let engine = scene.cluster.host(NODES[0]).engine().expect("it runs").clone();
        scene.cluster.answer_of(engine.admin().set_placement(rules(3), secs(20)))?.expect("committed");
        scene.cluster.answer_of(engine.admin().pin_shard(SHARD, NODES[0], secs(20)))?.expect("committed");
        scene.cluster.answer_of(engine.admin().set_placement(rules(1), secs(20)))?.expect("committed");
        assert!(scene.soon(|cluster| cluster.shard(NODES[2], SHARD).is_none())?);
        scene.cluster.go_on(secs(5))?;
        let disk = &scene.cluster.sim.host(NODES[2]).disk;
        Ok(!disk.paths(ROOT).iter().any(|path| disk.file(path).as_ref() == Some(&bytes)))
    });
}

/// Each node derives its index of uploads from entries, from a snapshot, or from its start.
#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_all_nodes_know_the_same_uploads_after_random_changes() {
    check(Seeds::one_of(1..=12), &[], |seed| {
        let mut scene = Scene::new(seed, false)?;
        let mut model: Vec<(UploadRecord, BTreeMap<u16, usize>)> = Vec::new();
        for step in 0..120 {
            match step {
                30 => scene.cluster.kill(NODES[2], secs(1000)),
                100 => scene.cluster.kill(NODES[2], millis(10)),
                _ => {}
            }
            let at = scene.chance.below(model.len().max(1));
            match scene.chance.below(40) {
                0 => {
                    let put = handle(&scene.cluster, scene.node).put(BUCKET, "");
                    scene.owner = scene.cluster.answer_of(put)?.expect("two run").segments[0];
                    model.clear();
                }
                1..6 if !model.is_empty() => {
                    assert!(scene.commit(model.remove(at).0.end_with(Batch::new()))?)
                }
                6..28 if !model.is_empty() => {
                    let number = scene.chance.one_of(&[1, 2, 10_000]);
                    scene.put(&model[at].0, number, &[step])?;
                    model[at].1.insert(number, step);
                }
                _ => model.push((scene.begin()?, BTreeMap::new())),
            }
        }
        scene.cluster.kill(NODES[1], millis(10));
        scene.cluster.go_on(secs(10))?;
        model.sort_by_key(|(upload, _)| upload.key.clone());
        let bytes: usize = model.iter().flat_map(|(_, parts)| parts.values()).sum();
        for node in NODES {
            scene.node = node;
            assert!(scene.open()?.iter().eq(model.iter().map(|(upload, _)| upload)));
            let health =
                scene.cluster.answer_of(handle(&scene.cluster, node).admin().health())?.expect("open");
            assert_eq!((health.uploads, health.upload_bytes), (model.len() as u64, bytes as u64));
        }
        scene.commit(Batch::new().delete(BUCKET))?;
        scene.becomes_clean()
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "CI tier"]
fn slow_an_upload_ends_after_seven_days_without_a_part_across_restarts_and_whatever_the_clocks_say() {
    const YEAR: i64 = 365 * 86_400 * 1_000_000_000;
    check(Seeds::one_of(1..=4), &[Broken::UploadUseIgnored], |seed| {
        let mut scene = Scene::new(seed, false)?;
        scene.cluster.sim.host(scene.node).wall = scene.chance.one_of(&[-YEAR, YEAR]);
        let unused = scene.begin()?;
        let used = scene.begin()?;
        scene.put(&unused, 1, &[20_000])?;
        for node in NODES {
            scene.cluster.sim.host(node).wall = scene.chance.one_of(&[-YEAR, 0, YEAR]);
        }
        scene.age(160)?;
        assert_eq!(scene.open()?.len(), 2);
        let bytes = scene.put(&used, 1, &[9])?;
        NODES.into_iter().for_each(|node| scene.cluster.power_cut(node, millis(100)));
        scene.cluster.go_on(secs(5))?;
        scene.age(60)?;
        if scene.open()? != [used.clone()] {
            return Ok(false);
        }
        scene.complete(&used)?;
        Ok(scene.has_object(&used, &bytes)? && scene.becomes_clean()?)
    });
}

#[cfg(feature = "all-tests")]
#[test]
#[ignore = "long tier"]
fn long_ten_thousand_parts_become_one_object() {
    check(Seeds::one_of([1]), &[], |seed| {
        let mut scene = Scene::new(seed, true)?;
        let upload = scene.begin()?;
        let bytes = content(1, 10_000 * 150).to_vec();
        for some in Vec::from_iter((1..).zip(bytes.chunks(150))).chunks(500) {
            let put =
                |batch: Batch, part: &(u16, &[u8])| batch.put(upload.path(Some(part.0)), part.1.to_vec());
            assert!(
                scene.commit(some[1..].iter().fold(upload.put_part(some[0].0, some[0].1.to_vec()), put))?
            );
        }
        scene.complete(&upload)?;
        Ok(scene.has_object(&upload, &bytes)? && scene.becomes_clean()?)
    });
}
