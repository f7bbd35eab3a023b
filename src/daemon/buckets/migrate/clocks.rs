//! Time for expiry in a cluster below level 20, whose nodes exchange no readings.

use crate::base::ids::{Nanos, UnixNanos};
use crate::daemon::buckets::members::{self, Question, ask_each};
use crate::flows::migrate::check_new_formats;
use crate::handles::engine::Engine;
use crate::shard::types::change::ChangeError;

/// Returns the latest time that the clocks of a majority have reached, if the cluster is below level 20.
pub(in crate::daemon::buckets) fn majority_time(engine: &Engine) -> Option<UnixNanos> {
    check_new_formats(engine).err().filter(|error| matches!(error, ChangeError::NeedsLevel { .. }))?;
    let told = ask_each::<u64>(engine, &members::all(engine).ok()?, &Question::Clock);
    let seconds = reached_by_majority(told.into_iter().map(|(_, time)| time.ok()).collect())?;
    Some(UnixNanos(seconds.saturating_mul(Nanos::SECOND.0)))
}

/// Returns the latest time that more than half of the clocks have reached. A node that does not answer has `None`.
fn reached_by_majority(mut clocks: Vec<Option<u64>>) -> Option<u64> {
    clocks.sort_unstable();
    *clocks.get(clocks.len().checked_sub(1)? / 2)?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_of_a_majority_is_the_latest_one_that_more_than_half_have_reached() {
        for count in 1..=5 {
            for number in 0..4_u64.pow(count) {
                let clocks = Vec::from_iter((0..count).map(|at| (number >> (2 * at) & 3).checked_sub(1)));
                let has_majority = |time: &u64| {
                    2 * clocks.iter().flatten().filter(|clock| *clock >= time).count() > clocks.len()
                };
                assert_eq!(reached_by_majority(clocks.clone()), (0..3).rfind(has_majority), "{clocks:?}");
            }
        }
    }
}
