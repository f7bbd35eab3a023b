//! `ringway recover`: restores the cluster after a majority of the nodes was lost for good.

use std::io::{self, Write};
use std::path::PathBuf;

use clap::Args;
use ringway::admin::offline::{RecoverRequest, Recovery, recover_secured};
use ringway::internal::buckets::VERSIONS_PREFIX;
use ringway::status::GroupId;
use serde::Serialize;

use crate::cli::process::exit::Failure;
use crate::cli::process::output::{Output, count, list, print, shown};
use crate::daemon;
use crate::daemon::access::credentials;

/// Number of paths printed for a shard. The JSON output has all of them.
const PATHS_SHOWN: usize = 20;

/// `ringway recover`.
#[derive(Args, Debug)]
pub(crate) struct Recover {
    /// Configuration of the node.
    #[arg(long)]
    config: PathBuf,
    /// Copy of another node's data root, with or without its segments. Of each group, the log that reaches furthest
    /// counts, and of each growing file the furthest copy. Can be repeated.
    #[arg(long)]
    root: Vec<PathBuf>,
    /// Let a shard go on, empty or from an outdated log, if no given root has its log as a holder. Otherwise it waits
    /// for `ringway cluster recover`.
    #[arg(long)]
    accept_loss: bool,
    /// Change the root. Without it, the command prints what it would do.
    #[arg(long)]
    yes: bool,
}

#[derive(Serialize)]
struct RecoverySummary {
    generation: u32,
    node: u64,
    done: bool,
    groups: Vec<Group>,
    waiting: Vec<u32>,
    only_here: Vec<OnlyHere>,
    growing: Vec<Growing>,
    answered: Vec<Answered>,
    silent: Vec<u64>,
    access_keys: Vec<String>,
}

#[derive(Serialize)]
struct Group {
    group: u32,
    term: u64,
    index: u64,
    root: String,
    voters: Vec<u64>,
    elsewhere: Vec<Elsewhere>,
    missing: Vec<Missing>,
    /// Old versions of the buckets' keys that the node lacks. They keep no node from being ready.
    missing_versions: Vec<Missing>,
}

#[derive(Serialize)]
struct Missing {
    path: String,
    root: Option<String>,
}

#[derive(Serialize)]
struct Elsewhere {
    node: u64,
    term: u64,
    index: u64,
}

#[derive(Serialize)]
struct OnlyHere {
    shard: u32,
    paths: Option<Vec<String>>,
}

#[derive(Serialize)]
struct Growing {
    shard: u32,
    path: String,
    bytes: Option<u64>,
    root: Option<String>,
    further: Vec<Further>,
}

#[derive(Serialize)]
struct Further {
    node: Option<u64>,
    root: Option<String>,
    bytes: u64,
}

#[derive(Serialize)]
struct Answered {
    node: u64,
    generation: Option<u32>,
}

/// Recovers the cluster on a node. Without confirmation, the command only prints what it would do.
pub(crate) fn run(args: &Recover, output: Output) -> Result<(), Failure> {
    let loaded = daemon::load(&args.config)?;
    let access = credentials::read(&loaded)?.access()?;
    let mut request = RecoverRequest::new(loaded.node);
    request.roots.clone_from(&args.root);
    (request.confirmed, request.accept_loss) = (args.yes, args.accept_loss);
    let report = RecoverySummary::of(recover_secured(request, access)?);
    print(output, &report, |out| write_report(out, &report))
}

impl RecoverySummary {
    fn of(recovery: Recovery) -> Self {
        let Recovery {
            generation,
            node,
            groups,
            waiting,
            only_here,
            growing,
            answered,
            silent,
            access_keys,
            is_done,
            ..
        } = recovery;
        Self {
            generation,
            node: node.0,
            done: is_done,
            groups: groups.into_iter().map(group).collect(),
            waiting: waiting.into_iter().map(|shard| shard.0).collect(),
            only_here: only_here
                .into_iter()
                .map(|(shard, paths)| OnlyHere { shard: shard.0, paths })
                .collect(),
            growing: growing.into_iter().map(growing_file).collect(),
            answered: answered
                .into_iter()
                .map(|(node, generation)| Answered { node: node.0, generation })
                .collect(),
            silent: silent.into_iter().map(|node| node.0).collect(),
            access_keys,
        }
    }
}

fn group(found: ringway::admin::offline::RecoveryGroup) -> Group {
    let elsewhere = found.elsewhere.iter().map(|(node, end)| Elsewhere {
        node: node.0,
        term: end.term.0,
        index: end.index.0,
    });
    let missing = |(path, root): (String, Option<PathBuf>)| Missing {
        path,
        root: root.map(|root| root.display().to_string()),
    };
    let (missing_versions, missing) = found
        .missing
        .into_iter()
        .map(missing)
        .partition(|file: &Missing| file.path.starts_with(VERSIONS_PREFIX));
    Group {
        group: found.group.0,
        term: found.last.term.0,
        index: found.last.index.0,
        root: found.root.display().to_string(),
        voters: found.voters.iter().map(|node| node.0).collect(),
        elsewhere: elsewhere.collect(),
        missing,
        missing_versions,
    }
}

fn growing_file(file: ringway::admin::offline::RecoveryFile) -> Growing {
    let text = |root: Option<PathBuf>| root.map(|root| root.display().to_string());
    let further = file.further.into_iter().map(|copy| Further {
        node: copy.node.map(|node| node.0),
        root: text(copy.root),
        bytes: copy.bytes,
    });
    let shard = file.shard.0;
    let root = text(file.root);
    Growing { shard, path: file.path, bytes: file.bytes, root, further: further.collect() }
}

fn write_missing(out: &mut dyn Write, node: u64, missing: &[Missing]) -> io::Result<()> {
    if missing.is_empty() {
        return Ok(());
    }
    writeln!(out, "  node {node} lacks {} of the shard:", count(missing.len() as u64, "file"))?;
    let (lost, copied): (Vec<_>, Vec<_>) = missing.iter().partition(|file| file.root.is_none());
    for Missing { path, root } in lost.into_iter().chain(copied).take(PATHS_SHOWN) {
        let copy = root.as_ref().map(|root| format!(", of which {root} has a copy")).unwrap_or_default();
        writeln!(out, "    {path:?}{copy}")?;
    }
    if missing.len() > PATHS_SHOWN {
        writeln!(out, "    and {} more; `-o json` lists all", missing.len() - PATHS_SHOWN)?;
    }
    Ok(())
}

fn write_missing_versions(out: &mut dyn Write, node: u64, missing: &[Missing]) -> io::Result<()> {
    if missing.is_empty() {
        return Ok(());
    }
    writeln!(
        out,
        "  node {node} lacks {} of the buckets' keys, of which other given roots have {}; a restore by time lacks \
         them until a node with them joins",
        count(missing.len() as u64, "old version"),
        missing.iter().filter(|file| file.root.is_some()).count()
    )
}

/// Says what brings the missing files back.
fn write_remedies(out: &mut dyn Write, report: &RecoverySummary) -> io::Result<()> {
    let missing = report.groups.iter().flat_map(|found| &found.missing);
    let (lost, copied): (Vec<_>, Vec<_>) = missing.partition(|file| file.root.is_none());
    if !copied.is_empty() {
        writeln!(
            out,
            "Only in other given roots: {}. Start their nodes with their disks afterwards, or copy such files to \
             their paths on this node.",
            count(copied.len() as u64, "file")
        )?;
    }
    if !lost.is_empty() {
        writeln!(
            out,
            "In no given root: {}. Such files are lost, unless another node joins with its disk, or `ringway backup \
             restore` brings them afterwards. The node is not ready until they are back, or `ringway delete` has \
             given them up.",
            count(lost.len() as u64, "file")
        )?;
    }
    Ok(())
}

fn write_growing(out: &mut dyn Write, report: &RecoverySummary) -> io::Result<()> {
    for Growing { shard, path, bytes, root, further } in &report.growing {
        write!(out, "shard {shard}: growing file {path:?}: ")?;
        match (bytes, root) {
            (Some(bytes), Some(root)) => writeln!(out, "{} from {root}", count(*bytes, "byte"))?,
            (Some(bytes), None) if report.groups.is_empty() => {
                writeln!(out, "the cluster has taken {} over", count(*bytes, "byte"))?;
            }
            (Some(_), None) => writeln!(out, "no given root has its bytes, so it will be empty")?,
            (None, _) if report.groups.is_empty() => writeln!(out, "the cluster may lack it")?,
            (None, _) => writeln!(out, "it is not taken over")?,
        }
        for Further { node, root, bytes } in further {
            let holder = node.map_or_else(|| root.clone().unwrap_or_default(), |node| format!("node {node}"));
            writeln!(out, "  the copy of {holder} has {}, of which some are lost", count(*bytes, "byte"))?;
        }
    }
    Ok(())
}

fn write_report(out: &mut dyn Write, report: &RecoverySummary) -> io::Result<()> {
    if report.groups.is_empty() {
        return write_joined(out, report);
    }
    for found in &report.groups {
        let name = GroupId(found.group).folder();
        if found.index == 0 {
            writeln!(out, "{name}: no given root has its log, so it goes on empty")?;
            continue;
        }
        let voters = list(&found.voters);
        let root = &found.root;
        writeln!(
            out,
            "{name}: last entry {} of term {}, in {root}; its voters were {voters}",
            found.index, found.term
        )?;
        for other in &found.elsewhere {
            writeln!(out, "  node {} has entry {} of term {}", other.node, other.index, other.term)?;
        }
        write_missing(out, report.node, &found.missing)?;
        write_missing_versions(out, report.node, &found.missing_versions)?;
    }
    write_remedies(out, report)?;
    for shard in &report.waiting {
        writeln!(
            out,
            "shard {shard}: no given root has its log as a holder. Its holders keep theirs; once the cluster runs, \
             `ringway cluster recover --shard {shard}` continues it from one of them, or empty"
        )?;
    }
    writeln!(out, "Whatever other nodes committed after these entries is lost.")?;
    write_growing(out, report)?;
    if !report.growing.is_empty() {
        writeln!(out, "Whatever else was appended on other nodes is lost too.")?;
    }
    if !report.access_keys.is_empty() {
        writeln!(
            out,
            "These access keys stay valid: {}. If one was removed after that entry, run `ringway key remove` again.",
            shown(&report.access_keys.join(", "))
        )?;
    }
    if !report.silent.is_empty() {
        writeln!(
            out,
            "No answer from: {}. They must not run on without this node: they could still take writes.",
            list(&report.silent)
        )?;
    }
    match report.done {
        true => writeln!(
            out,
            "Done: the cluster goes on from node {} as generation {}. Start this node, then the others; they join with \
             their segments.",
            report.node, report.generation
        ),
        false => writeln!(out, "Nothing was changed. With --yes the cluster goes on from this node alone."),
    }
}

fn write_joined(out: &mut dyn Write, report: &RecoverySummary) -> io::Result<()> {
    writeln!(out, "The cluster was recovered on node {} without this node.", report.node)?;
    for one in &report.only_here {
        let Some(paths) = &one.paths else {
            writeln!(
                out,
                "shard {}: only this node has some changes; its log no longer says which",
                one.shard
            )?;
            continue;
        };
        writeln!(out, "shard {}: only this node has {}:", one.shard, count(paths.len() as u64, "change"))?;
        paths.iter().take(PATHS_SHOWN).try_for_each(|path| writeln!(out, "  {path}"))?;
        if paths.len() > PATHS_SHOWN {
            writeln!(out, "  and {} more", paths.len() - PATHS_SHOWN)?;
        }
    }
    write_growing(out, report)?;
    if !report.growing.is_empty() {
        writeln!(out, "When this node joins, these growing files are in its .ringway/quarantine.")?;
    }
    match report.done {
        true => {
            writeln!(out, "Done: start this node, and it joins the cluster. Its files stay where they are.")
        }
        false => writeln!(
            out,
            "Nothing was changed. With --yes this node joins the cluster, which does not learn of these changes."
        ),
    }
}
