//! Produces the OpenTelemetry spans of traced runs (docs/traces.md).
//!
//! A traced run has a [`RunTrace`] in its record, with the steps whose spans have not ended. Whenever the run is put
//! back into the cache, `ending.rs` turns what has ended into effects. So no span is in memory while a run waits, and
//! each is produced by exactly one command, whichever server applies it. A run without a trace costs one check.
//!
//! ```text
//!   mod.rs      the trace of a new run, and the context that a worker gets
//!   ending.rs   finds the spans that have ended
//!   span.rs     a span, and the ids of spans
//! ```

mod ending;
mod span;

pub(crate) use ending::{end_deleted, end_spans};
pub use span::{Span, SpanSource, SpanSubject};
use xxhash_rust::xxh3::{xxh3_64_with_seed, xxh3_128_with_seed};

use crate::{
    MachineVersion, Stamp,
    extensions::ACTIVATION_NODE,
    internal::{RunTrace, SpanLink, SpanPart, TraceContext, TracedStep},
    pb::{self, node::Node},
    run::{NodeRunRef, Run},
    version::{TRACING, UNSAMPLED_TRACES},
};

/// End of the names of nodes that the compiler of Python workflows adds. They are no steps of the source.
const INTERNAL_SUFFIX: &str = "-INTERNAL";

/// Returns the trace of a run that a client or a schedule starts. The context of a caller takes precedence over the
/// trace of the parent run, and the parent's trace over a new trace.
pub(crate) fn of_start(
    sampled: Option<&TraceContext>,
    parent: Option<&Run>,
    run_key: &[u8],
    stamp: &Stamp,
) -> Option<Box<RunTrace>> {
    let sampled = sampled.filter(|_| MachineVersion::from_stamp(stamp).is_at_least(TRACING));
    let Some(above) = parent.and_then(|parent| parent.history.trace.as_deref()) else {
        return sampled.map(|context| new_trace(context.clone(), None, stamp.now_ms));
    };
    Some(match sampled.filter(|context| context.parent_span_id != 0) {
        Some(context) => new_trace(context.clone(), Some(link_to(above)), stamp.now_ms),
        None => {
            let span_seed = xxh3_64_with_seed(run_key, stamp.seed);
            let context = TraceContext { span_seed, parent_span_id: span::run_id(above), ..context_of(above) };
            new_trace(context, None, stamp.now_ms)
        }
    })
}

/// Returns the context that a run passes to its tasks and child runs if it has no trace.
pub(crate) fn unsampled(caller: Option<&TraceContext>, stamp: &Stamp) -> Option<Box<TraceContext>> {
    caller.filter(|_| MachineVersion::from_stamp(stamp).is_at_least(UNSAMPLED_TRACES)).cloned().map(Box::new)
}

/// Returns the trace of the child run that a node starts.
pub(crate) fn of_child(parent: &Run, node_ref: NodeRunRef, now_ms: i64) -> Option<Box<RunTrace>> {
    let above = parent.history.trace.as_deref()?;
    let parent_span_id = find_step(above, node_ref).map_or_else(|| span::run_id(above), |it| span::step_id(above, it));
    let context = TraceContext { span_seed: span::child_seed(above, node_ref), parent_span_id, ..context_of(above) };
    Some(new_trace(context, None, now_ms))
}

/// Returns the trace of a rerun. The rerun of a traced run is always traced, and links to the trace of that run.
pub(crate) fn of_rerun(
    sampled: Option<&TraceContext>,
    origin: &Run,
    run_key: &[u8],
    stamp: &Stamp,
) -> Option<Box<RunTrace>> {
    let link = origin.history.trace.as_deref().map(link_to);
    let new_root = || {
        let id = xxh3_128_with_seed(run_key, stamp.seed).max(1);
        let span_seed = xxh3_64_with_seed(run_key, stamp.seed);
        TraceContext { trace_id_high: (id >> 64) as u64, trace_id_low: id as u64, span_seed, ..Default::default() }
    };
    let context = sampled.cloned().or_else(|| link.is_some().then(new_root))?;
    MachineVersion::from_stamp(stamp).is_at_least(TRACING).then(|| new_trace(context, link, stamp.now_ms))
}

/// Opens the span of a NodeRun, unless its node only connects others or is an activation (03/E-1143).
pub(crate) fn begin_step(run: &mut Run, node_ref: NodeRunRef, now_ms: i64) {
    let is_connection = |node: &pb::Node| matches!(node.node, Some(Node::Entrypoint(_) | Node::Exit(_) | Node::Nop(_)));
    let is_internal = |name: &str| name.ends_with(INTERNAL_SUFFIX) || name == ACTIVATION_NODE;
    let is_step = |node_run: &pb::NodeRun| node_run.end_time.is_none() && !is_internal(&node_run.node_name);
    if run.node_of(node_ref).is_none_or(is_connection) || !run.node_run(node_ref).is_some_and(is_step) {
        return;
    }
    let Some(trace) = &mut run.history.trace else { return };
    trace.steps.push(TracedStep {
        thread_run_number: node_ref.thread,
        position: node_ref.position,
        part: Some(SpanPart { number: 0, start_ms: now_ms }),
        ..Default::default()
    });
}

/// Gives a claimed task the W3C trace context of its attempt, or the context of the run if its node has no span. In a
/// run that is not sampled, the task gets the context of the caller.
pub(crate) fn add_context(run: &Run, node_ref: NodeRunRef, task: &mut pb::ScheduledTask) {
    let Some(trace) = run.history.trace.as_deref() else {
        if let Some(TraceContext { trace_id_high, trace_id_low, parent_span_id, trace_state, .. }) =
            run.history.unsampled_trace.as_deref()
        {
            task.traceparent = format!("00-{trace_id_high:016x}{trace_id_low:016x}-{parent_span_id:016x}-00");
            task.tracestate.clone_from(trace_state);
        }
        return;
    };
    let span_id = match find_step(trace, node_ref) {
        Some(step) => span::attempt_id(trace, step, task.attempt_number.unsigned_abs()),
        None => span::run_id(trace),
    };
    task.traceparent = format!("00-{}-{span_id:016x}-01", trace_id_text(trace));
    task.tracestate = trace.context.as_ref().map(|context| context.trace_state.clone()).unwrap_or_default();
}

/// Returns the id of the trace as 32 hexadecimal digits.
pub(crate) fn trace_id_text(trace: &RunTrace) -> String {
    let SpanLink { trace_id_high, trace_id_low, .. } = link_to(trace);
    format!("{trace_id_high:016x}{trace_id_low:016x}")
}

fn new_trace(context: TraceContext, link: Option<SpanLink>, start_ms: i64) -> Box<RunTrace> {
    let part = Some(SpanPart { number: 0, start_ms });
    Box::new(RunTrace { context: Some(context), link, part, ..Default::default() })
}

fn context_of(trace: &RunTrace) -> TraceContext {
    trace.context.clone().unwrap_or_default()
}

/// Returns a link to the current span of a run.
fn link_to(trace: &RunTrace) -> SpanLink {
    let (trace_id_high, trace_id_low) = trace.context.as_ref().map_or((0, 0), |it| (it.trace_id_high, it.trace_id_low));
    SpanLink { trace_id_high, trace_id_low, span_id: span::run_id(trace) }
}

fn find_step(trace: &RunTrace, node_ref: NodeRunRef) -> Option<&TracedStep> {
    trace.steps.iter().rfind(|step| (step.thread_run_number, step.position) == (node_ref.thread, node_ref.position))
}
