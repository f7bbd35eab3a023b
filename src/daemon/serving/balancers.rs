//! Load balancers that ask this node, as far as their probes show them. A fixed wait instead would delay every stop.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::{Duration, Instant};

/// Most addresses that are noted. A probe needs no key.
const ADDRESSES_MAX: usize = 256;
/// Failed probes after which a balancer leaves a node. HAProxy and Kubernetes have this default.
const REFUSALS: u32 = 3;
/// Time for a balancer to act on a probe, and by which a probe may be late.
const SLACK: Duration = Duration::from_secs(1);
/// Longest interval of a balancer's probes.
const INTERVAL_MAX: Duration = Duration::from_secs(35);

#[derive(Default)]
pub(super) struct Balancers(BTreeMap<Option<IpAddr>, Prober>);

struct Prober {
    asked: Instant,
    /// Latest intervals between its probes. Several programs may share the address, so the longest one counts.
    intervals: [Duration; 4],
    /// Time of the last probe that was answered with "ready".
    welcomed: Option<Instant>,
}

impl Balancers {
    pub(super) fn note(&mut self, from: Option<IpAddr>, is_ready: bool, now: Instant) {
        self.0.retain(|_, prober| now - prober.asked <= INTERVAL_MAX);
        if self.0.len() < ADDRESSES_MAX || self.0.contains_key(&from) {
            let new = Prober { asked: now, intervals: [Duration::ZERO; 4], welcomed: None };
            let prober = self.0.entry(from).or_insert(new);
            prober.intervals.rotate_right(1);
            prober.intervals[0] = now - prober.asked;
            prober.asked = now;
            prober.welcomed = is_ready.then_some(now).or(prober.welcomed);
        }
    }

    /// Returns whether a balancer still asks, and has not been refused for long enough.
    pub(super) fn may_send(&self, now: Instant) -> bool {
        self.0.values().any(|prober| {
            let interval = prober.intervals.into_iter().max().unwrap_or_default();
            let asks = !interval.is_zero() && now - prober.asked < interval + SLACK;
            asks && prober.welcomed.is_some_and(|at| now - at < interval * REFUSALS + SLACK)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_balancer_counts_until_its_third_refusal_or_until_it_ends_its_probes() {
        let began = Instant::now();
        for interval in (1..=300).map(|tenths| Duration::from_millis(100 * tenths)) {
            let at = |probe: u32| began + interval * probe;
            let mut balancers = Balancers::default();
            balancers.note(None, true, at(0));
            assert!(!balancers.may_send(at(0)), "one probe is no balancer");
            balancers.note(None, true, at(1));
            assert!(!balancers.may_send(at(2) + SLACK));
            for probe in 2..=4 {
                assert!(balancers.may_send(at(probe)));
                balancers.note(None, false, at(probe));
            }
            assert!(balancers.may_send(at(4)) && !balancers.may_send(at(4) + SLACK));
        }
    }
}
