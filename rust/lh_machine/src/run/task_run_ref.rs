//! Locates TaskRuns: they are stored with the NodeRun of their TASK node, or as reminders with that of a user task.
//!
//! A *reminder* is a task that a user task schedules after a delay, for example to notify its owner.

use super::{NodeRunRef, Run};
use crate::{
    internal::{
        Deadline, NodeRecord, TaskState,
        deadline::{HeartbeatCheck, Kind},
    },
    pb::{self, TaskStatus},
};

/// Reference to a TaskRun.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TaskRunRef {
    /// The NodeRun that it is stored with.
    pub node_run: NodeRunRef,
    /// For a reminder: the index of its entry in the events of the UserTaskRun.
    pub reminder: Option<i32>,
}

impl TaskRunRef {
    /// Creates a reference to the TaskRun of a TASK node.
    pub fn node(node_ref: NodeRunRef) -> Self {
        Self { node_run: node_ref, reminder: None }
    }

    /// Parses a task guid: `thread-position-digest`, or `ut-thread-position-event-digest`
    /// for a reminder (06/U-65, 04/TW-76).
    pub fn parse(guid: &str) -> Option<Self> {
        let (mut rest, is_reminder) = match guid.strip_prefix("ut-") {
            Some(rest) => (rest, true),
            None => (guid, false),
        };
        let mut number = || {
            let length = rest.bytes().position(|byte| byte == b'-')?;
            let digits = &rest[..length];
            rest = &rest[length + 1..];
            digits.parse::<i32>().ok()
        };
        let node_ref = NodeRunRef::new(number()?, number()?);
        let reminder = if is_reminder { Some(number()?) } else { None };
        Some(Self { node_run: node_ref, reminder })
    }

    /// Returns the guid of the TaskRun. `suffix` identifies its run. `copy` distinguishes the copies of a server's
    /// data, such as a restored backup. In a copy, the same reference may stand for another task, which a worker of the
    /// original server must not be able to report.
    pub fn guid(&self, suffix: u64, copy: u32) -> String {
        let NodeRunRef { thread, position } = self.node_run;
        // Enough for the short numbers of most runs.
        let mut guid = String::with_capacity(32);
        if self.reminder.is_some() {
            guid.push_str("ut-");
        }
        // `write!` would take three times as long, and every task needs a guid.
        for number in [thread, position].into_iter().chain(self.reminder) {
            guid.push_str(itoa::Buffer::new().format(number));
            guid.push('-');
        }
        let digits: [u8; 16] =
            std::array::from_fn(|place| b"0123456789abcdef"[(suffix >> (60 - 4 * place)) as usize & 15]);
        guid.push_str(str::from_utf8(&digits).expect("the digits are ASCII"));
        // The original data has the copy number 0, and its guids need no addition.
        if copy == 0 { guid } else { format!("{guid}{copy:08x}") }
    }

    /// Returns the TaskRun in the record of its NodeRun.
    pub fn find<'a>(&self, record: &'a NodeRecord) -> Option<&'a pb::TaskRun> {
        match self.reminder {
            None => record.task_run.as_ref(),
            Some(event) => record.reminders.iter().find(|reminder| reminder.event_number == event)?.task_run.as_ref(),
        }
    }

    /// Returns the internal state of the TaskRun in the record of its NodeRun.
    pub fn find_state<'a>(&self, record: &'a NodeRecord) -> Option<&'a TaskState> {
        match self.reminder {
            None => record.task_state.as_ref(),
            Some(event) => record.reminders.iter().find(|reminder| reminder.event_number == event)?.task_state.as_ref(),
        }
    }
}

impl Run {
    /// Returns a TaskRun.
    pub fn task(&self, at: TaskRunRef) -> Option<&pb::TaskRun> {
        at.find(self.nodes.get(&at.node_run)?)
    }

    /// Returns a TaskRun and its internal state, mutably.
    pub fn task_mut(&mut self, at: TaskRunRef) -> Option<(&mut pb::TaskRun, &mut TaskState)> {
        let record = self.nodes.get_mut(&at.node_run)?;
        match at.reminder {
            None => record.task_run.as_mut().zip(record.task_state.as_mut()),
            Some(event) => {
                let reminder = record.reminders.iter_mut().find(|reminder| reminder.event_number == event)?;
                reminder.task_run.as_mut().zip(reminder.task_state.as_mut())
            }
        }
    }
}

/// Returns all TaskRuns of a NodeRun.
pub fn all(record: &NodeRecord) -> impl Iterator<Item = &pb::TaskRun> {
    record.task_run.iter().chain(record.reminders.iter().filter_map(|reminder| reminder.task_run.as_ref()))
}

/// A TaskRun that can be changed.
pub struct TaskRunMut<'a> {
    /// Its place in the run.
    pub at: TaskRunRef,
    /// Its public record.
    pub task_run: &'a mut pb::TaskRun,
    /// Its internal state.
    pub state: &'a mut TaskState,
}

/// Returns all TaskRuns of a NodeRun with their references and internal states, mutably.
pub fn all_mut(record: &mut NodeRecord) -> impl Iterator<Item = TaskRunMut<'_>> {
    let id = record.node_run.as_ref().and_then(|node_run| node_run.id.as_ref());
    let node_run = id.map(|id| NodeRunRef::new(id.thread_run_number, id.position)).unwrap_or_default();
    let own = record.task_run.as_mut().zip(record.task_state.as_mut());
    let own = own.map(|(task_run, state)| TaskRunMut { at: TaskRunRef::node(node_run), task_run, state });
    let reminders = record.reminders.iter_mut().filter_map(move |reminder| {
        let at = TaskRunRef { node_run, reminder: Some(reminder.event_number) };
        Some(TaskRunMut { at, task_run: reminder.task_run.as_mut()?, state: reminder.task_state.as_mut()? })
    });
    own.into_iter().chain(reminders)
}

/// A TaskRun that waits for a worker.
pub struct QueuedTaskRun<'a> {
    /// Its public record.
    pub task_run: &'a pb::TaskRun,
    /// Name of its queue.
    pub queue: std::borrow::Cow<'a, str>,
    /// Its sequence number in that queue.
    pub sequence: u64,
}

/// Returns the queued TaskRuns of a NodeRun.
pub fn queued_task_runs(record: &NodeRecord) -> impl Iterator<Item = QueuedTaskRun<'_>> {
    let reminders = record.reminders.iter().map(|reminder| (&reminder.task_run, &reminder.task_state));
    let all = std::iter::once((&record.task_run, &record.task_state)).chain(reminders);
    let queued = all.filter_map(|(task_run, state)| {
        Some((task_run.as_ref()?, state.as_ref().filter(|it| it.queue_sequence != 0)?))
    });
    queued.map(|(task_run, state)| QueuedTaskRun {
        task_run,
        queue: crate::step_queues::of_attempt(task_run, state),
        sequence: state.queue_sequence,
    })
}

/// Returns whether an attempt is waiting or executing, or another one will follow.
pub fn is_open(status: TaskStatus) -> bool {
    matches!(status, TaskStatus::TaskScheduled | TaskStatus::TaskRunning | TaskStatus::TaskPending)
}

/// Returns whether a reminder of the NodeRun can still be claimed or reported:
/// reminders outlive their NodeRun (06/U-66).
pub fn has_open_reminder(record: &NodeRecord) -> bool {
    record.reminders.iter().filter_map(|reminder| reminder.task_run.as_ref()).any(|task| is_open(task.status()))
}

/// Returns whether a worker still has the attempt of a NodeRun that no longer waits for it (03/E-1107).
pub fn is_left_running(record: &NodeRecord) -> bool {
    record.is_abandoned && record.task_run.as_ref().is_some_and(|task| task.status() == TaskStatus::TaskRunning)
}

/// Returns the content of a deadline if it is the heartbeat check of this TaskRun.
pub fn heartbeat_check(deadline: &Deadline, at: TaskRunRef) -> Option<&HeartbeatCheck> {
    let Some(Kind::HeartbeatCheck(check)) = &deadline.kind else { return None };
    let node_run = NodeRunRef::new(deadline.thread_run_number, deadline.position);
    (TaskRunRef { node_run, reminder: check.reminder } == at).then_some(check)
}

/// Removes the deadlines of the TaskRun.
pub fn clear_deadlines(run: &mut Run, at: TaskRunRef) {
    run.deadlines.retain(|deadline| {
        let reminder = match &deadline.kind {
            Some(Kind::TaskTimeout(timeout)) => timeout.reminder,
            Some(Kind::TaskRetry(retry)) => retry.reminder,
            Some(Kind::HeartbeatCheck(check)) => check.reminder,
            _ => return true,
        };
        NodeRunRef::new(deadline.thread_run_number, deadline.position) != at.node_run || reminder != at.reminder
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 04/TW-76, 06/U-65
    #[test]
    fn a_guid_names_its_task() {
        let task = TaskRunRef::node(NodeRunRef::new(0, 120));
        let reminder = TaskRunRef { reminder: Some(3), ..task };
        assert_eq!(task.guid(0x0123_4567_89ab_cdef, 0), "0-120-0123456789abcdef");
        assert_eq!(reminder.guid(10, 255), "ut-0-120-3-000000000000000a000000ff");
        for at in [task, reminder] {
            assert_eq!(TaskRunRef::parse(&at.guid(u64::MAX, 0)), Some(at));
        }
        for malformed in ["", "0-1", "-1-1-a", "0--1-a", "é-1-a", "ut-0-1-2", "0-2147483648-a"] {
            assert_eq!(TaskRunRef::parse(malformed), None, "{malformed}");
        }
    }
}
