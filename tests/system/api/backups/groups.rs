//! Small files that share the requests of a backup, and the flushes of a restore.

use std::collections::BTreeMap;
use std::fs;
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};

use ringway::admin::backup::{
    BackupSource, Backups, GapKind, HeldShard, NodeError, RestoreOptions, SourceCluster, SourceFile,
    SourceVersion,
};
use ringway::testing::TestCluster;
use ringway::{Batch, Engine, ShardId};

use super::{all_stored, back_up, cluster_with, keep, open, partly, scratch};
use support::binary::{content, errors, files, flip_bit, program};
use support::wait::PATIENCE;

/// Node that counts its requests for content, and passes each answer for small files through a function.
struct Counted<'a>(&'a Engine, AtomicUsize, fn(&mut Vec<u8>));
struct CountedShard<'a>(Box<dyn HeldShard + 'a>, &'a Counted<'a>);

impl BackupSource for Counted<'_> {
    fn describe(&self) -> Result<SourceCluster, NodeError> {
        self.0.describe()
    }

    fn hold(
        &self,
        shard: ShardId,
        stale: bool,
    ) -> Result<(SourceVersion, Box<dyn HeldShard + '_>), NodeError> {
        let (version, held) = self.0.hold(shard, stale)?;
        Ok((version, Box::new(CountedShard(held, self))))
    }
}

impl HeldShard for CountedShard<'_> {
    fn chunk(&self, file: &SourceFile, chunk: u32) -> Result<Vec<u8>, NodeError> {
        self.1.1.fetch_add(1, Ordering::Relaxed);
        self.0.chunk(file, chunk)
    }

    fn small_files(&self, files: &[&SourceFile]) -> Result<Vec<u8>, NodeError> {
        self.1.1.fetch_add(1, Ordering::Relaxed);
        let mut answer = self.0.small_files(files)?;
        (self.1.2)(&mut answer);
        Ok(answer)
    }

    fn keep_alive(&self) -> Result<(), NodeError> {
        self.0.keep_alive()
    }
}

/// Starts a cluster with objects of these sizes, and returns their contents. The path of each is its position.
fn cluster_with_sizes(sizes: &[usize]) -> (TestCluster, BTreeMap<String, Vec<u8>>) {
    let object = |(at, bytes): (usize, &usize)| (format!("{at:03}"), content(at as u64 + 1, *bytes));
    let (nodes, all) = (cluster_with(&[]), BTreeMap::from_iter(sizes.iter().enumerate().map(object)));
    let batch = all.iter().fold(Batch::new(), |batch, (path, bytes)| batch.put(path.clone(), bytes.clone()));
    nodes.shard(1).within(PATIENCE).commit(batch).wait().expect("committed");
    (nodes, all)
}

#[test]
fn small_files_share_requests_and_one_that_its_group_does_not_bring_comes_alone() {
    let (nodes, all) = cluster_with_sizes(&Vec::from_iter(100..140));
    let requests = |change: fn(&mut Vec<u8>)| {
        let (dir, to, source) = (scratch(), scratch(), Counted(nodes.engine(1), AtomicUsize::new(0), change));
        Backups::create(dir.path(), &source, &keep(1)).expect("a complete backup");
        open(dir.path()).check().expect("each file has the name of its content");
        open(dir.path()).restore_to(to.path(), &RestoreOptions::default()).expect("a complete restore");
        assert!(files(&to.path().join("shard-0000")) == all);
        source.1.into_inner()
    };
    // Each of the four copiers has ten files.
    assert_eq!(requests(|_| ()), 4);
    assert_eq!(requests(|answer| answer[300] ^= 1), 4 + 4, "one file of each group is damaged");
    assert_eq!(requests(|answer| answer.truncate(150)), 40, "a short answer has one file");
    assert_eq!(requests(|answer| answer.clear()), 4 + 40);
}

#[test]
fn a_restore_brings_small_and_large_files_past_damage_and_names_that_in_order() {
    let (nodes, mut all) = cluster_with_sizes(&[300_000, 10, 300_001, 0, 20, 1_100_000]);
    let (dir, to, new) = (scratch(), scratch(), cluster_with(&[]));
    back_up(dir.path(), nodes.engine(1), &keep(1));
    let stored = |path: &str| {
        let (name, _) =
            all_stored(dir.path()).into_iter().find(|(_, bytes)| *bytes == all[path]).expect("stored");
        dir.path().join("files").join(name)
    };
    flip_bit(&stored("000"), 7);
    fs::remove_file(stored("001")).expect("removed");
    all.retain(|path, _| path.as_str() > "001");
    let (backups, options) = (open(dir.path()), RestoreOptions::default());
    for done in [backups.restore_to(to.path(), &options), backups.restore(new.engine(1), &options)] {
        let report = partly(done);
        let failed = Vec::from_iter(report.failed.iter().map(|gap| (gap.path.as_deref(), gap.kind)));
        assert_eq!(failed, [(Some("000"), GapKind::Damaged), (Some("001"), GapKind::Damaged)]);
        assert_eq!(report.files, 4);
    }
    assert!(files(&to.path().join("shard-0000")) == all);
    for (path, bytes) in all {
        let object = new.shard(1).within(PATIENCE).get(path.as_str()).wait().expect("it exists");
        assert!(object.read(..).wait().expect("read") == bytes, "{path}");
    }
}

/// A group had more files than descriptors, and the restore marked sound files of the backup as damaged.
#[test]
fn with_few_descriptors_a_restore_works_or_says_so_and_calls_no_file_damaged() {
    let ((nodes, all), dir) = (cluster_with_sizes(&[70_000; 80]), scratch());
    back_up(dir.path(), nodes.engine(1), &keep(1));
    for limit in (10..=20).chain([64]) {
        let (to, mut command) = (scratch(), Command::new("sh"));
        command.args(["-c", &format!(r#"ulimit -n {limit} && exec "$@""#), "sh"]).arg(program());
        let output = command.args(["backup", "restore"]).arg(dir.path()).arg("--to").arg(to.path()).output();
        let output = output.expect("sh runs");
        if output.status.success() || limit == 64 {
            assert!(files(&to.path().join("shard-0000")) == all, "{limit}: {}", errors(&output));
        } else {
            let told = errors(&output);
            assert!(told.contains("Too many open files") && !told.contains("damaged"), "{limit}: {told}");
        }
        assert_eq!(all_stored(dir.path()).len(), all.len(), "{limit}: a file has a note of damage");
    }
}
