//! Listener of the endpoint, with its threads and the limits of its connections.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::{Either, select};
use hyper::StatusCode;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use ringway::Engine;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;

use super::answer::empty;
use super::call::Service;
use super::exchange::Exchange;
use super::figures;
use super::rules::Rules;
use super::sender::{Connection, Sender};

const THREADS_MAX: usize = 8;
/// Most connections that are served, and most further ones that are told so.
pub(super) const CONNECTIONS_MAX: usize = 2048;
const TURNED_AWAY_MAX: usize = 256;
const HEAD_BYTES_MAX: usize = 128 << 10;
const HEADERS_MAX: usize = 256;
/// Time for a handshake or a head, also on a kept connection. A client that takes no byte gets twice that.
const HEAD_TIME: Duration = Duration::from_secs(30);
/// Time for which the rest of a refused body is read, so that the client gets the answer and not a reset.
const LINGER: Duration = Duration::from_secs(2);
/// Time for the requests in progress when the node stops.
const STOP_TIME: Duration = Duration::from_secs(5);
/// Interval between two looks at the uploads.
const LOOK_INTERVAL: Duration = Duration::from_secs(60);

/// Running endpoint. Dropping it ends the requests in progress, after a short wait.
pub(crate) struct Server {
    runtime: Option<Runtime>,
    accepting: JoinHandle<()>,
    shared: Arc<Shared>,
    address: SocketAddr,
}

struct Shared {
    service: Arc<Service>,
    /// Places of the connections that are served.
    served: Arc<Semaphore>,
    is_stopping: watch::Sender<bool>,
}

impl Server {
    pub(crate) fn start(engine: &Engine, rules: Rules) -> io::Result<Self> {
        let threads = std::thread::available_parallelism().map_or(1, |count| count.get().min(THREADS_MAX));
        let runtime = Builder::new_multi_thread()
            .worker_threads(threads)
            .thread_name("ringway-s3")
            .enable_all()
            .build()?;
        let (listen, entered) = (rules.settings.listen, runtime.enter());
        let socket = if listen.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
        socket.set_reuseaddr(true)?;
        socket.bind(listen)?;
        let listener = socket.listen(CONNECTIONS_MAX as u32)?;
        let address = listener.local_addr()?;
        engine.tell_client_address(&rules.settings.url);
        let service = Arc::new(Service::new(engine.clone(), rules));
        figures::follow(&service);
        let shared = Arc::new(Shared {
            service: Arc::clone(&service),
            served: Arc::new(Semaphore::new(CONNECTIONS_MAX)),
            is_stopping: watch::Sender::new(false),
        });
        runtime.spawn(async move {
            loop {
                sleep(LOOK_INTERVAL).await;
                service.uploads.end_old();
            }
        });
        let accepting = runtime.spawn(accept(listener, Arc::clone(&shared)));
        drop(entered);
        Ok(Self { runtime: Some(runtime), accepting, shared, address })
    }

    /// Takes up changed keys, certificates and settings. The address stays.
    pub(crate) fn set_rules(&self, rules: Rules) {
        self.shared.service.engine.tell_client_address(&rules.settings.url);
        self.shared.service.set_rules(rules);
    }

    /// Takes no more connections or requests. Those in progress go on.
    pub(crate) fn close(&self) {
        self.accepting.abort();
        self.shared.is_stopping.send_replace(true);
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.close();
        let began = Instant::now();
        while self.shared.served.available_permits() < CONNECTIONS_MAX && began.elapsed() < STOP_TIME {
            std::thread::sleep(Duration::from_millis(10));
        }
        if let connections @ 1.. = CONNECTIONS_MAX - self.shared.served.available_permits() {
            tracing::warn!(connections, "the stop cuts connections of S3 off");
        }
        self.runtime.take().into_iter().for_each(|runtime| runtime.shutdown_timeout(STOP_TIME));
    }
}

async fn accept(listener: TcpListener, shared: Arc<Shared>) {
    let turned_away = Arc::new(Semaphore::new(TURNED_AWAY_MAX));
    loop {
        let (stream, peer) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "the S3 endpoint cannot accept a connection");
                sleep(LINGER / 4).await;
                continue;
            }
        };
        let place = Arc::clone(&shared.served).try_acquire_owned();
        let is_served = place.is_ok();
        if let Ok(place) = place.or_else(|_| Arc::clone(&turned_away).try_acquire_owned()) {
            let (stream, sender) = Connection::new(stream);
            let client =
                Client { shared: Arc::clone(&shared), peer, sender, is_served, _place: Arc::new(place) };
            tokio::spawn(client.connect(stream));
        }
    }
}

#[derive(Clone)]
struct Client {
    shared: Arc<Shared>,
    peer: SocketAddr,
    sender: Sender,
    is_served: bool,
    /// Place of the connection. A request that outlasts its connection keeps it.
    _place: Arc<OwnedSemaphorePermit>,
}

impl Client {
    async fn connect(self, stream: Connection) -> io::Result<()> {
        stream.socket().set_nodelay(true)?;
        rustix::net::sockopt::set_tcp_user_timeout(&*stream.socket(), 2000 * HEAD_TIME.as_secs() as u32)?;
        match self.shared.service.rules().tls.clone() {
            Some(tls) => {
                self.serve(timeout(HEAD_TIME, TlsAcceptor::from(tls.server).accept(stream)).await??).await
            }
            None => self.serve(stream).await,
        }
    }

    async fn serve(self, mut stream: impl AsyncRead + AsyncWrite + Unpin + Send) -> io::Result<()> {
        let mut builder = http1::Builder::new();
        builder.timer(TokioTimer::new()).header_read_timeout(HEAD_TIME).keep_alive(self.is_served);
        builder.max_buf_size(HEAD_BYTES_MAX).max_headers(HEADERS_MAX);
        // A request outlasts its client, so that an upload is not left between two steps. It begins no commit then.
        let answer = service_fn(|request| {
            let answering = tokio::spawn(self.exchange().answer(request));
            async {
                Ok::<_, Infallible>(
                    answering.await.unwrap_or_else(|_| empty(StatusCode::INTERNAL_SERVER_ERROR)),
                )
            }
        });
        let mut stopping = self.shared.is_stopping.subscribe();
        {
            let mut connection = pin!(builder.serve_connection(TokioIo::new(&mut stream), answer));
            let stop = async { stopping.wait_for(|is_stopping| *is_stopping).await.is_ok() };
            if let Either::Right(_) = select(connection.as_mut(), pin!(stop)).await {
                connection.as_mut().graceful_shutdown();
                return connection.await.map_err(io::Error::other);
            }
        }
        let linger =
            async { stream.shutdown().await.and(tokio::io::copy(&mut stream, &mut tokio::io::sink()).await) };
        timeout(LINGER, linger).await?.map(drop)
    }

    fn exchange(&self) -> Exchange {
        let Self { shared, peer, sender, is_served, _place } = self.clone();
        Exchange { service: Arc::clone(&shared.service), peer, sender, is_served, _place }
    }
}
