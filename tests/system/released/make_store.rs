//! Writes the scene `store` of a release of level 13 or higher: three nodes with objects, a `Log`, cuts and a trash,
//! and a backup of them. An embedder writes the first shard, and then the program replicates an engine's directory as
//! the second. Like `make`, this file is compiled with the released sources.

use std::fs::{self, File, Permissions};
use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use ringway::admin::trash::TrashRules;
use ringway::{Batch, Condition, Engine, LogOptions};

use super::make::{PATIENCE, SECRET, config, content, manifest, shard, until};

/// Objects that stay, each with the name that its content is made from and its size.
pub const OBJECTS: [(&str, &str, usize); 7] = [
    ("a/copied", "a/large", 2_200_000),
    ("a/empty", "", 0),
    ("a/large", "a/large", 2_200_000),
    ("a/middle", "a/middle", 70_000),
    ("a/overwritten", "second", 300),
    ("a/renamed ü", "first name", 40_000),
    ("a/swapped", "swapped", 7),
];
/// Deleted object, which the trash has, and its size.
pub const TRASHED: (&str, usize) = ("gone/object", 50_000);
/// Number of records in the log. Each file has ten, and the first file is trimmed.
pub const RECORDS: usize = 30;
/// Files of the engine beside its marker and its log, with their sizes.
pub const TABLES: [(&str, usize); 2] = [("data/small", 500), ("data/large", 1_200_000)];
/// Number of the engine's last commit.
pub const COMMITS: usize = 3;

/// Process of a node, which is killed when this value is dropped.
pub struct Daemon(Child);

impl Drop for Daemon {
    fn drop(&mut self) {
        self.0.kill().and_then(|()| self.0.wait()).expect("it is a child");
    }
}

/// Opens the three nodes as an embedder does.
pub fn embed(dir: &Path) -> [Engine; 3] {
    let mut trash = TrashRules::default();
    trash.free_percent = 0;
    let open =
        |node| Engine::builder().config(config(dir, node, 3)).secret(SECRET).trash(trash.clone()).open();
    let engines = [1, 2, 3].map(|node| open(node).unwrap_or_else(|error| panic!("{error}")));
    engines.iter().for_each(|engine| engine.ready(PATIENCE).wait().expect("all nodes run"));
    engines
}

/// Returns the batch whose token the shard has to remember.
pub fn swap() -> Batch {
    let absent = Condition::not_registered("a/swapped");
    Batch::new().require(absent).put("a/swapped", content("swapped", 7)).label("kind", "swap").once("token")
}

pub fn record(number: usize) -> Vec<u8> {
    content(&format!("record {number}"), 40 * number)
}

pub fn log_options() -> LogOptions {
    LogOptions::default().within(PATIENCE).calls_within(PATIENCE)
}

/// Starts the three nodes as programs, and waits until they are ready. The first one runs the engine.
pub fn daemons(dir: &Path) -> [Daemon; 3] {
    let secret = dir.join("secret");
    fs::write(&secret, SECRET).expect("written");
    fs::set_permissions(secret, Permissions::from_mode(0o600)).expect("it is ours");
    let daemons = [1, 2, 3].map(|node| {
        let (own, path) = (config(dir, node, 3), dir.join(format!("node-{node}.toml")));
        let members: String = own.members.iter().map(|(id, at)| format!("{id} = '{at}'\n")).collect();
        let cuts = if node == 1 { "[register.1]\nmarkers = ['MARKER']\nappended = ['log']\n" } else { "" };
        let text = format!(
            "cluster = '{}'\nnode = {node}\nroot = 'node-{node}'\nlisten = '{}'\nadmin = '{}:7401'\nshards = 2\n\
             secret_file = 'secret'\n[trash]\nfree_percent = 0\n[members]\n{members}{cuts}",
            own.cluster,
            own.listen,
            own.listen.ip()
        );
        fs::write(&path, text).expect("written");
        Daemon(program(dir).args(["node", "-q", "--config"]).arg(path).spawn().expect("it starts"))
    });
    succeeds(dir, &["cluster", "--check"]);
    daemons
}

fn program(dir: &Path) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_ringway"));
    command.current_dir(dir).stdin(Stdio::null()).stdout(Stdio::null());
    command.env("RINGWAY_ENDPOINT", "127.82.3.1:7401").env("RINGWAY_SECRET_FILE", "secret");
    command
}

/// Repeats a command to the first node until it succeeds.
#[track_caller]
pub fn succeeds(dir: &Path, args: &[&str]) {
    until(&format!("ringway {args:?} succeeds"), || {
        std::thread::sleep(Duration::from_millis(200));
        program(dir).args(args).status().expect("it runs").success()
    });
}

/// Returns the engine's directory on a node.
pub fn directory(dir: &Path, node: u64) -> PathBuf {
    dir.join(format!("node-{node}/shard-0001/segments"))
}

/// Commits as the engine: appends to its log, replaces its marker, and waits until every node has the marker.
pub fn commit(dir: &Path, number: usize) {
    let (own, new) = (directory(dir, 1), dir.join("new"));
    let log = File::options().create(true).append(true).open(own.join("log"));
    log.and_then(|mut log| log.write_all(&record(number))).expect("appended");
    fs::write(&new, number.to_string()).and_then(|()| fs::rename(new, own.join("MARKER"))).expect("replaced");
    succeeds(dir, &["cuts", "wait", "--shard", "1"]);
    let has = |node| fs::read_to_string(directory(dir, node).join("MARKER")).ok() == Some(number.to_string());
    until("the replicas have the commit", || has(2) && has(3));
}

fn objects_and_log(dir: &Path) {
    let engines = embed(dir);
    let first = shard(&engines[0], 0).within(PATIENCE);
    let put = |path, name, bytes| first.put(path, content(name, bytes)).wait().expect("a majority runs");
    let commit = |batch| first.commit(batch).wait().expect("a majority runs");
    put("a/overwritten", "first", 200);
    for (path, name, bytes) in &OBJECTS[1..5] {
        put(path, name, *bytes);
    }
    put("first name", "first name", 40_000);
    commit(Batch::new().rename("first name", "a/renamed ü").copy("a/large", "a/copied"));
    fs::write(dir.join("swapped"), commit(swap()).index.to_string()).expect("written");
    put(TRASHED.0, TRASHED.0, TRASHED.1);
    commit(Batch::new().delete(TRASHED.0));

    let log = first.open_log("wal", log_options()).wait().expect("a majority runs");
    let mut starts = Vec::new();
    for number in 1..=RECORDS {
        log.append(&record(number)).wait().expect("appended");
        if number % 10 == 0 && number < RECORDS {
            starts.push(log.rotate().wait().expect("rotated"));
        }
    }
    log.trim(starts[0]).wait().expect("trimmed");
    fs::write(dir.join("position"), starts[0].to_string()).expect("written");
    engines.iter().for_each(|engine| _ = shard(engine, 0).admin().sync(PATIENCE).wait().expect("it has all"));
    fs::write(dir.join("manifest-0"), manifest(&first)).expect("written");
    // If a node stops before it has removed the file, its trash may get the file without the path.
    let has_note = |node| {
        let notes = fs::read(dir.join(format!("node-{node}/shard-0000/.ringway/trash/notes")));
        String::from_utf8_lossy(&notes.unwrap_or_default()).contains(TRASHED.0)
    };
    until("each trash has noted the deleted object", || (1..=3).all(has_note));
    drop(log);
    engines.into_iter().for_each(Engine::shut_down);
}

/// Plays the scene. The programs end by a kill.
pub fn store(dir: &Path) {
    objects_and_log(dir);
    let _daemons = daemons(dir);
    let own = directory(dir, 1);
    fs::create_dir(own.join("data")).expect("made");
    for (path, bytes) in TABLES.into_iter().chain([("data/compacted", 30_000)]) {
        fs::write(own.join(path), content(path, bytes)).expect("written");
    }
    (1..COMMITS).for_each(|number| commit(dir, number));
    fs::remove_file(own.join("data/compacted")).expect("removed");
    commit(dir, COMMITS);
    succeeds(dir, &["backup", "create", "backups"]);
}
