//! Encodes and decodes gRPC frames: five bytes (compression flag, length) before each message. Messages stay
//! serialized, so that hot handlers decode them and cold ones pass them through.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use http_body::Body;
use lh_proto::Codec;
use tonic::Status;

use crate::frontend::{
    call_memory::MemoryReservation,
    caller::{audit::CallAudit, authorization::NameFilter},
    limits,
    oversized_report::ReportTruncator,
    status,
};

/// Compression flag and length.
const HEADER_BYTES: usize = 5;

/// Messages with their frame headers, ready to be sent; usually one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EncodedFrames(Bytes);

impl EncodedFrames {
    /// A message without fields.
    pub const EMPTY: Self = Self(Bytes::from_static(&[0; HEADER_BYTES]));

    /// Encodes a message.
    pub fn encode(message: &impl Codec) -> Self {
        let mut frames = FrameBuffer::default();
        frames.push(message);
        frames.into_frames()
    }

    /// Frames a serialized message.
    pub fn from_serialized(message: &[u8]) -> Self {
        let mut buffer = Vec::new();
        put_header(&mut buffer, message.len());
        buffer.put_slice(message);
        Self(buffer.into())
    }

    /// Returns the serialized message of a unary response.
    pub fn message(&self) -> &[u8] {
        &self.0[HEADER_BYTES..]
    }

    /// Returns headers and messages.
    pub fn into_bytes(self) -> Bytes {
        self.0
    }
}

/// Collects messages of one stream that are sent together, because HTTP/2 spends more on each chunk that it gets than
/// it costs to encode a message.
#[derive(Debug, Default)]
pub struct FrameBuffer(Vec<u8>);

impl FrameBuffer {
    /// Appends a message.
    pub fn push(&mut self, message: &impl Codec) {
        put_header(&mut self.0, message.encoded_len());
        message.append_to(&mut self.0);
    }

    /// Returns the length in bytes.
    pub fn byte_len(&self) -> usize {
        self.0.len()
    }

    /// Returns all messages.
    pub fn into_frames(self) -> EncodedFrames {
        EncodedFrames(self.0.into())
    }
}

/// Appends the header of a message of this length, and reserves space for the message.
fn put_header(buffer: &mut Vec<u8>, length: usize) {
    buffer.reserve(HEADER_BYTES + length);
    buffer.put_u8(0);
    buffer.put_u32(u32::try_from(length).expect("a message of 4 GiB cannot be built"));
}

/// Splits the body of a request into messages.
pub struct FrameReader<B> {
    body: B,
    /// The last DATA frame, as long as it contains complete messages.
    received_data: Bytes,
    /// The beginning of an incomplete message; empty while `received_data` is not.
    buffer: BytesMut,
    is_half_closed: bool,
    /// Memory of the call.
    reservation: MemoryReservation,
    /// Set if the caller's rights cover only some definitions, such as the TaskDefs whose names have a certain prefix.
    name_filter: Option<NameFilter>,
    audit: Option<Arc<CallAudit>>,
}

impl<B: Body<Data = Bytes> + Unpin> FrameReader<B> {
    /// Creates a reader at the start of a body.
    pub fn new(body: B, reservation: MemoryReservation) -> Self {
        Self {
            body,
            received_data: Bytes::new(),
            buffer: BytesMut::new(),
            is_half_closed: false,
            reservation,
            name_filter: None,
            audit: None,
        }
    }

    /// Makes the reader refuse messages that name a definition which the filter does not allow.
    pub fn with_name_filter(self, name_filter: Option<NameFilter>) -> Self {
        Self { name_filter, ..self }
    }

    /// Records the messages in the audit of the call.
    pub fn with_audit(self, audit: Option<Arc<CallAudit>>) -> Self {
        Self { audit, ..self }
    }

    /// Returns the body, of which nothing must have been read.
    pub fn into_body(self) -> B {
        self.body
    }

    /// Returns the next message; `None` when the client has closed its side. Errors: too large (08/X-1), compressed,
    /// incomplete, connection lost, not enough memory now (08/Q-8).
    pub fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<Bytes>, Status>> {
        loop {
            if let Some(message) = self.take_message()? {
                if let Some(audit) = &self.audit {
                    audit.set_request(&message);
                }
                self.name_filter.as_ref().map_or(Ok(()), |filter| filter.check(&message))?;
                return Poll::Ready(Ok(Some(message)));
            }
            if self.is_half_closed {
                let remaining = self.buffer.len();
                self.buffer.clear();
                return Poll::Ready(if remaining == 0 {
                    Ok(None)
                } else {
                    Err(status::protocol_error("The request ends inside a message"))
                });
            }
            std::task::ready!(self.poll_body(context))?;
        }
    }

    /// Reads the next frame of the body, or records that the client has closed its side.
    fn poll_body(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Status>> {
        match std::task::ready!(Pin::new(&mut self.body).poll_frame(context)) {
            Some(Ok(frame)) => {
                if let Ok(data) = frame.into_data() {
                    let buffered = self.buffered_bytes().len() + data.len();
                    self.reservation.grow_to(buffered).map_err(|error| status::from_shard_error(&error))?;
                    self.append(data);
                }
            }
            Some(Err(_)) => return Poll::Ready(Err(Status::cancelled("The client disconnected"))),
            None => self.is_half_closed = true,
        }
        self.is_half_closed = self.is_half_closed || self.body.is_end_stream();
        Poll::Ready(Ok(()))
    }

    /// Stores received bytes. Usually one DATA frame is one message, whose bytes are then used without a copy.
    fn append(&mut self, data: Bytes) {
        if self.buffered_bytes().is_empty() {
            self.received_data = data;
        } else {
            self.start_partial_message();
            self.buffer.extend_from_slice(&data);
        }
    }

    /// Returns the received bytes that no message has taken yet.
    fn buffered_bytes(&self) -> &[u8] {
        if self.received_data.is_empty() { &self.buffer } else { &self.received_data }
    }

    /// Moves the beginning of an incomplete message to the buffer, where the rest can be appended.
    fn start_partial_message(&mut self) {
        if !self.received_data.is_empty() {
            let data = std::mem::take(&mut self.received_data);
            self.buffer = data.try_into_mut().unwrap_or_else(|shared| BytesMut::from(&shared[..]));
        }
    }

    /// Takes a complete message from the start of the received bytes.
    fn take_message(&mut self) -> Result<Option<Bytes>, Status> {
        // `length` is the size that the header announces. The rest of the message may not have arrived yet.
        let Some(length) = complete_message_length(self.buffered_bytes())? else {
            self.start_partial_message();
            return Ok(None);
        };
        if self.received_data.len() >= HEADER_BYTES + length {
            self.received_data.advance(HEADER_BYTES);
            return Ok(Some(self.received_data.split_to(length)));
        }
        self.start_partial_message();
        let buffered = self.buffer.len();
        if buffered < HEADER_BYTES + length {
            // The buffer grows with the bytes received, so that a header alone cannot make the server allocate much.
            let max_growth = limits::RECEIVE_BUFFER_BYTES.max(limits::RECEIVE_BUFFER_GROWTH * buffered);
            self.buffer.reserve((HEADER_BYTES + length - buffered).min(max_growth));
            return Ok(None);
        }
        self.buffer.advance(HEADER_BYTES);
        Ok(Some(self.buffer.split_to(length).freeze()))
    }

    /// Reads the only message of a unary request. Returns it with the memory that stays reserved during the call.
    pub async fn read_unary(mut self) -> Result<(Bytes, MemoryReservation), Status> {
        let first = std::future::poll_fn(|context| self.poll_next(context)).await?;
        let Some(message) = first else { return Err(status::protocol_error("The request has no message")) };
        match std::future::poll_fn(|context| self.poll_next(context)).await? {
            None => Ok((message, self.reservation)),
            Some(_) => Err(status::protocol_error("The request has more than one message")),
        }
    }
}

impl<B: Body<Data = Bytes> + Unpin> FrameReader<B> {
    /// Reads the only message of a ReportTask. If it is too large, its long fields are shortened (04/TW-49).
    pub async fn read_task_report(mut self) -> Result<(Bytes, MemoryReservation), Status> {
        while self.buffered_bytes().len() < HEADER_BYTES && !self.is_half_closed {
            std::future::poll_fn(|context| self.poll_body(context)).await?;
        }
        match parse_frame_header(self.buffered_bytes()) {
            Some((0, length)) if length > limits::MAX_MESSAGE_BYTES => {
                Box::pin(self.read_oversized_report(length)).await
            }
            _ => self.read_unary().await,
        }
    }

    async fn read_oversized_report(mut self, mut remaining: usize) -> Result<(Bytes, MemoryReservation), Status> {
        self.start_partial_message();
        self.buffer.advance(HEADER_BYTES);
        let mut truncator = ReportTruncator::default();
        loop {
            let data = self.buffer.split_to(remaining.min(self.buffer.len()));
            remaining -= data.len();
            truncator.push(&data)?;
            self.reservation.grow_to(truncator.buffered_bytes()).map_err(|error| status::from_shard_error(&error))?;
            if remaining == 0 {
                return Ok((truncator.finish()?, self.reservation));
            }
            if self.is_half_closed {
                return Err(status::protocol_error("The request ends inside a message"));
            }
            std::future::poll_fn(|context| self.poll_body(context)).await?;
            self.start_partial_message();
        }
    }
}

/// Returns compression flag and length of the message at the start of the buffer.
fn parse_frame_header(buffer: &[u8]) -> Option<(u8, usize)> {
    let [flag, length @ ..] = buffer.first_chunk::<HEADER_BYTES>()?;
    Some((*flag, u32::from_be_bytes(*length) as usize))
}

/// Returns the length that the message at the start of `bytes` will have once it is complete, or `None` if its header
/// has not arrived. Refuses a message that is too large or compressed.
fn complete_message_length(bytes: &[u8]) -> Result<Option<usize>, Status> {
    let Some((flag, length)) = parse_frame_header(bytes) else { return Ok(None) };
    if length > limits::MAX_MESSAGE_BYTES {
        return Err(status::message_too_large(length));
    }
    match flag {
        0 => Ok(Some(length)),
        1 => Err(Status::unimplemented("Compressed messages are not accepted")),
        flag => Err(status::protocol_error(format!("Unknown compression flag {flag}"))),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::collections::VecDeque;

    use prost::Message;

    use super::*;
    use crate::frontend::call_memory::CallMemory;

    struct Chunks(VecDeque<Bytes>);
    impl Body for Chunks {
        type Data = Bytes;
        type Error = std::convert::Infallible;
        fn poll_frame(
            mut self: Pin<&mut Self>,
            _context: &mut Context<'_>,
        ) -> Poll<Option<Result<http_body::Frame<Bytes>, Self::Error>>> {
            Poll::Ready(self.0.pop_front().map(|chunk| Ok(http_body::Frame::data(chunk))))
        }
    }

    fn reader(chunks: &[&[u8]]) -> FrameReader<Chunks> {
        let reservation = CallMemory::new(1 << 30, Default::default()).reserve_call().unwrap();
        FrameReader::new(Chunks(chunks.iter().map(|chunk| Bytes::copy_from_slice(chunk)).collect()), reservation)
    }

    #[tokio::test]
    async fn message_in_chunks() {
        let message = reader(&[&[0, 0], &[0, 0, 3, b'a'], b"bc"]).read_unary().await.unwrap().0;
        assert_eq!(&message[..], b"abc");
    }

    #[tokio::test]
    async fn several_messages_in_one_chunk() {
        let mut reader = reader(&[&[0, 0, 0, 0, 1, b'a', 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, b'b']]);
        let mut messages = Vec::new();
        while let Some(message) = std::future::poll_fn(|context| reader.poll_next(context)).await.unwrap() {
            messages.push(message);
        }
        assert_eq!(messages, [&b"a"[..], b"", b"b"]);
    }

    /// 08/X-1: refused with RESOURCE_EXHAUSTED as soon as the length is known; a message of exactly the limit is
    /// accepted.
    #[tokio::test]
    async fn oversized_message() {
        let length = (limits::MAX_MESSAGE_BYTES as u32 + 1).to_be_bytes();
        let error = reader(&[&[0, length[0], length[1], length[2], length[3]]]).read_unary().await.unwrap_err();
        assert_eq!(error.code(), tonic::Code::ResourceExhausted);
        let exact = EncodedFrames::from_serialized(&vec![7; limits::MAX_MESSAGE_BYTES]).into_bytes();
        assert_eq!(reader(&[&exact]).read_unary().await.unwrap().0.len(), limits::MAX_MESSAGE_BYTES);
    }

    #[tokio::test]
    async fn malformed_frames() {
        assert_eq!(reader(&[&[1, 0, 0, 0, 0]]).read_unary().await.unwrap_err().code(), tonic::Code::Unimplemented);
        for broken in [&[2, 0, 0, 0, 0][..], &[0, 0, 0, 0, 9, 1], &[], &[0, 0, 0, 0, 0, 0, 0, 0, 0, 0]] {
            assert_eq!(reader(&[broken]).read_unary().await.unwrap_err().code(), tonic::Code::Internal, "{broken:?}");
        }
    }

    /// 08/Q-8: a message is refused with RetryInfo if there is no memory for it now; an announced length reserves
    /// nothing.
    #[tokio::test]
    async fn messages_without_memory_are_refused() {
        let memory = CallMemory::new(0, Default::default());
        let frame = EncodedFrames::from_serialized(&vec![7; limits::MAX_MESSAGE_BYTES]).into_bytes();
        let reserved = memory.reserve_message(limits::MAX_MESSAGE_BYTES - 1_000, true).unwrap();
        let reader = |chunks: Vec<Bytes>, memory: &std::sync::Arc<CallMemory>| {
            FrameReader::new(Chunks(chunks.into()), memory.reserve_message(0, false).unwrap())
        };
        let error = reader(vec![frame.slice(..100)], &memory).read_unary().await.unwrap_err();
        assert_eq!(error.code(), tonic::Code::Internal, "cut off, and not refused");
        let error = reader(vec![frame.clone()], &memory).read_unary().await.unwrap_err();
        assert_eq!(error.code(), tonic::Code::ResourceExhausted);
        assert!(!error.details().is_empty());
        drop(reserved);
        assert_eq!(memory.used(), 0);
    }

    #[test]
    fn encoding_is_wrapping_the_serialized_message() {
        let message = lh_machine::pb::TaskDefId { name: "charge".into() };
        assert_eq!(EncodedFrames::encode(&message), EncodedFrames::from_serialized(&message.encode_to_vec()));
    }
}
