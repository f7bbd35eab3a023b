//! Handle by which the shard's core steers a stream that it proposes, whichever core runs the stream.

use std::rc::Rc;
use std::sync::Arc;

use super::beside::Pass;
use super::home::Home;
use super::outflow::Outflow;
use super::remote::Remote;
use super::script::Digested;
use super::state::Streams;
use crate::base::broken::{self, Broken};
use crate::base::ids::{LogIndex, Nanos, SegmentId};
use crate::base::limits::CHUNK_BYTES;
use crate::shard::types::change::ChangeError;
use crate::shard::types::content::{PrivateFile, StreamWrite};
use crate::uring::{MailReceiver, MailSender, Priority, mailbox};

/// Size up to which a stream begins without a question for room, which takes a round trip.
const UNASKED_BYTES_MAX: u64 = CHUNK_BYTES as u64;

/// Stream of one or more contents to all holders. Dropping the value ends the stream.
pub(crate) struct Feed {
    way: Way,
    /// Counts the stream for its core.
    _running: Option<Rc<()>>,
}

enum Way {
    Here(Rc<Outflow>),
    There(Remote<Outflow>),
}

impl Feed {
    /// Opens a stream on the shard's own core. Only such a stream takes files and joins.
    pub(crate) fn open_here(streams: &Rc<Streams>, timeout: Nanos) -> Self {
        let outflow = Outflow::open(Home::Here(Rc::clone(streams)), streams.holders(), timeout);
        Self { way: Way::Here(Rc::new(outflow)), _running: None }
    }

    /// Opens a stream for so many bytes in memory.
    pub(crate) async fn open(streams: &Rc<Streams>, bytes: u64, timeout: Nanos) -> Self {
        Self::open_anywhere(streams, bytes, timeout).await.0
    }

    /// Opens a stream with one content. If another core runs it, also returns that core's mailbox for the bytes.
    pub(crate) async fn open_for_writes(
        streams: &Rc<Streams>,
        expected_bytes: Option<u64>,
        timeout: Nanos,
    ) -> Result<(Self, Option<MailSender<StreamWrite>>), ChangeError> {
        let (feed, writes) = Self::open_anywhere(streams, expected_bytes.unwrap_or(u64::MAX), timeout).await;
        feed.ask_for_room(streams, expected_bytes.unwrap_or(0), 0).await?;
        feed.call(move |outflow| outflow.begin(expected_bytes)).await?;
        Ok((feed, writes))
    }

    /// Refuses a stream for which no majority has room, before any holder gives data up for it. This node has
    /// `stored_bytes` of the stream in its files already.
    pub(crate) async fn ask_for_room(
        &self,
        streams: &Streams,
        bytes: u64,
        stored_bytes: u64,
    ) -> Result<(), ChangeError> {
        // A peer of the last release does not know the question. Each other holder still judges for itself.
        let may_ask = streams.replica.has_new_formats() && !broken::is(Broken::RoomUnasked);
        if bytes <= UNASKED_BYTES_MAX || !may_ask {
            return Ok(());
        }
        Box::pin(self.ask(async move |outflow| outflow.ask_for_room(bytes, stored_bytes).await)).await
    }

    /// Appends the writes of a mailbox to the content, until its last sender is dropped. A stream on another core has a
    /// mailbox of its own.
    pub(crate) async fn take_writes(&self, mut inbox: MailReceiver<StreamWrite>) {
        match &self.way {
            Way::Here(outflow) => outflow.take_writes(inbox).await,
            Way::There(_) => while inbox.receive().await.is_some() {},
        }
    }

    /// Adds a whole content.
    pub(crate) async fn add(&self, bytes: Vec<u8>) -> Result<Digested, ChangeError> {
        self.ask(async move |outflow| {
            outflow.begin(Some(bytes.len() as u64));
            outflow.write(&bytes, || ()).await?;
            outflow.end()
        })
        .await
    }

    pub(crate) async fn add_file(&self, file: &PrivateFile) -> Result<Digested, ChangeError> {
        self.here().add_file(file).await
    }

    pub(crate) async fn join(&self, parts: Vec<SegmentId>) -> Result<(), ChangeError> {
        self.here().join(parts).await
    }

    /// Ends the last content with these bytes, unless it has ended. The holders flush it.
    pub(crate) async fn end_with(&self, bytes: Arc<Vec<u8>>) -> Result<Digested, ChangeError> {
        Box::pin(self.ask(async move |outflow| outflow.end_with(&bytes).await)).await
    }

    /// Waits until a majority keeps all contents durably. Returns the `since` with which an entry may name them.
    pub(crate) async fn confirm(&self) -> Result<LogIndex, ChangeError> {
        self.ask(async |outflow| outflow.confirm().await).await
    }

    /// Notes that an entry with the contents is about to be proposed. After an error it must not be.
    pub(crate) async fn note_proposed(&self) -> Result<(), ChangeError> {
        self.call(Outflow::note_proposed).await
    }

    /// Notes that such an entry was committed at this index, or that it never will be. If the note is lost, the drafts
    /// stay until a sweep.
    pub(crate) fn note_decided(&self, committed: Option<LogIndex>) {
        match &self.way {
            Way::Here(outflow) => outflow.note_decided(committed),
            Way::There(outflow) => outflow.tell(move |outflow| outflow.note_decided(committed)),
        }
    }

    /// Opens a stream on the least busy core. If that is another one, also returns its mailbox for writes.
    async fn open_anywhere(
        streams: &Rc<Streams>,
        bytes: u64,
        timeout: Nanos,
    ) -> (Self, Option<MailSender<StreamWrite>>) {
        let replica = &streams.replica;
        let cores = streams.cores.get().filter(|_| !replica.transport.is_silent());
        let (place, _running) = cores.map(|cores| cores.choose(bytes)).unwrap_or_default();
        if let Some((cores, place)) = cores.zip(place) {
            let (pass, serving) = Pass::of(streams);
            // The lanes wait for these errands, and each is short.
            replica.spawn(Priority::Urgent, serving);
            let (answer, mut answered) = mailbox(1);
            let (sender, writes) = mailbox(1);
            cores.send(place, pass.into_order(streams.holders(), timeout, answer, writes));
            if let Some(outflow) = answered.receive().await {
                return (Self { way: Way::There(outflow), _running }, Some(sender));
            }
        }
        (Self { _running, ..Self::open_here(streams, timeout) }, None)
    }

    fn here(&self) -> &Outflow {
        let Way::Here(outflow) = &self.way else {
            unreachable!("files and joins have streams of `open_here`")
        };
        outflow
    }

    async fn call<R: Send + 'static>(
        &self,
        work: impl FnOnce(&Outflow) -> R + Send + 'static,
    ) -> Result<R, ChangeError> {
        match &self.way {
            Way::Here(outflow) => Ok(work(outflow)),
            Way::There(outflow) => Box::pin(outflow.call(work)).await,
        }
    }

    async fn ask<R: Send + 'static>(
        &self,
        work: impl AsyncFnOnce(&Outflow) -> Result<R, ChangeError> + Send + 'static,
    ) -> Result<R, ChangeError> {
        match &self.way {
            Way::Here(outflow) => work(outflow).await,
            Way::There(outflow) => Box::pin(outflow.ask(work)).await?,
        }
    }
}
