//! Queues in which the reads of handles wait for their cores, in the order of the calls.
//!
//! A core begins only so many reads at a time, so a burst takes one small closure for each of the others. The queue is
//! not the core's mailbox, and so reads take no room from changes.

use std::panic::RefUnwindSafe;
use std::rc::{Rc, Weak};
use std::sync::Arc;

use futures_util::FutureExt;
use parking_lot::Mutex;

use super::core_node::CoreNode;
use crate::base::ids::Nanos;
use crate::shard::replica::{Turn, Turns};
use crate::uring::{Core, MailReceiver, MailSender, Priority, mailbox, timeout};

/// Reads that wait for one core. A further one is refused as busy.
const WAITING_MAX: usize = 1 << 20;
/// Reads that one core works on at a time.
const RUNNING_MAX: usize = 1024;
/// Time without a finished read after which the running ones no longer count. They wait for a leader, a file or a later
/// version then, and must not hold up reads that need none.
const STALL: Nanos = Nanos::from_millis(100);

/// Beginning of a read on a core. It must not block, and the read keeps the turn until it has answered.
pub(crate) type Read = Box<dyn FnOnce(&Rc<CoreNode>, Turn) + Send>;

/// Queues of all cores of a node, shared by the cores and the handles.
#[derive(Clone, Debug)]
pub(crate) struct ReadQueues(Arc<[Queue]>);

#[derive(Debug)]
struct Queue {
    sender: MailSender<Read>,
    /// End that the core takes when it opens.
    receiver: Mutex<Option<MailReceiver<Read>>>,
}

// Public handles are unwind safe, and parking_lot's locks are not by themselves.
impl RefUnwindSafe for Queue {}

impl ReadQueues {
    pub(crate) fn new(cores: u16) -> Self {
        let queue = |_| {
            let (sender, receiver) = mailbox(WAITING_MAX);
            Queue { sender, receiver: Mutex::new(Some(receiver)) }
        };
        Self((0..cores).map(queue).collect())
    }

    /// Returns the receiver of a core. Once that is dropped, all reads of the core fail as stopped.
    pub(crate) fn take_receiver(&self, core: u16) -> MailReceiver<Read> {
        self.0[usize::from(core)].receiver.lock().take().expect("a core opens once")
    }

    /// Returns the queue of a core.
    pub(crate) fn of(&self, core: usize) -> &MailSender<Read> {
        &self.0[core].sender
    }
}

/// Begins each read of a core as soon as it has a turn.
pub(crate) async fn serve_reads(node: &Rc<CoreNode>, mut reads: MailReceiver<Read>) {
    let mut turns = Rc::new(Turns::new(RUNNING_MAX));
    let mut former = Vec::new();
    while let Some(read) = reads.receive().await {
        let turn = match turns.take().now_or_never() {
            Some(turn) => turn,
            None => wait_for_turn(&mut turns, &mut former).await,
        };
        read(node, turn);
    }
}

/// Waits until a read has finished, or replaces the turns if all reads are stuck. Each read of the `former` turns keeps
/// a reference to them.
async fn wait_for_turn(turns: &mut Rc<Turns>, former: &mut Vec<Weak<Turns>>) -> Turn {
    // A read that has not run yet is not stuck. More reads would only slow an overloaded core down further.
    Core::current().spawn(Priority::Bulk, async {}).await;
    former.retain(|turns| turns.strong_count() > 0);
    let running = |former: &[Weak<Turns>]| former.iter().map(Weak::strong_count).sum::<usize>();
    loop {
        let before = running(former);
        match timeout(STALL, turns.take()).await {
            Ok(turn) => return turn,
            // The present reads wait behind those of former turns, which go on.
            Err(_) if running(former) < before => {}
            Err(_) => break,
        }
    }
    former.push(Rc::downgrade(turns));
    *turns = Rc::new(Turns::new(RUNNING_MAX));
    turns.take().await
}
