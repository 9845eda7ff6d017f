//! Checks requests, and dispatches them to their handlers.
//!
//! The first check that fails decides the error, so the order is specified (08 section 1): shutdown, authentication,
//! tenant, permissions, quota and overload. The message is read only after these checks.
//!
//! ```text
//!   Pipeline::start ──► Pipeline::dispatch ──► Frontend::authorize ───┬─► Frontend::dispatch ──► handler of the route
//!   (route, shutdown,                          (tenant, permissions,  └─► Frontend::dispatch_on_call
//!    authentication)                            quota, overload)
//! ```
//!
//! `start` serves the health service and the test clock without these steps. All steps are synchronous, unless the
//! identity provider must be asked for the owner of a token. They return a [`ResponseFuture`], which either has a ready
//! response (a refusal, or the start of a stream) or reads the message and runs the handler.

use std::{
    convert::Infallible,
    pin::Pin,
    sync::{Arc, atomic::Ordering},
    task::{Context, Poll, Waker},
    time::Duration,
};

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode, header, request::Parts, uri::Authority};
use http_body_util::BodyExt;
use hyper::body::{Body, Incoming};
use lh_machine::pb;
use pin_project_lite::pin_project;
use tokio::{
    sync::Semaphore,
    time::{Timeout, timeout},
};
use tonic::{Code, Status};
use tonic_health::pb::health_server::HealthServer;
use tower::Service;

use crate::{
    frontend::{
        Caller, Frontend,
        call_memory::MemoryReservation,
        call_metrics::CallTimer,
        caller::{
            audit::CallAudit,
            authorization::{self, NameFilter},
            identity::{AuthOutcome, ConnectionInfo},
            on_call,
            quotas::ChangeKind,
            stray_workers,
        },
        cold_handler::AuthenticatedIdentity,
        cold_rpc,
        connection::{body::ResponseBody, frames::FrameReader, listener::ListenerContext},
        health::ServerHealth,
        hot, inline_blobs, limits,
        outgoing_responses::{OwedResponse, ResponseSender},
        routes::{self, Handler, HotRpc, ROUTES, Route, RouteClass},
        status, test_clock,
    },
    ports::{NewRunGate, ShardError},
};

/// Path prefix of the standard health service, which is served in addition to the contract (08/H-2).
const HEALTH_PATH: &str = "/grpc.health.v1.Health/";

/// The HTTP/2 service of one connection, which handles all its calls.
#[derive(Clone)]
pub struct Pipeline {
    frontend: Arc<Frontend>,
    health: HealthServer<ServerHealth>,
    response_sender: ResponseSender,
    connection: Arc<ConnectionInfo>,
}

impl Pipeline {
    /// Creates the service of a connection.
    pub fn new(
        frontend: Arc<Frontend>,
        health: HealthServer<ServerHealth>,
        response_sender: ResponseSender,
        connection: Arc<ConnectionInfo>,
    ) -> Self {
        Self { frontend, health, response_sender, connection }
    }

    /// Starts to handle one call. It never fails, because errors are responses.
    pub fn serve(&self, request: Request<Incoming>) -> MeteredResponse {
        let route = request.uri().path().strip_prefix(routes::SERVICE_PATH).and_then(routes::index_of);
        // A poll stream updates its metrics by itself.
        let metered_route = route.filter(|route| ROUTES[*route].handler != Handler::Poll);
        MeteredResponse {
            call: metered_route.map(|route| self.frontend.metrics.start_call(route)),
            // A stopping server waits for the responses that it owes. It owes none to calls that arrive during the
            // stop, because a client that keeps calling must not delay the stop.
            _owed: (!self.frontend.is_stopping()).then(|| self.response_sender.owe()),
            response: self.start(route, request),
        }
    }

    fn start(&self, route: Option<usize>, request: Request<Incoming>) -> ResponseFuture {
        if let Some(refusal) = non_grpc_response(&request) {
            return ResponseFuture::ready(refusal);
        }
        let path = request.uri().path();
        if path.starts_with(HEALTH_PATH) {
            return ResponseFuture::Pending(Box::pin(call_health(self.health.clone(), request)));
        }
        if path.starts_with(test_clock::SERVICE_PATH) {
            return self.call_test_clock(request);
        }
        let Some(route) = route.map(|route| &ROUTES[route]).or_else(|| routes::find_admin(path)) else {
            return self.reject(status::unknown_method(path), request);
        };
        // The workers of LittleHorse's own SDKs try a report three times within a moment, and then drop the result of
        // the task. So reports are accepted even during a shutdown.
        if self.frontend.is_stopping() && !route.is_task_report() {
            return self.reject(status::shutting_down(), request);
        }
        if self.frontend.parts.is_erasing.load(Ordering::Acquire) && !route.forms_cluster() {
            return self.reject(Status::unavailable(status::ERASING), request);
        }
        match self.connection.authenticate(request.headers()) {
            AuthOutcome::Identified(id) => self.dispatch(route, id, request),
            AuthOutcome::Rejected(refusal) => self.reject_with_audit(route, None, refusal, request),
            AuthOutcome::Pending(owner) => {
                // `owner` resolves to the identity behind the call's token, once the identity provider has responded.
                // The call takes memory while it waits.
                let reservation = match self.frontend.call_memory.reserve_call() {
                    Ok(reservation) => reservation,
                    Err(error) => return self.reject(status::from_shard_error(&error), request),
                };
                let pipeline = self.clone();
                ResponseFuture::Pending(Box::pin(async move {
                    let owner = owner.await;
                    drop(reservation);
                    let response = match owner {
                        Ok(id) => pipeline.dispatch(route, Some(id), request),
                        Err(refusal) => pipeline.reject_with_audit(route, None, refusal, request),
                    };
                    match response.await {
                        Ok(response) => response,
                        Err(impossible) => match impossible {},
                    }
                }))
            }
        }
    }

    /// Starts to handle a call of an authenticated caller.
    fn dispatch(
        &self,
        route: &'static Route,
        id: Option<AuthenticatedIdentity>,
        request: Request<Incoming>,
    ) -> ResponseFuture {
        match self.frontend.authorize(route, id.clone(), request.headers()) {
            Ok(call) if call.is_on_call => {
                let (frontend, response_sender) = (self.frontend.clone(), self.response_sender.clone());
                Frontend::dispatch_on_call(frontend, call, request.into_body(), response_sender, &self.connection)
            }
            Ok(call) => Frontend::dispatch(&self.frontend, call, request, &self.response_sender, &self.connection),
            Err(refusal) => self.reject_with_audit(route, id, refusal, request),
        }
    }

    /// Refuses a call before its message is read, and records the refusal in the audit log.
    fn reject_with_audit(
        &self,
        route: &'static Route,
        id: Option<AuthenticatedIdentity>,
        refusal: Status,
        request: Request<Incoming>,
    ) -> ResponseFuture {
        let carries_reports = route.is_task_report() || route.handler == Handler::Session;
        if carries_reports && matches!(refusal.code(), Code::Unavailable | Code::ResourceExhausted) {
            self.frontend.parts.refused_reports.count();
        }
        if let Some(audit) = &self.frontend.parts.audit {
            let mut caller =
                self.frontend.parts.identities.audit_caller(id, request.headers(), self.connection.address);
            if refusal.code() == Code::Unauthenticated {
                // The principal of an unauthenticated caller is unknown.
                caller.principal.clear();
            }
            CallAudit::new(audit.clone(), route, caller).set_refusal(&refusal);
        }
        self.reject(refusal, request)
    }

    fn reject(&self, refusal: Status, request: Request<Incoming>) -> ResponseFuture {
        ResponseFuture::refuse(refusal, request.into_body(), &self.frontend.refused_request_permits)
    }
}

/// The response to one call. Updates the metrics when it is ready.
pub struct MeteredResponse {
    response: ResponseFuture,
    /// Measures the call; `None` for polls, and for calls outside the contract's service.
    call: Option<CallTimer>,
    /// Makes a stopping server wait for this response, until the value is dropped.
    _owed: Option<OwedResponse>,
}

impl Future for MeteredResponse {
    type Output = Result<Response<ResponseBody>, Infallible>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let response = std::task::ready!(Pin::new(&mut self.response).poll(context))?;
        if let Some(mut call) = self.call.take() {
            call.finish(status::code_of(&response));
        }
        Poll::Ready(Ok(response))
    }
}

impl Pipeline {
    /// Handles a call to the test clock. It has no deadline, because it waits for everything that becomes due.
    fn call_test_clock(&self, request: Request<Incoming>) -> ResponseFuture {
        let (frontend, response_sender) = (self.frontend.clone(), self.response_sender.clone());
        let checked = || {
            let path = request.uri().path();
            let method = test_clock::Method::from_path(path).ok_or_else(|| status::unknown_method(path))?;
            // The service exists for tests, which need no authentication.
            let AuthOutcome::Identified(id) = self.connection.authenticate(request.headers()) else {
                return Err(status::unknown_method(path));
            };
            frontend.parts.identities.caller(id, request.headers())?;
            let reservation = frontend.call_memory.reserve_call().map_err(|error| status::from_shard_error(&error))?;
            Ok((method, test_clock::worker_timeout(request.headers())?, reservation))
        };
        let (method, worker_timeout, reservation) = match checked() {
            Ok(checked) => checked,
            Err(status) => {
                return ResponseFuture::refuse(status, request.into_body(), &self.frontend.refused_request_permits);
            }
        };
        ResponseFuture::Pending(Box::pin(async move {
            let response = async {
                let (message, _reservation) = FrameReader::new(request.into_body(), reservation).read_unary().await?;
                response_sender.send(test_clock::handle(&frontend, method, worker_timeout, message).await?, true)
            };
            response.await.map_or_else(status::error_response, |message| grpc_response(ResponseBody::Message(message)))
        }))
    }
}

/// A call that has passed all checks which need no request message.
struct AuthorizedCall {
    route: &'static Route,
    caller: Caller,
    reservation: MemoryReservation,
    /// Limits the definitions that the request may name; `None` = all are allowed.
    name_filter: Option<NameFilter>,
    /// Whether the caller's ordinary rights may not suffice, so that [`on_call::handle`] decides on the request. In
    /// that case `name_filter` has what the ordinary rights allow, and `None` means that they allow nothing.
    is_on_call: bool,
}

/// The response to one call, ready or pending. Pending work is boxed where it is created, because HTTP/2 moves the
/// future several times.
pub enum ResponseFuture {
    /// The response, which the first poll takes.
    Ready(Option<Box<Response<ResponseBody>>>),
    /// The work that produces the response.
    Pending(Pin<Box<dyn Future<Output = Response<ResponseBody>> + Send>>),
}

impl ResponseFuture {
    fn ready(response: Response<ResponseBody>) -> Self {
        Self::Ready(Some(Box::new(response)))
    }

    /// Refuses a call without reading its message. If the request were dropped before its end, HTTP/2 would reset the
    /// stream and count later frames as errors of the client, of which a connection may make only a limited number.
    /// So the rest of the request is discarded in the background, for a limited number of requests at a time.
    fn refuse(status: Status, mut body: Incoming, permits: &Arc<Semaphore>) -> Self {
        if !discard_received(&mut body)
            && let Ok(permit) = permits.clone().try_acquire_owned()
        {
            tokio::spawn(async move {
                // A request that does not end in time is reset.
                let _ = timeout(limits::REFUSED_REQUEST_TIMEOUT, discard_body(&mut body)).await;
                drop(permit);
            });
        }
        Self::ready(status::error_response(status))
    }

    /// Handles a unary call within the usual deadline (03/E-002).
    fn unary(work: impl Future<Output = Result<Bytes, Status>> + Send + 'static) -> Self {
        Self::with_deadline(Duration::from_secs(limits::RPC_DEADLINE_S), work)
    }

    /// Handles a unary call whose response has metadata.
    fn with_metadata(work: impl Future<Output = Result<(Bytes, HeaderMap), Status>> + Send + 'static) -> Self {
        let limit = Duration::from_secs(limits::RPC_DEADLINE_S);
        Self::Pending(Box::pin(async move {
            match timeout(limit, work).await.unwrap_or_else(|_| Err(status::deadline_exceeded(limit))) {
                Ok((message, metadata)) => {
                    let mut response = grpc_response(ResponseBody::Message(message));
                    response.headers_mut().extend(metadata);
                    response
                }
                Err(status) => status::error_response(status),
            }
        }))
    }

    /// Records the outcome of the call in the audit log.
    fn with_audit(self, call_audit: Option<Arc<CallAudit>>) -> Self {
        let Some(call_audit) = call_audit else { return self };
        Self::Pending(Box::pin(async move {
            let response = match self.await {
                Ok(response) => response,
                Err(impossible) => match impossible {},
            };
            call_audit.set_response(&response);
            response
        }))
    }

    /// Handles a unary call within this time.
    fn with_deadline(limit: Duration, work: impl Future<Output = Result<Bytes, Status>> + Send + 'static) -> Self {
        Self::Pending(Box::pin(DeadlineResponse { limit, work: timeout(limit, work) }))
    }
}

pin_project! {
    /// A unary call with a deadline (03/E-002, 08/X-3). It is no `async` block, because each nested future is moved
    /// once more, and those of the handlers are large.
    struct DeadlineResponse<F> {
        limit: Duration,
        #[pin]
        work: Timeout<F>,
    }
}

impl<F: Future<Output = Result<Bytes, Status>>> Future for DeadlineResponse<F> {
    type Output = Response<ResponseBody>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        let result = std::task::ready!(this.work.poll(context));
        Poll::Ready(match result.unwrap_or_else(|_| Err(status::deadline_exceeded(*this.limit))) {
            Ok(message) => grpc_response(ResponseBody::Message(message)),
            Err(status) => status::error_response(status),
        })
    }
}

impl Future for ResponseFuture {
    type Output = Result<Response<ResponseBody>, Infallible>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        match &mut *self {
            Self::Ready(response) => Poll::Ready(Ok(*response.take().expect("a future is not polled after its end"))),
            Self::Pending(work) => work.as_mut().poll(context).map(Ok),
        }
    }
}

/// Discards the received part of a request; returns true if the request has ended.
fn discard_received(body: &mut Incoming) -> bool {
    let mut context = Context::from_waker(Waker::noop());
    loop {
        match Pin::new(&mut *body).poll_frame(&mut context) {
            Poll::Ready(Some(Ok(_))) => {}
            Poll::Ready(_) => return true,
            Poll::Pending => return false,
        }
    }
}

/// Discards the rest of a request, up to the maximum size of a message.
async fn discard_body(body: &mut Incoming) {
    let mut discarded = 0;
    while let Some(Ok(frame)) = body.frame().await
        && discarded <= limits::MAX_MESSAGE_BYTES
    {
        discarded += frame.data_ref().map_or(0, Bytes::len);
    }
}

async fn call_health(mut health: HealthServer<ServerHealth>, request: Request<Incoming>) -> Response<ResponseBody> {
    match health.call(request.map(tonic::body::Body::new)).await {
        Ok(response) => response.map(ResponseBody::Health),
        Err(impossible) => match impossible {},
    }
}

impl Frontend {
    /// Checks tenant, permissions, quota and overload (steps 3 to 6 and 8 of 08 section 1). Overload is checked before
    /// the handler validates the request (step 7), because an overloaded server should not spend time on decoding the
    /// request.
    fn authorize(
        &self,
        route: &'static Route,
        id: Option<AuthenticatedIdentity>,
        headers: &HeaderMap,
    ) -> Result<AuthorizedCall, Status> {
        let caller = self.parts.identities.caller(id, headers)?;
        let authorized = authorization::authorize(route, &caller.principal, &caller.tenant);
        let is_on_call = on_call::applies(route, &caller, &authorized);
        // The on-call role may still allow a refused call. That depends on the message, which is read later.
        let authorized = if is_on_call { authorized.or(Ok(None)) } else { authorized };
        let name_filter = authorized.map_err(|refusal| {
            // An identity provider omits the groups of a user who has too many, which may explain the refusal.
            let has_omitted_groups = caller.claims.as_ref().is_some_and(|claims| claims.has_omitted_groups);
            if has_omitted_groups { status::with_omitted_groups(&refusal) } else { refusal }
        })?;
        if route.is_quota_limited() {
            let kind = if route.is_task_report() { ChangeKind::TaskReport } else { ChangeKind::NewWork };
            self.quota_reporter.charge(&caller, kind)?;
        }
        let reservation = self.call_memory.reserve_call().map_err(|error| status::from_shard_error(&error))?;
        if route.starts_run() && self.rejects_new_runs() {
            return Err(status::from_shard_error(&ShardError::Exhausted(NewRunGate::CLOSED_MESSAGE.to_owned())));
        }
        Ok(AuthorizedCall { route, caller, reservation, name_filter, is_on_call })
    }

    /// Returns the addresses of all servers for a worker that uses this listener. The worker closes connections to
    /// servers that are not listed. The list is sorted, so that its order is always the same (04/TW-30).
    fn worker_hosts(&self, listener: &ListenerContext, authority: Option<&Authority>) -> Box<[pb::LhHostInfo]> {
        let mut hosts = self.parts.peer_hosts.hosts(listener.index);
        hosts.push(listener.advertised_address.resolve(authority));
        hosts.sort_by(|one, other| (&one.host, one.port).cmp(&(&other.host, other.port)));
        hosts.dedup();
        hosts.into()
    }

    /// Returns the audit of a call, or `None` for most calls: only administrative calls and calls whose messages may be
    /// refused need one.
    fn call_audit(&self, call: &AuthorizedCall, connection: &ConnectionInfo) -> Option<Arc<CallAudit>> {
        let audit = self.parts.audit.as_ref()?;
        let is_audited = call.route.class == RouteClass::AdminWrite
            || matches!(call.route.handler, Handler::Poll | Handler::Session)
            || call.route.names_acting_user()
            || call.is_on_call
            || call.name_filter.is_some();
        is_audited
            .then(|| Arc::new(CallAudit::new(audit.clone(), call.route, call.caller.audit_caller(connection.address))))
    }

    /// Handles a call on which the on-call role decides.
    fn dispatch_on_call(
        frontend: Arc<Self>,
        call: AuthorizedCall,
        body: Incoming,
        response_sender: ResponseSender,
        connection: &ConnectionInfo,
    ) -> ResponseFuture {
        let call_audit = frontend.call_audit(&call, connection);
        let AuthorizedCall { route, caller, reservation, name_filter, .. } = call;
        let reader = FrameReader::new(body, reservation).with_audit(call_audit.clone());
        let response = ResponseFuture::unary(async move {
            let response = on_call::handle(&frontend, route, caller, name_filter, reader).await?;
            response_sender.send(response, route.is_write())
        });
        response.with_audit(call_audit)
    }

    /// Adds to a caller what only the handlers of certain RPCs need from the head of the request.
    fn complete_caller(&self, caller: &mut Caller, route: &Route, head: &Parts, connection: &ConnectionInfo) {
        if matches!(route.handler, Handler::Poll | Handler::Session | Handler::Hot(HotRpc::RegisterTaskWorker)) {
            // A worker proves in its headers that it has the code key of its application.
            caller.key_digests = stray_workers::key_digests(&head.headers);
        }
        if route.handler == Handler::Hot(HotRpc::RegisterTaskWorker) {
            caller.worker_hosts = self.worker_hosts(&connection.listener, head.uri.authority());
        }
        if let Some(tracer) = &self.tracer
            && (route.starts_run() || route.handler == Handler::Hot(HotRpc::RerunWfRun))
        {
            (caller.trace, caller.unsampled_trace) = tracer.sampler.sample(&head.headers);
        }
    }

    fn dispatch(
        frontend: &Arc<Self>,
        call: AuthorizedCall,
        request: Request<Incoming>,
        response_sender: &ResponseSender,
        connection: &ConnectionInfo,
    ) -> ResponseFuture {
        let (call_audit, (head, body)) = (frontend.call_audit(&call, connection), request.into_parts());
        let AuthorizedCall { route, mut caller, reservation, name_filter, .. } = call;
        frontend.complete_caller(&mut caller, route, &head, connection);
        if route.names_acting_user() {
            caller.authenticated_user = connection.authenticated_user(caller.identity.as_ref(), call_audit.clone());
        }
        caller.task_run_filter = name_filter.clone().filter(NameFilter::needs_task_def).map(Box::new);
        let reader = FrameReader::new(body, reservation).with_name_filter(name_filter).with_audit(call_audit.clone());
        // A write has taken effect, so its response must be sent even if the memory for responses is used up.
        let (frontend, response_sender, must_send) = (frontend.clone(), response_sender.clone(), route.is_write());
        let response = match route.handler {
            Handler::Poll => {
                let origin = (connection, &head.headers);
                let stream = hot::poll_task::open(frontend, caller, origin, reader, response_sender, call_audit);
                return ResponseFuture::ready(grpc_response(stream));
            }
            Handler::Session => {
                // A session carries many calls and audits each refusal itself, so its reader records no messages.
                let (origin, reader) = ((connection, head.headers), reader.with_audit(None));
                let stream = hot::session::open(frontend, caller, origin, reader, response_sender, call_audit);
                return ResponseFuture::ready(grpc_response(stream));
            }
            Handler::Unimplemented => ResponseFuture::refuse(
                status::unimplemented(route.name),
                reader.into_body(),
                &frontend.refused_request_permits,
            ),
            Handler::Cold | Handler::ColdLongRunning => {
                let is_long_running = route.handler == Handler::ColdLongRunning;
                let limit = if is_long_running { limits::LONG_RPC_DEADLINE_S } else { limits::RPC_DEADLINE_S };
                ResponseFuture::with_deadline(Duration::from_secs(limit), async move {
                    response_sender.send(cold_rpc::handle(frontend, route, caller, reader).await?, must_send)
                })
            }
            Handler::Hot(HotRpc::AwaitWorkflowEvent) => {
                ResponseFuture::with_deadline(hot::await_workflow_event::wait_limit(&head.headers), async move {
                    let (request, _reservation) = reader.read_unary().await?;
                    let response = hot::await_workflow_event::handle(&frontend, &caller, request).await?;
                    response_sender.send(inline_blobs::in_response(&frontend, &caller, response).await?, must_send)
                })
            }
            Handler::Hot(HotRpc::GetScheduledWfRun) => ResponseFuture::with_metadata(async move {
                let (request, _reservation) = reader.read_unary().await?;
                let (response, metadata) = hot::scheduled_wf_run::get(&frontend, &caller, request).await?;
                Ok((response_sender.send(response, must_send)?, metadata))
            }),
            Handler::Hot(HotRpc::ReportTask) => ResponseFuture::unary(async move {
                let (request, _reservation) = reader.read_task_report().await?;
                // Not through `hot::handle`, whose future has room for every RPC.
                response_sender.send(hot::report_task::handle(&frontend, &caller, request).await?, must_send)
            }),
            Handler::Hot(rpc) => ResponseFuture::unary(async move {
                let (request, _reservation) = reader.read_unary().await?;
                response_sender.send(hot::blobs::around_call(&frontend, rpc, &caller, request).await?, must_send)
            }),
        };
        response.with_audit(call_audit)
    }
}

/// Creates the response to a call that has reached its handler.
fn grpc_response(body: ResponseBody) -> Response<ResponseBody> {
    let mut response = Response::new(body);
    // Without a capacity, the first insertion allocates room for six headers.
    let mut headers = HeaderMap::with_capacity(1);
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    *response.headers_mut() = headers;
    response
}

/// Returns the plain HTTP response to a request that is not gRPC.
fn non_grpc_response<B>(request: &Request<B>) -> Option<Response<ResponseBody>> {
    let is_grpc = request
        .headers()
        .get(header::CONTENT_TYPE)
        .is_some_and(|value| value.as_bytes().starts_with(b"application/grpc"));
    let code = if request.method() != Method::POST {
        StatusCode::METHOD_NOT_ALLOWED
    } else if !is_grpc {
        StatusCode::UNSUPPORTED_MEDIA_TYPE
    } else {
        return None;
    };
    let mut response = Response::new(ResponseBody::Empty);
    *response.status_mut() = code;
    Some(response)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    /// 03/E-002, 05/E-84: a command without a reply fails after 60 s. The runtime's clock is paused.
    #[tokio::test(start_paused = true)]
    async fn calls_end_at_their_deadline() {
        let response = ResponseFuture::unary(std::future::pending()).await.unwrap();
        let status = Status::from_header_map(response.headers()).unwrap();
        assert_eq!(status.code(), tonic::Code::DeadlineExceeded);
        let in_time = ResponseFuture::unary(async {
            tokio::time::sleep(Duration::from_secs(59)).await;
            Err(Status::not_found("nothing"))
        });
        let status = Status::from_header_map(in_time.await.unwrap().headers()).unwrap();
        assert_eq!(status.code(), tonic::Code::NotFound);
    }
}
