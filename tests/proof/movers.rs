//! Starts the commands that move many files, and checks what each one has left on a disk.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use ringway::admin::backup::{Backups, RestoreOptions};
use support::binary::{
    Running, awkward_tree, content, copy_tree, files, program, ringway, secret, serve, utf8, write,
};
use support::chance::Chance;
use support::wait::until;

use crate::disk::{self, Disk};
use crate::host::{self, live, tool};

/// Words with which `up` says that every node has every file.
const SYNCED: &str = "until Ctrl";

/// Command that moves many files.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Mover {
    Pull,
    /// Registrations on three nodes, which share the disk.
    Import,
    /// First cut of a watched directory on such nodes.
    FirstCut,
    Backup,
    /// Backup into a directory that has lost the files of its earlier backup.
    Refill,
    RestoreTo,
    /// Restore into three such nodes.
    Restore,
}

impl Mover {
    pub const ALL: [Self; 7] = [
        Self::Pull,
        Self::Import,
        Self::FirstCut,
        Self::Backup,
        Self::Refill,
        Self::RestoreTo,
        Self::Restore,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Self::Pull => "pull",
            Self::Import => "import",
            Self::FirstCut => "first cut",
            Self::Backup => "backup",
            Self::Refill => "backup of lost files",
            Self::RestoreTo => "restore to a directory",
            Self::Restore => "restore into nodes",
        }
    }
}

/// One tree as a directory, at a server, in a node and in a backup. No power cut reaches them.
pub struct Sources {
    pub files: BTreeMap<String, Vec<u8>>,
    /// Folder with `tree`, `node`, `backups` and the empty folder `empty`.
    at: PathBuf,
    secret: PathBuf,
    address: SocketAddr,
    /// Arguments that lead to the node.
    of_node: String,
    _server: Running,
    _node: Running,
}

impl Sources {
    pub fn start(dir: &Path, chance: &mut Chance) -> Self {
        let at = live(dir).join("sources");
        let tree = at.join("tree");
        awkward_tree(&tree, 1500);
        // The marker of a cut.
        write(&tree, "meta.json", b"{}");
        for number in 0..900 {
            let path = format!("wide/{}/{}/{}/{number}", number % 7, number % 31, number % 2);
            let bytes = chance.below(if number % 30 == 0 { 1 << 20 } else { 40 << 10 });
            write(&tree, &path, &content(5000 + number, bytes + 8));
        }
        fs::create_dir(at.join("empty")).expect("a new folder");
        let secret = secret(dir, "secret-of-pulls");
        let (server, address) = serve(&tree, &secret, &at.join("digests"));
        let in_sources = |words: &str| {
            let mut command = ringway();
            command.args(words.split(' ')).current_dir(&at);
            command
        };
        let (mut up, log) = (in_sources("up --nodes 1 --shards 1 --root node --import tree"), at.join("log"));
        let node = Running::spawn(logged(&mut up, &log));
        until("the source's node has all files", || is_synced(&log));
        let config = fs::read_to_string(at.join("node/node-1/node.toml")).expect("`up` has written it");
        let endpoint = config.lines().find_map(|line| line.strip_prefix("admin = ")).expect("an endpoint");
        let of_node = format!("--endpoint {} --secret-file node/secret", endpoint.trim_matches('"'));
        host::run(&mut in_sources(&format!("backup create backups {of_node}")));
        Self { files: files(&tree), at, secret, address, of_node, _server: server, _node: node }
    }
}

/// Run of a command, with all its repetitions.
pub struct Move<'a> {
    pub mover: Mover,
    pub sources: &'a Sources,
    /// Folder on the disk that gets everything.
    pub dest: PathBuf,
    pub broken: Option<&'a str>,
}

/// Processes of one repetition: `up`, another command, or both.
pub struct Processes {
    up: Option<Child>,
    command: Option<Child>,
    log: PathBuf,
}

impl Move<'_> {
    /// Gives a first cut its engine's directory, and a refill its earlier backup. Both are durable.
    pub fn prepare(&self) {
        if self.mover == Mover::FirstCut {
            fs::create_dir_all(self.dest.join("engine")).expect("a new folder");
            copy_tree(&self.sources.at.join("tree"), &self.dest.join("engine/db"));
        } else if self.mover == Mover::Refill {
            let backups = self.sources.at.join("backups/.");
            fs::create_dir(&self.dest).expect("a new folder");
            for entry in
                fs::read_dir(backups).expect("a backup").flatten().filter(|one| one.file_name() != "files")
            {
                copy_tree(&entry.path(), &self.dest.join(entry.file_name()));
            }
        }
        host::run(tool("sync -f").arg(self.dest.parent().expect("the disk")));
    }

    /// Starts the command. With `is_slow`, a pull takes seconds.
    pub fn start(&self, disk: &Disk, is_slow: bool) -> Processes {
        let (dest, root, db) = (utf8(&self.dest), self.dest.join("root"), self.dest.join("engine/db"));
        let (config, address) = (root.join("node-1/node.toml"), self.sources.address.to_string());
        let mut processes = Processes { up: None, command: None, log: self.log() };
        let spawn = |args: &[&str]| Some(self.command(disk, args).spawn().expect("unshare runs"));
        let up = |args: &[&str]| spawn(&[&["up", "--shards", "1", "--root", utf8(&root)], args].concat());
        fs::write(&processes.log, "").expect("a new log");
        match self.mover {
            Mover::Pull => {
                let pull = ["pull", &address, dest, "--secret-file", utf8(&self.sources.secret)];
                processes.command =
                    spawn(&[&pull[..], if is_slow { &["--limit", "16M"] } else { &[] }].concat());
            }
            Mover::Import => processes.up = up(&["--import", "tree"]),
            Mover::FirstCut => processes.up = up(&["--watch", utf8(&db), "--engine", "tantivy"]),
            Mover::Backup | Mover::Refill => {
                let args = ["backup", "create", dest].into_iter().chain(self.sources.of_node.split(' '));
                processes.command = spawn(&Vec::from_iter(args));
            }
            Mover::RestoreTo => processes.command = spawn(&["backup", "restore", "backups", "--to", dest]),
            Mover::Restore => {
                processes.up = up(&["--import", "empty"]);
                until("the nodes run", || processes.is_done());
                processes.command = spawn(&["backup", "restore", "backups", "--config", utf8(&config)]);
            }
        }
        processes
    }

    /// Returns the number of files that have a name in the first folder that the command fills.
    pub fn landed(&self) -> usize {
        let (mut open, mut count) = (vec![self.folders().swap_remove(0)], 0);
        while let Some(folder) = open.pop() {
            for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
                match entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                    true if entry.file_name() == ".ringway" => {}
                    true => open.push(entry.path()),
                    false => count += 1,
                }
            }
        }
        count
    }

    /// Checks that no final name has other content, and that a command that was done has left every file.
    pub fn check(&self, disk: &Disk, is_done: bool) -> Result<(), String> {
        if self.mover == Mover::Refill && !is_done {
            return Ok(());
        } else if matches!(self.mover, Mover::Backup | Mover::Refill) {
            return self.check_backups(is_done);
        }
        let compare_all = |is_complete| {
            self.folders().iter().try_for_each(|folder| compare(&self.sources.files, folder, is_complete))
        };
        if !is_done || !matches!(self.mover, Mover::Import | Mover::Restore) {
            return compare_all(is_done);
        }
        // A small file may be only in the logs. The nodes start without their source.
        compare_all(false)?;
        let large = self.sources.files.iter().filter(|(_, content)| content.len() > 16 << 10);
        let copies = |path: &str| self.folders().iter().filter(|folder| folder.join(path).exists()).count();
        if let Some(path) = large.map(|(path, _)| path).find(|path| copies(path) < 2) {
            return Err(format!("{path} is on no majority"));
        }
        let root = self.dest.join("root");
        let status = self.command(disk, &["up", "--root", utf8(&root), "--exit-when-synced"]).status();
        match status.expect("unshare runs").success() {
            true => compare_all(true),
            false => Err(format!("the nodes do not start: {}", told(&self.log()))),
        }
    }

    /// Checks that the listed backups are sound, and that the last one has every file.
    fn check_backups(&self, is_done: bool) -> Result<(), String> {
        let backups = Backups::open(&self.dest);
        let is_listed = |of: &Backups| of.list().is_ok_and(|list| !list.backups.is_empty());
        if !is_done && !backups.as_ref().is_ok_and(is_listed) {
            return Ok(());
        }
        let to = self.sources.at.join("restored");
        let restored =
            backups.and_then(|of| of.check().and_then(|_| of.restore_to(&to, &RestoreOptions::default())));
        restored.map_err(|error| error.to_string())?;
        compare(&self.sources.files, &to.join("shard-0000"), true)?;
        fs::remove_dir_all(to).map_err(|error| error.to_string())
    }

    /// Returns the folders that get the files.
    fn folders(&self) -> Vec<PathBuf> {
        let of_node = |node: &u32| self.dest.join(format!("root/node-{node}/shard-0000/segments"));
        match self.mover {
            Mover::Pull => vec![self.dest.clone()],
            Mover::Import | Mover::Restore => [2, 3, 1].iter().map(of_node).collect(),
            Mover::FirstCut => vec![of_node(&2), of_node(&3), self.dest.join("engine/db")],
            Mover::Backup | Mover::Refill => vec![self.dest.join("files")],
            Mover::RestoreTo => vec![self.dest.join("shard-0000")],
        }
    }

    fn command(&self, disk: &Disk, args: &[&str]) -> Command {
        let mut command = disk.command();
        command.arg(program()).args(args).current_dir(&self.sources.at);
        command.envs(self.broken.map(|broken| ("RINGWAY_BROKEN", broken)));
        logged(&mut command, &self.log());
        command
    }

    fn log(&self) -> PathBuf {
        self.sources.at.join("log-of-move")
    }
}

impl Processes {
    /// Returns whether the command has told of its success. Panics if a process has failed.
    pub fn is_done(&mut self) -> bool {
        let [up, command] = [&mut self.up, &mut self.command]
            .map(|process| process.as_mut().and_then(|process| process.try_wait().expect("a child")));
        let is_sound = up.is_none() && command.is_none_or(|status| status.success());
        assert!(is_sound, "a command has failed: {}", told(&self.log));
        if self.command.is_some() { command.is_some() } else { is_synced(&self.log) }
    }

    /// Cuts the power of the processes and their disk, which is then mounted again.
    pub fn cut_power(self, disk: &mut Disk, commits_journal: bool) {
        let mut alive = Vec::from_iter(self.command.into_iter().chain(self.up));
        alive.retain_mut(|process| process.try_wait().expect("a child").is_none());
        alive.iter().for_each(|process| disk::freeze(process.id()));
        let nodes = Vec::from_iter(alive.iter().flat_map(|process| disk::children(process.id())));
        nodes.iter().copied().for_each(disk::freeze);
        if commits_journal {
            disk.commit_journal();
        }
        disk.cut_power();
        nodes.iter().for_each(|node| support::binary::send_signal(*node, libc::SIGKILL));
        alive.into_iter().for_each(disk::kill);
        disk.reboot();
    }
}

/// Lets a command append both outputs to a file.
fn logged<'a>(command: &'a mut Command, log: &Path) -> &'a mut Command {
    let open = || File::options().create(true).append(true).open(log).expect("a log");
    command.stdin(Stdio::null()).stdout(open()).stderr(open())
}

fn told(log: &Path) -> String {
    fs::read_to_string(log).unwrap_or_default()
}

fn is_synced(log: &Path) -> bool {
    told(log).contains(SYNCED)
}

/// Checks that every file of a copy has its source's content, and that a complete copy has every file.
fn compare(source: &BTreeMap<String, Vec<u8>>, copy: &Path, is_complete: bool) -> Result<(), String> {
    let mut found = if copy.exists() { files(copy) } else { BTreeMap::new() };
    found.retain(|path, _| !path.starts_with(".ringway-cuts/"));
    if let Some((path, bytes)) = found.iter().find(|(path, bytes)| source.get(*path) != Some(bytes)) {
        return Err(format!("{} has other content, of {} bytes", copy.join(path).display(), bytes.len()));
    }
    if is_complete && found.len() < source.len() {
        return Err(format!("{} has only {} of {} files", copy.display(), found.len(), source.len()));
    }
    Ok(())
}
