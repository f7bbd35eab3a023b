//! Listener of the endpoint, with its threads and the limits of its connections.

use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::{Either, select};
use http_body_util::BodyExt;
use hyper::StatusCode;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;

use super::answer::empty;
use super::call::Service;
use super::exchange::{Exchange, claims_key};
use super::long_answer::by_task;
use super::places::{CONNECTIONS_MAX, Place, Places};
use super::readiness::Readiness;
use super::rules::Rules;
use super::runtime::{SHUTDOWN_TIMEOUT, start_runtime};
use super::sender::{Connection, Sender};
use super::{figures, probes, tls};
use crate::base::job::Job;
use crate::handles::engine::Engine;
use crate::handles::keys::ClusterKeys;
use crate::s3::LOG_TARGET;

/// Most threads of the endpoint, unless the node has more cores.
const THREADS_MAX: usize = 8;
const HEAD_BYTES_MAX: usize = 128 << 10;
const HEADERS_MAX: usize = 256;
/// Time for the next head on a kept connection. A pool has to close first, or it loses the request that it just sends.
/// Most pools keep a connection for one or two minutes, and Google's load balancer for ten.
const IDLE_TIMEOUT: Duration = Duration::from_secs(620);
/// Time for which a client may take no byte of an answer.
const SEND_TIMEOUT_MILLIS: u32 = 300_000;
/// Time for which the rest of a refused body is read, so that the client gets the answer and not a reset.
const LINGER: Duration = Duration::from_secs(2);
/// Interval at which freed memory goes back to the system.
const RETURN_INTERVAL: Duration = Duration::from_secs(5);

/// Running endpoint. Dropping it ends the requests in progress, after a short wait.
pub struct Server {
    _runtime: Job,
    accepting: JoinHandle<()>,
    probing: JoinHandle<()>,
    shared: Arc<Shared>,
    address: SocketAddr,
}

struct Shared {
    service: Arc<Service>,
    places: Places,
    tls: watch::Sender<Option<TlsAcceptor>>,
    tls_failures: tls::Failures,
    is_stopping: watch::Sender<bool>,
}

impl Server {
    /// Begins to serve, with as many connections as the spare `descriptors` allow.
    pub fn start(
        engine: &Engine,
        rules: Rules,
        readiness: Readiness,
        descriptors: usize,
    ) -> io::Result<Self> {
        let places = Places::new(descriptors);
        if places.count < CONNECTIONS_MAX {
            tracing::warn!(
                target: LOG_TARGET,
                "the limit of open files leaves {} of {CONNECTIONS_MAX} connections to S3",
                places.count
            );
        }
        let most = THREADS_MAX.max(engine.config().cores.count.into());
        let threads = std::thread::available_parallelism().map_or(1, |count| count.get().min(most));
        let (job, runtime) = start_runtime("ringway-s3", threads)?;
        let listen = rules.settings.listen;
        let entered = runtime.enter();
        let socket = if listen.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
        socket.set_reuseaddr(true)?;
        socket.bind(listen)?;
        let listener = socket.listen(CONNECTIONS_MAX as u32)?;
        let address = listener.local_addr()?;
        engine.tell_client_address(&rules.settings.url);
        ClusterKeys(engine).allow_plain_links(rules.settings.allows_plain);
        let service = Arc::new(Service::new(engine.clone(), rules, readiness));
        figures::register(&service);
        let shared = Arc::new(Shared {
            service: Arc::clone(&service),
            places,
            tls: watch::Sender::new(tls::acceptor(&service.rules())),
            tls_failures: tls::Failures::default(),
            is_stopping: watch::Sender::new(false),
        });
        runtime.spawn(Arc::clone(&service.keyring).follow());
        let probing = runtime.spawn(Box::pin(probes::run(Arc::clone(&service))));
        runtime.spawn(return_memory());
        let accepting = runtime.spawn(accept(listener, Arc::clone(&shared)));
        drop(entered);
        Ok(Self { _runtime: job, accepting, probing, shared, address })
    }

    /// Reloads keys, certificates and settings. The address stays.
    pub fn set_rules(&self, mut rules: Rules) {
        let before = &self.shared.service.rules().settings;
        // The URL of another address leads nowhere until the restart.
        if rules.settings.listen != self.address && rules.settings.has_tls == before.has_tls {
            rules.settings.url.clone_from(&before.url);
        }
        if !*self.shared.is_stopping.borrow() {
            self.shared.service.engine.tell_client_address(&rules.settings.url);
        }
        self.shared.tls.send_replace(tls::acceptor(&rules));
        ClusterKeys(&self.shared.service.engine).allow_plain_links(rules.settings.allows_plain);
        self.shared.service.set_rules(rules);
    }

    /// Takes no more connections or requests. Those in progress go on.
    pub fn close(&self) {
        // The other nodes then do not take the closed port for a fault.
        self.shared.service.engine.tell_client_address("");
        self.probing.abort();
        self.accepting.abort();
        self.shared.is_stopping.send_replace(true);
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.close();
        let began = Instant::now();
        while self.shared.places.taken() > 0 && began.elapsed() < SHUTDOWN_TIMEOUT {
            std::thread::sleep(Duration::from_millis(10));
        }
        if let connections @ 1.. = self.shared.places.taken() {
            tracing::warn!(target: LOG_TARGET, connections, "the stop cuts connections of S3 off");
        }
    }
}

/// Function by which the allocator of the process gives the freed memory of the calling thread back.
static COLLECT: std::sync::OnceLock<fn()> = std::sync::OnceLock::new();

/// Lets the threads of each later server call `collect` regularly. The first call counts.
pub fn return_memory_by(collect: fn()) {
    COLLECT.get_or_init(|| collect);
}

/// Gives freed memory back to the system. mimalloc does so only while it is in use, and so not after a burst.
async fn return_memory() {
    while let Some(collect) = COLLECT.get() {
        sleep(RETURN_INTERVAL).await;
        collect();
    }
}

async fn accept(listener: TcpListener, shared: Arc<Shared>) {
    loop {
        let (stream, peer) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(target: LOG_TARGET, %error, "the S3 endpoint cannot accept a connection");
                sleep(LINGER / 4).await;
                continue;
            }
        };
        if let Some(place) = shared.places.take().await {
            let (stream, sender) = Connection::new(stream);
            let client = Client { shared: Arc::clone(&shared), peer, sender, place };
            tokio::spawn(client.connect(stream));
        }
    }
}

#[derive(Clone)]
struct Client {
    shared: Arc<Shared>,
    peer: SocketAddr,
    sender: Sender,
    place: Arc<Place>,
}

impl Client {
    async fn connect(self, stream: Connection) -> io::Result<()> {
        stream.socket().set_nodelay(true)?;
        rustix::net::sockopt::set_tcp_user_timeout(&*stream.socket(), SEND_TIMEOUT_MILLIS)?;
        let acceptor = self.shared.tls.borrow().clone();
        let Some(acceptor) = acceptor else { return self.serve(stream).await };
        let stream = match select(acceptor.accept(stream), pin!(self.place.until_lost())).await {
            Either::Left((done, _)) => {
                done.inspect_err(|error| tls::log_failure(&self.shared.tls_failures, self.peer, error))?
            }
            Either::Right(_) => return Ok(()),
        };
        self.serve(stream).await
    }

    async fn serve(self, mut stream: impl AsyncRead + AsyncWrite + Unpin + Send) -> io::Result<()> {
        let mut builder = http1::Builder::new();
        builder.timer(TokioTimer::new()).header_read_timeout(IDLE_TIMEOUT).keep_alive(self.place.is_served);
        builder.max_buf_size(HEAD_BYTES_MAX).max_headers(HEADERS_MAX);
        // A request outlasts its client, so that an upload is not left between two steps. It begins no commit then.
        let answer = service_fn(|request| {
            let busy = self.place.begin(claims_key(&request));
            let answering = match self.shared.service.peers.links.intercept(&request) {
                Some(answer) => Either::Left(std::future::ready(Ok(answer))),
                None => Either::Right(by_task(self.exchange(), request)),
            };
            async {
                let answer = answering.await.unwrap_or_else(|_| empty(StatusCode::INTERNAL_SERVER_ERROR));
                // The body owns the mark until it is sent. Of the adapters, only `map_err` keeps the body's length.
                let keep_busy = move |error: io::Error| {
                    let _owned = &busy;
                    error
                };
                Ok::<_, !>(answer.map(|body| body.map_err(keep_busy).boxed_unsync()))
            }
        });
        let mut stopping = self.shared.is_stopping.subscribe();
        {
            let mut connection = pin!(builder.serve_connection(TokioIo::new(&mut stream), answer));
            let stop = async { stopping.wait_for(|is_stopping| *is_stopping).await.is_ok() };
            let lost = pin!(self.place.until_lost());
            if let Either::Right((end, _)) = select(connection.as_mut(), select(pin!(stop), lost)).await {
                if matches!(end, Either::Right(_)) && !self.place.has_worked() {
                    return Ok(());
                }
                connection.as_mut().graceful_shutdown();
                return connection.await.map_err(io::Error::other);
            }
        }
        let linger =
            async { stream.shutdown().await.and(tokio::io::copy(&mut stream, &mut tokio::io::sink()).await) };
        timeout(LINGER, linger).await?.map(drop)
    }

    fn exchange(&self) -> Exchange {
        let Self { shared, peer, sender, place } = self.clone();
        Exchange {
            service: Arc::clone(&shared.service),
            peer,
            sender,
            is_served: place.is_served,
            places: shared.places.count,
            _place: place,
        }
    }
}
