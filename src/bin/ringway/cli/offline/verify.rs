//! `ringway verify`: reads every landed segment again and checks its digest.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Instant;

use clap::Args;
use ringway::ShardId;
use ringway::admin::config::NodeConfig;
use ringway::admin::offline::{is_root, segment_bytes, shards_of, verify_segments};
use ringway::internal::ELSEWHERE;
use serde::Serialize;

use crate::cli::process::exit::{Exit, Failure, at};
use crate::cli::process::output::{Output, bytes, count, print};
use crate::cli::process::progress_bar::bar;
use crate::cli::up::CONFIG;
use crate::daemon;

/// `ringway verify`.
#[derive(Args, Debug)]
#[group(required = true, multiple = false)]
pub(crate) struct Verify {
    /// Root of a node, or a directory of roots such as `ringway up` makes.
    #[arg(long)]
    root: Option<PathBuf>,
    /// Configuration of a node, instead of its root. Directories of `[segments]` need it, unless it is `node.toml` in
    /// the root or in /etc/ringway.
    #[arg(long)]
    config: Option<PathBuf>,
}

/// Root of a node, and the shards that it holds.
struct NodeRoot {
    root: PathBuf,
    /// Name of each shard, and its directory of segments.
    shards: Vec<(String, PathBuf)>,
    /// Whether a configuration names these directories. Otherwise they are assumed to be in the root.
    is_configured: bool,
}

#[derive(Serialize)]
struct VerifiedRoots {
    nodes: usize,
    segments: u64,
    bytes: u64,
    damaged: Vec<DamagedFile>,
    seconds: f64,
}

#[derive(Serialize)]
struct DamagedFile {
    root: String,
    shard: String,
    path: String,
    /// Path of the file on this host.
    file: String,
    why: String,
}

/// Verifies all segments of one node's root, or of all roots in a directory.
pub(crate) fn run(args: &Verify, output: Output, quiet: bool) -> Result<(), Failure> {
    let started = Instant::now();
    let roots = match (&args.config, &args.root) {
        (Some(config), _) => {
            let node = daemon::load(config)?.node;
            if !is_root(&node.root) {
                return Err(Failure::new(Exit::Config, "it is no node's root").at(node.root.display()));
            }
            vec![NodeRoot::configured(&node.root, &node)]
        }
        (None, Some(root)) => {
            node_roots(root)?.iter().map(|root| NodeRoot::at(root)).collect::<Result<_, _>>()?
        }
        (None, None) => unreachable!("clap requires one of the two"),
    };
    let mut report =
        VerifiedRoots { nodes: roots.len(), segments: 0, bytes: 0, damaged: Vec::new(), seconds: 0.0 };
    let bar = bar(quiet);
    bar.set_message("reading");
    for (_, segments) in roots.iter().flat_map(|node| &node.shards) {
        bar.inc_length(segment_bytes(segments)?);
    }
    for NodeRoot { root, shards, .. } in &roots {
        for (shard, segments) in shards {
            let verified = verify_segments(segments, |bytes| bar.inc(bytes))?;
            report.segments += verified.segments;
            report.bytes += verified.bytes;
            if let Some(damage) = verified.inventory_cut {
                tracing::warn!(root = %root.display(), shard, "{damage}");
            }
            report.damaged.extend(verified.damaged.into_iter().map(|damaged| DamagedFile {
                root: root.display().to_string(),
                shard: shard.clone(),
                file: file_of(segments, &damaged.path).display().to_string(),
                path: damaged.path,
                why: damaged.why.to_string(),
            }));
        }
    }
    bar.finish_and_clear();
    report.seconds = started.elapsed().as_secs_f64();
    let told = print(output, &report, |out| {
        for DamagedFile { file, why, .. } in &report.damaged {
            writeln!(out, "{file}: {why}")?;
        }
        let nodes = count(report.nodes as u64, "node");
        let segments = count(report.segments, "segment");
        let damaged = report.damaged.len();
        let seconds = report.seconds;
        writeln!(out, "{nodes}, {segments}, {}: {damaged} damaged, in {seconds:.3} s", bytes(report.bytes))
    });
    match report.damaged.len() {
        0 => told,
        damaged => {
            let read = count(report.segments, "segment");
            let advice = match roots.iter().any(NodeRoot::may_have_more_disks) {
                true => "the root lacks a shard's files; if `[segments]` moves them, pass --config",
                false => "`ringway verify --help` says what to do",
            };
            Err(Failure::failed(format!("{damaged} damaged, {read} read; {advice}")))
        }
    }
}

impl NodeRoot {
    fn configured(root: &Path, config: &NodeConfig) -> Self {
        let all = (0..config.shards).map(ShardId);
        let shards = all.map(|shard| (shard.group().folder(), config.segments_dir(shard)));
        Self::holding(root, shards.collect(), true)
    }

    /// Looks for the configuration of a root: in the root itself, and where the package has it.
    fn at(root: &Path) -> Result<Self, Failure> {
        let own = root.join(CONFIG);
        let loaded = match own.is_file() {
            true => Some(daemon::load(&own)?),
            false => daemon::load_installed().filter(|installed| is_same_folder(&installed.node.root, root)),
        };
        if let Some(loaded) = loaded {
            return Ok(Self::configured(root, &loaded.node));
        }
        let count = shards_of(root).map_err(|error| Failure::new(Exit::Config, error))?;
        let names = (0..count).map(|shard| ShardId(shard).group().folder());
        let shards = names.map(|name| (name.clone(), root.join(name).join("segments")));
        Ok(Self::holding(root, shards.collect(), false))
    }

    /// Leaves out the shards that only other nodes hold.
    fn holding(root: &Path, mut shards: Vec<(String, PathBuf)>, is_configured: bool) -> Self {
        shards.retain(|(name, _)| !root.join(name).join(ELSEWHERE).exists());
        Self { root: root.to_owned(), shards, is_configured }
    }

    /// Returns whether a directory of segments is missing that an unknown configuration may have moved.
    fn may_have_more_disks(&self) -> bool {
        !self.is_configured && self.shards.iter().any(|(_, segments)| !segments.exists())
    }
}

fn is_same_folder(one: &Path, other: &Path) -> bool {
    matches!((fs::canonicalize(one), fs::canonicalize(other)), (Ok(one), Ok(other)) if one == other)
}

/// Returns the path of a damaged file. The inventory is stored beside the folder of the segments.
fn file_of(segments: &Path, path: &str) -> PathBuf {
    match segments.parent().filter(|_| path.starts_with(".ringway/")) {
        Some(above) => above.join(path),
        None => segments.join(path),
    }
}

/// Returns the root itself if it is a node's, or else the roots that it contains.
fn node_roots(root: &Path) -> Result<Vec<PathBuf>, Failure> {
    if is_root(root) {
        return Ok(vec![root.to_owned()]);
    }
    let listed = folders(root).map_err(|failure| Failure { exit: Exit::Config, ..failure })?;
    let roots = listed.into_iter().filter(|folder| is_root(folder));
    let roots: Vec<_> = roots.collect();
    if roots.is_empty() {
        let hint = if root.join(".ringway").is_dir() {
            "; what a pull brought is compared by `ringway digest` at both ends"
        } else {
            ""
        };
        let why = format!("{}: neither a node's root nor a directory of such roots{hint}", root.display());
        return Err(Failure::new(Exit::Config, why));
    }
    Ok(roots)
}

/// Returns the directories in a directory, in the order of their names.
fn folders(root: &Path) -> Result<Vec<PathBuf>, Failure> {
    let entries = fs::read_dir(root).and_then(Iterator::collect::<Result<Vec<_>, _>>).map_err(at(root))?;
    let mut found: Vec<_> =
        entries.into_iter().map(|entry| entry.path()).filter(|path| path.is_dir()).collect();
    found.sort();
    Ok(found)
}
