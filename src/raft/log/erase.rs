//! Calls by which the bytes of old entries leave the disk. A purge alone leaves them in the file that the log writes.

use super::error::LogStopped;
use super::store::Log;

impl Log {
    /// Goes on in a new file. Returns the number of the last file with records from before the call, or `None` if the
    /// disk has no room for a new one.
    pub(in crate::raft) async fn end_file(&self) -> Result<Option<u64>, LogStopped> {
        let newest = || self.0.state.borrow().files.back().map(|file| file.number);
        self.written().await?;
        let ended = newest();
        self.0.state.borrow_mut().file_to_end = ended;
        self.written().await?;
        Ok(ended.filter(|_| newest() > ended))
    }

    /// Returns whether the files up to this number are removed durably.
    pub(in crate::raft) fn has_removed_files(&self, to: u64) -> bool {
        self.0.state.borrow().files.front().is_none_or(|first| first.number > to)
    }
}
