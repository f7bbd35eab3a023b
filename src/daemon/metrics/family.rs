//! Writes the status of a node in the text format 0.0.4 of Prometheus.
//!
//! The status has whole numbers in its own units. They are written in the base unit without rounding. Labels have few
//! values: cores, groups, shards, members, buckets, and words of closed lists. Keys and segments are never labels.

use std::fmt::{self, Display, Write};
use std::path::Path;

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
    pub s3: Option<S3Status>,
    pub buckets: Vec<BucketRow>,
}

/// Metric with its name, its description and the source of its values.
pub(super) struct Family {
    pub(super) name: &'static str,
    pub(super) help: &'static str,
    pub(super) kind: Kind,
    /// Number of the values' units in one base unit.
    scale: u64,
    read: Read,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Counter,
    Gauge,
    Histogram,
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
    text: &'a mut String,
}

/// Returns a metric that only grows, from 0 at the node's start.
pub(super) const fn counter(name: &'static str, help: &'static str, read: Read) -> Family {
    Family { name, help, kind: Kind::Counter, scale: 1, read }
}

/// Returns a metric with a current value, which may fall.
pub(super) const fn gauge(name: &'static str, help: &'static str, read: Read) -> Family {
    Family { name, help, kind: Kind::Gauge, scale: 1, read }
}

/// Returns a histogram of durations. They are given in microseconds and written in seconds.
pub(super) const fn histogram(name: &'static str, help: &'static str, read: Read) -> Family {
    Family { name, help, kind: Kind::Histogram, scale: 1_000_000, read }
}

impl Family {
    /// Returns the metric with values in a smaller unit. One base unit has `scale` of them.
    pub(super) const fn in_parts(mut self, scale: u64) -> Self {
        self.scale = scale;
        self
    }

    pub(super) fn write(&self, sources: &Sources<'_>, text: &mut String) {
        let Sources { status, level, health, access, host, tails, problems, cuts } = *sources;
        let kind = match self.kind {
            Kind::Counter => "counter",
            Kind::Gauge => "gauge",
            Kind::Histogram => "histogram",
        };
        let name = self.name;
        let help = self.help;
        put(text, format_args!("# HELP {name} {help}\n# TYPE {name} {kind}\n"));
        let mut out = Samples { family: self, text };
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
    }
}

impl Samples<'_> {
    /// Writes one sample.
    pub(super) fn put(&mut self, labels: &[Label<'_>], value: u64) {
        self.line("", labels, value, self.family.scale);
    }

    /// Writes the samples of one histogram. Each bucket includes the counts of those before it.
    pub(super) fn lengths(&mut self, labels: &[Label<'_>], lengths: &HistogramStatus) {
        let scale = self.family.scale;
        let mut count = 0;
        let bounds = lengths.bounds_micros.iter().map(|bound| decimal(*bound, scale));
        for (bound, more) in bounds.chain(["+Inf".to_owned()]).zip(&lengths.counts) {
            count += more;
            self.line("_bucket", &[labels, &[("le", &bound)]].concat(), count, 1);
        }
        self.line("_sum", labels, lengths.sum_micros, scale);
        self.line("_count", labels, count, 1);
    }

    fn line(&mut self, suffix: &str, labels: &[Label<'_>], value: u64, scale: u64) {
        put(self.text, format_args!("{}{suffix}", self.family.name));
        for (place, (name, value)) in labels.iter().enumerate() {
            let before = if place == 0 { '{' } else { ',' };
            put(self.text, format_args!("{before}{name}=\"{}\"", escape(&value.to_string())));
        }
        let after = if labels.is_empty() { "" } else { "}" };
        put(self.text, format_args!("{after} {}\n", decimal(value, scale)));
    }
}

fn put(text: &mut String, what: fmt::Arguments<'_>) {
    text.write_fmt(what).expect("memory takes all text");
}

/// Escapes the value of a label.
fn escape(value: &str) -> String {
    value.replace('\\', r"\\").replace('"', "\\\"").replace('\n', r"\n")
}

/// Returns `value / scale` as a decimal number. `scale` is a power of ten.
fn decimal(value: u64, scale: u64) -> String {
    let whole = value / scale;
    let rest = value % scale;
    if rest == 0 {
        return whole.to_string();
    }
    let digits = usize::try_from(scale.ilog10()).unwrap_or_default();
    format!("{whole}.{rest:0digits$}").trim_end_matches('0').to_owned()
}

/// Space on a disk.
#[derive(Serialize, Deserialize)]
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
    use super::*;

    #[test]
    fn parts_of_the_base_unit_are_written_without_rounding() {
        let cases = [
            (0, 1000, "0"),
            (1, 1, "1"),
            (1500, 1000, "1.5"),
            (500, 1_000_000, "0.0005"),
            (2_000_001, 1_000_000, "2.000001"),
            (u64::MAX, 1, "18446744073709551615"),
        ];
        for (value, scale, expected) in cases {
            assert_eq!(decimal(value, scale), expected);
        }
    }

    #[test]
    fn a_labels_value_cannot_end_its_label_or_its_line() {
        let family = gauge("ringway_x", "x", Read::Node(|_| 0));
        let mut text = String::new();
        Samples { family: &family, text: &mut text }.put(&[("a", &"\\\"}\n1"), ("b", &2)], 7);
        assert_eq!(text, "ringway_x{a=\"\\\\\\\"}\\n1\",b=\"2\"} 7\n");
    }

    #[test]
    fn histogram_buckets_are_cumulative() {
        let family = histogram("ringway_x_seconds", "x", Read::Node(|_| 0));
        let mut text = String::new();
        let lengths = HistogramStatus {
            bounds_micros: vec![500, 2_500_000],
            counts: vec![3, 0, 4],
            sum_micros: 9_000_500,
        };
        Samples { family: &family, text: &mut text }.lengths(&[("shard", &0)], &lengths);
        let expected = [
            "ringway_x_seconds_bucket{shard=\"0\",le=\"0.0005\"} 3",
            "ringway_x_seconds_bucket{shard=\"0\",le=\"2.5\"} 3",
            "ringway_x_seconds_bucket{shard=\"0\",le=\"+Inf\"} 7",
            "ringway_x_seconds_sum{shard=\"0\"} 9.0005",
            "ringway_x_seconds_count{shard=\"0\"} 7\n",
        ];
        assert_eq!(text, expected.join("\n"));
    }
}
