//! End of a stream at its proposer. Feeds the contents at the pace of a majority, and gets their confirmations.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use super::flow::Flow;
use super::home::Home;
use super::majority::{begin_lanes, wait_for};
use super::message::Step;
use super::script::{Digested, Ending};
use super::sink::piece_of;
use super::site::Holders;
use super::stream_draft::StreamDraft;
use crate::base::broken::{self, Broken};
use crate::base::digest::TreeHasher;
use crate::base::ids::{LogIndex, Nanos, SegmentId};
use crate::base::limits::{CHUNK_BYTES, LEAF_BYTES, SEGMENT_BYTES_MAX};
use crate::shard::replica::disk_failure;
use crate::shard::types::change::ChangeError;
use crate::shard::types::content::{PrivateFile, StreamWrite, report_damage};
use crate::uring::{Buffer, MailReceiver, yield_now};

/// Rate at which a slow disk flushes what went through its page cache.
const FLUSHED_BYTES_A_SECOND_MIN: u64 = 100 << 20;

/// Stream of one or more contents to all holders. Dropping the value ends the stream.
pub(super) struct Outflow {
    flow: Rc<Flow>,
    /// Limit of each wait in which no bytes move.
    timeout: Nanos,
    feeding: RefCell<Feeding>,
    contents: Cell<usize>,
    /// Number of proposals that may still commit.
    undecided: Cell<usize>,
    committed: Cell<Option<LogIndex>>,
}

/// State of the last content.
enum Feeding {
    Open(Box<OpenContent>),
    Ended,
    /// A write is in progress or has failed, so the content may lack bytes.
    Incomplete,
}

struct OpenContent {
    hasher: TreeHasher,
    expected_bytes: Option<u64>,
    /// Bytes that do not fill a leaf yet. A slow writer holds no buffer of the core.
    rest: Vec<u8>,
}

impl Outflow {
    /// Opens a stream to the holders of the shard.
    pub(super) fn open(home: Home, holders: Holders, timeout: Nanos) -> Self {
        let flow = Rc::new(Flow::new(home));
        begin_lanes(&flow, holders);
        Self {
            flow,
            timeout,
            feeding: RefCell::new(Feeding::Ended),
            contents: Cell::default(),
            undecided: Cell::default(),
            committed: Cell::default(),
        }
    }

    /// Waits until a majority could store all contents of the stream, before the first one begins. This node has
    /// `stored_bytes` of them already.
    pub(super) async fn ask_for_room(&self, bytes: u64, stored_bytes: u64) -> Result<(), ChangeError> {
        debug_assert_eq!(self.contents.get(), 0, "the question is the first step");
        self.flow.own.stored_bytes.set(stored_bytes);
        self.flow.feed(|script| script.room = Some(bytes));
        let waited = wait_for(&self.flow, self.timeout, || self.flow.tally.borrow().fits_majority()).await;
        if matches!(waited, Err(ChangeError::DiskFull { .. })) {
            let why = format!("no majority of the shard's nodes has room for {bytes} bytes");
            return Err(ChangeError::DiskFull { why });
        }
        waited
    }

    /// Begins a content, whose bytes come by `write`.
    pub(super) fn begin(&self, expected_bytes: Option<u64>) {
        let hasher = self.begin_content(expected_bytes);
        self.feeding.replace(Feeding::Open(Box::new(OpenContent {
            hasher,
            expected_bytes,
            rest: Vec::new(),
        })));
    }

    /// Appends to the content. Returns before the holders have written the last bytes.
    ///
    /// `taken` is called once nothing can fail or wait any more. That is before the last piece is hashed.
    pub(super) async fn write(&self, mut bytes: &[u8], taken: impl FnOnce()) -> Result<(), ChangeError> {
        let mut content = self.take_open(bytes.len())?;
        while let Some(size) = content.next_piece_bytes(bytes.len()) {
            self.wait_for_room().await?;
            if content.is_last_piece(size, bytes.len()) {
                break;
            }
            self.push_next(&mut content, size, &mut bytes);
        }
        taken();
        self.append_at_once(content, bytes);
        Ok(())
    }

    /// Appends the writes of a mailbox to the content, until its last sender is dropped. A writer gets its answer
    /// early, and fills its next piece while this one is hashed.
    pub(super) async fn take_writes(&self, mut inbox: MailReceiver<StreamWrite>) {
        while let Some(StreamWrite { pieces, replier }) = inbox.receive().await {
            let mut replier = Some(replier);
            let mut answer = |result| {
                if let Some(replier) = replier.take() {
                    replier.answer(result);
                }
            };
            let mut pieces = pieces.into_iter().peekable();
            let mut written = Ok(());
            while written.is_ok()
                && let Some(piece) = pieces.next()
            {
                let is_last = pieces.peek().is_none();
                let taken = || {
                    if is_last {
                        answer(Ok(()));
                    }
                };
                written = self.write((*piece).as_ref(), taken).await;
            }
            answer(written);
        }
    }

    /// Ends the last content with these bytes, unless it has ended. After a time-out, the content is as it was.
    pub(super) async fn end_with(&self, bytes: &[u8]) -> Result<Digested, ChangeError> {
        if self.flow.has_failed.get() {
            Box::pin(self.check_own_draft()).await?;
            self.flow.has_failed.set(false);
            self.flow.tally.borrow_mut().readmit_peers(self.flow.home.terms().node);
        }
        let is_due = || !bytes.is_empty() && matches!(*self.feeding.borrow(), Feeding::Open(_));
        if is_due() {
            self.wait_for_room().await?;
        }
        // Another put of the same content may have ended it meanwhile.
        if is_due() {
            self.append_at_once(self.take_open(bytes.len())?, bytes);
        }
        self.end()
    }

    /// Ends the last content, unless it has ended. The holders flush it.
    pub(super) fn end(&self) -> Result<Digested, ChangeError> {
        match self.feeding.replace(Feeding::Incomplete) {
            Feeding::Open(mut content) => {
                if !content.rest.is_empty() {
                    self.push(&mut content.hasher, piece_of(&content.rest, &[]));
                }
                if content.expected_bytes.is_some_and(|expected| expected != content.hasher.len()) {
                    return Err(refused("the content is shorter than told"));
                }
                self.end_content(content.hasher);
            }
            Feeding::Ended => {}
            Feeding::Incomplete => {
                return Err(refused("a write of the content has failed, or has not ended"));
            }
        }
        self.feeding.replace(Feeding::Ended);
        Ok(self.flow.script.borrow().last_end().expect("the content has ended"))
    }

    /// Adds a private file as a content. The file itself becomes the own draft.
    pub(super) async fn add_file(&self, file: &PrivateFile) -> Result<Digested, ChangeError> {
        let (draft, bytes) = self
            .flow
            .home
            .here()?
            .replica
            .store
            .drafts
            .adopt_draft(&file.name)
            .await
            .map_err(disk_failure)?;
        check_size(bytes)?;
        let draft = Rc::new(StreamDraft::Here(draft));
        self.flow.own.adopted.borrow_mut().insert(self.contents.get(), Rc::clone(&draft));
        let mut hasher = self.begin_content(Some(bytes));
        let mut sum = crc32fast::Hasher::new();
        for offset in (0..bytes).step_by(CHUNK_BYTES) {
            self.wait_for_room().await?;
            let size = (bytes - offset).min(CHUNK_BYTES as u64) as usize;
            let piece = draft.read(offset, size).await?;
            sum.update(piece.filled());
            self.push(&mut hasher, piece);
        }
        match file.arrival.filter(|crc| *crc != sum.finalize()) {
            Some(_) => Err(report_damage(&file.folder)),
            None => Ok(self.end_content(hasher)),
        }
    }

    /// Has each holder join segments into the only content. Returns when the first one knows the root.
    pub(super) async fn join(&self, parts: Vec<SegmentId>) -> Result<(), ChangeError> {
        self.flow.feed(|script| script.begin(Step::Join(parts.into())));
        wait_for(&self.flow, self.timeout, || self.flow.script.borrow().last_end().is_some()).await
    }

    /// Waits until a majority keeps all contents durably. Returns the `since` with which an entry may name them.
    pub(super) async fn confirm(&self) -> Result<LogIndex, ChangeError> {
        let flow = &self.flow;
        let last = flow.script.borrow().last_end().map_or(0, |content| content.bytes);
        let timeout = self.timeout_with_flush_of(flow.script.borrow().bytes().max(last));
        loop {
            // These are the voters at `since`. Any later change of them raises the floor above it.
            let applied = flow.home.call(|shard| {
                let since = shard.replica.manifest().applied();
                (since, shard.replica.group().applied_voter_sets())
            });
            let (since, voters) = applied.await?;
            flow.tally.borrow_mut().voters.clone_from(&voters);
            flow.feed(|script| script.since = Some(since));
            let has_other_voters = || flow.tally.borrow().voters != voters;
            wait_for(flow, timeout, || has_other_voters() || flow.tally.borrow().is_confirmed(since)).await?;
            if !has_other_voters() {
                return Ok(since);
            }
        }
    }

    /// Notes that an entry with the contents is about to be proposed.
    pub(super) fn note_proposed(&self) {
        self.undecided.update(|count| count + 1);
    }

    /// Notes that such an entry was committed at this index, or that it never will be.
    pub(super) fn note_decided(&self, committed: Option<LogIndex>) {
        self.undecided.update(|count| count - 1);
        self.committed.update(|earlier| earlier.max(committed));
    }

    fn begin_content(&self, expected_bytes: Option<u64>) -> TreeHasher {
        self.contents.update(|count| count + 1);
        self.flow.feed(|script| script.begin(Step::Begin { expected_bytes }));
        TreeHasher::keeping_leaves(self.flow.home.terms().kernel)
    }

    /// Fails if new lanes are needed, and the own draft cannot feed them. No further put could succeed then.
    async fn check_own_draft(&self) -> Result<(), ChangeError> {
        let flow = &self.flow;
        if flow.tally.borrow().is_majority_running() || flow.script.borrow().first_in_memory() == 0 {
            return Ok(());
        }
        let lost = || ChangeError::Disk {
            why: "no sound copy of the stream's bytes is left; send the whole object again".to_owned(),
        };
        let draft = flow.own.sink.draft(0).ok_or_else(lost)?;
        // Peers refuse a damaged content at its end. Any other failure is not worth a pass over the draft.
        let written = flow.tally.borrow().lane(flow.home.terms().node).written;
        let is_refused = flow.tally.borrow().is_hopeless();
        let Some(content) = flow.script.borrow().last_end().filter(|end| is_refused && end.bytes == written)
        else {
            return Ok(());
        };
        let mut hasher = TreeHasher::keeping_leaves(flow.home.terms().kernel);
        for offset in (0..content.bytes).step_by(CHUNK_BYTES) {
            let size = (content.bytes - offset).min(CHUNK_BYTES as u64) as usize;
            hasher.update(draft.read(offset, size).await?.filled());
            yield_now().await;
        }
        if hasher.finish_list().root() == content.root { Ok(()) } else { Err(lost()) }
    }

    /// Takes the open content for a write of so many bytes. It counts as incomplete until it is given back.
    fn take_open(&self, more: usize) -> Result<Box<OpenContent>, ChangeError> {
        let Feeding::Open(content) = self.feeding.replace(Feeding::Incomplete) else {
            return Err(refused("the stream has failed, or its content has ended"));
        };
        let total = content.total(more);
        check_size(total)?;
        if content.expected_bytes.is_some_and(|expected| total > expected) {
            return Err(refused("the content is longer than told"));
        }
        Ok(content)
    }

    /// Appends without a wait for room, and gives the content back.
    fn append_at_once(&self, mut content: Box<OpenContent>, mut bytes: &[u8]) {
        while let Some(size) = content.next_piece_bytes(bytes.len()) {
            self.push_next(&mut content, size, &mut bytes);
        }
        content.rest.extend_from_slice(bytes);
        self.feeding.replace(Feeding::Open(content));
    }

    /// Feeds a piece of this size, which consists of the content's rest and the first of these bytes.
    fn push_next(&self, content: &mut OpenContent, size: usize, bytes: &mut &[u8]) {
        let first = bytes.split_off(..size - content.rest.len()).expect("the size is that of these bytes");
        self.push(&mut content.hasher, piece_of(&content.rest, first));
        content.rest.clear();
    }

    fn push(&self, hasher: &mut TreeHasher, piece: Buffer) {
        hasher.update(piece.filled());
        self.flow.feed(|script| script.push(piece));
    }

    fn end_content(&self, hasher: TreeHasher) -> Digested {
        let chunks = hasher.finish_list();
        let content = Digested { bytes: chunks.len(), root: chunks.root() };
        self.flow.own.chunks.borrow_mut().push_back(chunks);
        self.flow.feed(|script| script.end(content));
        content
    }

    async fn wait_for_room(&self) -> Result<(), ChangeError> {
        if self.flow.script.borrow().bytes() > 0 {
            // The last piece leaves, and consensus gets the core, before the next one is hashed.
            yield_now().await;
        }
        // A holder reports the writes of a content only after the flushes of the earlier ones.
        let timeout = self.timeout_with_flush_of(self.flow.script.borrow().last_start());
        wait_for(&self.flow, timeout, || self.flow.has_room()).await
    }

    fn timeout_with_flush_of(&self, bytes: u64) -> Nanos {
        self.timeout.plus(Nanos::from_secs(bytes / FLUSHED_BYTES_A_SECOND_MIN))
    }
}

impl OpenContent {
    /// Returns the length of the content with so many more bytes.
    fn total(&self, more: usize) -> u64 {
        self.hasher.len() + (self.rest.len() + more) as u64
    }

    /// Returns the offset up to which so many more bytes make pieces. Only the last piece may end within a leaf.
    fn end_of_pieces(&self, more: usize) -> u64 {
        let total = self.total(more);
        if self.expected_bytes == Some(total) { total } else { total - total % LEAF_BYTES as u64 }
    }

    /// Returns the size of the next piece. A piece ends with its chunk, whose leaves are hashed side by side.
    fn next_piece_bytes(&self, more: usize) -> Option<usize> {
        let offset = self.hasher.len();
        let end = self.end_of_pieces(more).min((offset + 1).next_multiple_of(CHUNK_BYTES as u64));
        (offset < end).then(|| (end - offset) as usize)
    }

    fn is_last_piece(&self, size: usize, more: usize) -> bool {
        self.hasher.len() + size as u64 == self.end_of_pieces(more)
    }
}

impl Drop for Outflow {
    fn drop(&mut self) {
        let ending = match self.undecided.get() > 0 && !broken::is(Broken::ReleasedInDoubt) {
            true => Ending::InDoubt,
            false => self.committed.get().map_or(Ending::Unused, Ending::Committed),
        };
        self.flow.feed(|script| script.ending = Some(ending));
    }
}

fn check_size(bytes: u64) -> Result<(), ChangeError> {
    match bytes {
        ..=SEGMENT_BYTES_MAX => Ok(()),
        _ => Err(refused(&format!("an object has at most {SEGMENT_BYTES_MAX} bytes"))),
    }
}

fn refused(why: &str) -> ChangeError {
    ChangeError::Refused { ordinal: None, why: why.to_owned() }
}
