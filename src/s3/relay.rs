//! Passes a request on to another node, as the client has signed it. One more header tells that node its task.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::pin::pin;
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures_util::future::{Either, select};
use futures_util::stream;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::{Bytes, Incoming};
use hyper::header::HeaderValue;
use parking_lot::{Mutex, MutexGuard};
use ring::hmac;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};

use super::answer::{Answer, Body, With, body_of};
use super::call::Call;
use super::links::{Links, Unreached, is_from_node};
use super::precheck::Subject;
use super::readiness::Readiness;
use super::rules::{Key, Tls};
use super::wire::error::{Code, Error, Result};
use super::wire::head::Head;
use super::wire::metadata::Metadata;
use super::wire::signature::is_mac;
use super::{payload, sender};
use crate::base::ids::{Nanos, NodeId, ShardId};
use crate::handles::engine::Engine;
use crate::handles::router::{Route, Router, Strategy};
use crate::shard::types::duties::{ClusterMember, ClusterReport};
use crate::shard::types::placement::PlacementReport;
use crate::state::cluster::{Capability, LeaseKind};

/// Headers with the task, with the error of its answer, and with the labels of a content.
const TASK: &str = "x-ringway-task";
const ERROR: &str = "x-ringway-error";
const LABELS: &str = "x-ringway-labels";
/// Header with the name of the client's request.
pub(super) const REQUEST: &str = "x-ringway-request";
/// Interval between two heartbeats to a node that works on a request, and the time-out of each.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);
const HEARTBEAT_TIMEOUT: Nanos = Nanos::from_secs(2);
/// Time for which a shard's requests go to one node, unless that fails.
const ROUTE_TTL: Duration = Duration::from_secs(10);
const JSON_BYTES_MAX: usize = 64 << 20;

/// Task of the node that gets a request from another one.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
#[serde(rename_all = "snake_case")]
pub(super) enum Relayed {
    /// Answers the request, and does not pass it on.
    Whole,
    /// Tells the buckets of a shard.
    Buckets(u32),
    /// Returns the source of a copy.
    Source,
    /// Checks whether something would refuse the request, and changes nothing.
    Check(Subject),
    // Only 0.1.19 gives the following tasks. They concern uploads that one node keeps alone, and this node has none.
    /// Tells those uploads. Without an answer, that node's lists of uploads would fail.
    Uploads,
    /// Ends those in the deleted bucket with this id.
    Deleted(u64),
    /// Completes one of the node with this number.
    Take(u64),
    /// Answers the completion of one that has ended.
    Ended,
}

/// Content for another node.
pub(super) struct Content {
    pub(super) metadata: Metadata,
    pub(super) bytes: u64,
    pub(super) body: Body,
}

/// Endpoints of the other nodes.
pub(super) struct Peers {
    engine: Engine,
    readiness: Readiness,
    router: Router,
    pub(super) links: Links,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// Nodes whose endpoints the probes do not reach.
    unreached: BTreeSet<NodeId>,
    urls: BTreeMap<NodeId, String>,
    /// Node for the reads or the writes of each shard that is elsewhere.
    routes: BTreeMap<(ShardId, bool), (NodeId, Instant)>,
}

impl Relayed {
    /// Returns the task of a request, and its name. The secret key proves that it does not come from a presigned URL.
    /// The holder of a key can sign a task too, so no task may do more than that key may.
    pub(super) fn of(head: &Head, key: &Key) -> Result<Option<(Self, String)>> {
        let Some(text) = head.header(TASK) else { return Ok(None) };
        let proven =
            text.rsplit_once(' ').filter(|(task, mac)| is_mac(&mac_key(key), &signed(head, task), mac));
        let task = proven.and_then(|(task, _)| serde_json::from_str::<(Self, String)>(task).ok());
        let task = task.filter(|(_, name)| name.bytes().all(|byte| byte.is_ascii_hexdigit()));
        task.map(Some)
            .ok_or_else(|| Code::AccessDenied.because("the task of a node is not signed, or is not known"))
    }
}

impl Content {
    pub(super) fn of(answer: Answer) -> Result<Self> {
        let header = |name| answer.headers().get(name).and_then(|value| value.to_str().ok());
        let labels = header(LABELS)
            .and_then(|text| serde_json::from_slice::<Vec<_>>(&STANDARD.decode(text).ok()?).ok());
        let (labels, bytes) =
            labels.zip(header("content-length").and_then(|text| text.parse().ok())).ok_or_else(garbled)?;
        Ok(Self { metadata: Metadata::of_labels(&labels), bytes, body: answer.into_body() })
    }

    pub(super) fn into_answer(self) -> Answer {
        let labels = serde_json::to_vec(&self.metadata.labels()).expect("texts serialise");
        Answer::new(self.body).with(LABELS, STANDARD.encode(labels)).with("content-length", self.bytes)
    }
}

impl Peers {
    pub(super) fn new(engine: &Engine, tls: Option<&Tls>, readiness: Readiness) -> Self {
        Self {
            engine: engine.clone(),
            readiness,
            router: Router::new(engine, Strategy::RoundRobin),
            links: Links::new(engine, tls),
            state: Mutex::default(),
        }
    }

    pub(super) fn set_tls(&self, tls: Option<&Tls>) {
        self.links.set_tls(tls);
    }

    /// Sets the nodes that get only the work that no other one can do.
    pub(super) fn avoid(&self, unreached: BTreeSet<NodeId>) {
        self.lock().unreached = unreached;
    }

    /// Forgets the routes and the addresses, after one has failed.
    pub(super) fn forget(&self) {
        let mut state = self.lock();
        state.routes.clear();
        state.urls.clear();
    }

    /// Returns the node for some work in a shard, or `None` if this node does it.
    pub(super) async fn node_for(&self, shard: ShardId, work: Capability) -> Result<Option<NodeId>> {
        let route = (shard, work == Capability::Ingest);
        if let Some((node, _)) =
            self.lock().routes.get(&route).filter(|(_, found)| found.elapsed() < ROUTE_TTL)
        {
            return Ok(Some(*node));
        }
        let (node, client_address) = match self.router.for_shard(shard).route(work).await {
            Ok(Route::There { node, client_address }) => (node, client_address),
            Ok(_) => return Ok(None),
            // A shard goes on while the cluster's own group has no majority. It refuses a node that may not write.
            Err(_) if self.has_open(shard).await => return Ok(None),
            Err(why) => return Err(unavailable(format!("shard {shard}: {why}"))),
        };
        let is_reached = !client_address.is_empty() && !self.lock().unreached.contains(&node);
        self.lock().urls.insert(node, client_address);
        let node =
            if is_reached { node } else { Box::pin(self.stand_in(shard, work)).await?.unwrap_or(node) };
        self.lock().routes.insert(route, (node, Instant::now()));
        Ok(Some(node))
    }

    /// Fails if this node stops, and another one can serve a download. Other nodes do not know of the stop, and their
    /// downloads would go on until it cuts the last ones off.
    pub(super) async fn admit_download(&self, shard: ShardId) -> Result<()> {
        if (self.readiness.is_stopping)(&self.engine)
            && matches!(Box::pin(self.other_for(shard, Capability::Query)).await, Ok(Some(_)))
        {
            return Err(unavailable("the node with the shard stops"));
        }
        Ok(())
    }

    /// Returns a node for the work of one whose endpoint is not reached, unless the work needs that node's lease.
    async fn stand_in(&self, shard: ShardId, work: Capability) -> Result<Option<NodeId>> {
        if work == Capability::Ingest && writer_of(&self.report().await?, shard).is_some() {
            return Ok(None);
        }
        self.other_for(shard, work).await
    }

    /// Returns another holder of a shard that can do some work.
    async fn other_for(&self, shard: ShardId, work: Capability) -> Result<Option<NodeId>> {
        let own = self.engine.config().node;
        Ok(self.able_holders(shard, work).await?.into_iter().find(|node| *node != own))
    }

    /// Returns the holders of a shard that can do some work, and whose endpoints are reached. This node may be one.
    pub(super) async fn able_holders(&self, shard: ShardId, work: Capability) -> Result<Vec<NodeId>> {
        let report = self.report().await?;
        let placed = self.engine.admin().placement().await.map_err(unavailable)?;
        let able = report.able(work).filter(|one| !one.is_drained && !one.client_address.is_empty());
        let holders = able.filter(|one| has_shard(&placed, shard, one)).map(|member| NodeId(member.node));
        Ok(holders.filter(|node| !self.lock().unreached.contains(node)).collect())
    }

    /// Returns the URL of a node's endpoint.
    async fn url(&self, node: NodeId) -> Result<String> {
        if let Some(url) = self.lock().urls.get(&node).filter(|url| !url.is_empty()) {
            return Ok(url.clone());
        }
        let report = self.report().await?;
        let url = report.member(node).and_then(|member| match member.version {
            // The report waits only a moment for a busy node.
            None if member.is_available() => self.links.last_url(node),
            _ => Some(member.client_address.clone()).filter(|url| !url.is_empty()),
        });
        let url =
            url.ok_or_else(|| unavailable(format!("node {node} does not answer, or has no section `[s3]`")))?;
        self.lock().urls.insert(node, url.clone());
        Ok(url)
    }

    async fn has_open(&self, shard: ShardId) -> bool {
        let Ok(shard) = self.engine.shard(shard) else { return false };
        shard.admin().check_open().await.is_ok()
    }

    async fn report(&self) -> Result<ClusterReport> {
        self.engine.admin().cluster().await.map_err(unavailable)
    }

    /// Ends when a node has stopped to answer.
    async fn until_silent(&self, node: NodeId) {
        loop {
            sleep(HEARTBEAT_INTERVAL).await;
            if self.engine.admin().check_member(node, HEARTBEAT_TIMEOUT).await == Ok(false) {
                return;
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

/// Returns whether a member has a complete copy of a shard. A node that never votes has every shard.
pub(super) fn has_shard(placed: &PlacementReport, shard: ShardId, member: &ClusterMember) -> bool {
    member.role == "non_voter"
        || placed.shard(shard).is_none_or(|shard| shard.holders().any(|holder| holder.0 == member.node))
}

/// Returns the holder of a shard's writer lease.
pub(super) fn writer_of(report: &ClusterReport, shard: ShardId) -> Option<u64> {
    report.lease_of(LeaseKind::Writer, shard)?.holder
}

/// Gives a node a task. The error is that node's, or `InternalError` if it may have done the task without an answer.
pub(super) async fn send(call: &Call, node: NodeId, task: Relayed, body: Body) -> Result<Answer> {
    let head = &call.head;
    let peers = &call.service.peers;
    let url = peers.url(node).await?;
    let mut request = hyper::Request::new(body);
    let target = format!("{url}{}", head.uri.path_and_query().map_or("/", |target| target.as_str()));
    *request.uri_mut() =
        target.parse().map_err(|_| unavailable(format!("node {node} has the address {url:?}")))?;
    (*request.method_mut(), *request.headers_mut()) =
        (head.method.clone(), call.original.as_ref().unwrap_or(&head.headers).clone());
    let text = serde_json::to_string(&(task, &call.name)).expect("a task serialises");
    let mac = hex::encode(hmac::sign(&mac_key(&call.key), signed(head, &text).as_bytes()));
    request.headers_mut().insert(TASK, HeaderValue::try_from(format!("{text} {mac}")).expect("it is ASCII"));
    request.headers_mut().insert(REQUEST, HeaderValue::try_from(&call.request).map_err(|_| garbled())?);
    peers.links.address(request.headers_mut(), node);
    let unreached = |why: Unreached| unavailable(format!("node {node} is not reached at {url}: {why}"));
    let client = peers.links.client(node, &url).await.map_err(unreached)?;
    // The other node learns that the client has left from the end of this connection.
    let may_commit = call.operation.writes() && task == Relayed::Whole;
    if may_commit && call.sender.has_left() {
        return Err(sender::left());
    }
    let abandoned = pin!(async {
        if may_commit { call.sender.until_left().await } else { std::future::pending().await }
    });
    let silent = pin!(peers.until_silent(node));
    let sent = client.request(request);
    let lost = |why: &dyn std::fmt::Display| {
        Code::InternalError.because(format_args!("node {node} has not answered: {why}"))
    };
    let answer = match select(pin!(sent), select(silent, abandoned)).await {
        Either::Left((Ok(answer), _)) => answer.map(while_heard),
        Either::Left((Err(error), _)) if error.is_connect() => {
            return Err(unreached(Unreached::of(&error)));
        }
        Either::Left((Err(error), _)) => return Err(lost(&Unreached::of(&error))),
        Either::Right((Either::Left(_), _)) => return Err(lost(&"it is silent")),
        Either::Right((Either::Right(_), _)) => return Err(lost(&"the client has left")),
    };
    peers.links.check(&answer).map_err(unreached)?;
    // A proxy may answer 200 for a host that it does not know, and 502 after the node has done the task.
    if !is_from_node(&answer) {
        let host = head.header("host").unwrap_or_default();
        return Err(lost(&format!(
            "a proxy at {url} has answered {} for the host {host:?}",
            answer.status()
        )));
    }
    let Some(error) = answer.headers().get(ERROR) else { return Ok(answer) };
    let error = STANDARD.decode(error).ok().and_then(|error| serde_json::from_slice(&error).ok());
    Err(error.unwrap_or_else(|| lost(&"its error is not known here")))
}

/// Gives a node a task that only reads, with a body that is known.
pub(super) async fn ask(call: &Call, node: NodeId, task: Relayed, body: Bytes) -> Result<Answer> {
    let done = send(call, node, task, body_of(body)).await.inspect_err(|_| call.service.peers.forget());
    done.map_err(|error| if error.code == Code::InternalError { unavailable(error.message) } else { error })
}

/// Gives a task that only reads to a node with a shard. Returns `None` if this node has it.
pub(super) async fn ask_holder(call: &Call, shard: ShardId, task: Relayed) -> Result<Option<Answer>> {
    let Some(node) = call.service.peers.node_for(shard, Capability::Query).await? else { return Ok(None) };
    ask(call, node, task, Bytes::new()).await.map(Some)
}

pub(super) async fn json<T: DeserializeOwned>(answer: Answer) -> Result<T> {
    let bytes = payload::whole(answer.into_body(), JSON_BYTES_MAX)
        .await
        .map_err(|error| unavailable(error.message))?;
    serde_json::from_slice(&bytes).map_err(|_| garbled())
}

pub(super) fn is_relayed(request: &hyper::HeaderMap) -> bool {
    request.contains_key(TASK)
}

/// Adds the error to the answer for another node. That of a HEAD has no body.
pub(super) fn with_error(answer: Answer, error: &Error) -> Answer {
    answer.with(ERROR, STANDARD.encode(serde_json::to_vec(error).expect("an error serialises")))
}

/// Returns the body of another node's answer. It fails if that node freezes.
fn while_heard(body: Incoming) -> Body {
    let body = body.map_err(io::Error::other).boxed_unsync();
    if hyper::body::Body::is_end_stream(&body) {
        return body;
    }
    let frames = stream::try_unfold(body, async |mut body| {
        let frame = timeout(payload::READ_TIMEOUT, body.frame()).await?.transpose()?;
        Ok(frame.map(|frame| (frame, body)))
    });
    StreamBody::new(frames).boxed_unsync()
}

fn mac_key(key: &Key) -> hmac::Key {
    hmac::Key::new(hmac::HMAC_SHA256, format!("ringway-task{}", key.secret).as_bytes())
}

fn signed(head: &Head, task: &str) -> String {
    format!("{task}\n{}\n{}\n{}", head.method, head.uri.path(), head.uri.query().unwrap_or_default())
}

fn unavailable(why: impl std::fmt::Display) -> Error {
    Code::ServiceUnavailable.because(why)
}

fn garbled() -> Error {
    unavailable("the answer of another node is not understood")
}
