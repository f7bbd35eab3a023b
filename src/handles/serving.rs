//! Calls by which the program tells load balancers about a node, and prepares its stop.

use futures_util::future::join_all;

use super::engine::Engine;
use crate::node::control::duties::leave::{Handed, hand_leases_over};
use crate::node::fitness::{Fitness, of_core};
use crate::node::leader::give_leads_away;
use crate::node::state::duty_board::DutyBoard;
use crate::node::state::request::{Request, ask_control, ask_core};
use crate::shard::types::reply::NoAnswer;
use crate::uring::MailSender;

/// Returns the facts about a node's fitness for clients.
///
/// # Errors
/// A core has not answered.
pub async fn fitness(engine: &Engine) -> Result<Vec<Fitness>, NoAnswer> {
    Ok(engine.read_cores(of_core).await?.concat())
}

/// Hands some leases of a node to others, and then the groups that it leads.
pub(crate) async fn hand_over(engine: &Engine, which: Handed) {
    hand_leases(engine.all_cores(), which).await;
    hand_leads(engine.all_cores()).await;
}

/// Prepares the stop of an embedded node. In a cluster with leases, an election would also stall the writers.
pub(crate) async fn hand_over_at_stop(cores: &[MailSender<Request>], duties: &DutyBoard) {
    if !duties.stays_at_stop() && hand_leases(cores, Handed::All).await {
        hand_leads(cores).await;
    }
}

/// Returns whether the cluster has any lease.
async fn hand_leases(cores: &[MailSender<Request>], which: Handed) -> bool {
    let asked = ask_control(&cores[0], async move |control| {
        Ok::<_, NoAnswer>(Box::pin(hand_leases_over(control, which)).await)
    });
    asked.await.unwrap_or(false)
}

/// Hands each group that a node leads to another voter, if one takes it within some seconds.
async fn hand_leads(cores: &[MailSender<Request>]) {
    let asked = cores.iter().map(|core| {
        ask_core(core, async |node| {
            Box::pin(give_leads_away(node)).await;
            Ok::<(), NoAnswer>(())
        })
    });
    join_all(asked).await;
}
