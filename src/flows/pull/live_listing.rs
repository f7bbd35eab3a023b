//! Keeps the list of a served directory up to date while it is served.
//!
//! The first page of a list is answered after a scan that began when the page was requested. The scan runs on a thread
//! of its own, because it reads files. While the scan lasts, a pull is told to ask again. Every pull fails while the
//! directory cannot be read.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender};
use std::time::Duration;

use super::catalog::Catalog;
use super::digest_directory::{DigestProgress, Scan, Scanner};
use super::listing::ListRequest;
use crate::base::ids::Nanos;
use crate::base::limits::ANSWER_TIMEOUT;
use crate::base::log_target;
use crate::flows::pull::listing;
use crate::net::transfer::{Directory, Page, Pages};
use crate::store::blocking::paths::split;
use crate::uring::{Dir, Errno, FileKind, MailReceiver, MailSender, Notify, block_on, timeout};

/// Time for which a pull waits for one answer while files are digested.
const ROWS_WAIT: Nanos = Nanos::from_secs(2);
const _: () = assert!(ROWS_WAIT.0 < ANSWER_TIMEOUT.0);

/// Reason that a pull of an early release prints.
const OLD_PULL: &str =
    "the version of this `ringway pull` is older than 0.1.19; upgrade ringway on this host";

/// Interval at which the scanning thread checks whether `serve` is over.
const OVER_INTERVAL: Duration = Duration::from_millis(100);

/// Number of a requested scan. A scan answers every number up to the one that it began with.
type Ticket = u64;

/// Result of a scan: `None` if nothing has changed, or the reason why the directory cannot be read.
pub(crate) type Scanned = (Ticket, Result<Option<Scan>, String>);

/// Served directory as its peers see it.
pub(crate) struct Live {
    directory: Rc<Directory>,
    catalog: RefCell<Rc<Catalog>>,
    asked: Cell<Ticket>,
    done: Cell<Ticket>,
    /// Reason why the last scan has failed.
    failure: RefCell<Option<String>>,
    news: Notify,
    requests: Sender<Ticket>,
    /// Number of bytes digested by the scan under way.
    bytes_done: Arc<AtomicU64>,
}

impl Live {
    pub(crate) fn new(
        directory: &Rc<Directory>,
        catalog: Catalog,
        requests: Sender<Ticket>,
        bytes_done: Arc<AtomicU64>,
    ) -> Rc<Self> {
        Rc::new(Self {
            directory: Rc::clone(directory),
            catalog: RefCell::new(Rc::new(catalog)),
            asked: Cell::new(0),
            done: Cell::new(0),
            failure: RefCell::default(),
            news: Notify::default(),
            requests,
            bytes_done,
        })
    }

    /// Requests a scan that begins after this call.
    fn ask(&self) -> Ticket {
        let ticket = self.asked.get() + 1;
        self.asked.set(ticket);
        // The thread ends only with `serve`.
        let _is_over = self.requests.send(ticket);
        ticket
    }

    /// Requests a scan whenever a peer was refused a file because it had changed. The scan digests such files.
    pub(crate) async fn heed_stale(self: Rc<Self>) {
        loop {
            self.directory.stale().await;
            self.ask();
        }
    }

    /// Takes the results of scans.
    pub(crate) async fn take_scans(self: Rc<Self>, mut scans: MailReceiver<Scanned>) {
        // The scanner reports a change once. So its scan waits here while its directory cannot be opened.
        let mut waiting = None;
        while let Some((ticket, scanned)) = scans.receive().await {
            debug_assert!(
                (self.done.get()..=self.asked.get()).contains(&ticket),
                "scans answer requests in order"
            );
            let failure = match scanned {
                Ok(scan) => {
                    waiting = scan.or(waiting);
                    self.publish(&mut waiting).await.err()
                }
                Err(why) => Some(why),
            };
            if let Some(why) = failure.as_ref().filter(|_| failure != *self.failure.borrow()) {
                tracing::warn!(
                    target: log_target::COPY,
                    why,
                    "the served directory cannot be read; pulls fail until it can"
                );
            }
            self.failure.replace(failure);
            self.done.set(ticket);
            self.news.notify();
        }
    }

    /// Takes a scan and serves its files, unless its directory cannot be opened.
    async fn publish(&self, waiting: &mut Option<Scan>) -> Result<(), String> {
        let Some(scan) = waiting else { return Ok(()) };
        let dir = scan.open_root().await?;
        if let Some(Scan { catalog, files, .. }) = waiting.take() {
            self.directory.replace(dir, files);
            *self.catalog.borrow_mut() = Rc::new(catalog);
        }
        Ok(())
    }

    /// Returns the function that answers one stream's requests for pages. All pages of a list come from the catalog of
    /// its first page.
    pub(crate) fn pages(self: &Rc<Self>) -> Pages {
        let lister = Rc::new(Lister {
            live: Rc::clone(self),
            shown: RefCell::new(Rc::clone(&self.catalog.borrow())),
            awaited: Cell::new(None),
        });
        Rc::new(move |cursor, limit| {
            let lister = Rc::clone(&lister);
            Box::pin(async move { lister.page(&cursor, limit).await })
        })
    }
}

/// View of one stream on the list.
struct Lister {
    live: Rc<Live>,
    shown: RefCell<Rc<Catalog>>,
    /// The scan that the first page waits for.
    awaited: Cell<Option<Ticket>>,
}

impl Lister {
    async fn page(&self, cursor: &[u8], limit: usize) -> Page {
        let only = |entries| Page { entries, next: Vec::new() };
        let after = match ListRequest::decode(cursor) {
            Some(ListRequest::Rows(after)) => after,
            Some(ListRequest::Name(path)) => {
                return only(listing::name(exists(&self.live.directory.root(), path).await));
            }
            None => return only(listing::failure(OLD_PULL)),
        };
        if after.is_empty() {
            let live = &self.live;
            let ticket = self.awaited.get().unwrap_or_else(|| live.ask());
            self.awaited.set(Some(ticket));
            let done = live.news.until(|| (live.done.get() >= ticket).then_some(()));
            if timeout(ROWS_WAIT, done).await.is_err() {
                return only(listing::wait(live.bytes_done.load(Ordering::Relaxed)));
            }
            self.awaited.set(None);
            if let Some(why) = &*live.failure.borrow() {
                return only(listing::failure(why));
            }
            *self.shown.borrow_mut() = Rc::clone(&live.catalog.borrow());
        }
        let shown = Rc::clone(&self.shown.borrow());
        shown.page(after, limit)
    }
}

/// Returns whether a name exists below the root and is no folder. A name that cannot be looked at counts as existing.
async fn exists(root: &Dir, path: &[u8]) -> bool {
    let Ok(path) = std::str::from_utf8(path) else { return true };
    let (folder, name) = split(path);
    let stat = async {
        let folder = if folder.is_empty() { root.clone() } else { root.open_dir(folder).await? };
        folder.stat_name(name).await
    };
    match stat.await {
        Ok(stat) => stat.kind != FileKind::Directory,
        Err(errno) => !matches!(errno, Errno::NOT_FOUND | Errno::NOT_A_DIRECTORY),
    }
}

/// Scans whenever a scan is requested, until `is_over` returns true. This runs on a thread of its own.
pub(crate) fn scan_when_asked(
    mut scanner: Scanner,
    requests: &Receiver<Ticket>,
    scans: &MailSender<Scanned>,
    bytes_done: &AtomicU64,
    is_over: &(dyn Fn() -> bool + Sync),
) {
    let tell = |progress: DigestProgress| bytes_done.store(progress.bytes_done, Ordering::Relaxed);
    while !is_over() {
        let ticket = match requests.recv_timeout(OVER_INTERVAL) {
            Ok(ticket) => requests.try_iter().last().unwrap_or(ticket),
            Err(RecvTimeoutError::Timeout) => continue,
            Err(RecvTimeoutError::Disconnected) => return,
        };
        let scanned = match scanner.survey() {
            Ok(findings) => {
                let Some(scan) = scanner.scan_changes(findings, is_over, &tell) else { return };
                Ok(scan)
            }
            Err(error) => Err(error.to_string()),
        };
        if block_on(scans.send((ticket, scanned))).is_err() {
            return;
        }
    }
}
