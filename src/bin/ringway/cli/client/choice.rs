//! Chooses one node of a list. A command then stays with that node, so no change is sent to two of them.

use std::sync::mpsc;
use std::time::{Duration, Instant};

use super::args::EndpointArgs;
use super::endpoint::Endpoint;
use super::silence::in_background;
use crate::cli::process::exit::{Exit, Failure};
use crate::cli::process::limit;

/// Time for which an earlier node of the list is waited for, although a later one has answered.
const ORDER_TIME: Duration = Duration::from_secs(1);

/// Node that a command prefers.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Wanted {
    /// The first one that answers, because a question may be about the reason why it is not ready.
    Answering,
    /// The first one that is ready, and otherwise the first one that answers.
    Ready,
}

/// Client of a node with whether the node is ready, or the reason why it does not answer.
type Probed = Result<(Endpoint, bool), Failure>;

/// Returns the client of one of the given nodes, and warns of the earlier ones.
pub(super) fn choose(args: &EndpointArgs, wanted: Wanted, timeout: Duration) -> Result<Endpoint, Failure> {
    if let [only] = &args.endpoint[..] {
        return Endpoint::at(only, args.authority_file.as_deref(), timeout);
    }
    let mut found = probe_all(args, wanted, timeout)?;
    let best = |fits: &dyn Fn(&Probed) -> bool| found.iter().position(|one| one.as_ref().is_some_and(fits));
    let chosen = best(&|probed| is_wanted(probed, wanted)).or_else(|| best(&Result::is_ok));
    let reasons = args.endpoint.iter().zip(&found).map(|(address, probed)| match probed {
        None => format!("{address}: no answer"),
        Some(Ok(_)) => format!("{address}: the node is not ready"),
        Some(Err(failure)) => failure.message.clone(),
    });
    let reasons: Vec<String> = reasons.take(chosen.unwrap_or(usize::MAX)).collect();
    let Some(chosen) = chosen else {
        let why = format!("no node of the list answers:\n  {}", reasons.join("\n  "));
        return Err(Failure::new(Exit::Unreachable, why));
    };
    reasons.iter().for_each(|why| tracing::warn!("asking {} instead of {why}", args.endpoint[chosen]));
    found.swap_remove(chosen).expect("the chosen node has answered").map(|(endpoint, _)| endpoint)
}

fn is_wanted(probed: &Probed, wanted: Wanted) -> bool {
    probed.as_ref().is_ok_and(|(_, is_ready)| *is_ready || wanted == Wanted::Answering)
}

/// Probes all nodes at once, until the choice is clear. A node that has not answered by then has no entry.
fn probe_all(args: &EndpointArgs, wanted: Wanted, timeout: Duration) -> Result<Vec<Option<Probed>>, Failure> {
    let (sender, answers) = mpsc::channel();
    let began = Instant::now();
    let silence = limit::silence();
    for (index, address) in args.endpoint.iter().cloned().enumerate() {
        Endpoint::check(&address, args.authority_file.as_deref())?;
        let authority = args.authority_file.clone();
        let probe = move || -> Probed {
            let endpoint = Endpoint::at(&address, authority.as_deref(), timeout)?;
            let is_ready = endpoint.is_ready()?;
            Ok((endpoint, is_ready))
        };
        in_background(&sender, move || (index, probe()))?;
    }
    drop(sender);
    let mut found: Vec<Option<Probed>> = args.endpoint.iter().map(|_| None).collect();
    while !found.iter().map_while(Option::as_ref).any(|probed| is_wanted(probed, wanted)) {
        let time =
            if found.iter().flatten().any(Result::is_ok) { ORDER_TIME.min(silence / 4) } else { silence };
        let Ok((index, probed)) = answers.recv_timeout(time.saturating_sub(began.elapsed())) else { break };
        found[index] = Some(probed);
    }
    Ok(found)
}
