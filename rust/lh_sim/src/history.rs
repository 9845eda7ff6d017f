//! Defines the history: what clients, workers and operators observed, as JSON lines. The checker reads nothing else.
//!
//! A test with real processes can write the same lines. Times are milliseconds since the epoch; a line's `wall_ms` is
//! the latest time that any server's clock had shown when it was written. The order of the lines is real-time order.
//!
//! A request that changes something has two lines with the same number `call`: one when it is sent, such as `Start`,
//! and an `Answered` when it ends. A read, such as `Seen`, has one line, which is written when the response arrives.
//! Its field `asked` tells the checker which lines preceded the request. A *token* is a text that identifies a report,
//! an event or a result, so that the checker can recognize that value in a run.

use std::{
    fmt::Write,
    io::{self, BufRead},
};

use serde_derive::{Deserialize, Serialize};

/// The outcome of a call, as far as its caller knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CallOutcome {
    /// Acknowledged.
    Ok,
    /// `ALREADY_EXISTS`.
    Exists,
    /// `NOT_FOUND`.
    NotFound,
    /// An error that says that the call was not executed.
    Refused,
    /// No response, or an ambiguous error: the call may have been executed, or may be executed later.
    Unknown,
}

/// A line of a history.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct HistoryRecord {
    /// Latest wall time that any server can have observed by now.
    pub wall_ms: i64,
    /// The event.
    #[serde(flatten)]
    pub event: HistoryEvent,
}

/// An event of a history.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "snake_case")]
pub enum HistoryEvent {
    /// A definition was sent.
    Define {
        /// Number of the call.
        call: u64,
        /// Name of the WfSpec.
        spec: String,
        /// Time after which its finished runs are deleted, in ms.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        retention_ms: Option<i64>,
        /// The WfSpec has no loops, and its runs are not rescued: a thread reaches none of its nodes twice.
        #[serde(default, skip_serializing_if = "is_false")]
        once: bool,
    },
    /// A limit was defined before anything that it concerns.
    Limit {
        /// Its name.
        name: String,
        /// Number of tasks or runs of each of its pools that may run at a time.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        running: Option<usize>,
        /// Number of starts of each pool in any period.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        starts: Option<usize>,
        /// Length of the period as clocks show it at least, in ms.
        #[serde(default)]
        period_ms: i64,
    },
    /// `RunWf` was sent.
    Start {
        /// Number of the call.
        call: u64,
        /// Id of the WfRun.
        run: String,
        /// Name of the WfSpec.
        spec: String,
        /// Value of the variable by which the run can be searched.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        batch: Option<String>,
    },
    /// A worker received an attempt.
    Delivered {
        /// Id of the worker.
        worker: String,
        /// WfRun and guid of the TaskRun, as `run/guid`.
        task: String,
        /// Number of the attempt, from 0.
        attempt: usize,
    },
    /// A worker has opened a stream whose attempts have a heartbeat timeout, as in a worker session.
    Session {
        /// Id of the worker.
        worker: String,
    },
    /// A worker cannot reconcile the claim of a running attempt: no shard lists it, it has survived its settlement, or
    /// it was lost on a stream that has ended without an error.
    Unsettled {
        /// Id of the worker.
        worker: String,
        /// The TaskRun, as in `Delivered`.
        task: String,
        /// Number of the attempt.
        attempt: usize,
    },
    /// The worker of a task has lost contact, so that its late report may continue a run that has failed.
    Silent {
        /// The run of the task.
        run: String,
    },
    /// The function of an attempt has ended well before its timeout, and its worker reports until a server responds.
    Finished {
        /// The TaskRun, as in `Delivered`.
        task: String,
        /// Number of the attempt.
        attempt: usize,
    },
    /// A confirmed heartbeat still permits a worker to continue an attempt.
    Holding {
        /// The TaskRun, as in `Delivered`.
        task: String,
        /// Number of the attempt.
        attempt: usize,
    },
    /// The request of an activation did not fit the state of its run, so that its worker gave it up.
    Misled {
        /// The TaskRun, as in `Delivered`.
        task: String,
        /// What was wrong.
        reason: String,
    },
    /// `ReportTask` was sent.
    Report {
        /// Number of the call.
        call: u64,
        /// The TaskRun, as in `Delivered`.
        task: String,
        /// Number of the attempt.
        attempt: usize,
        /// `TASK_SUCCESS`, `TASK_FAILED` or `TASK_EXCEPTION`.
        status: String,
        /// The output or the error message. It is unique among different reports.
        token: String,
    },
    /// `PutExternalEvent` was sent.
    Post {
        /// Number of the call.
        call: u64,
        /// The WfRun.
        run: String,
        /// ExternalEventDef and guid, as `definition/guid`.
        id: String,
        /// The content. It is the same whenever this event is sent, and in no other event.
        token: String,
    },
    /// `PutCorrelatedEvent` was sent.
    Correlate {
        /// Number of the call.
        call: u64,
        /// ExternalEventDef and key, as `definition/key`.
        id: String,
        /// The content. It is in no other event.
        token: String,
    },
    /// `ScheduleWf` was sent.
    Schedule {
        /// Number of the call.
        call: u64,
        /// Id of the ScheduledWfRun.
        id: String,
    },
    /// A request about a UserTaskRun was sent.
    Handle {
        /// Number of the call.
        call: u64,
        /// WfRun and guid of the UserTaskRun, as `run/guid`.
        task: String,
        /// Kind of the request.
        action: Action,
        /// COMPLETE: the result, which is in no other call.
        token: String,
    },
    /// An operator's request about a WfRun was sent.
    Operate {
        /// Number of the call.
        call: u64,
        /// The WfRun.
        run: String,
        /// Number of the ThreadRun.
        thread: i32,
        /// Kind of the request.
        action: Action,
    },
    /// A call ended.
    Answered {
        /// Number of the call.
        call: u64,
        /// Its outcome.
        outcome: CallOutcome,
    },
    /// A client that awaits WorkflowEvents received one.
    Told {
        /// The WfRun.
        run: String,
        /// WorkflowEventDef and number, as `definition/number`.
        id: String,
        /// Its content.
        token: String,
    },
    /// A client that awaits all WorkflowEvents of a WfRun timed out after the end of the load: it has received all of
    /// them.
    Listened {
        /// The WfRun.
        run: String,
    },
    /// Runs were searched.
    Found {
        /// Value of the variable by which they were searched.
        batch: String,
        /// Number of lines before the search was sent.
        asked: usize,
        /// Ids of the WfRuns in the result.
        runs: Vec<String>,
    },
    /// A run was read.
    Seen {
        /// Id of the WfRun. For a child, all ids from the root on, joined by `_`.
        run: String,
        /// Number of lines before the read was sent.
        asked: usize,
        /// The view; `None` = `NOT_FOUND`.
        view: Option<Box<RunView>>,
        /// Objects that were found although the WfRun was not: their kinds, and their ids where later calls may have
        /// created them.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        left: Vec<String>,
    },
    /// A CorrelatedEvent was read.
    Kept {
        /// ExternalEventDef and key, as `definition/key`.
        id: String,
        /// Its content; `None` = `NOT_FOUND`.
        token: Option<String>,
    },
    /// A server process ended.
    Ended {
        /// Reason.
        how: String,
    },
    /// A server accepts calls.
    Serving,
    /// Another fault or a change: a link was cut, a server was paused, a member joined or left.
    Disturbed {
        /// Description.
        how: String,
    },
    /// The faults have stopped. From here on every run must finish.
    Calm,
    /// The simulation has finished. What is still open will never finish.
    Over,
}

/// Requests of users about UserTaskRuns and of operators about WfRuns.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    /// AssignUserTaskRun.
    Assign,
    /// SaveUserTaskRunProgress.
    Save,
    /// PutUserTaskRunComment.
    Comment,
    /// CompleteUserTaskRun.
    Complete,
    /// CancelUserTaskRun.
    Cancel,
    /// StopWfRun.
    Stop,
    /// ResumeWfRun.
    Resume,
    /// RescueThreadRun.
    Rescue,
    /// DeleteWfRun.
    Delete,
}

/// A run as a reader sees it. Its parts may have been read one after the other. Parts that were not read are absent
/// from the JSON: a history of real processes omits what their runs do not have.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct RunView {
    /// Name of its WfSpec.
    pub spec: String,
    /// Status of the WfRun.
    pub status: String,
    /// Pools in which it counts: name of the limit, and after a slash the value if the limit has one for each.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub pools: Vec<String>,
    /// Whether the run had COMPLETED before any part of it was read.
    pub is_whole: bool,
    /// Start time.
    pub start_ms: i64,
    /// End time.
    pub end_ms: Option<i64>,
    /// Its ThreadRuns by number.
    pub threads: Vec<ThreadView>,
    /// NodeRuns by thread and position.
    pub nodes: Vec<NodeView>,
    /// TaskRuns.
    pub tasks: Vec<TaskView>,
    /// UserTaskRuns.
    pub user_tasks: Vec<UserTaskView>,
    /// ExternalEvents.
    pub events: Vec<EventView>,
    /// WorkflowEvents.
    pub thrown: Vec<ThrownView>,
    /// Value of the variable to which the outputs of tasks and events and the results of user tasks are appended;
    /// `None` = not read.
    pub trail: Option<Vec<String>>,
}

/// A ThreadRun.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ThreadView {
    /// Its number.
    pub number: i32,
    /// Its type.
    pub kind: String,
    /// Its status.
    pub status: String,
    /// Number of its parent.
    pub parent: Option<i32>,
    /// INTERRUPT: the ExternalEvent, as `definition/guid`. FAILURE_HANDLER of a node: thread, position and number of
    /// the failure, as `1/2/0`.
    pub serves: Option<String>,
    /// Whether an operator has stopped the thread.
    pub is_stopped: bool,
}

/// An ExternalEvent.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct EventView {
    /// Definition and guid, as `definition/guid`.
    pub id: String,
    /// Its content.
    pub token: String,
    /// Whether a NodeRun has taken the event.
    pub claimed: bool,
    /// Thread to which the event was sent, or which has taken it.
    pub thread: Option<i32>,
    /// Position to which the event was sent, or which has taken it.
    pub position: Option<i32>,
}

/// A WorkflowEvent.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ThrownView {
    /// Definition.
    pub definition: String,
    /// Number, from 0.
    pub number: i32,
    /// Its content.
    pub token: String,
    /// Thread and position of the NodeRun that threw it.
    pub place: (i32, i32),
}

/// A UserTaskRun.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct UserTaskView {
    /// WfRun and guid, as `run/guid`.
    pub task: String,
    /// Its status.
    pub status: String,
    /// User that the task is assigned to.
    pub user: Option<String>,
    /// Number of assignments.
    pub epoch: i32,
    /// Number of entries in its log.
    pub log: usize,
    /// The result.
    pub token: Option<String>,
    /// Time at which the node was reached.
    pub scheduled_ms: i64,
    /// Time after which the task is cancelled, in ms.
    pub deadline_ms: Option<i64>,
}

/// A NodeRun.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct NodeView {
    /// Number of its thread.
    pub thread: i32,
    /// Its position.
    pub position: i32,
    /// Name of its node.
    pub node: String,
    /// Its status.
    pub status: String,
    /// Time at which the node was reached.
    pub arrival_ms: i64,
    /// End time.
    pub end_ms: Option<i64>,
    /// SLEEP: end of the sleep.
    pub matures_ms: Option<i64>,
    /// TASK: guid of its TaskRun, as `run/guid`. USER_TASK: that of its UserTaskRun.
    pub task: Option<String>,
    /// Number of its failures.
    pub failures: usize,
    /// EXTERNAL_EVENT: the event that the node took, as `definition/guid`. THROW_EVENT: definition and number of the
    /// event that it threw.
    pub event: Option<String>,
    /// EXTERNAL_EVENT: its definition, and after a slash its correlation key if it has one.
    pub awaits: Option<String>,
    /// RUN_CHILD_WF, WAIT_FOR_CHILD_WF: the child, named as in [`HistoryEvent::Seen`].
    pub child: Option<String>,
}

/// A TaskRun.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct TaskView {
    /// WfRun and guid, as `run/guid`.
    pub task: String,
    /// Its status.
    pub status: String,
    /// Whether it is an activation, whose result no read shows.
    #[serde(skip_serializing_if = "is_false")]
    pub is_activation: bool,
    /// Timeout of an attempt.
    pub timeout_ms: i64,
    /// Pools in which its attempts count, as in [`RunView`].
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub pools: Vec<String>,
    /// Largest number of attempts.
    pub total_attempts: usize,
    /// Shortest delay before a retry.
    pub backoff_ms: i64,
    /// Its attempts.
    pub attempts: Vec<AttemptView>,
}

/// An attempt of a TaskRun.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct AttemptView {
    /// Its status.
    pub status: String,
    /// Worker that received the attempt; empty = none yet.
    pub worker: String,
    /// Time of scheduling.
    pub schedule_ms: Option<i64>,
    /// Time of the claim.
    pub start_ms: Option<i64>,
    /// End time.
    pub end_ms: Option<i64>,
    /// Its output or error message.
    pub token: Option<String>,
}

impl AttemptView {
    /// Returns whether no worker has executed it, because it has the late result of an earlier attempt (04/E-2811).
    pub fn is_adopted(&self) -> bool {
        self.worker == "late report"
    }

    /// Returns whether it has timed out with a worker whose late report counts. Such workers reconcile their claims,
    /// and the simulator gives them ids that begin with `settling`.
    pub fn takes_late_report(&self) -> bool {
        self.status == "TASK_TIMEOUT" && self.worker.starts_with("settling")
    }
}

/// Returns whether a WfRun, ThreadRun or NodeRun with this status never changes its status again.
pub fn is_final(status: &str) -> bool {
    matches!(status, "COMPLETED" | "ERROR" | "EXCEPTION")
}

/// Returns whether an attempt with this status never changes its status again.
pub fn is_final_attempt(status: &str) -> bool {
    !matches!(status, "TASK_PENDING" | "TASK_SCHEDULED" | "TASK_RUNNING")
}

fn is_false(flag: &bool) -> bool {
    !flag
}

/// Returns a line of a history as JSON. Serializing these types does not fail.
pub fn to_json(line: &HistoryRecord) -> String {
    serde_json::to_string(line).unwrap_or_else(|error| format!("{{\"unwritable\":\"{error}\"}}"))
}

/// Returns the history as JSON lines.
pub fn to_json_lines(lines: &[HistoryRecord]) -> String {
    let mut text = String::new();
    for line in lines {
        // Writing to a String cannot fail.
        let _ = writeln!(text, "{}", to_json(line));
    }
    text
}

/// Reads JSON lines and skips empty ones.
///
/// # Errors
/// The source failed, or a line does not belong to a history. The message has the line's number.
pub fn read_json_lines(source: impl BufRead) -> io::Result<Vec<HistoryRecord>> {
    let mut lines = Vec::new();
    for (number, line) in source.lines().enumerate() {
        let line = line?;
        if !line.trim().is_empty() {
            let parsed = serde_json::from_str(&line);
            lines.push(parsed.map_err(|error| io::Error::other(format!("line {}: {error}", number + 1)))?);
        }
    }
    Ok(lines)
}
