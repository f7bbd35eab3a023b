//! Finds the members whose clocks differ from those of the others.

use ringway::engine::{Problem, ProblemKind};

use super::findings::Located;
use super::grid::Known;

/// Difference from which on a clock is named. The members read their clocks within some seconds of each other.
const DIFFERENCE_SECONDS: u64 = 60;

/// Returns a problem for each clock that is far from the middle one. Of two middle ones, the nearer to this node's
/// counts.
pub(super) fn differing(known: &Known<'_>) -> Vec<Located> {
    let clocks = known.figures.iter().filter_map(|(node, figures)| Some((figures.clock?, *node)));
    let mut clocks = Vec::from_iter(clocks);
    clocks.sort_unstable();
    let middle = [clocks.len().saturating_sub(1) / 2, clocks.len() / 2];
    let middle = middle.into_iter().filter_map(|place| clocks.get(place).copied());
    let Some((right, _)) = middle.min_by_key(|(clock, _)| clock.abs_diff(known.now)) else {
        return Vec::new();
    };
    let problem = |(clock, node): (u64, u64)| {
        let seconds = clock.abs_diff(right);
        let (unit, name) = match seconds {
            0..5400 => (60, "minute"),
            5400..129_600 => (3600, "hour"),
            129_600.. => (86_400, "day"),
        };
        let count = seconds.saturating_add(unit / 2) / unit;
        let time = format!("{count} {name}{}", if count == 1 { "" } else { "s" });
        let way = if clock > right { "ahead of" } else { "behind" };
        let message = format!("the clock is about {time} {way} that of other members");
        let remedy = "set the clocks, as by NTP; the trash, certificates and tokens end by them";
        (Some(node), Problem::new(ProblemKind::ClockDiffers, message, remedy))
    };
    clocks.into_iter().filter(|(clock, _)| clock.abs_diff(right) >= DIFFERENCE_SECONDS).map(problem).collect()
}
