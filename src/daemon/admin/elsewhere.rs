//! Requests that only read a shard. If other nodes hold the shard, the node passes the request on to one of them.
//!
//! A request that was passed on is never passed on again, so requests do not loop. The overview asks the members
//! for their status in the same way, and the members tell each other the runs of their engines. The requests about
//! buckets and keys, and the restores from the trash arrive here too.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::{self, Builder};
use std::time::Duration;

use serde::Deserialize;

use super::current::become_current;
use super::views::{ViewBody, Views};
use super::{content, health, placement, tails, trash};
use crate::base::ids::{Nanos, NodeId, ShardId};
use crate::base::problems::{Problem, ProblemKind};
use crate::daemon::cuts::run_keeper::{self, Exchange};
use crate::daemon::http::{Answer, Refusal, json, not_found, parse, unavailable, unescape};
use crate::daemon::overview::{Figures, PendingFigures};
use crate::daemon::passing::{PassedOn, answer_of, encoded, passed_on};
use crate::daemon::{buckets, keys};
use crate::handles::engine::Engine;
use crate::handles::router::RouteError;
use crate::s3::embedded::is_not_served;
use crate::shard::types::duties::{ClusterReport, EngineRequest};
use crate::shard::types::reply::NoAnswer;

/// Time for another node to answer.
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

/// Shard of a request.
#[derive(Deserialize)]
struct OfShard {
    shard: u32,
}

/// Returns the refusal of a request to this node. If other nodes hold the shard, the refusal names them.
pub(super) fn named(engine: &Engine, body: &str, refused: Refusal) -> Refusal {
    let found = shard_of("", body).and_then(|shard| placement::elsewhere(engine, shard));
    found.map_or(refused, |(_, refusal)| refusal)
}

/// Answers a request that reads a shard, here or by another node.
pub(super) fn read(engine: &Engine, views: &Views, target: &str, body: String) -> Result<Answer, Refusal> {
    let refused = match read_here(engine, views, target, &body) {
        Ok(answer) => return Ok(answer),
        Err(refused) => refused,
    };
    let Some(shard) = shard_of(target, &body) else { return Err(refused) };
    let Some((mut nodes, (code, absence))) = placement::elsewhere(engine, shard) else { return Err(refused) };
    let opens_view = target == "/v1/view" && parse(&body).is_ok_and(|args: ViewBody| args.view.is_none());
    let request = passed_on(target, body);
    // The reason of a node that answers says more than the silence of another one.
    let mut refusal = None;
    let mut silence = (code, absence.clone());
    views.prefer_answering(shard, &mut nodes);
    if opens_view && let Ok(cluster) = engine.admin().cluster().wait() {
        prefer_complete(&cluster, shard, &mut nodes);
    }
    for node in nodes {
        match engine.admin().read_at(NodeId(node), request.clone(), PASS_TIME).wait() {
            Ok(bytes) => match answer_of(target, bytes) {
                Ok(answer) => {
                    views.note_answer(shard, node);
                    return Ok(answer);
                }
                Err(refused) => refusal = Some(refused),
            },
            Err(error) => {
                // A program that embeds Ringway serves no reads.
                silence =
                    (503, format!("{absence}; node {node} holds the shard and does not answer: {error}"));
            }
        }
    }
    Err(refusal.unwrap_or(silence))
}

/// Puts the holders last that may lack files, as one with a full disk does. A view has only the files of its node.
fn prefer_complete(cluster: &ClusterReport, shard: ShardId, nodes: &mut [u64]) {
    let hinders = |one: &Problem| one.shard == Some(shard.0) && LACKING.contains(&one.kind);
    nodes.sort_by_key(|node| {
        cluster.member(NodeId(*node)).is_some_and(|member| member.problems.iter().any(hinders))
    });
}

/// Restores a growing file. If other nodes hold the shard, one of them tells whether it is restored already.
pub(super) fn restore_tail(engine: &Engine, views: &Views, body: String) -> Result<Answer, Refusal> {
    let args: tails::TailRestoreBody = parse(&body)?;
    match placement::elsewhere(engine, ShardId(args.shard)) {
        Some(_) => read(engine, views, "/v1/tail-restore", body),
        None => Ok(Answer::json(200, json(tails::restore(engine, &args, true)?))),
    }
}

/// Asks a member for its figures. Returns the function that waits for them. An embedded node tells none.
/// Any other lack of figures is an error.
pub(super) fn figures(engine: &Engine, node: NodeId, within: Nanos) -> PendingFigures {
    let reply = engine.admin().read_at(node, passed_on("/v1/status", String::new()), within);
    Box::new(move || match reply.wait().map(|bytes| answer_of("/v1/status", bytes)) {
        Ok(Ok(answer)) => serde_json::from_slice(&answer.bytes).map(Some).map_err(|error| error.to_string()),
        Err(error) if is_not_served(&error) => Ok(None),
        Ok(Err((_, why))) | Err(RouteError::Failed { why }) => Err(why),
        Err(error) => Err(error.to_string()),
    })
}

/// Way in which the members exchange the runs of their engines. An embedded node answers with none.
pub const RUNS: Exchange = Exchange {
    send: |engine, node, runs, within| {
        let body = serde_json::to_string(runs).expect("runs serialise");
        engine.admin().read_at(node, passed_on("/v1/runs", body), within)
    },
    read: |reply| match reply.map(|bytes| answer_of("", bytes)) {
        Ok(answer) => Some(
            answer.ok().and_then(|answer| serde_json::from_slice(&answer.bytes).ok()).unwrap_or_default(),
        ),
        Err(error) => is_not_served(&error).then(Vec::new),
    },
};

fn shard_of(target: &str, body: &str) -> Option<ShardId> {
    match target.split_once('?') {
        Some((_, query)) => SegmentsQuery::read(query).ok().map(|query| query.shard),
        None if body.is_empty() => Some(ShardId(0)),
        None => serde_json::from_str::<OfShard>(body).ok().map(|of| ShardId(of.shard)),
    }
}

fn read_here(engine: &Engine, views: &Views, target: &str, body: &str) -> Result<Answer, Refusal> {
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let text = match path {
        "/v1/segments" => segments(engine, query)?,
        "/v1/status" => json(Figures::of(engine).map_err(unavailable)?),
        "/v1/runs" => {
            serde_json::to_string(&run_keeper::merge(engine, parse(body)?)).expect("runs serialise")
        }
        "/v1/chunks" => json(content::chunks(engine, &parse(body)?)?),
        "/v1/view" => json(views.page(engine, parse(body)?)?),
        "/v1/tail-restore" => json(tails::restore(engine, &parse(body)?, false)?),
        "/v1/content" => return content::content(engine, views, &parse(body)?),
        "/v1/tail" => {
            let (head, bytes) = tails::follow(engine, parse(body)?)?;
            return Ok(Answer { text: json(head) + "\n", ..Answer::content(bytes) });
        }
        _ => return Err((404, format!("{path} reads no shard"))),
    };
    Ok(Answer::json(200, text))
}

/// Parameters of `GET /v1/segments`.
struct SegmentsQuery {
    shard: ShardId,
    after: Option<String>,
    limit: usize,
    stale: bool,
}

impl SegmentsQuery {
    fn read(query: &str) -> Result<Self, Refusal> {
        let mut read = Self { shard: ShardId(0), after: None, limit: 1000, stale: false };
        for (key, value) in query.split('&').filter_map(|pair| pair.split_once('=')) {
            let number = || value.parse().map_err(|_| (400, format!("{key} must be a number")));
            match key {
                "shard" => read.shard = ShardId(number()?),
                "limit" => read.limit = usize::try_from(number()?).unwrap_or(usize::MAX),
                "stale" => {
                    read.stale = value.parse().map_err(|_| (400, "stale is true or false".to_owned()))?
                }
                "after" => {
                    read.after = Some(unescape(value).ok_or((400, "after is not a path".to_owned()))?);
                }
                _ => return Err((400, format!("{key} is not a parameter"))),
            }
        }
        Ok(read)
    }
}

fn segments(engine: &Engine, query: &str) -> Result<String, Refusal> {
    let SegmentsQuery { shard, after, limit, stale } = SegmentsQuery::read(query)?;
    let shard = engine.shard(shard).map_err(not_found)?;
    become_current(&shard, stale)?;
    health::segments(&shard, after, limit, !stale).map(json).map_err(unavailable)
}

/// Answers the requests that other nodes pass on, until the node stops.
pub fn serve(engine: Engine) -> io::Result<()> {
    let views = Views::default();
    let served = Arc::new(AtomicUsize::new(0));
    let work = move || loop {
        let request = match engine.admin().next_read().wait() {
            Ok(request) => request,
            Err(NoAnswer::Busy) => {
                thread::sleep(PAUSE);
                continue;
            }
            Err(NoAnswer::Stopped) => return,
        };
        if served.fetch_add(1, Ordering::Relaxed) >= SERVED_MAX {
            served.fetch_sub(1, Ordering::Relaxed);
            request.answer(encoded(Err((503, "too many are being answered".to_owned()))));
            continue;
        }
        let engine = engine.clone();
        let views = views.clone();
        let done = Arc::clone(&served);
        let answering = Builder::new().name("ringway-reader".to_owned()).spawn(move || {
            answer(&engine, &views, request);
            done.fetch_sub(1, Ordering::Relaxed);
        });
        if let Err(error) = answering {
            served.fetch_sub(1, Ordering::Relaxed);
            tracing::debug!(%error, "a request of another node gets no thread");
        }
    };
    Builder::new().name("ringway-reads".to_owned()).spawn(work).map(drop)
}

fn answer(engine: &Engine, views: &Views, request: EngineRequest) {
    let args: Result<PassedOn, _> = serde_json::from_slice(&request.bytes);
    let answer = match args {
        // The node that was asked has checked the right to change.
        Ok(PassedOn { target, body }) => match target.as_str() {
            buckets::BETWEEN_MEMBERS => buckets::answer_member(engine, &body),
            keys::BETWEEN_MEMBERS => keys::answer_member(engine, &body),
            "/v1/trash/restore" => trash::restore_here(engine, &body),
            _ => read_here(engine, views, &target, &body),
        },
        Err(error) => Err((400, error.to_string())),
    };
    request.answer(encoded(answer));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_of_another_node_arrives_as_it_was_given() {
        let content = Answer { bytes: vec![7, 0, 255], ..Answer::json(200, "head\n".to_owned()) };
        let read = answer_of("/v1/tail", encoded(Ok(content))).expect("it was answered");
        assert_eq!(read.content_type, "application/octet-stream");
        assert_eq!(read.bytes, b"head\n\x07\x00\xff");
        let refused = answer_of("/v1/view", encoded(Err((404, "the view has ended".to_owned()))));
        assert_eq!(refused.err(), Some((404, "the view has ended".to_owned())));
        assert_eq!(answer_of("/v1/view", vec![1]).err().map(|refused| refused.0), Some(503));
    }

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

    #[test]
    fn every_request_that_reads_names_its_shard() {
        let shard = |target, body| shard_of(target, body).map(|shard| shard.0);
        assert_eq!(shard("/v1/segments?limit=3&shard=7", ""), Some(7));
        assert_eq!(shard("/v1/segments", ""), Some(0));
        assert_eq!(shard("/v1/view", r#"{"shard":3}"#), Some(3));
        assert_eq!(shard("/v1/view", "{}"), None);
    }
}
