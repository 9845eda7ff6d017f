//! Encodes and decodes the requests between servers: a [`ShardMessage`] in one direction, its response in the other.
//!
//! ```text
//!   calling server                                  called server
//!   encode_request      ──── PeerCall ────►         decode_request: a message for its shard, and a PendingResponse
//!   deliver_response    ◄─── PeerReply ───          PendingResponse::wait
//!   fail_request, if no response will come
//! ```
//!
//! The reply channel of a message cannot be sent. So the calling server keeps the original message until the response
//! arrives, and the called server builds an equal message with a new channel. A *server call* is addressed to the
//! server itself instead of a shard; it uses the same envelopes, and its response travels like that of a read.

use std::time::Duration;

use lh_machine::{
    Command, Read, Rejection, RejectionCode, Reply,
    internal::{self, peer_error::Reason, peer_reply::Outcome},
};
use prost::Message;
use tokio::{
    sync::{
        mpsc::{UnboundedReceiver, unbounded_channel},
        oneshot,
    },
    time::timeout,
};

use crate::ports::{
    ForwardedPoll, ForwardedPollResult, ReplySender, ServerCall, ShardError, ShardMessage, TaskBacklog,
};

/// Error text for a command that was forwarded to a server that has not responded.
pub const OUTCOME_UNKNOWN: &str = "the leader of the shard does not answer; the command may still take effect";

/// Converts an enum to another one whose variants have the same names and contents, except for one `other`.
macro_rules! same {
    ($value:expr, $from:ident => $to:ident { $($name:ident)* } $($other:pat => $result:expr)?) => {
        match $value { $($from::$name(content) => $to::$name(content),)* $($other => $result)? }
    };
}

/// Encodes a message as a request to a leader; returns `None` if it is not meant for leaders.
pub fn encode_request(message: &ShardMessage) -> Option<Vec<u8>> {
    use internal::{peer_call::Kind, run_read::Read as Stored};
    let kind = match message {
        ShardMessage::Propose { command, .. } => Kind::Propose(command.encode_to_vec()),
        ShardMessage::Read { tenant, read, .. } => {
            let omits_rescue = matches!(read, Read::HistoryWithoutPlan(_));
            let read = same!(read.clone(), Read => Stored {
                WfRun InactiveThreadRun NodeRun TaskRun Variable NodeRuns TaskRuns Variables ExternalEvent CorrelatedEvent
                ScheduledWfRun RefusedStart WorkflowEvent ExternalEvents WorkflowEvents AwaitedEvent CountTaskRun Checkpoint
                UserTaskRun UserTaskRuns TaskWorkerGroup TaskAttempt Rows Limits History Moment KeyWaiters Schedule
                KeyEvents BlobChunk
                Claims
            } Read::HistoryWithoutPlan(id) => Stored::History(id));
            Kind::Read(internal::RunRead { tenant: tenant.clone(), read: Some(read), omits_rescue })
        }
        ShardMessage::RemoteBacklog(backlogs) => {
            let queue = |TaskBacklog { tenant, task_def, tasks, since_ms }: TaskBacklog| {
                internal::backlog_report::Queue { tenant, task_def, tasks: tasks as u64, since_ms }
            };
            Kind::Backlog(internal::BacklogReport { queues: backlogs.iter().cloned().map(queue).collect() })
        }
        ShardMessage::ForwardPoll { tenant, poll, forwarded_poll } => Kind::ForwardPoll(internal::ForwardPoll {
            tenant: tenant.clone(),
            poll: Some(poll.clone()),
            heartbeat_timeout_ms: forwarded_poll.heartbeat_timeout_ms,
            origin: forwarded_poll.origin,
            precedes_report: forwarded_poll.precedes_report,
        }),
        ShardMessage::Watch { request, .. } => Kind::Watch((**request).clone()),
        _ => return None,
    };
    Some(internal::PeerCall { kind: Some(kind) }.encode_to_vec())
}

/// Source of the response to a request.
pub enum PendingResponse {
    /// A command.
    Command(oneshot::Receiver<Result<Reply, ShardError>>),
    /// A read.
    Read(oneshot::Receiver<Result<Vec<u8>, ShardError>>),
    /// A watch, with the maximum time to wait.
    Watch(oneshot::Receiver<Result<Vec<u8>, ShardError>>, Duration),
    /// A forwarded poll. Once this is dropped, a task that is claimed later is free for other polls.
    ForwardedPoll(UnboundedReceiver<ForwardedPollResult>),
    /// No source: the response has no content.
    None,
}

/// Decodes a request of the server `sender` into a message for the local shard; returns `None` if this release does not
/// know the request.
pub fn decode_request(request: &[u8], sender: u64) -> Option<(ShardMessage, PendingResponse)> {
    use internal::{peer_call::Kind, run_read::Read as Stored};
    match internal::PeerCall::decode(request).ok()?.kind? {
        Kind::Propose(command) => {
            let command = Box::new(Command::decode(&*command).ok().filter(|command| command.kind.is_some())?);
            let (reply, receiver) = oneshot::channel();
            let reply = Some(ReplySender::for_forwarded(reply));
            Some((ShardMessage::Propose { command, reply }, PendingResponse::Command(receiver)))
        }
        Kind::Read(internal::RunRead { tenant, read, omits_rescue }) => {
            let read = same!(read?, Stored => Read {
                WfRun InactiveThreadRun NodeRun TaskRun Variable NodeRuns TaskRuns Variables ExternalEvent CorrelatedEvent
                ScheduledWfRun RefusedStart WorkflowEvent ExternalEvents WorkflowEvents AwaitedEvent CountTaskRun Checkpoint
                UserTaskRun UserTaskRuns TaskWorkerGroup TaskAttempt Rows Limits History Moment KeyWaiters Schedule
                KeyEvents BlobChunk
                Claims
            });
            let read = match read {
                Read::History(id) if omits_rescue => Read::HistoryWithoutPlan(id),
                read => read,
            };
            let (reply, receiver) = oneshot::channel();
            Some((ShardMessage::Read { tenant, read, reply }, PendingResponse::Read(receiver)))
        }
        Kind::Watch(request) => {
            let (reply, receiver) = oneshot::channel();
            let limit = Duration::from_millis(request.wait_ms);
            Some((ShardMessage::Watch { request: Box::new(request), reply }, PendingResponse::Watch(receiver, limit)))
        }
        Kind::Backlog(internal::BacklogReport { queues }) => {
            let backlog = |queue: internal::backlog_report::Queue| TaskBacklog {
                tenant: queue.tenant,
                task_def: queue.task_def,
                tasks: queue.tasks as usize,
                since_ms: queue.since_ms,
            };
            Some((ShardMessage::RemoteBacklog(queues.into_iter().map(backlog).collect()), PendingResponse::None))
        }
        Kind::ForwardPoll(internal::ForwardPoll { tenant, poll, heartbeat_timeout_ms, origin, precedes_report }) => {
            let (result_sender, results) = unbounded_channel();
            // Shard and number are 0 here, because only the server that has forwarded the poll needs them.
            let mut forwarded_poll = ForwardedPoll::new(0, 0, result_sender);
            forwarded_poll.heartbeat_timeout_ms = heartbeat_timeout_ms;
            forwarded_poll.origin = origin;
            forwarded_poll.precedes_report = precedes_report;
            forwarded_poll.supplier = std::num::NonZero::new(sender);
            Some((
                ShardMessage::ForwardPoll { tenant, poll: poll?, forwarded_poll },
                PendingResponse::ForwardedPoll(results),
            ))
        }
        // The server itself handles these requests.
        Kind::Status(_) | Kind::ServerCall(_) => None,
    }
}

/// Encodes a call of another server.
pub fn encode_server_call(rpc: &str, request: &[u8]) -> Vec<u8> {
    let call = internal::ServerCall { rpc: rpc.to_owned(), request: request.to_vec() };
    internal::PeerCall { kind: Some(internal::peer_call::Kind::ServerCall(call)) }.encode_to_vec()
}

/// Decodes a call of another server; returns `None` if the request is something else.
pub fn decode_server_call(request: &[u8]) -> Option<(ServerCall, PendingResponse)> {
    let internal::peer_call::Kind::ServerCall(call) = internal::PeerCall::decode(request).ok()?.kind? else {
        return None;
    };
    let (reply, receiver) = oneshot::channel();
    Some((ServerCall { rpc: call.rpc, request: call.request, reply }, PendingResponse::Read(receiver)))
}

/// Returns the response to a call of another server.
pub fn decode_server_reply(response: &[u8]) -> Result<Vec<u8>, ShardError> {
    match internal::PeerReply::decode(response).ok().and_then(|response| response.outcome) {
        Some(Outcome::Read(bytes)) => Ok(bytes),
        Some(Outcome::Error(error)) => Err(decode_error(error)),
        _ => Err(ShardError::Unavailable("this release does not understand the answer of the server".to_owned())),
    }
}

/// Returns the leader that a server names in its response when it is not the leader.
pub fn leader_hint(response: &[u8]) -> Option<internal::ShardLeader> {
    match internal::PeerReply::decode(response).ok()?.outcome? {
        Outcome::Error(error) => error.leader,
        _ => None,
    }
}

impl PendingResponse {
    /// Waits for the response and encodes it. `leader` returns the leader of the shard for a caller that has sent the
    /// request to another server.
    pub async fn wait(self, leader: impl FnOnce() -> Option<internal::ShardLeader>) -> Vec<u8> {
        let no_response = || ShardError::Unavailable(OUTCOME_UNKNOWN.to_owned());
        let outcome = match self {
            Self::Command(receiver) => receiver.await.unwrap_or_else(|_| Err(no_response())).map(from_reply),
            // A replica that has failed drops its reads. `NotLeader` makes the calling servers repeat them.
            Self::Read(receiver) => receiver.await.unwrap_or(Err(ShardError::NotLeader)).map(Outcome::Read),
            Self::Watch(receiver, limit) => match timeout(limit, receiver).await {
                Ok(reply) => reply.unwrap_or_else(|_| Err(no_response())).map(Outcome::Read),
                Err(_) => Ok(Outcome::Read(Vec::new())),
            },
            Self::ForwardedPoll(mut results) => match results.recv().await {
                Some(ForwardedPollResult { task: Some((shard, task)), .. }) => {
                    Ok(Outcome::Task(internal::ForwardedPollTask { shard, task: Some(*task) }))
                }
                Some(ForwardedPollResult { is_uncertain: true, .. }) => Err(no_response()),
                _ => Ok(Outcome::Done(true)),
            },
            Self::None => Ok(Outcome::Done(true)),
        };
        let outcome = outcome.unwrap_or_else(|error| {
            let leader = if error == ShardError::NotLeader { leader() } else { None };
            Outcome::Error(internal::PeerError { leader, ..encode_error(error) })
        });
        internal::PeerReply { outcome: Some(outcome) }.encode_to_vec()
    }
}

/// Returns the response to a request that this release, or this server, does not know.
pub fn unsupported_request() -> Vec<u8> {
    let text = "the leader of the shard has a release that does not know this request; nothing was done";
    let error = encode_error(ShardError::Unavailable(text.to_owned()));
    internal::PeerReply { outcome: Some(Outcome::Error(error)) }.encode_to_vec()
}

/// Passes a response to the receiver in the original message. Returns the message if the server has not executed it.
pub fn deliver_response(message: ShardMessage, response: &[u8]) -> Option<ShardMessage> {
    let not_understood =
        || ShardError::Unavailable("this release does not understand the answer of the shard's leader".to_owned());
    let outcome = match internal::PeerReply::decode(response).ok().and_then(|response| response.outcome) {
        Some(Outcome::Error(error)) => Err(decode_error(error)),
        Some(other) => Ok(other),
        None => Err(not_understood()),
    };
    if outcome == Err(ShardError::NotLeader) {
        return Some(message);
    }
    // The receiver may have been dropped.
    match message {
        ShardMessage::Propose { reply: Some(reply), .. } => {
            let _ = reply.send(outcome.and_then(|outcome| into_reply(outcome).ok_or_else(not_understood)));
        }
        ShardMessage::Read { reply, .. } | ShardMessage::Watch { reply, .. } => {
            let bytes = outcome
                .and_then(|outcome| if let Outcome::Read(bytes) = outcome { Ok(bytes) } else { Err(not_understood()) });
            let _ = reply.send(bytes);
        }
        ShardMessage::ForwardPoll { forwarded_poll, .. } => match outcome {
            Ok(Outcome::Task(internal::ForwardedPollTask { shard, task: Some(task) })) => {
                // This fails only while this server stops, which ends the stream of the poll.
                let _ = forwarded_poll.complete(shard, Box::new(task));
            }
            // Dropping the forwarded poll returns it.
            Ok(_) => {}
            Err(_) => forwarded_poll.give_up(),
        },
        _ => {}
    }
    None
}

/// Handles a request that will get no response. A read is returned, because it can be repeated; the caller of a command
/// is informed that the outcome is unknown.
pub fn fail_request(message: ShardMessage) -> Option<ShardMessage> {
    match message {
        ShardMessage::Read { .. } => return Some(message),
        ShardMessage::ForwardPoll { forwarded_poll, .. } => forwarded_poll.give_up(),
        other => other.reject(ShardError::Unavailable(OUTCOME_UNKNOWN.to_owned())),
    }
    None
}

fn from_reply(reply: Reply) -> Outcome {
    match reply {
        Reply::Done => Outcome::Done(true),
        Reply::WfRun(content) => Outcome::WfRun(*content),
        Reply::RequestedWfRun { wf_run, limit } => {
            Outcome::RequestedWfRun(internal::RequestedWfRun { wf_run: Some(*wf_run), limit })
        }
        Reply::CorrelatedEvent(content) => Outcome::CorrelatedEvent(*content),
        Reply::ScheduledWfRun(content) => Outcome::ScheduledWfRun(*content),
        Reply::ExternalEvent(content) => Outcome::ExternalEvent(*content),
        Reply::Checkpoint(content) => Outcome::Checkpoint(*content),
        Reply::UserTaskRun(content) => Outcome::UserTaskRun(*content),
        Reply::Start(content) => Outcome::Start(*content),
        Reply::QuotaUse(content) => Outcome::QuotaUsage(*content),
        Reply::MetaWritten { sequence } => Outcome::MetaWritten(sequence),
    }
}

fn into_reply(outcome: Outcome) -> Option<Reply> {
    Some(match outcome {
        Outcome::Done(_) => Reply::Done,
        Outcome::WfRun(content) => Reply::WfRun(Box::new(content)),
        Outcome::RequestedWfRun(content) => {
            Reply::RequestedWfRun { wf_run: Box::new(content.wf_run.unwrap_or_default()), limit: content.limit }
        }
        Outcome::CorrelatedEvent(content) => Reply::CorrelatedEvent(Box::new(content)),
        Outcome::ScheduledWfRun(content) => Reply::ScheduledWfRun(Box::new(content)),
        Outcome::ExternalEvent(content) => Reply::ExternalEvent(Box::new(content)),
        Outcome::Checkpoint(content) => Reply::Checkpoint(Box::new(content)),
        Outcome::UserTaskRun(content) => Reply::UserTaskRun(Box::new(content)),
        Outcome::Start(content) => Reply::Start(Box::new(content)),
        Outcome::QuotaUsage(content) => Reply::QuotaUse(Box::new(content)),
        Outcome::MetaWritten(sequence) => Reply::MetaWritten { sequence },
        Outcome::Read(_) | Outcome::Error(_) | Outcome::Task(_) | Outcome::Status(_) => return None,
    })
}

fn encode_error(error: ShardError) -> internal::PeerError {
    let detail = if let ShardError::Rejected(rejection) = &error { rejection.reason.clone() } else { None };
    let (rejection_reason, parameters) = detail.map(|it| (it.code, it.parameters)).unwrap_or_default();
    let (reason, code, text) = match error {
        ShardError::Rejected(rejection) => (Reason::Rejected, rejection.code as i32, rejection.message),
        ShardError::Unavailable(text) => (Reason::Unavailable, 0, text),
        ShardError::Exhausted(text) => (Reason::Exhausted, 0, text),
        ShardError::DiskFull(text) => (Reason::DiskFull, 0, text),
        ShardError::NotLeader => (Reason::NotLeader, 0, String::new()),
        ShardError::Internal(id) => (Reason::Other, 0, id),
    };
    internal::PeerError { reason: reason as i32, code, text, leader: None, rejection_reason, parameters }
}

fn decode_error(error: internal::PeerError) -> ShardError {
    let internal::PeerError { code, text, rejection_reason, parameters, .. } = error;
    let reason = (!rejection_reason.is_empty())
        .then(|| Box::new(lh_machine::RefusalReason { code: rejection_reason, parameters }));
    match Reason::try_from(error.reason).unwrap_or(Reason::Other) {
        Reason::Rejected => match RejectionCode::from_number(code) {
            Some(code) => ShardError::Rejected(Rejection { code, message: text, reason }),
            None => ShardError::Internal(text),
        },
        Reason::Unavailable => ShardError::Unavailable(text),
        Reason::Exhausted => ShardError::Exhausted(text),
        Reason::DiskFull => ShardError::DiskFull(text),
        Reason::NotLeader => ShardError::NotLeader,
        Reason::Other => ShardError::Internal(text),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use lh_machine::{internal::command::Kind, pb};

    use super::*;

    fn proposal() -> (ShardMessage, oneshot::Receiver<Result<Reply, ShardError>>) {
        let (sender, receiver) = oneshot::channel();
        let kind = Some(Kind::StopWfRun(pb::StopWfRunRequest::default()));
        let command = Box::new(Command { tenant: "acme".to_owned(), kind });
        (ShardMessage::Propose { command, reply: Some(sender.into()) }, receiver)
    }

    /// Every reply of a leader reaches the caller unchanged.
    #[tokio::test]
    async fn replies_arrive_unchanged() {
        let rejection = Rejection::new(RejectionCode::FailedPrecondition, "no");
        let replies = [
            Ok(Reply::Done),
            Ok(Reply::WfRun(Box::new(pb::WfRun { wf_spec_id: Some(pb::WfSpecId::default()), ..Default::default() }))),
            Ok(Reply::MetaWritten { sequence: 0 }),
            Err(ShardError::Rejected(rejection)),
            Err(ShardError::Unavailable("a".to_owned())),
            Err(ShardError::Exhausted("b".to_owned())),
            Err(ShardError::DiskFull("c".to_owned())),
            Err(ShardError::Internal("d".to_owned())),
        ];
        for expected in replies {
            let (message, mut receiver) = proposal();
            let (request, response) = super::decode_request(&encode_request(&message).unwrap(), 2).unwrap();
            let ShardMessage::Propose { command, reply } = request else { panic!("{request:?}") };
            assert_eq!(command.tenant, "acme");
            reply.unwrap().send(expected.clone()).unwrap();
            assert!(deliver_response(message, &response.wait(|| None).await).is_none());
            assert_eq!(receiver.try_recv().unwrap(), expected);
        }
    }

    /// A request that the server has not executed returns. If that is unknown, only reads return.
    #[tokio::test]
    async fn only_requests_that_were_not_executed_return() {
        let (message, mut receiver) = proposal();
        let (request, response) = super::decode_request(&encode_request(&message).unwrap(), 2).unwrap();
        request.reject(ShardError::NotLeader);
        let message = deliver_response(message, &response.wait(|| None).await).unwrap();
        assert!(receiver.try_recv().is_err(), "it still waits");
        assert!(fail_request(message).is_none());
        let Err(ShardError::Unavailable(text)) = receiver.try_recv().unwrap() else { panic!("the outcome is known") };
        assert_eq!(text, OUTCOME_UNKNOWN);

        let (reply, _receiver) = oneshot::channel();
        let read = Read::WfRun(pb::WfRunId { id: "a".to_owned(), parent_wf_run_id: None });
        let message = ShardMessage::Read { tenant: "acme".to_owned(), read: read.clone(), reply };
        let (request, _) = super::decode_request(&encode_request(&message).unwrap(), 2).unwrap();
        assert!(matches!(request, ShardMessage::Read { read: decoded, .. } if decoded == read));
        assert!(fail_request(message).is_some());
        assert!(super::decode_request(b"something else", 2).is_none());
    }

    /// 04/TW-23: a task that was claimed for a forwarded poll reaches it or is returned, and the poll returns without
    /// one, whatever fails in between.
    #[tokio::test]
    async fn a_forwarded_poll_returns() {
        let (result_sender, mut results) = unbounded_channel();
        let poll = pb::PollTaskRequest { client_id: "w".to_owned(), ..Default::default() };
        let forward = || ShardMessage::ForwardPoll {
            tenant: "acme".to_owned(),
            poll: poll.clone(),
            forwarded_poll: ForwardedPoll::new(3, 7, result_sender.clone()),
        };
        let task = || Box::new(pb::ScheduledTask { attempt_number: 5, ..Default::default() });
        let mut result_of = |message: ShardMessage, response: Option<&[u8]>| {
            let not_executed = match response {
                Some(response) => deliver_response(message, response),
                None => fail_request(message),
            };
            assert!(not_executed.is_none());
            let ForwardedPollResult { forwarded_to, number, task, .. } = results.try_recv().unwrap();
            assert_eq!((forwarded_to, number), (3, 7));
            task.map(|(shard, task)| (shard, task.attempt_number))
        };

        let message = forward();
        let (request, response) = super::decode_request(&encode_request(&message).unwrap(), 2).unwrap();
        let ShardMessage::ForwardPoll { tenant, poll: decoded, forwarded_poll } = request else {
            panic!("{request:?}")
        };
        assert_eq!((tenant.as_str(), &decoded), ("acme", &poll));
        forwarded_poll.complete(2, task()).unwrap();
        assert_eq!(result_of(message, Some(&response.wait(|| None).await)), Some((2, 5)));

        let message = forward();
        let (request, response) = super::decode_request(&encode_request(&message).unwrap(), 2).unwrap();
        drop(request);
        assert_eq!(result_of(message, Some(&response.wait(|| None).await)), None, "there was no task");
        assert_eq!(result_of(forward(), Some(&unsupported_request())), None);

        let message = forward();
        let (request, response) = super::decode_request(&encode_request(&message).unwrap(), 2).unwrap();
        drop(response);
        assert!(request.is_abandoned());
        let ShardMessage::ForwardPoll { forwarded_poll, .. } = request else { panic!("{request:?}") };
        assert_eq!(forwarded_poll.complete(2, task()).unwrap_err(), task(), "the stream was closed first");
        assert_eq!(result_of(message, None), None);
    }

    #[tokio::test]
    async fn backlogs_arrive_unchanged() {
        let backlog = TaskBacklog { tenant: "acme".to_owned(), task_def: "charge".to_owned(), tasks: 3, since_ms: 9 };
        let message = ShardMessage::RemoteBacklog(vec![backlog.clone()]);
        let (request, response) = super::decode_request(&encode_request(&message).unwrap(), 2).unwrap();
        assert!(matches!(request, ShardMessage::RemoteBacklog(backlogs) if backlogs == [backlog]));
        assert!(deliver_response(message, &response.wait(|| None).await).is_none());
    }
}
