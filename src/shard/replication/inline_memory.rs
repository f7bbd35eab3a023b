//! Keeps the commands in memory whose small files wait to land. During a burst, they leave the log's cache before their
//! turn, and reading them back competes with the writes.

use std::cell::Cell;
use std::collections::BTreeMap;

use crate::base::ids::LogIndex;
use crate::raft::CommandBytes;

/// Bytes of such commands in all shards of one core. Further ones are read from the log.
const CORE_BYTES_MAX: usize = 32 << 20;

thread_local! {
    static CORE_BYTES: Cell<usize> = const { Cell::new(0) };
}

/// Commands of one shard by their log indexes.
#[derive(Default)]
pub(crate) struct InlineMemory(BTreeMap<LogIndex, Counted>);

struct Counted(CommandBytes);

impl InlineMemory {
    /// Keeps an applied command if the core has room for it.
    pub(super) fn keep(&mut self, index: LogIndex, command: impl FnOnce() -> Option<CommandBytes>) {
        if CORE_BYTES.get() < CORE_BYTES_MAX
            && !self.0.contains_key(&index)
            && let Some(command) = command()
        {
            CORE_BYTES.set(CORE_BYTES.get() + command.len());
            self.0.insert(index, Counted(command));
        }
    }

    /// Drops the commands before an index, or all.
    pub(super) fn drop_before(&mut self, first: Option<LogIndex>) {
        self.0 = first.map(|first| self.0.split_off(&first)).unwrap_or_default();
    }

    pub(super) fn get(&self, index: LogIndex) -> Option<CommandBytes> {
        self.0.get(&index).map(|kept| kept.0.clone())
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        CORE_BYTES.set(CORE_BYTES.get() - self.0.len());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shards_of_a_core_share_one_limit_and_dropped_commands_make_room() {
        let command = CommandBytes::copy_of(&vec![0; CORE_BYTES_MAX / 16]);
        let fill = |memory: &mut InlineMemory| {
            (0..40).for_each(|index| memory.keep(LogIndex(index / 2), || Some(command.clone())));
            memory.0.len()
        };
        let (mut one, mut other) = Default::default();
        assert_eq!((fill(&mut one), fill(&mut other)), (16, 0));
        one.drop_before(Some(LogIndex(5)));
        assert!(one.get(LogIndex(4)).is_none() && one.get(LogIndex(5)).is_some());
        assert_eq!(fill(&mut other), 5);
        drop(one);
        assert_eq!(fill(&mut other), 16);
    }
}
