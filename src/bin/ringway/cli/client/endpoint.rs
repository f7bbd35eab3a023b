//! HTTP client for the admin endpoint of a running node.

use std::collections::BTreeSet;
use std::io::Read;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant, UNIX_EPOCH};
use std::{io, thread};

use parking_lot::Mutex;
use ringway::admin::access::{Certificates, TokenRight};
use ringway::admin::backup::NodeError;
use ringway::status::{NodeStatus, ProblemKind};
use ringway::{Error, ErrorKind};
use rustls::crypto::ring;

use serde_json::Value;
use ureq::tls::{Certificate, RootCerts, TlsConfig, TlsProvider};
use ureq::{Agent, RequestBuilder};

use super::address::AdminAddress;
use super::args::{EndpointArgs, ReadArgs, WriteArgs};
use super::bearer::{Bearer, Refusal};
use super::choice::{Wanted, choose};
use super::silence::{GivenUp, watched};
use crate::cli::access::secret::read_token;
use crate::cli::process::exit::{Exit, Failure};
use crate::cli::process::limit;
use crate::daemon::access::secret::read_public;
use crate::daemon::clock::since_epoch;
use crate::daemon::routes::{self, AnswerFormat, BodyFormat, Effect, NoBody, Right, Route};
use crate::daemon::{self, Loaded, SegmentRow, SegmentRows, SegmentsQuery, StatusReport, local_address};

/// Time to wait for the answer of a node that is alive.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
/// Number of segments in one page.
pub(crate) const PAGE: usize = 1000;
/// Largest answer in bytes. A page of segments is smaller, even if all its paths have the maximum length.
const ANSWER_BYTES_MAX: u64 = 64 << 20;

/// Longest time for a body that keeps moving.
const BODY_TIME: Duration = Duration::from_secs(3600);

/// Time for a change to be committed, and for a switchover.
pub(crate) const COMMIT_MILLIS: u64 = 30_000;
/// Time to wait for an answer, in addition to the time limit of the request.
pub(crate) const ANSWER_TIME: Duration = Duration::from_secs(5);
/// Number of attempts at a request that fails for a passing reason.
const ATTEMPTS: u32 = 5;
/// Pause between two attempts.
const PAUSE: Duration = Duration::from_millis(500);
/// Time for which a frozen node is not asked again. The further requests of a failing command then take no time.
const FROZEN_TIME: Duration = Duration::from_secs(1);

/// Request of a route, without its types.
#[derive(Clone)]
struct Request {
    /// Path and query.
    target: String,
    body: Option<Arc<Vec<u8>>>,
    media_type: &'static str,
    /// Right of its token.
    right: TokenRight,
    is_change: bool,
}

/// Answer of any status.
struct Reply {
    status: u16,
    /// Header `Date`, in seconds since 1970.
    date: Option<u64>,
    content: Vec<u8>,
}

/// Reason why a request failed.
#[derive(Debug)]
pub(crate) struct RequestError {
    /// HTTP status of the answer. `None` if there was no answer.
    status: Option<u16>,
    error: Error,
    /// Whether the command has waited for the answer as long as it may.
    is_given_up: bool,
}

impl RequestError {
    /// Whether the node is frozen, or the command's time limit has passed.
    pub(crate) fn is_given_up(&self) -> bool {
        self.is_given_up
    }

    /// Whether the node refused the request for good, so that a repetition is refused too.
    pub(crate) fn is_conflict(&self) -> bool {
        self.status == Some(409)
    }

    /// Whether the node lacks the route, or the thing that was asked for.
    pub(crate) fn is_not_found(&self) -> bool {
        self.status == Some(404)
    }

    /// Whether the node asks for a token.
    pub(crate) fn is_unauthorized(&self) -> bool {
        self.status == Some(401)
    }

    /// Whether the request is being carried out and has to be repeated.
    pub(crate) fn is_locked(&self) -> bool {
        self.status == Some(423)
    }

    /// Whether the removal of a dead node waits for a leader or a growing file, and has to be repeated.
    pub(crate) fn is_hindered(&self) -> bool {
        self.status == Some(424)
    }

    /// Whether a repetition of the request may succeed.
    pub(crate) fn is_passing(&self) -> bool {
        matches!(self.status, None | Some(503))
    }
}

impl From<RequestError> for Failure {
    fn from(error: RequestError) -> Self {
        let exit = match error.status {
            Some(401 | 403) => Exit::Auth,
            // Scripts know this code for any request without an answer, also after a refused certificate.
            None | Some(503) => Exit::Unreachable,
            Some(400) => Exit::Usage,
            Some(_) => Exit::Failed,
        };
        Self::from(error.error).with_exit(exit)
    }
}

impl From<RequestError> for NodeError {
    fn from(error: RequestError) -> Self {
        let message = error.error.to_string();
        match error.status {
            None => Self::Unreachable(message),
            Some(_) if error.error.kind() == ErrorKind::DiskFull => Self::DiskFull(message),
            Some(401 | 403) => Self::Unauthorized(message),
            Some(503) => Self::Unavailable(message),
            Some(_) => Self::Refused(message),
        }
    }
}

/// Client of a running node's admin endpoint.
#[derive(Clone)]
pub(crate) struct Endpoint {
    /// URL without a path.
    address: String,
    agent: Agent,
    bearer: Option<Bearer>,
    /// Time to wait for an answer to begin, and then for each further part of it.
    timeout: Duration,
    /// Silence after which the node counts as frozen.
    silence: Duration,
    /// Last time at which this client or a clone has found the node frozen.
    frozen: Arc<Mutex<Option<Instant>>>,
    /// Whether requests would leave this machine in plain, and the node has not yet shown that it permits that.
    needs_permission: Arc<AtomicBool>,
}

impl Endpoint {
    /// Returns a client that waits for each answer up to `timeout`, also if the node is frozen.
    pub(crate) fn new(address: SocketAddr, timeout: Duration) -> Self {
        let client = Self::of_host(&address.to_string(), None, timeout).expect("no authority is read");
        Self { silence: timeout, ..client }
    }

    /// Returns the client of an address that a person has given.
    pub(super) fn at(
        given: &AdminAddress,
        authority: Option<&Path>,
        timeout: Duration,
    ) -> Result<Self, Failure> {
        let unresolved = |error| Failure::new(Exit::Unreachable, error);
        Self::check(given, authority)?;
        match authority {
            None => Self::of_host(&given.address.reach().map_err(unresolved)?.to_string(), None, timeout),
            // The certificate names the host as the operator does.
            Some(_) => Self::of_host(given.address.given(), authority, timeout),
        }
    }

    /// Refuses an authority that cannot be used, and a URL with TLS whose token would travel in the clear.
    pub(super) fn check(given: &AdminAddress, authority: Option<&Path>) -> Result<(), Failure> {
        if given.is_https && authority.is_none() {
            return Err(Failure::new(Exit::Usage, "TLS needs --authority-file").at(given));
        }
        authority.map_or(Ok(()), |path| roots(path).map(drop))
    }

    fn of_host(host: &str, authority: Option<&Path>, timeout: Duration) -> Result<Self, Failure> {
        let address = format!("{}://{host}", if authority.is_some() { "https" } else { "http" });
        let agent = agent(authority)?;
        let silence = limit::silence();
        let is_local = host.parse().is_ok_and(|at| local_address(at).ip().to_canonical().is_loopback());
        let needs_permission = Arc::new(AtomicBool::new(authority.is_none() && !is_local));
        Ok(Self { address, agent, bearer: None, timeout, silence, frozen: Arc::default(), needs_permission })
    }

    /// Returns the client of the node with this configuration.
    pub(crate) fn of_node(loaded: &Loaded) -> Result<Self, Failure> {
        let missing = || Failure::new(Exit::Config, "the configuration has no `admin` address");
        // No certificate names the unspecified address.
        let address = local_address(loaded.admin.ok_or_else(missing)?);
        let tls = loaded.changeable.tls.as_ref().filter(|_| loaded.changeable.admin_tls);
        Self::of_host(&address.to_string(), tls.map(|tls| tls.authority.as_path()), REQUEST_TIMEOUT)
    }

    /// Lets every request carry a token. The cluster's own token is replaced by one that ends.
    pub(crate) fn with_token(self, token: &str) -> Self {
        Self { bearer: Some(Bearer::new(token)), ..self }
    }

    pub(crate) fn has_token(&self) -> bool {
        self.bearer.is_some()
    }

    /// Returns a client of the same node that waits for each answer up to `timeout`.
    pub(crate) fn within(&self, timeout: Duration) -> Self {
        Self { timeout, ..self.clone() }
    }

    /// Returns a client for requests that the node ends by itself as soon as its work stands still.
    pub(crate) fn patient(&self) -> Self {
        self.within(BODY_TIME)
    }

    fn request<B>(
        &self,
        method: fn(&Agent, String) -> RequestBuilder<B>,
        path: &str,
        token: Option<&str>,
    ) -> RequestBuilder<B> {
        let request = method(&self.agent, format!("{}{path}", self.address));
        // A given limit replaces the command's own times.
        let time = Some(if limit::end().is_some() { limit::silence() + BODY_TIME } else { self.timeout });
        let config = request.config().timeout_resolve(time).timeout_connect(time).timeout_recv_response(time);
        let request = config.timeout_per_read(time).timeout_per_write(time).build();
        match token {
            Some(token) => request.header("Authorization", format!("Bearer {token}").into_bytes()),
            None => request,
        }
    }

    /// Sends a request with a new token. If that has ended by the node's clock, sends it once more. A node refuses a
    /// token before it does anything, so a change may be repeated too.
    fn ask(&self, request: &Request) -> Result<Reply, RequestError> {
        let Some(bearer) = &self.bearer else { return self.exchange(request, None) };
        let right = request.right;
        let made_at = since_epoch().as_secs();
        let token = bearer.token(right, made_at);
        let reply = self.exchange(request, Some(token.clone()))?;
        if reply.status != 401 {
            return Ok(reply);
        }
        match bearer.later_time(&Refusal {
            token: &token,
            made_at,
            date: reply.date,
            content: &reply.content,
        }) {
            Ok(Some(time)) => self.exchange(request, Some(bearer.token(right, time))),
            Ok(None) => Ok(reply),
            Err(why) => Err(RequestError { status: Some(reply.status), ..self.failed(why) }),
        }
    }

    /// Sends a request, and returns its answer.
    fn exchange(&self, request: &Request, token: Option<String>) -> Result<Reply, RequestError> {
        let frozen = || self.frozen.lock();
        let Request { target, body, media_type, is_change, .. } = request.clone();
        let doubt = if is_change { "; a change that was sent may still happen" } else { "" };
        let given_up = |why: String| RequestError { is_given_up: true, ..self.failed(why) };
        let silent = || {
            format!(
                "no answer for {}; the node is frozen or cut off",
                humantime::format_duration(self.silence)
            )
        };
        if frozen().is_some_and(|found| found.elapsed() < FROZEN_TIME) {
            return Err(given_up(silent()));
        }
        self.check_plain()?;
        let asking = self.clone();
        let probing = self.clone();

        let request = move || {
            let mut answer = match body {
                None => asking.request(Agent::get, &target, token.as_deref()).call(),
                Some(body) => asking
                    .request(Agent::post, &target, token.as_deref())
                    .content_type(media_type)
                    .send(&body[..]),
            }?;
            // A buffer that grows would be copied, and would get new pages from the kernel each time.
            let announced = answer.body().content_length().unwrap_or(0).min(ANSWER_BYTES_MAX);
            let mut content = Vec::with_capacity(announced as usize);
            answer.body_mut().with_config().limit(ANSWER_BYTES_MAX).reader().read_to_end(&mut content)?;
            let date = answer.headers().get("Date").and_then(|date| seconds_of(date.to_str().ok()?));
            Ok(Reply { status: answer.status().as_u16(), date, content })
        };
        // A node that stops closes its listener first, and then answers the requests that it has.
        let probe = move || probing.probe().map_or_else(|error| is_refused(&error), |_| true);
        match watched(request, probe, self.silence) {
            Ok(answer) => answer.map_err(|error| self.unreachable(&error)),
            Err(GivenUp::Silent) => {
                *frozen() = Some(Instant::now());
                Err(given_up(silent() + doubt))
            }
            Err(GivenUp::Late) => Err(given_up(limit::passed() + doubt)),
            Err(GivenUp::NoThread(error)) => Err(self.failed(error)),
        }
    }

    /// Checks that a node beyond loopback answers plain HTTP, before a token or a body travels there in plain. Only a
    /// node with `admin_beyond_loopback` does.
    fn check_plain(&self) -> Result<(), RequestError> {
        if !self.needs_permission.load(Ordering::Relaxed) {
            return Ok(());
        }
        let status = self.probe_at(routes::Liveness::PATH).map_err(|error| self.unreachable(&error))?;
        let why = match status {
            400 => "this address speaks TLS, so nothing was sent; give --authority-file",
            // A port with TLS may turn a client away like this too.
            503 => "the node is busy, and nothing was sent",
            _ => {
                self.needs_permission.store(false, Ordering::Relaxed);
                return Ok(());
            }
        };
        Err(RequestError { status: Some(status), ..self.failed(why) })
    }

    /// Returns the content of a successful answer.
    fn content<R: Route>(&self, body: &R::Body) -> Result<Vec<u8>, RequestError> {
        let (target, body) = R::request(body.encode().map_err(|error| self.failed(error))?);
        let right = if R::RIGHT == Right::Full { TokenRight::Change } else { TokenRight::Read };
        match self.ask(&Request {
            target,
            body: body.map(Arc::new),
            media_type: R::Body::MEDIA_TYPE,
            right,
            is_change: R::EFFECT != Effect::Question,
        })? {
            Reply { status: 200, content, .. } => Ok(content),
            Reply { status, content, .. } => {
                let refusal = daemon::Refusal::decode(status, &content)
                    .map_err(|error| self.foreign(status, &error))?;
                Err(RequestError { status: Some(status), error: refusal.error, is_given_up: false })
            }
        }
    }

    /// Returns the error of an answer that cannot be read.
    fn foreign(&self, status: u16, error: &serde_json::Error) -> RequestError {
        self.failed(format!(
            "the answer (HTTP {status}) is not that of an admin endpoint of version 0.1.19 or later: {error}"
        ))
    }

    /// Returns the status of the answer to a request that needs no token, and that the node's cores have to answer.
    fn probe(&self) -> Result<u16, ureq::Error> {
        self.probe_at(routes::Readiness::PATH)
    }

    /// Returns the status of the answer to a request without a token.
    fn probe_at(&self, path: &str) -> Result<u16, ureq::Error> {
        let request = self.agent.get(format!("{}{path}", self.address)).config();
        Ok(request.timeout_global(Some(self.silence + FROZEN_TIME)).build().call()?.status().as_u16())
    }

    /// Returns whether the node is ready.
    pub(crate) fn is_ready(&self) -> Result<bool, RequestError> {
        self.probe().map(|status| status == 200).map_err(|error| self.unreachable(&error))
    }

    fn unreachable(&self, error: &ureq::Error) -> RequestError {
        let hint = if is_refused(error) {
            "; does the node run?"
        } else if is_of_certificate(error) {
            "; the node's certificate must be valid, name this host, and come from the given authority"
        } else if matches!(error, ureq::Error::Io(_) | ureq::Error::Protocol(_)) {
            "; is this the address `admin` of its configuration? With TLS, give --authority-file"
        } else {
            ""
        };
        let failed = self.failed(format!("{error}{hint}"));
        let kind = if is_of_certificate(error) { ErrorKind::Unauthorized } else { ErrorKind::Unavailable };
        let errno = if let ureq::Error::Io(error) = error { error.raw_os_error() } else { None };
        RequestError { error: Error::new(kind, &failed.error).with_errno(errno), ..failed }
    }

    /// Returns the error of a request without an answer.
    fn failed(&self, why: impl std::fmt::Display) -> RequestError {
        let message = format!("{}: {why}", self.address.trim_start_matches("http://"));
        RequestError { status: None, error: Error::new(ErrorKind::Unavailable, message), is_given_up: false }
    }

    /// Sends a request once, and returns its answer.
    pub(crate) fn call<R: Route>(&self, body: &R::Body) -> Result<R::Answer, RequestError> {
        R::Answer::decode(self.content::<R>(body)?).map_err(|error| self.foreign(200, &error))
    }

    /// Calls a route that takes no body.
    pub(crate) fn get<R: Route<Body = NoBody>>(&self) -> Result<R::Answer, RequestError> {
        self.call::<R>(&NoBody)
    }

    /// Calls a route, and retries after a passing failure.
    pub(crate) fn retry<R: Route>(&self, body: &R::Body) -> Result<R::Answer, RequestError> {
        const { assert!(!matches!(R::EFFECT, Effect::Once), "this route may not be repeated") };
        repeated(|| self.call::<R>(body))
    }

    /// Returns the document of a route as the node has sent it, with the fields of any version.
    pub(crate) fn document<R: Route<Body = NoBody>>(&self) -> Result<Value, RequestError> {
        serde_json::from_slice(&self.content::<R>(&NoBody)?).map_err(|error| self.foreign(200, &error))
    }

    /// Returns the status of the node.
    pub(crate) fn status(&self) -> Result<NodeStatus, RequestError> {
        Ok(self.get::<routes::Status>()?.status)
    }

    /// Returns the shards that the node has open, or cannot open.
    pub(crate) fn shards(&self) -> Result<Vec<u32>, RequestError> {
        let StatusReport { status, problems, .. } = self.get::<routes::Status>()?;
        let unopened = problems.iter().filter(|problem| problem.kind == ProblemKind::ShardUnopened);
        let open = status.shards.iter().map(|shard| shard.shard);
        let shards: BTreeSet<u32> = open.chain(unopened.filter_map(|problem| problem.shard)).collect();
        Ok(shards.into_iter().collect())
    }

    /// Returns a page of a shard's manifest.
    pub(crate) fn segments(
        &self,
        shard: u32,
        after: Option<&str>,
        limit: usize,
    ) -> Result<SegmentRows, RequestError> {
        self.call::<routes::Segments>(&SegmentsQuery {
            shard,
            after: after.map(str::to_owned),
            limit,
            stale: false,
        })
    }
}

/// Returns the client of the one node that a command is about. A list is refused.
pub(crate) fn client(args: &EndpointArgs) -> Result<Endpoint, Failure> {
    client_within(args, REQUEST_TIMEOUT)
}

pub(crate) fn client_within(args: &EndpointArgs, timeout: Duration) -> Result<Endpoint, Failure> {
    match &args.endpoint[..] {
        [only] => Endpoint::at(only, args.authority_file.as_deref(), timeout),
        all => {
            let all: Vec<String> = all.iter().map(ToString::to_string).collect();
            let why = "this command acts on the node that it asks, so give one address with --endpoint";
            Err(Failure::new(Exit::Usage, format!("{why}, and not the list {}", all.join(","))))
        }
    }
}

/// Returns the client of a node that is only read. Of a list, it takes the first node that answers.
pub(crate) fn read_client(args: &ReadArgs) -> Result<Endpoint, Failure> {
    let bearer = args.secret_file.as_deref().map(read_token).transpose()?.as_deref().map(Bearer::new);
    let timeout = REQUEST_TIMEOUT + args.timeout.unwrap_or_default();
    Ok(Endpoint { bearer, ..choose(&args.endpoint, Wanted::Answering, timeout)? })
}

/// Returns the client for a request that any node can answer. Of a list, it prefers the first node that is ready.
pub(crate) fn cluster_client(args: &WriteArgs) -> Result<Endpoint, Failure> {
    let bearer = Some(Bearer::new(&read_token(&args.secret_file)?));
    Ok(Endpoint { bearer, ..choose(&args.endpoint, Wanted::Ready, REQUEST_TIMEOUT)? })
}

/// Returns the client of the one node that a command changes. A list is refused.
pub(crate) fn write_client(args: &WriteArgs) -> Result<Endpoint, Failure> {
    write_client_within(args, REQUEST_TIMEOUT)
}

pub(crate) fn write_client_within(args: &WriteArgs, timeout: Duration) -> Result<Endpoint, Failure> {
    let bearer = Some(Bearer::new(&read_token(&args.secret_file)?));
    Ok(Endpoint { bearer, ..client_within(&args.endpoint, timeout)? })
}

/// Returns a date of HTTP in seconds since 1970.
fn seconds_of(date: &str) -> Option<u64> {
    Some(httpdate::parse_http_date(date).ok()?.duration_since(UNIX_EPOCH).ok()?.as_secs())
}

/// Returns whether this client has refused the node's certificate.
fn is_of_certificate(error: &ureq::Error) -> bool {
    let is_invalid = |error: &rustls::Error| matches!(error, rustls::Error::InvalidCertificate(_));
    // rustls wraps the error of a handshake into one of I/O.
    let wraps =
        |error: &io::Error| error.get_ref().and_then(|inner| inner.downcast_ref()).is_some_and(is_invalid);
    matches!(error, ureq::Error::Rustls(error) if is_invalid(error))
        || matches!(error, ureq::Error::Io(error) if wraps(error))
}

fn is_refused(error: &ureq::Error) -> bool {
    matches!(error, ureq::Error::Io(error) if error.kind() == io::ErrorKind::ConnectionRefused)
}

/// Returns the certificates of an authority's file.
fn roots(path: &Path) -> Result<RootCerts, Failure> {
    let found = Certificates::decode(&read_public(path)?);
    let found = found.map_err(|why| Failure::new(Exit::Config, why).at(path.display()))?;
    let roots: Vec<Certificate<'static>> =
        found.iter().map(|der| Certificate::from_der(der).to_owned()).collect();
    Ok(RootCerts::new_with_certs(&roots))
}

/// Returns a client, which speaks TLS if it has an authority.
fn agent(authority: Option<&Path>) -> Result<Agent, Failure> {
    // The node itself answers, so no proxy is needed. A proxy from the environment could read the token.
    let config = Agent::config_builder()
        .timeout_send_body(Some(BODY_TIME))
        .timeout_recv_body(Some(BODY_TIME))
        .http_status_as_error(false)
        .proxy(None)
        .https_only(authority.is_some())
        .max_redirects(0);
    let Some(path) = authority else { return Ok(config.build().into()) };
    #[expect(
        deprecated,
        reason = "`ring` lacks post-quantum algorithms, and is the provider that we build with"
    )]
    let provider = Arc::new(ring::default_provider());
    let tls = TlsConfig::builder()
        .provider(TlsProvider::Rustls)
        .root_certs(roots(path)?)
        .unversioned_rustls_crypto_provider(provider)
        .build();
    Ok(config.tls_config(tls).build().into())
}

/// Calls `take` with each segment of a manifest. `page` requests the page after a path.
pub(crate) fn each_segment<E>(
    page: impl Fn(Option<&str>) -> Result<SegmentRows, E>,
    mut take: impl FnMut(SegmentRow),
) -> Result<(), E> {
    let mut after: Option<String> = None;
    loop {
        let SegmentRows { segments, next, .. } = page(after.as_deref())?;
        segments.into_iter().for_each(&mut take);
        after = next;
        if after.is_none() {
            return Ok(());
        }
    }
}

/// Repeats a request that failed for a passing reason.
pub(crate) fn repeated<T>(request: impl Fn() -> Result<T, RequestError>) -> Result<T, RequestError> {
    let mut done = request();
    for _ in 1..ATTEMPTS {
        if !done.as_ref().is_err_and(|error| error.is_passing() && !error.is_given_up) {
            break;
        }
        thread::sleep(PAUSE);
        done = request();
    }
    done
}
