//! glommio as a host. It waits by a read of the signal in glommio's own ring. The read stays pending over several
//! waits. See kernel-notes/guest-runtimes.md.

use std::fs::File;
use std::future::Future;
use std::io::{self, Write};
use std::mem::ManuallyDrop;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use std::pin::Pin;
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::{Either, select};
use glommio::io::BufferedFile;
use glommio::timer::Timer;

use crate::base::ids::Nanos;
use crate::uring::ring::SignalReads;

use super::drive::Hosting;

/// Executor of glommio.
pub struct Glommio {
    /// Pending read of the signal. It survives a time-out: a dropped read could still consume a signal, and the core
    /// would not learn of it.
    reading: Option<Pin<Box<dyn Future<Output = io::Result<()>>>>>,
    file: Rc<ManuallyDrop<BufferedFile>>,
    /// Owner of the descriptor, which it closes on drop. glommio would close a dropped file only in its next round, and
    /// there may be none.
    signal: File,
}

impl Hosting for Glommio {
    const READS: SignalReads = SignalReads::Wait;

    fn new(signal: OwnedFd) -> io::Result<Self> {
        // SAFETY: the descriptor is open for as long as the file is in use. The file is never dropped, and so never
        // closes it. `Self` drops the pending read before the descriptor, and glommio does not submit that read
        // afterwards.
        let file = unsafe { BufferedFile::from_raw_fd(signal.as_raw_fd()) };
        Ok(Self { reading: None, file: Rc::new(ManuallyDrop::new(file)), signal: File::from(signal) })
    }

    async fn wait(&mut self, longest: Option<Nanos>) -> io::Result<()> {
        let file = &self.file;
        let reading = self.reading.get_or_insert_with(|| {
            let file = Rc::clone(file);
            Box::pin(async move { Ok(file.read_at(0, 8).await.map(|_count| ())?) })
        });
        let taken = match longest {
            None => reading.await,
            Some(longest) => match select(reading, Timer::new(Duration::from(longest))).await {
                Either::Left((taken, _)) => taken,
                Either::Right(_) => return Ok(()),
            },
        };
        self.reading = None;
        taken
    }

    /// Sends a signal and waits for it. After a yield alone, glommio checks neither timers nor completions until its
    /// preempt timer fires, by default after a tenth of a second.
    async fn give_way(&mut self) -> io::Result<()> {
        (&self.signal).write_all(&1_u64.to_ne_bytes())?;
        self.wait(None).await
    }

    /// Whether glommio has to run another queue for its latency, or has a timer or a completion to handle.
    fn is_pressed(&self) -> bool {
        glommio::executor().need_preempt()
    }
}
