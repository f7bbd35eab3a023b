//! Takes the objects that `ringway backup restore` of 0.1.19 has staged in the directory of a shard.

use std::io::Seek;

use crate::base::ids::{SegmentId, UnixNanos};
use crate::flows::restore::{FirstPut, LoadError, Outcome, Payload, Step, Writer};
use crate::handles::restore::RestoredObject;
use crate::handles::shard::Shard;
use crate::shard::types::buckets::BucketVersion;
use crate::shard::types::change::ChangeError;
use crate::state::manifest::RESERVED_COMPONENT;
use crate::store::blocking::digests::{open_regular, tree_digest_of};
use crate::store::blocking::placer::is_staged_name;

/// Puts staged objects through the writer of all restores.
///
/// # Errors
/// The error of a commit, or that of the first object that was not put. A repetition skips the others.
pub(crate) async fn put_staged(shard: &Shard, objects: &[RestoredObject]) -> Result<(), ChangeError> {
    let mut writer = Writer::new(shard.clone(), None);
    for (position, object) in objects.iter().enumerate() {
        let RestoredObject { path, staged, put_at, tier, labels, replaces, root } = object.clone();
        let refused =
            |why: &dyn ToString| ChangeError::File { path: object.path.clone(), why: why.to_string() };
        if !is_staged_name(&staged) {
            return Err(refused(&"no restore has staged its content"));
        }
        let name = shard.directory().join(RESERVED_COMPONENT).join(staged);
        let mut file = open_regular(&name).map_err(|error| refused(&error))?;
        let (found, bytes) = tree_digest_of(&mut file).map_err(|error| refused(&error))?;
        file.rewind().map_err(|error| refused(&error))?;
        let root = root.unwrap_or_else(|| found.to_string());
        let version = BucketVersion { path, id: (0, 0), root, bytes, labels };
        let first_put = FirstPut { at: UnixNanos(put_at), tier };
        let step =
            Step::put_again(version.clone(), first_put, replaces.as_deref().and_then(SegmentId::parse));
        writer.reserve(&step).await?;
        let payload = Payload::load(shard, &version, &mut file).await.map_err(|error| match error {
            LoadError::Read(error) => refused(&error),
            LoadError::Damaged => refused(&"the staged file has other content"),
            LoadError::Write(error) => error,
        })?;
        writer.add(position, step, Some(payload));
    }
    writer.flush().await?;
    writer.take_outcomes().into_iter().try_for_each(|(position, outcome)| match outcome {
        Outcome::Done => Ok(()),
        Outcome::Changed => Err(ChangeError::File {
            path: objects[position].path.clone(),
            why: "it has other content".to_owned(),
        }),
        Outcome::Refused(ChangeError::Refused { why, .. }) => {
            Err(ChangeError::Refused { ordinal: None, why })
        }
        Outcome::Refused(error) => Err(error),
    })
}
