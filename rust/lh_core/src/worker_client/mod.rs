//! Implements the connections of Python workers and clients: HTTP/2 without the interpreter.
//!
//! This file polls and reports for a worker · `unary` starts and awaits runs for a client · `caller` has the connection
//! of both · `tls` encrypts it · `inbox` buffers what was received, in batches · `codec` passes serialized messages
//! through, because Python decodes them
//!
//! No call needs the interpreter: received items go into the inbox, whose socket wakes the event loop.

mod caller;
mod codec;
mod inbox;
mod tls;
mod unary;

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
use tokio::{sync::mpsc, task::AbortHandle};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Request, Status};

pub use caller::{CallError, CallHeaders, ConnectionSettings, UnaryCall};
use caller::{RpcCaller, runtime};
use codec::RawCodec;
use inbox::ReceiveBuffer;
pub use inbox::{CallOutcome, ReceivedItems};
pub use tls::ClientCertificates;
pub use unary::{AwaitedCalls, UnaryClient};

const POLL_TASK: &str = "/littlehorse.LittleHorse/PollTask";
const REPORT_TASK: &str = "/littlehorse.LittleHorse/ReportTask";
const WORKER_SESSION: &str = "/lhadmin.Admin/WorkerSession";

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

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl WorkerClient {
    /// Creates a client that connects when it is first used, and reconnects whenever necessary. `poll` is the
    /// serialized PollTaskRequest, the same for every poll.
    ///
    /// Errors: `InvalidInput` for a server or tenant that is not valid in a request; others if the process cannot
    /// create a thread or a socket.
    pub fn new(settings: ConnectionSettings, poll: Bytes) -> io::Result<Self> {
        let caller = RpcCaller::new(settings)?;
        let inbox = Arc::new(ReceiveBuffer::new()?);
        let (send_queue, queue) = mpsc::unbounded_channel();
        runtime()?.spawn(send_all(caller.clone(), poll, Arc::clone(&inbox), queue));
        Ok(Self { caller, inbox, stream: Mutex::new(None), send_queue })
    }

    /// Returns a descriptor that is readable while there are items to take.
    pub fn descriptor(&self) -> RawFd {
        self.inbox.descriptor()
    }

    /// Opens a PollTask stream, which replaces the previous one.
    pub fn open_stream(&self) -> io::Result<()> {
        self.open(POLL_TASK, CallHeaders::new())
    }

    /// Opens a WorkerSession as the stream, and sends a heartbeat in it at this interval, however busy the interpreter
    /// is. `now_seconds` is the time on the caller's monotonic clock, in which heartbeats are stamped.
    pub fn open_session(&self, heartbeat_interval: Duration, now_seconds: f64, headers: CallHeaders) -> io::Result<()> {
        let opened = Instant::now();
        self.open(WORKER_SESSION, headers)?;
        let requests = lock(&self.stream).as_ref().and_then(|stream| Some(stream.polls.as_ref()?.downgrade()));
        runtime()?.spawn(async move {
            loop {
                let heartbeat_seconds = Some(now_seconds + opened.elapsed().as_secs_f64());
                let heartbeat = WorkerSessionRequest { heartbeat_seconds, ..WorkerSessionRequest::default() };
                let stream = requests.as_ref().and_then(mpsc::WeakUnboundedSender::upgrade);
                if stream.is_none_or(|stream| stream.send(heartbeat.encode_to_vec().into()).is_err()) {
                    return;
                }
                tokio::time::sleep(heartbeat_interval).await;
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

    fn open(&self, path: &'static str, headers: CallHeaders) -> io::Result<()> {
        let mut stream = lock(&self.stream);
        if let Some(previous) = stream.take() {
            previous.task.abort();
        }
        let number = self.inbox.begin_stream();
        let (polls, requests) = mpsc::unbounded_channel();
        let (caller, inbox) = (self.caller.clone(), Arc::clone(&self.inbox));
        let task = runtime()?.spawn(async move {
            let request = caller.request(UnboundedReceiverStream::new(requests), &headers);
            let status = read_stream(caller, path, &inbox, number, request).await;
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
                for OutgoingReport { number, message, timeout } in reports {
                    let (caller, inbox) = (caller.clone(), Arc::clone(&inbox));
                    let path = PathAndQuery::from_static(REPORT_TASK);
                    let call = UnaryCall { path, message, metadata: Vec::new(), timeout };
                    reports_in_flight.spawn(async move {
                        inbox.push_outcome(CallOutcome { number, result: caller.call(&call).await });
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
    request: Request<UnboundedReceiverStream<Bytes>>,
) -> Result<(), Status> {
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
