//! Question about access keys between the programs of the members. No secret travels with it.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::base::ids::{Nanos, NodeId};
use crate::daemon::http::{Answer, Refusal, json, parse, unavailable};
use crate::daemon::passing::{answer_of, passed_on};
use crate::handles::engine::Engine;
use crate::handles::keys::ClusterKeys;
use crate::handles::router::RouteError;
use crate::s3::figures;

/// Target under which the question travels. No admin endpoint has it.
pub(crate) const BETWEEN_MEMBERS: &str = "/members/keys";
/// Time for the cluster's leader to answer, and for a member that waits for that.
pub(super) const WITHIN: Nanos = Nanos::from_secs(4);
const ANSWER_TIME: Nanos = Nanos::from_secs(7);
/// Time for the commits that a removed key has under way at a member.
const SETTLE_TIME: Duration = Duration::from_secs(2);

#[derive(Serialize, Deserialize, Default)]
pub(super) struct Question {
    /// Whether the member's endpoint first takes up all committed changes of the cluster's keys, and waits for the
    /// commits of removed ones.
    pub(super) confirms: bool,
    /// Id to look for in the member's file.
    pub(super) id: String,
}

/// Answer of one member.
#[derive(Serialize, Deserialize, Default)]
pub(super) struct Told {
    pub(super) has_id: bool,
    /// Digests of the keys of its file. A member without an endpoint has none.
    pub(super) digests: Vec<String>,
    pub(super) has_plain_links: bool,
}

/// Answers of all members. Those that have not answered have `None`.
pub(super) struct Answers(pub(super) BTreeMap<u64, Option<Told>>);

impl Answers {
    pub(super) fn silent(&self) -> Vec<u64> {
        self.0.iter().filter(|(_, told)| told.is_none()).map(|(node, _)| *node).collect()
    }

    pub(super) fn nodes_where(&self, holds: impl Fn(&Told) -> bool) -> Vec<u64> {
        self.0.iter().filter(|(_, told)| told.as_ref().is_some_and(&holds)).map(|(node, _)| *node).collect()
    }
}

pub(crate) fn answer_member(engine: &Engine, body: &str) -> Result<Answer, Refusal> {
    Ok(Answer::json(200, json(answer(engine, &parse(body)?)?)))
}

/// Asks all members at the same time.
pub(super) fn ask_all(engine: &Engine, question: &Question) -> Result<Answers, Refusal> {
    let own = engine.config().node.0;
    let others =
        engine.admin().members().wait().map_err(unavailable)?.into_iter().filter(|member| member.node != own);
    let request = passed_on(BETWEEN_MEMBERS, json(question));
    let ask = |node| (node, engine.admin().read_at(NodeId(node), request.clone(), ANSWER_TIME));
    let asked = Vec::from_iter(others.map(|member| ask(member.node)));
    let mut answers = BTreeMap::from([(own, answer(engine, question).ok())]);
    for (node, reply) in asked {
        let told = match reply.wait() {
            Ok(bytes) => answer_of(bytes).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok()),
            // An embedded node has no endpoint.
            Err(error) => (error == RouteError::NotServed).then(Told::default),
        };
        answers.insert(node, told);
    }
    Ok(Answers(answers))
}

pub(super) fn names(nodes: &[u64]) -> String {
    Vec::from_iter(nodes.iter().map(u64::to_string)).join(", ")
}

fn answer(engine: &Engine, question: &Question) -> Result<Told, Refusal> {
    if question.confirms {
        let keys = ClusterKeys(engine).current(WITHIN).wait().map_err(unavailable)?;
        if !figures::take_cluster_keys(engine, keys, SETTLE_TIME) {
            return Err(unavailable("a removed key still has a commit under way"));
        }
    }
    let rules = figures::rules(engine);
    Ok(Told {
        has_id: rules.as_ref().is_some_and(|rules| rules.keys.named(&question.id).is_some()),
        digests: rules.map(|rules| rules.keys_digests.clone()).unwrap_or_default(),
        has_plain_links: ClusterKeys(engine).has_plain_links().wait().map_err(unavailable)?,
    })
}
