//! Messages that any thread can send to a core. A call is a closure, which the core runs when it reads its mailbox.
//!
//! The functions `read_…` answer at once. The functions `ask_…` run their work as an urgent task.

use std::rc::Rc;
use std::sync::Arc;

use super::control::Control;
use super::core_node::CoreNode;
use super::placement::Placement;
use crate::base::ids::{Nanos, ShardId};
use crate::net::transfer::{ContentLookup, HelpRequest};
use crate::net::transport::HandOver;
use crate::shard::Shard;
use crate::shard::types::change::{BatchRequest, ChangeError, Committed};
use crate::shard::types::presence::ShardFailure;
use crate::shard::types::reply::{NoAnswer, Replier, Reply, reply};
use crate::uring::{Core, MailSender, Priority, SendError as MailError};

/// Work for a core. It must not block.
type Call = Box<dyn FnOnce(&Rc<CoreNode>) + Send>;

/// Message to one core.
pub(crate) enum Request {
    /// Call of a handle, or of a task on any core.
    Call(Call),
    /// Batch of changes, with the token that makes it happen once. A closure would cost each one an allocation.
    Change(ShardId, BatchRequest, Option<String>, Replier<Result<Committed, ChangeError>>),
    /// Connection that another core accepted for this one.
    HandOver(Box<HandOver>),
    /// Part of a large segment that another core asks this one to fetch.
    Lend(Box<HelpRequest>),
    /// Asks which content the core's shards hold that another shard of the node lacks.
    Inquire(Box<ContentLookup>),
    /// Placement that the cluster group has agreed on. Core 0 sends it to all cores.
    Placement(Arc<Placement>),
    /// Stops everything that the core runs. The answer comes when all of it has stopped.
    Stop(Replier<Result<(), NoAnswer>>),
}

/// Use that a call makes of its shard. A node that gives the shard up takes fewer and fewer of them.
#[derive(Clone, Copy)]
pub(crate) enum Need {
    /// Begins no change. The node takes the call for as long as the shard is open.
    Read,
    /// Pins a file.
    Pin,
    /// Begins a change.
    Change,
}

impl Request {
    /// Returns a message that calls a function on the core.
    pub(crate) fn call(call: impl FnOnce(&Rc<CoreNode>) + Send + 'static) -> Self {
        Self::Call(Box::new(call))
    }

    /// Returns a message that starts a task on the core.
    pub(crate) fn task(work: impl AsyncFnOnce(&CoreNode) + Send + 'static) -> Self {
        Self::call(|node| {
            let node = Rc::clone(node);
            drop(Core::current().spawn(Priority::Urgent, async move { work(&node).await }));
        })
    }

    /// Returns a message for core 0 that calls a function in the control plane.
    pub(crate) fn control(call: impl FnOnce(&Control) + Send + 'static) -> Self {
        Self::call(|node| {
            if let Some(control) = &node.control {
                call(control);
            }
        })
    }

    /// Returns a message for core 0 that starts a task of the control plane.
    pub(crate) fn control_task(work: impl AsyncFnOnce(&Rc<Control>) + Send + 'static) -> Self {
        Self::call(|node| node.spawn_control(Priority::Urgent, work))
    }
}

/// Sends a request to a core and returns the reply to come. The call never waits: a full mailbox is answered with
/// `NoAnswer::Busy`.
pub(crate) fn ask<M, T, E: From<NoAnswer>>(
    core: &MailSender<M>,
    make: impl FnOnce(Replier<Result<T, E>>) -> M,
) -> Reply<T, E> {
    let (replier, waiting) = reply();
    match core.try_send(make(replier)) {
        Ok(()) => waiting,
        Err(MailError::Full(_)) => Reply::none(NoAnswer::Busy),
        Err(MailError::Closed(_)) => Reply::none(NoAnswer::Stopped),
    }
}

/// Returns a value from the state of a core.
pub(crate) fn read_core<T: Send + 'static>(
    core: &MailSender<Request>,
    read: impl FnOnce(&CoreNode) -> T + Send + 'static,
) -> Reply<T> {
    ask(core, |replier| Request::call(|node| replier.answer(Ok(read(node)))))
}

/// Returns a value from the state of the control plane.
pub(crate) fn read_control<T: Send + 'static>(
    first: &MailSender<Request>,
    read: impl FnOnce(&Control) -> T + Send + 'static,
) -> Reply<T> {
    ask(first, |replier| Request::control(|control| replier.answer(Ok(read(control)))))
}

/// Returns the result of a task on a core.
pub(crate) fn ask_core<T: Send + 'static, E: From<NoAnswer> + Send + 'static>(
    core: &MailSender<Request>,
    work: impl AsyncFnOnce(&CoreNode) -> Result<T, E> + Send + 'static,
) -> Reply<T, E> {
    ask(core, |replier| Request::task(async move |node| replier.answer(work(node).await)))
}

/// Returns the result of a task of the control plane.
pub(crate) fn ask_control<T: Send + 'static, E: From<NoAnswer> + Send + 'static>(
    first: &MailSender<Request>,
    work: impl AsyncFnOnce(&Rc<Control>) -> Result<T, E> + Send + 'static,
) -> Reply<T, E> {
    ask(first, |replier| Request::control_task(async move |control| replier.answer(work(control).await)))
}

/// Returns the result of a task of a shard that changes nothing. If the shard is not open, the error says so.
pub(crate) fn ask_shard<T: Send + 'static, E: ShardFailure>(
    core: &MailSender<Request>,
    id: ShardId,
    work: impl AsyncFnOnce(&Shard) -> Result<T, E> + Send + 'static,
) -> Reply<T, E> {
    ask(core, |replier| {
        Request::call(move |node| {
            node.spawn_call(id, Need::Read, replier, async move |shard, replier| {
                replier.answer(work(shard).await)
            });
        })
    })
}

/// Returns the time at which a time-out ends that begins now. Only a core can call this.
pub(crate) fn from_now(timeout: Nanos) -> Nanos {
    Core::current().now().plus(timeout)
}
