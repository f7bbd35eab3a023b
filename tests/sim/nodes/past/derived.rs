//! State of a bucket after an entry, as a restore derives it from the pages of manifests.

use std::collections::BTreeMap;
use std::sync::Arc;

use ringway::internal::buckets::{BUCKET_RECORDS, Derivation, kept_page, live_page};
use ringway::manifest::State;
use ringway::{Digest, LogIndex};

use crate::nodes::checks::Found;
use crate::nodes::tails::found;

/// Derivation that has read the live keys.
pub struct Derived {
    bucket: String,
    index: LogIndex,
    derivation: Derivation,
}

impl Derived {
    /// Reads the live keys of a manifest that has applied the entry.
    pub fn begin(state: &State, bucket: &str, index: LogIndex) -> Self {
        let mut derivation = Derivation::after(index.0);
        let record = format!("{BUCKET_RECORDS}{bucket}");
        let records = live_page(state, &record, &record).versions;
        for (version, born_at) in records.iter().filter(|(version, _)| version.path == record) {
            derivation.add_live(version, *born_at);
        }
        let keys = format!("{bucket}/");
        let mut next = Some(keys.clone());
        while let Some(from) = next {
            let page = live_page(state, &keys, &from);
            page.versions.iter().for_each(|(version, born_at)| derivation.add_live(version, *born_at));
            next = page.versions.last().filter(|_| page.has_more).map(|(last, _)| format!("{}\0", last.path));
        }
        Self { bucket: bucket.to_owned(), index, derivation }
    }

    /// Reads the versions of the same manifest or a later one, and checks that the state has these contents.
    pub fn check(mut self, state: &State, expected: &BTreeMap<Arc<str>, Digest>) -> Result<(), Found> {
        let mut after = (self.index.0, u32::MAX);
        let horizon = loop {
            let page = kept_page(state, &self.bucket, "", after).expect("the shard has switched");
            page.versions.iter().for_each(|kept| self.derivation.add_kept(kept));
            let Some(next) = page.next else { break page.horizon };
            after = next;
        };
        let derived = self.derivation.finish(horizon);
        let contents = Vec::from_iter(derived.versions.into_iter().map(|(key, version)| (key, version.root)));
        let wanted = Vec::from_iter(expected.iter().map(|(key, root)| (key.to_string(), root.to_string())));
        if derived.gap.is_some() || contents != wanted {
            let what = format!("a restore of {} to {} finds {contents:?}", self.bucket, self.index);
            return Err(found("past", format!("{what} and {:?}, and the model {wanted:?}", derived.gap)));
        }
        Ok(())
    }
}
