//! Files of a journal after one commit, all open on this node.

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;

use futures_util::stream::{self, StreamExt, TryStreamExt};

use super::work::Failure;
use crate::embed::log::{Checkpoint, LogFiles};
use crate::handles::checked_file::CheckedFile;
use crate::handles::view::View;
use crate::shard::types::absence::Absence;
use crate::shard::types::error::LocateError;
use crate::shard::types::log::{LogError, LogPosition};
use crate::shard::types::lookup::SegmentInfo;

/// Number of files that are opened at the same time.
const OPENINGS_MAX: usize = 16;

/// Files of a journal after one commit, as a map by the names that the writer has given them. It is cheap to clone.
///
/// Each file is on this node and open. It stays readable for as long as a clone exists, also after its deletion.
#[derive(Clone, Debug, Default)]
pub struct JournalFiles {
    pub(super) checkpoint: Checkpoint,
    files: Arc<BTreeMap<String, CheckedFile>>,
}

impl JournalFiles {
    /// Returns the position up to which these files have the effects of the records.
    #[must_use]
    pub fn checkpoint(&self) -> LogPosition {
        self.checkpoint.position
    }

    /// Opens the files below a prefix, with every commit that was acknowledged before. Those of `self` are used again.
    pub(super) async fn reload(self, log: LogFiles, prefix: String) -> Result<Self, Failure> {
        // A file of another engine may be lost, and must not hold this one up.
        let view = log.shard.admin().current_partial_view(log.shard.timeout).await?;
        let checkpoint = match view.get(Checkpoint::path(&log).as_str()).await {
            Ok(object) => Checkpoint::of_object(object.info()).map_err(Failure::Lasting)?,
            Err(LocateError::NotFound) => Checkpoint::default(),
            Err(error) => return Err(error.into()),
        };
        let mut openings = Vec::new();
        for file in view.list(&prefix).all().await? {
            openings.push(self.open(&view, file, prefix.len()));
        }
        let files = stream::iter(openings).buffered(OPENINGS_MAX).try_collect().await?;
        Ok(Self { checkpoint, files: Arc::new(files) })
    }

    async fn open(
        &self,
        view: &View,
        file: SegmentInfo,
        skip: usize,
    ) -> Result<(String, CheckedFile), Failure> {
        let name = file.path[skip..].to_owned();
        if let Some(open) = self.get(&name).filter(|open| open.info().id == file.id) {
            return Ok((name, open.clone()));
        }
        match view.absent().iter().find(|absent| absent.id == file.id).map(|absent| absent.why) {
            Some(Absence::Lost) => Err(Failure::Lasting(LogError::Damaged { path: file.path, offset: 0 })),
            Some(why) => Err(Failure::Passing(why.to_string()).at(&file.path)),
            None => {
                let opened = async { view.get(file.id).await?.open_checked().await };
                Ok((name, opened.await.map_err(|error| Failure::from(error).at(&file.path))?))
            }
        }
    }
}

impl Deref for JournalFiles {
    type Target = BTreeMap<String, CheckedFile>;

    fn deref(&self) -> &Self::Target {
        &self.files
    }
}
