//! Processes of the nodes. Each node watches its standard input, which is a pipe from this process. The nodes therefore
//! end with this process, even if it is killed.

use std::os::unix::process::CommandExt;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::atomic::AtomicBool;
use std::thread;
use std::time::{Duration, Instant};

use super::args::Verbosity;
use super::plan::{LocalNode, Plan};
use super::ports::wait_for_ports;
use crate::cli::process::exit::{Exit, Failure};

/// Time for a node to stop before it is killed.
const STOP_TIME: Duration = Duration::from_secs(20);
const PAUSE: Duration = Duration::from_millis(20);

/// Processes of the nodes.
pub(super) struct Children(Vec<Running>);

struct Running {
    node: u64,
    child: Child,
    ended: Option<ExitStatus>,
}

/// Node whose process has ended.
pub(super) struct Ended {
    pub(super) node: u64,
    pub(super) status: ExitStatus,
}

impl Children {
    /// Starts a process for every node. Node 1 founds the cluster if it does not exist yet.
    pub(super) fn start(plan: &Plan, verbosity: Verbosity, stop: &AtomicBool) -> Result<Self, Failure> {
        let addresses = plan.nodes.iter().flat_map(|local| [local.listen, local.admin]);
        wait_for_ports(addresses, stop).map_err(|why| {
            let remedy = "stop the node of this cluster that still runs there, or the other program";
            Failure::failed(format!("{why}; {remedy}"))
        })?;
        let mut children = Self(Vec::new());
        for local in &plan.nodes {
            // If a process cannot be started, dropping `children` ends the others.
            children.0.push(Running { node: local.node, child: spawn(local, verbosity)?, ended: None });
        }
        Ok(children)
    }

    /// Returns the processes that have ended since the last call.
    pub(super) fn ended(&mut self) -> Vec<Ended> {
        let running = self.0.iter_mut().filter(|running| running.ended.is_none());
        running
            .filter_map(|running| {
                running.ended = running.child.try_wait().ok().flatten();
                running.ended.map(|status| Ended { node: running.node, status })
            })
            .collect()
    }

    /// Tells all nodes to stop, and waits until they have. Node 1 needs the others for a last cut.
    pub(super) fn stop(mut self, plan: &Plan) -> Result<(), Failure> {
        let until = Instant::now() + STOP_TIME;
        let mut failed = Ok(());
        while self.0.iter().any(|running| running.ended.is_none()) {
            let count = if plan.is_live && self.0[0].ended.is_none() { 1 } else { self.0.len() };
            self.0[..count].iter_mut().for_each(|running| drop(running.child.stdin.take()));
            for ended in self.ended() {
                if !ended.status.success() {
                    failed = Err(ended.failure());
                }
            }
            if Instant::now() >= until {
                let stuck: Vec<_> = self
                    .0
                    .iter()
                    .filter(|running| running.ended.is_none())
                    .map(|running| running.node)
                    .collect();
                // Dropping `self` kills these processes.
                return Err(Failure::failed(format!("nodes {stuck:?} did not stop in time and are killed")));
            }
            thread::sleep(PAUSE);
        }
        failed
    }
}

impl Drop for Children {
    fn drop(&mut self) {
        for running in self.0.iter_mut().filter(|running| running.ended.is_none()) {
            let _ended_already = running.child.kill();
            let _reaped = running.child.wait();
        }
    }
}

impl Ended {
    /// Returns the failure of this command that corresponds to the node's exit code. The node itself has printed the
    /// reason on standard error.
    pub(super) fn failure(&self) -> Failure {
        let exit = match self.status.code() {
            Some(3) => Exit::Config,
            Some(4) => Exit::Auth,
            Some(5) => Exit::DiskFull,
            Some(6) => Exit::Unreachable,
            Some(7) => Exit::Damaged,
            _ => Exit::Failed,
        };
        Failure::new(exit, format!("node {} has stopped ({})", self.node, self.status))
    }
}

fn spawn(local: &LocalNode, verbosity: Verbosity) -> Result<Child, Failure> {
    let mut command = Command::new(std::env::current_exe()?);
    command.args(["node", "--stop-with-stdin", "--config"]).arg(&local.config);
    if local.node == 1 {
        command.arg("--bootstrap");
    }
    if verbosity.quiet {
        command.arg("--quiet");
    }
    command.args(std::iter::repeat_n("--verbose", usize::from(verbosity.verbose)));
    // The nodes have a process group of their own. Ctrl-C on the terminal reaches only this process, which stops the
    // nodes.
    command.stdin(Stdio::piped()).stdout(Stdio::null()).process_group(0);
    command.spawn().map_err(|error| Failure::from(error).at(format_args!("node {}", local.node)))
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt;

    use super::*;

    /// The command once ended with 1 when a node refused its damaged log and ended with 7.
    #[test]
    fn the_command_ends_with_the_code_of_the_node_that_ended() {
        let exits = [Exit::Config, Exit::Auth, Exit::DiskFull, Exit::Unreachable, Exit::Damaged];
        for (code, exit) in (3..).zip(exits) {
            let ended = Ended { node: 2, status: ExitStatus::from_raw(code << 8) };
            assert_eq!(ended.failure().exit, exit);
        }
        let killed = Ended { node: 2, status: ExitStatus::from_raw(9) };
        assert_eq!(killed.failure().exit, Exit::Failed);
    }
}
