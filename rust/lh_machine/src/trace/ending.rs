//! Finds the spans of a run that have ended, by comparing its open spans with its state.
//!
//! A span that has ended cannot be reopened. So when a rescue continues a run or a step, it gets a further span, and
//! these spans are numbered as *parts*. An `ended_status` of STARTING means that the run's current part is open.
//!
//! The run's trace lists the steps whose spans may still be written. After each change of the run, `SpanWriter::write`
//! compares each listed step with its NodeRun. A step is `Open` until its span is written. It is then `Ended` if its
//! NodeRun has ended or was left, and `Unfinished` if its thread has stopped there. Only an unfinished step can get a
//! further part. An ended step leaves the list, unless it still waits for the span of a running attempt.

use std::{collections::BTreeMap, sync::Arc};

use super::{
    link_to,
    span::{self, Span, SpanSource, SpanSubject},
};
use crate::{
    internal::{NodeRecord, RunTrace, SpanLink, SpanPart, TracedStep, traced_step::Progress},
    key,
    limits::run_start,
    node::task::task_def_name,
    operations::cancel::cancellation,
    pb::{self, LhStatus, TaskStatus, node_run::NodeType, task_attempt},
    run::{NodeRunRef, Run, halt, is_terminal, milliseconds},
};

/// Maximum length of a text in a span that a worker has chosen, in bytes.
const WORKER_TEXT_BYTES_MAX: usize = 256;

/// Status of a step that its thread has left, or whose thread or run has ended before it.
const UNFINISHED: &str = "UNFINISHED";

/// Status of everything that was open when its run was deleted.
const DELETED: &str = "DELETED";

/// Appends the spans of a changed run that have ended since the previous call.
pub(crate) fn end_spans(run: &mut Run, now_ms: i64, spans: &mut Vec<Span>) {
    // A limit may still refuse such a run, as if it had never been requested, so it has no spans yet.
    if run_start::is_undecided(run) {
        return;
    }
    let Some(mut trace) = run.history.trace.take() else { return };
    SpanWriter { run, now_ms, is_deleted: false, source: None, spans }.write(&mut trace);
    run.history.trace = Some(trace);
}

/// Ends all open spans of a run that is being deleted, so that earlier spans get their parents, and removes its trace.
pub(crate) fn end_deleted(run: &mut Run, now_ms: i64, spans: &mut Vec<Span>) {
    if let Some(mut trace) = run.history.trace.take().filter(|trace| trace.has_begun) {
        SpanWriter { run, now_ms, is_deleted: true, source: None, spans }.write(&mut trace);
    }
}

struct SpanWriter<'a> {
    run: &'a Run,
    now_ms: i64,
    is_deleted: bool,
    /// Created with the first span.
    source: Option<Arc<SpanSource>>,
    spans: &'a mut Vec<Span>,
}

impl SpanWriter<'_> {
    fn write(&mut self, trace: &mut RunTrace) {
        let wf_run = &self.run.wf_run;
        let end =
            wf_run.end_time.as_ref().filter(|_| self.run.is_terminal()).map(|at| (wf_run.status(), milliseconds(at)));
        let mut has_ended = trace.ended_status() != LhStatus::Starting;
        // The end that was written no longer holds, as after a rescue, so the run gets another part.
        if has_ended && end != Some((trace.ended_status(), trace.ended_ms)) {
            trace.part = Some(self.next_part(trace.part));
            (trace.ended_status, trace.ended_ms, has_ended) = (LhStatus::Starting.into(), 0, false);
        }
        if !std::mem::replace(&mut trace.has_begun, true) {
            let start_ms = trace.part.unwrap_or_default().start_ms;
            let ids = (span::start_id(trace), span::run_id(trace));
            self.push(trace, ids, (start_ms, start_ms), ("", ""), SpanSubject::Start);
        }
        let mut steps = std::mem::take(&mut trace.steps);
        // `Run::thread` searches the list once a thread was archived, which is too slow for each of thousands of steps.
        let threads: BTreeMap<i32, &pb::ThreadRun> = wf_run.thread_runs.iter().map(|it| (it.number, it)).collect();
        steps.retain_mut(|step| {
            let number = step.thread_run_number;
            let thread = threads.get(&number).copied().or_else(|| self.run.thread(number));
            thread.is_some_and(|thread| self.write_step(trace, step, thread))
        });
        trace.steps = steps;
        match end {
            _ if has_ended => {}
            Some((status, end_ms)) => {
                self.write_run(trace, end_ms, (status.as_str_name(), cancellation::failure_name(self.run)));
                (trace.ended_status, trace.ended_ms) = (status.into(), end_ms);
            }
            None if self.is_deleted => self.write_run(trace, self.now_ms, (DELETED, "")),
            None => {}
        }
    }

    fn write_run(&mut self, trace: &RunTrace, end_ms: i64, outcome: (&'static str, &str)) {
        let SpanPart { number, start_ms } = trace.part.unwrap_or_default();
        let earlier = |number| SpanLink { span_id: span::run_part_id(trace, number), ..link_to(trace) };
        let link = number.checked_sub(1).map(earlier).or(trace.link);
        let ids = (span::run_id(trace), trace.context.as_ref().map_or(0, |context| context.parent_span_id));
        self.push(trace, ids, (start_ms, end_ms), outcome, SpanSubject::Run { link });
    }

    /// Writes the spans of a step that have ended. Returns whether further ones may follow.
    fn write_step(&mut self, trace: &RunTrace, step: &mut TracedStep, thread: &pb::ThreadRun) -> bool {
        let (run, node_ref) = (self.run, NodeRunRef::new(step.thread_run_number, step.position));
        let Some(record) = run.nodes.get(&node_ref) else { return false };
        let Some(node_run) = &record.node_run else { return false };
        let is_current = thread.current_node_position == node_ref.position;
        let progress = if node_run.end_time.is_some() || !is_current {
            Progress::Ended
        } else if self.is_deleted || is_given_up(run, thread) {
            Progress::Unfinished
        } else {
            Progress::Open
        };
        if step.progress() == Progress::Unfinished && progress != Progress::Unfinished {
            step.part = Some(self.next_part(step.part));
            step.set_progress(Progress::Open);
        }
        let has_running_attempt = self.write_attempts(trace, step, record);
        if step.progress() == Progress::Open && progress != Progress::Open {
            step.set_progress(progress);
            let (end_ms, status) = match &node_run.end_time {
                Some(end) if is_terminal(node_run.status()) => (milliseconds(end), node_run.status().as_str_name()),
                _ => (self.now_ms, if self.is_deleted { DELETED } else { UNFINISHED }),
            };
            let failure_name = node_run.failures.first().map_or("", |failure| &failure.failure_name);
            let subject =
                SpanSubject::Step { node_name: node_run.node_name.clone(), kind: kind_of(node_run), node_ref };
            let (ids, start_ms) =
                ((span::step_id(trace, step), span::run_id(trace)), step.part.unwrap_or_default().start_ms);
            self.push(trace, ids, (start_ms, end_ms), (status, failure_name), subject);
        }
        // A step whose NodeRun may be spilled is dropped from the list, because each replica spills at another time.
        let stays_in_record = is_current || !is_terminal(node_run.status());
        step.progress() != Progress::Ended || has_running_attempt && stays_in_record
    }

    /// Writes the spans of the attempts that have ended. Returns whether a worker has the next attempt.
    fn write_attempts(&mut self, trace: &RunTrace, step: &mut TracedStep, record: &NodeRecord) -> bool {
        let Some(task_run) = &record.task_run else { return false };
        for attempt in task_run.attempts.iter().skip(step.ended_attempts as usize) {
            let (end_ms, status) = match &attempt.end_time {
                Some(end) => (milliseconds(end), attempt.status().as_str_name()),
                None if self.is_deleted => (self.now_ms, DELETED),
                None => return attempt.status() == TaskStatus::TaskRunning,
            };
            let number = step.ended_attempts;
            step.ended_attempts += 1;
            // An attempt that was never claimed has no span.
            let Some(start_ms) = attempt.start_time.as_ref().map(milliseconds) else { continue };
            let subject = SpanSubject::Attempt {
                task_def: task_def_name(task_run).to_owned(),
                number,
                worker_id: shorten(&attempt.task_worker_id),
                queued_ms: attempt.schedule_time.as_ref().map_or(0, |at| (start_ms - milliseconds(at)).max(0)),
            };
            let ids = (span::attempt_id(trace, step, number), span::step_id(trace, step));
            self.push(trace, ids, (start_ms, end_ms), (status, attempt_failure_name(attempt)), subject);
        }
        false
    }

    fn next_part(&self, part: Option<SpanPart>) -> SpanPart {
        SpanPart { number: part.unwrap_or_default().number.wrapping_add(1), start_ms: self.now_ms }
    }

    fn push(
        &mut self,
        trace: &RunTrace,
        (id, parent_id): (u64, u64),
        (start_ms, end_ms): (i64, i64),
        (status, failure_name): (&'static str, &str),
        subject: SpanSubject,
    ) {
        let source = self.source.get_or_insert_with(|| source_of(self.run, trace, self.is_deleted)).clone();
        // The end may lie before the start if the clock was set back.
        let (end_ms, failure_name) = (end_ms.max(start_ms), shorten(failure_name));
        self.spans.push(Span { source, id, parent_id, start_ms, end_ms, status, failure_name, subject });
    }
}

/// Describes a run. The id of a deleted run is omitted, because it may be the reason for an erasure.
fn source_of(run: &Run, trace: &RunTrace, is_deleted: bool) -> Arc<SpanSource> {
    let SpanLink { trace_id_high, trace_id_low, .. } = link_to(trace);
    let id = run.wf_run.id.as_ref().filter(|_| !is_deleted);
    Arc::new(SpanSource {
        trace_id: u128::from(trace_id_high) << 64 | u128::from(trace_id_low),
        trace_state: trace.context.as_ref().map(|context| context.trace_state.clone()).unwrap_or_default(),
        tenant: run.tenant.clone(),
        wf_run_id: id.map(|id| key::path(id).join("_")).unwrap_or_default(),
        wf_spec_id: run.spec.id.clone(),
    })
}

/// Returns whether a thread will take no further step, unless a rescue continues it.
fn is_given_up(run: &Run, thread: &pb::ThreadRun) -> bool {
    match thread.status() {
        LhStatus::Halted => run.is_terminal() || halt::stays_halted(run, thread),
        status => is_terminal(status),
    }
}

fn attempt_failure_name(attempt: &pb::TaskAttempt) -> &str {
    match (&attempt.result, attempt.status()) {
        (Some(task_attempt::Result::Exception(exception)), _) => &exception.name,
        (_, TaskStatus::TaskSuccess | TaskStatus::TaskRunning) => "",
        (_, status) => status.as_str_name(),
    }
}

fn kind_of(node_run: &pb::NodeRun) -> &'static str {
    match &node_run.node_type {
        Some(NodeType::Task(_)) => "TASK",
        Some(NodeType::ExternalEvent(_)) => "EXTERNAL_EVENT",
        Some(NodeType::StartThread(_)) => "START_THREAD",
        Some(NodeType::WaitForThreads(_)) => "WAIT_FOR_THREADS",
        Some(NodeType::Sleep(_)) => "SLEEP",
        Some(NodeType::UserTask(_)) => "USER_TASK",
        Some(NodeType::StartMultipleThreads(_)) => "START_MULTIPLE_THREADS",
        Some(NodeType::ThrowEvent(_)) => "THROW_EVENT",
        Some(NodeType::WaitForCondition(_)) => "WAIT_FOR_CONDITION",
        Some(NodeType::RunChildWf(_)) => "RUN_CHILD_WF",
        Some(NodeType::WaitForChildWf(_)) => "WAIT_FOR_CHILD_WF",
        Some(NodeType::Entrypoint(_) | NodeType::Exit(_)) | None => "",
    }
}

fn shorten(text: &str) -> String {
    let mut ends = (0..=WORKER_TEXT_BYTES_MAX.min(text.len())).rev();
    ends.find_map(|end| text.get(..end)).unwrap_or_default().to_owned()
}
