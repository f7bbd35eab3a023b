//! Logs the kernel features that a core has to do without, once when it starts. `status` and `doctor` report them at
//! any time.

use crate::base::log_target;
use crate::uring::{Congestion, IO_URING, Probe, REGISTERED_BUFFERS};

/// Warns of missing features that the operator can allow, and mentions those for which the kernel is too old.
pub(crate) fn tell(probe: &Probe, core: u16, asked: Option<Congestion>) {
    for finding in probe.findings.iter().filter(|finding| !finding.in_use) {
        let name = finding.name;
        let note = finding.note.as_str();
        match name {
            // This feature concerns the whole process, so core 0 alone reports it.
            IO_URING if core > 0 => {}
            IO_URING => tracing::warn!(target: log_target::HOST, "io_uring is not in use: {note}"),
            REGISTERED_BUFFERS => tracing::warn!(
                target: log_target::HOST, core, "{name} are not in use: {note}"
            ),
            _ if asked.is_some_and(|asked| asked.name() == name) => {
                tracing::warn!(
                    target: log_target::HOST, core, "congestion control {name} is not in use: {note}"
                );
            }
            // The configuration does not ask for this congestion control.
            _ if Congestion::named(name).is_some() => {}
            _ => tracing::info!(target: log_target::HOST, core, "{name}: not in use: {note}"),
        }
    }
}
