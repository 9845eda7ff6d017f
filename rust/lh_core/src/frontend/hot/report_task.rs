//! Handles `ReportTask`: passes the result of an attempt to the shard of its run (04 section 6).

use bytes::Bytes;
use lh_machine::{
    admin::{ExceptionDetails, ReportExtension},
    internal::{DeclineTask, DescribeFailure, FailureCause, UnclaimTask, command},
    pb::{self, TaskStatus},
    run::activation::early,
};
use tonic::{Code, Status};

use crate::frontend::{
    Caller, Frontend,
    caller::quotas::ChangeKind,
    connection::frames::EncodedFrames,
    hot::decode,
    ids::{required_text, required_wf_run_id},
    placement,
};

/// Handles the RPC; responds once the report and all its consequences are durable (04/TW-37). Errors:
/// `INVALID_ARGUMENT` for a missing or unknown TaskRun or attempt (04/TW-40).
pub async fn handle(frontend: &Frontend, caller: &Caller, request: Bytes) -> Result<EncodedFrames, Status> {
    let report: pb::ReportTaskRun = decode("ReportTask", request.clone())?;
    propose(frontend, caller, report, request).await?;
    Ok(EncodedFrames::EMPTY)
}

/// Checks and proposes a report that was decoded from `request`.
pub(in crate::frontend) async fn propose(
    frontend: &Frontend,
    caller: &Caller,
    mut report: pb::ReportTaskRun,
    request: Bytes,
) -> Result<(), Status> {
    let task_run_id = report.task_run_id.as_ref();
    let wf_run_id = task_run_id.and_then(|id| id.wf_run_id.as_ref());
    let root = placement::root_id(required_wf_run_id(wf_run_id, "task_run_id.wf_run_id")?);
    required_text(task_run_id.map_or("", |id| &id.task_guid), "task_run_id.task_guid")?;
    let shard = frontend.shard_of_tree(&caller.tenant, root).clone();
    frontend.check_task_def_of(&shard, caller, task_run_id).await?;
    if !report.early_activation.is_empty() && !admits_early_activation(frontend, caller, &report) {
        report.early_activation.clear();
    }
    let ReportExtension { exception, misfit, declining_worker: worker } = extension(&report, request);
    if let Some(description) = exception.map(|exception| description(&report, exception)) {
        let outcome = frontend.propose(&shard, caller, command::Kind::DescribeFailure(description)).await;
        // A cluster with servers of earlier releases rejects the command, and needs only the report.
        if let Some(status) = outcome.err().filter(|status| status.code() != Code::InvalidArgument) {
            return Err(status);
        }
    }
    let attempt = frontend.outstanding_tasks.attempt_id(task_run_id, report.attempt_number);
    let mut declined = None;
    if misfit.is_some() {
        let claim = Some(UnclaimTask { task_run_id: task_run_id.cloned(), attempt_number: report.attempt_number });
        let decline = command::Kind::DeclineTask(DeclineTask { claim, misfit, worker });
        let outcome = frontend.propose(&shard, caller, decline).await;
        // If the machine rejects `DeclineTask`, the report is proposed instead, and hands the attempt back (04/TW-55a).
        declined = Some(outcome).filter(|it| !it.as_ref().is_err_and(|status| status.code() == Code::InvalidArgument));
    }
    let outcome = match declined {
        Some(outcome) => outcome,
        None => frontend.propose(&shard, caller, command::Kind::ReportTask(report)).await,
    };
    frontend.outstanding_tasks.on_report_answered(attempt);
    outcome?;
    frontend.outstanding_tasks.on_report_accepted();
    Ok(())
}

/// Returns whether the caller may send the early activation that its report contains, and charges its quota for that
/// (03/E-1181).
fn admits_early_activation(frontend: &Frontend, caller: &Caller, report: &pb::ReportTaskRun) -> bool {
    let is_allowed = caller.task_run_filter.as_ref().is_none_or(|filter| {
        early::of_report(report).is_some_and(|early| filter.check_task_def(early.task_def_name).is_ok())
    });
    is_allowed && frontend.quota_reporter.charge(caller, ChangeKind::TaskReport).is_ok()
}

/// Returns what our workers append to the report of a failure (04/TW-57b, E-1300).
fn extension(report: &pb::ReportTaskRun, request: Bytes) -> ReportExtension {
    if !matches!(report.status(), TaskStatus::TaskFailed | TaskStatus::TaskException) {
        return ReportExtension::default();
    }
    // Another client may use the numbers of the fields for something else, so a decoding error is ignored.
    decode("ReportTask", request).unwrap_or_default()
}

fn description(
    report: &pb::ReportTaskRun,
    ExceptionDetails { classes, text, fields }: ExceptionDetails,
) -> DescribeFailure {
    let cause = Some(FailureCause { classes, text, fields, is_masked: false });
    DescribeFailure { task_run_id: report.task_run_id.clone(), attempt_number: report.attempt_number, cause }
}
