//! Puts, copies, renames and deletions as batches.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use futures_util::stream::{self, BoxStream, StreamExt};
use object_store::path::Path;
use object_store::{Attributes, Error, Extensions, PutMode, PutPayload, PutResult, Result};
use ringway::internal::PieceStream;
use ringway::{
    Batch, ChangeError, Committed, Condition, Content, Digest, LocateError, SegmentId, Shard, repeat,
};

use crate::{errors, metadata};

/// Deletions of one batch. With the longest keys they take 1 MiB, which fits into a log entry.
const DELETIONS_MAX: usize = 256;

/// Put without its content. It happens at most once, however often it is committed.
#[derive(Debug)]
pub struct Put {
    pub shard: Shard,
    pub key: Path,
    condition: Option<Condition>,
    /// Tag that the key has to have, with the id in it.
    replaces: Option<(SegmentId, String)>,
    /// Whether the key has had that tag. A repetition may find its own result instead.
    has_matched: AtomicBool,
    labels: Vec<(String, String)>,
    /// Root of the content, once an attempt has digested it.
    root: Arc<OnceLock<Digest>>,
    pub token: String,
}

/// Sends a content to all holders, for a put that follows.
pub async fn stream(shard: &Shard, payload: &PutPayload) -> Result<PieceStream, ChangeError> {
    let stream = PieceStream::begin(shard, Some(payload.content_length() as u64)).await?;
    stream.write(payload.as_ref().to_vec()).await?;
    Ok(stream)
}

fn foreign_tag(key: &Path, tag: &str) -> Error {
    Error::Precondition { path: key.to_string(), source: format!("{tag:?} is no e_tag of this store").into() }
}

impl Put {
    pub fn new(shard: &Shard, key: &Path, mode: PutMode, attributes: &Attributes) -> Result<Self> {
        let mut replaces = None;
        let condition = match mode {
            PutMode::Overwrite => None,
            PutMode::Create => Some(Condition::not_registered(key.as_ref())),
            PutMode::Update(version) => {
                let tag = version.e_tag.ok_or_else(|| errors::refused(key, "an update needs an e_tag"))?;
                let id = tag.split('-').next().and_then(SegmentId::parse);
                let id = id.ok_or_else(|| foreign_tag(key, &tag))?;
                // The tags of earlier releases are ids alone.
                replaces = tag.contains('-').then_some((id, tag));
                Some(Condition::segment(key.as_ref(), id))
            }
        };
        let labels = metadata::labels(key, attributes)?;
        let token = format!("{:032x}", rand::random::<u128>());
        Ok(Self {
            shard: shard.clone(),
            key: key.clone(),
            condition,
            replaces,
            has_matched: AtomicBool::new(false),
            labels,
            root: Arc::default(),
            token,
        })
    }

    /// Returns the tag of the key if the key has this id. Only a node that does not know the id asks the leader.
    async fn tag_of(&self, id: SegmentId) -> Result<Option<String>, LocateError> {
        for shard in [self.shard.stale(), self.shard.clone()] {
            match repeat(&shard, |_| shard.get(self.key.as_ref())).await {
                Ok(object) if object.info().id == id => {
                    return Ok(Some(metadata::tag(id, object.info().root)));
                }
                Ok(_) | Err(LocateError::NotFound) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }

    /// Commits the put. `content` returns the same bytes for each attempt.
    pub async fn commit<F: Future<Output = Result<Content, ChangeError>>>(
        &self,
        content: impl Fn() -> F,
    ) -> Result<PutResult> {
        // An id that had this tag keeps it, so the condition of the batch does the rest.
        if let Some((id, tag)) = self.replaces.as_ref().filter(|_| !self.has_matched.load(Ordering::Relaxed))
        {
            let found = self.tag_of(*id).await.map_err(|error| errors::of_read(self.key.as_ref(), error))?;
            if found.as_ref() != Some(tag) {
                let source = format!("the key does not have the e_tag {tag:?}").into();
                return Err(Error::Precondition { path: self.key.to_string(), source });
            }
            self.has_matched.store(true, Ordering::Relaxed);
        }
        let attempt = |_| async {
            let batch = Batch::new().put(self.key.as_ref(), content().await?).once(&self.token);
            let batch = batch.note_root(Arc::clone(&self.root));
            let batch = self.labels.iter().fold(batch, |batch, (name, value)| batch.label(name, value));
            self.shard.commit(self.condition.iter().cloned().fold(batch, Batch::require)).await
        };
        match repeat(&self.shard, attempt).await {
            Ok(done) => {
                let e_tag =
                    done.segments.first().zip(self.root.get()).map(|(id, root)| metadata::tag(*id, *root));
                Ok(PutResult { e_tag, version: None, extensions: Extensions::new() })
            }
            Err(error @ ChangeError::ConditionFailed { .. }) => {
                let (path, source) = (self.key.to_string(), error.into());
                if matches!(self.condition, Some(Condition::NotRegistered { .. })) {
                    Err(Error::AlreadyExists { path, source })
                } else {
                    Err(Error::Precondition { path, source })
                }
            }
            Err(error) => Err(errors::of_change(&self.key, error)),
        }
    }
}

/// Commits a copy or a rename. With `creates`, the target must not exist.
pub async fn copy_or_rename(
    shard: &Shard,
    from: &Path,
    to: &Path,
    creates: bool,
    batch: impl Fn() -> Batch,
) -> Result<()> {
    // The trait reports a missing source before an existing target, so the source is the first condition.
    let batch = || {
        let batch = batch().require(Condition::registered(from.as_ref()));
        if creates { batch.require(Condition::not_registered(to.as_ref())) } else { batch }
    };
    match commit(shard, batch).await {
        Ok(_) => Ok(()),
        Err(error @ (ChangeError::ConditionFailed { condition: 0, .. } | ChangeError::NotFound { .. })) => {
            Err(Error::NotFound { path: from.to_string(), source: error.into() })
        }
        Err(error @ ChangeError::ConditionFailed { .. }) => {
            Err(Error::AlreadyExists { path: to.to_string(), source: error.into() })
        }
        Err(error) => Err(errors::of_change(to, error)),
    }
}

/// Deletes the keys that are ready as one batch, and returns a result for each key in their order.
pub fn delete_stream(
    shard: Shard,
    keys: BoxStream<'static, Result<Path>>,
) -> BoxStream<'static, Result<Path>> {
    keys.ready_chunks(DELETIONS_MAX)
        .then(move |keys| delete(shard.clone(), keys))
        .flat_map(stream::iter)
        .boxed()
}

async fn delete(shard: Shard, mut keys: Vec<Result<Path>>) -> Vec<Result<Path>> {
    let distinct: BTreeSet<String> = keys.iter().flatten().map(Path::to_string).collect();
    if distinct.is_empty() {
        return keys;
    }
    let batch = || distinct.iter().fold(Batch::new(), |batch, key| batch.delete(key));
    let Err(error) = commit(&shard, batch).await else { return keys };
    for result in &mut keys {
        let Ok(key) = &*result else { continue };
        // One refused key must not keep the others.
        let error = if errors::is_refusal(&error) {
            commit(&shard, || Batch::new().delete(key.as_ref())).await.err()
        } else {
            Some(error.clone())
        };
        if let Some(error) = error {
            *result = Err(errors::of_change(key, error));
        }
    }
    keys
}

/// Commits a batch without content.
async fn commit(shard: &Shard, batch: impl Fn() -> Batch) -> Result<Committed, ChangeError> {
    repeat(shard, |token| shard.commit(batch().once(token))).await
}
