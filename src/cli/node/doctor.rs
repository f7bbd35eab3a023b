//! `ringway doctor`: checks the host.

use std::io::{self, Write};
use std::path::PathBuf;

use clap::Args;
use ringway::engine::{CheckStatus, HostCheck, doctor};
use serde::Serialize;

use crate::cli::process::exit::Failure;
use crate::cli::process::output::{self, Output, count};

/// `ringway doctor`.
#[derive(Args, Debug)]
pub(crate) struct Doctor {
    /// Directory on the disk that a node would use. A file of 64 MiB is written there and removed.
    #[arg(default_value = ".")]
    dir: PathBuf,
}

#[derive(Serialize)]
struct HostChecks {
    checks: Vec<HostCheck>,
}

/// Prints the features of this host. The command fails if no node can run on the host.
pub(crate) fn run(args: &Doctor, output: Output) -> Result<(), Failure> {
    let report = HostChecks { checks: doctor(&args.dir).map_err(Failure::failed)? };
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
