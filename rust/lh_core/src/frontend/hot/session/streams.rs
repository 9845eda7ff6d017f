//! Serves the poll streams of a session. To the dispatcher, each is like a call of `PollTask`, with a poll per credit.
//!
//! A worker sends the request of a poll once, when it opens a stream. Afterwards it sends only *credits*, each of which
//! asks for one more task.
//!
//! The session calls `change` for each request of the worker, `poll_deliveries` to learn of tasks, and `respond` to
//! turn credits into polls and to collect tasks. A stream ends in one of three ways:
//!
//! * After a *half-close*, its polls are withdrawn. Tasks that were claimed already are still sent, followed by its
//!   end.
//! * When the worker *cancels* it, it is dropped at once, and the claims of its unsent tasks are undone.
//! * After an error, such as a `refusal`, the next response ends it with that status, and the session continues.

use std::{
    collections::{BTreeMap, BTreeSet},
    pin::Pin,
    sync::{Arc, atomic::Ordering::Relaxed},
    task::{Context, Poll, ready},
};

use lh_machine::{
    admin::{
        AttemptOptions, PollStreamRequest, PollStreamResponse, SessionStatus, WorkerSessionResponse,
        claim_settlement::Evidence, poll_stream_request::End,
    },
    extensions::COMPUTING_TASK,
    pb, step_queues,
};
use prost::Message;
use tokio::{
    sync::mpsc::UnboundedReceiver,
    time::{Instant, Sleep, sleep},
};
use tonic::{Code, Status};

use super::{
    SessionOrigin,
    attempts::{AttemptKey, HeldAttempts},
    claims,
};
use crate::{
    frontend::{hot::poll_task::MAX_QUOTA_PAUSE, ids::required_task_def, limits, status},
    ports::Delivery,
};

/// The poll streams of a session.
pub struct SessionStreams {
    origin: Arc<SessionOrigin>,
    /// By the numbers that the worker has chosen.
    streams: BTreeMap<u64, SessionStream>,
    /// The stream that has filled the last response. The next response begins with the following stream, so that no
    /// stream starves.
    last_served: u64,
    /// No credits become polls before it ends, because task reports have overdrawn a quota.
    quota_pause: Option<Pin<Box<Sleep>>>,
    /// The workflows whose activations the session was allowed to poll. Only the tasks of these workflows get previews
    /// for early activations (03/E-1180).
    workflows: BTreeSet<String>,
    /// The random number that identifies the worker, if the worker reconciles claims.
    worker: Option<u64>,
    /// When its heartbeats were found to have stopped.
    silent_since: Option<Instant>,
}

struct SessionStream {
    origin: Arc<SessionOrigin>,
    /// Its number in the dispatcher.
    dispatcher_stream: u64,
    poll: pb::PollTaskRequest,
    heartbeat_timeout_ms: u32,
    /// Credits that are no polls yet.
    credits: u32,
    is_half_closed: bool,
    deliveries: UnboundedReceiver<Delivery>,
    /// A delivery that was received and not processed yet.
    held_delivery: Option<Delivery>,
    /// The error with which the stream ends in the next response.
    refusal: Option<Status>,
}

impl SessionStreams {
    /// Creates the empty set of a session.
    pub(super) fn new(origin: Arc<SessionOrigin>) -> Self {
        Self {
            origin,
            streams: BTreeMap::new(),
            last_served: 0,
            quota_pause: None,
            workflows: BTreeSet::new(),
            worker: None,
            silent_since: None,
        }
    }

    /// Returns whether no stream is open.
    pub fn is_empty(&self) -> bool {
        self.streams.is_empty()
    }

    /// Applies a request, unless its stream has ended. Errors, which end the session: the stream cannot be opened.
    pub fn change(&mut self, mut request: PollStreamRequest, attempts: &mut HeldAttempts) -> Result<(), Status> {
        let number = request.number;
        if let Some(poll) = request.poll.take() {
            if number == 0 || self.streams.contains_key(&number) {
                return Err(status::invalid(format!("A new poll stream cannot have the number {number}")));
            }
            if self.streams.len() >= limits::MAX_SESSION_STREAMS {
                let most = limits::MAX_SESSION_STREAMS;
                return Err(Status::resource_exhausted(format!("A session has {most} poll streams at most")));
            }
            let absence_timeout_ms = request.origin.map_or(0, |poll_origin| poll_origin.absence_timeout_ms);
            let timeout_ms = request.heartbeat_timeout_ms.max(absence_timeout_ms);
            let stream = SessionStream::open(self.origin.clone(), poll, timeout_ms);
            self.origin
                .frontend
                .parts
                .polls
                .set_heartbeat_timeout(stream.dispatcher_stream, request.heartbeat_timeout_ms);
            if let Some(poll_origin) = request.origin.filter(|poll_origin| poll_origin.worker != 0) {
                self.origin.frontend.parts.polls.set_origin(stream.dispatcher_stream, poll_origin);
                self.worker = Some(poll_origin.worker);
            }
            self.workflows.extend(stream.workflow().filter(|_| stream.refusal.is_none()).map(str::to_owned));
            self.streams.insert(number, stream);
        }
        if request.end() == End::Cancel {
            self.streams.remove(&number);
            attempts.release_stream(number);
        }
        if let Some(stream) = self.streams.get_mut(&number).filter(|stream| !stream.is_half_closed) {
            stream.credits = stream.credits.saturating_add(request.credits);
            if request.end() == End::HalfClose {
                stream.half_close();
            }
        }
        Ok(())
    }

    /// Ends the streams whose applications have been closed to the caller.
    pub fn recheck_admission(&mut self) {
        for stream in self.streams.values_mut().filter(|stream| stream.refusal.is_none()) {
            stream.refusal = check(&stream.origin, &stream.poll, stream.heartbeat_timeout_ms).err();
            if let Some(workflow) = stream.workflow().filter(|_| stream.refusal.is_some()) {
                self.workflows.remove(workflow);
            }
        }
    }

    /// Withdraws the polls of all streams.
    pub fn half_close_all(&mut self) {
        self.streams.values_mut().for_each(SessionStream::half_close);
    }

    /// Withdraws the polls of a worker whose heartbeats have stopped, and marks its claims as disconnected (04/E-2310).
    pub fn on_silence(&mut self) {
        self.silent_since = Some(Instant::now());
        self.half_close_all();
        self.mark_claims(Evidence::Silence);
    }

    /// Records that the worker is alive.
    pub fn on_heartbeat(&mut self) {
        self.silent_since = None;
    }

    fn mark_claims(&self, evidence: Evidence) {
        if let Some(worker) = self.worker {
            claims::on_disconnected(self.origin.clone(), worker, evidence);
        }
    }

    /// Receives the next delivery of each stream. Returns whether there is a task.
    pub fn poll_deliveries(&mut self, context: &mut Context<'_>) -> bool {
        for stream in self.streams.values_mut().filter(|stream| stream.held_delivery.is_none()) {
            if let Poll::Ready(delivery) = stream.deliveries.poll_recv(context) {
                stream.held_delivery = delivery;
            }
        }
        self.streams.values().any(|stream| matches!(stream.held_delivery, Some(Delivery::Task { .. })))
    }

    /// Queues a poll for each credit, and adds tasks and the ends of streams to the response.
    pub fn respond(
        &mut self,
        context: &mut Context<'_>,
        attempts: &mut HeldAttempts,
        response: &mut WorkerSessionResponse,
    ) {
        if self.streams.values().any(|stream| stream.credits > 0) && self.poll_quota_pause(context).is_ready() {
            let serves_workflows = !self.workflows.is_empty();
            self.streams.values_mut().for_each(|stream| stream.enqueue_polls(serves_workflows));
        }
        let has_news = |stream: &SessionStream| stream.held_delivery.is_some() || stream.refusal.is_some();
        let mut numbers: Vec<u64> = self.streams.iter().filter(|(_, it)| has_news(it)).map(|(it, _)| *it).collect();
        let served = numbers.partition_point(|number| *number <= self.last_served);
        numbers.rotate_left(served);
        let mut space = limits::SESSION_RESPONSE_BYTES;
        for number in numbers {
            let Some(stream) = self.streams.get_mut(&number).filter(|_| space > 0) else { break };
            let news = stream.take_news(number, &mut space, attempts, &self.workflows);
            if news.end.is_some() {
                self.streams.remove(&number);
            }
            response.streams.push(news);
            self.last_served = number;
        }
    }

    /// Waits until the quotas of the caller permit more tasks (08/Q-4).
    fn poll_quota_pause(&mut self, context: &mut Context<'_>) -> Poll<()> {
        loop {
            if let Some(pause) = &mut self.quota_pause {
                ready!(pause.as_mut().poll(context));
                self.quota_pause = None;
            }
            let delay = self.origin.frontend.quota_reporter.poll_delay(&self.origin.caller);
            if delay.is_zero() {
                return Poll::Ready(());
            }
            self.quota_pause = Some(Box::pin(sleep(delay.min(MAX_QUOTA_PAUSE))));
        }
    }
}

impl Drop for SessionStreams {
    fn drop(&mut self) {
        // After a long silence, the server or a proxy may have closed the connection, which proves nothing.
        if self.silent_since.is_none_or(|since| since.elapsed() < limits::SESSION_EVIDENCE_SILENCE_MAX) {
            self.mark_claims(Evidence::ClosedConnection);
        }
    }
}

impl SessionStream {
    fn open(origin: Arc<SessionOrigin>, mut poll: pb::PollTaskRequest, heartbeat_timeout_ms: u32) -> Self {
        let polls = &origin.frontend.parts.polls;
        let (dispatcher_stream, deliveries) = polls.open_stream(&origin.caller.tenant);
        let refusal = if poll.encoded_len() > limits::MAX_POLL_BYTES {
            poll = pb::PollTaskRequest::default();
            Some(status::invalid(format!("A poll has {} bytes at most", limits::MAX_POLL_BYTES)))
        } else {
            check(&origin, &poll, heartbeat_timeout_ms).err()
        };
        let (credits, is_half_closed, held_delivery) = (0, false, None);
        Self {
            origin,
            dispatcher_stream,
            poll,
            heartbeat_timeout_ms,
            credits,
            is_half_closed,
            deliveries,
            held_delivery,
            refusal,
        }
    }

    /// Returns the workflow whose activations it polls.
    fn workflow(&self) -> Option<&str> {
        self.poll.task_def_id.as_ref()?.name.strip_suffix(COMPUTING_TASK)?.strip_suffix('-')
    }

    fn half_close(&mut self) {
        self.credits = 0;
        if !std::mem::replace(&mut self.is_half_closed, true) {
            self.origin.frontend.parts.polls.half_close(self.dispatcher_stream);
        }
    }

    fn enqueue_polls(&mut self, takes_preview: bool) {
        self.poll.takes_preview = takes_preview;
        let frontend = &self.origin.frontend;
        while self.credits > 0 && self.refusal.is_none() {
            self.credits -= 1;
            frontend.metrics.polls.received.fetch_add(1, Relaxed);
            frontend.outstanding_tasks.on_polled(&self.poll);
            let queued = frontend.parts.polls.enqueue(self.dispatcher_stream, self.poll.clone());
            self.refusal = queued.err().map(|error| status::from_shard_error(&error));
        }
    }

    /// Takes the delivered tasks, as long as there is space, and the end of the stream.
    fn take_news(
        &mut self,
        number: u64,
        space: &mut usize,
        attempts: &mut HeldAttempts,
        workflows: &BTreeSet<String>,
    ) -> PollStreamResponse {
        let frontend = &self.origin.frontend;
        let (mut responses, mut end) = (Vec::new(), self.refusal.take().map(Err));
        while end.is_none() && *space > 0 {
            match self.held_delivery.take().or_else(|| self.deliveries.try_recv().ok()) {
                Some(Delivery::Task { mut task, .. }) => {
                    remove_foreign_preview(workflows, &mut task);
                    let (id, outstanding) = (task.task_run_id.as_ref(), &frontend.outstanding_tasks);
                    outstanding.on_delivered(outstanding.attempt_id(id, task.attempt_number));
                    // A worker may defer an attempt that is quarantined. So heartbeats count for such an attempt only
                    // once the worker begins it and watches it.
                    let timeout_ms = shortest_heartbeat_timeout_ms(self.heartbeat_timeout_ms, &task);
                    if timeout_ms > 0 && task.apart_claim.is_empty() {
                        attempts.hold(AttemptKey::new(id, task.attempt_number), number, timeout_ms);
                    }
                    *space = space.saturating_sub(task.encoded_len());
                    responses.push(pb::PollTaskResponse { result: Some(*task) });
                }
                Some(Delivery::Finished) => end = Some(Ok(())),
                Some(Delivery::Closed(error)) => end = Some(Err(status::from_shard_error(&error))),
                None => break,
            }
        }
        // Called after `on_delivered`, so that the test clock always finds a task either unread or outstanding.
        frontend.parts.polls.on_tasks_read(self.dispatcher_stream, responses.len());
        frontend.metrics.polls.sent.fetch_add(responses.len() as u64, Relaxed);
        let end = end.map(|outcome| {
            frontend.metrics.polls.record(outcome.as_ref().map_or_else(Status::code, |()| Code::Ok));
            let refuse = |error| self.origin.to_session_status("PollTask", &self.poll.encode_to_vec().into(), error);
            outcome.map_or_else(refuse, |()| SessionStatus::default())
        });
        PollStreamResponse { number, responses, end }
    }
}

/// Returns the shorter of the heartbeat timeouts of a stream and of a task's call; 0 = neither has one. The answer to
/// the first heartbeat says which of them applies.
fn shortest_heartbeat_timeout_ms(of_stream: u32, task: &pb::ScheduledTask) -> u32 {
    if task.attempt_options.is_empty() {
        return of_stream;
    }
    let of_call = AttemptOptions::decode(task.attempt_options.as_slice()).map_or(0, |it| it.heartbeat_timeout_ms());
    [of_stream, of_call].into_iter().filter(|timeout_ms| *timeout_ms > 0).min().unwrap_or(0)
}

/// Refuses a stream that could never be served, or whose TaskDef the caller may not run.
fn check(origin: &SessionOrigin, poll: &pb::PollTaskRequest, heartbeat_timeout_ms: u32) -> Result<(), Status> {
    let name = required_task_def(poll.task_def_id.as_ref(), "task_def_id")?;
    if let Some(filter) = &origin.caller.task_run_filter {
        filter.check_task_def(name.to_owned())?;
        filter.check_poll(poll)?;
    }
    origin.frontend.parts.identities.snapshot().admit_poll(&origin.caller, &step_queues::guarding_task_def(poll))?;
    let valid = lh_machine::HEARTBEAT_TIMEOUT_MS;
    if heartbeat_timeout_ms != 0 && !valid.contains(&heartbeat_timeout_ms) {
        let (least, most) = valid.into_inner();
        return Err(status::invalid(format!("A heartbeat timeout has {least} to {most} ms, or 0 for none")));
    }
    Ok(())
}

/// Removes the preview of an activation that the session does not poll, because it has the run's state (04/TW-83).
fn remove_foreign_preview(workflows: &BTreeSet<String>, task: &mut pb::ScheduledTask) {
    let wf_spec = task.source.as_ref().and_then(|source| source.wf_spec_id.as_ref());
    if !task.activation_preview.is_empty() && wf_spec.is_none_or(|id| !workflows.contains(&id.name)) {
        task.activation_preview.clear();
    }
}

impl Drop for SessionStream {
    /// Removes the polls, and undoes the claims of tasks that were not sent (04/TW-23).
    fn drop(&mut self) {
        let polls = &self.origin.frontend.parts.polls;
        if let Some(Delivery::Task { shard, task }) = self.held_delivery.take() {
            polls.return_task(self.dispatcher_stream, shard, task);
        }
        polls.close(self.dispatcher_stream, &mut self.deliveries);
    }
}
