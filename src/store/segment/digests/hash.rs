//! Reads whole files in order, and computes their digests. The next chunk is read while the current one is hashed.

use std::ops::Range;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::future::join;

use crate::base::digest::{FlatHasher, Tree, TreeHasher, chunk_count, root_digest};
use crate::base::ids::Digest;
use crate::base::limits::{CHUNK_BYTES, INLINE_FILE_BYTES_MAX, IO_ALIGNMENT, SEGMENT_BYTES_MAX};
use crate::store::segment::disk_error::{DiskError, Doing, failed, failed_at};
use crate::uring::{Buffer, Core, Errno, File, Priority, Task, yield_now};

use super::state::Digests;

/// Size up to which a file shares the lanes of the digest kernel with others.
pub(in crate::store::segment) const SHORT_BYTES_MAX: u64 = CHUNK_BYTES as u64 / 2;

/// Calls `look` with every chunk of a file of `len` bytes, in order. If the file ends earlier, so does the scan.
///
/// The scan has two buffers of its own. So it never waits for the core's slab while tasks that wait for the scan hold
/// the slab's buffers.
pub(in crate::store::segment) async fn scan(
    file: &File,
    direct: bool,
    path: &str,
    len: u64,
    mut look: impl FnMut(&[u8]),
) -> Result<(), DiskError> {
    let read = |buffer, at| read_chunk(file, direct, path, at..len, buffer);
    if len == 0 {
        return Ok(());
    }
    let buffer = || Buffer::scratch(usize::try_from(len).unwrap_or(CHUNK_BYTES).min(CHUNK_BYTES));
    let mut spare = (len > CHUNK_BYTES as u64).then(buffer);
    let (mut current, mut full) = read(buffer(), 0).await;
    let mut at = 0;
    loop {
        let count = current?;
        at += count as u64;
        let has_next = count == CHUNK_BYTES && at < len;
        let Some(next) = spare.take().filter(|_| has_next) else {
            look(&full.memory()[..count]);
            return Ok(());
        };
        let (next, ()) = join(read(next, at), async {
            yield_now().await; // the read is submitted meanwhile
            look(&full.memory()[..count]);
        })
        .await;
        spare = Some(std::mem::replace(&mut full, next.1));
        current = next.0;
    }
}

/// Reads the first chunk of a range. Returns the number of bytes, which is lower if the file ends earlier.
async fn read_chunk(
    file: &File,
    direct: bool,
    path: &str,
    range: Range<u64>,
    buffer: Buffer,
) -> (Result<usize, DiskError>, Buffer) {
    let bytes = (range.end - range.start).min(CHUNK_BYTES as u64) as usize;
    let span = if direct { bytes.next_multiple_of(IO_ALIGNMENT) } else { bytes };
    let (result, buffer) = file.read_at(buffer, 0..span, range.start).await;
    (result.map(|count| count.min(bytes)).map_err(failed_at(Doing::Read, path, range.start)), buffer)
}

impl Digests {
    /// Returns the digest tree of an open file's content.
    pub(in crate::store::segment) async fn tree(
        &self,
        file: &(File, bool),
        path: &str,
        len: u64,
    ) -> Result<Tree, DiskError> {
        if (1..=SHORT_BYTES_MAX).contains(&len) {
            return Ok(Box::pin(self.digest_short(file, path, len, false)).await?.0);
        }
        let chunks = bounded(path, len)?;
        let mut hasher = TreeHasher::with_chunks(self.disk.options.kernel, chunks);
        scan(&file.0, file.1, path, len, |bytes| hasher.update(bytes)).await?;
        Ok(hasher.finish())
    }

    async fn digest_short(
        &self,
        file: &(File, bool),
        path: &str,
        len: u64,
        with_flat: bool,
    ) -> Result<(Tree, Option<Digest>), DiskError> {
        let buffer = || match len > INLINE_FILE_BYTES_MAX {
            true => Core::current().slab().spare_or_scratch(len as usize),
            false => Buffer::heap(len as usize),
        };
        let read = || read_chunk(&file.0, file.1, path, 0..len, buffer());
        let (count, mut content) =
            if with_flat { Box::pin(self.lanes.read_together(read())).await } else { read().await };
        content.set_filled(count?);
        let len = content.filled().len() as u64;
        let (chunks, flat) = if len == 0 {
            (Vec::new(), with_flat.then(|| FlatHasher::new().finish()))
        } else {
            let digested = self.lanes.digest(self.disk.options.kernel, content, with_flat).await;
            let (chunk, flat, _) = digested.ok_or_else(|| failed(Doing::Read, path)(Errno::CANCELED))?;
            (vec![chunk], flat)
        };
        Ok((Tree { len, root: root_digest(len, &chunks), chunks }, flat))
    }

    /// Returns the digest tree of an open file, and its flat one if asked. For more than one chunk this runs at bulk
    /// priority, whatever the caller's own priority is, so that urgent work goes first.
    pub(in crate::store::segment) async fn tree_and_flat(
        &self,
        file: File,
        direct: bool,
        path: &str,
        len: u64,
        with_flat: bool,
    ) -> Result<(Tree, Option<Digest>), DiskError> {
        if (1..=SHORT_BYTES_MAX).contains(&len) {
            return self.digest_short(&(file, direct), path, len, with_flat).await;
        }
        let mut tree = TreeHasher::with_chunks(self.disk.options.kernel, bounded(path, len)?);
        let mut flat = with_flat.then(FlatHasher::new);
        let name = path.to_owned();
        let digesting = async move {
            let update = |bytes: &[u8]| {
                tree.update(bytes);
                flat.iter_mut().for_each(|flat| flat.update(bytes));
            };
            scan(&file, direct, &name, len, update).await?;
            Ok((tree.finish(), flat.map(FlatHasher::finish)))
        };
        if len <= CHUNK_BYTES as u64 {
            return digesting.await;
        }
        let digested = AbortOnDrop(Core::current().spawn(Priority::Bulk, digesting)).await;
        digested.unwrap_or_else(|| Err(failed(Doing::Read, path)(Errno::CANCELED)))
    }
}

/// Task that is aborted when the future that awaits it is dropped.
struct AbortOnDrop<T>(Task<T>);

impl<T> Future for AbortOnDrop<T> {
    type Output = Option<T>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<T>> {
        Pin::new(&mut self.0).poll(context)
    }
}

impl<T> Drop for AbortOnDrop<T> {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Returns the number of chunks in a file. A file that is longer than any segment is refused with the file system's own
/// error for it.
fn bounded(path: &str, len: u64) -> Result<u32, DiskError> {
    chunk_count(len).ok_or_else(|| failed_at(Doing::Read, path, SEGMENT_BYTES_MAX)(Errno(libc::EFBIG)))
}
