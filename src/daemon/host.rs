//! Executors of a node's cores: Ringway's own threads, or another runtime with one thread per core.

use std::thread::{self, JoinHandle};

use crate::embed::builder::Builder;
use crate::embed::guest::GuestCore;
use crate::handles::engine::Engine;
use crate::shard::types::error::OpenError;

/// Executor of a node's cores.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "daemon", derive(clap::ValueEnum))]
#[non_exhaustive]
pub enum Host {
    /// Threads of Ringway's own.
    #[default]
    Pinned,
    /// Guests of tokio-uring's runtime, one on a thread for each core.
    TokioUring,
    /// Guests of glommio's executors, one on a thread for each core.
    Glommio,
}

/// Error: the binary was built without this host.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("this binary has no host {feature}; `cargo build --release --features {feature}` builds it in")]
pub struct NotBuilt {
    feature: &'static str,
}

/// Function that runs a core on the current thread until the core ends.
type Run = fn(GuestCore) -> Result<(), String>;

/// Threads of the executors. A pinned node has none.
#[derive(Debug)]
pub(crate) struct Executors(Vec<JoinHandle<Result<(), String>>>);

#[cfg(feature = "tokio-uring")]
const TOKIO_URING: Option<Run> = Some(|core| {
    let runtime = tokio_uring::Runtime::new(&tokio_uring::builder());
    let runtime = runtime.map_err(|error| format!("no runtime of tokio-uring: {error}"))?;
    runtime.block_on(core.run_on_tokio_uring()).map_err(|error| error.to_string())
});
#[cfg(not(feature = "tokio-uring"))]
const TOKIO_URING: Option<Run> = None;

#[cfg(feature = "glommio")]
const GLOMMIO: Option<Run> = Some(|core| {
    let executor = glommio::LocalExecutorBuilder::new(glommio::Placement::Unbound).make();
    let executor = executor.map_err(|error| format!("no executor of glommio: {error}"))?;
    executor.run(core.run_on_glommio()).map_err(|error| error.to_string())
});
#[cfg(not(feature = "glommio"))]
const GLOMMIO: Option<Run> = None;

impl Host {
    /// Returns the host with this name, as the configuration file and `status` write it.
    pub(crate) fn named(text: &str) -> Option<Self> {
        match text {
            "pinned" => Some(Self::Pinned),
            "tokio-uring" => Some(Self::TokioUring),
            "glommio" => Some(Self::Glommio),
            _ => None,
        }
    }

    /// Checks that the binary supports this host.
    pub(crate) fn check(self) -> Result<(), NotBuilt> {
        self.guest().map(|_run| ())
    }

    /// Returns the function that runs a core on this host. A host without guests has none.
    fn guest(self) -> Result<Option<Run>, NotBuilt> {
        let (run, feature) = match self {
            Self::Pinned => return Ok(None),
            Self::TokioUring => (TOKIO_URING, "tokio-uring"),
            Self::Glommio => (GLOMMIO, "glommio"),
        };
        run.map(Some).ok_or(NotBuilt { feature })
    }

    /// Opens a node on this host, which the binary must support. The executors end after the engine was shut down.
    pub(crate) fn open(self, builder: Builder) -> Result<(Engine, Executors), OpenError> {
        let Some(run) = self.guest().expect("it was checked") else {
            return Ok((builder.open()?, Executors(Vec::new())));
        };
        let node = builder.open_guest()?;
        let mut threads = Vec::new();
        for core in node.cores {
            let name = format!("ringway-{}", core.index());
            let started = thread::Builder::new().name(name).spawn(move || run(core));
            threads.push(started.map_err(|error| OpenError::core(&error))?);
        }
        let executors = Executors(threads);
        match node.engine.wait() {
            Ok(engine) => Ok((engine, executors)),
            // The error of an executor that could not be created says more than that of the node, which only misses a
            // core.
            Err(error) => Err(executors.join().map_or_else(|why| OpenError::Core { why }, |()| error)),
        }
    }
}

impl Executors {
    /// Waits until all executors have ended.
    ///
    /// # Errors
    /// An executor ended before the node was shut down. The text gives the reason.
    pub(crate) fn join(self) -> Result<(), String> {
        let ended = self.0.into_iter().map(|thread| {
            thread.join().unwrap_or_else(|_panic| Err("the executor of a core has panicked".to_owned()))
        });
        // Joins all threads first, and then returns the first error.
        ended.collect::<Vec<_>>().into_iter().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_has_the_name_that_the_status_reports() {
        assert_eq!(Host::named("pinned"), Some(Host::default()));
        assert_eq!(Host::named("tokio-uring"), Some(Host::TokioUring));
        assert_eq!(Host::named("glommio"), Some(Host::Glommio));
        assert_eq!(Host::named("tokio"), None);
    }

    #[test]
    fn the_error_of_a_missing_host_names_its_feature() {
        for (host, feature, built) in [
            (Host::TokioUring, "tokio-uring", cfg!(feature = "tokio-uring")),
            (Host::Glommio, "glommio", cfg!(feature = "glommio")),
        ] {
            assert_eq!(host.check().is_ok(), built);
            assert_eq!(host.check().err(), (!built).then_some(NotBuilt { feature }));
        }
        let text = NotBuilt { feature: "glommio" }.to_string();
        assert!(text.contains("--features glommio"), "{text}");
        assert_eq!(Host::Pinned.check(), Ok(()));
    }
}
