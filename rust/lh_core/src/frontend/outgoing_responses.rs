//! Tracks large responses until they are sent. They count against the memory limit of calls, and a client that does not
//! read them is disconnected, which ends all its calls.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use bytes::Bytes;
use tokio::{
    sync::{Notify, watch},
    time::{Instant, sleep},
};
use tonic::Status;

use crate::frontend::{
    call_memory::{CallMemory, MemoryReservation},
    connection::frames::EncodedFrames,
    limits, status,
};

/// Large messages that HTTP/2 has not sent yet.
#[derive(Debug)]
pub struct OutgoingResponses {
    call_memory: Arc<CallMemory>,
    unsent: Mutex<UnsentResponses>,
}

#[derive(Debug, Default)]
struct UnsentResponses {
    /// Time of each message and the signal that closes its connection, by number and hence by age.
    messages: BTreeMap<u64, (Instant, Arc<Notify>)>,
    last_number: u64,
}

impl OutgoingResponses {
    /// Creates an empty set, whose messages reserve memory of `call_memory`.
    pub fn new(call_memory: Arc<CallMemory>) -> Self {
        Self { call_memory, unsent: Mutex::default() }
    }

    fn lock(&self) -> MutexGuard<'_, UnsentResponses> {
        // No code that can panic runs under the lock.
        self.unsent.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Disconnects clients that do not read. Runs until its task is aborted.
    pub async fn close_slow_readers(self: Arc<Self>) {
        loop {
            sleep(limits::SLOW_READER_CHECK_INTERVAL).await;
            let unsent = self.lock();
            let overdue = |since: &Instant| since.elapsed() >= limits::SLOW_READER_DEADLINE;
            unsent
                .messages
                .values()
                .take_while(|(since, _)| overdue(since))
                .for_each(|(_, disconnect)| disconnect.notify_one());
        }
    }
}

/// Sends the responses of one connection.
#[derive(Clone, Debug)]
pub struct ResponseSender {
    outgoing: Arc<OutgoingResponses>,
    /// Closes the connection.
    disconnect: Arc<Notify>,
    /// Has one receiver for each [`OwedResponse`].
    owed: watch::Sender<()>,
}

/// Marks a response that is still being produced or sent. See [`ResponseSender::all_sent`].
#[derive(Debug)]
pub struct OwedResponse {
    _receiver: watch::Receiver<()>,
}

impl ResponseSender {
    /// Creates the sender of a connection that closes when `disconnect` is notified.
    pub fn new(outgoing: Arc<OutgoingResponses>, disconnect: Arc<Notify>) -> Self {
        Self { outgoing, disconnect, owed: watch::Sender::new(()) }
    }

    /// Notes that the client waits for a response, until the result is dropped.
    pub fn owe(&self) -> OwedResponse {
        OwedResponse { _receiver: self.owed.subscribe() }
    }

    /// Waits until no response is owed.
    pub async fn all_sent(&self) {
        self.owed.closed().await;
    }

    /// Returns the message as it must be sent, and tracks it if it is large. Errors: `RESOURCE_EXHAUSTED` if large
    /// messages take too much memory, except for a response that `must_send` because its request has taken effect.
    pub fn send(&self, message: EncodedFrames, must_send: bool) -> Result<Bytes, Status> {
        let bytes = message.into_bytes();
        if bytes.len() < limits::LARGE_MESSAGE_BYTES {
            return Ok(bytes);
        }
        let reserved = self.outgoing.call_memory.reserve_message(bytes.len(), must_send);
        let reservation = reserved.map_err(|error| status::from_shard_error(&error))?;
        let mut unsent = self.outgoing.lock();
        unsent.last_number += 1;
        let number = unsent.last_number;
        unsent.messages.insert(number, (Instant::now(), self.disconnect.clone()));
        drop(unsent);
        Ok(Bytes::from_owner(TrackedResponse {
            bytes,
            number,
            outgoing: self.outgoing.clone(),
            _reservation: reservation,
            _owed: self.owe(),
        }))
    }
}

/// A large message, until HTTP/2 drops it because it was sent or its stream has ended.
struct TrackedResponse {
    bytes: Bytes,
    number: u64,
    outgoing: Arc<OutgoingResponses>,
    _reservation: MemoryReservation,
    _owed: OwedResponse,
}

impl AsRef<[u8]> for TrackedResponse {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for TrackedResponse {
    fn drop(&mut self) {
        self.outgoing.lock().messages.remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn message(bytes: usize) -> EncodedFrames {
        EncodedFrames::from_serialized(&vec![7; bytes])
    }

    /// Only large messages reserve memory. Beyond the limit they are refused unless their request has taken effect.
    #[tokio::test]
    async fn large_messages_are_counted() {
        let call_memory = CallMemory::new(0, Default::default());
        let outgoing = Arc::new(OutgoingResponses::new(call_memory.clone()));
        let sender = ResponseSender::new(outgoing.clone(), Arc::default());
        let small = sender.send(message(10), false).unwrap();
        assert_eq!((small.len(), call_memory.used()), (15, 0));
        let large = sender.send(message(limits::MAX_MESSAGE_BYTES - 5), false).unwrap();
        assert_eq!(call_memory.used(), limits::MAX_MESSAGE_BYTES);
        let error = sender.send(message(limits::LARGE_MESSAGE_BYTES), false).unwrap_err();
        assert_eq!(error.code(), tonic::Code::ResourceExhausted);
        assert!(!error.details().is_empty(), "08/Q-8: the client may retry");
        let done = sender.send(message(limits::LARGE_MESSAGE_BYTES), true).unwrap();
        drop((large, done));
        assert_eq!((call_memory.used(), outgoing.lock().messages.len()), (0, 0));
    }

    /// A connection is closed when its oldest large message has waited too long, and not before.
    #[tokio::test(start_paused = true)]
    async fn clients_that_do_not_read_are_disconnected() {
        let outgoing = Arc::new(OutgoingResponses::new(CallMemory::new(usize::MAX, Default::default())));
        let (slow, quick) = (Arc::new(Notify::new()), Arc::new(Notify::new()));
        let unread = ResponseSender::new(outgoing.clone(), slow.clone())
            .send(message(limits::LARGE_MESSAGE_BYTES), false)
            .unwrap();
        let read = ResponseSender::new(outgoing.clone(), quick.clone())
            .send(message(limits::LARGE_MESSAGE_BYTES), false)
            .unwrap();
        tokio::spawn(outgoing.close_slow_readers());
        drop(read);
        let start = Instant::now();
        slow.notified().await;
        assert!(start.elapsed() >= limits::SLOW_READER_DEADLINE);
        assert!(start.elapsed() < limits::SLOW_READER_DEADLINE + 2 * limits::SLOW_READER_CHECK_INTERVAL);
        let never = tokio::time::timeout(limits::SLOW_READER_DEADLINE, quick.notified()).await;
        assert!(never.is_err(), "it has read everything");
        drop(unread);
    }
}
