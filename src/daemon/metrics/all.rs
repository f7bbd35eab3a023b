//! Text of `/metrics`, from the tables of all topics.

use prometheus::TextEncoder;

use super::family::{Family, Sources};
use super::{buckets, cuts, host, node, s3, shards, tails};

/// Content type of the HTTP answer.
pub(crate) const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// Returns all metrics, in the order of the output.
fn all() -> impl Iterator<Item = &'static Family> {
    let first = node::FAMILIES.iter().chain(host::FAMILIES);
    first
        .chain(shards::FAMILIES)
        .chain(tails::FAMILIES)
        .chain(cuts::FAMILIES)
        .chain(s3::FAMILIES)
        .chain(buckets::FAMILIES)
}

/// Returns the text of all metrics.
pub fn text(sources: &Sources<'_>) -> String {
    let families = Vec::from_iter(all().filter_map(|family| family.collect(sources)));
    TextEncoder::new().encode_to_string(&families).expect("each metric has a name and a sample")
}

#[cfg(test)]
mod tests {
    use prometheus::proto::MetricType;

    use super::*;

    /// The names follow the conventions of Prometheus. `tests/system/cluster/metrics.rs` checks the output of a
    /// running node.
    #[test]
    fn names_follow_the_conventions_and_are_unique() {
        let mut names = std::collections::BTreeSet::new();
        for Family { name, help, kind, .. } in all() {
            assert!(names.insert(name), "{name} twice");
            let is_plain = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'_';
            assert!(name.starts_with("ringway_") && name.bytes().all(is_plain), "{name}");
            assert_eq!(*kind == MetricType::COUNTER, name.ends_with("_total"), "{name}");
            assert!(*kind != MetricType::HISTOGRAM || name.ends_with("_seconds"), "{name}");
            assert!(
                !["_millis", "_micros", "_count", "_sum"].iter().any(|end| name.ends_with(end)),
                "{name}"
            );
            assert!(help.ends_with('.') && !help.contains(['\n', '\\']), "{name}: {help}");
        }
    }
}
