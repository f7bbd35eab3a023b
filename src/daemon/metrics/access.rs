//! Metrics of the encryption of connections.

use super::family::{Family, Read, gauge};

pub(super) const FAMILIES: &[Family] = &[
    gauge(
        "ringway_certificate_end_timestamp_seconds",
        "Time at which the node's certificate ends, in seconds since 1970. Missing if it has none.",
        Read::Access(|access, out| access.certificate_ends.iter().for_each(|end| out.put(&[], *end))),
    ),
    gauge(
        "ringway_plain_connections",
        "Connections without TLS of a node that has a certificate.",
        Read::Access(|access, out| out.put(&[], access.plain.len() as u64)),
    ),
];
