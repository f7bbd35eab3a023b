//! Shares the fsyncs of a folder into which many tasks put names. Tasks that ask during an fsync share the next one.

use std::cell::RefCell;
use std::rc::Rc;

use crate::uring::{Core, Dir, Errno, OneshotSender, Priority, oneshot};

/// Makes a folder's names durable. Clones are the same.
#[derive(Clone)]
pub(in crate::store::segment) struct FolderSync(Rc<Inner>);

struct Inner {
    folder: Dir,
    asked: RefCell<Asked>,
}

#[derive(Default)]
struct Asked {
    waiting: Vec<OneshotSender<Result<(), Errno>>>,
    syncing: bool,
}

impl FolderSync {
    pub(in crate::store::segment) fn new(folder: Dir) -> Self {
        Self(Rc::new(Inner { folder, asked: RefCell::default() }))
    }

    /// Makes the names durable. Returns when an fsync that began after this call has ended.
    ///
    /// # Errors
    /// The error of the kernel, for all tasks that shared the fsync.
    pub(in crate::store::segment) async fn sync(&self) -> Result<(), Errno> {
        let (answer, receiver) = oneshot();
        let is_syncing = {
            let mut asked = self.0.asked.borrow_mut();
            asked.waiting.push(answer);
            std::mem::replace(&mut asked.syncing, true)
        };
        if !is_syncing {
            drop(Core::current().spawn(Priority::Urgent, sync_all(self.clone())));
        }
        receiver.await.unwrap_or(Err(Errno::CANCELED))
    }
}

/// Syncs until no task waits. This is a task of its own, because a waiting task may give up.
async fn sync_all(sync: FolderSync) {
    loop {
        let waiting = std::mem::take(&mut sync.0.asked.borrow_mut().waiting);
        if waiting.is_empty() {
            sync.0.asked.borrow_mut().syncing = false;
            return;
        }
        let result = sync.0.folder.sync().await;
        for answer in waiting {
            // A task that does not wait any more needs no result.
            let _gone = answer.give(result);
        }
    }
}
