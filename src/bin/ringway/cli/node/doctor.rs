//! `ringway doctor`: checks the host.

use std::io::{self, Write};
use std::path::PathBuf;

use clap::Args;
use ringway::admin::host::{CheckStatus, HostCheck, doctor};
use ringway::internal::CORES_MAX;
use serde::Serialize;

use crate::cli::process::exit::Failure;
use crate::cli::process::output::{self, Output, count};
use crate::daemon;

/// `ringway doctor`.
#[derive(Args, Debug)]
pub(crate) struct Doctor {
    /// Directory on the disk that a node would use. A file of 64 MiB is written there and removed.
    #[arg(default_value = ".")]
    dir: PathBuf,
    /// Configuration of a node on this host, whose cores are compared with the processors. Without it, that is
    /// /etc/ringway/node.toml, if it is valid.
    #[arg(long)]
    config: Option<PathBuf>,
}

#[derive(Serialize)]
struct HostChecks {
    checks: Vec<HostCheck>,
}

/// Prints the features of this host. The command fails if no node can run on the host.
pub(crate) fn run(args: &Doctor, output: Output) -> Result<(), Failure> {
    let node = match &args.config {
        Some(config) => Some(daemon::load(config)?),
        None => daemon::load_installed(),
    };
    let mut report = HostChecks { checks: doctor(&args.dir)? };
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    report.checks.extend(node.map(|loaded| check_cores(loaded.node.cores.count.into(), processors)));
    output::print(output, &report, |out| report.checks.iter().try_for_each(|check| write_check(out, check)))?;
    let bad: Vec<&str> = report.checks.iter().filter(is_bad).map(|check| check.name.as_str()).collect();
    if bad.is_empty() {
        return Ok(());
    }
    Err(Failure::failed(format!(
        "Ringway cannot run on this host: {} failed ({})",
        count(bad.len() as u64, "check"),
        bad.join(", ")
    )))
}

/// Compares a node's cores with the host's processors. The kernel and the threads of S3 can use half of these, and
/// each core beyond them only takes memory.
fn check_cores(cores: usize, processors: usize) -> HostCheck {
    let advised = processors.min(CORES_MAX);
    let fits = 2 * cores >= advised && cores <= 2 * processors;
    let change = format!(
        "set `count = {advised}` in the section `[cores]`, unless other programs need the processors"
    );
    HostCheck {
        name: "cores".to_owned(),
        standing: if fits { CheckStatus::Good } else { CheckStatus::Slower },
        found: format!(
            "the node has {} for {}",
            count(cores as u64, "core"),
            count(processors as u64, "processor")
        ),
        change: if fits { String::new() } else { change },
    }
}

fn is_bad(check: &&HostCheck) -> bool {
    check.standing == CheckStatus::Bad
}

fn write_check(out: &mut dyn Write, check: &HostCheck) -> io::Result<()> {
    let standing = match check.standing {
        CheckStatus::Good => "good",
        CheckStatus::Slower => "slower",
        CheckStatus::Bad => "BAD",
        CheckStatus::Unknown => "unknown",
    };
    writeln!(out, "{standing:<8} {}: {}", check.name, check.found)?;
    if check.change.is_empty() { Ok(()) } else { writeln!(out, "         -> {}", check.change) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_with_less_than_half_of_the_processors_or_far_more_cores_is_slower() {
        let cases = [(1, 1), (1, 2), (1, 4), (16, 32), (CORES_MAX, 1024), (256, 2)];
        let is_slower =
            cases.map(|(cores, processors)| check_cores(cores, processors).standing == CheckStatus::Slower);
        assert_eq!(is_slower, [false, false, true, false, false, true]);
        assert!(check_cores(1, 32).change.contains("`count = 32`"));
    }
}
