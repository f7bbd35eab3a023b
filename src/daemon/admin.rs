//! Admin endpoint: an HTTP server on threads of its own.
//!
//! Requests that only read need no authentication. Changes need the token that is derived from the cluster's secret.
//! `http.rs` limits what clients may send. docs/reference.md lists the routes with their bodies and answers.

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use ringway::engine::{
    self, AccessStatus, ClusterLevel, Engine, HeardStatus, LevelError, MemberStatus, NodeStatus, Problem,
    RemovalOptions, ShardHealth, ShardTails, SyncError, Synced, TrashStatus, block_on,
};
use ringway::ids::{GroupId, Nanos, NodeId, ShardId};
use serde::{Deserialize, Serialize};

use super::admin_access::AdminAccess;
use super::change;
use super::copies;
use super::cuts::requests::{self as cuts, ShardCuts};
use super::cuts::runners;
use super::duties;
use super::elsewhere;
use super::health;
use super::http::{Answer, Refusal, Request, Server};
use super::metrics::{self, HostFacts, Sources};
use super::overview::Gatherer;
use super::page::{PAGE, PAGE_TYPE};
use super::placement;
use super::recent::LogReport;
use super::tails;
use super::trash;
use super::views::Views;
use super::watch;

/// Version of every JSON document.
const VERSION: u32 = 1;

/// Status of a node.
#[derive(Serialize, Deserialize)]
pub(crate) struct StatusReport {
    #[serde(flatten)]
    pub(crate) status: NodeStatus,
    /// Id of the cluster's founding. `None` below level 9.
    #[serde(default)]
    pub(crate) founding: Option<String>,
    /// Level of the cluster. `None` if an older node answers.
    #[serde(default)]
    pub(crate) level: Option<ClusterLevel>,
    /// Whether each other member is heard. Empty if an older node answers.
    #[serde(default)]
    pub(crate) heard: Vec<HeardStatus>,
    /// Health of the shards' segments on the node. Empty if an older node answers.
    #[serde(default)]
    pub(crate) health: Vec<ShardHealth>,
    /// Warnings for the operator. A node with warnings can still be ready. Empty if an older node answers.
    #[serde(default)]
    pub(crate) warnings: Vec<String>,
    /// Problems of the node. Empty if an older node answers.
    #[serde(default)]
    pub(crate) problems: Vec<Problem>,
    /// Encryption of the connections. Empty if an older node answers.
    #[serde(default)]
    pub(crate) access: AccessStatus,
    /// Growing files on the node, and their readers. Empty if an older node answers.
    #[serde(default)]
    pub(crate) growing: ShardTails,
    /// Shards that are replicated as cuts. Empty if an older node answers.
    #[serde(default)]
    pub(crate) cuts: Vec<ShardCuts>,
    /// Size of the trash. Empty if an older node answers.
    #[serde(default)]
    pub(crate) trash: TrashStatus,
    /// Version of the program. Empty if an older node answers.
    #[serde(default)]
    pub(crate) build: String,
    /// Disk of the data root. `None` if the system does not report it.
    #[serde(default)]
    pub(crate) disk: Option<Disk>,
}

/// Space on a disk.
#[derive(Serialize, Deserialize)]
pub(crate) struct Disk {
    /// Bytes that are free for the node.
    pub(crate) free: u64,
    /// Size of the disk in bytes.
    pub(crate) total: u64,
}

impl Disk {
    fn of(root: &Path) -> Option<Self> {
        let facts = rustix::fs::statvfs(root).ok()?;
        Some(Self { free: facts.f_bavail * facts.f_frsize, total: facts.f_blocks * facts.f_frsize })
    }
}

/// Members of the cluster.
#[derive(Serialize, Deserialize)]
pub(crate) struct MembersReport {
    pub(crate) members: Vec<MemberStatus>,
    /// Level of the cluster. `None` if an older node answers.
    #[serde(default)]
    pub(crate) level: Option<ClusterLevel>,
    /// Whether each other member is heard. Empty if an older node answers.
    #[serde(default)]
    pub(crate) heard: Vec<HeardStatus>,
}

/// Request to raise the level of the cluster.
#[derive(Serialize, Deserialize, Debug)]
pub(crate) struct LevelBody {
    pub(crate) timeout_millis: u64,
}

/// Answer to `LevelBody`.
#[derive(Serialize, Deserialize, Debug)]
pub(crate) struct LevelReport {
    /// Level of the cluster.
    pub(crate) level: u32,
}

/// Request to change the members.
#[derive(Serialize, Deserialize, Debug)]
#[serde(tag = "change", rename_all = "snake_case")]
pub(crate) enum MemberBody {
    /// Adds a node.
    Add { node: u64, address: SocketAddr, role: MemberRole, timeout_millis: u64 },
    /// Changes the role of a member.
    Role { node: u64, role: MemberRole, timeout_millis: u64 },
    /// Removes a node.
    Remove {
        node: u64,
        timeout_millis: u64,
        #[serde(default)]
        accept_loss: bool,
        #[serde(default)]
        expect_answer: bool,
        #[serde(default)]
        wait_millis: Option<u64>,
    },
}

/// Requested role of a member.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
#[serde(rename_all = "snake_case")]
pub(crate) enum MemberRole {
    /// Voter, as soon as the node has installed all segments.
    Voter,
    /// Learner that never votes.
    NonVoter,
}

/// Request to bring a shard up to date.
#[derive(Serialize, Deserialize, Debug)]
pub(crate) struct SyncBody {
    pub(crate) shard: u32,
    /// Member to bring up to date. `None` for the node that answers.
    #[serde(default)]
    pub(crate) to: Option<u64>,
    pub(crate) timeout_millis: u64,
}

/// Result of bringing a shard up to date.
#[derive(Serialize, Deserialize, Debug)]
pub(crate) struct SyncReport {
    /// Log index up to which all segments are installed on the node.
    pub(crate) due: u64,
    /// Index of the snapshot that the node installed in place of log entries, if there was one.
    pub(crate) snapshot: Option<u64>,
    /// Number of segments that landed meanwhile. `None` for another member, whose number is unknown here.
    pub(crate) landed: Option<u64>,
    pub(crate) bytes_fetched: Option<u64>,
}

/// Request to transfer leadership of a group.
#[derive(Serialize, Deserialize, Debug)]
pub(crate) struct TransferBody {
    pub(crate) group: u32,
    pub(crate) to: u64,
}

/// Answer to a failed request.
#[derive(Serialize, Deserialize, Debug)]
pub(crate) struct ErrorBody {
    pub(crate) error: String,
}

#[derive(Serialize)]
struct Document<T> {
    version: u32,
    #[serde(flatten)]
    body: T,
}

#[derive(Serialize)]
struct Empty {}

/// Running endpoint. Dropping it stops the server.
pub(crate) struct Admin(Server);

impl Admin {
    /// Starts the server, which answers until it is dropped.
    pub(crate) fn start(
        address: SocketAddr,
        names: Vec<String>,
        engine: Engine,
        access: Arc<AdminAccess>,
    ) -> io::Result<Self> {
        let (rules, views) = (Arc::clone(&access), Views::default());
        let gatherer = Gatherer::start(&engine)?;
        let serve = move |request: Result<&mut Request<'_>, Refusal>| {
            answer(&engine, &access, &views, &gatherer, request)
        };
        Server::start(address, names, move || rules.rules().tls, serve).map(Self)
    }

    /// Returns the address that the server listens on.
    pub(crate) fn address(&self) -> SocketAddr {
        self.0.address()
    }
}

fn answer(
    engine: &Engine,
    access: &AdminAccess,
    views: &Views,
    gatherer: &Gatherer,
    request: Result<&mut Request<'_>, Refusal>,
) -> Answer {
    let request = match request {
        Ok(request) => request,
        Err((code, error)) => return Answer::json(code, json(ErrorBody { error })),
    };
    let allow = methods(request.target().split('?').next().unwrap_or_default());
    if allow.is_some_and(|allow| !allow.split(", ").any(|method| method == request.method())) {
        let error = format!("this path has {}", allow.unwrap_or_default());
        return Answer { allow, ..Answer::json(405, json(ErrorBody { error })) };
    }
    route(engine, access, views, gatherer, request)
        .unwrap_or_else(|(code, error)| Answer::json(code, json(ErrorBody { error })))
}

/// Returns the methods of a path, or `None` if the path does not exist.
fn methods(path: &str) -> Option<&'static str> {
    match path {
        "/" | "/metrics" | "/livez" | "/readyz" | "/v1/cluster" | "/v1/log" | "/v1/status"
        | "/v1/overview" | "/v1/segments" => Some("GET, HEAD"),
        "/v1/members" | "/v1/placement" => Some("GET, HEAD, POST"),
        "/v1/change"
        | "/v1/chunks"
        | "/v1/compact"
        | "/v1/cuts/wait"
        | "/v1/run"
        | "/v1/deletions"
        | "/v1/copies"
        | "/v1/pin"
        | "/v1/duties"
        | "/v1/invite"
        | "/v1/content"
        | "/v1/sync"
        | "/v1/scrub"
        | "/v1/tail"
        | "/v1/tail-restore"
        | "/v1/tail-loss"
        | "/v1/tail-remove"
        | "/v1/recover"
        | "/v1/restore"
        | "/v1/trash/content"
        | "/v1/trash/empty"
        | "/v1/trash/list"
        | "/v1/trash/restore"
        | "/v1/view"
        | "/v1/level"
        | "/v1/reload"
        | "/v1/transfer-leader" => Some("POST"),
        _ => None,
    }
}

fn route(
    engine: &Engine,
    access: &AdminAccess,
    views: &Views,
    gatherer: &Gatherer,
    request: &mut Request<'_>,
) -> Result<Answer, Refusal> {
    let url = request.target().to_owned();
    let path = url.split_once('?').map_or(url.as_str(), |(path, _)| path);
    if request.method() == "GET" && !matches!(path, "/" | "/livez" | "/readyz") {
        access.check_read(request)?;
    }
    let text = match (request.method(), path) {
        ("GET", "/metrics") => return Ok(typed(metrics::CONTENT_TYPE, metrics_of(engine)?)),
        ("GET", "/") => return Ok(typed(PAGE_TYPE, PAGE.to_owned())),
        ("GET", "/livez") => Ok(json(Empty {})),
        ("GET", "/readyz") => ready(engine),
        ("GET", "/v1/cluster") => duties::cluster(engine).map(json),
        ("GET", "/v1/log") => Ok(json(LogReport::now())),
        ("GET", "/v1/overview") => gatherer.document(engine),
        ("GET", "/v1/status") => status(engine),
        ("GET", "/v1/members") => members(engine),
        ("GET", "/v1/placement") => placement::show(engine).map(json),
        ("GET", "/v1/segments") => return elsewhere::read(engine, views, &url, String::new()),
        ("POST", "/v1/change") => change::change(engine, &parse(&access.permitted(request)?)?).map(json),
        ("POST", "/v1/chunks" | "/v1/content" | "/v1/view" | "/v1/tail") => {
            let body = access.readable(request)?;
            return elsewhere::read(engine, views, path, body);
        }
        ("POST", "/v1/tail-restore") => {
            return elsewhere::restore_tail(engine, views, access.permitted(request)?);
        }
        ("POST", "/v1/compact") => duties::compact(engine, parse(&access.permitted(request)?)?).map(json),
        ("POST", "/v1/deletions") => deletions(engine, &parse(&access.permitted(request)?)?),
        ("POST", "/v1/cuts/wait") => cuts::wait(&parse(&access.permitted(request)?)?).map(json),
        ("POST", "/v1/run") => runners::connect(engine, &parse(&access.permitted(request)?)?).map(json),
        ("POST", "/v1/duties") => {
            duties::change(engine, parse(&access.permitted(request)?)?).map(|()| json(Empty {}))
        }
        // The request has a proof of its own, because the new node does not have the secret yet.
        ("POST", "/v1/invite") => duties::invite(engine, &request.body()?).map(json),
        ("POST", "/v1/sync" | "/v1/scrub" | "/v1/restore") => {
            let body = access.permitted(request)?;
            let done = match path {
                "/v1/sync" => sync(engine, &body),
                "/v1/scrub" => parse(&body).and_then(|asked| health::scrub(engine, asked)).map(json),
                _ => parse(&body).and_then(|asked| health::restore(engine, asked)).map(json),
            };
            done.map_err(|refused| elsewhere::named(engine, &body, refused))
        }
        ("POST", "/v1/tail-loss" | "/v1/tail-remove") => {
            give_tail_up(engine, path, &access.permitted(request)?)
        }
        ("POST", "/v1/trash/list" | "/v1/trash/content" | "/v1/trash/restore" | "/v1/trash/empty") => {
            return trash::route(engine, access, path, request);
        }
        ("POST", "/v1/reload") => access.permitted(request).and_then(|_| access.reload()).map(json),
        ("POST", "/v1/recover") => super::recovery::recover(engine, &access.permitted(request)?).map(json),
        ("POST", "/v1/level") => raise_level(engine, &access.permitted(request)?),
        ("POST", "/v1/copies") => copies::wait(engine, &access.permitted(request)?),
        ("POST", "/v1/members") => change_members(engine, &access.permitted(request)?),
        ("POST", "/v1/pin") => placement::pin(engine, &access.permitted(request)?).map(json),
        ("POST", "/v1/placement") => placement::change(engine, &access.permitted(request)?).map(json),
        ("POST", "/v1/transfer-leader") => transfer_leader(engine, &access.permitted(request)?),
        _ => Err((404, format!("{path} does not exist; try /v1/status, /metrics or /readyz"))),
    };
    text.map(|text| Answer::json(200, text))
}

fn typed(content_type: &'static str, text: String) -> Answer {
    Answer { content_type, ..Answer::json(200, text) }
}

fn deletions(engine: &Engine, asked: &watch::DeletionsBody) -> Result<String, Refusal> {
    cuts::deletions(asked).unwrap_or_else(|| watch::answer(engine, asked)).map(json)
}

fn node_status(engine: &Engine) -> Result<NodeStatus, Refusal> {
    engine.status().wait().map(cuts::with_readiness).map_err(stopped)
}

fn status(engine: &Engine) -> Result<String, Refusal> {
    let (level, heard) = peers(engine)?;
    let warnings = block_on(engine.warnings()).map_err(stopped)?;
    let status = node_status(engine)?;
    let (build, disk) = (env!("CARGO_PKG_VERSION").to_owned(), Disk::of(&engine.config().root));
    let (health, level) = (health::all(engine)?, Some(level));
    let access = block_on(engine.access_status()).map_err(stopped)?;
    let growing = tails::all(engine)?;
    let problems = engine.problems();
    let founding = engine.founding().wait().map_err(stopped)?.map(|id| id.to_string());
    Ok(json(StatusReport {
        status,
        founding,
        level,
        heard,
        health,
        warnings,
        problems,
        access,
        growing,
        cuts: cuts::status(),
        trash: engine.trash_status().wait().map_err(stopped)?,
        build,
        disk,
    }))
}

fn give_tail_up(engine: &Engine, route: &str, body: &str) -> Result<String, Refusal> {
    let give_up = if route == "/v1/tail-remove" { tails::remove } else { tails::accept_loss };
    let done = give_up(engine, &parse(body)?).map(|()| json(Empty {}));
    done.map_err(|refused| elsewhere::named(engine, body, refused))
}

/// Returns the metrics of the node in the format of Prometheus.
fn metrics_of(engine: &Engine) -> Result<String, Refusal> {
    let level = engine.level().wait().map_err(stopped)?;
    let told = block_on(engine.access_status()).map_err(stopped)?;
    let (status, health) = (node_status(engine)?, health::all(engine)?);
    let clock = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    let heard = engine.heard().wait().map_err(stopped)?;
    let trash = engine.trash_status().wait().map_err(stopped)?;
    let host = HostFacts { disk: Disk::of(&engine.config().root), clock, heard, trash };
    Ok(metrics::text(&Sources {
        status: &status,
        level: &level,
        health: &health,
        access: &told,
        host: &host,
        problems: &engine.problems(),
        tails: &tails::all(engine)?,
        cuts: &cuts::status(),
    }))
}

fn members(engine: &Engine) -> Result<String, Refusal> {
    let (level, heard) = peers(engine)?;
    engine
        .members()
        .wait()
        .map_err(stopped)
        .map(|members| json(MembersReport { members, level: Some(level), heard }))
}

/// Returns the level of the cluster, and which members are heard.
fn peers(engine: &Engine) -> Result<(ClusterLevel, Vec<HeardStatus>), Refusal> {
    Ok((engine.level().wait().map_err(stopped)?, engine.heard().wait().map_err(stopped)?))
}

fn stopped(error: impl std::fmt::Display) -> Refusal {
    (503, error.to_string())
}

pub(super) fn json<T: Serialize>(body: T) -> String {
    serde_json::to_string(&Document { version: VERSION, body }).expect("plain values serialise")
}

fn ready(engine: &Engine) -> Result<String, Refusal> {
    let status = node_status(engine)?;
    if status.ready { Ok(json(Empty {})) } else { Err((503, status.not_ready.join("; "))) }
}

pub(super) fn parse<'a, T: Deserialize<'a>>(body: &'a str) -> Result<T, Refusal> {
    serde_json::from_str(body).map_err(|error| (400, error.to_string()))
}

fn sync(engine: &Engine, body: &str) -> Result<String, Refusal> {
    let asked: SyncBody = parse(body)?;
    let shard = engine.shard(ShardId(asked.shard)).map_err(|error| (404, error.to_string()))?;
    let timeout = Nanos::from_millis(asked.timeout_millis);
    let report = match asked.to {
        Some(node) => {
            let due = shard.sync_member(NodeId(node), timeout).wait().map_err(|error| {
                let is_unknown = matches!(error, SyncError::NotAMember { .. });
                if is_unknown { (404, error.to_string()) } else { stopped(error) }
            })?;
            SyncReport { due: due.0, snapshot: None, landed: None, bytes_fetched: None }
        }
        None => {
            let Synced { due, snapshot, landed, bytes_fetched } =
                shard.sync(timeout).wait().map_err(stopped)?;
            let snapshot = snapshot.map(|index| index.0);
            SyncReport { due: due.0, snapshot, landed: Some(landed), bytes_fetched: Some(bytes_fetched) }
        }
    };
    Ok(json(report))
}

fn change_members(engine: &Engine, body: &str) -> Result<String, Refusal> {
    let role = |role| match role {
        MemberRole::Voter => engine::MemberRole::Voter,
        MemberRole::NonVoter => engine::MemberRole::NonVoter,
    };
    let done = match parse(body)? {
        MemberBody::Add { node, address, role: asked, timeout_millis } => {
            engine.add_member(NodeId(node), address, role(asked), Nanos::from_millis(timeout_millis))
        }
        MemberBody::Role { node, role: asked, timeout_millis } => {
            engine.set_member_role(NodeId(node), role(asked), Nanos::from_millis(timeout_millis))
        }
        MemberBody::Remove { node, timeout_millis, accept_loss, expect_answer, wait_millis } => {
            let mut options = RemovalOptions::default();
            (options.accept_loss, options.expect_answer) = (accept_loss, expect_answer);
            options.wait = wait_millis.map(Nanos::from_millis);
            return copies::remove(engine, NodeId(node), options, Nanos::from_millis(timeout_millis));
        }
    };
    done.wait().map(|()| json(Empty {})).map_err(|error| copies::refusal(&error))
}

fn raise_level(engine: &Engine, body: &str) -> Result<String, Refusal> {
    let asked: LevelBody = parse(body)?;
    let raised = engine.raise_level(Nanos::from_millis(asked.timeout_millis)).wait();
    raised.map(|level| json(LevelReport { level })).map_err(|error| {
        let is_later = error.is_retryable() || error == LevelError::Stopped;
        (if is_later { 503 } else { 409 }, error.to_string())
    })
}

fn transfer_leader(engine: &Engine, body: &str) -> Result<String, Refusal> {
    let asked: TransferBody = parse(body)?;
    let done = engine.transfer_leader(GroupId(asked.group), NodeId(asked.to)).wait();
    done.map(|()| json(Empty {})).map_err(|error| (409, error.to_string()))
}

/// Decodes the `%xx` escapes of a URL.
pub(super) fn unescape(text: &str) -> Option<String> {
    let mut out = Vec::with_capacity(text.len());
    let mut bytes = text.bytes();
    while let Some(byte) = bytes.next() {
        if byte != b'%' {
            out.push(byte);
            continue;
        }
        let pair = [bytes.next()?, bytes.next()?];
        // `from_str_radix` alone would accept a sign.
        let digits = std::str::from_utf8(&pair).ok().filter(|_| pair.iter().all(u8::is_ascii_hexdigit))?;
        out.push(u8::from_str_radix(digits, 16).ok()?);
    }
    String::from_utf8(out).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escapes_are_undone_and_broken_ones_refused() {
        assert_eq!(unescape("a%20b/%C3%BC"), Some("a b/ü".to_owned()));
        assert_eq!((unescape("%2"), unescape("%+1")), (None, None));
        assert_eq!(unescape("%ff"), None);
    }
}
