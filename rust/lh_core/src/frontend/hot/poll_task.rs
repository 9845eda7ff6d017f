//! Handles `PollTask`, a stream of polls (04 section 5). Each request is one entry in the queue of waiting polls, and
//! gets exactly one response as soon as there is a task (TW-34a).
//!
//! The stream has no task of its own: HTTP/2 polls the response body, which reads the requests and the deliveries. So
//! 10,000 waiting workers cost no thread and no second task each.

use std::{
    collections::BTreeMap,
    pin::Pin,
    sync::{Arc, atomic::Ordering::Relaxed},
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::Bytes;
use http::{HeaderMap, header};
use http_body::Frame;
use hyper::body::Incoming;
use lh_machine::{pb, step_queues};
use tokio::{
    sync::mpsc::UnboundedReceiver,
    time::{Sleep, sleep},
};
use tonic::Status;

use crate::{
    frontend::{
        Caller, Frontend,
        call_metrics::CallMetrics,
        caller::{
            audit::CallAudit,
            identity::{ConnectionInfo, Identities, IdentityChange},
            quota_reporter::QuotaReporter,
            stream_token::StreamToken,
        },
        connection::{
            body::{ResponseBody, error_trailers, ok_trailers},
            frames::{FrameBuffer, FrameReader},
        },
        hot::decode,
        ids::required_task_def,
        inline_blobs, limits,
        outgoing_responses::ResponseSender,
        outstanding_tasks::OutstandingTasks,
        routes, status,
    },
    ports::{Delivery, PollService},
};

/// Requests that a stream may read before it yields to other tasks.
const REQUESTS_PER_TURN: usize = 64;

/// Interval after which a stream checks again whether its quotas permit polls, because they may have been raised.
pub(super) const MAX_QUOTA_PAUSE: Duration = Duration::from_secs(1);

/// Prefix of the user agent of Java clients.
const JAVA_USER_AGENT_PREFIX: &[u8] = b"grpc-java";

/// Status of a stream whose client has closed its side. No status is accepted silently by all published clients
/// (TW-34f).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum HalfCloseStatus {
    /// OK, for Python and others, which log everything else as an error.
    Ok,
    /// CANCELLED, for Java, which logs everything else as an error, including OK.
    Cancelled,
}

impl HalfCloseStatus {
    /// Returns the status that the client with these headers accepts silently.
    fn for_client(headers: &HeaderMap) -> Self {
        let agent = headers.get(header::USER_AGENT);
        if agent.is_some_and(|agent| agent.as_bytes().starts_with(JAVA_USER_AGENT_PREFIX)) {
            Self::Cancelled
        } else {
            Self::Ok
        }
    }
}

/// Opens the stream of an authorized caller, which has sent these headers on this connection.
pub fn open(
    frontend: Arc<Frontend>,
    caller: Caller,
    (connection, headers): (&ConnectionInfo, &HeaderMap),
    requests: FrameReader<Incoming>,
    response_sender: ResponseSender,
    call_audit: Option<Arc<CallAudit>>,
) -> ResponseBody {
    let polls = &frontend.parts.polls;
    let (stream, deliveries) = polls.open_stream(&caller.tenant);
    ResponseBody::TaskStream(Box::new(PollBody {
        polls: polls.clone(),
        // Ready at once, because the permissions may have changed since the caller was authorized.
        identity_change: Box::pin(std::future::ready(())),
        identities: frontend.parts.identities.clone(),
        token: connection.stream_token(headers, &caller),
        caller,
        quota_reporter: frontend.quota_reporter.clone(),
        quota_pause: None,
        task_defs: BTreeMap::new(),
        audit: call_audit,
        outstanding_tasks: frontend.outstanding_tasks.clone(),
        metrics: frontend.metrics.clone(),
        half_close_status: HalfCloseStatus::for_client(headers),
        stream,
        requests: Some(requests),
        deliveries,
        held_delivery: None,
        inlining: None,
        trailers_sent: false,
        response_sender,
        frontend: frontend.clone(),
    }))
}

/// Resolves to a task with its files inline, or to `None` if the task has failed because they do not fit.
type Inlining = Pin<Box<dyn Future<Output = Result<Option<pb::ScheduledTask>, Status>> + Send>>;

/// Both directions of a `PollTask` stream.
pub struct PollBody {
    polls: Arc<dyn PollService>,
    identities: Arc<Identities>,
    /// Becomes ready when identities change: permissions can change while a stream is open, which may be months.
    identity_change: IdentityChange,
    caller: Caller,
    /// The TaskDefs that the stream has polled, whose applications have admitted the caller, each with its first poll.
    task_defs: BTreeMap<String, pb::PollTaskRequest>,
    /// The token that must be valid when a task is sent; `None` if callers need none.
    token: Option<StreamToken>,
    quota_reporter: Arc<QuotaReporter>,
    /// No polls are read before it ends, because task reports have overdrawn a quota.
    quota_pause: Option<Pin<Box<Sleep>>>,
    audit: Option<Arc<CallAudit>>,
    outstanding_tasks: Arc<OutstandingTasks>,
    metrics: Arc<CallMetrics>,
    half_close_status: HalfCloseStatus,
    stream: u64,
    /// The requests; `None` once the client has closed its side.
    requests: Option<FrameReader<Incoming>>,
    deliveries: UnboundedReceiver<Delivery>,
    /// A delivery that was received and not processed yet.
    held_delivery: Option<Delivery>,
    /// Reads the files of the task in `held_delivery` for a worker that cannot do that itself.
    inlining: Option<Inlining>,
    frontend: Arc<Frontend>,
    /// The stream has ended.
    trailers_sent: bool,
    response_sender: ResponseSender,
}

impl PollBody {
    /// Returns the next response, or the trailers that end the stream.
    pub fn poll_frame(&mut self, context: &mut Context<'_>) -> Poll<Option<Frame<Bytes>>> {
        if self.trailers_sent {
            return Poll::Ready(None);
        }
        if let Err(refusal) = self.recheck_permissions(context).and_then(|()| self.read_requests(context)) {
            return self.finish(Err(refusal));
        }
        if self.held_delivery.is_none() {
            self.held_delivery = ready!(self.deliveries.poll_recv(context));
        }
        if let (Some(Delivery::Task { .. }), Some(token)) = (&self.held_delivery, &mut self.token)
            && let Err(refusal) = ready!(token.poll_valid(context))
        {
            return self.finish(Err(refusal));
        }
        if let Some(Delivery::Task { task, .. }) = &self.held_delivery
            && self.needs_inlining(task)
        {
            return match ready!(self.poll_inlined(context)) {
                Ok(Some(tasks)) => Poll::Ready(Some(Frame::data(tasks))),
                Ok(None) => {
                    context.waker().wake_by_ref();
                    Poll::Pending
                }
                Err(refusal) => self.finish(Err(refusal)),
            };
        }
        match self.held_delivery.take() {
            Some(Delivery::Task { task, .. }) => match self.send(*task) {
                Ok(tasks) => Poll::Ready(Some(Frame::data(tasks))),
                Err(refusal) => self.finish(Err(refusal)),
            },
            Some(Delivery::Finished) => self.finish(match self.half_close_status {
                HalfCloseStatus::Ok => Ok(()),
                HalfCloseStatus::Cancelled => Err(Status::cancelled("The worker has closed the stream")),
            }),
            Some(Delivery::Closed(error)) => self.finish(Err(status::from_shard_error(&error))),
            None => self.finish(Err(status::shutting_down())),
        }
    }

    fn needs_inlining(&self, task: &pb::ScheduledTask) -> bool {
        !self.caller.takes_blob_names && inline_blobs::names_blob(task)
    }

    /// Encodes the held task once its files are inline. If it has failed instead, its poll waits for another task.
    fn poll_inlined(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<Bytes>, Status>> {
        let Some(Delivery::Task { task, .. }) = &self.held_delivery else { return Poll::Ready(Ok(None)) };
        let inlining = self.inlining.get_or_insert_with(|| {
            let (frontend, caller, task) = (self.frontend.clone(), self.caller.clone(), (**task).clone());
            Box::pin(async move { inline_blobs::in_task(&frontend, &caller, task).await })
        });
        let inlined = ready!(inlining.as_mut().poll(context))?;
        let poll = task.task_def_id.as_ref().and_then(|id| self.task_defs.get(&id.name)).cloned();
        (self.inlining, self.held_delivery) = (None, None);
        if let Some(task) = inlined {
            return Poll::Ready(self.send(task).map(Some));
        }
        self.polls.on_tasks_read(self.stream, 1);
        let enqueued = poll.map_or(Ok(()), |poll| self.polls.enqueue(self.stream, poll));
        Poll::Ready(enqueued.map(|()| None).map_err(|error| status::from_shard_error(&error)))
    }

    /// Encodes this task and those that are queued after it as one chunk.
    fn send(&mut self, first: pb::ScheduledTask) -> Result<Bytes, Status> {
        let (mut responses, mut tasks, mut next) = (FrameBuffer::default(), 0, Some(first));
        while let Some(task) = next.take() {
            self.outstanding_tasks
                .on_delivered(self.outstanding_tasks.attempt_id(task.task_run_id.as_ref(), task.attempt_number));
            responses.push(&pb::PollTaskResponse { result: Some(task) });
            tasks += 1;
            if responses.byte_len() < limits::TASK_FRAME_BYTES {
                match self.deliveries.try_recv() {
                    Ok(Delivery::Task { task, .. }) if !self.needs_inlining(&task) => next = Some(*task),
                    other => self.held_delivery = other.ok(),
                }
            }
        }
        // Called after `on_delivered`, so that the test clock always finds a task either unread or outstanding.
        self.polls.on_tasks_read(self.stream, tasks);
        self.metrics.polls.sent.fetch_add(tasks as u64, Relaxed);
        self.response_sender.send(responses.into_frames(), true)
    }

    /// Refuses a caller that may no longer poll (08/G-2).
    fn recheck_permissions(&mut self, context: &mut Context<'_>) -> Result<(), Status> {
        while self.identity_change.as_mut().poll(context).is_ready() {
            // Subscribes first, so that no change is missed.
            self.identity_change = self.identities.on_change();
            if let Some(route) = routes::find("PollTask") {
                self.identities.recheck_permission(&self.caller, route)?;
            }
            for task_def in self.task_defs.keys() {
                self.identities.snapshot().admit_poll(&self.caller, task_def)?;
            }
        }
        Ok(())
    }

    /// Queues the polls that have arrived, and records when the client closes its side (TW-34f).
    fn read_requests(&mut self, context: &mut Context<'_>) -> Result<(), Status> {
        for _ in 0..REQUESTS_PER_TURN {
            if self.requests.is_none() || self.poll_quota_pause(context).is_pending() {
                return Ok(());
            }
            let Some(requests) = &mut self.requests else { return Ok(()) };
            match requests.poll_next(context) {
                Poll::Pending => return Ok(()),
                Poll::Ready(Ok(Some(message))) => {
                    if message.len() > limits::MAX_POLL_BYTES {
                        return Err(status::invalid(format!("A poll has {} bytes at most", limits::MAX_POLL_BYTES)));
                    }
                    self.metrics.polls.received.fetch_add(1, Relaxed);
                    // A preview contains the state of the run. Only a session checks the right to it, so this stream
                    // gets none.
                    let request = pb::PollTaskRequest { takes_preview: false, ..decode("PollTask", message)? };
                    // A poll for an unknown TaskDef waits like any other (TW-34e); one with an empty name could never
                    // be served.
                    required_task_def(request.task_def_id.as_ref(), "task_def_id")?;
                    let guarding = step_queues::guarding_task_def(&request);
                    if !self.task_defs.contains_key(&*guarding) {
                        self.identities.snapshot().admit_poll(&self.caller, &guarding)?;
                        self.task_defs.insert(guarding.into_owned(), request.clone());
                    }
                    self.outstanding_tasks.on_polled(&request);
                    self.polls.enqueue(self.stream, request).map_err(|error| status::from_shard_error(&error))?;
                }
                Poll::Ready(Ok(None)) => {
                    self.requests = None;
                    self.polls.half_close(self.stream);
                }
                Poll::Ready(Err(refusal)) => return Err(refusal),
            }
        }
        context.waker().wake_by_ref();
        Ok(())
    }

    /// Waits until the quotas of the caller permit more tasks (08/Q-4).
    fn poll_quota_pause(&mut self, context: &mut Context<'_>) -> Poll<()> {
        loop {
            if let Some(pause) = &mut self.quota_pause {
                ready!(pause.as_mut().poll(context));
                self.quota_pause = None;
            }
            let delay = self.quota_reporter.poll_delay(&self.caller);
            if delay.is_zero() {
                return Poll::Ready(());
            }
            self.quota_pause = Some(Box::pin(sleep(delay.min(MAX_QUOTA_PAUSE))));
        }
    }

    fn finish(&mut self, outcome: Result<(), Status>) -> Poll<Option<Frame<Bytes>>> {
        self.trailers_sent = true;
        if let (Some(call_audit), Err(refusal)) = (&self.audit, &outcome) {
            call_audit.set_refusal(refusal);
        }
        self.metrics.polls.record(outcome.as_ref().map_or_else(Status::code, |()| tonic::Code::Ok));
        Poll::Ready(Some(Frame::trailers(match outcome {
            Ok(()) => ok_trailers(),
            Err(status) => error_trailers(status),
        })))
    }
}

impl Drop for PollBody {
    /// Removes the polls of a stream that has ended, was cancelled or lost its connection (TW-34h). The
    /// claims of tasks that were not written to it are undone (TW-23).
    fn drop(&mut self) {
        if let Some(Delivery::Task { shard, task }) = self.held_delivery.take() {
            self.polls.return_task(self.stream, shard, task);
        }
        self.polls.close(self.stream, &mut self.deliveries);
    }
}
