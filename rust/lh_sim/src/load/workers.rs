//! Simulates task workers. Most are correct; some crash with a task, are late, report twice or report falsely.
//!
//! Some have a session: their attempts need heartbeats, and they poll for several tasks at once.

use std::{sync::Arc, time::Duration};

use lh_core::ports::{Delivery, PollService};
use lh_machine::{internal::command::Kind, pb};
use lh_scripted::definitions::{ACTIVATION_TASK, TASK};
use tokio::{
    sync::mpsc::UnboundedReceiver,
    time::{sleep, timeout},
};

use crate::{
    history::{CallOutcome, HistoryEvent},
    load::{clients::call, heartbeats, scripts::ScriptedAttempt},
    random::Random,
    server::ServerProcess,
    simulation::Simulation,
    specs,
    view::task_name,
};

/// Attempts to send a report whose outcome is unknown.
const ATTEMPTS_MAX: usize = 20;

/// Time without a task after which a worker polls for another TaskDef.
const SWITCH_AFTER: Duration = Duration::from_secs(2);

/// Behaviour of a worker with one task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum WorkerBehavior {
    /// Reports once, and again only if the outcome is unknown.
    Honest,
    /// Never reports, and its stream breaks.
    Crashes,
    /// Reports after the timeout.
    ReportsLate,
    /// Repeats a report although it was acknowledged.
    ReportsTwice,
    /// Sends a second report with another result.
    ReportsFalsely,
}

/// Runs tasks until it is aborted. Each stream has a client id of its own.
pub async fn work(simulation: Arc<Simulation>, name: String, mut random: Random) {
    for number in 0..u64::MAX {
        let server = simulation.wait_for_server().await;
        let worker = format!("{name}-{number}");
        let (stream, deliveries) = server.runner.dispatcher.open_stream(specs::TENANT);
        let has_session = random.chance(40);
        if has_session {
            simulation.record(HistoryEvent::Session { worker: worker.clone() });
            server.runner.dispatcher.set_heartbeat_timeout(stream, heartbeats::TIMEOUT.as_millis() as u32);
        }
        let mut polling = PollingWorker {
            simulation: &simulation,
            server: &server,
            worker: &worker,
            stream,
            deliveries,
            has_session,
        };
        polling.serve(&mut random).await;
        polling.close();
        sleep(Duration::from_millis(random.within(1..400))).await;
    }
}

/// A worker with its poll stream.
struct PollingWorker<'a> {
    simulation: &'a Arc<Simulation>,
    server: &'a Arc<ServerProcess>,
    worker: &'a str,
    stream: u64,
    deliveries: UnboundedReceiver<Delivery>,
    has_session: bool,
}

impl PollingWorker<'_> {
    /// Polls and runs tasks until the stream breaks.
    async fn serve(&mut self, random: &mut Random) {
        loop {
            let plan = self.simulation.plan;
            let task_def = if plan.has_scripts && random.chance(75) {
                (*random.pick(&[ACTIVATION_TASK, TASK])).to_owned()
            } else {
                specs::task_def(random.within(0..plan.task_defs))
            };
            let request = pb::PollTaskRequest {
                task_def_id: Some(pb::TaskDefId { name: task_def }),
                client_id: self.worker.to_owned(),
                takes_preview: plan.has_scripts && random.chance(75),
                ..Default::default()
            };
            let credits = if self.has_session && random.chance(10) { 2 } else { 1 };
            if (0..credits).any(|_| self.server.runner.dispatcher.enqueue(self.stream, request.clone()).is_err()) {
                return;
            }
            match timeout(SWITCH_AFTER, self.deliveries.recv()).await {
                Ok(Some(Delivery::Task { task, .. })) => {
                    if !self.handle(*task, random).await {
                        return;
                    }
                }
                Ok(_) => return,
                Err(_) if self.server.faults.has_ended() || random.chance(self.switch_percent()) => return,
                // The next poll waits in addition to this one.
                Err(_) => {}
            }
        }
    }

    /// Returns the percentage of idle workers that switch to another server.
    fn switch_percent(&self) -> u64 {
        if self.simulation.plan.servers > 1 { 60 } else { 20 }
    }

    /// Runs a task. Returns false if the worker has crashed.
    async fn handle(&mut self, task: pb::ScheduledTask, random: &mut Random) -> bool {
        let name = task_name(task.task_run_id.as_ref());
        let attempt = task.attempt_number.max(0) as usize;
        let worker = self.worker.to_owned();
        self.simulation.record(HistoryEvent::Delivered { worker, task: name, attempt });
        let plan = self.simulation.plan;
        let behavior = if !self.simulation.is_fault_free() && random.chance(plan.misbehaving_percent) {
            *random.pick(&[
                WorkerBehavior::Crashes,
                WorkerBehavior::ReportsLate,
                WorkerBehavior::ReportsTwice,
                WorkerBehavior::ReportsFalsely,
            ])
        } else {
            WorkerBehavior::Honest
        };
        if behavior == WorkerBehavior::Crashes {
            return false;
        }
        let pause_ms = random.within(match behavior {
            WorkerBehavior::ReportsLate => 1_500..12_000,
            _ if self.has_session && !self.simulation.is_fault_free() => 1..1_500,
            _ => 1..150,
        });
        if self.has_session {
            // The heartbeats of a late worker may end before its report.
            let sends_ms = if behavior == WorkerBehavior::ReportsLate { random.within(0..3_000) } else { pause_ms };
            tokio::spawn(heartbeats::send(self.simulation.clone(), task.clone(), Duration::from_millis(sends_ms)));
        }
        let reporter = TaskReporter { simulation: self.simulation.clone(), task, worker: self.worker.to_owned() };
        let is_busy = !self.has_session && random.chance(70);
        let reporting = reporter.run(behavior, pause_ms, random.fork());
        if is_busy {
            reporting.await;
        } else {
            tokio::spawn(reporting);
        }
        true
    }

    /// Closes the stream. Tasks that were not read from it are returned to their queue.
    fn close(&mut self) {
        self.deliveries.close();
        self.server.runner.dispatcher.close(self.stream, &mut self.deliveries);
    }
}

/// Sends the reports of one attempt.
pub(super) struct TaskReporter {
    pub simulation: Arc<Simulation>,
    pub task: pb::ScheduledTask,
    pub worker: String,
}

impl TaskReporter {
    async fn run(self, behavior: WorkerBehavior, pause_ms: u64, mut random: Random) {
        sleep(Duration::from_millis(pause_ms)).await;
        let is_success = !random.chance(if self.simulation.is_fault_free() { 0 } else { 20 });
        self.report(is_success, 0, &mut random).await;
        let (is_success, version) = match behavior {
            // The rows of a second result would be mixed with the staged ones of the first.
            WorkerBehavior::ReportsTwice | WorkerBehavior::ReportsFalsely if self.is_activation() => (false, 1),
            WorkerBehavior::ReportsTwice => (is_success, 0),
            WorkerBehavior::ReportsFalsely => (random.chance(50), 1),
            WorkerBehavior::Honest | WorkerBehavior::Crashes | WorkerBehavior::ReportsLate => return,
        };
        self.report(is_success, version, &mut random).await;
    }

    fn is_activation(&self) -> bool {
        self.task.task_def_id.as_ref().is_some_and(|id| id.name == ACTIVATION_TASK)
    }

    /// Sends one report until its outcome is known. `version` is part of the report's token, and tells a second report
    /// with another result (1) from the first (0).
    pub async fn report(&self, is_success: bool, version: u32, random: &mut Random) -> CallOutcome {
        let task = task_name(self.task.task_run_id.as_ref());
        let attempt = self.task.attempt_number.max(0) as usize;
        let token = format!("{} {task} {attempt} {version}", self.worker);
        let is_exception = random.chance(40) && !self.is_activation();
        let (status, result) = result(is_success, is_exception, &token);
        let report = pb::ReportTaskRun {
            task_run_id: self.task.task_run_id.clone(),
            status: status as i32,
            attempt_number: self.task.attempt_number,
            result: Some(result),
            log_output: random.chance(15).then(|| log_output(random)),
            ..Default::default()
        };
        let run = task.split('/').next().unwrap_or_default();
        let scripted = ScriptedAttempt { simulation: &self.simulation, task: &self.task, run, random };
        let Some(report) = (if is_success { scripted.complete(report).await } else { Some(report) }) else {
            return CallOutcome::Unknown;
        };
        let kind = Kind::ReportTask(report);
        for _ in 0..ATTEMPTS_MAX {
            let server = self.simulation.wait_for_server().await;
            if self.simulation.is_refusing() {
                server.refused_reports.count();
                sleep(Duration::from_millis(random.within(1..self.simulation.plan.repeat_report_ms))).await;
                continue;
            }
            let (task, status, token) = (task.clone(), status.as_str_name().to_owned(), token.clone());
            let event = |call| HistoryEvent::Report { call, task, attempt, status, token };
            let outcome = call(&self.simulation, &server, run, event, kind.clone()).await;
            if !matches!(outcome, CallOutcome::Unknown | CallOutcome::Refused) {
                return outcome;
            }
            sleep(Duration::from_millis(random.within(1..self.simulation.plan.repeat_report_ms))).await;
        }
        CallOutcome::Unknown
    }
}

/// Returns the output that a worker prints. It makes log records span several sectors.
fn log_output(random: &mut Random) -> pb::VariableValue {
    let text = "x".repeat(random.within(0..900) as usize);
    pb::VariableValue { value: Some(pb::variable_value::Value::Str(text)), type_notes: Vec::new() }
}

fn result(is_success: bool, is_exception: bool, token: &str) -> (pb::TaskStatus, pb::report_task_run::Result) {
    use pb::{report_task_run::Result, variable_value::Value};
    if is_success {
        let output = pb::VariableValue { value: Some(Value::Str(token.to_owned())), type_notes: Vec::new() };
        return (pb::TaskStatus::TaskSuccess, Result::Output(output));
    }
    if is_exception {
        let exception = pb::LhTaskException { name: "bad".to_owned(), message: token.to_owned(), ..Default::default() };
        return (pb::TaskStatus::TaskException, Result::Exception(exception));
    }
    let error = pb::LhTaskError { r#type: pb::LhErrorType::TaskFailure as i32, message: token.to_owned() };
    (pb::TaskStatus::TaskFailed, Result::Error(error))
}
