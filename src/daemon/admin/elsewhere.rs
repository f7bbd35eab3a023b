//! Requests between members. A node passes a request on if the table of routes says so.
//!
//! A request that was passed on is never passed on again, so requests do not loop. The overview asks the members
//! for their status in the same way, and the members tell each other the runs of their engines. The requests about
//! buckets and keys arrive here too.

use std::io;
use std::mem::take;
use std::thread::{self, Builder, ScopedJoinHandle};
use std::time::Duration;

use super::declaration::Route;
use super::endpoint::{Local, split_target};
use super::formats::AnswerFormat;
use super::formats::Received;
use super::placement;
use super::routes::TABLE;
use super::views::Views;
use crate::base::ids::{Nanos, NodeId, ShardId};
use crate::base::job::{Job, JobSignal};
use crate::base::problems::{Problem, ProblemKind};
use crate::daemon::cuts::run_keeper::{self, Exchange};
use crate::daemon::http::{Answer, Refusal, invalid, json, not_found, parse, unavailable};
use crate::daemon::overview::{Figures, PendingFigures};
use crate::daemon::passing::{PassedOn, answer_of, encoded, passed_on};
use crate::daemon::{buckets, keys};
use crate::flows::restore;
use crate::handles::engine::Engine;
use crate::handles::router::RouteError;
use crate::shard::types::duties::{ClusterReport, EngineRequest};
use crate::shard::types::reply::NoAnswer;
use crate::uring::block_on;

/// Targets of the requests that only members send. The first one gets `Figures`, and not the whole status.
const FIGURES: &str = "/v1/status";
const RUN_RECORDS: &str = "/v1/runs";
/// Time for a chosen member to make a change. It answers when it has done all.
const CHANGE_TIME: Nanos = Nanos::from_secs(24 * 3600);
/// Time for a holder to answer.
const PASS_TIME: Nanos = Nanos::from_secs(50);
/// Largest number of requests of other nodes that are answered at the same time.
const SERVED_MAX: usize = 32;
/// Pause after the node was too busy to take a request.
const PAUSE: Duration = Duration::from_millis(100);
/// Problems with which a holder may lack files that the others have.
const LACKING: [ProblemKind; 5] = [
    ProblemKind::DiskFull,
    ProblemKind::ShardBehind,
    ProblemKind::FileUnavailable,
    ProblemKind::FileBlocked,
    ProblemKind::FileDamaged,
];

/// Holder that a request needs.
#[derive(Clone, Copy)]
pub(super) struct Wanted {
    pub(super) shard: ShardId,
    /// Whether a holder that may lack files is asked last.
    pub(super) needs_all_files: bool,
}

impl Wanted {
    /// Returns the wish for any holder of a shard.
    pub(super) fn shard(shard: u32) -> Self {
        Self { shard: ShardId(shard), needs_all_files: false }
    }
}

/// Returns the refusal of a request to this node. If other nodes hold the shard, the refusal names them.
pub(super) fn name_holders(engine: &Engine, shard: ShardId, refusal: Refusal) -> Refusal {
    placement::elsewhere(engine, shard).map_or(refusal, |(_, absence)| absence)
}

/// Passes a request that this node has refused on to the holders of its shard, if this node is none of them.
pub(super) fn ask_holders<R: Route>(
    local: &Local<'_>,
    wanted: Wanted,
    body: &[u8],
    refused_here: Refusal,
) -> Result<Answer, Refusal> {
    let Local { engine, views, .. } = local;
    let shard = wanted.shard;
    let Some((mut nodes, absence)) = placement::elsewhere(engine, shard) else { return Err(refused_here) };
    views.prefer_answering(shard, &mut nodes);
    if wanted.needs_all_files
        && let Ok(cluster) = engine.admin().cluster().wait()
    {
        prefer_complete(&cluster, shard, &mut nodes);
    }
    let request = request_of::<R>(body);
    // The reason of a node that answers says more than the silence of another one.
    let mut refusal = None;
    let mut silence = None;
    for node in nodes {
        match engine.admin().read_at(NodeId(node), request.clone(), PASS_TIME).wait().map(answer_of) {
            Ok(Ok(bytes)) => {
                views.note_answer(shard, node);
                return Ok(relayed::<R>(bytes));
            }
            Ok(Err(refused)) => refusal = Some(refused),
            Err(error) => {
                let what = format!("{absence}; node {node} holds the shard and does not answer");
                silence = Some(unavailable(error).context(what));
            }
        }
    }
    Err(refusal.or(silence).unwrap_or(absence))
}

/// Passes a request on to one member.
pub(super) fn ask_member<R: Route>(engine: &Engine, node: NodeId, body: &[u8]) -> Result<Answer, Refusal> {
    let reply = engine.admin().read_at(node, request_of::<R>(body), CHANGE_TIME).wait();
    let bytes = reply.map_err(|error| unavailable(error).context(format!("node {node} does not answer")))?;
    answer_of(bytes).map(relayed::<R>)
}

fn request_of<R: Route>(body: &[u8]) -> Vec<u8> {
    let (target, body) = R::request(body.to_vec());
    passed_on(&target, String::from_utf8_lossy(&body.unwrap_or_default()).into_owned())
}

/// Returns the answer of a member as it is. That member may have another version, with other fields.
fn relayed<R: Route>(bytes: Vec<u8>) -> Answer {
    Answer { content_type: R::Answer::CONTENT_TYPE, ..Answer::content(bytes) }
}

/// Puts the holders last that may lack files, as one with a full disk does. A view has only the files of its node.
fn prefer_complete(cluster: &ClusterReport, shard: ShardId, nodes: &mut [u64]) {
    let hinders = |one: &Problem| one.shard == Some(shard.0) && LACKING.contains(&one.kind);
    nodes.sort_by_key(|node| {
        cluster.member(NodeId(*node)).is_some_and(|member| member.problems.iter().any(hinders))
    });
}

/// Asks a member for its figures. Returns the function that waits for them. An embedded node tells none.
/// Any other lack of figures is an error.
pub(super) fn figures(engine: &Engine, node: NodeId, within: Nanos) -> PendingFigures {
    let reply = engine.admin().read_at(node, passed_on(FIGURES, String::new()), within);
    Box::new(move || match reply.wait().map(answer_of) {
        Ok(Ok(bytes)) => serde_json::from_slice(&bytes).map(Some).map_err(|error| error.to_string()),
        Err(RouteError::NotServed) => Ok(None),
        Ok(Err(refusal)) => Err(refusal.to_string()),
        Err(RouteError::Failed { why }) => Err(why),
        Err(error) => Err(error.to_string()),
    })
}

/// Way in which the members exchange the runs of their engines. An embedded node answers with none.
pub const RUNS: Exchange = Exchange {
    send: |engine, node, runs, within| {
        let body = serde_json::to_string(runs).expect("runs serialise");
        engine.admin().read_at(node, passed_on(RUN_RECORDS, body), within)
    },
    read: |reply| match reply.map(answer_of) {
        Ok(answer) => {
            Some(answer.ok().and_then(|bytes| serde_json::from_slice(&bytes).ok()).unwrap_or_default())
        }
        Err(error) => (error == RouteError::NotServed).then(Vec::new),
    },
};

/// Starts the job that answers the requests of other members. Its drop waits for the answers that are under way.
pub fn serve(engine: Engine) -> io::Result<Job> {
    let views = Views::default();
    let expiry = views.start_expiry()?;
    Job::spawn("ringway-reads", move |signal| {
        serve_until_stopped(&engine, &views, signal);
        drop(expiry);
    })
}

fn serve_until_stopped(engine: &Engine, views: &Views, signal: &JobSignal) {
    thread::scope(|scope| {
        let mut answering: Vec<ScopedJoinHandle<'_, ()>> = Vec::new();
        while let Some(next) = signal.wait(engine.admin().next_read()) {
            let request = match next {
                Ok(request) => request,
                Err(NoAnswer::Busy) if signal.sleep(PAUSE) => continue,
                Err(NoAnswer::Busy | NoAnswer::Stopped) => return,
            };
            answering.retain(|thread| !thread.is_finished());
            if answering.len() >= SERVED_MAX {
                request.answer(encoded(Err(unavailable("too many are being answered"))));
                continue;
            }
            let thread = Builder::new().name("ringway-reader".to_owned());
            match thread.spawn_scoped(scope, move || answer(engine, views, request)) {
                Ok(thread) => answering.push(thread),
                Err(error) => tracing::debug!(%error, "a request of another node gets no thread"),
            }
        }
    });
}

fn answer(engine: &Engine, views: &Views, mut request: EngineRequest) {
    let bytes = Received::from(take(&mut request.bytes));
    if let Some(answer) = block_on(restore::answer_member(engine, &bytes)) {
        return request.answer(answer);
    }
    let passed = serde_json::from_slice(&bytes).map_err(|error| invalid(error.to_string()));
    let local = Local { engine, views, is_passed_on: true };
    request.answer(encoded(passed.and_then(|passed| answer_member(&local, &passed))));
}

/// Answers another member. The node that the client has asked has checked the client's right.
fn answer_member(local: &Local<'_>, passed: &PassedOn) -> Result<Answer, Refusal> {
    let engine = local.engine;
    let body = passed.body.as_str();
    let (path, query) = split_target(&passed.target);
    match path {
        buckets::BETWEEN_MEMBERS => buckets::answer_member(engine, body),
        keys::BETWEEN_MEMBERS => keys::answer_member(engine, body),
        FIGURES => Ok(Answer::json(200, json(Figures::of(engine).map_err(unavailable)?))),
        RUN_RECORDS => {
            let merged = run_keeper::merge(engine, parse(body)?);
            Ok(Answer::json(200, serde_json::to_string(&merged).expect("runs serialise")))
        }
        _ => {
            let text = Received::copy_from_slice(if query.is_empty() { body } else { query }.as_bytes());
            let mut routes = TABLE.iter().filter(|route| route.path == path);
            let answer = routes.find_map(|route| (route.answer_member)(local, &text));
            answer.unwrap_or_else(|| Err(not_found(format!("{path} is not passed on between members"))))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A backup through a node without the shard was incomplete, because the first holder was full.
    #[test]
    fn a_view_is_opened_on_a_holder_without_trouble() {
        let mut cluster: ClusterReport = crate::daemon::sample::sample(true);
        cluster.members[0].node = 1;
        cluster.members[0].problems = vec![Problem::new(ProblemKind::DiskFull, "", "").in_shard(ShardId(0))];
        let order = |shard| {
            let mut nodes = [1, 3, 2];
            prefer_complete(&cluster, ShardId(shard), &mut nodes);
            nodes
        };
        assert_eq!((order(0), order(1)), ([3, 2, 1], [1, 3, 2]));
    }
}
