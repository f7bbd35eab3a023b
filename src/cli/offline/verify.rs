//! `ringway verify`: reads every landed segment again and checks its digest.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Instant;

use ringway::engine::{is_root, segment_bytes, shards_of, verify_segments};
use ringway::ids::ShardId;
use ringway::internal::ELSEWHERE;
use serde::Serialize;

use crate::cli::process::exit::{Exit, Failure, at};
use crate::cli::process::output::{Output, bytes, count, print};
use crate::cli::process::progress_bar::bar;
use crate::cli::up::CONFIG;
use crate::daemon;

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
pub(crate) fn run(root: &Path, output: Output, quiet: bool) -> Result<(), Failure> {
    let started = Instant::now();
    let roots = node_roots(root)?;
    let mut report =
        VerifiedRoots { nodes: roots.len(), segments: 0, bytes: 0, damaged: Vec::new(), seconds: 0.0 };
    let bar = bar(quiet);
    bar.set_message("reading");
    for root in &roots {
        for (_, segments) in shards(root)? {
            bar.inc_length(segment_bytes(&segments)?);
        }
    }
    for root in &roots {
        for (shard, segments) in shards(root)? {
            let verified = verify_segments(&segments, |bytes| bar.inc(bytes))?;
            report.segments += verified.segments;
            report.bytes += verified.bytes;
            if let Some(damage) = verified.inventory_cut {
                tracing::warn!(root = %root.display(), shard, "{damage}");
            }
            report.damaged.extend(verified.damaged.into_iter().map(|damaged| DamagedFile {
                root: root.display().to_string(),
                shard: shard.clone(),
                file: file_of(&segments, &damaged.path).display().to_string(),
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
        let (nodes, segments) = (count(report.nodes as u64, "node"), count(report.segments, "segment"));
        let (damaged, seconds) = (report.damaged.len(), report.seconds);
        writeln!(out, "{nodes}, {segments}, {}: {damaged} damaged, in {seconds:.3} s", bytes(report.bytes))
    });
    match report.damaged.len() {
        0 => told,
        damaged => {
            let read = count(report.segments, "segment");
            let why = format!("{damaged} damaged, {read} read; `ringway verify --help` says what to do");
            Err(Failure::failed(why))
        }
    }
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

/// Returns the shards that a node holds.
fn shards(root: &Path) -> Result<Vec<(String, PathBuf)>, Failure> {
    let mut shards = all_shards(root)?;
    shards.retain(|(name, _)| !root.join(name).join(ELSEWHERE).exists());
    Ok(shards)
}

/// Returns the shards of a node's root by name, with their segment directories. These are in the root, unless a
/// configuration file there names others.
fn all_shards(root: &Path) -> Result<Vec<(String, PathBuf)>, Failure> {
    let config = root.join(CONFIG);
    if config.is_file() {
        let loaded = daemon::load(&config)?;
        let all = (0..loaded.node.shards).map(ShardId);
        return Ok(all.map(|shard| (shard.group().folder(), loaded.node.segments_dir(shard))).collect());
    }
    let shards = shards_of(root).map_err(|error| Failure::new(Exit::Config, error))?;
    let folders = (0..shards).map(|shard| ShardId(shard).group().folder());
    Ok(folders.map(|name| (name.clone(), root.join(name).join("segments"))).collect())
}

/// Returns the directories in a directory, in the order of their names.
fn folders(root: &Path) -> Result<Vec<PathBuf>, Failure> {
    let entries = fs::read_dir(root).and_then(Iterator::collect::<Result<Vec<_>, _>>).map_err(at(root))?;
    let mut found: Vec<_> =
        entries.into_iter().map(|entry| entry.path()).filter(|path| path.is_dir()).collect();
    found.sort();
    Ok(found)
}
