//! RPC channel: one stream to a member, and the calls that wait for their answers on it.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::rc::{Rc, Weak};
use std::task::{Context, Poll};

use crate::base::wire::{Body, RaftRequest};
use crate::net::transport::{Stream, StreamError, StreamReceiver, StreamSender};
use crate::raft::call::Call;
use crate::raft::rpc::LOG_LOST;
use crate::uring::{Core, Notify, OneshotReceiver, OneshotSender, Priority, Task, oneshot};

use super::error::CallError;

type Outcome = Result<Vec<u8>, CallError>;

/// Open stream to a member. Dropping the channel closes the stream.
pub(super) struct RpcChannel {
    shared: Rc<Shared>,
    tasks: [Task<()>; 2],
}

struct Shared {
    outbox: RefCell<std::collections::VecDeque<(u64, Call, Vec<u8>)>>,
    /// Notified when a call is waiting to be sent, or the channel has ended.
    work: Notify,
    waiting: RefCell<BTreeMap<u64, OneshotSender<Outcome>>>,
    next: Cell<u64>,
    ended: RefCell<Option<CallError>>,
}

/// Call that waits for its answer.
pub(super) struct Pending {
    id: u64,
    receiver: OneshotReceiver<Outcome>,
    shared: Weak<Shared>,
}

impl RpcChannel {
    pub(super) fn new(stream: Stream) -> Rc<Self> {
        let shared = Rc::new(Shared {
            outbox: RefCell::default(),
            work: Notify::default(),
            waiting: RefCell::default(),
            next: Cell::new(1),
            ended: RefCell::new(None),
        });
        let (sender, receiver) = stream.split();
        let core = Core::current();
        let tasks = [
            core.spawn(Priority::Urgent, send(Rc::clone(&shared), sender)),
            core.spawn(Priority::Urgent, receive(Rc::clone(&shared), receiver)),
        ];
        Rc::new(Self { shared, tasks })
    }

    pub(super) fn has_ended(&self) -> bool {
        self.shared.ended.borrow().is_some()
    }

    /// Starts a call. Calls are sent in the order in which they were started.
    pub(super) fn start(&self, call: Call, bytes: Vec<u8>) -> Result<Pending, CallError> {
        if let Some(ended) = &*self.shared.ended.borrow() {
            return Err(ended.clone());
        }
        let id = self.shared.next.get();
        self.shared.next.set(id + 1);
        let (answer, receiver) = oneshot();
        self.shared.waiting.borrow_mut().insert(id, answer);
        self.shared.outbox.borrow_mut().push_back((id, call, bytes));
        self.shared.work.notify();
        Ok(Pending { id, receiver, shared: Rc::downgrade(&self.shared) })
    }
}

impl Drop for RpcChannel {
    fn drop(&mut self) {
        self.tasks.iter().for_each(Task::abort);
        self.shared.end(CallError::Closed);
    }
}

impl Future for Pending {
    type Output = Outcome;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Outcome> {
        Pin::new(&mut self.receiver).poll(context).map(|answer| answer.unwrap_or(Err(CallError::Closed)))
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        let Some(shared) = self.shared.upgrade() else { return };
        let given_up = shared.waiting.borrow_mut().remove(&self.id);
        if given_up.is_some() {
            // Remove the call from the outbox, too. Otherwise calls would pile up for a member that accepts none.
            shared.outbox.borrow_mut().retain(|(id, ..)| *id != self.id);
        }
    }
}

impl Shared {
    fn end(&self, why: CallError) {
        let first = self.ended.borrow().is_none();
        if first {
            self.ended.replace(Some(why.clone()));
        }
        self.outbox.borrow_mut().clear();
        let waiting = self.waiting.take();
        for answer in waiting.into_values() {
            let _nobody_waits = answer.give(Err(why.clone()));
        }
        self.work.notify();
    }
}

async fn send(shared: Rc<Shared>, sender: StreamSender) {
    loop {
        let next = || {
            if shared.ended.borrow().is_some() {
                return Some(None);
            }
            shared.outbox.borrow_mut().pop_front().map(Some)
        };
        let Some((id, call, bytes)) = shared.work.until(next).await else { return };
        let request = RaftRequest { id, rpc: call.number(), bytes: &bytes };
        if let Err(error) = sender.send(request).await {
            shared.end(CallError::Stream(error));
            return;
        }
    }
}

async fn receive(shared: Rc<Shared>, mut receiver: StreamReceiver) {
    let why = loop {
        let message = match receiver.receive().await {
            Ok(message) => message,
            Err(error) => break CallError::Stream(error),
        };
        let Ok(Body::RaftResponse(response)) = message.decode() else {
            break CallError::Stream(StreamError::Closed);
        };
        let Some(answer) = shared.waiting.borrow_mut().remove(&response.id) else { continue };
        let outcome = match response.ok {
            true => Ok(response.bytes.to_vec()),
            false if response.bytes == LOG_LOST.as_bytes() => Err(CallError::LogLost),
            false => Err(CallError::Refused { text: String::from_utf8_lossy(response.bytes).into_owned() }),
        };
        let _nobody_waits = answer.give(outcome);
    };
    shared.end(why);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::ids::{ClusterId, GroupId, Incarnation, Nanos, NodeId};
    use crate::net::auth::{Secret, SecretSet};
    use crate::net::transport::{Class, Peer, Purpose, Transport, TransportOptions};
    use crate::raft::testing::on_core;
    use crate::uring::timeout;

    fn transport(node: u64) -> Transport {
        let mut random: [u8; 32] = std::array::from_fn(|place| place as u8 ^ 9);
        let secrets = SecretSet::new(Secret::generate(&mut random).expect("not weak"), None);
        let cluster = Some(ClusterId([3; 16]));
        let node = Some(NodeId(node));
        Transport::new(TransportOptions::new(cluster, node, Incarnation([4; 16]), secrets))
    }

    /// Regression test: a follower whose disk hangs answers pings and accepts no calls. Each attempt of a call used to
    /// stay in the leader's memory.
    #[test]
    fn calls_that_are_given_up_before_they_leave_are_not_kept() {
        on_core(async {
            let ours = transport(1);
            let theirs = transport(2);
            let address = theirs.listen("127.0.0.1:0".parse().expect("an address")).await.expect("a port");
            let peer = Peer { node: Some(NodeId(2)), address };
            let stream =
                ours.open_stream(peer, GroupId(1), Class::Control, Purpose::Raft).await.expect("a peer");
            let channel = RpcChannel::new(stream);
            let never = Nanos::from_millis(5);
            for _ in 0..40 {
                let calls: Vec<Pending> = (0..4)
                    .map(|_| channel.start(Call::Append, vec![0; 50_000]).expect("it stands"))
                    .collect();
                for call in calls {
                    assert!(timeout(never, call).await.is_err());
                }
            }
            assert_eq!((channel.shared.outbox.borrow().len(), channel.shared.waiting.borrow().len()), (0, 0));
            drop(channel);
            ours.shut_down();
            theirs.shut_down();
        });
    }
}
