//! Executes ReportTask, a worker's report on its attempt (04 section 6), and DescribeFailure, which may precede it.
//!
//! The report of a RUNNING attempt is stored, the task is retried if necessary, and the run advances. An early
//! activation that comes with the report is applied after that. The report of an attempt that has timed out is a *late
//! report*, which counts only if the run still waits for it. Any other report of an existing attempt succeeds without
//! effect, so that a worker can repeat its reports.

use crate::{
    Effects, MachineVersion, Rejection, Reply, Stamp, State,
    claims::late_reports,
    claims::overruns::{self, TimeoutReport},
    command::{AdmissionClass, CommandBehavior, CommandProperties},
    internal,
    invariants::invariant_broken,
    key,
    missing_records::{ancestor_records, spilled_task},
    mutants::{self, Mutant},
    node::{task, task_backoff::RetryAdvice},
    pb::{self, TaskStatus, report_task_run, task_attempt},
    run::{
        Run, TaskRunRef, activation, advance, cause, edge, maxima::size_limit, milliseconds, scope::masking,
        task_run_ref, timestamp,
    },
    schema::entrances,
    value,
    version::{
        AWAITED_TIMEOUTS, DERIVED_MASKS, EXCEPTION_ALIASES, EXCEPTIONS_OF_ALL_RUNS, EXTENSIONS, MASKED_REPORTS,
        STORED_OUTCOMES,
    },
};

impl CommandBehavior for pb::ReportTaskRun {
    fn properties(&self) -> CommandProperties<'_> {
        CommandProperties::new("ReportTask", AdmissionClass::ExistingWork)
            .deferrable()
            .advancing(self.task_run_id.as_ref().and_then(|id| id.wf_run_id.as_ref()))
    }

    fn records(&self, state: &State, tenant: &str, _claims_before: usize) -> Vec<Vec<u8>> {
        let run_id = self.task_run_id.as_ref().and_then(|id| id.wf_run_id.as_ref());
        let mut keys = ancestor_records(tenant, run_id);
        keys.extend(spilled_task(state, keys.first(), self.task_run_id.as_ref()));
        keys
    }

    fn fed_queues<'a>(&'a self, state: &'a State, tenant: &'a str) -> Vec<(&'a str, &'a str)> {
        let Some(id) = &self.task_run_id else { return Vec::new() };
        let run = id.wf_run_id.as_ref().and_then(|wf_run_id| state.run(&key::run(tenant, wf_run_id)));
        match (run, TaskRunRef::parse(&id.task_guid)) {
            (Some(run), Some(at)) => {
                activation::prediction::fed_queues(run, at, self).unwrap_or_else(|| edge::next_queues(run, at.node_run))
            }
            _ => Vec::new(),
        }
    }

    /// Accepts the report if its attempt is RUNNING. A report on any other existing attempt
    /// succeeds without effect (04/TW-39), unless it is a late report.
    fn apply(&self, state: &mut State, stamp: &Stamp, tenant: &str, effects: &mut Effects) -> Result<Reply, Rejection> {
        let result = interpret(self)?;
        let id = self.task_run_id.as_ref();
        let unknown = || Rejection::invalid(format!("TaskRun {} does not exist.", id.map_or("", |id| &id.task_guid)));
        let wf_run_id = id.and_then(|id| id.wf_run_id.as_ref()).ok_or_else(unknown)?;
        let at = id.and_then(|id| TaskRunRef::parse(&id.task_guid)).ok_or_else(unknown)?;
        let run_key = key::run(tenant, wf_run_id);
        match find_attempt(state, &run_key, self, at) {
            AttemptState::Unknown => return Err(unknown()),
            AttemptState::NotRunning => {
                take_if_awaited((state, stamp, effects), (&run_key, at), self, result);
                return Ok(Reply::Done);
            }
            AttemptState::Running => match overruns::on_report((state, stamp, effects), (&run_key, at), self) {
                TimeoutReport::Unrelated => {}
                TimeoutReport::Taken => return Ok(Reply::Done),
                TimeoutReport::Late => {
                    take_if_awaited((state, stamp, effects), (&run_key, at), self, result);
                    return Ok(Reply::Done);
                }
            },
        }
        let Some(mut run) = state.take_run(&run_key) else { return Err(unknown()) };
        let mut context = state.context_with_ancestors(tenant, wf_run_id, stamp, effects);
        run.add_grown_bytes(stored_bytes(self));
        let result = match run.nodes.get(&at.node_run).is_some_and(|record| record.activation.is_some()) {
            true => take_activation_result(&mut run, at, result, context.machine_version),
            false => result,
        };
        record_result(&mut run, at, self, result, &context);
        task_run_ref::clear_deadlines(&mut run, at);
        task::end_attempt(&mut run, at, RetryAdvice::from_report(self, context.machine_version), &mut context);
        activation::early::end_joins(&mut run, self, context.machine_version);
        let run = advance::advance_after_task(run, at, &mut context);
        let has_late_report = late_reports::has_late_report(&run);
        let related_runs = context.related_runs;
        state.put_back(run, related_runs);
        activation::early::take(state, stamp, (&run_key, at), self, effects);
        // A failure may have waited for this task before it ended the run.
        if has_late_report {
            late_reports::reopening::continue_failed_run(state, stamp, &run_key, effects);
        }
        Ok(Reply::Done)
    }
}

/// Returns the size of a report without the fields that replicas of earlier releases do not read.
fn stored_bytes(report: &pb::ReportTaskRun) -> usize {
    let hand_back = crate::admin::HandBackExtension { has_not_begun: report.has_not_begun };
    let unread = RetryAdvice::encoded_len(report) + prost::Message::encoded_len(&hand_back);
    prost::Message::encoded_len(report) - report.early_activation.len() - unread
}

/// Takes the report of an attempt that has timed out, if its run waits for a late report from the worker (04/E-2810).
fn take_if_awaited(
    (state, stamp, effects): (&mut State, &Stamp, &mut Effects),
    (run_key, at): (&[u8], TaskRunRef),
    report: &pb::ReportTaskRun,
    reported: ReportedOutcome,
) {
    if report.status() == TaskStatus::TaskTimeout && MachineVersion::from_stamp(stamp).is_at_least(AWAITED_TIMEOUTS) {
        return;
    }
    let Some((run, id)) = state.run(run_key).zip(report.task_run_id.as_ref()) else { return };
    let Some((index, _)) = late_reports::find(run, id, report.attempt_number) else { return };
    late_reports::take_late_report((state, stamp, effects), run_key, |run, context| {
        run.add_grown_bytes(stored_bytes(report));
        let record =
            |run: &mut Run, context: &crate::state::Context<'_>| record_result(run, at, report, reported, context);
        late_reports::store_report(run, index, report, context, record);
    });
}

/// Maximum size of the description of an exception, in bytes. It is copied to each thread and run that it ends.
const CAUSE_BYTES_MAX: usize = 32 << 10;

impl CommandBehavior for internal::DescribeFailure {
    fn properties(&self) -> CommandProperties<'_> {
        CommandProperties::new("DescribeFailure", AdmissionClass::ExistingWork)
    }

    fn records(&self, _state: &State, tenant: &str, _claims_before: usize) -> Vec<Vec<u8>> {
        ancestor_records(tenant, self.task_run_id.as_ref().and_then(|id| id.wf_run_id.as_ref()))
    }

    /// Stores the exception if its attempt is RUNNING; its attributes only if a handler may read them (04/TW-57b).
    fn apply(
        &self,
        state: &mut State,
        stamp: &Stamp,
        tenant: &str,
        _effects: &mut Effects,
    ) -> Result<Reply, Rejection> {
        let version = MachineVersion::from_stamp(stamp);
        if version.is_before(EXTENSIONS) {
            return Err(super::empty_command());
        }
        let (Some(id), Some(mut cause)) = (&self.task_run_id, self.cause.clone()) else { return Ok(Reply::Done) };
        let (Some(wf_run_id), Some(at)) = (&id.wf_run_id, TaskRunRef::parse(&id.task_guid)) else {
            return Ok(Reply::Done);
        };
        if prost::Message::encoded_len(&cause) > CAUSE_BYTES_MAX {
            return Err(Rejection::invalid(format!("An exception can have {CAUSE_BYTES_MAX} bytes.")));
        }
        let is_running = |task_run: &pb::TaskRun| {
            task_run.id == self.task_run_id
                && task_run.status() == TaskStatus::TaskRunning
                && task_run.attempts.len() as i64 - 1 == i64::from(self.attempt_number)
        };
        let run_key = key::run(tenant, wf_run_id);
        if let Some(run) = state.run(&run_key).filter(|_| version.is_at_least(EXCEPTION_ALIASES))
            && let Some(name) = run.task(at).map(task::task_def_name)
        {
            for schemas in [state.definitions.task_schemas(tenant, name), run.spec.schemas()].into_iter().flatten() {
                schemas.add_exception_aliases(name, &mut cause.classes);
            }
        }
        cause.is_masked |= state.run(&run_key).is_some_and(|run| {
            run.task(at).is_some_and(|task| masking::is_masked_by_inputs(run, task, &state.definitions, version))
        });
        let awaited = state.run(&run_key).and_then(|run| late_reports::find(run, id, self.attempt_number));
        if let Some((index, _)) = awaited
            && let Some(mut run) = state.take_run(&run_key)
        {
            late_reports::describe_failure(&mut run, index, cause);
            state.put_run(run);
            return Ok(Reply::Done);
        }
        let is_needed = state.run(&run_key).is_some_and(|it| {
            (version.is_at_least(STORED_OUTCOMES) || cause::is_read(it, version)) && it.task(at).is_some_and(is_running)
        });
        let Some(mut run) = is_needed.then(|| state.take_run(&run_key)).flatten() else { return Ok(Reply::Done) };
        if version.is_before(EXCEPTIONS_OF_ALL_RUNS) && !cause::is_read(&run, version) {
            cause.fields.clear();
        }
        run.add_grown_bytes(prost::Message::encoded_len(&cause));
        if let Some((task_run, task_state)) = run.task_mut(at) {
            masking::mask_cause(&task_run.input_variables, &mut cause);
            let described = Self { task_run_id: None, attempt_number: self.attempt_number, cause: Some(cause) };
            task_state.described = Some(Box::new(described));
        }
        state.put_run(run);
        Ok(Reply::Done)
    }
}

/// Effective status and result of a report, for any combination that SDKs send (04/TW-43..45).
struct ReportedOutcome {
    status: TaskStatus,
    result: Option<task_attempt::Result>,
}

fn interpret(report: &pb::ReportTaskRun) -> Result<ReportedOutcome, Rejection> {
    use report_task_run::Result as Sent;
    let status = TaskStatus::try_from(report.status)
        .map_err(|_| Rejection::invalid(format!("{} is not a TaskStatus.", report.status)))?;
    let sent = report.result.clone();
    let status = match (status, &sent) {
        // TASK_SCHEDULED is the value of a status that was not set, so the result decides.
        (TaskStatus::TaskScheduled, None | Some(Sent::Output(_))) => TaskStatus::TaskSuccess,
        (TaskStatus::TaskScheduled, Some(Sent::Error(_))) => TaskStatus::TaskFailed,
        (TaskStatus::TaskScheduled, Some(Sent::Exception(_))) => TaskStatus::TaskException,
        (TaskStatus::TaskRunning | TaskStatus::TaskPending, _) => {
            return Err(Rejection::invalid("A report cannot say that the task is still running or pending."));
        }
        (TaskStatus::TaskException, None | Some(Sent::Output(_) | Sent::Error(_))) => {
            return Err(Rejection::invalid("A report of TASK_EXCEPTION must carry the exception."));
        }
        (other, _) => other,
    };
    let result = match sent {
        // A success without output has a NULL output (04/TW-44).
        _ if status == TaskStatus::TaskSuccess => match sent {
            Some(Sent::Output(output)) => Some(task_attempt::Result::Output(output)),
            _ => Some(task_attempt::Result::Output(pb::VariableValue::default())),
        },
        Some(Sent::Output(output)) => Some(task_attempt::Result::Output(output)),
        Some(Sent::Error(error)) => Some(task_attempt::Result::Error(error)),
        Some(Sent::Exception(exception)) => Some(task_attempt::Result::Exception(exception)),
        None => None,
    };
    Ok(ReportedOutcome { status, result })
}

/// Moves the result of an activation out of its report, so that clients never see it. Any other report is a failure
/// that is retried: it comes from a worker that cannot execute this version (03/E-1108).
fn take_activation_result(
    run: &mut Run,
    at: TaskRunRef,
    reported: ReportedOutcome,
    version: MachineVersion,
) -> ReportedOutcome {
    let failed =
        |error| ReportedOutcome { status: TaskStatus::TaskFailed, result: Some(task_attempt::Result::Error(error)) };
    let output = match reported.result {
        Some(task_attempt::Result::Error(error)) => return failed(error),
        Some(task_attempt::Result::Output(output)) if reported.status == TaskStatus::TaskSuccess => output,
        _ => pb::VariableValue::default(),
    };
    match activation::commit::accept(run, at.node_run, output, version) {
        Ok(()) => ReportedOutcome { status: TaskStatus::TaskSuccess, result: None },
        Err(message) => failed(error(pb::LhErrorType::TaskError, message)),
    }
}

enum AttemptState {
    Unknown,
    NotRunning,
    Running,
}

/// Finds the attempt, also in a NodeRun with a record of its own: the reply must not depend on where it is stored.
fn find_attempt(state: &State, run_key: &[u8], report: &pb::ReportTaskRun, at: TaskRunRef) -> AttemptState {
    let attempt = || {
        let id = report.task_run_id.as_ref()?;
        let run = state.run(run_key)?;
        let spilled = || state.spilled(&run.node_key(at.node_run));
        let task_run = at.find(run.nodes.get(&at.node_run).map(AsRef::as_ref).or_else(spilled)?)?;
        let is_meant = task_run.id.as_ref().is_some_and(|found| found.task_guid == id.task_guid);
        task_run.attempts.get(usize::try_from(report.attempt_number).ok()?).filter(|_| is_meant)
    };
    match attempt() {
        None => AttemptState::Unknown,
        Some(attempt) if attempt.status() == TaskStatus::TaskRunning => AttemptState::Running,
        Some(_) if mutants::is_on(Mutant::ReportTwice) => AttemptState::Running,
        Some(_) => AttemptState::NotRunning,
    }
}

/// Stores the outcome in the attempt. An output that does not fit the task's schema or type turns a success into a
/// failure.
fn record_result(
    run: &mut Run,
    at: TaskRunRef,
    report: &pb::ReportTaskRun,
    mut reported: ReportedOutcome,
    context: &crate::state::Context<'_>,
) {
    mask_outcome(run, at, &mut reported, context);
    let tenant = run.tenant.clone();
    let definitions = context.definitions.of(&tenant);
    let spec = run.spec_of(at.node_run.thread).clone();
    let job_schemas = entrances::job_schemas(run);
    let (first_version, version) = (run.first_version(), context.machine_version);
    let Some((task_run, task_state)) = run.task_mut(at) else { return invariant_broken("the TaskRun exists") };
    let return_type = task_state.return_type.as_ref();
    let masked = task::is_masked(task_state);
    let ReportedOutcome { mut status, mut result } = reported;
    if status == TaskStatus::TaskSuccess
        && let Some(task_attempt::Result::Output(output)) = result.take()
    {
        // A result that contradicts its annotation is retried like an exception (03/E-1245).
        let name = task::task_def_name(task_run);
        let schemas = (job_schemas.as_deref().or(spec.schemas()), context.definitions.task_schemas(&tenant, name));
        let accepted =
            entrances::task_result(schemas, name, output, (return_type, &definitions), first_version, version)
                .map_err(|message| (TaskStatus::TaskFailed, message))
                .and_then(|output| {
                    let exact = match schemas {
                        (None, None) => entrances::exact_job_result(&spec, &output, context.machine_version),
                        _ => None,
                    };
                    let mut stored = value::ingress::task_output(return_type, output, &definitions)
                        .map_err(|message| (TaskStatus::TaskOutputSerdeError, message))?;
                    if exact.is_some() {
                        stored.value = exact;
                    }
                    Ok(stored)
                });
        match accepted {
            Ok(output) => result = Some(task_attempt::Result::Output(output)),
            Err((failed, mut message)) => {
                // A mismatch with a schema (`TaskFailed`) needs no masking, because its message quotes no value.
                if masked && failed != TaskStatus::TaskFailed && context.machine_version.is_at_least(MASKED_REPORTS) {
                    message = value::mask::mask_operands(&message);
                }
                status = failed;
                result = Some(task_attempt::Result::Error(error(pb::LhErrorType::VarSubError, message)));
            }
        }
    }
    let Some(attempt) = usize::try_from(report.attempt_number).ok().and_then(|at| task_run.attempts.get_mut(at)) else {
        return;
    };
    attempt.end_time = Some(end_time(report, attempt, context.now_ms));
    attempt.log_output.clone_from(&report.log_output);
    attempt.masked_value = masked;
    attempt.set_status(status);
    attempt.result = result;
    if context.machine_version.is_at_least(DERIVED_MASKS) {
        masking::mask_report(&task_run.input_variables, attempt, context.machine_version);
    }
    task_run.set_status(status);
    size_limit::enforce(task_run, report.attempt_number as usize, context.machine_version);
}

/// Masks the parts of a failure that may have a secret, of which the worker does not know.
fn mask_outcome(run: &Run, at: TaskRunRef, reported: &mut ReportedOutcome, context: &crate::state::Context<'_>) {
    let has_secret_input = || {
        let task_run = run.task(at);
        task_run.is_some_and(|it| masking::is_masked_by_inputs(run, it, context.definitions, context.machine_version))
    };
    match &mut reported.result {
        Some(task_attempt::Result::Error(error))
            if reported.status == TaskStatus::TaskOutputSerdeError
                && (masking::is_marked(run, at.node_run) || has_secret_input()) =>
        {
            error.message = format!("The masked result cannot be converted: {}", value::mask::MASK);
        }
        Some(task_attempt::Result::Exception(pb::LhTaskException { content: Some(content), .. })) => {
            value::mask::fields::note_mask(content, has_secret_input());
        }
        _ => {}
    }
}

fn error(kind: pb::LhErrorType, message: String) -> pb::LhTaskError {
    let mut error = pb::LhTaskError { message, ..pb::LhTaskError::default() };
    error.set_type(kind);
    error
}

/// Returns the reported time, limited to the time between the start of the attempt and now. A missing time or the epoch
/// means now (04/TW-1, TW-2).
fn end_time(report: &pb::ReportTaskRun, attempt: &pb::TaskAttempt, now_ms: i64) -> prost_types::Timestamp {
    let start_ms = attempt.start_time.as_ref().map_or(now_ms, milliseconds);
    match &report.time {
        Some(time) if milliseconds(time) != 0 => {
            let ms = milliseconds(time);
            if (start_ms..=now_ms).contains(&ms) { *time } else { timestamp(ms.clamp(start_ms.min(now_ms), now_ms)) }
        }
        _ => timestamp(now_ms),
    }
}
