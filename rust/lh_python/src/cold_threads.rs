//! Runs Python's cold handlers on OS threads behind bounded queues. Only these threads attach to Python for a request.
//!
//! Three kinds of requests have queues and threads of their own, apart from those for all other requests:
//!
//! * Searches can take long, and must not delay a worker that requests its TaskDef before it starts.
//! * Calls of other servers would deadlock if the threads of two servers were all waiting for each other.
//! * Operators need the status of the cluster most while all other calls wait for a leader.
//!
//! One more thread answers pings, each as soon as it can attach to Python.

use std::{
    io,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{
        Arc, Mutex,
        mpsc::{Receiver, SyncSender, TrySendError, sync_channel},
    },
    thread::JoinHandle,
};

use pyo3::{intern, prelude::*, types::PyBytes};
use tokio::sync::watch;
use tonic::Status;

use lh_core::{
    allocator::copy_for_other_thread,
    environment::{self, SystemEntropy},
    frontend::{
        cold_handler::{ColdHandler, ColdRequest},
        limits, status,
    },
    ports::{Entropy, ServerCall, ServerCallHandler, ShardError},
};

use crate::errors;

/// Logger of the server process; an internal error is logged with the id that the client got.
const LOGGER: &str = "littlehorse.server";

/// The threads for cold requests of one engine.
pub struct ColdThreads {
    queues: Mutex<Option<ColdQueues>>,
    threads: Mutex<Vec<JoinHandle<()>>>,
}

struct ColdQueues {
    searches: SyncSender<ColdRequest>,
    statuses: SyncSender<ColdRequest>,
    others: SyncSender<ColdRequest>,
    server_calls: SyncSender<ServerCall>,
    pings: SyncSender<()>,
    pongs: watch::Receiver<()>,
}

/// Number of threads for calls of other servers.
const SERVER_CALL_THREADS: usize = 4;

impl ColdThreads {
    /// Starts the threads for this handler (`littlehorse._server.ports.ColdHandler`): half of `count` for each queue.
    pub fn start(count: usize, handler: Py<PyAny>) -> io::Result<Self> {
        let handler = Arc::new(handler);
        let mut threads = Vec::with_capacity(count);
        let mut open = |name: &str| {
            let (queue, calls) = sync_channel(limits::MAX_QUEUED_COLD_REQUESTS);
            let calls = Arc::new(Mutex::new(calls));
            for number in 0..count.div_ceil(2) {
                let (calls, handler) = (calls.clone(), handler.clone());
                let builder = std::thread::Builder::new().name(format!("lh-{name}-{number}"));
                threads.push(builder.spawn(move || run(&calls, &handler))?);
            }
            io::Result::Ok(queue)
        };
        let (searches, statuses, others) = (open("search")?, open("status")?, open("lane")?);
        let (server_calls, calls) = sync_channel(limits::MAX_QUEUED_COLD_REQUESTS);
        let calls = Arc::new(Mutex::new(calls));
        for number in 0..SERVER_CALL_THREADS {
            let (calls, handler) = (calls.clone(), handler.clone());
            let builder = std::thread::Builder::new().name(format!("lh-server-{number}"));
            threads.push(builder.spawn(move || run_server_calls(&calls, &handler))?);
        }
        let ((pings, requests), (responses, pongs)) = (sync_channel(1), watch::channel(()));
        let answer = move || requests.iter().for_each(|()| Python::attach(|_| responses.send_replace(())));
        threads.push(std::thread::Builder::new().name("lh-ping".to_owned()).spawn(answer)?);
        let queues = ColdQueues { searches, statuses, others, server_calls, pings, pongs };
        Ok(Self { queues: Mutex::new(Some(queues)), threads: Mutex::new(threads) })
    }

    /// Lets the threads finish what is queued, then ends them. Blocks: must not be called while attached to Python.
    pub fn stop(&self) {
        self.queues.lock().unwrap_or_else(|poisoned| poisoned.into_inner()).take();
        let threads = std::mem::take(&mut *self.threads.lock().unwrap_or_else(|poisoned| poisoned.into_inner()));
        for thread in threads {
            // A thread that panicked has ended, too; its caller got an error because the sender was dropped.
            let _ = thread.join();
        }
    }
}

impl ColdHandler for ColdThreads {
    fn enqueue(&self, call: ColdRequest) -> Result<(), ShardError> {
        let queues = self.queues.lock().unwrap_or_else(|poisoned| poisoned.into_inner());
        let stopped = || ShardError::Unavailable(status::SHUTTING_DOWN.to_owned());
        let queues = queues.as_ref().ok_or_else(stopped)?;
        let queue = match call.rpc {
            "ClusterStatus" => &queues.statuses,
            rpc if rpc.starts_with("Search") => &queues.searches,
            _ => &queues.others,
        };
        match queue.try_send(call) {
            Ok(()) => Ok(()),
            Err(TrySendError::Full(_)) => {
                Err(ShardError::Exhausted("too many requests of this kind are waiting".into()))
            }
            Err(TrySendError::Disconnected(_)) => Err(stopped()),
        }
    }

    fn ping(&self) -> Option<watch::Receiver<()>> {
        let queues = self.queues.lock().unwrap_or_else(|poisoned| poisoned.into_inner());
        let ColdQueues { pings, pongs, .. } = queues.as_ref()?;
        let mut pong = pongs.clone();
        pong.mark_unchanged();
        // If the queue is full, the ping in it is answered later than this call, too.
        let _ = pings.try_send(());
        Some(pong)
    }
}

impl ServerCallHandler for ColdThreads {
    fn enqueue_server_call(&self, call: ServerCall) {
        let queues = self.queues.lock().unwrap_or_else(|poisoned| poisoned.into_inner());
        let rejected = match queues.as_ref().map(|queues| queues.server_calls.try_send(call)) {
            Some(Ok(())) => return,
            Some(Err(TrySendError::Full(call) | TrySendError::Disconnected(call))) => call,
            // Dropping the call closes its reply.
            None => return,
        };
        // The server may have disconnected.
        let _ = rejected.reply.send(Err(ShardError::Exhausted("too many calls of servers are waiting".into())));
    }
}

/// Handles calls of other servers from a queue until it is closed.
fn run_server_calls(calls: &Mutex<Receiver<ServerCall>>, handler: &Py<PyAny>) {
    loop {
        let next = calls.lock().unwrap_or_else(|poisoned| poisoned.into_inner()).recv();
        let Ok(ServerCall { rpc, request, reply }) = next else { return };
        if reply.is_closed() {
            continue;
        }
        let respond = |py: Python<'_>| {
            let response = handler
                .bind(py)
                .call_method1(intern!(py, "handle_server_call"), (&rpc, PyBytes::new(py, &request)))
                .and_then(|response| copy_response(&response));
            response.map_err(|error| {
                let status = errors::status_of(py, &error).unwrap_or_else(|| internal_error(py, &rpc, &error));
                errors::to_shard_error(&status)
            })
        };
        let response = catch_unwind(AssertUnwindSafe(|| Python::attach(respond)))
            .unwrap_or_else(|_| Err(ShardError::Internal(format!("panic in {rpc}"))));
        // The caller may have stopped waiting.
        let _ = reply.send(response);
    }
}

/// Handles calls from a queue until it is closed.
fn run(calls: &Mutex<Receiver<ColdRequest>>, handler: &Py<PyAny>) {
    loop {
        let next = calls.lock().unwrap_or_else(|poisoned| poisoned.into_inner()).recv();
        let Ok(call) = next else { return };
        if call.reply.is_closed() {
            // The caller disconnected while the call was queued: it was never accepted (08/X-4).
            continue;
        }
        // A panic of the extension is passed on through Python; it must not end this thread.
        let response = catch_unwind(AssertUnwindSafe(|| Python::attach(|py| handle(py, handler.bind(py), &call))))
            .unwrap_or_else(|_| Err(status::from_shard_error(&ShardError::Internal(format!("panic in {}", call.rpc)))));
        // If the caller has disconnected meanwhile, this does not undo what the handler did (08/X-4).
        let _ = call.reply.send(response);
    }
}

fn handle(py: Python<'_>, handler: &Bound<'_, PyAny>, call: &ColdRequest) -> Result<Vec<u8>, Status> {
    let (request, profile) = (PyBytes::new(py, &call.request), PyBytes::new(py, &call.profile));
    let arguments = (call.rpc, request, &call.tenant, &call.principal, profile);
    let response = handler.call1(arguments).and_then(|response| copy_response(&response));
    response.map_err(|error| errors::status_of(py, &error).unwrap_or_else(|| internal_error(py, call.rpc, &error)))
}

fn copy_response(response: &Bound<'_, PyAny>) -> PyResult<Vec<u8>> {
    Ok(copy_for_other_thread(response.cast::<PyBytes>()?.as_bytes()))
}

/// Converts an exception that is no `RpcError`, and hence a bug: the log gets everything, the client an id (08 section
/// 13).
fn internal_error(py: Python<'_>, rpc: &str, error: &PyErr) -> Status {
    let id = format!("{:016x}", SystemEntropy.next_u64());
    let result = py.import("logging").and_then(|logging| {
        let logger = logging.call_method1(intern!(py, "getLogger"), (LOGGER,))?;
        let options = pyo3::types::PyDict::new(py);
        options.set_item("exc_info", error.value(py))?;
        logger.call_method(intern!(py, "error"), ("internal error %s in %s", &id, rpc), Some(&options))
    });
    if result.is_err() {
        environment::warn(format_args!("internal error {id} in {rpc}: {error}"));
    }
    status::from_shard_error(&ShardError::Internal(id))
}
