//! Collects the samples of a metric from the status of a node.
//!
//! The status has whole numbers in its own units, and a sample has the base unit. Labels have few values: cores,
//! groups, shards, members, buckets, and words of closed lists. Keys and segments are never labels.

use std::fmt::Display;
use std::path::Path;
use std::time::Duration;

use prometheus::proto::{Bucket, Counter, Gauge, Histogram, LabelPair, Metric, MetricFamily, MetricType};
use serde::{Deserialize, Serialize};

use crate::base::problems::Problem;
use crate::daemon::buckets::BucketRow;
use crate::daemon::cuts::requests::ShardCuts;
use crate::s3::figures::S3Status;
use crate::shard::types::access::AccessStatus;
use crate::shard::types::health::ShardHealth;
use crate::shard::types::members::{ClusterLevel, HeardStatus};
use crate::shard::types::status::{CoreStatus, GroupStatus, NodeStatus, ShardStatus};
use crate::shard::types::status_counters::{CountStatus, HistogramStatus, PeerStatus};
use crate::shard::types::tail::ShardTails;
use crate::store::segment::TrashStatus;

/// State of the node from which the metrics are read.
#[derive(Clone, Copy)]
pub(crate) struct Sources<'a> {
    pub status: &'a NodeStatus,
    pub level: &'a ClusterLevel,
    pub health: &'a [ShardHealth],
    pub access: &'a AccessStatus,
    pub host: &'a HostFacts,
    pub tails: &'a ShardTails,
    pub problems: &'a [Problem],
    pub cuts: &'a [ShardCuts],
}

/// Facts about the node's host, and about the members that it hears.
#[derive(Default)]
pub(crate) struct HostFacts {
    pub disk: Option<Disk>,
    /// Time of the host's clock, in seconds since 1970.
    pub clock: u64,
    pub heard: Vec<HeardStatus>,
    pub trash: TrashStatus,
    pub backup_age: Option<Duration>,
    pub s3: Option<S3Status>,
    pub buckets: Vec<BucketRow>,
}

/// Metric with its name, its description and the source of its values.
pub(super) struct Family {
    pub(super) name: &'static str,
    pub(super) help: &'static str,
    pub(super) kind: MetricType,
    /// Number of the values' units in one base unit.
    scale: u64,
    read: Read,
}

/// Source of a metric's values, with the labels of its samples.
pub(super) enum Read {
    Node(fn(&NodeStatus) -> u64),
    /// One sample per core, with the label `core`.
    Core(fn(&CoreStatus) -> u64),
    /// One sample per Raft group, with the label `group`.
    Group(fn(&GroupStatus) -> u64),
    /// One sample per shard, with the label `shard`.
    Shard(fn(&ShardStatus) -> u64),
    /// Several samples per shard, with the labels `shard` and the given one, which names the event counted.
    Counts(&'static str, fn(&ShardStatus) -> &[CountStatus]),
    /// One sample per shard and peer, with the labels `shard` and `peer`.
    Peer(fn(&ShardStatus, &PeerStatus) -> Option<u64>),
    /// One histogram per shard, with the label `shard`.
    Lengths(fn(&ShardStatus) -> &HistogramStatus),
    /// Samples with labels that the function chooses.
    Each(fn(&NodeStatus, &mut Samples<'_>)),
    /// One sample per shard about its files on this node, with the label `shard`. `None` gives no sample.
    Health(fn(&ShardHealth) -> Option<u64>),
    /// One sample per shard that has cuts, with the label `shard`. `None` gives no sample.
    Cuts(fn(&ShardCuts) -> Option<u64>),
    /// One sample per bucket, with the label `bucket`. `None` gives no sample.
    Bucket(fn(&BucketRow) -> Option<u64>),
    /// Samples about the level of the cluster.
    Level(fn(&ClusterLevel, &mut Samples<'_>)),
    /// Samples about the node's problems.
    Problems(fn(&[Problem], &mut Samples<'_>)),
    /// Samples about the host.
    Host(fn(&HostFacts, &mut Samples<'_>)),
    /// Samples about the encryption of connections.
    Access(fn(&AccessStatus, &mut Samples<'_>)),
    /// Samples about the endpoint for S3, if there is one.
    S3(fn(&S3Status, &mut Samples<'_>)),
    /// Samples about growing files.
    Tails(fn(&ShardTails, &mut Samples<'_>)),
}

/// Name and value of a label.
pub(super) type Label<'a> = (&'static str, &'a dyn Display);

/// Output for the samples of one metric.
pub(super) struct Samples<'a> {
    family: &'a Family,
    metrics: Vec<Metric>,
}

/// Returns a metric that only grows, from 0 at the node's start.
pub(super) const fn counter(name: &'static str, help: &'static str, read: Read) -> Family {
    Family { name, help, kind: MetricType::COUNTER, scale: 1, read }
}

/// Returns a metric with a current value, which may fall.
pub(super) const fn gauge(name: &'static str, help: &'static str, read: Read) -> Family {
    Family { name, help, kind: MetricType::GAUGE, scale: 1, read }
}

/// Returns a histogram of durations. They are given in microseconds and written in seconds.
pub(super) const fn histogram(name: &'static str, help: &'static str, read: Read) -> Family {
    Family { name, help, kind: MetricType::HISTOGRAM, scale: 1_000_000, read }
}

impl Family {
    /// Returns the metric with values in a smaller unit. One base unit has `scale` of them.
    pub(super) const fn in_parts(mut self, scale: u64) -> Self {
        self.scale = scale;
        self
    }

    /// Returns the metric with its present samples, or `None` if it has none.
    pub(super) fn collect(&self, sources: &Sources<'_>) -> Option<MetricFamily> {
        let Sources { status, level, health, access, host, tails, problems, cuts } = *sources;
        let mut out = Samples { family: self, metrics: Vec::new() };
        match &self.read {
            Read::Node(read) => out.put(&[], read(status)),
            Read::Core(read) => {
                status.cores.iter().for_each(|core| out.put(&[("core", &core.core)], read(core)));
            }
            Read::Group(read) => {
                status.groups.iter().for_each(|group| out.put(&[("group", &group.group)], read(group)));
            }
            Read::Shard(read) => {
                status.shards.iter().for_each(|shard| out.put(&[("shard", &shard.shard)], read(shard)));
            }
            Read::Bucket(read) => {
                for row in &host.buckets {
                    read(row).into_iter().for_each(|value| out.put(&[("bucket", &row.name)], value));
                }
            }
            Read::Counts(label, read) => {
                for shard in &status.shards {
                    for CountStatus { what, count } in read(shard) {
                        out.put(&[("shard", &shard.shard), (label, what)], *count);
                    }
                }
            }
            Read::Peer(read) => {
                for shard in &status.shards {
                    for peer in &shard.transfers.peers {
                        if let Some(value) = read(shard, peer) {
                            out.put(&[("shard", &shard.shard), ("peer", &peer.node)], value);
                        }
                    }
                }
            }
            Read::Lengths(read) => {
                status.shards.iter().for_each(|shard| out.lengths(&[("shard", &shard.shard)], read(shard)));
            }
            Read::Each(write) => write(status, &mut out),
            Read::Health(read) => {
                for shard in health {
                    if let Some(value) = read(shard) {
                        out.put(&[("shard", &shard.shard)], value);
                    }
                }
            }
            Read::Cuts(read) => {
                let values = cuts.iter().filter_map(|cuts| Some((cuts.shard, read(cuts)?)));
                values.for_each(|(shard, value)| out.put(&[("shard", &shard)], value));
            }
            Read::Level(write) => write(level, &mut out),
            Read::Access(write) => write(access, &mut out),
            Read::Problems(write) => write(problems, &mut out),
            Read::Host(write) => write(host, &mut out),
            Read::S3(write) => host.s3.iter().for_each(|s3| write(s3, &mut out)),
            Read::Tails(write) => write(tails, &mut out),
        }
        out.finish()
    }
}

impl Samples<'_> {
    /// Adds one sample.
    pub(super) fn put(&mut self, labels: &[Label<'_>], value: u64) {
        self.put_exact(labels, self.in_base_unit(value));
    }

    /// Adds one sample whose value has the base unit, and may be infinite.
    pub(super) fn put_exact(&mut self, labels: &[Label<'_>], value: f64) {
        let mut metric = labelled(labels);
        if self.family.kind == MetricType::COUNTER {
            let mut counter = Counter::default();
            counter.set_value(value);
            metric.set_counter(counter);
        } else {
            let mut gauge = Gauge::default();
            gauge.set_value(value);
            metric.set_gauge(gauge);
        }
        self.metrics.push(metric);
    }

    /// Adds one histogram. Each bucket includes the counts of those before it.
    pub(super) fn lengths(&mut self, labels: &[Label<'_>], lengths: &HistogramStatus) {
        let mut buckets = Vec::new();
        let mut count = 0;
        for (bound, more) in lengths.bounds_micros.iter().zip(&lengths.counts) {
            count += more;
            let mut bucket = Bucket::default();
            bucket.set_upper_bound(self.in_base_unit(*bound));
            bucket.set_cumulative_count(count);
            buckets.push(bucket);
        }
        let mut histogram = Histogram::default();
        histogram.set_bucket(buckets);
        histogram.set_sample_count(lengths.counts.iter().sum());
        histogram.set_sample_sum(self.in_base_unit(lengths.sum_micros));
        let mut metric = labelled(labels);
        metric.set_histogram(histogram);
        self.metrics.push(metric);
    }

    fn in_base_unit(&self, value: u64) -> f64 {
        value as f64 / self.family.scale as f64
    }

    fn finish(self) -> Option<MetricFamily> {
        if self.metrics.is_empty() {
            return None;
        }
        let mut family = MetricFamily::default();
        family.set_name(self.family.name.to_owned());
        family.set_help(self.family.help.to_owned());
        family.set_field_type(self.family.kind);
        family.set_metric(self.metrics);
        Some(family)
    }
}

fn labelled(labels: &[Label<'_>]) -> Metric {
    let pairs = labels.iter().map(|(name, value)| {
        let mut pair = LabelPair::default();
        pair.set_name((*name).to_owned());
        pair.set_value(value.to_string());
        pair
    });
    let mut metric = Metric::default();
    metric.set_label(pairs.collect());
    metric
}

/// Space on a disk.
#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Disk {
    /// Bytes that are free for the node.
    pub free: u64,
    /// Size of the disk in bytes.
    pub total: u64,
}

impl Disk {
    pub fn of(root: &Path) -> Option<Self> {
        let facts = rustix::fs::statvfs(root).ok()?;
        Some(Self { free: facts.f_bavail * facts.f_frsize, total: facts.f_blocks * facts.f_frsize })
    }
}

#[cfg(test)]
mod tests {
    use prometheus::TextEncoder;

    use super::*;

    const UNREAD: Read = Read::Node(|_| 0);

    fn lines(family: &Family, add: impl FnOnce(&mut Samples<'_>)) -> Vec<String> {
        let mut samples = Samples { family, metrics: Vec::new() };
        add(&mut samples);
        let text = TextEncoder::new().encode_to_string(samples.finish().as_slice()).expect("encoded");
        text.lines().map(str::to_owned).collect()
    }

    #[test]
    fn a_counter_has_its_name_and_its_help_as_declared_and_its_value_in_the_base_unit() {
        let family = counter("ringway_x_seconds_total", "Some time.", UNREAD).in_parts(1000);
        let expected = [
            "# HELP ringway_x_seconds_total Some time.",
            "# TYPE ringway_x_seconds_total counter",
            "ringway_x_seconds_total 1799000000.001",
        ];
        assert_eq!(lines(&family, |out| out.put(&[], 1_799_000_000_001)), expected);
    }

    #[test]
    fn a_metric_without_samples_is_left_out() {
        assert_eq!(lines(&gauge("ringway_x", "x", UNREAD), |_| {}), [""; 0]);
    }

    #[test]
    fn a_labels_value_cannot_end_its_label_or_its_line() {
        let found =
            lines(&gauge("ringway_x", "x", UNREAD), |out| out.put(&[("a", &"\\\"}\n1"), ("b", &2)], 7));
        assert_eq!(found[2..], [r#"ringway_x{a="\\\"}\n1",b="2"} 7"#]);
    }

    /// Prometheus 2 takes `le="1"` and `le="1.0"` for different series.
    #[test]
    fn histogram_buckets_are_cumulative_and_whole_bounds_have_no_fraction() {
        let lengths = HistogramStatus {
            bounds_micros: vec![500, 1_000_000],
            counts: vec![3, 0, 4],
            sum_micros: 9_000_500,
        };
        let found = lines(&histogram("ringway_x_seconds", "x", UNREAD), |out| {
            out.lengths(&[("shard", &0)], &lengths)
        });
        let expected = [
            "ringway_x_seconds_bucket{shard=\"0\",le=\"0.0005\"} 3",
            "ringway_x_seconds_bucket{shard=\"0\",le=\"1\"} 3",
            "ringway_x_seconds_bucket{shard=\"0\",le=\"+Inf\"} 7",
            "ringway_x_seconds_sum{shard=\"0\"} 9.0005",
            "ringway_x_seconds_count{shard=\"0\"} 7",
        ];
        assert_eq!(found[2..], expected);
    }
}
