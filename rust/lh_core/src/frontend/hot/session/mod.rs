//! Handles `WorkerSession`, the one stream of a worker process (04/TW-34l).
//!
//! * `streams` has the poll streams of the session.
//! * `calls` has its reports, progress and watches, which the handlers of the unary RPCs execute.
//! * `attempts` has the attempts for which its heartbeats count.
//! * `claims` finds the attempts that a broken session has lost.
//!
//! Like a poll stream, a session has no task of its own: HTTP/2 polls the response body, which does all the work. So
//! nothing is read from a worker that does not read, and its session holds no more memory than it had.

mod attempts;
mod calls;
mod claims;
mod streams;

use std::{
    net::IpAddr,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use http::HeaderMap;
use http_body::Frame;
use hyper::body::Incoming;
use lh_machine::admin::{SessionStatus, WorkerSessionRequest, WorkerSessionResponse};
use tokio::time::{Sleep, sleep};
use tonic::{Code, Status};
use tonic_types::StatusExt;

pub use self::claims::reconcile_claims;
use self::{attempts::HeldAttempts, calls::SessionCalls, streams::SessionStreams};
use crate::frontend::{
    Caller, Frontend,
    caller::{
        audit::CallAudit,
        identity::{ConnectionInfo, IdentityChange},
        stream_token::StreamToken,
    },
    connection::{
        body::{ResponseBody, error_trailers, ok_trailers},
        frames::{EncodedFrames, FrameReader},
    },
    hot::decode,
    limits,
    outgoing_responses::ResponseSender,
    routes, status,
};

/// Requests that a session may read before it yields to other tasks.
const REQUESTS_PER_TURN: usize = 16;

/// Opens the session of an authorized caller, which has sent these headers on this connection.
pub fn open(
    frontend: Arc<Frontend>,
    caller: Caller,
    (connection, headers): (&ConnectionInfo, HeaderMap),
    requests: FrameReader<Incoming>,
    response_sender: ResponseSender,
    audit: Option<Arc<CallAudit>>,
) -> ResponseBody {
    let mut is_stopping = frontend.ends_watches.subscribe();
    let token = connection.stream_token(&headers, &caller);
    let origin = Arc::new(SessionOrigin { frontend, caller, address: connection.address });
    ResponseBody::Session(Box::new(SessionBody {
        headers,
        token,
        audit,
        // Ready at once, because the permissions may have changed since the caller was authorized.
        identity_change: Box::pin(std::future::ready(())),
        shutdown: Box::pin(async move { drop(is_stopping.wait_for(|is_stopping| *is_stopping).await) }),
        requests: Some(requests),
        held_request: None,
        silence: None,
        ping_timeout: None,
        owes_pong: false,
        streams: SessionStreams::new(origin.clone()),
        calls: SessionCalls::new(origin.clone()),
        attempts: HeldAttempts::default(),
        origin,
        response_sender,
        is_greeted: false,
        has_ended: false,
    }))
}

/// The server and the caller of a session.
struct SessionOrigin {
    frontend: Arc<Frontend>,
    caller: Caller,
    address: IpAddr,
}

impl SessionOrigin {
    /// Converts the error of a stream or a call. The audit log records a refusal under the name of its RPC.
    fn to_session_status(&self, rpc: &str, request: &Bytes, error: Status) -> SessionStatus {
        let route = || routes::find(rpc).or_else(|| routes::find_admin(&format!("{}{rpc}", routes::ADMIN_PATH)));
        if error.code() == Code::PermissionDenied
            && let (Some(queue), Some(route)) = (&self.frontend.parts.audit, route())
        {
            let audit = CallAudit::new(queue.clone(), route, self.caller.audit_caller(self.address));
            audit.set_request(request);
            audit.set_refusal(&error);
        }
        let delay = error.get_details_retry_info().and_then(|info| info.retry_delay).unwrap_or_default();
        let error = status::truncate(error);
        SessionStatus {
            code: error.code() as i32,
            message: error.message().to_owned(),
            retry_delay_ms: u32::try_from(delay.as_millis()).unwrap_or(u32::MAX),
        }
    }
}

/// Both directions of a session.
pub struct SessionBody {
    origin: Arc<SessionOrigin>,
    headers: HeaderMap,
    /// The token that must be valid for each task, call and heartbeat of an attempt; `None` if callers need none.
    token: Option<StreamToken>,
    audit: Option<Arc<CallAudit>>,
    identity_change: IdentityChange,
    shutdown: Pin<Box<dyn Future<Output = ()> + Send>>,
    /// The requests; `None` once the worker has closed its side.
    requests: Option<FrameReader<Incoming>>,
    /// A request that waits for the check of the token.
    held_request: Option<WorkerSessionRequest>,
    /// Ends when the worker has stopped sending heartbeats. A dead process may leave its connection open.
    silence: Option<Pin<Box<Sleep>>>,
    /// Ends when the worker has stopped sending pings. Unlike heartbeats, pings stop while its event loop is blocked.
    ping_timeout: Option<Pin<Box<Sleep>>>,
    owes_pong: bool,
    streams: SessionStreams,
    calls: SessionCalls,
    attempts: HeldAttempts,
    response_sender: ResponseSender,
    is_greeted: bool,
    has_ended: bool,
}

impl SessionBody {
    /// Returns the next response, or the trailers that end the session.
    pub fn poll_frame(&mut self, context: &mut Context<'_>) -> Poll<Option<Frame<Bytes>>> {
        if self.has_ended {
            return Poll::Ready(None);
        }
        let trailers = match ready!(self.poll_response(context)) {
            Ok(Some(response)) => return Poll::Ready(Some(Frame::data(response))),
            Ok(None) => ok_trailers(),
            Err(error) => {
                self.audit.iter().for_each(|audit| audit.set_refusal(&error));
                error_trailers(error)
            }
        };
        self.has_ended = true;
        Poll::Ready(Some(Frame::trailers(trailers)))
    }

    /// Returns everything that is ready as one response; `None` when a session without further requests is done.
    ///
    /// After an error, the worker repeats its unanswered reports, which is harmless (04/TW-39).
    fn poll_response(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<Bytes>, Status>> {
        let mut response = WorkerSessionResponse::default();
        // The first response is empty and is sent at once. It shows the worker that the session is open.
        if std::mem::replace(&mut self.is_greeted, true) {
            if self.shutdown.as_mut().poll(context).is_ready() {
                return Poll::Ready(Err(status::shutting_down()));
            }
            self.recheck_permissions(context)?;
            ready!(self.read_requests(context))?;
            if self.silence.take_if(|silence| silence.as_mut().poll(context).is_ready()).is_some() {
                self.streams.on_silence();
            }
            if self.ping_timeout.take_if(|timeout| timeout.as_mut().poll(context).is_ready()).is_some() {
                self.streams.half_close_all();
            }
            if self.streams.poll_deliveries(context) {
                ready!(self.poll_token(context))?;
            }
            response.pong = std::mem::take(&mut self.owes_pong);
            self.calls.poll_results(context, &mut self.attempts, &mut response);
            self.streams.respond(context, &mut self.attempts, &mut response);
            if response == WorkerSessionResponse::default() {
                let is_done = self.requests.is_none() && self.streams.is_empty() && self.calls.is_empty();
                return if is_done { Poll::Ready(Ok(None)) } else { Poll::Pending };
            }
        }
        Poll::Ready(self.response_sender.send(EncodedFrames::encode(&response), true).map(Some))
    }

    fn poll_token(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Status>> {
        self.token.as_mut().map_or(Poll::Ready(Ok(())), |token| token.poll_valid(context))
    }

    /// Ends the session if its principal has changed in any way (08/G-2). The next session gets the new rights.
    fn recheck_permissions(&mut self, context: &mut Context<'_>) -> Result<(), Status> {
        let SessionOrigin { frontend, caller, .. } = &*self.origin;
        while self.identity_change.as_mut().poll(context).is_ready() {
            // Subscribes first, so that no change is missed.
            self.identity_change = frontend.parts.identities.on_change();
            if frontend.parts.identities.caller(caller.authenticated_identity(), &self.headers)?.principal
                != caller.principal
            {
                return Err(status::permissions_changed());
            }
            self.streams.recheck_admission();
        }
        Ok(())
    }

    /// Handles the requests that have arrived. It is pending only while the token is checked.
    fn read_requests(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Status>> {
        for _ in 0..REQUESTS_PER_TURN {
            if self.held_request.is_none() {
                let Some(requests) = &mut self.requests else { return Poll::Ready(Ok(())) };
                let Poll::Ready(message) = requests.poll_next(context) else { return Poll::Ready(Ok(())) };
                match message? {
                    Some(message) => self.held_request = Some(decode("WorkerSession", message)?),
                    None => {
                        self.requests = None;
                        self.streams.half_close_all();
                    }
                }
            }
            let has_calls = self.held_request.as_ref().is_some_and(|request| !request.calls.is_empty());
            if has_calls || !self.attempts.is_empty() {
                ready!(self.poll_token(context))?;
            }
            if let Some(request) = self.held_request.take() {
                self.handle(request)?;
            }
        }
        context.waker().wake_by_ref();
        Poll::Ready(Ok(()))
    }

    fn handle(&mut self, request: WorkerSessionRequest) -> Result<(), Status> {
        let WorkerSessionRequest { streams, calls, cancelled_calls, heartbeat_seconds, ping } = request;
        if ping {
            self.ping_timeout = Some(Box::pin(sleep(limits::SESSION_PING_TIMEOUT)));
            self.owes_pong = true;
        }
        for call in calls {
            self.calls.start(call)?;
        }
        cancelled_calls.into_iter().for_each(|number| self.calls.cancel(number));
        for change in streams {
            self.streams.change(change, &mut self.attempts)?;
        }
        if let Some(sent_seconds) = heartbeat_seconds {
            self.silence = Some(Box::pin(sleep(limits::SESSION_SILENCE)));
            self.streams.on_heartbeat();
            self.attempts.take_due().for_each(|attempt| self.calls.start_heartbeat(attempt, sent_seconds));
        }
        self.attempts.check_count()
    }
}
