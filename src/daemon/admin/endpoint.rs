//! Running admin endpoint. It finds the route of each request in the table, checks its right, and calls its handler.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use super::access::AdminAccess;
use super::declaration::{Entry, Method, Right};
use super::routes::TABLE;
use super::views::Views;
use crate::base::job::Job;
use crate::daemon::http::{Answer, Refusal, Request, Server, not_found};
use crate::daemon::overview::{Figures, Gatherer};
use crate::handles::engine::Engine;

/// Text of a failure for a client without a token.
const NOT_READY: &str = "the node is not ready; a request with a token gets the reason";

/// Running endpoint. Dropping it stops the server and its jobs, and waits for them.
pub struct Admin {
    server: Server,
    _expiry_of_views: Job,
}

/// State of the endpoint, which its requests share.
struct Shared {
    engine: Engine,
    access: Arc<AdminAccess>,
    views: Views,
    gatherer: Gatherer,
}

/// Context of a client's request.
pub(super) struct Call<'a> {
    pub(super) engine: &'a Engine,
    pub(super) access: &'a AdminAccess,
    pub(super) gatherer: &'a Gatherer,
    /// Whether the connection is encrypted, or comes from this host's loopback.
    pub(super) is_private: bool,
    views: &'a Views,
}

/// Context of a request that may have come from another member. A node answers those also without an endpoint.
pub(super) struct Local<'a> {
    pub(super) engine: &'a Engine,
    pub(super) views: &'a Views,
    /// Whether another member has passed the request on.
    pub(super) is_passed_on: bool,
}

impl Admin {
    /// Starts the server, which answers until it is dropped.
    pub fn start(
        address: SocketAddr,
        names: Vec<String>,
        engine: Engine,
        access: Arc<AdminAccess>,
    ) -> io::Result<Self> {
        let rules = Arc::clone(&access);
        engine.problem_reporter().advise_commands();
        Figures::tell_endpoint(&engine, address);
        let shared = Shared { views: Views::default(), gatherer: Gatherer::start(&engine)?, engine, access };
        let expiry = shared.views.start_expiry()?;
        let serve = move |request: &mut Request| shared.answer(request);
        let server = Server::start(address, names, move || rules.rules().tls, serve)?;
        Ok(Self { server, _expiry_of_views: expiry })
    }

    /// Returns the address that the server listens on.
    pub fn address(&self) -> SocketAddr {
        self.server.address()
    }
}

impl Shared {
    fn answer(&self, request: &mut Request) -> Answer {
        let path = request.path();
        let is_asked = |route: &&Entry| route.path == path && route.method.name() == request.method();
        let Some(route) = TABLE.iter().find(is_asked) else { return without_route(path) };
        let check = |right| self.access.check(request.authorization(), right);
        if let Err(refusal) = check(route.right) {
            return refusal;
        }
        // A reason may name files. The token is checked now, because it may end while the node works.
        let hides_reasons = route.method == Method::Get && check(Right::Read).is_err();
        self.call(route, request).unwrap_or_else(|refusal| {
            Answer::refusal(if hides_reasons { Refusal::new(refusal.status, NOT_READY) } else { refusal })
        })
    }

    fn call(&self, route: &Entry, request: &mut Request) -> Result<Answer, Refusal> {
        let bytes = match route.method {
            Method::Get => request.query().into(),
            Method::Post => request.body()?,
        };
        let Self { engine, access, views, gatherer } = self;
        (route.answer_client)(
            &Call { engine, access, gatherer, views, is_private: request.is_private() },
            &bytes.into(),
        )
    }
}

impl Call<'_> {
    pub(super) fn local(&self) -> Local<'_> {
        Local { engine: self.engine, views: self.views, is_passed_on: false }
    }
}

/// Returns the path and the query of a target.
pub(super) fn split_target(target: &str) -> (&str, &str) {
    target.split_once('?').unwrap_or((target, ""))
}

/// Returns the answer to a path that does not exist, or that has other methods.
fn without_route(path: &str) -> Answer {
    let has = |method| TABLE.iter().any(|route| route.path == path && route.method == method);
    let allow = match (has(Method::Get), has(Method::Post)) {
        (true, true) => "GET, HEAD, POST",
        (true, false) => "GET, HEAD",
        (false, true) => "POST",
        (false, false) => {
            let why = format!("{path} does not exist; try /v1/status, /metrics or /readyz");
            return Answer::refusal(not_found(why));
        }
    };
    Answer { allow: Some(allow), ..Answer::refusal(Refusal::new(405, format!("this path has {allow}"))) }
}
