//! Runs a node whose cores are guests in executors of the embedder. The cores open one after the other: each one passes
//! a baton to the next. They stop together, because a node has all of its cores or none. See
//! kernel-notes/guest-runtimes.md.

use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use super::builder::{Builder, core_of};
use crate::base::error::{Classified, ErrorKind, convertible};
use crate::base::ids::Nanos;
use crate::base::limits::GUEST_SLICE_DEFAULT;
use crate::handles::engine::{Engine, Hosts};
use crate::handles::serving::hand_over_at_stop;
use crate::handles::stop_signal::{StopOnDrop, StopSignal};
use crate::node::open::{self, Opened};
use crate::node::root::running::Running;
use crate::node::state::core_parts::CoreParts;
use crate::node::state::request::Request;
use crate::shard::types::error::OpenError;
use crate::shard::types::reply::{NoAnswer, Replier, Reply, reply};
use crate::uring::{Errno, Guest, Hosting, MailReceiver, MailSender, Priority};

/// Node prepared for executors of the embedder.
#[derive(Debug)]
#[must_use = "its cores are run by the embedder"]
pub struct GuestNode {
    /// Handle of the node, available once all cores are open. All of them must be running for that.
    pub engine: Reply<Engine, OpenError>,
    /// Cores of the node, in order: as many as the configuration has.
    pub cores: Vec<GuestCore>,
}

/// Core of a node that runs in an executor of the embedder. The value is `Send`: move it to the executor's thread and
/// run it there as a future. The core's io_uring instance is created on that thread and never leaves it. One executor
/// may run several cores. The node opens only if all of them run.
///
/// The future ends when the node has stopped, because its engine was shut down or the last clone of the engine was
/// dropped. If the future is dropped earlier, its core ends at once. It still completes the operations in flight, which
/// may block for as long as a flush takes. The rest is as after a power cut, from which the next start recovers.
///
/// A node has all of its cores or none: a core that ends stops the others. A core that panics ends the process, as a
/// core on its own thread does.
///
/// With the feature `tokio-uring`:
///
/// ```
/// # #[cfg(feature = "tokio-uring")]
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # use ringway::{ClusterId, Engine, NodeId};
/// # let dir = tempfile::tempdir()?;
/// # let builder = Engine::builder()
/// #     .cluster(ClusterId([7; 16]))
/// #     .node(NodeId(1), "127.0.0.1:0".parse()?)
/// #     .root(dir.path())
/// #     .secret("b94d27b9934d3e08a52e52d7da7dabfac484efe37a5380ee9088f7ace2efcde9");
/// tokio_uring::start(async {
///     let node = builder.open_guest()?;
///     let cores: Vec<_> =
///         node.cores.into_iter().map(|core| tokio_uring::spawn(core.run_on_tokio_uring())).collect();
///     let engine = node.engine.await?;
///     engine.ready(std::time::Duration::from_secs(60)).await?; // and so on, beside the executor's other tasks
///
///     engine.shut_down(); // asks, and blocks nobody
///     for core in cores {
///         core.await??; // has stopped
///     }
///     Ok(())
/// })
/// # }
/// # #[cfg(not(feature = "tokio-uring"))]
/// # fn main() {}
/// ```
#[must_use = "a core does nothing until it is run"]
pub struct GuestCore {
    parts: CoreParts,
    mail: MailReceiver<Request>,
    slice: Nanos,
    sign: StopSignal,
    /// Signal that the node has handed its leases over. The first core has the value that raises it.
    handed_over: StopSignal,
    handing_over: Option<StopOnDrop>,
    /// Comes from the previous core, once that is open.
    turn: Reply<StartOrder>,
    /// Passes the baton to the next core, which waits for it.
    next: Option<Replier<Result<StartOrder, NoAnswer>>>,
}

/// Error of a guest's host: it can no longer wait for the core's signal. The core was shut down.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[error("the host of core {core} cannot wait for it any more: {error}")]
pub struct GuestError {
    /// Index of the core, from 0.
    pub core: u16,
    /// Error that the host returned.
    #[source]
    pub error: io::Error,
}

impl Classified for GuestError {
    fn kind(&self) -> ErrorKind {
        ErrorKind::of_io(&self.error)
    }

    fn errno(&self) -> Option<i32> {
        Errno::behind(self).map(|errno| errno.0)
    }
}

convertible!(GuestError);

/// State that passes from core to core while a node is opened. The cores open one after the other: the first one
/// creates the root's identity, and the others read it. If the baton is dropped on its way, the node stops.
struct StartOrder {
    parts: CoreParts,
    leave: StopOnDrop,
    first: Option<Opened>,
    engine: Replier<Result<Engine, OpenError>>,
}

impl Builder {
    /// Prepares the node for executors of the embedder, in which its cores run as guests: see
    /// [`GuestCore`]. Errors that can be found beforehand are returned here; [`GuestNode::engine`]
    /// reports the others.
    ///
    /// # Errors
    /// The first problem that was found.
    pub fn open_guest(self) -> Result<GuestNode, OpenError> {
        self.prepare().map(|(parts, mailboxes)| guests(&parts, mailboxes))
    }
}

/// Gives each core its arguments, and passes the baton to the first one.
fn guests(parts: &CoreParts, mailboxes: Vec<MailReceiver<Request>>) -> GuestNode {
    let sign = StopSignal::default();
    let handed_over = StopSignal::default();
    let mut handing_over = Some(StopOnDrop(handed_over.clone()));
    let (engine, waiting) = reply();
    let (first, mut turn) = reply();
    first.answer(Ok(StartOrder {
        parts: parts.clone(),
        leave: StopOnDrop(sign.clone()),
        first: None,
        engine,
    }));
    let last = parts.config.cores.count - 1;
    let cores = mailboxes.into_iter().zip(0..).map(|(mail, index)| {
        let (next, after) = reply();
        let turn = std::mem::replace(&mut turn, after);
        let next = (index != last).then_some(next);
        GuestCore {
            parts: parts.for_core(index),
            mail,
            slice: GUEST_SLICE_DEFAULT,
            sign: sign.clone(),
            handed_over: handed_over.clone(),
            handing_over: handing_over.take(),
            turn,
            next,
        }
    });
    GuestNode { cores: cores.collect(), engine: waiting }
}

impl GuestCore {
    /// Sets the core's time slice: how long it works without a break, while it has work, before the executor's other
    /// tasks run. The default is one millisecond. The last step of a slice may take as long as hashing a chunk.
    pub fn slice(mut self, slice: Duration) -> Self {
        self.slice = slice.into();
        self
    }

    /// Returns the core's index in the node, from 0.
    #[must_use]
    pub fn index(&self) -> u16 {
        self.parts.index
    }

    /// Runs the core in a task of tokio-uring's runtime. Any other tokio runtime will do that accepts tasks that are
    /// not `Send` and has I/O and time enabled.
    ///
    /// # Errors
    /// The runtime cannot wait for the core's signal. `GuestNode::engine` reports the reason if the node cannot be
    /// opened.
    #[cfg(feature = "tokio-uring")]
    pub async fn run_on_tokio_uring(self) -> Result<(), GuestError> {
        self.run::<crate::uring::Tokio>("tokio-uring").await
    }

    /// Runs the core in a task of a glommio executor. The shares of its task queue determine the core's part of the
    /// thread beside other queues. Its slice determines how soon the others run.
    ///
    /// An executor of glommio 0.9 that ends does not drop the tasks that are still waiting: it leaks them. Let this
    /// task end first, or cancel it.
    ///
    /// # Errors
    /// The executor cannot wait for the core's signal. `GuestNode::engine` reports the reason if the node cannot be
    /// opened.
    #[cfg(feature = "glommio")]
    pub async fn run_on_glommio(self) -> Result<(), GuestError> {
        self.run::<crate::uring::Glommio>("glommio").await
    }

    #[cfg_attr(
        not(any(feature = "tokio-uring", feature = "glommio")),
        expect(dead_code, reason = "each of the hosts is a feature")
    )]
    async fn run<H: Hosting>(self, host: &'static str) -> Result<(), GuestError> {
        let Self { mut parts, mail, slice, sign, handed_over, handing_over, turn, next } = self;
        // When this core ends, for whatever reason, the others stop too.
        let _leave = StopOnDrop(sign.clone());
        parts.host = host;
        let index = parts.index;
        // The previous core did not open, and has reported the reason.
        let Ok(baton) = turn.await else { return Ok(()) };
        let core = match core_of(parts.config.cores, true, &|ring| ring) {
            Ok(core) => core,
            Err(error) => {
                baton.engine.answer(Err(OpenError::core(&error)));
                return Ok(());
            }
        };
        let guest = Guest::new(core, usize::from(index), slice);
        let own = parts.cores[usize::from(index)].clone();
        let handing_over =
            handing_over.map(|until_done| (until_done, parts.cores.to_vec(), Arc::clone(&parts.duties)));
        // The hand-over needs all cores, so none stops before the first one is done with it.
        let stopping = async move {
            sign.raised().await;
            if let Some((_until_done, cores, duties)) = handing_over {
                hand_over_at_stop(&cores, &duties).await;
            }
            stop(handed_over, own).await;
        };
        let (replier, opened) = reply();
        let handing = guest.core().spawn(Priority::Urgent, baton.hand_on(opened, next));
        // The core ends with its work. So the reason why the node cannot be opened has to be reported before that.
        let work = guest.core().spawn(Priority::Urgent, async move {
            open::run(parts, mail, replier).await;
            handing.await;
        });
        drop(guest.core().spawn(Priority::Urgent, stopping));
        guest.drive::<H>(work).await.map_err(|error| GuestError { core: index, error })
    }
}

/// Stops the core's work when the signal is given.
async fn stop(sign: StopSignal, own: MailSender<Request>) {
    sign.raised().await;
    let (replier, stopped) = reply::<(), NoAnswer>();
    if own.send(Request::Stop(replier)).await.is_ok() {
        let _stopped_already = stopped.await;
    }
}

impl StartOrder {
    /// Waits until this core is open, then passes the baton to the next one. The last core returns the node's handle to
    /// the embedder. If a core does not open, the embedder gets the error.
    async fn hand_on(
        mut self,
        opened: Reply<Opened, OpenError>,
        next: Option<Replier<Result<Self, NoAnswer>>>,
    ) {
        match opened.await {
            Ok(opened) => self.first.get_or_insert(opened),
            Err(error) => return self.engine.answer(Err(Running::explain(&self.parts.config.root, error))),
        };
        match next {
            Some(next) => next.answer(Ok(self)),
            None => self.finish(),
        }
    }

    fn finish(self) {
        let Self { parts, leave, first, engine } = self;
        let first = first.expect("a core has just been opened");
        engine.answer(Ok(Engine::new(parts, first, Hosts::Guests(leave))));
    }
}

impl fmt::Debug for GuestCore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "GuestCore({} of node {})", self.parts.index, self.parts.config.node)
    }
}
