//! Connections to the endpoints of other nodes, and the check that the right node answers there.
//!
//! Each request of a node names its addressee, and any other node refuses it. A probe is such a request without a key.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use hyper::body::{Bytes, Incoming};
use hyper::header::{AUTHORIZATION, HOST, HeaderValue};
use hyper::{HeaderMap, Request, Response, StatusCode, Uri};
use hyper_rustls::{FixedServerNameResolver, HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use parking_lot::{Mutex, MutexGuard};
use rustls::version::TLS13;
use rustls::{ClientConfig, RootCertStore};
use tokio::time::timeout;

use super::answer::{Answer, Body, With, body_of, empty};
use super::rules::Tls;
use super::tls::provider;
use crate::base::ids::{ClusterId, NodeId};
use crate::handles::engine::Engine;
use crate::net::auth::Certificates;

/// Header of a request with the cluster and the node that it is for.
const ADDRESSEE: &str = "x-ringway-addressee";
/// Header with the node that answers a probe, or refuses another node's request.
const ANSWERER: &str = "x-ringway-answerer";
/// Path of a probe. At `/-/ready`, a node would take the prober for a load balancer, and delay its stop.
const PROBE: &str = "/-/node";
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const PROBE_TIMEOUT: Duration = Duration::from_secs(4);
/// Time for which an unused connection is kept.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);

type Client = hyper_util::client::legacy::Client<HttpsConnector<HttpConnector>, Body>;

pub(super) struct Links {
    cluster: ClusterId,
    own: NodeId,
    state: Mutex<State>,
}

struct State {
    authority: Arc<RootCertStore>,
    links: BTreeMap<NodeId, Link>,
}

struct Link {
    url: String,
    name: Name,
    client: Client,
}

/// Name that the certificate at a URL must have.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Name {
    /// `node-N.ringway.internal`, which the certificate of every node has.
    OfNode(NodeId),
    /// The host of the URL, for a proxy in front of the node.
    OfHost,
}

/// Reason why the endpoint of a node is not reached.
#[derive(Clone, Debug, thiserror::Error)]
pub(super) enum Unreached {
    #[error("the node has no section `[s3]`, or is embedded")]
    NoEndpoint,
    #[error("{0}")]
    Network(String),
    #[error("TLS fails: {0}")]
    Tls(String),
    #[error("that URL leads each node to itself")]
    Itself,
    #[error("{0} answers there")]
    OtherNode(String),
    #[error("a proxy or another program answers `GET {PROBE}` with {0}")]
    OtherProgram(StatusCode),
}

impl Links {
    pub(super) fn new(engine: &Engine, tls: Option<&Tls>) -> Self {
        let config = engine.config();
        Self { cluster: config.cluster, own: config.node, state: Mutex::new(State::new(tls)) }
    }

    pub(super) fn set_tls(&self, tls: Option<&Tls>) {
        *self.lock() = State::new(tls);
    }

    /// Returns the pool of connections to a node.
    pub(super) async fn client(&self, node: NodeId, url: &str) -> Result<Client, Unreached> {
        let known = self.lock().links.get(&node).filter(|link| link.url == url).map(|link| link.name);
        let name = match known {
            Some(name) => name,
            None if is_plain(url) => Name::OfNode(node),
            None => Box::pin(self.greet(node, url)).await?.0,
        };
        Ok(self.keep(node, url, name))
    }

    /// Checks on a new connection that this node answers at a URL.
    pub(super) async fn probe(&self, node: NodeId, url: &str) -> Result<(), Unreached> {
        let (name, answer) = self.greet(node, url).await?;
        self.keep(node, url, name);
        self.check(&answer)?;
        if !answer.headers().contains_key(ANSWERER) {
            return Err(Unreached::OtherProgram(answer.status()));
        }
        Ok(())
    }

    /// Returns the URL at which a node was last dialled or probed.
    pub(super) fn last_url(&self, node: NodeId) -> Option<String> {
        self.lock().links.get(&node).map(|link| link.url.clone())
    }

    /// Names the node that a request is for.
    pub(super) fn address(&self, request: &mut HeaderMap, node: NodeId) {
        let addressee = HeaderValue::try_from(format!("{} {node}", self.cluster));
        request.insert(ADDRESSEE, addressee.expect("it is ASCII"));
    }

    /// Fails if the answer comes from another node than the addressee. That node has done nothing.
    pub(super) fn check<B>(&self, answer: &Response<B>) -> Result<(), Unreached> {
        let answerer = answer.headers().get(ANSWERER).and_then(|who| who.to_str().ok());
        match answerer.filter(|_| answer.status() == StatusCode::MISDIRECTED_REQUEST).map(str::parse::<u64>) {
            None => Ok(()),
            Some(Ok(node)) if node == self.own.0 => Err(Unreached::Itself),
            Some(Ok(node)) => Err(Unreached::OtherNode(format!("node {node}"))),
            Some(Err(_)) => Err(Unreached::OtherNode("a node of another cluster".to_owned())),
        }
    }

    /// Returns the answer to a probe, or to a request that is for another node.
    pub(super) fn intercept<B>(&self, request: &Request<B>) -> Option<Answer> {
        let (cluster, node) = request.headers().get(ADDRESSEE)?.to_str().ok()?.split_once(' ')?;
        let answer = if ClusterId::from_hex(cluster) != Some(self.cluster) {
            empty(StatusCode::MISDIRECTED_REQUEST).with(ANSWERER, "foreign")
        } else if node.parse() != Ok(self.own.0) {
            empty(StatusCode::MISDIRECTED_REQUEST).with(ANSWERER, self.own.0)
        } else if request.uri() == PROBE && !request.headers().contains_key(AUTHORIZATION) {
            empty(StatusCode::OK).with(ANSWERER, self.own.0)
        } else {
            return None;
        };
        Some(answer.with("connection", "close"))
    }

    /// Sends a probe, and returns its answer with the name under which it has come.
    async fn greet(&self, node: NodeId, url: &str) -> Result<(Name, Response<Incoming>), Unreached> {
        let either = async {
            match self.greet_as(node, url, Name::OfNode(node)).await {
                Err(why) if !is_plain(url) => self.greet_as(node, url, Name::OfHost).await.or(Err(why)),
                // A proxy may refuse a request whose host differs from the name in the handshake.
                Ok(first) if !is_plain(url) && !first.1.headers().contains_key(ANSWERER) => {
                    self.greet_as(node, url, Name::OfHost).await.or(Ok(first))
                }
                first => first,
            }
        };
        let late = |_| Unreached::Network(format!("no answer comes within {} s", PROBE_TIMEOUT.as_secs()));
        timeout(PROBE_TIMEOUT, either).await.map_err(late)?
    }

    async fn greet_as(
        &self,
        node: NodeId,
        url: &str,
        name: Name,
    ) -> Result<(Name, Response<Incoming>), Unreached> {
        let uri: Uri = format!("{url}{PROBE}").parse().map_err(|error| Unreached::of(&error))?;
        let request = Request::get(&uri).header(HOST, uri.authority().map_or("", |host| host.as_str()));
        let mut request = request.body(body_of(Bytes::new())).map_err(|error| Unreached::of(&error))?;
        self.address(request.headers_mut(), node);
        let client = new_client(&self.lock().authority, name);
        Ok((name, client.request(request).await.map_err(|error| Unreached::of(&error))?))
    }

    fn keep(&self, node: NodeId, url: &str, name: Name) -> Client {
        let mut state = self.lock();
        if let Some(link) = state.links.get(&node).filter(|link| link.url == url && link.name == name) {
            return link.client.clone();
        }
        let client = new_client(&state.authority, name);
        state.links.insert(node, Link { url: url.to_owned(), name, client: client.clone() });
        client
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

impl State {
    fn new(tls: Option<&Tls>) -> Self {
        let authority =
            tls.map_or_else(|| Arc::new(RootCertStore::empty()), |tls| Arc::clone(&tls.authority));
        Self { authority, links: BTreeMap::new() }
    }
}

impl Unreached {
    /// Returns the innermost cause of an error.
    pub(super) fn of(mut error: &(dyn std::error::Error + 'static)) -> Self {
        loop {
            // The source of an `io::Error` skips the error that it wraps.
            let wrapped = error.downcast_ref::<std::io::Error>().and_then(std::io::Error::get_ref);
            error = match (wrapped, error.source()) {
                _ if error.is::<rustls::Error>() => return Self::Tls(error.to_string()),
                (Some(inner), _) => inner,
                (None, Some(inner)) => inner,
                (None, None) => return Self::Network(error.to_string()),
            };
        }
    }

    pub(super) fn remedy(&self) -> &'static str {
        match self {
            Self::NoEndpoint => "give that node a section `[s3]` and the access keys, and restart it",
            Self::Network(_) => {
                "open the port between the nodes, or correct `s3.listen` or `s3.url` of that node"
            }
            Self::Tls(_) => {
                "check the scheme of that node's `s3.url`; https needs `tls` on both nodes, and at that URL TLS 1.3 \
                 with a certificate from `authority_file`"
            }
            Self::Itself | Self::OtherNode(_) | Self::OtherProgram(_) => {
                "set that node's `s3.url` to a URL that leads the others to it alone, such as that of its own proxy, \
                 or let its `s3.listen` go beyond loopback"
            }
        }
    }
}

/// Returns whether an answer has the id that a node of any version gives to a request.
pub(super) fn is_from_node<B>(answer: &Response<B>) -> bool {
    let id = answer.headers().get("x-amz-request-id").and_then(|id| id.to_str().ok());
    id.and_then(ClusterId::from_hex).is_some()
}

fn is_plain(url: &str) -> bool {
    url.starts_with("http:")
}

fn new_client(authority: &Arc<RootCertStore>, name: Name) -> Client {
    let mut http = HttpConnector::new();
    http.enforce_http(false);
    http.set_nodelay(true);
    http.set_connect_timeout(Some(CONNECT_TIMEOUT));
    http.set_keepalive(Some(IDLE_TIMEOUT));
    let config = ClientConfig::builder_with_provider(provider()).with_protocol_versions(&[&TLS13]);
    let config = config.expect("the provider has TLS 1.3").with_root_certificates(Arc::clone(authority));
    let mut https =
        HttpsConnectorBuilder::new().with_tls_config(config.with_no_client_auth()).https_or_http();
    if let Name::OfNode(node) = name {
        let name = Certificates::names(Some(node)).pop().and_then(|name| name.try_into().ok());
        https =
            https.with_server_name_resolver(FixedServerNameResolver::new(name.expect("a node has a name")));
    }
    let mut builder = hyper_util::client::legacy::Client::builder(TokioExecutor::new());
    builder.pool_timer(TokioTimer::new()).pool_idle_timeout(IDLE_TIMEOUT).set_host(false);
    builder.build(https.enable_http1().wrap_connector(http))
}
