//! Lets the survivor of a recovery go on from its directory, if no node has the files of the last cut.
//!
//! The manifest may have the head of a cut that the survivor was still fetching. Landing that cut would put markers
//! without their data in the place of a whole state.

use super::host::Host;
use super::keeper::Keeper;
use super::trouble::Trouble;
use crate::base::log_target;
use crate::flows::cut_format::format::Head;

impl<H: Host> Keeper<H> {
    /// Returns whether the directory has an earlier cut from before a recovery, and an engine may run here.
    pub(super) fn is_survivor_behind(&self, head: Head) -> bool {
        let position = self.memory.position;
        self.section.is_some()
            && position.landed.is_some()
            && position.generation != self.generation
            && position.number < head.summary.number
            && self.head_generation != self.generation
    }

    /// Waits for the pieces that the directory lacks, and goes on without the cut if one of them is lost.
    pub(super) async fn await_or_go_on(&mut self, head: Head) -> Result<(), Trouble> {
        self.follow(&self.tree.patterns.clone())?;
        self.look()?;
        let entries = self.differing.iter().filter_map(|path| self.tree.entries.get_key_value(path));
        for piece in
            Vec::from_iter(entries.flat_map(|(of, entry)| entry.pieces().iter().map(|one| one.path(of))))
        {
            if self.await_segment(head, &piece, true).await?.is_none() {
                return self.go_on_without(&piece);
            }
        }
        Ok(())
    }

    /// Takes the directory for an engine's work after the last cut, so that the next cut has it as it is.
    pub(super) fn go_on_without(&mut self, lost: &str) -> Result<(), Trouble> {
        let shard = self.shard.id();
        let cut = self.memory.position.number;
        tracing::warn!(
            target: log_target::CUTS,
            %shard,
            cut,
            lost,
            "a recovery has lost a part of the last cut; an earlier one goes on"
        );
        (self.tree.is_broken, self.abandoned) = (true, self.tree.head);
        self.begin_anew();
        let writer = self.new_writer();
        self.store_position(Some(writer))?;
        Err(Trouble::Outdated)
    }
}
