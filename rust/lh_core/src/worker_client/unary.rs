//! Makes the unary calls of a Python client: for threads that wait for them, and for an event loop.

use std::{
    collections::HashMap,
    io,
    os::fd::RawFd,
    sync::{Arc, Mutex, mpsc},
    time::Duration,
};

use bytes::Bytes;
use futures_util::future::{AbortHandle, abortable, join_all};
use tokio::{runtime::Handle, task};

use super::{
    CallError, CallOutcome, ConnectionSettings, UnaryCall,
    caller::{RpcCaller, runtime},
    inbox::ReceiveBuffer,
    lock,
};

/// A client's connection to one server. Dropping it cancels the calls of `start`.
pub struct UnaryClient {
    caller: Arc<RpcCaller>,
    runtime: Handle,
    inbox: Arc<ReceiveBuffer>,
    /// The calls of `start` whose outcomes have not been taken.
    started: Mutex<HashMap<u64, AbortHandle>>,
}

/// Concurrent calls that a thread waits for. Dropping it cancels them.
pub struct AwaitedCalls {
    results: mpsc::Receiver<Vec<Result<Bytes, CallError>>>,
    task: task::AbortHandle,
}

impl UnaryClient {
    /// Creates a client. Errors: as for [`super::SessionClient::new`].
    pub fn new(settings: ConnectionSettings) -> io::Result<Self> {
        let (caller, inbox) = (Arc::new(RpcCaller::new(settings)?), Arc::new(ReceiveBuffer::new()?));
        Ok(Self { caller, runtime: runtime()?, inbox, started: Mutex::default() })
    }

    /// Starts calls for the current thread.
    pub fn call_all(&self, calls: Vec<UnaryCall>) -> AwaitedCalls {
        let (caller, (sender, results)) = (Arc::clone(&self.caller), mpsc::sync_channel(1));
        let task = self.runtime.spawn(async move {
            // The thread may have been interrupted.
            drop(sender.send(join_all(calls.iter().map(|call| caller.call(call))).await));
        });
        AwaitedCalls { results, task: task.abort_handle() }
    }

    /// Starts calls whose outcomes arrive in the inbox, with their numbers.
    ///
    /// All calls are passed to the connection's thread together, because waking that thread takes longer than a call,
    /// and because the calls can then share one write to the socket.
    pub fn start(&self, calls: Vec<(u64, UnaryCall)>) {
        let mut started = lock(&self.started);
        let prepare = |(number, call): (u64, UnaryCall)| {
            let (caller, inbox) = (Arc::clone(&self.caller), Arc::clone(&self.inbox));
            let (future, handle) = abortable(async move {
                let result = caller.call(&call).await;
                inbox.push_outcome(CallOutcome { number, result });
            });
            started.insert(number, handle);
            future
        };
        let futures: Vec<_> = calls.into_iter().map(prepare).collect();
        self.runtime.spawn(async move { futures.into_iter().for_each(|future| drop(tokio::spawn(future))) });
    }

    /// Cancels a call of `start`. Its outcome may have arrived already.
    pub fn cancel(&self, number: u64) {
        lock(&self.started).remove(&number).iter().for_each(AbortHandle::abort);
    }

    /// Returns a descriptor that is readable while there are outcomes to take.
    pub fn descriptor(&self) -> RawFd {
        self.inbox.descriptor()
    }

    /// Takes the outcomes that have arrived since the last call.
    pub fn take(&self) -> Vec<CallOutcome> {
        let (outcomes, mut started) = (self.inbox.take().outcomes, lock(&self.started));
        outcomes.iter().for_each(|outcome| drop(started.remove(&outcome.number)));
        outcomes
    }
}

impl Drop for UnaryClient {
    fn drop(&mut self) {
        lock(&self.started).values().for_each(AbortHandle::abort);
    }
}

impl AwaitedCalls {
    /// Returns the results in the order of the calls; `None` if they are not complete after this time.
    ///
    /// Errors: the thread of the connection has panicked.
    pub fn wait(&mut self, time: Duration) -> io::Result<Option<Vec<Result<Bytes, CallError>>>> {
        match self.results.recv_timeout(time) {
            Ok(results) => Ok(Some(results)),
            Err(mpsc::RecvTimeoutError::Timeout) => Ok(None),
            Err(mpsc::RecvTimeoutError::Disconnected) => Err(io::Error::other("the calls have ended without a result")),
        }
    }
}

impl Drop for AwaitedCalls {
    fn drop(&mut self) {
        self.task.abort();
    }
}
