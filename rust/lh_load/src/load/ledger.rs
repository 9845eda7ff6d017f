//! Records a drive: counts, latencies and errors.
//!
//! A run counts as finished when the report of its last task was acknowledged. A chain visits its tasks one after the
//! other, so any other order of deliveries (a task twice, one skipped, one of another run) is detected at once.

use std::{
    collections::{BTreeMap, HashMap},
    sync::{Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use lh_proto::littlehorse::{ScheduledTask, task_run_source::TaskRunSource, variable_value::Value};
use tokio::sync::Notify;
use tonic::{Code, Status};

/// Length of the hexadecimal sequence number at the start of every payload.
const SEQUENCE_DIGITS: usize = 16;

/// Interval between two checks of a count.
const CHECK_INTERVAL: Duration = Duration::from_millis(2);

/// The task that a run must deliver next.
#[derive(Debug)]
struct ExpectedTask {
    number: u32,
    /// When the previous task was completed. The driver completes a task at the moment of its arrival.
    since: Instant,
}

/// The counts and latencies of a drive so far.
#[derive(Debug, Default)]
pub struct LedgerEntries {
    /// Whether new runs may no longer start.
    stopping: bool,
    /// Whether the measured window is open.
    recording: bool,
    next_sequence: u64,
    /// Runs that have started and neither finished nor were given up.
    pub live: usize,
    /// Times at which RunWf was sent, by sequence number, until the first task arrives.
    sent: HashMap<u64, Instant>,
    /// The next task of each run.
    expected: HashMap<String, ExpectedTask>,
    /// RunWf calls that succeeded.
    pub runs_started: u64,
    /// Runs whose last report was acknowledged.
    pub runs_finished: u64,
    /// Tasks received from polls.
    pub tasks_received: u64,
    /// Reports acknowledged.
    pub tasks_reported: u64,
    /// Tasks that were not the next one of their run.
    pub misdelivered: u64,
    /// Poll responses without a task.
    pub empty_polls: u64,
    /// Calls that were refused temporarily, with a retry delay, by RPC.
    pub refused: BTreeMap<String, u64>,
    /// Other failed calls, by `<Rpc> <status code>`.
    pub errors: BTreeMap<String, u64>,
    /// Reports acknowledged inside the window.
    pub window_tasks: u64,
    /// Runs finished inside the window.
    pub window_runs: u64,
    /// Round trips of reports inside the window, in microseconds.
    pub report_micros: Vec<u32>,
    /// Times from sending RunWf to receiving the first task, inside the window, in microseconds.
    pub schedule_micros: Vec<u32>,
    /// Times from completing a task to receiving the next task of its run, inside the window, in microseconds.
    pub gap_micros: Vec<u32>,
    /// Ids of finished runs, evenly spread over the drive.
    pub sample: Sample,
}

/// Returns whether the status is `RESOURCE_EXHAUSTED` with a RetryInfo, which means overload. Without one, something is
/// too large.
fn is_refused_for_now(status: &Status) -> bool {
    const RETRY_INFO: &[u8] = b"type.googleapis.com/google.rpc.RetryInfo";
    status.code() == Code::ResourceExhausted
        && status.details().windows(RETRY_INFO.len()).any(|part| part == RETRY_INFO)
}

/// A sample of up to `2 * wanted` ids, evenly spread over all offered ones.
#[derive(Debug, Default)]
pub struct Sample {
    wanted: usize,
    stride: u64,
    offered: u64,
    ids: Vec<String>,
}

impl Sample {
    fn offer(&mut self, id: String) {
        if self.wanted > 0 && self.offered.is_multiple_of(self.stride) {
            self.ids.push(id);
        }
        self.offered += 1;
        if self.ids.len() >= 2 * self.wanted.max(1) {
            let mut keep = false;
            self.ids.retain(|_| {
                keep = !keep;
                keep
            });
            self.stride *= 2;
        }
    }

    /// Returns at most `wanted` of the ids.
    pub fn take(&self) -> Vec<String> {
        let step = self.ids.len().div_ceil(self.wanted.max(1)).max(1);
        self.ids.iter().step_by(step).cloned().collect()
    }
}

/// The [`LedgerEntries`], shared by all tasks of a drive.
#[derive(Debug)]
pub struct Ledger {
    /// NodeRuns from one task of a run to the next.
    spacing: u32,
    entries: Mutex<LedgerEntries>,
    run_ended: Notify,
}

impl Ledger {
    /// Creates an empty ledger that samples the ids of `sample` finished runs. `spacing` is described at the field.
    pub fn new(sample: usize, spacing: u32) -> Self {
        let sample = Sample { wanted: sample, stride: 1, ..Sample::default() };
        Self {
            spacing,
            entries: Mutex::new(LedgerEntries { sample, ..LedgerEntries::default() }),
            run_ended: Notify::new(),
        }
    }

    /// The entries, locked. Never held across an await.
    pub fn entries(&self) -> MutexGuard<'_, LedgerEntries> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Registers a new run. Returns its sequence number, or `None` if no run may start any more.
    pub fn begin_run(&self) -> Option<u64> {
        let mut entries = self.entries();
        if entries.stopping {
            return None;
        }
        entries.live += 1;
        entries.next_sequence += 1;
        Some(entries.next_sequence)
    }

    /// Records that the RunWf with this sequence number is being sent.
    pub fn sending(&self, sequence: u64) {
        self.entries().sent.insert(sequence, Instant::now());
    }

    /// Records that a run was not started and will not be retried.
    pub fn cancel_start(&self, sequence: u64) {
        let mut entries = self.entries();
        entries.sent.remove(&sequence);
        entries.live -= 1;
        self.run_ended.notify_one();
    }

    /// Records a failed call. Returns true if it should be retried because the drive continues.
    pub fn on_error(&self, rpc: &str, status: &Status) -> bool {
        let mut entries = self.entries();
        if is_refused_for_now(status) {
            *entries.refused.entry(rpc.to_owned()).or_default() += 1;
        } else {
            *entries.errors.entry(format!("{rpc} {:?}", status.code())).or_default() += 1;
        }
        !entries.stopping
    }

    /// Returns the number of a task in its run, from 1 on, or 0 if the run should have no task at this position.
    pub fn task_number(&self, task: &ScheduledTask) -> u32 {
        match position(task).checked_sub(1) {
            Some(before) if before % self.spacing == 0 => before / self.spacing + 1,
            _ => 0,
        }
    }

    /// Records a task received from a poll.
    pub fn on_task_received(&self, task: &ScheduledTask) {
        let now = Instant::now();
        let number = self.task_number(task);
        let run = run_id(task);
        let mut entries = self.entries();
        entries.tasks_received += 1;
        let next = match entries.expected.get_mut(run) {
            Some(next) => next,
            None => entries.expected.entry(run.to_owned()).or_insert(ExpectedTask { number: 1, since: now }),
        };
        if next.number != number {
            entries.misdelivered += 1;
            return;
        }
        let gap = now - next.since;
        *next = ExpectedTask { number: number + 1, since: now };
        if number > 1 && entries.recording {
            entries.gap_micros.push(micros(gap));
        }
        if number == 1
            && let Some(sent) = sequence(task).and_then(|sequence| entries.sent.remove(&sequence))
            && entries.recording
        {
            entries.schedule_micros.push(micros(now - sent));
        }
    }

    /// Records an acknowledged report. Returns true if it finished its run.
    pub fn on_report_accepted(&self, run: &str, number: u32, length: u32, round_trip: Duration) -> bool {
        let finished = number == length;
        let mut entries = self.entries();
        entries.tasks_reported += 1;
        if entries.recording {
            entries.window_tasks += 1;
            entries.window_runs += u64::from(finished);
            entries.report_micros.push(micros(round_trip));
        }
        if finished && let Some((id, _)) = entries.expected.remove_entry(run) {
            entries.runs_finished += 1;
            entries.live -= 1;
            entries.sample.offer(id);
            self.run_ended.notify_one();
        }
        finished
    }

    /// Opens or closes the measured window.
    pub fn set_recording(&self, on: bool) {
        self.entries().recording = on;
    }

    /// Waits until `tasks` reports were acknowledged since the start of the drive, or until `longest` has passed;
    /// without a number, always the latter. It polls the count, so that a report costs the same with and without a
    /// target.
    pub async fn until_reported(&self, tasks: Option<u64>, longest: Duration) {
        let Some(tasks) = tasks else { return tokio::time::sleep(longest).await };
        let reached = async {
            while self.entries().tasks_reported < tasks {
                tokio::time::sleep(CHECK_INTERVAL).await;
            }
        };
        // A window that ends by timeout is valid, only longer.
        drop(tokio::time::timeout(longest, reached).await);
    }

    /// Prevents new runs, and waits until none is live or until `longest` has passed.
    pub async fn drain(&self, longest: Duration) {
        self.entries().stopping = true;
        let all_ended = async {
            while self.entries().live > 0 {
                self.run_ended.notified().await;
            }
        };
        // Runs that are still live are reported as unfinished.
        drop(tokio::time::timeout(longest, all_ended).await);
    }
}

/// Returns the id of the run that a task belongs to.
pub fn run_id(task: &ScheduledTask) -> &str {
    let id = task.task_run_id.as_ref().and_then(|id| id.wf_run_id.as_ref());
    id.map_or("", |id| id.id.as_str())
}

/// Returns the position of a task's NodeRun (03/E-204: ENTRYPOINT is 0), or 0 if the task has no source, which is an
/// error.
fn position(task: &ScheduledTask) -> u32 {
    match task.source.as_ref().and_then(|source| source.task_run_source.as_ref()) {
        Some(TaskRunSource::TaskNode(node)) => {
            node.node_run_id.as_ref().map_or(0, |id| id.position.try_into().unwrap_or(0))
        }
        _ => 0,
    }
}

fn sequence(task: &ScheduledTask) -> Option<u64> {
    match task.variables.first()?.value.as_ref()?.value.as_ref()? {
        Value::Str(text) => u64::from_str_radix(text.get(..SEQUENCE_DIGITS)?, 16).ok(),
        _ => None,
    }
}

/// Returns a payload of `bytes` bytes that starts with the sequence number.
pub fn payload(sequence: u64, bytes: usize) -> String {
    let mut text = format!("{sequence:0SEQUENCE_DIGITS$x}");
    while text.len() < bytes {
        text.push('x');
    }
    text
}

fn micros(duration: Duration) -> u32 {
    duration.as_micros().try_into().unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use lh_proto::littlehorse::{
        NodeRunId, TaskNodeReference, TaskRunId, TaskRunSource as Source, VarNameAndVal, WfRunId,
    };

    use super::*;

    fn task(run: &str, position: i32, sequence: u64) -> ScheduledTask {
        let wf_run_id = Some(WfRunId { id: run.to_owned(), parent_wf_run_id: None });
        let node = NodeRunId { wf_run_id: wf_run_id.clone(), thread_run_number: 0, position };
        let value = Some(crate::load::definitions::text(payload(sequence, 20)));
        ScheduledTask {
            task_run_id: Some(TaskRunId { wf_run_id, task_guid: String::new() }),
            variables: vec![VarNameAndVal { value, ..VarNameAndVal::default() }],
            source: Some(Source {
                task_run_source: Some(TaskRunSource::TaskNode(TaskNodeReference { node_run_id: Some(node) })),
                wf_spec_id: None,
            }),
            ..ScheduledTask::default()
        }
    }

    #[test]
    fn a_run_finishes_with_the_report_of_its_last_task() {
        let ledger = Ledger::new(1, 1);
        let sequence = ledger.begin_run();
        ledger.sending(1);
        ledger.set_recording(true);
        ledger.on_task_received(&task("a", 1, 1));
        assert!(!ledger.on_report_accepted("a", 1, 2, Duration::from_millis(2)));
        ledger.on_task_received(&task("a", 2, 1));
        assert!(ledger.on_report_accepted("a", 2, 2, Duration::from_millis(4)));
        let entries = ledger.entries();
        assert_eq!((sequence, entries.live, entries.runs_finished, entries.misdelivered), (Some(1), 0, 1, 0));
        assert_eq!((entries.window_tasks, entries.window_runs), (2, 1));
        assert_eq!((&entries.report_micros[..], entries.schedule_micros.len()), (&[2000, 4000][..], 1));
        assert_eq!(entries.gap_micros.len(), 1);
        assert_eq!(entries.sample.take(), ["a"]);
    }

    #[test]
    fn a_task_twice_one_skipped_or_one_of_a_finished_run_is_misdelivered() {
        let ledger = Ledger::new(0, 1);
        assert!(ledger.begin_run().is_some());
        for (position, misdelivered) in [(1, 0), (1, 1), (3, 2), (2, 2)] {
            ledger.on_task_received(&task("a", position, 1));
            assert_eq!(ledger.entries().misdelivered, misdelivered, "position {position}");
        }
        assert!(ledger.on_report_accepted("a", 2, 2, Duration::ZERO));
        ledger.on_task_received(&task("a", 2, 1));
        assert_eq!(ledger.entries().misdelivered, 3);
    }

    #[test]
    fn tasks_may_have_other_nodes_between_them() {
        let ledger = Ledger::new(0, 301);
        assert_eq!([0, 1, 2, 302, 603].map(|position| ledger.task_number(&task("a", position, 1))), [0, 1, 0, 2, 3]);
    }

    #[test]
    fn a_sample_is_spread_over_the_whole_drive() {
        let mut sample = Sample { wanted: 4, stride: 1, ..Sample::default() };
        (0..1000).for_each(|number: u32| sample.offer(number.to_string()));
        let numbers: Vec<u32> = sample.take().iter().filter_map(|id| id.parse().ok()).collect();
        assert!(
            (2..=4).contains(&numbers.len()) && numbers[0] < 250 && numbers[numbers.len() - 1] >= 500,
            "{numbers:?}"
        );
    }
}
