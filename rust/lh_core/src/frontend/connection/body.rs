//! Streams the bodies of responses: one message with trailers, nothing (errors are in the headers), tasks, or health.

use std::{
    pin::Pin,
    task::{Context, Poll},
};

use bytes::Bytes;
use http::{HeaderMap, HeaderValue};
use http_body::{Body, Frame};
use tonic::Status;

use crate::frontend::{
    hot::{poll_task::PollBody, session::SessionBody},
    status,
};

/// Body of a response of the frontend.
#[derive(Default)]
pub enum ResponseBody {
    /// Nothing more to send, or a response that consists of headers.
    #[default]
    Empty,
    /// One framed message, then trailers.
    Message(Bytes),
    /// The trailers of a successful call.
    Trailers,
    /// The stream of `PollTask`.
    TaskStream(Box<PollBody>),
    /// The stream of `WorkerSession`.
    Session(Box<SessionBody>),
    /// A response of the health service.
    Health(tonic::body::Body),
}

/// Returns trailers with status OK.
pub fn ok_trailers() -> HeaderMap {
    let mut trailers = HeaderMap::with_capacity(1);
    trailers.insert(Status::GRPC_STATUS, HeaderValue::from_static("0"));
    trailers
}

/// Returns trailers with the reason why a stream ended.
pub fn error_trailers(status: Status) -> HeaderMap {
    let status = status::truncate(status);
    let mut trailers = HeaderMap::with_capacity(3);
    if status.add_header(&mut trailers).is_err() {
        // This fails only if the text is no valid header value. The code must still arrive.
        trailers.insert(Status::GRPC_STATUS, HeaderValue::from(status.code() as i32));
    }
    trailers
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let body = self.get_mut();
        match body {
            Self::Empty => Poll::Ready(None),
            Self::Message(_) => {
                let Self::Message(message) = std::mem::replace(body, Self::Trailers) else { unreachable!() };
                Poll::Ready(Some(Ok(Frame::data(message))))
            }
            Self::Trailers => {
                *body = Self::Empty;
                Poll::Ready(Some(Ok(Frame::trailers(ok_trailers()))))
            }
            Self::TaskStream(polls) => polls.poll_frame(context).map(|frame| frame.map(Ok)),
            Self::Session(session) => session.poll_frame(context).map(|frame| frame.map(Ok)),
            Self::Health(health) => Pin::new(health).poll_frame(context),
        }
    }

    fn is_end_stream(&self) -> bool {
        match self {
            Self::Empty => true,
            Self::Message(_) | Self::Trailers | Self::TaskStream(_) | Self::Session(_) => false,
            Self::Health(health) => health.is_end_stream(),
        }
    }
}
