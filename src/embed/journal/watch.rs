//! Waits on the shard's core for whatever a journal has to act on, but for records.

use std::sync::Weak;

use crate::base::ids::SegmentId;
use crate::base::problems::{Problem, ProblemKind};
use crate::embed::log::{Checkpoint, Log, LogFiles};
use crate::handles::shard::Shard;
use crate::node::control::duties::next_lease_look;
use crate::shard::types::log::LogError;
use crate::shard::types::reply::Reply;
use crate::shard::{self};
use crate::state::cluster::LeaseId;
use crate::uring::deadline;

/// Facts whose change ends the wait.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Sight {
    /// Id of the last commit that this node has applied.
    pub(super) commit: Option<SegmentId>,
    /// Whether this node holds the writer lease.
    pub(super) has_lease: bool,
}

/// Answers when the facts differ from `seen`, or when the writer has ended.
pub(super) fn watch(log: &LogFiles, seen: Sight, writer: Weak<Log>) -> Reply<Sight, LogError> {
    log.on_core(move |log, shard, replier| {
        let is_dropped = replier.watch();
        async move {
            let reporter = shard.replica.problems.reporter();
            let mut reported = None;
            loop {
                if shard.is_stopped() || is_dropped() {
                    return Err(LogError::Stopped);
                }
                refuse_cuts(&log.shard)?;
                let commit = Checkpoint::id_in(&log, &shard.replica.manifest());
                let sight = Sight { commit, has_lease: log.shard.writer().is_some() };
                if sight != seen || writer.upgrade().is_some_and(|writer| writer.ended().is_some()) {
                    return Ok(sight);
                }
                let vacancy = vacancy(&log, &shard).filter(|_| !sight.has_lease);
                if vacancy != reported {
                    reporter.set(vacancy.clone().map(|one| one.in_shard(shard.id()).at_path(&log.name)));
                    reported = vacancy;
                }
                // A lease also ends by the clock.
                let _either = deadline(next_lease_look(), shard.changed()).await;
            }
        }
    })
}

/// Refuses a shard that replicates cuts. A cut would replace the journal's files.
pub(super) fn refuse_cuts(shard: &Shard) -> Result<(), LogError> {
    if !shard.duties.tenure(LeaseId::writer(shard.id())).is_for_cuts {
        return Ok(());
    }
    let why = format!(
        "a section [register.{}] replicates this shard's directory as cuts; give the journal another shard",
        shard.id().0
    );
    Err(LogError::Refused { why })
}

/// Returns the reason why no node writes a journal, if no other problem tells it.
fn vacancy(log: &LogFiles, shard: &shard::Shard) -> Option<Problem> {
    let tenure = log.shard.duties.tenure(LeaseId::writer(shard.id()));
    let problem = |message: String, remedy| Some(Problem::new(ProblemKind::JournalWaits, message, remedy));
    if !tenure.is_on {
        let message = "the journal has no writer, because the shard's writer lease is off".to_owned();
        return problem(message, "switch the writer lease on, or open the journal again");
    }
    let holder = tenure.holder.filter(|holder| !tenure.is_ours && !log.is_written_by(shard, *holder))?;
    problem(
        format!("node {holder} holds the writer lease, and does not write the journal"),
        "open the journal on that node, or give it a duty without writing",
    )
}
