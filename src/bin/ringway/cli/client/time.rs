//! Time that a command names, as the cluster counts it.

use std::time::Duration;

use super::args::WriteArgs;
use super::endpoint::cluster_client;
use crate::cli::process::exit::Failure;
use crate::cli::process::moment;
use crate::daemon::routes;

/// Time as it was typed, and since 1970 by the clock of this host.
#[derive(Clone, Debug)]
pub(crate) struct TypedTime {
    pub(crate) words: String,
    pub(crate) since_epoch: Duration,
}

impl TypedTime {
    /// Reads an age or a date.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        Ok(Self { words: text.trim().to_owned(), since_epoch: moment::parse(text)? })
    }

    /// Returns the time since 1970. An age counts from the time on which the nodes agree, because this host may be
    /// wrong.
    pub(crate) fn in_cluster(&self, node: &WriteArgs) -> Result<Duration, Failure> {
        let Some(age) = moment::age(&self.words) else { return Ok(self.since_epoch) };
        let agreed = cluster_client(node)?.retry::<routes::Status>(&routes::NoBody)?.agreed_time_nanos;
        let before =
            |present| Duration::from_secs(Duration::from_nanos(present).saturating_sub(age).as_secs());
        Ok(agreed.map_or(self.since_epoch, before))
    }
}
