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
    /// Serialized responses of the current stream.
    pub responses: Vec<Bytes>,
    /// Outcomes of finished calls.
    pub outcomes: Vec<CallOutcome>,
    /// End of the current stream, after these responses: empty = without an error, otherwise code and message.
    pub stream_end: Option<String>,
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
    stream: u64,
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

    /// Starts a new stream and returns its number. Items of earlier streams are dropped from now on.
    pub fn begin_stream(&self) -> u64 {
        let mut state = lock(&self.state);
        state.stream += 1;
        state.batch.responses.clear();
        state.batch.stream_end = None;
        state.stream
    }

    /// Adds a response of a stream.
    pub fn push_response(&self, stream: u64, response: Bytes) {
        self.update(|state| {
            let is_current = state.stream == stream;
            if is_current {
                state.batch.responses.push(response);
            }
            is_current
        });
    }

    /// Records the end of a stream, with an empty `error` if there was none.
    pub fn push_stream_end(&self, stream: u64, error: String) {
        self.update(|state| {
            let is_current = state.stream == stream;
            if is_current {
                state.batch.stream_end = Some(error);
            }
            is_current
        });
    }

    /// Adds the outcome of a call.
    pub fn push_outcome(&self, outcome: CallOutcome) {
        self.update(|state| {
            state.batch.outcomes.push(outcome);
            true
        });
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

    fn update(&self, change: impl FnOnce(&mut ReceiveState) -> bool) {
        let mut state = lock(&self.state);
        if change(&mut state) && !state.is_signalled {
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
        let stream = inbox.begin_stream();
        inbox.push_response(stream, Bytes::from_static(b"a"));
        inbox.push_response(stream, Bytes::from_static(b"b"));
        inbox.push_outcome(CallOutcome { number: 7, result: Ok(Bytes::new()) });
        inbox.push_stream_end(stream, String::new());
        let batch = inbox.take();
        assert_eq!(batch.responses, [Bytes::from_static(b"a"), Bytes::from_static(b"b")]);
        assert_eq!(batch.outcomes, [CallOutcome { number: 7, result: Ok(Bytes::new()) }]);
        assert_eq!(batch.stream_end, Some(String::new()));
        assert!((&inbox.read).read(&mut [0]).is_err(), "still readable");
        assert_eq!(inbox.take(), ReceivedItems::default());
    }

    /// A replaced stream adds nothing to the batch, because its polls have been returned already.
    #[test]
    fn items_of_replaced_streams_are_dropped() {
        let inbox = ReceiveBuffer::new().unwrap();
        let replaced = inbox.begin_stream();
        inbox.push_response(replaced, Bytes::from_static(b"a"));
        inbox.begin_stream();
        inbox.push_response(replaced, Bytes::from_static(b"b"));
        inbox.push_stream_end(replaced, "Cancelled: ".into());
        assert_eq!(inbox.take(), ReceivedItems::default());
    }
}
