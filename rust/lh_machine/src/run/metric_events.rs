//! Records metrics of a run: changes of its status, and the results of its tasks (07/M-7, M-8).

use super::{Run, TaskRunRef, is_terminal, milliseconds};
use crate::{
    RunEnd,
    pb::{self, LhStatus, TaskStatus},
    state::{Context, metric_windows::record},
    version::METRICS,
};

/// Records the change of status since the previous call. All latencies are measured from the start of the run.
pub fn record_status(run: &mut Run, context: &mut Context<'_>) {
    let status = run.wf_run.status();
    let before = run.reported_status.replace(status);
    if before == Some(status) || status == LhStatus::Starting || context.machine_version.is_before(METRICS) {
        return;
    }
    if is_terminal(status) {
        context.effects.run_ends.push(RunEnd {
            tenant: run.tenant.to_string(),
            workflow: run.spec.id.name.clone(),
            status,
        });
    }
    let metrics = context.metrics.workflow(&run.tenant, &run.spec);
    let start_ms = run.wf_run.start_time.as_ref().map_or(context.now_ms, milliseconds);
    let end_ms = run.wf_run.end_time.as_ref().map_or(context.now_ms, milliseconds);
    let latency_ms = end_ms - start_ms;
    if before.is_none_or(|before| before == LhStatus::Starting) {
        // A start is only counted, and has no latency.
        record(&mut metrics.started, 0);
    }
    // A single command can resume a halted run and finish it.
    if before == Some(LhStatus::Halted) {
        record(&mut metrics.halted_to_running, latency_ms);
    }
    match status {
        LhStatus::Completed => record(&mut metrics.running_to_completed, latency_ms),
        LhStatus::Error => record(&mut metrics.running_to_error, latency_ms),
        LhStatus::Exception => record(&mut metrics.running_to_exception, latency_ms),
        LhStatus::Halted => record(&mut metrics.running_to_halted, latency_ms),
        LhStatus::Starting | LhStatus::Running | LhStatus::Halting => {}
    }
}

/// Records that the last attempt of a TaskRun was queued. Its latency is the time since
/// the end of the preceding attempt.
pub fn record_scheduled(task_run: &pb::TaskRun, tenant: &str, context: &mut Context<'_>) {
    if context.machine_version.is_before(METRICS) {
        return;
    }
    let before = task_run.attempts.iter().rev().nth(1).and_then(|attempt| attempt.end_time.as_ref());
    let latency_ms = before.map_or(0, |end| context.now_ms - milliseconds(end));
    record(&mut context.metrics.task(tenant, name(task_run)).taskattempt_pending_to_scheduled, latency_ms);
}

/// Records the end of the last attempt of a TaskRun, and that of the TaskRun if the attempt `is_final`.
pub fn record_ended(run: &Run, at: TaskRunRef, is_final: bool, context: &mut Context<'_>) {
    let Some(task_run) = run.task(at).filter(|_| context.machine_version.is_at_least(METRICS)) else { return };
    let ended = |attempt: &&pb::TaskAttempt| attempt.end_time.is_some();
    let Some(attempt) = task_run.attempts.iter().rev().find(ended) else { return };
    let metrics = context.metrics.task(&run.tenant, name(task_run));
    let end_ms = attempt.end_time.as_ref().map_or(context.now_ms, milliseconds);
    let since = |start: &Option<prost_types::Timestamp>| end_ms - start.as_ref().map_or(end_ms, milliseconds);
    let (of_attempt, of_task) = match attempt.status() {
        TaskStatus::TaskSuccess => {
            (&mut metrics.taskattempt_running_to_success, &mut metrics.taskrun_created_to_completed)
        }
        TaskStatus::TaskException => {
            (&mut metrics.taskattempt_running_to_exception, &mut metrics.taskrun_created_to_exception)
        }
        _ => (&mut metrics.taskattempt_running_to_error, &mut metrics.taskrun_created_to_error),
    };
    record(of_attempt, since(&attempt.start_time));
    if is_final {
        record(of_task, since(&task_run.scheduled_at));
    }
}

fn name(task_run: &pb::TaskRun) -> &str {
    task_run.task_def_id.as_ref().map_or("", |id| &id.name)
}
