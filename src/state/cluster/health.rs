//! Health of the members, judged by the leader of the cluster group from the answers to its heartbeats.
//!
//! Two detectors judge each silence. The plain one compares it with a threshold. The adaptive one (phi accrual)
//! compares it with the usual interval between two answers of that member. A member counts as silent when both agree,
//! or when the silence is `PATIENCE` times the threshold. So an irregular network delays the verdict, and never
//! prevents it.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;

use crate::base::ids::{Nanos, NodeId};

/// Number of intervals that the adaptive detector remembers of each member.
const INTERVALS_MAX: usize = 64;
/// Fewest intervals from which the adaptive detector judges. Until then, the plain detector decides alone.
const INTERVALS_MIN: usize = 8;
/// Smallest deviation that the adaptive detector assumes. Regular answers would otherwise make every pause suspicious.
const DEVIATION_MIN: Nanos = Nanos::from_millis(50);
/// Suspicion from which the adaptive detector takes a member for silent: the chance that the next answer still comes is
/// one in 10^8.
const PHI_SILENT: f64 = 8.0;
/// Multiple of a threshold at which the plain detector decides alone.
const PATIENCE: u64 = 3;

/// Thresholds of silence.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct HealthRules {
    /// Silence after which a member is unhealthy.
    pub unhealthy_after: Nanos,
    /// Silence after which a member is dead.
    pub dead_after: Nanos,
}

/// Health of a member.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub enum Health {
    /// The leader has not judged the member yet.
    #[default]
    Unknown,
    /// The member answers.
    Healthy,
    /// The member has been silent for a while, and may return by itself.
    Unhealthy,
    /// The member has been silent for long.
    Dead,
}

/// Change of a member's health.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct HealthChange {
    /// The member.
    pub node: NodeId,
    /// Health until now.
    pub before: Health,
    /// Health from now on.
    pub now: Health,
}

/// Verdict about one member.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct MemberHealth {
    /// Health of the member.
    pub health: Health,
    /// Time at which the health last changed.
    pub since: Nanos,
    /// Time since the member last answered.
    pub silence: Nanos,
    /// Suspicion of the adaptive detector: 1 means that one in ten pauses is longer, 2 one in a hundred.
    pub phi: f64,
}

/// Answers and health of all members, as one leader has seen them since its election.
#[derive(Debug)]
pub struct HealthMonitor {
    rules: HealthRules,
    /// Time from which this leader has observed. Silence counts anew for each leader.
    begun: Nanos,
    members: BTreeMap<NodeId, Signs>,
}

#[derive(Debug)]
struct Signs {
    last: Nanos,
    intervals: VecDeque<Nanos>,
    health: Health,
    since: Nanos,
}

impl Default for HealthRules {
    fn default() -> Self {
        Self { unhealthy_after: Nanos::from_secs(3), dead_after: Nanos::from_secs(30) }
    }
}

impl HealthMonitor {
    /// Begins to observe at `now`.
    #[must_use]
    pub fn new(rules: HealthRules, now: Nanos) -> Self {
        Self { rules, begun: now, members: BTreeMap::new() }
    }

    /// Takes the times at which the members last answered, judges each member, and returns the changes. A member
    /// without a time has not answered this leader. Members that are not in `heard` are forgotten.
    pub fn observe(&mut self, now: Nanos, heard: &BTreeMap<NodeId, Option<Nanos>>) -> Vec<HealthChange> {
        self.members.retain(|node, _| heard.contains_key(node));
        let mut changes = Vec::new();
        for (node, last) in heard {
            let begun = self.begun;
            let signs = self.members.entry(*node).or_insert_with(|| Signs::new(begun));
            if let Some(last) = last {
                signs.heard(*last);
            }
            let health = signs.judge(now, last.is_some(), &self.rules);
            let before = std::mem::replace(&mut signs.health, health);
            if before != health {
                signs.since = now;
                changes.push(HealthChange { node: *node, before, now: health });
            }
        }
        changes
    }

    /// Returns the verdict about a member.
    #[must_use]
    pub fn of(&self, node: NodeId, now: Nanos) -> Option<MemberHealth> {
        let signs = self.members.get(&node)?;
        let silence = now.since(signs.last);
        Some(MemberHealth { health: signs.health, since: signs.since, silence, phi: signs.phi(silence) })
    }

    /// Returns whether a member has been silent for at least `threshold`, according to both detectors. A member that is
    /// not observed counts as silent.
    #[must_use]
    pub fn is_silent(&self, node: NodeId, now: Nanos, threshold: Nanos) -> bool {
        self.members.get(&node).is_none_or(|signs| signs.is_silent(now, threshold))
    }
}

impl Signs {
    fn new(begun: Nanos) -> Self {
        Self { last: begun, intervals: VecDeque::new(), health: Health::Unknown, since: begun }
    }

    fn heard(&mut self, at: Nanos) {
        if at <= self.last {
            return;
        }
        if self.intervals.len() == INTERVALS_MAX {
            self.intervals.pop_front();
        }
        self.intervals.push_back(at.since(self.last));
        self.last = at;
    }

    fn judge(&self, now: Nanos, has_answered: bool, rules: &HealthRules) -> Health {
        if self.is_silent(now, rules.dead_after) {
            Health::Dead
        } else if self.is_silent(now, rules.unhealthy_after) {
            Health::Unhealthy
        } else if has_answered {
            Health::Healthy
        } else {
            self.health
        }
    }

    fn is_silent(&self, now: Nanos, threshold: Nanos) -> bool {
        let silence = now.since(self.last);
        silence >= threshold
            && (self.intervals.len() < INTERVALS_MIN
                || self.phi(silence) >= PHI_SILENT
                || silence.0 >= threshold.0.saturating_mul(PATIENCE))
    }

    /// Returns -log10 of the chance that a pause between two answers is longer than `silence`. The intervals count as
    /// normally distributed; the logistic function approximates that distribution.
    fn phi(&self, silence: Nanos) -> f64 {
        let count = self.intervals.len().max(1) as f64;
        let mean = self.intervals.iter().map(|interval| interval.0 as f64).sum::<f64>() / count;
        let squares = self.intervals.iter().map(|interval| (interval.0 as f64 - mean).powi(2));
        let deviation = (squares.sum::<f64>() / count).sqrt().max(DEVIATION_MIN.0 as f64);
        let distance = (silence.0 as f64 - mean) / deviation;
        let exponent = distance * (1.5976 + 0.070_566 * distance * distance);
        // 1 / (1 + e^x) is the chance of a longer pause.
        if exponent > 30.0 {
            exponent * std::f64::consts::LOG10_E
        } else {
            exponent.exp().ln_1p() * std::f64::consts::LOG10_E
        }
    }
}

impl fmt::Display for Health {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Unknown => "unknown",
            Self::Healthy => "healthy",
            Self::Unhealthy => "unhealthy",
            Self::Dead => "dead",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE: NodeId = NodeId(2);

    fn millis(count: u64) -> Nanos {
        Nanos::from_millis(count)
    }

    /// Lets the member answer after each of these intervals, and returns the monitor with the time of the last answer.
    fn heard(intervals: impl IntoIterator<Item = u64>) -> (HealthMonitor, Nanos) {
        let mut monitor = HealthMonitor::new(HealthRules::default(), millis(1000));
        let mut now = millis(1000);
        for interval in intervals {
            now = now.plus(millis(interval));
            monitor.observe(now, &BTreeMap::from([(NODE, Some(now))]));
        }
        (monitor, now)
    }

    #[test]
    fn a_member_is_healthy_unhealthy_dead_and_healthy_again_and_each_change_is_reported_once() {
        let (mut monitor, last) = heard([100; 20]);
        let mut told = Vec::new();
        for after in (0..40_000).step_by(100) {
            told.extend(monitor.observe(last.plus(millis(after)), &BTreeMap::from([(NODE, Some(last))])));
        }
        let back = last.plus(millis(40_000));
        told.extend(monitor.observe(back, &BTreeMap::from([(NODE, Some(back))])));
        let change = |before, now| HealthChange { node: NODE, before, now };
        assert_eq!(
            told,
            [
                change(Health::Healthy, Health::Unhealthy),
                change(Health::Unhealthy, Health::Dead),
                change(Health::Dead, Health::Healthy)
            ]
        );
        assert_eq!(monitor.of(NODE, back).map(|verdict| verdict.since), Some(back));
    }

    #[test]
    fn a_member_that_never_answered_is_unknown_and_then_dead() {
        let mut monitor = HealthMonitor::new(HealthRules::default(), millis(0));
        let never = BTreeMap::from([(NODE, None)]);
        assert!(monitor.observe(millis(500), &never).is_empty());
        assert_eq!(monitor.of(NODE, millis(500)).map(|verdict| verdict.health), Some(Health::Unknown));
        assert_eq!(monitor.observe(millis(31_000), &never).len(), 1);
        assert_eq!(monitor.of(NODE, millis(31_000)).map(|verdict| verdict.health), Some(Health::Dead));
    }

    #[test]
    fn regular_answers_make_a_pause_suspicious_and_irregular_ones_delay_the_verdict() {
        let threshold = millis(1500);
        let (regular, last) = heard([100; 64]);
        assert!(!regular.is_silent(NODE, last.plus(millis(1499)), threshold), "the threshold counts");
        assert!(regular.is_silent(NODE, last.plus(millis(1500)), threshold));
        let (irregular, last) = heard((0..64).map(|number| if number % 8 == 7 { 1400 } else { 100 }));
        assert!(!irregular.is_silent(NODE, last.plus(millis(1600)), threshold), "such pauses are usual");
        assert!(irregular.is_silent(NODE, last.plus(millis(4500)), threshold), "the plain detector decides");
    }

    #[test]
    fn the_suspicion_grows_with_the_silence() {
        let (monitor, last) = heard([100; 64]);
        let phi = |after| monitor.of(NODE, last.plus(millis(after))).expect("observed").phi;
        let all: Vec<f64> = [0, 50, 100, 200, 400, 800, 5000, 100_000].map(phi).to_vec();
        assert!(all.iter().all(|phi| phi.is_finite()), "{all:?}");
        assert!(all.is_sorted_by(|less, more| less < more), "{all:?}");
        assert!((0.2..0.5).contains(&all[2]), "half of the pauses are longer than the mean: {}", all[2]);
    }
}
