//! HTTP client for the admin endpoint of a running node.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use std::{io, thread};

use ringway::engine::{Certificates, NodeError, NodeStatus, ProblemKind};
use rustls::crypto::ring;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use ureq::http::Response;
use ureq::tls::{Certificate, RootCerts, TlsConfig, TlsProvider};
use ureq::{Agent, RequestBuilder};

use super::args::{EndpointArgs, ReadArgs, WriteArgs};
use crate::cli::access::credentials::read_public;
use crate::cli::access::secret::read_token;
use crate::cli::process::exit::{Exit, Failure};
use crate::daemon::{ChangeBody, ChangeReport, ErrorBody, Loaded, SegmentRows, StatusReport};

/// Time to wait for an answer. For a change, the change's own timeout is added, because the node reads the files first.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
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

/// Answer without content.
#[derive(Serialize, Deserialize)]
pub(crate) struct Done {}

/// Reason why a request failed.
#[derive(Debug)]
pub(crate) struct RequestError {
    /// HTTP status of the answer. `None` if there was no answer.
    status: Option<u16>,
    message: String,
}

impl RequestError {
    /// Whether the node refused the request for good, so that a repetition is refused too.
    pub(crate) fn is_conflict(&self) -> bool {
        self.status == Some(409)
    }

    /// Whether the node does not know the path of the request, because it has an older version.
    pub(crate) fn is_unknown(&self) -> bool {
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
            Some(401) => Exit::Auth,
            None | Some(503) => Exit::Unreachable,
            Some(400 | 404) => Exit::Usage,
            Some(_) => Exit::Failed,
        };
        Self::new(exit, error.message)
    }
}

impl From<RequestError> for NodeError {
    fn from(error: RequestError) -> Self {
        match error.status {
            None => Self::Unreachable(error.message),
            Some(401) => Self::Unauthorized(error.message),
            Some(503) => Self::Unavailable(error.message),
            Some(_) => Self::Refused(error.message),
        }
    }
}

/// Client of a running node's admin endpoint.
#[derive(Clone)]
pub(crate) struct Endpoint {
    /// URL without a path.
    address: String,
    agent: Agent,
    /// Token that every request carries.
    token: Option<String>,
}

impl Endpoint {
    /// Returns a client that waits for each answer up to `timeout`.
    pub(crate) fn new(address: SocketAddr, timeout: Duration) -> Self {
        let agent = agent(timeout, None).expect("no authority is read");
        Self { address: format!("http://{address}"), agent, token: None }
    }

    /// Returns the client of the node with this configuration.
    pub(crate) fn of_node(loaded: &Loaded) -> Result<Self, Failure> {
        let missing = || Failure::new(Exit::Config, "the configuration has no `admin` address");
        let mut address = loaded.admin.ok_or_else(missing)?;
        // No certificate names the unspecified address.
        if address.ip().is_unspecified() {
            address.set_ip(if address.is_ipv4() {
                Ipv4Addr::LOCALHOST.into()
            } else {
                Ipv6Addr::LOCALHOST.into()
            });
        }
        match loaded.changeable.tls.as_ref().filter(|_| loaded.changeable.admin_tls) {
            None => Ok(Self::new(address, REQUEST_TIMEOUT)),
            Some(tls) => {
                let agent = agent(REQUEST_TIMEOUT, Some(&tls.authority))?;
                Ok(Self { address: format!("https://{address}"), agent, token: None })
            }
        }
    }

    /// Lets every request carry a token.
    pub(crate) fn with_token(self, token: &str) -> Self {
        Self { token: Some(token.to_owned()), ..self }
    }

    fn request<B>(&self, method: fn(&Agent, String) -> RequestBuilder<B>, path: &str) -> RequestBuilder<B> {
        let request = method(&self.agent, format!("{}{path}", self.address));
        match &self.token {
            Some(token) => request.header("Authorization", format!("Bearer {token}")),
            None => request,
        }
    }

    fn read<T: DeserializeOwned>(
        &self,
        answer: Result<Response<ureq::Body>, ureq::Error>,
    ) -> Result<T, RequestError> {
        let unreachable = |error: ureq::Error| {
            let refused = io::ErrorKind::ConnectionRefused;
            let hint = if matches!(&error, ureq::Error::Io(error) if error.kind() == refused) {
                "; does the node run?"
            } else if error.to_string().contains("invalid peer certificate") {
                "; the node's certificate must be valid, name this host, and come from the given authority"
            } else if matches!(error, ureq::Error::Io(_) | ureq::Error::Protocol(_)) {
                "; is this the address `admin` of its configuration? With TLS, give --authority-file"
            } else {
                ""
            };
            RequestError { status: None, message: format!("{}: {error}{hint}", self.shown()) }
        };
        let mut answer = answer.map_err(unreachable)?;
        let status = answer.status().as_u16();
        let body = answer.body_mut().with_config().limit(ANSWER_BYTES_MAX);
        if status == 200 {
            return body.read_json().map_err(unreachable);
        }
        let problem: ErrorBody = body.read_json().map_err(unreachable)?;
        Err(RequestError { status: Some(status), message: problem.error })
    }

    /// Returns the address for messages.
    fn shown(&self) -> &str {
        self.address.trim_start_matches("http://")
    }

    pub(crate) fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, RequestError> {
        self.read(self.request(Agent::get, path).call())
    }

    pub(crate) fn post<T: DeserializeOwned>(
        &self,
        path: &str,
        body: &impl Serialize,
    ) -> Result<T, RequestError> {
        self.read(self.request(Agent::post, path).send_json(body))
    }

    /// Sends a request that the node ends by itself as soon as its work stands still.
    pub(crate) fn post_patiently<T: DeserializeOwned>(
        &self,
        path: &str,
        body: &impl Serialize,
    ) -> Result<T, RequestError> {
        let request = self.request(Agent::post, path).config().timeout_per_read(Some(BODY_TIME));
        self.read(request.timeout_recv_response(Some(BODY_TIME)).build().send_json(body))
    }

    /// Sends a request whose answer is no document.
    pub(crate) fn post_for_bytes(&self, path: &str, body: &impl Serialize) -> Result<Vec<u8>, RequestError> {
        match self.request(Agent::post, path).send_json(body) {
            Ok(mut answer) if answer.status().as_u16() == 200 => {
                let read = answer.body_mut().with_config().limit(ANSWER_BYTES_MAX).read_to_vec();
                read.map_err(|error| RequestError {
                    status: None,
                    message: format!("{}: {error}", self.shown()),
                })
            }
            answer => self.read::<Done>(answer).map(|Done {}| Vec::new()),
        }
    }

    /// Returns an answer that is plain text.
    pub(crate) fn text(&self, path: &str) -> Result<String, RequestError> {
        let failed =
            |error: ureq::Error| RequestError { status: None, message: format!("{}: {error}", self.shown()) };
        let mut answer = self.request(Agent::get, path).call().map_err(failed)?;
        let status = answer.status().as_u16();
        let text =
            answer.body_mut().with_config().limit(ANSWER_BYTES_MAX).read_to_string().map_err(failed)?;
        if status == 200 { Ok(text) } else { Err(RequestError { status: Some(status), message: text }) }
    }

    /// Returns the status of the node.
    pub(crate) fn status(&self) -> Result<NodeStatus, RequestError> {
        self.get("/v1/status")
    }

    /// Returns the shards that the node has open, or cannot open.
    pub(crate) fn shards(&self) -> Result<Vec<u32>, RequestError> {
        let StatusReport { status, problems, .. } = self.get("/v1/status")?;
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
        let from = after.map(|path| format!("&after={}", escape(path))).unwrap_or_default();
        self.get(&format!("/v1/segments?shard={shard}&limit={limit}{from}"))
    }

    /// Commits a batch.
    pub(crate) fn change(&self, body: &ChangeBody) -> Result<ChangeReport, RequestError> {
        self.post("/v1/change", body)
    }
}

pub(crate) fn client(args: &EndpointArgs) -> Result<Endpoint, Failure> {
    client_within(args, REQUEST_TIMEOUT)
}

pub(crate) fn client_within(args: &EndpointArgs, timeout: Duration) -> Result<Endpoint, Failure> {
    let Some(authority) = &args.authority_file else {
        let address = args.endpoint.reach().map_err(|error| Failure::new(Exit::Unreachable, error))?;
        return Ok(Endpoint::new(address, timeout));
    };
    // The certificate names the host as the operator does.
    let address = format!("https://{}", args.endpoint.given());
    Ok(Endpoint { address, agent: agent(timeout, Some(authority))?, token: None })
}

/// Returns the client of a node that is only read.
pub(crate) fn read_client(args: &ReadArgs) -> Result<Endpoint, Failure> {
    let token = args.secret_file.as_deref().map(read_token).transpose()?;
    Ok(Endpoint { token, ..client(&args.endpoint)? })
}

/// Returns the client of a node that may be changed.
pub(crate) fn write_client(args: &WriteArgs) -> Result<Endpoint, Failure> {
    write_client_within(args, REQUEST_TIMEOUT)
}

pub(crate) fn write_client_within(args: &WriteArgs, timeout: Duration) -> Result<Endpoint, Failure> {
    let token = Some(read_token(&args.secret_file)?);
    Ok(Endpoint { token, ..client_within(&args.endpoint, timeout)? })
}

fn escape(text: &str) -> String {
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~/".contains(&byte);
    text.bytes()
        .map(|byte| if plain(byte) { char::from(byte).to_string() } else { format!("%{byte:02X}") })
        .collect()
}

/// Returns a client that waits up to `timeout` for each answer to begin, and then for each further part of it. With an
/// authority, it speaks TLS.
fn agent(timeout: Duration, authority: Option<&Path>) -> Result<Agent, Failure> {
    // The node itself answers, so no proxy is needed. A proxy from the environment could read the token.
    let config = Agent::config_builder()
        .timeout_resolve(Some(timeout))
        .timeout_connect(Some(timeout))
        .timeout_recv_response(Some(timeout))
        .timeout_per_read(Some(timeout))
        .timeout_per_write(Some(timeout))
        .timeout_send_body(Some(BODY_TIME))
        .timeout_recv_body(Some(BODY_TIME))
        .http_status_as_error(false)
        .proxy(None)
        .https_only(authority.is_some())
        .max_redirects(0);
    let Some(path) = authority else { return Ok(config.build().into()) };
    let found = Certificates::decode(&read_public(path)?);
    let found = found.map_err(|why| Failure::new(Exit::Config, why).at(path.display()))?;
    let roots: Vec<Certificate<'static>> =
        found.iter().map(|der| Certificate::from_der(der).to_owned()).collect();
    #[expect(
        deprecated,
        reason = "`ring` lacks post-quantum algorithms, and is the provider that we build with"
    )]
    let provider = Arc::new(ring::default_provider());
    let tls = TlsConfig::builder()
        .provider(TlsProvider::Rustls)
        .root_certs(RootCerts::new_with_certs(&roots))
        .unversioned_rustls_crypto_provider(provider)
        .build();
    Ok(config.tls_config(tls).build().into())
}

/// Repeats a request like `repeated`, and fails the command with its last error.
pub(crate) fn again<T>(request: impl Fn() -> Result<T, RequestError>) -> Result<T, Failure> {
    repeated(request).map_err(Failure::from)
}

/// Repeats a request that failed for a passing reason.
pub(crate) fn repeated<T>(request: impl Fn() -> Result<T, RequestError>) -> Result<T, RequestError> {
    let mut done = request();
    for _ in 1..ATTEMPTS {
        if !done.as_ref().is_err_and(RequestError::is_passing) {
            break;
        }
        thread::sleep(PAUSE);
        done = request();
    }
    done
}
