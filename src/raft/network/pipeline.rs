//! Pipelined appends: requests are sent as openraft makes them, several at a time, and answers are returned in the same
//! order.

use std::collections::VecDeque;
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};

use futures_util::{Stream, StreamExt};
use openraft::errors::RPCError;
use openraft::network::RPCTypes;
use openraft::raft::{AppendEntriesRequest, AppendResult};

use crate::base::ids::Nanos;
use crate::base::limits::APPENDS_IN_FLIGHT_MAX;
use crate::raft::call::Call;
use crate::raft::rpc::write_append;
use crate::raft::types::Types;
use crate::uring::{Sleep, sleep};

use super::channel::{Pending, RpcChannel};
use super::client::{Client, Sent};
use super::error::CallError;

/// Stream of the answers to a stream of appends.
pub(super) struct Pipeline<'a, S> {
    client: &'a Client,
    channel: Result<Rc<RpcChannel>, CallError>,
    first: Option<AppendEntriesRequest<Types>>,
    input: Option<S>,
    /// Time limit for each answer.
    patience: Nanos,
    waiting: VecDeque<OnTheWay>,
}

struct OnTheWay {
    sent: Sent,
    answer: Pending,
    patience: Pin<Box<Sleep>>,
}

type Item = Result<AppendResult<Types>, RPCError<Types>>;

impl<'a, S> Pipeline<'a, S>
where
    S: Stream<Item = AppendEntriesRequest<Types>> + Unpin,
{
    /// Waits for the first append before it dials, because only there does openraft pause after a failed dial.
    pub(super) async fn begin(client: &'a Client, mut input: S, patience: Nanos) -> Self {
        let first = input.next().await;
        let channel = match &first {
            Some(first) if client.may_send(first.vote) => client.channel().await,
            Some(_) => Err(CallError::Paused),
            None => Err(CallError::Closed),
        };
        let input = first.as_ref().map(|_| input);
        Self { client, channel, first, input, patience, waiting: VecDeque::new() }
    }

    /// Sends the appends that openraft has made, up to the limit in flight.
    fn fill(&mut self, context: &mut Context<'_>) -> Result<(), CallError> {
        if let Some(first) = self.first.take() {
            self.send(&first)?;
        }
        while let Some(input) = self.input.as_mut().filter(|_| self.waiting.len() < APPENDS_IN_FLIGHT_MAX) {
            match Pin::new(input).poll_next(context) {
                Poll::Pending => break,
                Poll::Ready(None) => self.input = None,
                Poll::Ready(Some(request)) => self.send(&request)?,
            }
        }
        Ok(())
    }

    fn send(&mut self, request: &AppendEntriesRequest<Types>) -> Result<(), CallError> {
        let channel = self.channel.as_ref().map_err(CallError::clone)?;
        let bytes = write_append(self.client.group(), request);
        self.waiting.push_back(OnTheWay {
            sent: Sent::of(request, self.client),
            answer: channel.start(Call::Append, bytes)?,
            patience: Box::pin(sleep(self.patience)),
        });
        Ok(())
    }

    /// Converts an answer for openraft. After anything but a success this stream ends, and openraft begins
    /// another.
    fn settle(&mut self, done: &OnTheWay, answer: Result<Vec<u8>, CallError>) -> Item {
        let reply = answer.and_then(|bytes| self.client.answered(&done.sent, &bytes));
        if !matches!(reply, Ok(Ok(_))) {
            self.end();
        }
        reply.map_err(|error| self.client.failed(&error, RPCTypes::AppendEntries))
    }

    fn end(&mut self) {
        self.input = None;
        self.waiting.clear();
    }
}

impl<S> Stream for Pipeline<'_, S>
where
    S: Stream<Item = AppendEntriesRequest<Types>> + Unpin,
{
    type Item = Item;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Item>> {
        let this = &mut *self;
        if let Err(error) = this.fill(context) {
            this.end();
            return Poll::Ready(Some(Err(this.client.failed(&error, RPCTypes::AppendEntries))));
        }
        let Some(first) = this.waiting.front_mut() else {
            return if this.input.is_none() { Poll::Ready(None) } else { Poll::Pending };
        };
        let answer = match Pin::new(&mut first.answer).poll(context) {
            Poll::Ready(answer) => answer,
            Poll::Pending => match first.patience.as_mut().poll(context) {
                Poll::Ready(()) => Err(CallError::TimedOut { after: this.patience }),
                Poll::Pending => return Poll::Pending,
            },
        };
        let Some(done) = this.waiting.pop_front() else { unreachable!("it was just polled") };
        Poll::Ready(Some(this.settle(&done, answer)))
    }
}
