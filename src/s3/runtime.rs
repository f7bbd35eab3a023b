//! Runtime of tokio for a server of HTTP, beside the cores.

use std::io;
use std::sync::mpsc;
use std::time::Duration;

use tokio::runtime::{Builder, Handle};

use crate::base::job::Job;

/// Time for the requests in progress when the node stops.
pub(super) const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

/// Starts a runtime, and the job that owns it. Its shutdown blocks, which panics inside the runtime of an embedder.
pub(crate) fn start_runtime(name: &'static str, threads: usize) -> io::Result<(Job, Handle)> {
    let (sender, started) = mpsc::sync_channel(1);
    let job = Job::spawn("ringway-runtime", move |signal| {
        let built =
            Builder::new_multi_thread().worker_threads(threads).thread_name(name).enable_all().build();
        let runtime = match built {
            Ok(runtime) => runtime,
            Err(error) => return drop(sender.send(Err(error))),
        };
        drop(sender.send(Ok(runtime.handle().clone())));
        while signal.sleep(Duration::MAX) {}
        runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
    })?;
    Ok((job, started.recv().map_err(io::Error::other)??))
}
