//! Routes of the admin endpoint, each with its methods and the right that it needs.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use super::access::{AdminAccess, Needed};
use super::health::{self, sync};
use super::members::{self, change_members, raise_level, transfer_leader};
use super::status::{self, metrics_of, ready};
use super::views::Views;
use super::{change, duties, elsewhere, placement, recovery, tails, trash};
use crate::daemon::cuts::{requests as cuts, runners};
use crate::daemon::http::{Answer, Empty, Refusal, Request, Server, json, parse};
use crate::daemon::overview::{Figures, Gatherer};
use crate::daemon::page::{PAGE, PAGE_TYPE};
use crate::daemon::recent::LogReport;
use crate::daemon::{buckets, keys, metrics, watch};
use crate::embed::token::TokenRight;
use crate::handles::engine::Engine;

const READ: Needed = Needed::Token(TokenRight::Read);
/// Text of a failure for a client without a token.
const NOT_READY: &str = "the node is not ready; a request with a token gets the reason";

/// Running endpoint. Dropping it stops the server.
pub struct Admin(Server);

impl Admin {
    /// Starts the server, which answers until it is dropped.
    pub fn start(
        address: SocketAddr,
        names: Vec<String>,
        engine: Engine,
        access: Arc<AdminAccess>,
    ) -> io::Result<Self> {
        let rules = Arc::clone(&access);
        let views = Views::default();
        engine.problem_reporter().advise_commands();
        Figures::tell_endpoint(&engine, address);
        let gatherer = Gatherer::start(&engine)?;
        let serve = move |request: Result<&mut Request<'_>, Refusal>| {
            answer(&engine, &access, &views, &gatherer, request)
        };
        Server::start(address, names, move || rules.rules().tls, serve).map(Self)
    }

    /// Returns the address that the server listens on.
    pub fn address(&self) -> SocketAddr {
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
        Err(refusal) => return Answer::refusal(refusal),
    };
    let path = request.target().split('?').next().unwrap_or_default();
    let Some(allow) = methods(path) else { return Answer::refusal(absent(path)) };
    if !allow.split(", ").any(|method| method == request.method()) {
        return Answer { allow: Some(allow), ..Answer::refusal((405, format!("this path has {allow}"))) };
    }
    if let Err(refusal) = access.check(request, needed(request.method(), path)) {
        return refusal;
    }
    // A reason may name files. The token is checked now, because it may end while the node works.
    let hides_reasons = request.method() == "GET" && access.check(request, READ).is_err();
    route(engine, access, views, gatherer, request).unwrap_or_else(|(code, why)| {
        Answer::refusal((code, if hides_reasons { NOT_READY.to_owned() } else { why }))
    })
}

/// Returns the right that a request needs. A route that is not listed needs the full token.
fn needed(method: &str, path: &str) -> Needed {
    match (method, path) {
        // An invitation has a proof of its own, because the new node does not have the secret yet.
        ("GET", "/" | "/livez" | "/readyz" | "/-/ready") | ("POST", "/v1/invite") => Needed::Nothing,
        ("GET", "/metrics" | "/v1/verdict") => Needed::Figures,
        ("GET", "/v1/buckets" | "/v1/cluster" | "/v1/keys" | "/v1/log" | "/v1/members" | "/v1/overview")
        | ("GET", "/v1/placement" | "/v1/segments" | "/v1/status")
        | ("POST", "/v1/trash/list") => READ,
        _ => Needed::Token(TokenRight::Change),
    }
}

fn absent(path: &str) -> Refusal {
    (404, format!("{path} does not exist; try /v1/status, /metrics or /readyz"))
}

/// Returns the methods of a path, or `None` if the path does not exist.
fn methods(path: &str) -> Option<&'static str> {
    match path {
        "/" | "/metrics" | "/livez" | "/readyz" | "/-/ready" | "/v1/cluster" | "/v1/log" | "/v1/status"
        | "/v1/overview" | "/v1/segments" | "/v1/verdict" => Some("GET, HEAD"),
        "/v1/buckets" | "/v1/keys" | "/v1/members" | "/v1/placement" => Some("GET, HEAD, POST"),
        "/v1/buckets/restore"
        | "/v1/change"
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
        | "/v1/restored"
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
    let text = match (request.method(), path) {
        ("GET", "/metrics") => return Ok(typed(metrics::CONTENT_TYPE, metrics_of(engine)?)),
        ("GET", "/") => return Ok(typed(PAGE_TYPE, PAGE.to_owned())),
        ("GET", "/livez") => Ok(json(Empty {})),
        ("GET", "/readyz") => ready(engine),
        ("GET", "/-/ready") => status::ready_for_clients(engine),
        ("GET", "/v1/buckets") => buckets::list(engine).map(json),
        ("GET", "/v1/cluster") => duties::cluster(engine).map(json),
        ("GET", "/v1/keys") => keys::list(engine).map(json),
        ("GET", "/v1/log") => Ok(json(LogReport::now())),
        ("GET", "/v1/overview") => gatherer.document(engine, elsewhere::figures),
        ("GET", "/v1/verdict") => gatherer.word(engine, elsewhere::figures).map(json),
        ("GET", "/v1/status") => status::report(engine),
        ("GET", "/v1/members") => status::members(engine),
        ("GET", "/v1/placement") => placement::show(engine).map(json),
        ("GET", "/v1/segments") => return elsewhere::read(engine, views, &url, String::new()),
        ("POST", "/v1/buckets") => buckets::change(engine, parse(&request.body()?)?).map(json),
        ("POST", "/v1/buckets/restore") => buckets::step(engine, parse(&request.body()?)?).map(json),
        ("POST", "/v1/keys") => change_key(engine, request),
        ("POST", "/v1/change") => change::change(engine, &parse(&request.body()?)?).map(json),
        ("POST", "/v1/chunks" | "/v1/content" | "/v1/view" | "/v1/tail") => {
            let body = request.body()?;
            return elsewhere::read(engine, views, path, body);
        }
        ("POST", "/v1/tail-restore") => {
            return elsewhere::restore_tail(engine, views, request.body()?);
        }
        ("POST", "/v1/restored") => change::restored(engine, &parse(&request.body()?)?).map(json),
        ("POST", "/v1/compact") => duties::compact(engine, parse(&request.body()?)?).map(json),
        ("POST", "/v1/deletions") => deletions(engine, &parse(&request.body()?)?),
        ("POST", "/v1/cuts/wait") => cuts::wait(engine, &parse(&request.body()?)?).map(json),
        ("POST", "/v1/run") => runners::connect(engine, &parse(&request.body()?)?).map(json),
        ("POST", "/v1/duties") => duties::change(engine, parse(&request.body()?)?).map(|()| json(Empty {})),
        ("POST", "/v1/invite") => duties::invite(engine, access, &request.body()?).map(json),
        ("POST", "/v1/sync" | "/v1/scrub" | "/v1/restore") => mend(engine, path, &request.body()?),
        ("POST", "/v1/tail-loss" | "/v1/tail-remove") => give_tail_up(engine, path, &request.body()?),
        ("POST", "/v1/trash/list" | "/v1/trash/content" | "/v1/trash/restore" | "/v1/trash/empty") => {
            return trash::route(engine, path, request.body()?);
        }
        ("POST", "/v1/reload") => request.body().and_then(|_| access.reload()).map(json),
        ("POST", "/v1/recover") => recovery::recover(engine, &request.body()?).map(json),
        ("POST", "/v1/level") => raise_level(engine, &request.body()?),
        ("POST", "/v1/copies") => members::wait_for_copies(engine, &request.body()?),
        ("POST", "/v1/members") => change_members(engine, &request.body()?),
        ("POST", "/v1/pin") => placement::pin(engine, &request.body()?).map(json),
        ("POST", "/v1/placement") => placement::change(engine, &request.body()?).map(json),
        ("POST", "/v1/transfer-leader") => transfer_leader(engine, &request.body()?),
        _ => Err(absent(path)),
    };
    text.map(|text| Answer::json(200, text))
}

/// Mends this node's copy of a shard. A refusal names the nodes that have one.
fn mend(engine: &Engine, path: &str, body: &str) -> Result<String, Refusal> {
    let done = match path {
        "/v1/sync" => sync(engine, body),
        "/v1/scrub" => parse(body).and_then(|args| health::scrub(engine, args)).map(json),
        _ => parse(body).and_then(|args| health::restore(engine, args)).map(json),
    };
    done.map_err(|refused| elsewhere::named(engine, body, refused))
}

fn change_key(engine: &Engine, request: &mut Request<'_>) -> Result<String, Refusal> {
    let body = parse(&request.body()?)?;
    keys::change(engine, body, request.is_private()).map(json)
}

fn typed(content_type: &'static str, text: String) -> Answer {
    Answer { content_type, ..Answer::json(200, text) }
}

fn deletions(engine: &Engine, args: &watch::DeletionsBody) -> Result<String, Refusal> {
    cuts::deletions(engine, args).unwrap_or_else(|| watch::answer(engine, args)).map(json)
}

fn give_tail_up(engine: &Engine, route: &str, body: &str) -> Result<String, Refusal> {
    let give_up = if route == "/v1/tail-remove" { tails::remove } else { tails::accept_loss };
    let done = give_up(engine, &parse(body)?).map(|()| json(Empty {}));
    done.map_err(|refused| elsewhere::named(engine, body, refused))
}
