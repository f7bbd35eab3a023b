//! Result of a check, and the function that makes all checks.

use std::path::PathBuf;

use crate::base::digest::Kernel;
use crate::base::error::{Classified, ErrorKind, convertible};
use crate::node::host::doctor::{disk, host, network};
use crate::uring::{Core, Errno, Probe};

/// Grade of a host in one check.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize), serde(rename_all = "lowercase"))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub enum CheckStatus {
    /// The host offers everything that Ringway can use.
    Good,
    /// A node works, but could be faster. The check's `change` says how.
    Slower,
    /// A node does not work on this host.
    Bad,
    /// The check has no result on this host.
    Unknown,
}

/// Result of one check of a host.
#[derive(Clone, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct HostCheck {
    /// Name of the check.
    pub name: String,
    /// Grade.
    pub standing: CheckStatus,
    /// Finding, in words.
    pub found: String,
    /// Recommended change; empty if there is none.
    pub change: String,
}

/// Error of `doctor`: the directory in which to try the disk cannot be used.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{dir}: no file can be tried there: {errno}")]
pub struct DoctorError {
    /// Path of the directory.
    pub dir: PathBuf,
    /// Error of the kernel.
    #[source]
    pub errno: Errno,
}

impl Classified for DoctorError {
    fn kind(&self) -> ErrorKind {
        Classified::kind(&self.errno)
    }

    fn errno(&self) -> Option<i32> {
        Some(self.errno.0)
    }
}

convertible!(DoctorError);

impl HostCheck {
    pub(crate) fn new(name: impl Into<String>, standing: CheckStatus, found: impl Into<String>) -> Self {
        Self { name: name.into(), standing, found: found.into(), change: String::new() }
    }

    pub(crate) fn good(name: impl Into<String>, found: impl Into<String>) -> Self {
        Self::new(name, CheckStatus::Good, found)
    }

    pub(crate) fn change(self, change: impl Into<String>) -> Self {
        Self { change: change.into(), ..self }
    }
}

/// Makes all checks, on a core of this host. The disk is tried in `dir`, with one file of `disk::TRIAL_BYTES` that is
/// removed afterwards.
pub(crate) async fn examine(dir: PathBuf) -> Result<Vec<HostCheck>, DoctorError> {
    let probe = Core::current().probe();
    let mut checks = ring(&probe);
    checks.extend(host::memory());
    checks.extend(digests());
    checks.extend(disk::checks(&dir).await.map_err(|errno| DoctorError { dir, errno })?);
    checks.extend(network::checks(&probe));
    Ok(checks)
}

/// Returns the findings that the ring made when it was created. The note of a missing feature names its replacement.
fn ring(probe: &Probe) -> Vec<HostCheck> {
    let mut checks = vec![HostCheck::good("kernel", format!("Linux {}, {}", probe.kernel, probe.backend))];
    checks.extend(probe.findings.iter().map(|finding| {
        let check = HostCheck::good(finding.name, if finding.in_use { "in use" } else { "not in use" });
        let found =
            if finding.in_use && !finding.note.is_empty() { finding.note.clone() } else { check.found };
        match (finding.in_use, finding.name) {
            (true, _) => HostCheck { found, ..check },
            // One congestion control is enough.
            (false, "bbr") => HostCheck { found, ..check },
            (false, "huge pages") => {
                HostCheck { standing: CheckStatus::Slower, found: finding.note.clone(), ..check }.change(
                    "allow transparent huge pages (below), and memory for them: buffers on them cost less",
                )
            }
            (false, _) => {
                HostCheck { standing: CheckStatus::Slower, found, change: finding.note.clone(), ..check }
            }
        }
    }));
    checks
}

/// Returns the available digest kernels with their rates on one core, measured on this host.
fn digests() -> Vec<HostCheck> {
    let now = || Core::current().now();
    let fastest = Kernel::fastest(now);
    let rates: Vec<String> = Kernel::present()
        .map(|kernel| format!("{kernel} {:.2} GB/s", kernel.rate(now) as f64 / 1e9))
        .collect();
    let check = HostCheck::good("sha-256", format!("{fastest} on each core; {}", rates.join(", ")));
    if fastest != Kernel::Ring {
        return vec![check];
    }
    let change = "a processor with AVX-512 or the SHA extensions digests two to three times as much";
    vec![HostCheck { standing: CheckStatus::Slower, ..check }.change(change)]
}
