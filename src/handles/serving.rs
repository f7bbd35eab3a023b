//! Calls by which the program tells load balancers about a node, and prepares its stop.

use futures_util::future::join_all;

use super::engine::Engine;
use crate::node::fitness::{Fitness, of_core};
use crate::node::leader::give_leads_away;
use crate::node::state::request::ask_core;
use crate::shard::types::reply::NoAnswer;

/// Returns the facts about a node's fitness for clients.
///
/// # Errors
/// A core has not answered.
pub async fn fitness(engine: &Engine) -> Result<Vec<Fitness>, NoAnswer> {
    Ok(engine.read_cores(of_core).await?.concat())
}

/// Hands each group that a node leads to another voter, if one takes it within some seconds.
pub async fn hand_leads_over(engine: &Engine) {
    let asked = engine.all_cores().iter().map(|core| {
        ask_core(core, async |node| {
            Box::pin(give_leads_away(node)).await;
            Ok::<(), NoAnswer>(())
        })
    });
    join_all(asked).await;
}
