//! Backups and restores as calls of the library.

mod folders;
mod groups;
mod growing;
mod logs;
mod pruning;
mod restoring;
mod states;
mod unfinished;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use ringway::Engine;
use ringway::admin::backup::{
    BackupError, BackupOptions, BackupReport, Backups, RestoreOptions, RestoreReport,
};
use ringway::admin::host::flat_digest;
use ringway::testing::TestCluster;
use serde_json::Value;
use tempfile::TempDir;

use crate::nodes::register;
use support::binary::files;
use support::wait::until;

/// Starts a cluster of one node with these files. Each has its path as its content.
fn cluster_with(paths: &[&str]) -> TestCluster {
    let nodes = TestCluster::new(1);
    until("the founding has its id", || {
        nodes.engine(1).admin().founding().wait().is_ok_and(|id| id.is_some())
    });
    paths.iter().for_each(|path| drop(register(&nodes.shard(1), path, path.as_bytes())));
    nodes
}

fn scratch() -> TempDir {
    tempfile::tempdir().expect("a directory")
}

fn keep(count: u32) -> BackupOptions {
    BackupOptions::default().keep(count)
}

#[track_caller]
fn back_up(dir: &Path, engine: &Engine, options: &BackupOptions) -> BackupReport {
    Backups::create(dir, engine, options).expect("a complete backup")
}

fn open(dir: &Path) -> Backups {
    Backups::open(dir).expect("a directory of backups")
}

fn names(dir: &Path) -> Vec<String> {
    open(dir).list().expect("readable").backups.into_iter().map(|backup| backup.name).collect()
}

/// Restores a backup to a new directory, and returns the paths of its first shard.
#[track_caller]
fn restored(dir: &Path, options: &RestoreOptions) -> Vec<String> {
    let to = scratch();
    open(dir).restore_to(to.path(), options).expect("a complete restore");
    files(to.path())
        .into_keys()
        .filter_map(|path| Some(path.strip_prefix("shard-0000/")?.to_owned()))
        .collect()
}

#[track_caller]
fn partly(done: Result<RestoreReport, BackupError>) -> RestoreReport {
    let Err(BackupError::PartlyRestored(report)) = done else { panic!("{done:?}") };
    *report
}

#[track_caller]
fn incomplete(done: Result<BackupReport, BackupError>) -> BackupReport {
    let Err(BackupError::Incomplete(report)) = done else { panic!("{done:?}") };
    *report
}

/// Returns the stored files, by their paths below `files`.
fn all_stored(dir: &Path) -> BTreeMap<String, Vec<u8>> {
    files(&dir.join("files"))
}

/// Returns the stored file with the content of a node's file.
fn stored(dir: &Path, nodes: &TestCluster, path: &str) -> PathBuf {
    let name = flat_digest(&nodes.shard(1).directory().join(path)).expect("readable").0.to_string();
    dir.join("files").join(&name[..2]).join(name)
}

fn document(dir: &Path, name: &str) -> PathBuf {
    dir.join(format!("backups/{name}.json"))
}

fn edit(dir: &Path, name: &str, change: impl FnOnce(&mut Value)) {
    let mut value = serde_json::from_slice(&fs::read(document(dir, name)).expect("readable")).expect("JSON");
    change(&mut value);
    fs::write(document(dir, name), value.to_string()).expect("written");
}

/// Makes a backup look as if the clock had shown another time.
fn dated(dir: &Path, name: &str, time: &str) -> String {
    edit(dir, name, |value| value["name"] = time.into());
    fs::rename(document(dir, name), document(dir, time)).expect("renamed");
    time.to_owned()
}
