//! Accepts connections on a socket, limits them, and serves them on their threads.

use std::{
    convert::Infallible,
    future::ready,
    io,
    net::IpAddr,
    sync::{Arc, Mutex, PoisonError, atomic::Ordering},
    time::Duration,
};

use http::Response;
use hyper::{server::conn::http2, service::service_fn};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpListener, TcpStream},
    sync::{Notify, Semaphore, watch},
    task::JoinSet,
    time::{Instant, sleep, timeout},
};
use tonic_health::pb::health_server::HealthServer;

use crate::{
    environment,
    frontend::{
        Frontend,
        advertised_address::AdvertisedAddress,
        caller::{
            audit::AuditEvent,
            identity::{Authentication, ConnectionInfo},
        },
        connection::{
            body::ResponseBody,
            connection_balancer::ConnectionBalancer,
            rate_limiter::RateLimiter,
            tls::{Certificates, is_client_certificate_error},
            yielding_stream::YieldingStream,
        },
        health::ServerHealth,
        limits,
        outgoing_responses::ResponseSender,
        pipeline::Pipeline,
        status,
    },
};

/// Length of the HTTP/2 connection preface.
const PREFACE_BYTES: usize = 24;

/// Delay after the system failed to accept a connection (e.g. no more file descriptors).
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(50);

/// A socket that accepts connections, with its settings.
pub struct Listener {
    /// The listening socket.
    pub socket: TcpListener,
    /// The server's certificates; `None` = connections are not encrypted.
    pub certificates: Option<Arc<Certificates>>,
    /// Settings that all its connections share.
    pub context: Arc<ListenerContext>,
}

/// Settings that all calls through a listener share.
#[derive(Debug)]
pub struct ListenerContext {
    /// Index among the listeners of this server. The other servers have theirs in the same order.
    pub index: usize,
    /// Authentication method of callers.
    pub authentication: Authentication,
    /// Address that workers on this listener get for further connections (08/W-2, 04/TW-29).
    pub advertised_address: AdvertisedAddress,
}

/// State that all listeners of a server share.
pub struct ServerContext {
    /// Handles the calls.
    pub frontend: Arc<Frontend>,
    /// The standard health service.
    pub health: HealthServer<ServerHealth>,
    /// One permit for each connection.
    connection_permits: Arc<Semaphore>,
    balancer: Arc<ConnectionBalancer>,
    refusal_permits: Arc<Semaphore>,
    handshake_permits: Semaphore,
    handshake_rate: RateLimiter,
    close_rate: RateLimiter,
    /// Time of the last log line about a failed handshake.
    last_refusal_log: Mutex<Option<Instant>>,
}

impl ServerContext {
    /// Creates the state of a server without connections. `balancer` has the threads that serve them.
    pub fn new(frontend: Arc<Frontend>, health: HealthServer<ServerHealth>, balancer: Arc<ConnectionBalancer>) -> Self {
        Self {
            connection_permits: Arc::new(Semaphore::new(frontend.parts.max_connections)),
            frontend,
            health,
            balancer,
            refusal_permits: Arc::new(Semaphore::new(limits::MAX_REFUSED_CONNECTIONS)),
            handshake_permits: Semaphore::new(limits::MAX_TLS_HANDSHAKES),
            handshake_rate: RateLimiter::new(limits::TLS_HANDSHAKES_PER_WINDOW),
            close_rate: RateLimiter::new(limits::CLOSES_PER_WINDOW),
            last_refusal_log: Mutex::default(),
        }
    }

    /// Logs why a client was refused, at limited intervals: clients themselves often get no reason.
    fn log_refusal(&self, address: IpAddr, error: &io::Error) {
        // A client that only checks whether the port is open, as load balancers do.
        if error.kind() == io::ErrorKind::UnexpectedEof {
            return;
        }
        if let Some(audit) = &self.frontend.parts.audit
            && is_client_certificate_error(error)
        {
            audit.push(AuditEvent::connection_refused(address, error.to_string()));
        }
        let mut last_log = self.last_refusal_log.lock().unwrap_or_else(PoisonError::into_inner);
        if last_log.is_none_or(|time| time.elapsed() >= limits::REFUSAL_LOG_INTERVAL) {
            *last_log = Some(Instant::now());
            environment::warn(format_args!("a client's TLS handshake failed: {error}"));
        }
    }
}

/// Accepts connections until shutdown; returns those that are still open.
pub async fn accept(
    listener: Listener,
    shared: Arc<ServerContext>,
    mut stopping: watch::Receiver<bool>,
) -> JoinSet<()> {
    let mut connections = JoinSet::new();
    let accept_rate = RateLimiter::new(limits::ACCEPTS_PER_WINDOW);
    loop {
        let open_connections = shared.frontend.parts.max_connections - shared.connection_permits.available_permits();
        shared.frontend.metrics.connections.store(open_connections as u64, Ordering::Relaxed);
        let accepted = tokio::select! {
            _ = stopping.changed() => return connections,
            Some(_) = connections.join_next() => continue,
            accepted = listener.socket.accept() => accepted,
        };
        let Ok((stream, peer)) = accepted else {
            sleep(ACCEPT_RETRY_DELAY).await;
            continue;
        };
        if stream.set_nodelay(true).is_err() {
            continue;
        }
        let permit = shared.connection_permits.clone().try_acquire_owned();
        if let Ok(permit) = permit.inspect_err(|_| shared.frontend.parts.refused_reports.count()) {
            let (shared, stopping, context) = (shared.clone(), stopping.clone(), listener.context.clone());
            let (certificates, address) = (listener.certificates.clone(), peer.ip().to_canonical());
            let assignment = shared.balancer.assign();
            let Ok(handoff) = assignment.hand_off(stream) else { continue };
            let runtime = assignment.runtime().clone();
            let service = async move {
                let Ok(stream) = handoff.into_stream() else { return };
                match certificates {
                    None => {
                        serve_connection(stream, ConnectionInfo::new(context, address, None), &shared, stopping).await
                    }
                    // Boxed, so that connections without TLS do not take the memory that it needs.
                    Some(certificates) => {
                        Box::pin(serve_tls(stream, address, &certificates, context, &shared, stopping)).await
                    }
                }
                drop((permit, assignment));
            };
            connections.spawn_on(service, &runtime);
        } else if listener.certificates.is_none()
            && let Ok(permit) = shared.refusal_permits.clone().try_acquire_owned()
        {
            // A client that does not complete the handshake increases its delay between attempts, so a TLS connection
            // is simply closed. Only plain connections get the error.
            connections.spawn(async move {
                refuse_connection(stream).await;
                drop(permit);
            });
        }
        // Only new connections are limited here, not finished ones.
        accept_rate.acquire().await;
    }
}

/// Performs the TLS handshake, then serves the connection. A client that exceeds the timeout or has no valid
/// certificate is disconnected with a TLS alert.
async fn serve_tls(
    stream: TcpStream,
    address: IpAddr,
    certificates: &Certificates,
    context: Arc<ListenerContext>,
    shared: &ServerContext,
    mut stopping: watch::Receiver<bool>,
) {
    let handshake = {
        let Ok(_permit) = shared.handshake_permits.try_acquire() else { return };
        shared.handshake_rate.acquire().await;
        tokio::select! {
            handshake = timeout(limits::HANDSHAKE_TIMEOUT, certificates.accept(stream)) => handshake,
            // A client without a request need not be waited for.
            _ = stopping.changed() => return,
        }
    };
    let stream = match handshake {
        Ok(Ok(stream)) => stream,
        Ok(Err(error)) => return shared.log_refusal(address, &error),
        Err(_) => return,
    };
    let certificate = stream.get_ref().1.peer_certificates().and_then(|chain| chain.first());
    let connection_info = ConnectionInfo::new(context, address, certificate.map(AsRef::as_ref));
    serve_connection(stream, connection_info, shared, stopping).await;
}

/// Answers the calls of a client with the error that there are too many connections. If the connection were closed
/// instead, gRPC clients would reconnect at once.
async fn refuse_connection(stream: TcpStream) {
    let service = service_fn(|_| {
        ready(Ok::<Response<ResponseBody>, Infallible>(status::error_response(status::too_many_connections())))
    });
    let mut connection = std::pin::pin!(http2_limits().serve_connection(TokioIo::new(stream), service));
    if timeout(limits::REFUSAL_TIMEOUT, connection.as_mut()).await.is_err() {
        connection.as_mut().graceful_shutdown();
        // A client that does not close the connection in time is disconnected.
        let _ = timeout(limits::REFUSAL_TIMEOUT, connection).await;
    }
}

async fn serve_connection(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    connection_info: ConnectionInfo,
    shared: &ServerContext,
    mut stopping: watch::Receiver<bool>,
) {
    let disconnect = Arc::new(Notify::new());
    let response_sender = ResponseSender::new(shared.frontend.outgoing_responses.clone(), disconnect.clone());
    let pipeline = Pipeline::new(
        shared.frontend.clone(),
        shared.health.clone(),
        response_sender.clone(),
        Arc::new(connection_info),
    );
    let service = service_fn(move |request| pipeline.serve(request));
    let stream = YieldingStream::new(stream);
    let received = stream.bytes_received();
    // The server sends its SETTINGS at once, because some clients (gRPC for Python) send nothing before they receive
    // something.
    let mut connection = std::pin::pin!(http2_limits().serve_connection(TokioIo::new(stream), service));
    let (mut preface_timeout, mut has_preface) = (std::pin::pin!(sleep(limits::HANDSHAKE_TIMEOUT)), false);
    let mut is_stopping = false;
    loop {
        tokio::select! {
            // A connection that ends with an error was broken by its client, so there is nothing to report.
            _ = connection.as_mut() => break,
            // The client does not read its responses.
            () = disconnect.notified() => break,
            () = &mut preface_timeout, if !has_preface => {
                has_preface = received.load(Ordering::Relaxed) >= PREFACE_BYTES;
                if !has_preface {
                    break;
                }
            }
            () = wait_for_goaway(&mut stopping, &response_sender), if !is_stopping => {
                is_stopping = true;
                connection.as_mut().graceful_shutdown();
            }
        }
    }
    // All calls have ended. Closing the socket takes the system longer than everything else, hence the limit.
    tokio::select! {
        biased;
        _ = stopping.wait_for(|is_stopping| *is_stopping) => {}
        () = shared.close_rate.acquire() => {}
    }
}

/// Waits until the server stops and the calls in flight have their responses. An earlier GOAWAY could break them: `h2`
/// ends the connection with `PROTOCOL_ERROR` at a WINDOW_UPDATE of a call that has crossed the GOAWAY, and gRPC for
/// Python sends one with every call.
async fn wait_for_goaway(stopping: &mut watch::Receiver<bool>, responses: &ResponseSender) {
    // A closed channel means that the frontend is gone.
    let _ = stopping.wait_for(|is_stopping| *is_stopping).await;
    responses.all_sent().await;
}

fn http2_limits() -> http2::Builder<TokioExecutor> {
    let mut builder = http2::Builder::new(TokioExecutor::new());
    builder
        .timer(TokioTimer::new())
        .auto_date_header(false)
        .max_concurrent_streams(limits::MAX_STREAMS_PER_CONNECTION)
        .max_header_list_size(limits::MAX_HEADER_LIST_BYTES)
        .max_pending_accept_reset_streams(limits::MAX_PENDING_ACCEPT_RESET_STREAMS)
        .max_local_error_reset_streams(limits::MAX_LOCAL_ERROR_RESET_STREAMS)
        .initial_stream_window_size(limits::STREAM_WINDOW_BYTES)
        .initial_connection_window_size(limits::CONNECTION_WINDOW_BYTES)
        .max_send_buf_size(limits::MAX_SEND_BUFFER_BYTES)
        .keep_alive_interval(limits::KEEPALIVE_INTERVAL)
        .keep_alive_timeout(limits::KEEPALIVE_TIMEOUT);
    builder
}
