//! Asks the holders of a shard what their manifest has of one bucket.
//!
//! Each answer is as current as a `get`, so any holder may give the next page. The pages are of different moments.

use std::cell::RefCell;
use std::collections::BTreeSet;

use serde::de::DeserializeOwned;

use super::members::{self, Question, ask};
use crate::base::ids::{NodeId, ShardId};
use crate::daemon::http::{Refusal, unavailable};
use crate::handles::engine::Engine;
use crate::s3::record_of;
use crate::shard::types::buckets::{Horizon, KeptPage, KeptVersion, LivePage, VersionId};

/// Most ids in one question.
const IDS_MAX: usize = 8192;

/// Part of a shard's manifest that has the record of a bucket, and its keys with a prefix.
pub(super) struct Manifest<'a> {
    pub(super) engine: &'a Engine,
    pub(super) shard: ShardId,
    pub(super) bucket: &'a str,
    pub(super) prefix: &'a str,
    /// Holders of the shard. The first one has given the last answer.
    holders: RefCell<Vec<NodeId>>,
}

impl<'a> Manifest<'a> {
    pub(super) fn new(engine: &'a Engine, shard: ShardId, bucket: &'a str, prefix: &'a str) -> Self {
        Self { engine, shard, bucket, prefix, holders: RefCell::default() }
    }

    /// Returns the record of the bucket, with the index, the clock and the horizon of the present.
    pub(super) fn head(&self) -> Result<LivePage, Refusal> {
        let record = record_of(self.bucket);
        let mut page = self.live_page(&record, record.clone())?;
        page.versions.retain(|(version, _)| version.path == record);
        Ok(page)
    }

    /// Returns the record and the keys. The index, the clock and the horizon are those of the last page.
    pub(super) fn live(&self) -> Result<LivePage, Refusal> {
        let mut versions = self.head()?.versions;
        let keys = format!("{}/{}", self.bucket, self.prefix);
        let mut from = keys.clone();
        loop {
            let mut page = self.live_page(&keys, from)?;
            from = page.versions.last().map(|(last, _)| format!("{}\0", last.path)).unwrap_or_default();
            versions.append(&mut page.versions);
            if !page.has_more {
                return Ok(LivePage { versions, ..page });
            }
        }
    }

    /// Visits at least the kept versions that the entries after one index have removed, up to another index. Returns
    /// the horizon after that. Only a shard that has a horizon may be asked.
    pub(super) fn kept(
        &self,
        after: u64,
        until: u64,
        mut visit: impl FnMut(KeptVersion),
    ) -> Result<Horizon, Refusal> {
        let mut after = (after, u32::MAX);
        loop {
            let KeptPage { versions, next, horizon } = self.ask(&Question::Kept {
                shard: self.shard.0,
                bucket: self.bucket.to_owned(),
                prefix: self.prefix.to_owned(),
                after,
            })?;
            versions.into_iter().for_each(&mut visit);
            match next.filter(|next| next.0 <= until) {
                Some(next) => after = next,
                None => return Ok(horizon),
            }
        }
    }

    /// Returns those of some versions that no answering holder has, and the reasons why other holders are silent. Only
    /// a shard that has a horizon may be asked.
    pub(super) fn absent(
        &self,
        mut ids: Vec<VersionId>,
    ) -> Result<(BTreeSet<VersionId>, Vec<String>), Refusal> {
        let holders = members::holders(self.engine, self.shard)?;
        let mut silent = Vec::new();
        for node in &holders {
            let ask_for = |ids: &[VersionId]| {
                let question = Question::Absent { shard: self.shard.0, ids: ids.to_vec() };
                ask::<Vec<VersionId>>(self.engine, *node, &question)
            };
            match ids.chunks(IDS_MAX).map(ask_for).collect::<Result<Vec<_>, _>>() {
                Ok(absent) => ids = absent.concat(),
                Err(refusal) if silent.len() + 1 == holders.len() => return Err(refusal),
                Err(refusal) => silent.push(refusal.to_string()),
            }
        }
        Ok((ids.into_iter().collect(), silent))
    }

    /// Returns the answer of the first holder that gives one.
    pub(super) fn ask<T: DeserializeOwned>(&self, question: &Question) -> Result<T, Refusal> {
        let mut holders = self.holders.borrow_mut();
        let mut refusal = unavailable(format!("no node has shard {}", self.shard));
        let last = holders.first().copied();
        if let Some(node) = last {
            match ask(self.engine, node, question) {
                Ok(answer) => return Ok(answer),
                Err(refused) => refusal = refused.context(format!("shard {}", self.shard)),
            }
        }
        // The shard may have moved.
        *holders = members::holders(self.engine, self.shard)?;
        holders.retain(|node| Some(*node) != last);
        for _ in 0..holders.len() {
            match ask(self.engine, holders[0], question) {
                Ok(answer) => return Ok(answer),
                Err(refused) => refusal = refused.context(format!("shard {}", self.shard)),
            }
            holders.rotate_left(1);
        }
        Err(refusal)
    }

    fn live_page(&self, prefix: &str, from: String) -> Result<LivePage, Refusal> {
        self.ask(&Question::Live { shard: self.shard.0, prefix: prefix.to_owned(), from })
    }
}
