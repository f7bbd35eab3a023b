//! Checkpoint of a log: the position up to which the files of its engine have the records.
//!
//! The checkpoint is an object in the log's folder, so views and backups have it together with the engine's files.
//! A restore compares the object's content, and a node reads the same text in the label. Each commit puts the object
//! again, so the object's id names the last commit.

use super::files::Files;
use crate::base::ids::SegmentId;
use crate::shard::types::batch::Batch;
use crate::shard::types::condition::Condition;
use crate::shard::types::log::{LogError, LogPosition};
use crate::shard::types::lookup::SegmentInfo;
use crate::state::growing_rules::log_prefix;
use crate::state::manifest::State;

const LABEL: &str = "ringway.checkpoint";

/// Checkpoint at one index of the manifest. The default is that of a log without a commit.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Checkpoint {
    /// Id of the object. A later commit has a higher one.
    pub(crate) id: Option<SegmentId>,
    pub(crate) position: LogPosition,
}

impl Checkpoint {
    /// Returns the path of the object.
    pub(crate) fn path(files: &Files) -> String {
        format!("{}checkpoint", log_prefix(&files.name))
    }

    /// Returns the id of the object, as far as this node has applied the log.
    pub(crate) fn id_in(files: &Files, state: &State) -> Option<SegmentId> {
        state.by_path(&Self::path(files)).map(|entry| entry.id)
    }

    pub(super) fn of(files: &Files, state: &State) -> Result<Self, LogError> {
        let path = Self::path(files);
        state.by_path(&path).map_or(Ok(Self::default()), |entry| Self::parse(&path, entry.id, entry.labels()))
    }

    pub(crate) fn of_object(object: &SegmentInfo) -> Result<Self, LogError> {
        let labels = object.labels.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        Self::parse(&object.path, object.id, labels)
    }

    /// Lets a batch replace this checkpoint by a position. The put and the condition are the batch's last ones.
    pub(super) fn replace(self, files: &Files, batch: Batch, position: LogPosition) -> Batch {
        let path = Self::path(files);
        let is_same = match self.id {
            Some(id) => Condition::segment(&path, id),
            None => Condition::not_registered(&path),
        };
        batch.require(is_same).put(path, position.to_string()).label(LABEL, position.to_string())
    }

    fn parse<'a>(
        path: &str,
        id: SegmentId,
        mut labels: impl Iterator<Item = (&'a str, &'a str)>,
    ) -> Result<Self, LogError> {
        match labels.find(|(name, _)| *name == LABEL).and_then(|(_, text)| text.parse().ok()) {
            Some(position) => Ok(Self { id: Some(id), position }),
            None => Err(LogError::Refused {
                why: format!("{path:?} is not a log's checkpoint; restore its last version from the trash"),
            }),
        }
    }
}
