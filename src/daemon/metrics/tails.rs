//! Metrics of growing files. Paths are no labels: a file is new each time, so the samples are those of a shard.

use super::family::{Family, Read, gauge};

pub(super) const FAMILIES: &[Family] = &[
    gauge(
        "ringway_tail_files",
        "Growing files on this node.",
        Read::Tails(|tails, out| {
            out.put(&[], tails.tails.iter().filter(|tail| !tail.is_missing).count() as u64)
        }),
    ),
    gauge(
        "ringway_tail_replica_lag_bytes",
        "Bytes of the growing files that this node writes and that a member lacks.",
        Read::Tails(|tails, out| {
            let mut lags = std::collections::BTreeMap::new();
            for tail in &tails.tails {
                for replica in &tail.replicas {
                    *lags.entry((tail.shard, replica.node)).or_insert(0) +=
                        tail.end.saturating_sub(replica.received);
                }
            }
            lags.iter().for_each(|((shard, peer), lag)| out.put(&[("shard", shard), ("peer", peer)], *lag));
        }),
    ),
    gauge(
        "ringway_tail_reader_lag_bytes",
        "Bytes of its growing file that a reader lacks.",
        Read::Tails(|tails, out| {
            for reader in &tails.readers {
                out.put(&[("shard", &reader.shard), ("reader", &reader.name)], reader.lag_bytes);
            }
        }),
    ),
    gauge(
        "ringway_tail_reader_lag_seconds",
        "Time since the first byte was appended that a reader lacks; 0 if it lacks none.",
        Read::Tails(|tails, out| {
            for reader in &tails.readers {
                out.put(&[("shard", &reader.shard), ("reader", &reader.name)], reader.lag_millis);
            }
        }),
    )
    .in_parts(1000),
];
