//! Handle with which an engine appends to a growing file.

use std::rc::Rc;
use std::sync::Arc;

use futures_util::future::try_join;

use super::admin::ShardAdmin;
use super::shard::Shard;
use crate::base::ids::Nanos;
use crate::node::calls::tail::{may_write, seal};
use crate::node::state::request::Need;
use crate::shard::growing::{Advanced, OpenedTail};
use crate::shard::types::change::{ChangeError, ChangeOptions, Committed, NewSegment};
use crate::shard::types::reply::Reply;
use crate::shard::types::tail::{ShardTails, TailError, TailOptions};
use crate::state::growing_rules::TailPlace;

/// Growing file that this node's engine appends to, and that the other members copy meanwhile. Dropping the value ends
/// the writer. The file and its copies stay, and any node may open it again.
#[derive(Debug)]
pub struct Tail {
    shard: Shard,
    path: String,
    epoch: u64,
    start: TailPlace,
    advanced: Arc<Advanced>,
}

impl Shard {
    /// Makes this node the writer of a growing file, which is at `path` in the shard's directory afterwards. The file
    /// begins with every byte that an earlier writer, on any node, had made durable on enough replicas. Earlier writers
    /// are refused from then on.
    ///
    /// The opening reads the file, and compares it with the other copies. A majority of equal copies mends the others.
    /// Copies that differ without one make the call fail with [`TailError::Differs`].
    ///
    /// If the writer lease is on, the call waits until this node holds it. The engine opens the tail before it reads or
    /// repairs the file. If it then cuts off the end, it calls [`Tail::cut`]. If the reply is dropped, no writer
    /// stays.
    ///
    /// ```no_run
    /// # use std::io::Write;
    /// # use std::time::Duration;
    /// # use ringway::{ChangeOptions, NewSegment, Shard, TailOptions};
    /// # fn append(shard: &Shard) -> Result<(), Box<dyn std::error::Error>> {
    /// let tail = shard.open_tail("wal/000007.log", TailOptions::default()).wait()?;
    /// let mut file = std::fs::File::options().append(true).open(shard.directory().join(tail.path()))?;
    /// file.write_all(b"record")?;
    /// tail.advance(file.metadata()?.len());
    /// tail.wait_majority(Duration::from_secs(1)).wait()?;
    /// tail.seal(NewSegment::at(tail.path()), ChangeOptions::default()).wait()?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn open_tail(&self, path: impl Into<String>, options: TailOptions) -> Reply<Tail, TailError> {
        let shard = self.clone();
        let path = path.into();
        let duties = Arc::clone(&self.duties);
        let name = path.clone();
        let opening = self.ask_with(Need::Change, async move |shard, replier| {
            let may_write = may_write(duties, shard);
            let is_wanted = || !replier.is_abandoned();
            let opened = Box::pin(shard.tails.open(&name, options, may_write, &is_wanted)).await;
            replier.answer(opened);
        });
        Reply::of(async move {
            let OpenedTail { epoch, place, advanced } = opening.await?;
            Ok(Tail { shard, path, epoch, start: place, advanced })
        })
    }

    /// Ends a growing file as [`ShardAdmin::remove_tail`] does, for an operator. No engine deletes the file of
    /// a former writer on this node then, so it goes to the quarantine.
    #[doc(hidden)]
    pub fn discard_tail(&self, path: &str, timeout: Nanos) -> Reply<bool, TailError> {
        self.end_tail(path.to_owned(), false, timeout)
    }

    /// Ends a file without a segment. `by_engine` says that the engine asks, and deletes its own file.
    fn end_tail(&self, path: String, by_engine: bool, timeout: Nanos) -> Reply<bool, TailError> {
        let duties = Arc::clone(&self.duties);
        self.ask_with(Need::Change, async move |shard, replier| match may_write(duties, shard)() {
            Ok(()) => replier.answer(Box::pin(shard.tails.remove(&path, by_engine, timeout)).await),
            Err(refusal) => replier.answer(Err(refusal)),
        })
    }
}

impl ShardAdmin<'_> {
    /// Ends a growing file without a segment, with or without a writer. Every node gives its copy up. If this node's
    /// engine has the file, it deletes that by itself. Returns false if the shard has no such file.
    pub fn remove_tail(self, path: impl Into<String>, timeout: impl Into<Nanos>) -> Reply<bool, TailError> {
        self.shard.end_tail(path.into(), true, timeout.into())
    }

    /// Returns the paths of the shard's growing files, as the leader knows them.
    pub fn growing_files(self, timeout: impl Into<Nanos>) -> Reply<Vec<String>, TailError> {
        let timeout = timeout.into();
        self.shard.ask(async move |shard| Box::pin(shard.tails.growing_files(timeout)).await)
    }

    /// Waits until this node's copy of a growing file has every append that was acknowledged before the call. Returns
    /// the end of the copy, up to which a follower then reads without waiting.
    pub fn catch_up_tail(
        self,
        path: impl Into<String>,
        timeout: impl Into<Nanos>,
    ) -> Reply<TailPlace, TailError> {
        let path = path.into();
        let timeout = timeout.into();
        self.shard.ask(async move |shard| Box::pin(shard.tails.catch_up(&path, timeout)).await)
    }

    /// Lets a growing file go on with the copies that answer, although too many voters are gone. Its acknowledged
    /// appends may then be lost. This ends the problem `growing_file_behind`. It also lets the voters change although
    /// the new ones lack a file of an earlier version that is not adopted yet. Where copies differ without a majority,
    /// that of the next writer holds, and the other bytes go to the quarantine.
    ///
    /// The acceptance counts for ten minutes, or until the file is opened again. It removes no copy. Returns false if
    /// no member that answers has such a file.
    pub fn accept_tail_loss(self, path: impl Into<String>) -> Reply<bool> {
        let paths = [path.into()];
        self.shard.ask(async move |shard| Ok(!Box::pin(shard.tails.accept_loss(&paths)).await.is_empty()))
    }

    /// Returns the shard's growing files as this node knows them, and their readers. A node without the shard names the
    /// holders in [`ShardTails::elsewhere`].
    pub fn tails(self) -> Reply<ShardTails> {
        self.shard.on_core(|node, id, replier| match node.shard_for(id, Need::Read) {
            Ok(shard) => shard.clone().spawn_call(async move { replier.answer(Ok(shard.tails.status())) }),
            Err(holders) => {
                replier.answer(Ok(ShardTails { elsewhere: Some(holders), ..ShardTails::default() }))
            }
        })
    }
}

impl Tail {
    /// Returns the path of the file in the shard's directory.
    #[must_use]
    pub fn path(&self) -> &str {
        &self.path
    }

    /// Returns the place at which this writer has begun. The file may have more bytes after it: the engine had appended
    /// them and not given them to its replicas before it ended.
    #[must_use]
    pub fn start(&self) -> TailPlace {
        self.start
    }

    /// Returns the number of bytes that the engine has given.
    #[must_use]
    pub fn len(&self) -> u64 {
        self.advanced.get()
    }

    /// Returns whether the engine has given no bytes.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the reason why this writer has ended, such as [`TailError::Superseded`]. Returns `None` while this node
    /// knows of none. A seal that fails for that reason has it as a text only.
    #[must_use]
    pub fn ended(&self) -> Option<TailError> {
        self.advanced.ended.get().cloned()
    }

    /// Gives the first `len` bytes of the file to the replicas and to readers. The engine never changes them again.
    /// `len` is the end of a record, so that readers and later writers never end inside of one. The call does not wait.
    /// If the file is shorter, the next wait or seal fails with [`TailError::Short`].
    pub fn advance(&self, len: u64) {
        if self.advanced.raise(len) {
            let (path, epoch) = self.id();
            if !self.shard.tell(move |shard| shard.tails.advanced(&path, epoch)) {
                self.advanced.is_untold(); // The core looks by itself within half a second.
            }
        }
    }

    /// Waits until all bytes that were given before this call are durable on a majority of the voters, however these
    /// change. Every later writer then has the bytes. Returns the number of voters that have them.
    pub fn wait_majority(&self, timeout: impl Into<Nanos>) -> Reply<usize, TailError> {
        self.wait(None, timeout.into())
    }

    /// Waits until all bytes that were given before this call are durable on so many replicas, this node included.
    /// Returns the number of replicas that have them.
    pub fn wait_durable(&self, replicas: u32, timeout: impl Into<Nanos>) -> Reply<usize, TailError> {
        self.wait(Some(replicas as usize), timeout.into())
    }

    /// Returns the epoch in which this writer has begun.
    #[doc(hidden)]
    #[must_use]
    pub fn epoch(&self) -> u64 {
        self.epoch
    }

    /// Appends bytes to an owned file, in the order of the calls. Returns the offset after them once a majority has
    /// them durably. An append that is answered with `Busy` is not in the file. One whose time is over stays in it.
    #[doc(hidden)]
    pub fn append(&self, bytes: Vec<u8>, timeout: impl Into<Nanos>) -> Reply<u64, TailError> {
        let (path, epoch) = self.id();
        let timeout = timeout.into();
        self.shard.ask_with(Need::Read, async move |shard, replier| {
            shard.tails.append(&path, epoch, bytes, timeout, Box::new(|end| replier.answer(end)));
        })
    }

    /// Tells that the engine has cut its file to `len` bytes, which may be 0 if it uses the file again. The call
    /// makes the truncation durable. Call it before the next append. Readers that had read more are told.
    pub fn cut(&self, len: u64) -> Reply<TailPlace, TailError> {
        let (path, epoch) = self.id();
        self.shard.ask(async move |shard| Box::pin(shard.tails.truncate(&path, epoch, len)).await)
    }

    /// Registers the file as a segment, once a majority has all of it. No bytes move: the
    /// replicas have the file and its digests. The engine has given all of the file, and does not write to it any more.
    /// A repeated call is safe. The seal goes on if its reply or this value is dropped.
    ///
    /// The seal fails if a later writer has opened the file. It fails with [`ChangeError::NoLeader`] if no majority of
    /// the voters gets every byte in time. It compares the copies first, as [`Shard::open_tail`] does. If they differ
    /// without a majority, it fails, and the writer ends with [`TailError::Differs`].
    pub fn seal(&self, mut new: NewSegment, options: ChangeOptions) -> Reply<Committed, ChangeError> {
        new.path.clone_from(&self.path);
        // The task holds the writer, so that the writer stays.
        let epoch = self.epoch;
        let writer = Arc::clone(&self.advanced);
        self.shard.on_core(move |node, id, replier| {
            let own = Rc::clone(node);
            node.spawn_call(id, Need::Change, replier, async move |shard, replier| {
                replier.answer(Box::pin(seal(&own, shard, epoch, &writer, new, options)).await);
            });
        })
    }

    fn wait(&self, replicas: Option<usize>, timeout: Nanos) -> Reply<usize, TailError> {
        // The node forgets a writer with its copy.
        if let Some(why @ (TailError::Removed | TailError::Superseded { .. })) = self.ended() {
            return Reply::of(std::future::ready(Err(why)));
        }
        let (path, epoch) = self.id();
        let len = self.advanced.get();
        self.shard.ask(async move |shard| {
            let durable = shard.tails.wait_durable(&path, epoch, len, replicas, timeout);
            try_join(shard.tails.check_given(&path, epoch, len), durable).await.map(|((), count)| count)
        })
    }

    fn id(&self) -> (String, u64) {
        (self.path.clone(), self.epoch)
    }
}

impl Drop for Tail {
    fn drop(&mut self) {
        let (path, epoch) = self.id();
        // If the core is busy, it notices by itself within half a second that the handle is gone.
        let _told = self.shard.tell(move |shard| shard.tails.close(&path, epoch));
    }
}
