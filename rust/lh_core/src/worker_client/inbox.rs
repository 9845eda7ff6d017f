//! Buffers what a connection receives, until the event loop takes it in batches.

use std::{
    io::{self, Read, Write},
    os::{
        fd::{AsRawFd, RawFd},
        unix::net::UnixStream,
    },
    sync::Mutex,
};

use bytes::Bytes;

use super::{CallError, lock};

/// Outcome of a unary call.
#[derive(Debug, PartialEq)]
pub struct CallOutcome {
    /// Number with which the call was started.
    pub number: u64,
    /// The serialized response.
    pub result: Result<Bytes, CallError>,
}

/// Everything that was received since the last call.
#[derive(Debug, Default, PartialEq)]
pub struct ReceivedItems {
    /// Serialized responses of the session.
    pub responses: Vec<Bytes>,
    /// Outcomes of finished calls.
    pub outcomes: Vec<CallOutcome>,
    /// Why the session has ended after these responses, if it has.
    pub end: Option<CallError>,
}

/// A batch of received items, and a socket that is readable while the batch is not empty.
pub struct ReceiveBuffer {
    state: Mutex<ReceiveState>,
    read: UnixStream,
    write: UnixStream,
}

#[derive(Default)]
struct ReceiveState {
    batch: ReceivedItems,
    is_signalled: bool,
}

impl ReceiveBuffer {
    /// Creates an empty buffer. Errors: no file descriptors left.
    pub fn new() -> io::Result<Self> {
        let (read, write) = UnixStream::pair()?;
        read.set_nonblocking(true)?;
        write.set_nonblocking(true)?;
        Ok(Self { state: Mutex::default(), read, write })
    }

    /// Returns the descriptor of the socket's reading end.
    pub fn descriptor(&self) -> RawFd {
        self.read.as_raw_fd()
    }

    /// Adds a response of the session.
    pub fn push_response(&self, response: Bytes) {
        self.update(|batch| batch.responses.push(response));
    }

    /// Records the end of the session.
    pub fn push_end(&self, error: CallError) {
        self.update(|batch| batch.end = Some(error));
    }

    /// Adds the outcome of a call.
    pub fn push_outcome(&self, outcome: CallOutcome) {
        self.update(|batch| batch.outcomes.push(outcome));
    }

    /// Takes everything; the socket is not readable afterwards.
    pub fn take(&self) -> ReceivedItems {
        let mut state = lock(&self.state);
        if state.is_signalled {
            // The socket never contains more than one byte.
            let _ = (&self.read).read(&mut [0]);
            state.is_signalled = false;
        }
        std::mem::take(&mut state.batch)
    }

    fn update(&self, change: impl FnOnce(&mut ReceivedItems)) {
        let mut state = lock(&self.state);
        change(&mut state.batch);
        if !state.is_signalled {
            // Cannot block, because there is at most one byte in the socket, nor fail, because both ends live as long
            // as `self`.
            state.is_signalled = (&self.write).write(&[1]).is_ok();
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    /// Items that arrive between two calls form one batch, which is signalled once.
    #[test]
    fn one_signal_for_a_batch() {
        let inbox = ReceiveBuffer::new().unwrap();
        inbox.push_response(Bytes::from_static(b"a"));
        inbox.push_response(Bytes::from_static(b"b"));
        inbox.push_outcome(CallOutcome { number: 7, result: Ok(Bytes::new()) });
        inbox.push_end(tonic::Status::aborted("end").into());
        let batch = inbox.take();
        assert_eq!(batch.responses, [Bytes::from_static(b"a"), Bytes::from_static(b"b")]);
        assert_eq!(batch.outcomes, [CallOutcome { number: 7, result: Ok(Bytes::new()) }]);
        assert_eq!(batch.end.unwrap().code, tonic::Code::Aborted);
        assert!((&inbox.read).read(&mut [0]).is_err(), "still readable");
        assert_eq!(inbox.take(), ReceivedItems::default());
    }
}
