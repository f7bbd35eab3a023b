//! Latest judgement on this node. A thread renews it when a probe asks, so an idle node does no work for it.

use std::net::IpAddr;
use std::sync::LazyLock;
use std::thread;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex, MutexGuard};

use super::balancers::Balancers;
use super::judge::judge;
use crate::handles::engine::Engine;

/// Age at which a judgement is renewed.
const FRESH: Duration = Duration::from_millis(200);
/// Time for which a probe waits for the renewal, before it takes the judgement before. Many probes give up after 1 s.
const PATIENCE: Duration = Duration::from_millis(700);
/// Age up to which that judgement may be taken.
const USABLE: Duration = Duration::from_secs(60);
/// Time after which a renewal shows that a core hangs. The questions to silent members end sooner.
const RENEWAL_TIME: Duration = Duration::from_secs(10);

static GATE: LazyLock<Mutex<Gate>> = LazyLock::new(Mutex::default);
static RENEWED: Condvar = Condvar::new();

#[derive(Default)]
struct Gate {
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

/// Notes that the process has opened its node, for the first time or again.
pub fn open() {
    *lock() = Gate::default();
}

/// Fails all further probes.
pub fn begin_stop() {
    lock().phase = Phase::Stopping;
}

pub fn is_stopping() -> bool {
    lock().phase == Phase::Stopping
}

/// Returns whether a load balancer may still send clients here.
pub fn is_in_a_balancer() -> bool {
    lock().balancers.may_send(Instant::now())
}

/// Answers a probe, and may block. `from` is `None` at the admin endpoint.
///
/// # Errors
/// The reason why clients should not come here.
pub fn probe(engine: &Engine, from: Option<IpAddr>) -> Result<(), String> {
    let mut gate = lock();
    let is_younger = |gate: &Gate, age| gate.latest.as_ref().is_some_and(|(at, _)| at.elapsed() < age);
    if gate.phase != Phase::Stopping && gate.renewing_since.is_none() && !is_younger(&gate, FRESH) {
        let began = Instant::now();
        let engine = engine.clone();
        let thread = thread::Builder::new().name("ringway-ready".to_owned());
        thread
            .spawn(move || renew(&engine, began))
            .map_err(|error| format!("cannot start a thread: {error}"))?;
        gate.renewing_since = Some(began);
    }
    if let Some(began) = gate.renewing_since {
        let time = if is_younger(&gate, USABLE) { PATIENCE } else { RENEWAL_TIME };
        let left = time.saturating_sub(began.elapsed());
        RENEWED.wait_while_for(&mut gate, |gate| gate.renewing_since == Some(began), left);
    }
    let hangs = gate.renewing_since.is_some_and(|began| began.elapsed() >= RENEWAL_TIME);
    let answer = match &gate.latest {
        _ if gate.phase == Phase::Stopping => Err("the node stops".to_owned()),
        Some((_, answer)) if !hangs => answer.clone(),
        Some(_) | None => Err("a core of the node does not answer".to_owned()),
    };
    gate.balancers.note(from, answer.is_ok(), Instant::now());
    answer
}

fn renew(engine: &Engine, began: Instant) {
    let is_starting = lock().phase == Phase::Starting;
    let answer = judge(engine, is_starting);
    let mut gate = lock();
    // The process may have opened its node again meanwhile.
    if gate.renewing_since.take_if(|since| *since == began).is_none() {
        return;
    }
    match &answer {
        _ if gate.latest.as_ref().is_some_and(|(_, before)| *before == answer) => {}
        Ok(()) => tracing::info!("the node is ready for clients"),
        Err(why) => tracing::info!("the node is not ready for clients: {why}"),
    }
    if answer.is_ok() && gate.phase == Phase::Starting {
        gate.phase = Phase::Serving;
    }
    gate.latest = Some((Instant::now(), answer));
    RENEWED.notify_all();
}

fn lock() -> MutexGuard<'static, Gate> {
    GATE.lock()
}
