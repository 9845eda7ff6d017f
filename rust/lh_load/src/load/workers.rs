//! Starts runs and executes tasks: keeps polls waiting on streams, and reports each task that arrives.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use lh_proto::littlehorse::{
    PollTaskRequest, ReportTaskRun, RunWfRequest, ScheduledTask, TaskStatus, WfRun, report_task_run::Result as Outcome,
};
use tokio::sync::mpsc;
use tonic::Status;

use super::{
    connection::Connection,
    definitions::{INPUT, text},
    ledger::{Ledger, payload, run_id},
    plan::{Plan, StartPolicy},
    session,
};

/// Delay before a refused RunWf, a failed report or a broken stream is retried.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// Attempts to send a report. After that the run counts as unfinished.
const REPORT_ATTEMPTS_MAX: u32 = 5;

/// A drive: its settings, connections and ledger.
pub struct Load {
    /// The settings.
    pub plan: Plan,
    /// All connections. They are used in turn.
    pub connections: Vec<Connection>,
    /// Counts and latencies.
    pub ledger: Ledger,
    /// Name of the WfSpec.
    pub wf_spec: String,
    next_connection: AtomicUsize,
}

impl Load {
    /// Creates a drive that has not started.
    pub fn new(plan: Plan, connections: Vec<Connection>, wf_spec: String) -> Self {
        let ledger = Ledger::new(plan.verify, plan.spacing());
        Self { plan, connections, ledger, wf_spec, next_connection: AtomicUsize::new(0) }
    }

    /// Starts one run in the background, unless the drive is ending.
    pub fn start_run(self: &Arc<Self>) {
        if let Some(sequence) = self.ledger.begin_run() {
            tokio::spawn(Arc::clone(self).run_wf(sequence));
        }
    }

    /// Sends RunWf. With a fixed number of runs in flight a refused start is retried, so that the number is kept.
    async fn run_wf(self: Arc<Self>, sequence: u64) {
        let index = self.next_connection.fetch_add(1, Ordering::Relaxed);
        let connection = &self.connections[index % self.connections.len()];
        loop {
            let request = RunWfRequest {
                wf_spec_name: self.wf_spec.clone(),
                variables: [(INPUT.to_owned(), text(payload(sequence, self.plan.payload_bytes)))].into(),
                ..RunWfRequest::default()
            };
            self.ledger.sending(sequence);
            match connection.unary::<_, WfRun>("/littlehorse.LittleHorse/RunWf", request).await {
                Ok(_) => {
                    self.ledger.entries().runs_started += 1;
                    return;
                }
                Err(status) => {
                    let retries =
                        self.ledger.on_error("RunWf", &status) && matches!(self.plan.pace, StartPolicy::InFlight(_));
                    if !retries {
                        return self.ledger.cancel_start(sequence);
                    }
                    tokio::time::sleep(RETRY_DELAY).await;
                }
            }
        }
    }

    /// Keeps `polls` polls waiting on one stream until the drive ends.
    pub async fn work(self: Arc<Self>, connection: Connection, poll: PollTaskRequest, polls: usize) {
        loop {
            let (rpc, status) = if self.plan.uses_session {
                ("WorkerSession", session::serve(&self, &connection, &poll, polls).await)
            } else {
                ("PollTask", self.serve_stream(&connection, &poll, polls).await)
            };
            self.ledger.on_error(rpc, &status);
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    /// Executes the tasks of one stream until it ends, and returns its final status.
    async fn serve_stream(self: &Arc<Self>, connection: &Connection, poll: &PollTaskRequest, polls: usize) -> Status {
        let (sender, receiver) = mpsc::unbounded_channel();
        // Sending fails only if the stream has ended, which the next read reports.
        (0..polls).for_each(|_| drop(sender.send(poll.clone())));
        let mut tasks = match connection.poll_task(receiver).await {
            Ok(tasks) => tasks,
            Err(status) => return status,
        };
        loop {
            let response = match tasks.message().await {
                Ok(Some(response)) => response,
                Ok(None) => return Status::unavailable("the server ended the stream"),
                Err(status) => return status,
            };
            drop(sender.send(poll.clone()));
            match response.result {
                Some(task) => {
                    self.ledger.on_task_received(&task);
                    tokio::spawn(Arc::clone(self).report(connection.clone(), task));
                }
                None => self.ledger.entries().empty_polls += 1,
            }
        }
    }

    /// Records an acknowledged report. Starts the next run after the last task.
    pub fn on_report_accepted(self: &Arc<Self>, run: &str, task_number: u32, sent: Instant) {
        let finished = self.ledger.on_report_accepted(run, task_number, self.plan.length, sent.elapsed());
        if finished && matches!(self.plan.pace, StartPolicy::InFlight(_)) {
            self.start_run();
        }
    }

    /// Reports success with the task's input as its output.
    async fn report(self: Arc<Self>, connection: Connection, task: ScheduledTask) {
        let run = run_id(&task).to_owned();
        let number = self.ledger.task_number(&task);
        let report = success(task);
        for _ in 0..REPORT_ATTEMPTS_MAX {
            let sent = Instant::now();
            match connection.unary::<_, ()>("/littlehorse.LittleHorse/ReportTask", report.clone()).await {
                Ok(()) => return self.on_report_accepted(&run, number, sent),
                Err(status) => {
                    self.ledger.on_error("ReportTask", &status);
                    tokio::time::sleep(RETRY_DELAY).await;
                }
            }
        }
    }
}

/// Returns the report whose output is the input of the task.
pub fn success(task: ScheduledTask) -> ReportTaskRun {
    let output = task.variables.into_iter().next().and_then(|variable| variable.value).unwrap_or_default();
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    ReportTaskRun {
        task_run_id: task.task_run_id,
        time: Some(prost_types::Timestamp {
            seconds: since_epoch.as_secs().try_into().unwrap_or_default(),
            nanos: since_epoch.subsec_nanos().try_into().unwrap_or_default(),
        }),
        status: TaskStatus::TaskSuccess.into(),
        attempt_number: task.attempt_number,
        result: Some(Outcome::Output(output)),
        ..ReportTaskRun::default()
    }
}
