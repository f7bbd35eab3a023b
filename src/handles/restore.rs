//! Questions of a restore to its shard: which versions the paths have, and whether a majority has their bytes.

use super::repeat::with_room;
use super::shard::Shard;
use crate::base::ids::Nanos;
#[cfg(feature = "backup")]
use crate::base::ids::SegmentId;
use crate::node::calls::find::info_of;
use crate::shard::types::change::ChangeError;
use crate::shard::types::lookup::SegmentInfo;
use crate::shard::types::reply::Reply;

/// Time-out of each wait in which no bytes move.
const WITHIN: Nanos = Nanos::from_secs(30);

/// Files that a restore has brought to a node.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RestoredFiles {
    /// Shard of the files.
    pub shard: u32,
    /// Staged files that are to become objects. Only the command of 0.1.19 sends any.
    pub objects: Vec<RestoredObject>,
    /// Paths that the restore has registered.
    pub registered: Vec<String>,
}

/// Verified content of an object, and what the manifest knew of it.
#[derive(Clone, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RestoredObject {
    /// Path of the object.
    pub path: String,
    /// Name of the content's file, in the folder `.ringway` of the shard's directory. The caller removes it.
    pub staged: String,
    /// Time of the put, in nanoseconds since 1970.
    pub put_at: u64,
    /// Storage tier.
    pub tier: u8,
    /// Names and values of the labels.
    pub labels: Vec<(String, String)>,
    /// Segment that the object replaces. Without one, the path has to be free.
    pub replaces: Option<String>,
    /// Root of the content's digest tree, in hexadecimal.
    pub root: Option<String>,
}

impl Shard {
    /// Returns the version of each path. The answer covers every change that was acknowledged before the call.
    pub(crate) async fn current_versions(
        &self,
        paths: Vec<String>,
    ) -> Result<Vec<Option<SegmentInfo>>, ChangeError> {
        let attempt = || async {
            self.are_registered(Vec::new(), self.timeout).await?;
            let paths = paths.clone();
            let asked = self.ask(async move |shard| {
                let manifest = shard.replica.manifest();
                Ok(paths
                    .iter()
                    .map(|path| manifest.by_path(path).map(|entry| info_of(shard, entry)))
                    .collect())
            });
            asked.await
        };
        with_room(self, attempt).await
    }

    /// Asks the holders whether a majority of them has all of these segments.
    #[cfg(feature = "backup")]
    pub(crate) fn has_majority(&self, ids: Vec<SegmentId>) -> Reply<bool, ChangeError> {
        self.ask(async move |shard| Ok(Box::pin(shard.copies.has_majority(&ids)).await))
    }

    /// Answers when a majority has the files of these paths.
    pub(crate) fn wait_for_majority(&self, paths: Vec<String>) -> Reply<(), ChangeError> {
        self.ask(async move |shard| shard.objects.wait_for_majority(&paths, WITHIN).await)
    }
}
