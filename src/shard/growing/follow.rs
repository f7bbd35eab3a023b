//! Reads growing files, and the segments that they have become. A reader keeps its own place, so it may go on at any
//! time and on any node.

use std::rc::Rc;

use super::end::sealed_history;
use super::state::{Tails, parse_path};
use super::tail::Tail;
use crate::base::ids::Nanos;
use crate::base::limits::{CHUNK_BYTES, TAIL_READ_BYTES_MAX, TAIL_READERS_MAX};
use crate::shard::types::tail::{FollowError, TailBytes, TailError, TailReader};
use crate::state::growing_rules::{History, Resumed, TailPlace};
use crate::state::manifest::Entry;
use crate::store::segment::ReadError;
use crate::uring::{Buffer, Core, Errno, deadline};

/// Time after which a reader that has not asked is no longer reported.
const FORGOTTEN: Nanos = Nanos::from_secs(600);

/// Request of a reader.
#[derive(Clone, Debug)]
pub struct FollowRequest {
    /// Path of the file.
    pub path: String,
    /// Place from which to read. The default is the beginning.
    pub place: TailPlace,
    /// Name under which the reader's lag is reported. Empty if it is not reported.
    pub reader: String,
    /// Longest time to wait for bytes.
    pub wait: Nanos,
    /// Whether the reader gets only bytes that a majority has durably. A place of epoch 0 then counts by its offset.
    pub is_durable: bool,
}

impl Tails {
    /// Returns the next bytes of a growing file, or of the segment that it has become. Waits until there are some.
    ///
    /// # Errors
    /// The bytes before the reader's place were replaced, the file has ended or cannot be read, or the path is bad.
    pub async fn follow(&self, request: FollowRequest) -> Result<TailBytes, FollowError> {
        let until = Core::current().now().plus(request.wait);
        let place = request.place;
        if let Err(TailError::Path { why }) = parse_path(&request.path) {
            return Err(FollowError::Path { why });
        }
        loop {
            // A segment that is here has everything. Its tail may only be about to go.
            let tail = self.get(&request.path).filter(|_| !self.is_sealed_here(&request.path));
            let changed = self.replica.changed.notified();
            let found = match &tail {
                Some(tail) => {
                    let grown = tail.changed.notified();
                    match read_tail(tail, place, request.is_durable).await? {
                        Some(found) => Some(found),
                        None => {
                            let is_late = deadline(until, grown).await.is_err();
                            if !is_late {
                                continue;
                            }
                            None
                        }
                    }
                }
                None => match self.read_sealed(&request).await? {
                    Some(found) => Some(found),
                    None if place.offset > 0 && self.has_tail_ended(&request.path, until).await => {
                        return Err(FollowError::Removed);
                    }
                    None if deadline(until, changed).await.is_ok() => continue,
                    None => None,
                },
            };
            if self.replica.is_stopped() {
                return Err(FollowError::Stopped);
            }
            let mut found = found.unwrap_or_else(|| TailBytes { place, ..TailBytes::default() });
            if let Some(tail) = &tail {
                let (bytes, since) = tail.state.borrow().lag(found.place.offset, Core::current().now());
                (found.lag_bytes, found.lag_millis) = (bytes, since.0 / Nanos::MILLISECOND.0);
            }
            self.note_reader(&request, &found);
            return Ok(found);
        }
    }

    fn is_sealed_here(&self, path: &str) -> bool {
        let state = self.replica.manifest();
        state.by_path(path).is_some_and(|entry| self.replica.store.is_held(entry.id, entry.root))
    }

    fn note_reader(&self, request: &FollowRequest, found: &TailBytes) {
        if request.reader.is_empty() {
            return;
        }
        let now = Core::current().now();
        let reader = TailReader {
            shard: self.replica.id.0,
            name: request.reader.clone(),
            path: request.path.clone(),
            place: found.place,
            lag_bytes: found.lag_bytes,
            lag_millis: found.lag_millis,
        };
        let mut readers = self.readers.borrow_mut();
        readers.retain(|_, (_, at)| now.since(*at) < FORGOTTEN);
        if readers.len() < TAIL_READERS_MAX || readers.contains_key(&request.reader) {
            readers.insert(request.reader.clone(), (reader, now));
        }
    }

    /// Reads from the segment of a path, if this node has it.
    async fn read_sealed(&self, request: &FollowRequest) -> Result<Option<TailBytes>, FollowError> {
        let path = request.path.as_str();
        let place = request.place;
        let entry: Option<Rc<Entry>> = {
            let state = self.replica.manifest();
            state.by_path(path).cloned()
        };
        let Some(entry) = entry.filter(|entry| self.replica.store.is_held(entry.id, entry.root)) else {
            return Ok(None);
        };
        // Version 0.1.19 has given out places that name no content.
        let history = match sealed_history(&entry) {
            None if place.offset > 0 && (place.epoch, place.generation) == (0, 0) => {
                History::unknown(entry.bytes, 0)
            }
            Some(_) | None => history_for_readers(&entry),
        };
        let at = place.offset;
        // The reader comes from a later file of this name, of which this node has not heard yet.
        if place.epoch > history.last().0.epoch.max(entry.id.index.0) {
            return Ok(None);
        }
        let is_offset = request.is_durable && place.epoch == 0 && at <= entry.bytes;
        if !is_offset && history.resume(place) != Resumed::Here {
            let from = match history.resume(place) {
                Resumed::Gap(from) => from,
                Resumed::Here | Resumed::Behind => TailPlace::default(),
            };
            return Err(FollowError::Gap { from });
        }
        if at >= entry.bytes {
            return Ok(Some(TailBytes { place, is_end: true, ..TailBytes::default() }));
        }
        let reader = match self.replica.store.files.open_segment(entry.id).await {
            Ok(reader) => reader,
            Err(ReadError::NotHeld | ReadError::Changed { .. }) => return Ok(None),
            Err(error) => return Err(FollowError::Disk { why: error.to_string() }),
        };
        let chunk = u32::try_from(at / CHUNK_BYTES as u64).expect("a segment has a bounded number of chunks");
        let (read, buffer) = reader.read_chunk(chunk, Buffer::heap(reader.span(chunk))).await;
        let count = read.map_err(|error| FollowError::Disk { why: error.to_string() })?;
        let skipped = usize::try_from(at % CHUNK_BYTES as u64).expect("within a chunk");
        let bytes = buffer.memory()[skipped..count].to_vec();
        let end = at + bytes.len() as u64;
        let place = history.place(end);
        let lag_bytes = entry.bytes - end;
        Ok(Some(TailBytes { bytes, place, is_end: false, lag_bytes, lag_millis: 0 }))
    }
}

/// Returns the history by which a segment gives its readers their places.
pub(super) fn history_for_readers(entry: &Entry) -> History {
    // Six bytes stay exact as a number of JSON.
    let content = entry.root.0[..6].iter().fold(0, |all, byte| (all << 8) | u64::from(*byte));
    sealed_history(entry).unwrap_or_else(|| History::unknown(entry.bytes, content))
}

/// Reads from a copy. Returns `None` if it has no bytes after the place yet.
async fn read_tail(
    tail: &Tail,
    place: TailPlace,
    is_durable: bool,
) -> Result<Option<TailBytes>, FollowError> {
    loop {
        let (file, len, rewrites) = {
            let state = tail.state.borrow();
            let arriving = state.arriving.as_ref().filter(|next| next.bytes.len() <= TAIL_READ_BYTES_MAX);
            let arriving = arriving.filter(|next| (next.from, next.rewrites) == (place, state.rewrites));
            if let Some(arriving) = arriving.filter(|_| !is_durable) {
                let bytes = arriving.bytes.to_vec();
                let place = arriving.to;
                return Ok(Some(TailBytes { bytes, place, ..TailBytes::default() }));
            }
            let history = &state.copy.history;
            // The place may come from another node, while this copy ends in a term that no majority has reached.
            let is_confirmed = state.confirmed == history.last().0 || state.majority() > history.last().1;
            match history.resume(place) {
                _ if is_durable && place.epoch == 0 => {}
                Resumed::Here => {}
                Resumed::Gap(from) if is_confirmed || !is_durable => return Err(FollowError::Gap { from }),
                Resumed::Behind | Resumed::Gap(_) => return Ok(None),
            }
            let len = if is_durable { state.majority() } else { history.len() };
            (state.file.clone(), len.max(place.offset), state.rewrites)
        };
        let bytes = usize::try_from(len - place.offset).unwrap_or(usize::MAX).min(TAIL_READ_BYTES_MAX);
        let Some(file) = file.filter(|_| bytes > 0) else { return Ok(None) };
        let (count, buffer) = tail.read_at(&file, Buffer::heap(bytes), bytes, place.offset).await;
        let state = tail.state.borrow();
        if state.rewrites != rewrites {
            continue; // The bytes may have been replaced while they were read.
        }
        if count != Ok(bytes) {
            let why = count.err().unwrap_or(Errno::IO).to_string();
            return Err(FollowError::Disk { why });
        }
        let place = state.copy.history.place(place.offset + bytes as u64);
        let bytes = buffer.memory()[..bytes].to_vec();
        return Ok(Some(TailBytes { bytes, place, ..TailBytes::default() }));
    }
}
