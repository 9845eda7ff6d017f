//! Connects to a server, on a thread that needs no interpreter, and makes unary calls.

use std::{
    error::Error,
    io,
    sync::{Arc, Mutex},
    time::Duration,
};

use bytes::Bytes;
use http::uri::PathAndQuery;
use hyper_util::client::legacy::connect::HttpConnector;
use tokio::{runtime::Handle, time::Instant};
use tonic::{
    Code, ConnectError, Request, Status,
    client::Grpc,
    metadata::{Ascii, MetadataKey, MetadataValue},
    transport::{Channel, Endpoint},
};
use tonic_types::StatusExt;

use super::{
    codec::RawCodec,
    lock,
    tls::{ClientCertificates, HandshakeRefusal, is_certificate_alert},
};

const TENANT_HEADER: &str = "tenantid";

/// Part of the refusal of a server without a leader. A call with this refusal is not repeated here, because the caller
/// may know other servers.
const NO_LEADER: &str = "has no leader at the moment; nothing was done";

/// Without this limit, the system tries to reach a dead host for two minutes, and resolves no other address meanwhile.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Settings of a connection.
pub struct ConnectionSettings {
    /// `HOST:PORT`.
    pub server: String,
    /// `None` = without TLS.
    pub tls: Option<ClientCertificates>,
    /// Tenant of every call; `None` = the server's default tenant.
    pub tenant: Option<String>,
    /// Interval between pings on an idle connection.
    pub keepalive: Duration,
    /// A connection without a response to a ping for this time counts as dead.
    pub keepalive_timeout: Duration,
    /// Whether a refused call is repeated after the delay that an overloaded server requests (09/PY-14).
    pub retries_when_exhausted: bool,
}

/// Names and values of headers.
pub type CallHeaders = Vec<(MetadataKey<Ascii>, MetadataValue<Ascii>)>;

/// A unary call that has to be sent.
pub struct UnaryCall {
    /// `/SERVICE/METHOD`.
    pub path: PathAndQuery,
    /// The serialized request.
    pub message: Bytes,
    /// Headers besides the tenant.
    pub metadata: CallHeaders,
    /// Deadline of each attempt.
    pub timeout: Duration,
}

/// Why a call has failed.
#[derive(Debug, PartialEq)]
pub struct CallError {
    /// Code of the status.
    pub code: Code,
    /// Message of the status.
    pub message: String,
    /// The serialized `google.rpc.Status` of the trailers; may be empty.
    pub details: Vec<u8>,
    /// False if no server has accepted the call, so that it has had no effect.
    pub was_sent: bool,
    /// Whether this client has refused the TLS handshake, which gRPC may accept.
    pub is_handshake_refused: bool,
}

impl From<Status> for CallError {
    /// Reports a broken connection as `UNAVAILABLE`, as gRPC does. A status of the server has no source.
    fn from(status: Status) -> Self {
        let Some(source) = status.source() else {
            let (message, details) = (status.message().to_owned(), status.details().to_vec());
            return Self { code: status.code(), message, details, was_sent: true, is_handshake_refused: false };
        };
        let was_sent = !causes(source).any(prevents_sending);
        let message = format!("Socket closed: {}", describe_error(source));
        let is_handshake_refused = causes(source).any(<dyn Error>::is::<HandshakeRefusal>);
        Self { code: Code::Unavailable, message, details: Vec::new(), was_sent, is_handshake_refused }
    }
}

/// One connection, which is opened when it is first used, and again whenever necessary.
#[derive(Clone)]
pub(super) struct RpcCaller {
    channel: Channel,
    tenant: Option<MetadataValue<Ascii>>,
    waits_when_exhausted: bool,
}

/// Returns the runtime of the thread that all clients of a process share: one thread is enough, because a task takes
/// less time there than in Python.
///
/// A forked process does not inherit threads, so it gets one of its own.
pub(super) fn runtime() -> io::Result<Handle> {
    static SHARED: Mutex<Option<(u32, Handle)>> = Mutex::new(None);
    let process = std::process::id();
    let mut shared = lock(&SHARED);
    if let Some((_, handle)) = shared.as_ref().filter(|(owner, _)| *owner == process) {
        return Ok(handle.clone());
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let handle = runtime.handle().clone();
    std::thread::Builder::new()
        .name("lh-worker-link".into())
        .spawn(move || runtime.block_on(std::future::pending::<()>()))?;
    *shared = Some((process, handle.clone()));
    Ok(handle)
}

impl RpcCaller {
    /// Errors: `InvalidInput` for a server or tenant that is not valid in a request; others if the process cannot
    /// create a thread.
    pub fn new(settings: ConnectionSettings) -> io::Result<Self> {
        let invalid = |what: &str| io::Error::new(io::ErrorKind::InvalidInput, format!("not a {what}"));
        let scheme = if settings.tls.is_some() { "https" } else { "http" };
        let endpoint = Endpoint::from_shared(format!("{scheme}://{}", settings.server))
            .map_err(|_| invalid("HOST:PORT"))?
            .user_agent(crate::ports::USER_AGENT)
            .map_err(|_| invalid("user agent"))?
            .http2_keep_alive_interval(settings.keepalive)
            .keep_alive_timeout(settings.keepalive_timeout)
            .keep_alive_while_idle(true)
            .tcp_nodelay(true)
            .connect_timeout(CONNECT_TIMEOUT);
        let tenant = settings.tenant.map(|text| text.parse().map_err(|_| invalid("tenant"))).transpose()?;
        let runtime = runtime()?;
        let channel = {
            let _inside = runtime.enter();
            match settings.tls.map(Arc::new) {
                None => endpoint.connect_lazy(),
                Some(tls) => {
                    let mut tcp = HttpConnector::new();
                    tcp.enforce_http(false);
                    tcp.set_nodelay(true);
                    tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
                    let connect = move |uri| Arc::clone(&tls).connect(tcp.clone(), uri);
                    endpoint.connect_with_connector_lazy(tower::service_fn(connect))
                }
            }
        };
        Ok(Self { channel, tenant, waits_when_exhausted: settings.retries_when_exhausted })
    }

    /// Returns a request with the tenant and further headers.
    pub fn request<T>(&self, message: T, headers: &CallHeaders) -> Request<T> {
        let mut request = Request::new(message);
        if let Some(tenant) = &self.tenant {
            request.metadata_mut().insert(TENANT_HEADER, tenant.clone());
        }
        for (key, value) in headers {
            request.metadata_mut().insert(key.clone(), value.clone());
        }
        request
    }

    /// Waits until the connection takes another call.
    pub async fn ready(&self) -> Result<Grpc<Channel>, Status> {
        let mut grpc = Grpc::new(self.channel.clone()).max_decoding_message_size(usize::MAX);
        grpc.ready().await.map_err(|error| Status::unavailable(describe_error(&error)))?;
        Ok(grpc)
    }

    /// Makes a call, and repeats it as often as an overloaded server requests that.
    pub async fn call(&self, call: &UnaryCall) -> Result<Bytes, CallError> {
        loop {
            let status = match self.call_once(call).await {
                Ok(response) => return Ok(response),
                Err(status) => status,
            };
            let is_exhausted = self.waits_when_exhausted && status.code() == Code::ResourceExhausted;
            if is_exhausted && status.message().contains(NO_LEADER) {
                return Err(Status::unavailable(status.message()).into());
            }
            match status.get_details_retry_info().and_then(|info| info.retry_delay) {
                Some(delay) if is_exhausted && !delay.is_zero() => tokio::time::sleep(delay).await,
                _ => return Err(status.into()),
            }
        }
    }

    async fn call_once(&self, call: &UnaryCall) -> Result<Bytes, Status> {
        let start = Instant::now();
        let attempt = async {
            let mut request = self.request(call.message.clone(), &call.metadata);
            request.set_timeout(call.timeout);
            self.ready().await?.unary(request, call.path.clone(), RawCodec).await
        };
        match tokio::time::timeout(call.timeout, attempt).await {
            Ok(Ok(response)) => Ok(response.into_inner()),
            // The channel has a timer of its own for the deadline, whose status is `CANCELLED`. A local error after the
            // deadline therefore becomes `DEADLINE_EXCEEDED`.
            Ok(Err(status)) if status.source().is_none() || start.elapsed() < call.timeout => Err(status),
            _ => Err(Status::deadline_exceeded("no answer in time")),
        }
    }
}

/// Returns whether there was no connection, or the server was closing it and has refused the stream (RFC 9113, 8.7).
fn prevents_sending(error: &(dyn Error + 'static)) -> bool {
    let is_refused = |error: &h2::Error| {
        error.reason() == Some(h2::Reason::REFUSED_STREAM)
            || (error.is_go_away() && error.is_remote() && error.reason() == Some(h2::Reason::NO_ERROR))
    };
    error.is::<ConnectError>()
        || is_certificate_alert(error)
        || error.downcast_ref().is_some_and(hyper::Error::is_canceled)
        || error.downcast_ref().is_some_and(is_refused)
}

fn causes<'e>(error: &'e (dyn Error + 'static)) -> impl Iterator<Item = &'e (dyn Error + 'static)> {
    std::iter::successors(Some(error), |&error| error.source())
}

/// Returns the text of an error with those of its causes, because the outermost text may say nothing.
fn describe_error(error: &(dyn Error + 'static)) -> String {
    causes(error).map(ToString::to_string).collect::<Vec<_>>().join(": ")
}
