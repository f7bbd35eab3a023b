//! Sending side of a transfer: lists the objects, and then sends the contents that the shard lacks.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::mem::take;

use bytes::BytesMut;

use super::messages::{ObjectPiece, ObjectResult, ObjectsAnswer, ObjectsRequest, SavedObject, TransferStop};
use crate::base::limits::ENTRY_BYTES_MAX;

/// Most objects of a transfer.
pub(super) const OBJECTS_MAX: usize = 4096;
/// Bytes of paths and labels after which a transfer has enough objects. JSON takes up to six times as many.
const TEXT_BYTES: usize = 256 << 10;
/// Most bytes of content in a request.
const CONTENT_BYTES_MAX: usize = 2 << 20;
/// Bytes of JSON that an object or a piece takes besides its texts.
const OBJECT_BYTES: usize = 192;

// A request between members has at most the size of an entry.
const _: () = assert!(CONTENT_BYTES_MAX + OBJECTS_MAX * OBJECT_BYTES < ENTRY_BYTES_MAX);
const _: () = assert!(8 * TEXT_BYTES + OBJECTS_MAX * OBJECT_BYTES < ENTRY_BYTES_MAX);

/// Sender of one transfer, with the results so far.
pub struct Transfer {
    /// Next request.
    request: ObjectsRequest,
    /// Content of the next request. Its memory serves all requests.
    content: BytesMut,
    /// Result of each object that has one, by its position. The error is that of reading its content.
    pub results: BTreeMap<usize, io::Result<ObjectResult>>,
}

impl Transfer {
    /// Returns a transfer into a shard. No other transfer has this name.
    #[must_use]
    pub fn new(shard: u32, name: String) -> Self {
        Self {
            request: ObjectsRequest { shard, transfer: name, ..ObjectsRequest::default() },
            content: BytesMut::new(),
            results: BTreeMap::new(),
        }
    }

    /// Sends as many objects as one transfer takes. `open` returns the content at a position, and `ask`
    /// delivers a request. Returns the reason if the node has ended the transfer early.
    ///
    /// # Errors
    /// The error of `ask`.
    pub async fn send<R: Read, E>(
        &mut self,
        objects: &[SavedObject],
        open: impl Fn(usize) -> io::Result<R>,
        mut ask: impl AsyncFnMut(&ObjectsRequest) -> Result<ObjectsAnswer, E>,
    ) -> Result<Option<TransferStop>, E> {
        self.request.objects = objects.to_vec();
        let stop = self.exchange(&mut ask).await?;
        if stop.is_some() || self.results.len() == objects.len() {
            return Ok(stop);
        }
        for (position, object) in objects.iter().enumerate() {
            if self.results.contains_key(&position) {
                continue;
            }
            let mut content = match open(position) {
                Ok(content) => content.take(object.bytes),
                Err(error) => {
                    self.results.insert(position, Err(error));
                    continue;
                }
            };
            loop {
                if let Err(error) = self.add_piece(position, &mut content) {
                    self.results.insert(position, Err(error));
                    break;
                }
                if self.content.len() == CONTENT_BYTES_MAX
                    && let Some(stop) = self.exchange(&mut ask).await?
                {
                    return Ok(Some(stop));
                }
                if content.limit() == 0 {
                    break;
                }
            }
        }
        self.request.is_last = true;
        self.exchange(&mut ask).await
    }

    /// Adds as much of a content to the request as that has room for.
    fn add_piece(&mut self, object: usize, content: &mut io::Take<impl Read>) -> io::Result<()> {
        let buffer = &mut self.content;
        let before = buffer.len();
        let bytes = content.limit().min((CONTENT_BYTES_MAX - before) as u64) as usize;
        buffer.resize(before + bytes, 0);
        content.read_exact(&mut buffer[before..]).inspect_err(|_| buffer.truncate(before))?;
        self.request.pieces.push(ObjectPiece { object, bytes });
        Ok(())
    }

    /// Sends the request, takes the results of its answer, and begins the next one.
    async fn exchange<E>(
        &mut self,
        ask: &mut impl AsyncFnMut(&ObjectsRequest) -> Result<ObjectsAnswer, E>,
    ) -> Result<Option<TransferStop>, E> {
        self.request.content = self.content.split().freeze();
        let answer = ask(&self.request).await?;
        self.results.extend(answer.results.into_iter().map(|result| (result.object, Ok(result))));
        self.request = ObjectsRequest {
            shard: self.request.shard,
            transfer: take(&mut self.request.transfer),
            number: self.request.number + 1,
            node: Some(answer.node),
            ..ObjectsRequest::default()
        };
        Ok(answer.stop)
    }
}

/// Returns the number of the first objects that one transfer takes. Each is given by its path and its labels.
pub(crate) fn transfer_len<'a>(objects: impl Iterator<Item = (&'a str, &'a [(String, String)])>) -> usize {
    let mut bytes = 0;
    let fitting = objects.take(OBJECTS_MAX).take_while(|(path, labels)| {
        let has_room = bytes < TEXT_BYTES;
        bytes += path.len() + labels.iter().map(|(name, value)| name.len() + value.len() + 2).sum::<usize>();
        has_room
    });
    fitting.count()
}
