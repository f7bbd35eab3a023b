//! Compares the answers of the journal with its list on a node, and in a backup.

use std::collections::BTreeMap;
use std::iter::once;

use super::{Entry, NAME, decode, digest};
use crate::copies::log_records;
use crate::history::{Appends, History};
use crate::notes::JournalRead;

/// Answered calls of the journal's clients.
#[derive(Default)]
pub struct Calls {
    pub appends: Appends,
    pub reads: Vec<JournalRead>,
}

impl Calls {
    /// Checks a node's list after the last call. Each read has to be a beginning of it, with everything that was
    /// acknowledged or read before.
    pub fn check_list(&self, list: &[Entry]) -> Result<(), String> {
        self.appends.check(list, u64::MAX)?;
        let digests = list.iter().scan(0, |sum, entry| {
            *sum = digest(*sum, entry);
            Some(*sum)
        });
        let digests = Vec::from_iter(once(0).chain(digests));
        // Each answer tells that the list has this length from then on.
        let appended =
            list.iter().zip(1..).filter_map(|((id, _), len)| Some((self.appends.0[id].answer?.0, len)));
        let mut lengths =
            Vec::from_iter(appended.chain(self.reads.iter().map(|read| (read.ended, read.len))));
        lengths.sort_unstable();
        for at in 1..lengths.len() {
            lengths[at].1 = lengths[at].1.max(lengths[at - 1].1);
        }
        for read in &self.reads {
            if digests.get(read.len) != Some(&read.digest) {
                return Err(format!("{read:?} is no beginning of the list"));
            }
            let earlier = &lengths[..lengths.partition_point(|(ended, _)| *ended < read.began)];
            if let Some((_, len)) = earlier.last().filter(|(_, len)| *len > read.len) {
                return Err(format!("{read:?} is stale: the list had {len} entries"));
            }
        }
        Ok(())
    }
}

/// Checks the list that a node has at the end, and that the check can fail.
pub fn node(history: &History, list: &[Entry]) -> Result<(), String> {
    let calls = &history.journal;
    calls.check_list(list)?;
    let last = *calls.reads.iter().max_by_key(|read| read.len).expect("the journal was read");
    let stale = JournalRead { len: 0, digest: 0, ..last };
    for (name, read) in [("stale", stale), ("wrong", JournalRead { digest: !last.digest, ..last })] {
        let bad = Calls { appends: calls.appends.clone(), reads: vec![read] };
        assert!(bad.check_list(list).is_err(), "a {name} read passes the check; give more --calls");
    }
    Ok(())
}

/// Checks the restored files of the journal's shard. They have to have all that was acknowledged before `began`.
pub fn backup(history: &History, files: &BTreeMap<String, Vec<u8>>, began: u64) -> Result<(), String> {
    let folder = format!("{NAME}/files/");
    let own = files.iter().filter(|(path, _)| path.starts_with(&folder));
    let mut list = Vec::from_iter(own.flat_map(|(_, bytes)| decode(bytes)));
    let checkpoint = list.last().map(|(_, position)| *position);
    let records = files.iter().filter_map(|(path, bytes)| log_records(path, bytes)).flatten();
    list.extend(records.filter(|(_, position)| Some(*position) > checkpoint));
    history.journal.appends.check(&list, began)
}
