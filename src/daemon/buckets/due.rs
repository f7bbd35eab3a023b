//! Says which keys are due by a bucket's rules, and at which time. It is pure.

use crate::base::ids::{Nanos, UnixNanos};
use crate::daemon::units::DAY;
use crate::handles::bucket_limits::Cutoff;
use crate::s3::ExpiryRule;

/// Keys or uploads with a prefix, which end after some days.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Due<'a> {
    pub(super) prefix: &'a str,
    pub(super) days: u32,
}

impl<'a> Due<'a> {
    /// Returns one action of the enabled rules. A rule that another one covers is left out, so it costs no walk.
    pub(super) fn of(rules: &'a [ExpiryRule], days: impl Fn(&ExpiryRule) -> Option<u32>) -> Vec<Self> {
        let enabled = rules.iter().filter(|rule| rule.is_enabled);
        let mut all =
            Vec::from_iter(enabled.filter_map(|rule| Some(Self { prefix: &rule.prefix, days: days(rule)? })));
        all.sort_unstable();
        let mut needed = Vec::<Self>::new();
        for due in all {
            if !needed.iter().any(|wider| due.prefix.starts_with(wider.prefix) && wider.days <= due.days) {
                needed.push(due);
            }
        }
        needed
    }

    /// Returns the last time of a write that is due now. As in S3, an age is rounded up to the next midnight in UTC.
    pub(super) fn cutoff(self, present: UnixNanos) -> Cutoff {
        let day = Nanos::from(DAY).0;
        Cutoff { present, until: UnixNanos((present.0 / day).saturating_sub(self.days.into()) * day) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_due_at_the_first_midnight_after_its_days() {
        let day = DAY.as_secs();
        let written = UnixNanos((100 * day + 1) * Nanos::SECOND.0);
        let is_due = |days, now: u64| {
            written <= Due { prefix: "", days }.cutoff(UnixNanos(now * Nanos::SECOND.0)).until
        };
        assert!(!is_due(3, 104 * day - 1) && is_due(3, 104 * day));
        assert!(!is_due(u32::MAX, 20_000 * day));
    }

    #[test]
    fn the_needed_rules_select_what_all_rules_select() {
        let prefixes = ["", "a", "a/", "b"];
        for number in 0..16_usize.pow(3) {
            let rule = |at: usize| {
                let bits = number >> (4 * at);
                let prefix = prefixes[bits & 3].to_owned();
                ExpiryRule {
                    prefix,
                    is_enabled: bits & 4 > 0,
                    key_days: Some(1 + (bits as u32 >> 3 & 1)),
                    ..ExpiryRule::default()
                }
            };
            let rules = [0, 1, 2].map(rule);
            let needed = Due::of(&rules, |rule| rule.key_days);
            for key in ["a/1", "ab", "b", "c"] {
                let fitting = rules.iter().filter(|rule| rule.is_enabled && key.starts_with(&rule.prefix));
                let days = needed.iter().filter(|due| key.starts_with(due.prefix)).map(|due| due.days);
                assert_eq!(days.min(), fitting.filter_map(|rule| rule.key_days).min(), "{rules:?}");
            }
        }
    }
}
