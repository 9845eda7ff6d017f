//! Implements the client side of a Python task worker: an HTTP/2 connection that polls and reports without the
//! interpreter.
//!
//! `inbox` buffers what was received, in batches · `codec` passes serialized messages through, because Python decodes
//! them
//!
//! No call blocks or needs the interpreter: received items go into the inbox, whose socket wakes the event loop.

mod codec;
mod inbox;

use std::{
    io,
    os::fd::RawFd,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use bytes::Bytes;
use http::uri::PathAndQuery;
use lh_proto::admin::WorkerSessionRequest;
use prost::Message;
use tokio::{runtime::Handle, sync::mpsc, task::AbortHandle};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{
    Code, Request, Status,
    client::Grpc,
    metadata::{Ascii, MetadataValue},
    transport::{Channel, Endpoint},
};
use tonic_types::StatusExt;

use codec::RawCodec;
use inbox::ReceiveBuffer;
pub use inbox::{ReceivedItems, ReportOutcome};

const POLL_TASK: &str = "/littlehorse.LittleHorse/PollTask";
const REPORT_TASK: &str = "/littlehorse.LittleHorse/ReportTask";
const WORKER_SESSION: &str = "/lhadmin.Admin/WorkerSession";
const TENANT_HEADER: &str = "tenantid";

/// Without this limit, the system tries to reach a dead host for two minutes, and resolves no other address meanwhile.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Settings of a [`WorkerClient`].
pub struct WorkerClientSettings {
    /// `HOST:PORT`, which is called without TLS.
    pub server: String,
    /// Tenant of every call; `None` = the server's default tenant.
    pub tenant: Option<String>,
    /// The serialized PollTaskRequest, the same for every poll.
    pub poll: Bytes,
    /// Interval between pings on an idle connection.
    pub keepalive: Duration,
    /// A connection without a response to a ping for this time counts as dead.
    pub keepalive_timeout: Duration,
    /// Whether a refused report is repeated after the delay that an overloaded server requests (09/PY-14).
    pub retries_when_exhausted: bool,
}

/// A report that has to be sent.
pub struct OutgoingReport {
    /// Number that the outcome will have.
    pub number: u64,
    /// The serialized ReportTaskRun.
    pub message: Bytes,
    /// Deadline of each attempt.
    pub timeout: Duration,
}

/// A worker's connection to one server. Dropping it cancels its stream and its reports.
pub struct WorkerClient {
    caller: RpcCaller,
    inbox: Arc<ReceiveBuffer>,
    stream: Mutex<Option<TaskStream>>,
    send_queue: mpsc::UnboundedSender<SendRequest>,
}

/// Everything that one call sends. It is passed to the other thread at once, because waking that takes a system call.
struct SendRequest {
    /// A stream and the number of its polls; `None` if the stream is closed.
    polls: Option<(mpsc::UnboundedSender<Bytes>, usize)>,
    reports: Vec<OutgoingReport>,
}

struct TaskStream {
    /// Sends polls, or the requests of a session; `None` once the stream is half-closed.
    polls: Option<mpsc::UnboundedSender<Bytes>>,
    task: AbortHandle,
}

#[derive(Clone)]
struct RpcCaller {
    channel: Channel,
    tenant: Option<MetadataValue<Ascii>>,
    waits_when_exhausted: bool,
}

/// Returns the runtime of the thread that all clients of a process share: a task costs that thread less time than
/// Python.
///
/// A forked process does not inherit threads, so it gets one of its own.
fn runtime() -> io::Result<Handle> {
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

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl WorkerClient {
    /// Creates a client that connects when it is first used, and reconnects whenever necessary.
    ///
    /// Errors: `InvalidInput` for a server or tenant that is not valid in a request; others if the process cannot
    /// create a thread or a socket.
    pub fn new(settings: WorkerClientSettings) -> io::Result<Self> {
        let invalid = |what: &str| io::Error::new(io::ErrorKind::InvalidInput, format!("not a {what}"));
        let endpoint = Endpoint::from_shared(format!("http://{}", settings.server))
            .map_err(|_| invalid("HOST:PORT"))?
            .http2_keep_alive_interval(settings.keepalive)
            .keep_alive_timeout(settings.keepalive_timeout)
            .keep_alive_while_idle(true)
            .tcp_nodelay(true)
            .connect_timeout(CONNECT_TIMEOUT);
        let tenant = settings.tenant.map(|text| text.parse().map_err(|_| invalid("tenant"))).transpose()?;
        let runtime = runtime()?;
        let channel = {
            let _inside = runtime.enter();
            endpoint.connect_lazy()
        };
        let caller = RpcCaller { channel, tenant, waits_when_exhausted: settings.retries_when_exhausted };
        let inbox = Arc::new(ReceiveBuffer::new()?);
        let (send_queue, queue) = mpsc::unbounded_channel();
        runtime.spawn(send_all(caller.clone(), settings.poll, Arc::clone(&inbox), queue));
        Ok(Self { caller, inbox, stream: Mutex::new(None), send_queue })
    }

    /// Returns a descriptor that is readable while there are items to take.
    pub fn descriptor(&self) -> RawFd {
        self.inbox.descriptor()
    }

    /// Opens a PollTask stream, which replaces the previous one.
    pub fn open_stream(&self) -> io::Result<()> {
        self.open(POLL_TASK)
    }

    /// Opens a WorkerSession as the stream, and sends a heartbeat in it at this interval, however busy the interpreter
    /// is. `now_seconds` is the time on the caller's monotonic clock, in which heartbeats are stamped.
    pub fn open_session(&self, heartbeat_interval: Duration, now_seconds: f64) -> io::Result<()> {
        let opened = Instant::now();
        self.open(WORKER_SESSION)?;
        let requests = lock(&self.stream).as_ref().and_then(|stream| Some(stream.polls.as_ref()?.downgrade()));
        runtime()?.spawn(async move {
            loop {
                tokio::time::sleep(heartbeat_interval).await;
                let heartbeat_seconds = Some(now_seconds + opened.elapsed().as_secs_f64());
                let heartbeat = WorkerSessionRequest { heartbeat_seconds, ..WorkerSessionRequest::default() };
                let stream = requests.as_ref().and_then(mpsc::WeakUnboundedSender::upgrade);
                if stream.is_none_or(|stream| stream.send(heartbeat.encode_to_vec().into()).is_err()) {
                    return;
                }
            }
        });
        Ok(())
    }

    /// Sends a serialized request in the stream. It is dropped if the stream has ended.
    pub fn send_message(&self, message: Bytes) {
        if let Some(requests) = lock(&self.stream).as_ref().and_then(|stream| stream.polls.as_ref()) {
            drop(requests.send(message));
        }
    }

    fn open(&self, path: &'static str) -> io::Result<()> {
        let mut stream = lock(&self.stream);
        if let Some(previous) = stream.take() {
            previous.task.abort();
        }
        let number = self.inbox.begin_stream();
        let (polls, requests) = mpsc::unbounded_channel();
        let (caller, inbox) = (self.caller.clone(), Arc::clone(&self.inbox));
        let task = runtime()?.spawn(async move {
            let status = read_stream(caller, path, &inbox, number, requests).await;
            inbox.push_stream_end(number, status.err().map(|status| describe_status(&status)).unwrap_or_default());
        });
        *stream = Some(TaskStream { polls: Some(polls), task: task.abort_handle() });
        Ok(())
    }

    /// Sends polls and reports; the outcomes of reports arrive in the inbox.
    ///
    /// Polls on a closed or broken stream are dropped; its end arrives separately.
    pub fn send(&self, polls: usize, reports: Vec<OutgoingReport>) {
        let stream = lock(&self.stream).as_ref().and_then(|stream| stream.polls.clone());
        // The receiver lives as long as the client.
        drop(self.send_queue.send(SendRequest { polls: stream.map(|stream| (stream, polls)), reports }));
    }

    /// Closes the sending side of the stream. Tasks that are already claimed still arrive.
    pub fn half_close(&self) {
        if let Some(stream) = lock(&self.stream).as_mut() {
            stream.polls = None;
        }
    }

    /// Cancels the stream; nothing more of it arrives.
    pub fn cancel_stream(&self) {
        self.inbox.begin_stream();
        if let Some(stream) = lock(&self.stream).take() {
            stream.task.abort();
        }
    }

    /// Takes everything that was received since the last call.
    pub fn take(&self) -> ReceivedItems {
        self.inbox.take()
    }
}

impl Drop for WorkerClient {
    fn drop(&mut self) {
        self.cancel_stream();
    }
}

impl RpcCaller {
    fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if let Some(tenant) = &self.tenant {
            request.metadata_mut().insert(TENANT_HEADER, tenant.clone());
        }
        request
    }

    async fn ready(&self) -> Result<Grpc<Channel>, Status> {
        let mut grpc = Grpc::new(self.channel.clone()).max_decoding_message_size(usize::MAX);
        grpc.ready().await.map_err(|error| Status::unavailable(describe_error(&error)))?;
        Ok(grpc)
    }

    /// Reports once.
    async fn report_once(&self, message: Bytes, timeout: Duration) -> Result<(), Status> {
        let attempt = async {
            let mut request = self.request(message);
            request.set_timeout(timeout);
            self.ready().await?.unary(request, PathAndQuery::from_static(REPORT_TASK), RawCodec).await
        };
        match tokio::time::timeout(timeout, attempt).await {
            Ok(result) => result.map(drop),
            Err(_) => Err(Status::deadline_exceeded("no answer in time")),
        }
    }

    /// Reports, and repeats that as often as an overloaded server requests it.
    async fn report_with_retries(&self, report: &OutgoingReport) -> Result<(), Status> {
        loop {
            let status = match self.report_once(report.message.clone(), report.timeout).await {
                Ok(()) => return Ok(()),
                Err(status) => status,
            };
            let retry_delay = status.get_details_retry_info().and_then(|info| info.retry_delay);
            match retry_delay {
                Some(delay)
                    if self.waits_when_exhausted && status.code() == Code::ResourceExhausted && !delay.is_zero() =>
                {
                    tokio::time::sleep(delay).await;
                }
                _ => return Err(status),
            }
        }
    }
}

/// Sends polls and concurrent reports until the client is dropped.
async fn send_all(
    caller: RpcCaller,
    poll: Bytes,
    inbox: Arc<ReceiveBuffer>,
    mut queue: mpsc::UnboundedReceiver<SendRequest>,
) {
    let mut reports_in_flight = tokio::task::JoinSet::new();
    loop {
        tokio::select! {
            received = queue.recv() => {
                let Some(SendRequest { polls, reports }) = received else { return };
                if let Some((stream, count)) = polls {
                    // A stream that has ended drops the polls.
                    (0..count).for_each(|_| drop(stream.send(poll.clone())));
                }
                for report in reports {
                    let (caller, inbox) = (caller.clone(), Arc::clone(&inbox));
                    reports_in_flight.spawn(async move {
                        let result = caller.report_with_retries(&report).await;
                        let error = result.err().map(|status| describe_status(&status));
                        inbox.push_outcome(ReportOutcome { number: report.number, error });
                    });
                }
            }
            Some(_) = reports_in_flight.join_next() => {}
        }
    }
}

/// Passes the responses of a stream to the inbox until it ends.
async fn read_stream(
    caller: RpcCaller,
    path: &'static str,
    inbox: &ReceiveBuffer,
    number: u64,
    requests: mpsc::UnboundedReceiver<Bytes>,
) -> Result<(), Status> {
    let request = caller.request(UnboundedReceiverStream::new(requests));
    let path = PathAndQuery::from_static(path);
    let mut responses = caller.ready().await?.streaming(request, path, RawCodec).await?.into_inner();
    while let Some(response) = responses.message().await? {
        inbox.push_response(number, response);
    }
    Ok(())
}

/// Returns code and message of a status.
fn describe_status(status: &Status) -> String {
    format!("{:?}: {}", status.code(), status.message())
}

/// Returns the text of an error with those of its causes, because the outermost text may say nothing.
fn describe_error(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(inner) = cause {
        text = format!("{text}: {inner}");
        cause = inner.source();
    }
    text
}
