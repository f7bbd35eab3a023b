//! Record of a shard that this node cannot open: the cause, the remedy, and the time of the next attempt.

use crate::base::backoff::Backoff;
use crate::base::ids::{Nanos, ShardId};
use crate::base::problems::{Problem, ProblemKind, ProblemReporter, Problems};
use crate::shard::types::error::OpenError;
use crate::state::cluster::NotHere;
use crate::uring::Core;

/// Back-off between two attempts. An operator who has applied the remedy waits for its longest delay.
const BACKOFF: Backoff = Backoff::new(Nanos::from_millis(250), Nanos::from_secs(8));
/// Smallest ratio of a pause to its attempt, which may read the whole log and inventory.
const PAUSE_PER_ATTEMPT: u64 = 10;

/// Error of opening one shard.
pub(crate) struct ShardOpenError {
    pub(crate) error: OpenError,
    /// Whether the cause is another process, the configuration or a limit of this process. A start then fails.
    pub(crate) concerns_node: bool,
}

impl From<OpenError> for ShardOpenError {
    fn from(error: OpenError) -> Self {
        let concerns_node = matches!(error, OpenError::TooManyOpenFiles { .. });
        Self { error, concerns_node }
    }
}

/// Shard that cannot be opened. Its problem ends when the record is dropped.
pub(super) struct Unopened {
    pub(super) cause: NotHere,
    /// Error of the last attempt.
    pub(crate) why: String,
    pub(super) next_attempt: Nanos,
    backoff: Backoff,
    reporter: ProblemReporter,
}

impl Unopened {
    /// Returns the record after an attempt that began at `begun`, and reports the problem.
    pub(crate) fn after(
        earlier: Option<Self>,
        id: ShardId,
        ShardOpenError { error, concerns_node }: &ShardOpenError,
        begun: Nanos,
        problems: &Problems,
    ) -> Self {
        let (cause, why, remedy) = if let OpenError::Damaged { path, why } = error {
            let remedy = format!(
                "run `ringway rejoin --config FILE --shard {id}` on this host, without a stop of the node; the other \
                 holders then send the shard"
            );
            (NotHere::Damaged, format!("{}: {why}", path.display()), remedy)
        } else if matches!(error, OpenError::DiskFull { .. }) {
            (NotHere::DiskFull, error.to_string(), "free space on the disk; the node tries again".to_owned())
        } else if *concerns_node {
            let remedy = "end the other process, or correct the named limit or setting; the node tries again";
            (NotHere::Inaccessible, error.to_string(), remedy.to_owned())
        } else {
            let remedy =
                "mount the disk for writing, or repair the named file or directory; the node tries again";
            (NotHere::Inaccessible, error.to_string(), remedy.to_owned())
        };
        let (mut backoff, reporter) = match earlier {
            Some(earlier) => (earlier.backoff, earlier.reporter),
            None => (BACKOFF, problems.reporter()),
        };
        let message = format!("this node cannot open the shard: {why}");
        reporter.set([Problem::new(ProblemKind::ShardUnopened, message, remedy).in_shard(id)]);
        let now = Core::current().now();
        let pause = backoff.next_delay();
        let next_attempt = now.plus(pause.max(Nanos(now.since(begun).0.saturating_mul(PAUSE_PER_ATTEMPT))));
        Self { cause, why, next_attempt, backoff, reporter }
    }
}
