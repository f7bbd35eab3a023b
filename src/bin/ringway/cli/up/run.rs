//! Steps of `ringway up`: locks the root, starts the nodes, copies and registers the files, waits until all nodes have
//! them, and stops the nodes.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use ringway::admin::access::{TokenRight, limited_token};
use ringway::admin::directory::Skipped;
use serde::Serialize;

use super::args::{Up, Verbosity};
use super::children::{Children, Ended};
use super::copy::{Pending, Placed, place};
use super::import::{self, Item};
use super::live::{Live, first_cut};
use super::plan::Plan;
use super::prepare::prepare;
use super::register::register;
use super::root::Root;
use super::watch::{View, Watch};
use crate::cli::access::secret::read_token;
use crate::cli::process::exit::{Exit, Failure};
use crate::cli::process::output::{Output, bytes, count, make_private, print, shell_word};
use crate::cli::process::progress_bar::bar;
use crate::cli::process::stop::stop_signal;

/// Interval between two checks of the nodes.
const LOOK_INTERVAL: Duration = Duration::from_millis(50);
/// Number of files that a fast node lands in that interval.
const FILES_OF_A_LOOK: u64 = 1000;
/// Time for the nodes to recover, elect leaders and found the cluster.
const FOUND_TIME: Duration = Duration::from_secs(90);

#[derive(Serialize)]
struct ClusterSummary {
    root: String,
    nodes: usize,
    shards: u32,
    segments: u64,
    bytes: u64,
    bytes_fetched: u64,
    synced: bool,
    skipped: usize,
    seconds: f64,
    admin: Vec<String>,
}

/// Runs the cluster.
pub(crate) fn run(args: &Up, output: Output, verbosity: Verbosity) -> Result<(), Failure> {
    let started = Instant::now();
    let stop = stop_signal()?;
    if let Some(dir) = &args.import {
        import::check(dir, &args.root)?;
    }
    let live = Live::of(args)?;
    let root = Root::take(&args.root)?;
    let plan = prepare(args, live.as_ref(), &root.path, &stop)?;
    let token = read_token(&plan.secret_file)?;
    let watch = Watch::new(&plan, &token);
    let pending = Pending::load(&plan)?;
    let (items, skipped) = items(args, &plan, &pending)?;
    let mut up = RunningCluster {
        plan: &plan,
        children: Children::start(&plan, verbosity, &stop)?,
        stop: &stop,
        args,
    };
    let (view, ended) = match up.sync(&watch, &items, pending, verbosity) {
        Ok(view) => (Some(view), Ok(())),
        Err(failure) if failure.exit == Exit::Interrupted => (None, Err(failure)),
        Err(failure) => return up.children.stop(&plan).and(Err(failure)),
    };
    // The report is printed when all nodes are synced. After Ctrl-C, it shows the state reached so far.
    let synced = view.is_some();
    let view = view.unwrap_or_else(|| watch.look());
    let (segments, size) = view.manifest();
    let report = ClusterSummary {
        root: plan.root.display().to_string(),
        nodes: plan.nodes.len(),
        shards: plan.shards,
        segments,
        bytes: size,
        bytes_fetched: view.bytes_fetched(),
        synced,
        skipped: skipped.len(),
        seconds: started.elapsed().as_secs_f64(),
        admin: plan.nodes.iter().map(|local| local.admin.to_string()).collect(),
    };
    let ended = ended.and(tell(&report, &plan, &token, output, args.exit_when_synced));
    if ended.is_ok() && !args.exit_when_synced {
        up.stay();
    }
    up.children.stop(&plan).and(ended).and_then(|()| import::check_whole(&skipped))
}

fn tell(
    report: &ClusterSummary,
    plan: &Plan,
    token: &str,
    output: Output,
    ends: bool,
) -> Result<(), Failure> {
    let variables = super::s3::variables(plan)?;
    if output == Output::Text && !ends {
        make_private()?;
    }
    print(output, report, |out| {
        let ClusterSummary { bytes_fetched, skipped, seconds, .. } = report;
        let nodes = count(report.nodes as u64, "node");
        let shards = count(report.shards, "shard");
        let segments = count(report.segments, "segment");
        let (state, on) = if report.synced { ("synced", "on") } else { ("not synced", "for") };
        writeln!(
            out,
            "{state}: {nodes}, {shards}, {segments}, {} {on} each node; {} fetched, {skipped} skipped, \
             in {seconds:.3} s",
            bytes(report.bytes),
            bytes(*bytes_fetched)
        )?;
        for local in plan.nodes.iter().skip(1).filter(|_| plan.is_live) {
            writeln!(out, "replica of node {}: {}", local.node, local.segments(0).display())?;
        }
        if ends {
            return Ok(());
        }
        for local in &plan.nodes {
            let config = shell_word(&local.config);
            writeln!(out, "node {}: {}, or ringway status --config {config}", local.node, local.admin)?;
        }
        let reader = limited_token(token, TokenRight::Read, None);
        writeln!(out, "status page: http://{}/#token={reader}", plan.nodes[0].admin)?;
        writeln!(out, "{variables}the nodes run until Ctrl-C")
    })
}

/// Returns the files for node 1, and the entries in the imported directory that are left out.
fn items(args: &Up, plan: &Plan, pending: &Pending) -> Result<(Vec<Item>, Vec<Skipped>), Failure> {
    if let Some(dir) = &args.import {
        return import::directory(dir, &plan.root, plan.shards);
    }
    let sample = import::sample(plan.shards);
    // An interrupted start may have copied a part of the sample.
    let is_begun = || sample.iter().any(|item| pending.all.contains(&Placed::of(item)));
    let items = if (plan.is_new && !plan.is_live && !args.s3) || is_begun() { sample } else { Vec::new() };
    Ok((items, Vec::new()))
}

struct RunningCluster<'a> {
    plan: &'a Plan,
    children: Children,
    stop: &'a AtomicBool,
    args: &'a Up,
}

impl RunningCluster<'_> {
    /// Imports the files and waits until every node has them.
    fn sync(
        &mut self,
        watch: &Watch,
        items: &[Item],
        mut pending: Pending,
        verbosity: Verbosity,
    ) -> Result<View, Failure> {
        let bar = bar(verbosity.quiet);
        // The nodes recover and elect leaders while the files are copied.
        place(self.plan, items, &mut pending, &bar, self.stop)?;
        bar.set_message("founding");
        let until = Instant::now() + FOUND_TIME;
        self.wait(watch, |view| match view.is_founded() {
            false if Instant::now() >= until => {
                Err(Failure::new(Exit::Unreachable, "the nodes have found no leader"))
            }
            is_founded => Ok(is_founded),
        })?;
        bar.set_message("registering");
        register(self.plan, items, &pending.all, self.stop)?;
        pending.clear(self.plan)?;
        bar.set_message("replicating");
        let cut = if self.plan.is_live { self.first_cut(watch)? } else { None };
        let whole = self.plan.nodes.len() as u64 - 1;
        let view = self.wait(watch, |view| {
            bar.set_length(view.manifest().1 * whole);
            bar.set_position(view.bytes_fetched());
            // A running engine may always be ahead of the replicas.
            Ok(cut.is_some() || view.is_synced())
        })?;
        bar.finish_and_clear();
        Ok(view)
    }

    /// Waits until every node has landed a cut of the watched directory. Returns `None` if that is empty.
    fn first_cut(&mut self, watch: &Watch) -> Result<Option<u64>, Failure> {
        let cut = first_cut(self.plan)?;
        self.until(|| cut.is_finished())?;
        let cut = cut.join().expect("it does not panic");
        self.until(|| cut.is_none_or(|cut| watch.has_landed(cut)))?;
        Ok(cut)
    }

    /// Waits without asking every node for its status, which takes their processors from the work.
    fn until(&mut self, is_done: impl Fn() -> bool) -> Result<(), Failure> {
        while !is_done() {
            self.check()?;
            thread::sleep(LOOK_INTERVAL);
        }
        Ok(())
    }

    fn wait(
        &mut self,
        watch: &Watch,
        mut done: impl FnMut(&View) -> Result<bool, Failure>,
    ) -> Result<View, Failure> {
        loop {
            self.check()?;
            let view = watch.look();
            if done(&view)? {
                return Ok(view);
            }
            // Each look takes the nodes' processors from their work.
            thread::sleep(LOOK_INTERVAL * (view.missing() / FILES_OF_A_LOOK).clamp(1, 10) as u32);
        }
    }

    /// Fails if the command was interrupted or a node has ended. A node that was killed by a signal is an exception:
    /// the cluster runs on without it, unless the command ends when all nodes are synced.
    fn check(&mut self) -> Result<(), Failure> {
        if self.stop.load(Ordering::Relaxed) {
            return Err(Failure::new(Exit::Interrupted, "interrupted before every node had everything"));
        }
        for ended in self.children.ended() {
            if self.args.exit_when_synced || ended.status.code().is_some() {
                return Err(ended.failure());
            }
            self.tell_stopped(&ended);
        }
        Ok(())
    }

    /// Prints how to start a node again. The cluster runs on without it.
    fn tell_stopped(&self, ended: &Ended) {
        let local = &self.plan.nodes[usize::try_from(ended.node - 1).expect("a few nodes")];
        let why = ended.failure().message;
        let config = shell_word(&local.config);
        tracing::warn!("{why}; start it again with `ringway node --config {config}`");
    }

    /// Waits until Ctrl-C.
    fn stay(&mut self) {
        while !self.stop.load(Ordering::Relaxed) {
            self.children.ended().iter().for_each(|ended| self.tell_stopped(ended));
            thread::sleep(LOOK_INTERVAL);
        }
    }
}
