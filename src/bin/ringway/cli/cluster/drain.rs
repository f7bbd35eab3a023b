//! `ringway drain`: answers whether a node may be stopped, and prepares it. Other nodes get its leases and the groups
//! that it leads, each of its files has a good copy elsewhere, and each of its groups keeps a majority.

use std::thread;
use std::time::{Duration, Instant};

use clap::Args;
use ringway::status::{ClusterReport, CopyReport};
use serde::Serialize;

use super::obstacles::{lost_majorities, moving_clients, remaining_work};
use super::removal::write_losses;
use crate::cli::client::args::{LIMIT_MIN, WriteArgs};
use crate::cli::client::endpoint::{Endpoint, write_client};
use crate::cli::process::exit::{Exit, Failure};
use crate::cli::process::output::{Output, count, print};
use crate::cli::process::{limit, log};
use crate::daemon::overview::Overview;
use crate::daemon::units::{DAY, Unit};
use crate::daemon::{CopiesBody, DutyBody, StatusReport, TransferBody, routes};
use crate::s3::figures::UploadStatus;

/// Time for a change of the plan to be committed.
const COMMIT_MILLIS: u64 = 10_000;
/// Interval between two looks at the node.
const LOOK: Duration = Duration::from_millis(200);
/// Time after which the command says what it waits for.
const PATIENCE: Duration = Duration::from_secs(2);
/// Time for an answer about the copies. The holders look at every file.
const COPIES_ANSWER_TIME: Duration = Duration::from_secs(900);

/// `ringway drain`.
#[derive(Args, Debug)]
pub(crate) struct Drain {
    #[command(flatten)]
    node: WriteArgs,
    /// Let the node take new work again, and cancel its removal.
    #[arg(long)]
    undo: bool,
    /// Do not wait for majorities, or for files that too few other nodes have, and list them.
    #[arg(long)]
    accept_loss: bool,
    /// Time limit of the whole command, such as 60 or 10m. The default does not limit the wait for copies of files.
    #[arg(long, value_name = "SECONDS", default_value = "30")]
    #[arg(value_parser = Unit::Seconds.time_flag(LIMIT_MIN..=DAY))]
    within: Duration,
}

#[derive(Serialize, Default)]
struct Drained {
    node: u64,
    drained: bool,
    /// Groups that other nodes lead now.
    transferred: usize,
    copies: Vec<CopyReport>,
    /// Losses of majorities and of closed files that `--accept-loss` has accepted.
    accepted: Vec<String>,
    /// Resting uploads of S3 that a node of 0.1.19 keeps alone. A stop ends them.
    uploads: Vec<UploadStatus>,
}

struct Draining<'a> {
    args: &'a Drain,
    endpoint: Endpoint,
    began: Instant,
    /// End of the wait for everything but the copies.
    until: Instant,
    /// Last line on standard error.
    said: String,
    /// Last reason for a wait.
    reason: Option<String>,
    done: Drained,
}

pub(crate) fn run(args: &Drain, output: Output) -> Result<(), Failure> {
    let began = Instant::now();
    let endpoint = write_client(&args.node)?;
    let done = Drained { node: endpoint.status()?.node, ..Drained::default() };
    let mut draining = Draining {
        args,
        endpoint,
        began,
        until: began + args.within,
        said: String::new(),
        reason: None,
        done,
    };
    let ended = if args.undo { draining.plan(false) } else { draining.drain() };
    ended.map_err(|failure| match &draining.reason {
        Some(why) if failure.exit == Exit::Unreachable && limit::is_over() => draining.refusal(why),
        _ => failure,
    })?;
    let done @ Drained { node, .. } = &draining.done;
    print(output, done, |out| {
        if args.undo {
            return writeln!(out, "node {node} takes new work again");
        }
        let groups = count(done.transferred as u64, "Raft group");
        writeln!(
            out,
            "node {node} leads nothing ({groups} handed over) and can be stopped; afterwards, run this with --undo"
        )?;
        done.uploads.iter().try_for_each(|upload| writeln!(out, "a stop ends {upload}"))?;
        done.accepted.iter().try_for_each(|loss| writeln!(out, "accepted: {loss}"))?;
        done.copies.iter().try_for_each(|report| write_losses(out, report))
    })
}

impl Draining<'_> {
    fn drain(&mut self) -> Result<(), Failure> {
        // An engine is not moved for a stop that cannot follow.
        loop {
            let (status, cluster) = self.look()?;
            self.done.drained = is_drained(&cluster);
            let Some(why) = self.unaccepted(lost_majorities(&status.status, &cluster)) else { break };
            self.wait(&why, true)?;
        }
        // A registration may need the node's lease.
        self.register_closed_files()?;
        self.warn_of_engines()?;
        self.plan(true)?;
        self.hand_over()?;
        self.register_closed_files()?;
        self.wait_for_copies()?;
        if limit::end().is_none() {
            self.until = Instant::now() + self.args.within;
        }
        // Other nodes may have failed meanwhile, or have been drained.
        self.hand_over()
    }

    /// Names the engines of this node that no standby can take over.
    fn warn_of_engines(&self) -> Result<(), Failure> {
        let report = self.endpoint.get::<routes::Status>()?;
        let runs = |shard| report.cuts.iter().any(|cuts| cuts.shard == shard && cuts.engine_runs);
        if report.cuts.iter().any(|cuts| cuts.engine_runs) {
            let Overview { engines, .. } = self.endpoint.get::<routes::Overview>()?;
            for engine in engines.iter().filter(|one| runs(one.shard) && one.standbys.is_empty()) {
                log::say(&format!(
                    "warning: no standby waits for the engine of shard {}, so it stops until `ringway drain --undo`",
                    engine.shard
                ));
            }
        }
        Ok(())
    }

    /// Notes in the cluster whether the node is drained.
    fn plan(&mut self, is_drained: bool) -> Result<(), Failure> {
        let node = self.done.node;
        self.done.drained = is_drained;
        let drained = Some(is_drained);
        let timeout_millis = COMMIT_MILLIS;
        let body = DutyBody::Plan { node, duty: None, priority: None, drained, zone: None, timeout_millis };
        match self.endpoint.patient().call::<routes::ChangeDuties>(&body) {
            Err(error) if error.is_conflict() => return Ok(()),
            done => done?,
        };
        // Of two nodes that are drained at once, the later one then sees the other.
        while is_drained && !has_applied_plan(&self.endpoint.get::<routes::Cluster>()?) {
            self.wait("the node has not applied its plan", true)?;
        }
        Ok(())
    }

    /// Transfers every group that the node leads, and waits until nothing needs the node.
    fn hand_over(&mut self) -> Result<(), Failure> {
        loop {
            let waited = self.began.elapsed();
            let (report, cluster) = self.look()?;
            let status = &report.status;
            let mut waits = remaining_work(&report, &cluster);
            waits.extend(self.unaccepted(lost_majorities(status, &cluster)));
            waits.extend(moving_clients(&report, waited));
            if waits.is_empty() {
                self.done.uploads = report.s3_work.uploads;
                return Ok(());
            }
            let mut refusal = None;
            for group in status.groups.iter().filter(|group| group.leader == Some(status.node)) {
                let state = |node: u64| cluster.members.iter().find(|member| member.node == node);
                let mut voters =
                    Vec::from_iter(group.voters.iter().copied().filter(|node| *node != status.node));
                voters.sort_by_key(|node| state(*node).map(|one| (one.version.is_none(), one.is_drained)));
                for to in voters {
                    let body = TransferBody { group: group.group, to };
                    refusal = self.endpoint.call::<routes::TransferLeader>(&body).err();
                    if refusal.is_none() {
                        self.done.transferred += 1;
                        break;
                    }
                }
            }
            waits.extend(refusal.map(|error| Failure::from(error).message));
            self.wait(&waits.join("; "), true)?;
        }
    }

    /// Waits until the watchers have registered every closed file.
    fn register_closed_files(&mut self) -> Result<(), Failure> {
        let endpoint = self.endpoint.within(COPIES_ANSWER_TIME);
        let body = CopiesBody { timeout_millis: 0, closed_files: true };
        loop {
            let hindrance = match endpoint.call::<routes::Copies>(&body) {
                Ok(_) => None,
                Err(error) if error.is_hindered() => Some(Failure::from(error).message),
                Err(error) => return Err(error.into()),
            };
            let Some(why) = self.unaccepted(hindrance) else { return Ok(()) };
            self.wait(&why, true)?;
        }
    }

    /// Waits until every file of the node has a good copy elsewhere.
    fn wait_for_copies(&mut self) -> Result<(), Failure> {
        let endpoint = self.endpoint.within(COPIES_ANSWER_TIME);
        let accepts = self.args.accept_loss;
        let body = CopiesBody { timeout_millis: if accepts { 0 } else { 1000 }, closed_files: false };
        loop {
            let why = match endpoint.call::<routes::Copies>(&body)?.copies {
                Some(report) if !report.is_safe() && !accepts => report.to_string(),
                report => {
                    self.done.copies.extend(report);
                    return Ok(());
                }
            };
            self.wait(&why, limit::end().is_some())?;
        }
    }

    fn look(&self) -> Result<(StatusReport, ClusterReport), Failure> {
        Ok((self.endpoint.get::<routes::Status>()?, self.endpoint.get::<routes::Cluster>()?))
    }

    /// Returns a loss that the operator does not accept.
    fn unaccepted(&mut self, loss: Option<String>) -> Option<String> {
        if !self.args.accept_loss {
            return loss;
        }
        self.done.accepted.extend(loss.filter(|loss| !self.done.accepted.contains(loss)));
        None
    }

    /// Pauses, and says why. Fails if the wait has a limit, and that is reached.
    fn wait(&mut self, why: &str, has_limit: bool) -> Result<(), Failure> {
        if has_limit && Instant::now() + LOOK >= self.until {
            return Err(self.refusal(why));
        }
        self.reason = Some(why.to_owned());
        if self.began.elapsed() >= PATIENCE && why != self.said {
            log::say(&format!("waiting: {why}"));
            if std::mem::replace(&mut self.said, why.to_owned()).is_empty() {
                log::say(&format!("`--accept-loss` waits for no majority and no copy. {}.", self.state()));
            }
        }
        thread::sleep(LOOK);
        Ok(())
    }

    fn refusal(&self, why: &str) -> Failure {
        let node = self.done.node;
        let state = self.state();
        Failure::new(Exit::NotReady, format!("node {node} cannot be stopped yet: {why}. {state}"))
    }

    fn state(&self) -> &'static str {
        match self.done.drained {
            true => "The node stays drained until `ringway drain --undo`",
            false => "The node is not drained",
        }
    }
}

fn is_drained(cluster: &ClusterReport) -> bool {
    cluster.members.iter().any(|member| member.node == cluster.node && member.is_drained)
}

/// Returns whether the node knows that it is drained. One that is being removed has only the state.
fn has_applied_plan(cluster: &ClusterReport) -> bool {
    let own = cluster.members.iter().find(|member| member.node == cluster.node);
    own.is_none_or(|member| member.is_drained || member.state == "leaving")
}
