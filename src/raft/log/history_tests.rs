//! Random histories of a log with small files: after each start it has what a plain list has.

use openraft::storage::{RaftLogReader, RaftLogStorage, RaftLogStorageExt};

use crate::base::ids::GroupId;
use crate::base::wire::chance::Chance;
use crate::raft::testing::{on_core, open, scratch};
use crate::raft::types::{Entry, LogPosition};

use super::tests::entry;
use super::*;

const FILE_BYTES: u64 = 32 * 1024;

async fn opened(folder: &tempfile::TempDir) -> Result<Log, LogOpenError> {
    Log::open(open(folder).await, GroupId(3), FILE_BYTES).await
}

/// A truncation that reached back into an older file was refused as damage once that file was purged.
#[test]
fn appends_truncations_and_purges_in_any_order_survive_a_start() {
    for seed in 1..=12 {
        let folder = scratch();
        let mut chance = Chance(seed);
        on_core(async {
            let mut log = opened(&folder).await.expect("the log opens");
            let mut entries = Vec::<Entry>::new();
            let mut purged = LogPosition::START;
            let mut term = 1;
            for step in 0..40 {
                let last = purged.index.0 + entries.len() as u64;
                match chance.below(6) {
                    0 if !entries.is_empty() => {
                        let keep = chance.below(entries.len() as u64 + 1) as usize;
                        entries.truncate(keep);
                        let to = entries.last().map_or(purged, LogPosition::of_entry);
                        log.truncate_after(to.log_id()).await.expect("truncated");
                        term += 1;
                    }
                    1 if !entries.is_empty() => {
                        let count = 1 + chance.below(entries.len() as u64) as usize;
                        purged = LogPosition::of_entry(&entries[count - 1]);
                        log.purge(purged.log_id().expect("an entry")).await.expect("purged");
                        entries.drain(..count);
                    }
                    2 => {
                        log.close().await.expect("closed");
                        log = opened(&folder).await.unwrap_or_else(|error| {
                            panic!("seed {seed}, step {step}: {error}");
                        });
                    }
                    _ => {
                        let bytes = 1 + chance.below(9000) as usize;
                        let more = (0..1 + chance.below(3)).map(|n| entry(term, last + 1 + n, bytes));
                        let more: Vec<Entry> = more.collect();
                        log.blocking_append(more.clone()).await.expect("appended");
                        entries.extend(more);
                    }
                }
                let found = log.try_get_log_entries(..).await.expect("they read back");
                assert_eq!(found, entries, "seed {seed}, step {step}");
            }
            log.close().await.expect("closed");
        });
    }
}
