//! Waits for the answer to a request for as long as the node shows signs of life.
//!
//! A request may take long, so its age does not tell a frozen node from a busy one. A second request does, which the
//! node answers at once.

use std::sync::mpsc::{self, Sender};
use std::thread::Builder;
use std::time::{Duration, Instant};

use crate::cli::process::limit;

/// Longest time between two probes.
const PROBE_INTERVAL: Duration = Duration::from_secs(2);

/// Reason why a request was given up.
pub(super) enum GivenUp {
    /// The node has answered neither the request nor a probe.
    Silent,
    /// The time limit of the command has passed.
    Late,
    /// The process gets no further thread.
    NoThread(std::io::Error),
}

enum Event<T> {
    Answer(T),
    Probed { is_alive: bool },
}

/// Returns the result of `request`. `probe` returns whether the node is alive.
pub(super) fn watched<T: Send + 'static>(
    request: impl FnOnce() -> T + Send + 'static,
    probe: impl Fn() -> bool + Clone + Send + 'static,
    silence: Duration,
) -> Result<T, GivenUp> {
    let interval = PROBE_INTERVAL.min(silence / 4);
    let end = limit::end().map(|end| end + limit::GRACE);
    if end.is_some_and(|end| end <= Instant::now()) {
        return Err(GivenUp::Late);
    }
    let (sender, events) = mpsc::channel();
    in_background(&sender, move || Event::Answer(request())).map_err(GivenUp::NoThread)?;
    let mut heard = Instant::now();
    // `None` while a probe runs.
    let mut next_probe = Some(heard + interval);
    loop {
        let wake = end.into_iter().chain(next_probe).fold(heard + silence, Instant::min);
        match events.recv_timeout(wake.saturating_duration_since(Instant::now())) {
            Ok(Event::Answer(answer)) => return Ok(answer),
            Ok(Event::Probed { is_alive }) => {
                heard = if is_alive { Instant::now() } else { heard };
                next_probe = Some(Instant::now() + interval);
            }
            Err(_) if Some(wake) == end => return Err(GivenUp::Late),
            Err(_) if Some(wake) == next_probe => {
                // This process may have been stopped. The node's silence counts from the question on.
                heard += wake.elapsed();
                let probe = probe.clone();
                in_background(&sender, move || Event::Probed { is_alive: probe() })
                    .map_err(GivenUp::NoThread)?;
                next_probe = None;
            }
            Err(_) => return Err(GivenUp::Silent),
        }
    }
}

/// Sends the result of some work from a thread that may outlive the receiver.
pub(super) fn in_background<T: Send + 'static>(
    sender: &Sender<T>,
    work: impl FnOnce() -> T + Send + 'static,
) -> std::io::Result<()> {
    let sender = sender.clone();
    Builder::new().name("ringway-request".to_owned()).spawn(move || drop(sender.send(work()))).map(drop)
}
