//! Latest judgement on this node. A job renews it when a probe asks, so an idle node does no work for it.

use std::io;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};

use super::balancers::Balancers;
use super::judge::judge;
use crate::base::job::{Job, JobSignal};
use crate::handles::engine::Engine;

/// Age at which a judgement is renewed.
const FRESH_AGE_MAX: Duration = Duration::from_millis(200);
/// Time for which a probe waits for the renewal, before it takes the judgement before. Many probes give up after 1 s.
const PROBE_TIMEOUT: Duration = Duration::from_millis(700);
/// Age up to which that judgement may be taken.
const USABLE_AGE_MAX: Duration = Duration::from_secs(60);
/// Time after which a renewal shows that a core hangs. The questions to silent members end sooner.
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(10);

/// Gate of one node.
#[derive(Default)]
struct Gate {
    state: Mutex<State>,
    renewed: Condvar,
}

#[derive(Default)]
struct State {
    /// Signal of the job that renews the judgement. `None` before its start and after its end.
    job: Option<JobSignal>,
    phase: Phase,
    latest: Option<(Instant, Result<(), String>)>,
    renewing_since: Option<Instant>,
    balancers: Balancers,
}

#[derive(Default, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// The node was not ready yet. Only then does it have to catch up, which a rollout waits for.
    #[default]
    Starting,
    Serving,
    Stopping,
}

/// Starts the job that judges the node. Probes fail without it.
pub fn start(engine: &Engine) -> io::Result<Job> {
    let own = engine.clone();
    let job = Job::spawn("ringway-ready", move |signal| {
        let gate = own.local::<Gate>();
        while signal.sleep(Duration::MAX) {
            let is_starting = gate.state.lock().phase == Phase::Starting;
            let Some(answer) = signal.wait(judge(&own, is_starting)) else { break };
            gate.renew(answer);
        }
        *gate.state.lock() = State { phase: Phase::Stopping, ..State::default() };
        gate.renewed.notify_all();
    })?;
    engine.local::<Gate>().state.lock().job = Some(job.signal().clone());
    Ok(job)
}

/// Fails all further probes.
pub fn begin_stop(engine: &Engine) {
    engine.local::<Gate>().state.lock().phase = Phase::Stopping;
}

pub fn is_stopping(engine: &Engine) -> bool {
    engine.local::<Gate>().state.lock().phase == Phase::Stopping
}

/// Returns whether a load balancer may still send clients here.
pub fn is_in_a_balancer(engine: &Engine) -> bool {
    engine.local::<Gate>().state.lock().balancers.may_send(Instant::now())
}

/// Answers a probe, and may block. `from` is `None` at the admin endpoint.
///
/// # Errors
/// The reason why clients should not come here.
pub fn probe(engine: &Engine, from: Option<IpAddr>) -> Result<(), String> {
    let gate = engine.local::<Gate>();
    let mut state = gate.state.lock();
    let is_younger = |state: &State, age| state.latest.as_ref().is_some_and(|(at, _)| at.elapsed() < age);
    if state.phase != Phase::Stopping && state.renewing_since.is_none() && !is_younger(&state, FRESH_AGE_MAX)
    {
        state.job.as_ref().ok_or("the node starts")?.wake();
        state.renewing_since = Some(Instant::now());
    }
    if let Some(began) = state.renewing_since {
        let time = if is_younger(&state, USABLE_AGE_MAX) { PROBE_TIMEOUT } else { RENEWAL_TIMEOUT };
        let left = time.saturating_sub(began.elapsed());
        gate.renewed.wait_while_for(&mut state, |state| state.renewing_since == Some(began), left);
    }
    let hangs = state.renewing_since.is_some_and(|began| began.elapsed() >= RENEWAL_TIMEOUT);
    let answer = match &state.latest {
        _ if state.phase == Phase::Stopping => Err("the node stops".to_owned()),
        Some((_, answer)) if !hangs => answer.clone(),
        Some(_) | None => Err("a core of the node does not answer".to_owned()),
    };
    state.balancers.note(from, answer.is_ok(), Instant::now());
    answer
}

impl Gate {
    fn renew(&self, answer: Result<(), String>) {
        let mut state = self.state.lock();
        match &answer {
            _ if state.latest.as_ref().is_some_and(|(_, before)| *before == answer) => {}
            Ok(()) => tracing::info!("the node is ready for clients"),
            Err(why) => tracing::info!("the node is not ready for clients: {why}"),
        }
        if answer.is_ok() && state.phase == Phase::Starting {
            state.phase = Phase::Serving;
        }
        state.latest = Some((Instant::now(), answer));
        state.renewing_since = None;
        self.renewed.notify_all();
    }
}
