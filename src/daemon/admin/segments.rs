//! Route that lists a manifest. It is the only one with a query.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use super::current::become_current;
use super::formats::{BodyFormat, Received};
use super::health::{self, SegmentRows};
use crate::base::ids::ShardId;
use crate::daemon::http::{Refusal, invalid, not_found, unavailable};
use crate::handles::engine::Engine;

/// Characters that a client escapes in a path.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~').remove(b'/');

/// Parameters of a page of a manifest.
#[derive(PartialEq, Eq, Debug)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct SegmentsQuery {
    /// Number of the shard.
    #[cfg_attr(test, schemars(default))]
    pub shard: u32,
    /// Path after which the page begins, percent-encoded.
    pub after: Option<String>,
    /// Largest number of segments: at most 1000, which is the default.
    #[cfg_attr(test, schemars(default))]
    pub limit: usize,
    /// Takes the node's own state. By default the answer is current, or 503 (docs/reference/files.md#current-answers).
    #[cfg_attr(test, schemars(default))]
    pub stale: bool,
}

impl BodyFormat for SegmentsQuery {
    fn encode(&self) -> Result<Vec<u8>, serde_json::Error> {
        let Self { shard, after, limit, stale } = self;
        let after = after.as_ref().map(|path| format!("&after={}", utf8_percent_encode(path, ESCAPED)));
        // A node of 0.1.19 refuses this parameter.
        let stale = if *stale { "&stale=true" } else { "" };
        Ok(format!("shard={shard}&limit={limit}{}{stale}", after.unwrap_or_default()).into_bytes())
    }

    fn decode(bytes: &Received) -> Result<Self, Refusal> {
        let text = String::from_utf8_lossy(bytes);
        let mut query = Self { shard: 0, after: None, limit: 1000, stale: false };
        for (key, value) in text.split('&').filter_map(|pair| pair.split_once('=')) {
            let no_number = |_| invalid(format!("{key} must be a number"));
            match key {
                "shard" => query.shard = value.parse().map_err(no_number)?,
                "limit" => query.limit = value.parse().map_err(no_number)?,
                "stale" => query.stale = value.parse().map_err(|_| invalid("stale is true or false"))?,
                "after" => {
                    let path = percent_decode_str(value).decode_utf8();
                    query.after = Some(path.map_err(|_| invalid("after is not a path"))?.into_owned());
                }
                _ => return Err(invalid(format!("{key} is not a parameter"))),
            }
        }
        Ok(query)
    }
}

pub(super) fn page(engine: &Engine, query: SegmentsQuery) -> Result<SegmentRows, Refusal> {
    let SegmentsQuery { shard, after, limit, stale } = query;
    let shard = engine.shard(ShardId(shard)).map_err(not_found)?;
    become_current(&shard, stale)?;
    health::segments(&shard, after, limit, !stale).map_err(unavailable)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_query_arrives_as_it_was_sent_and_a_wrong_one_is_refused() {
        let query = SegmentsQuery { shard: 7, after: Some("a b/ü&+=%".to_owned()), limit: 3, stale: false };
        let text = query.encode().expect("plain values");
        assert_eq!(text, b"shard=7&limit=3&after=a%20b/%C3%BC%26%2B%3D%25");
        assert_eq!(SegmentsQuery::decode(&text.into()).ok(), Some(query));
        let usual = SegmentsQuery { shard: 0, after: Some("a+b".to_owned()), limit: 1000, stale: true };
        assert_eq!(SegmentsQuery::decode(&"after=a+b&stale=true".into()).ok(), Some(usual));
        for wrong in ["after=%ff", "shard=-1", "limit=many", "stale=1", "other=1"] {
            assert_eq!(
                SegmentsQuery::decode(&wrong.into()).err().map(|refusal| refusal.status),
                Some(400),
                "{wrong}"
            );
        }
    }
}
