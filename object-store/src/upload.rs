//! Content that is collected in a private file.
//!
//! Parts lie in the file in the order of their arrival. If that is their order in the object, the file itself is
//! committed. Otherwise the parts are copied to a second file. A commit consumes its file, so a further attempt copies
//! them too.

use std::collections::HashSet;
use std::fs::File;
use std::io::{self, Write};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use object_store::path::Path;
use object_store::{PutPayload, PutResult, Result};
use ringway::{ChangeError, Content, NewFile};

use crate::attempts::Pauses;
use crate::errors::{generic, of_change, refused};
use crate::write::Put;

/// Bytes that are copied at once.
const COPY_BYTES: usize = 1024 * 1024;

/// Place of a part in the private file.
pub type Part = Range<u64>;

/// Object that is being written.
#[derive(Debug)]
pub struct Upload {
    put: Put,
    /// Second descriptor of the private file. It outlives the commit.
    file: Option<Arc<File>>,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    /// The private file, until the completion begins. No part may follow, as the file may be an object then.
    private: Option<NewFile>,
    reserved_bytes: u64,
    written: HashSet<Part>,
}

impl Upload {
    pub async fn begin(put: Put) -> Result<Self> {
        let private = create(&put).await?;
        let file = Some(Arc::new(private.as_file().try_clone().map_err(generic)?));
        let state = State { private: Some(private), reserved_bytes: 0, written: HashSet::new() };
        Ok(Self { put, file, state: Mutex::new(state) })
    }

    /// Returns the place for another part.
    pub fn reserve(&self, payload: &PutPayload) -> Result<Part> {
        let mut state = self.state();
        if state.private.is_none() {
            return Err(refused(self.key(), "the upload takes no part after its completion has begun"));
        }
        let start = state.reserved_bytes;
        state.reserved_bytes += payload.content_length() as u64;
        Ok(start..state.reserved_bytes)
    }

    /// Writes a part to its reserved place.
    pub async fn write(&self, part: Part, payload: PutPayload) -> Result<()> {
        let (file, mut offset) = (self.file(), part.start);
        blocking(move || {
            for bytes in payload {
                file.write_all_at(&bytes, offset)?;
                offset += bytes.len() as u64;
            }
            Ok(())
        })
        .await?;
        self.state().written.insert(part);
        Ok(())
    }

    /// Commits the object that consists of these parts. The call can be repeated after a failure.
    pub async fn complete(&self, parts: &[Part]) -> Result<PutResult> {
        if let Some(index) = parts.iter().position(|part| !self.state().written.contains(part)) {
            return Err(refused(self.key(), format!("part {index} of the upload is not written")));
        }
        self.put.commit(|| self.content(parts)).await
    }

    pub fn key(&self) -> &Path {
        &self.put.key
    }

    async fn content(&self, parts: &[Part]) -> Result<Content> {
        let private = self.state().private.take();
        let end = parts.iter().try_fold(0, |end, part| (part.start == end).then_some(part.end));
        if let Some(private) = private.filter(|_| end == Some(self.state().reserved_bytes)) {
            return Ok(private.into());
        }
        let (file, parts, mut copy) = (self.file(), parts.to_vec(), create(&self.put).await?);
        blocking(move || {
            let mut buffer = vec![0; COPY_BYTES];
            for part in parts {
                for offset in part.clone().step_by(COPY_BYTES) {
                    let piece = &mut buffer[..(part.end - offset).min(COPY_BYTES as u64) as usize];
                    file.read_exact_at(piece, offset)?;
                    copy.write_all(piece)?;
                }
            }
            Ok(copy.into())
        })
        .await
    }

    fn file(&self) -> Arc<File> {
        self.file.clone().expect("only the drop takes the file")
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Upload {
    /// Closes the file on a blocking thread, because the last descriptor of a removed file frees its blocks.
    fn drop(&mut self) {
        let files = (self.file.take(), self.state().private.take());
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn_blocking(move || drop(files));
        }
    }
}

async fn create(put: &Put) -> Result<NewFile> {
    let mut pauses = Pauses::default();
    loop {
        let result = put.shard.create().await;
        if !matches!(result, Err(ChangeError::TooMany)) || !pauses.pause().await {
            return result.map_err(|error| of_change(&put.key, error));
        }
    }
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> io::Result<T> + Send + 'static) -> Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(generic)?.map_err(generic)
}
