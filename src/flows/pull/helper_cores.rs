//! Other cores of a pull: threads that fetch parts of large segments. The pull's own core lands these segments.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::num::NonZeroU16;
use std::rc::Rc;
use std::thread;

use crate::base::limits::{PULL_CORES_BYTES_MIN, PULL_CORES_DEFAULT};
use crate::base::log_target;
use crate::flows::pull::endpoint;
use crate::net::auth::SecretSet;
use crate::net::transfer::{HelpRequest, Helper, Helpers};
use crate::node::host::capabilities;
use crate::node::host::run_core::core;
use crate::uring::{CoreThread, MailReceiver, MailSender, Priority, mailbox, spawn_core};

/// Number of loans that may wait for one core. The pull asks a core for one loan at a time.
const LOANS_MAX: usize = 2;

/// The other cores. Each begins when it is first asked to help, so a pull of small files begins none.
pub(crate) struct PullCores {
    secrets: SecretSet,
    count: u16,
    /// Cores by number, from 1 on. `None` is a core that could not begin.
    begun: RefCell<BTreeMap<u16, Option<Other>>>,
}

/// Core on a thread of its own.
struct Other {
    loans: MailSender<Box<HelpRequest>>,
    core: CoreThread,
}

impl PullCores {
    /// Creates the other cores of a pull, one less than `cores` because the pull has its own. By default `cores` is the
    /// number that the process may use, but at most `PULL_CORES_DEFAULT`.
    pub(crate) fn new(cores: Option<NonZeroU16>, secrets: SecretSet) -> Self {
        let usable = || {
            let usable = thread::available_parallelism().map_or(1, |count| count.get());
            u16::try_from(usable).unwrap_or(u16::MAX).min(PULL_CORES_DEFAULT)
        };
        let count = cores.map_or_else(usable, NonZeroU16::get) - 1;
        Self { secrets, count, begun: RefCell::default() }
    }

    /// Returns the way to ask the other cores for help. `None` if there are no others, or if less than
    /// `PULL_CORES_BYTES_MIN` is to be fetched.
    pub(crate) fn helpers(self: Rc<Self>, bytes: u64) -> Option<Rc<Helpers>> {
        let count = if bytes < PULL_CORES_BYTES_MIN { 0 } else { self.count };
        let ask = move |place: u32, loan| {
            // Helpers are numbered from 0, and core 0 is the pull's own.
            self.ask(u16::try_from(place + 1).expect("no more than LEND_CORES_MAX"), loan);
        };
        (count > 0).then(|| Rc::new(Helpers::new(count, ask)))
    }

    /// Hands a loan to another core. A loan that cannot be delivered is declined.
    fn ask(&self, number: u16, loan: Box<HelpRequest>) {
        let mut begun = self.begun.borrow_mut();
        if let Some(other) = begun.entry(number).or_insert_with(|| begin(number, self.secrets.clone()))
            && other.loans.try_send(loan).is_err()
        {
            tracing::debug!(
                target: log_target::COPY, core = number, "another core has no time to be asked for help"
            );
        }
    }

    /// Stops the other cores, and waits until none of their I/O is in flight.
    pub(crate) fn end(&self) {
        for other in std::mem::take(&mut *self.begun.borrow_mut()).into_values().flatten() {
            other.core.stop();
        }
    }
}

/// Begins a core on a thread of its own. Returns `None` if that fails.
fn begin(number: u16, secrets: SecretSet) -> Option<Other> {
    let (loans, asked) = mailbox(LOANS_MAX);
    let make = move || {
        let core = core()?;
        capabilities::tell(&core.probe(), number, Some(endpoint::CONGESTION));
        drop(core.spawn(Priority::Bulk, help(secrets, asked)));
        Ok(core)
    };
    match spawn_core(number.into(), None, make) {
        Ok(core) => Some(Other { loans, core }),
        Err(error) => {
            tracing::warn!(
                target: log_target::COPY, %error, core = number, "the pull continues without another core"
            );
            None
        }
    }
}

/// Task of another core: helps with one segment after the other.
async fn help(secrets: SecretSet, mut asked: MailReceiver<Box<HelpRequest>>) {
    let transport = endpoint::transport(secrets, None);
    let helper = Rc::new(Helper::default());
    while let Some(loan) = asked.receive().await {
        Rc::clone(&helper).help(*loan, transport.clone()).await;
    }
}
