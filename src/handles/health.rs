//! Calls about the health of a shard's segments on this node, and calls that bring a segment before they open it.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use super::admin::ShardAdmin;
use super::open_verified::open_verified;
use super::shard::{Segment, Shard};
use crate::base::ids::{Nanos, SegmentId};
use crate::node::calls::find::{Located, locate};
use crate::node::calls::health::{bring, figures, scrub};
use crate::node::state::request::{Need, from_now};
use crate::shard::types::absence::MissingFiles;
use crate::shard::types::error::LocateError;
use crate::shard::types::health::{ScrubReport, ShardHealth};
use crate::shard::types::lookup::SegmentRef;
use crate::shard::types::reply::Reply;
use crate::store::records::Facts;
use crate::store::segment::Identity;

impl Shard {
    /// Returns the time in seconds since 1970 at which this node last verified each path's segment, or `None` for a
    /// path whose segment is not here.
    #[doc(hidden)]
    pub fn verified_at(&self, paths: Vec<String>) -> Reply<Vec<Option<u64>>> {
        self.ask(async move |shard| {
            let machine = shard.group().machine();
            let state = machine.borrow();
            Ok(paths.iter().map(|path| shard.health.verified_at(state.by_path(path)?.id)).collect())
        })
    }

    /// Returns those of the paths that have an object, or a file that a change of objects is about to remove.
    #[doc(hidden)]
    pub fn objects_among(&self, paths: Vec<String>) -> Reply<BTreeSet<String>> {
        self.ask(async move |shard| {
            Ok(paths.into_iter().filter(|path| shard.replication.is_object_path(path)).collect())
        })
    }

    /// Returns for each path whether the metadata is that of the file which this node has verified, or `None` for a
    /// path whose segment is not here. The call reads no file, and begins no repair.
    #[doc(hidden)]
    pub fn are_stored_files(&self, files: Vec<(String, Facts)>) -> Reply<Vec<Option<bool>>> {
        self.ask(async move |shard| {
            let machine = shard.group().machine();
            let state = machine.borrow();
            let is_stored = |(path, facts): &(String, Facts)| {
                let Identity { bytes, inode, modified, .. } =
                    shard.store().record(state.by_path(path)?.id)?.identity;
                Some(facts.describes(bytes, inode, modified))
            };
            Ok(files.iter().map(is_stored).collect())
        })
    }

    pub(crate) fn scrub_segment(&self, id: SegmentId) -> Reply<ScrubReport, LocateError> {
        self.ask(async move |shard| scrub(shard, Some(&[SegmentRef::Id(id)]), Nanos::default()).await)
    }

    /// Opens the verified file of a segment, by its path or its id. A segment that is not here yet, or that is damaged,
    /// is fetched first.
    ///
    /// `NotFound` means that the manifest does not have the segment, as of this call. A node that cannot find that out
    /// in time answers `Behind`.
    ///
    /// If the reply is dropped, the fetch goes on, and the file is not opened.
    #[doc(hidden)]
    pub fn open_within(
        &self,
        which: impl Into<SegmentRef>,
        timeout: impl Into<Nanos>,
    ) -> Reply<Segment, LocateError> {
        let shard = self.clone();
        let which = which.into();
        let mut left = Duration::from_nanos(timeout.into().0);
        let until = Instant::now().checked_add(left);
        let mut brought = self.bring(which.clone(), left);
        Reply::of(async move {
            loop {
                let located = brought.await?;
                match open_verified(&located) {
                    Ok(file) => return Ok(Segment::new(located, file)),
                    Err(why) if left.is_zero() => return Err(LocateError::File { why }),
                    Err(_) => shard.look_again(located.id).await?,
                }
                left = until.map_or(Duration::MAX, |until| until.saturating_duration_since(Instant::now()));
                brought = shard.bring(which.clone(), left);
            }
        })
    }

    fn bring(&self, which: SegmentRef, within: Duration) -> Reply<Located, LocateError> {
        self.ask(async move |shard| bring(shard, &which, within.into()).await)
    }

    /// Makes the node look at a file that could not be opened, so that it is repaired.
    pub(crate) fn look_again(&self, id: SegmentId) -> Reply<(), LocateError> {
        self.look_up(Need::Read, async move |shard| {
            shard.health.look_again(id).await;
            Ok(())
        })
    }
}

impl ShardAdmin<'_> {
    /// Returns the health of the shard's segments on this node.
    pub fn health(self) -> Reply<ShardHealth> {
        self.shard.ask(async move |shard| Ok(figures(shard)))
    }

    /// Reads every segment on this node again, from the disk, and repairs those that are damaged. Answers when all of
    /// them are read and repaired, or after the time limit. The scrub goes on in that case.
    ///
    /// ```no_run
    /// # use std::time::Duration;
    /// # use ringway::{LocateError, Shard};
    /// # fn scrub(shard: &Shard) -> Result<(), LocateError> {
    /// let report = shard.admin().scrub(Duration::from_secs(3600)).wait()?;
    /// report.damaged.iter().for_each(|found| println!("{} had {} damaged chunks", found.path, found.chunks));
    /// # Ok(())
    /// # }
    /// ```
    pub fn scrub(self, timeout: impl Into<Nanos>) -> Reply<ScrubReport, LocateError> {
        let timeout = timeout.into();
        self.shard.ask(async move |shard| scrub(shard, None, timeout).await)
    }

    /// Reads the segments at these paths again, as [`scrub`](Self::scrub) does with all.
    pub fn scrub_paths(
        self,
        paths: impl IntoIterator<Item = String>,
        timeout: impl Into<Nanos>,
    ) -> Reply<ScrubReport, LocateError> {
        let which: Vec<_> = paths.into_iter().map(SegmentRef::Path).collect();
        let timeout = timeout.into();
        self.shard.ask(async move |shard| scrub(shard, Some(&which), timeout).await)
    }

    /// Gives a file of this node's engine the content that was registered under its path. What has the name now is
    /// moved to the folder `.ringway/quarantine`. Returns false if the file has that content already.
    pub fn restore_file(self, path: impl Into<String>) -> Reply<bool, LocateError> {
        let which = SegmentRef::Path(path.into());
        self.shard.ask(async move |shard| {
            let id = locate(shard, &which)?.id;
            shard.health.restore_file(id).await.map_err(|why| LocateError::File { why })
        })
    }

    /// Brings back files that somebody has removed from the shard's directory, and that the manifest still has. They
    /// come from this node's own second names of them, or from other nodes. A file that exists is never replaced.
    ///
    /// If the directory itself was removed, the call makes it again. If somebody else has made it again, the node uses
    /// the new one from this call on, even without any path.
    pub fn restore_missing_files(
        self,
        paths: Vec<String>,
        timeout: impl Into<Nanos>,
    ) -> Reply<MissingFiles, LocateError> {
        let timeout = timeout.into();
        self.shard.ask(async move |shard| {
            let done = Box::pin(shard.health.restore_missing(paths, from_now(timeout))).await;
            done.map_err(|error| LocateError::File { why: error.to_string() })
        })
    }
}
