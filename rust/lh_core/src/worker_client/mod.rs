//! Implements the connections of Python workers and clients: HTTP/2 without the interpreter.
//!
//! This file carries the session of a worker · `unary` starts and awaits runs for a client · `caller` has the connection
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

const WORKER_SESSION: &str = "/lhadmin.Admin/WorkerSession";

/// One call of `WorkerSession`, on a connection of its own. Dropping it cancels the call.
pub struct SessionClient {
    caller: RpcCaller,
    inbox: Arc<ReceiveBuffer>,
    call: Mutex<Option<SessionCall>>,
}

struct SessionCall {
    requests: mpsc::UnboundedSender<Bytes>,
    reader: AbortHandle,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl SessionClient {
    /// Creates a client that connects when it is opened.
    ///
    /// Errors: `InvalidInput` for a server or tenant that is not valid in a request; others if the process cannot
    /// create a thread or a socket.
    pub fn new(settings: ConnectionSettings) -> io::Result<Self> {
        let caller = RpcCaller::new(settings)?;
        Ok(Self { caller, inbox: Arc::new(ReceiveBuffer::new()?), call: Mutex::new(None) })
    }

    /// Returns a descriptor that is readable while there are items to take.
    pub fn descriptor(&self) -> RawFd {
        self.inbox.descriptor()
    }

    /// Opens the session, and sends a heartbeat in it at this interval, however busy the interpreter is. `now_seconds`
    /// is the time on the caller's monotonic clock, in which heartbeats are stamped.
    pub fn open(&self, heartbeat_interval: Duration, now_seconds: f64, headers: &CallHeaders) -> io::Result<()> {
        let (requests, queued) = mpsc::unbounded_channel();
        let request = self.caller.request(UnboundedReceiverStream::new(queued), headers);
        let heartbeats = send_heartbeats(requests.downgrade(), heartbeat_interval, Instant::now(), now_seconds);
        let reader = runtime()?.spawn(read_responses(self.caller.clone(), request, Arc::clone(&self.inbox)));
        *lock(&self.call) = Some(SessionCall { requests, reader: reader.abort_handle() });
        runtime()?.spawn(heartbeats);
        Ok(())
    }

    /// Sends a serialized request. It is dropped if the session has ended.
    pub fn send(&self, message: Bytes) {
        if let Some(call) = lock(&self.call).as_ref() {
            drop(call.requests.send(message));
        }
    }

    /// Takes everything that was received since the last call.
    pub fn take(&self) -> ReceivedItems {
        self.inbox.take()
    }

    /// Cancels the session.
    pub fn cancel(&self) {
        if let Some(call) = lock(&self.call).take() {
            call.reader.abort();
        }
    }
}

impl Drop for SessionClient {
    fn drop(&mut self) {
        self.cancel();
    }
}

/// Sends heartbeats until the session ends. The caller's clock showed `opened_seconds` at `opened`.
async fn send_heartbeats(
    requests: mpsc::WeakUnboundedSender<Bytes>,
    interval: Duration,
    opened: Instant,
    opened_seconds: f64,
) {
    loop {
        let heartbeat_seconds = Some(opened_seconds + opened.elapsed().as_secs_f64());
        let heartbeat = WorkerSessionRequest { heartbeat_seconds, ..WorkerSessionRequest::default() };
        if requests.upgrade().is_none_or(|requests| requests.send(heartbeat.encode_to_vec().into()).is_err()) {
            return;
        }
        tokio::time::sleep(interval).await;
    }
}

/// Passes the responses of a session to the inbox, and then its end.
async fn read_responses(
    caller: RpcCaller,
    request: Request<UnboundedReceiverStream<Bytes>>,
    inbox: Arc<ReceiveBuffer>,
) {
    let read = async {
        let path = PathAndQuery::from_static(WORKER_SESSION);
        let mut responses = caller.ready().await?.streaming(request, path, RawCodec).await?.into_inner();
        while let Some(response) = responses.message().await? {
            inbox.push_response(response);
        }
        Ok(())
    };
    let end = read.await.err().unwrap_or_else(|| Status::unavailable("the server has ended the session"));
    inbox.push_end(end.into());
}
