//! Defines a span that has ended, and derives the ids of spans.
//!
//! A span has names, numbers and times only. It has no value and no message of a failure: a message can quote a masked
//! value in any form, and an erasure cannot reach what was exported.

use std::sync::Arc;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::{
    internal::{RunTrace, SpanLink, TracedStep},
    pb,
    run::NodeRunRef,
};

/// A span that has ended.
#[derive(Clone, Debug, PartialEq)]
pub struct Span {
    /// The run that it belongs to.
    pub source: Arc<SpanSource>,
    /// Its id, which is never 0.
    pub id: u64,
    /// Id of its parent; 0 = none.
    pub parent_id: u64,
    /// Milliseconds since the epoch.
    pub start_ms: i64,
    /// Milliseconds since the epoch.
    pub end_ms: i64,
    /// Name of a status of the contract, `UNFINISHED` or `DELETED`; empty for the start.
    pub status: &'static str,
    /// Name of the failure with which it has ended; empty = none.
    pub failure_name: String,
    /// What it describes.
    pub subject: SpanSubject,
}

/// The data that all spans of a run share.
#[derive(Debug, PartialEq)]
pub struct SpanSource {
    /// Id of the trace.
    pub trace_id: u128,
    /// The header `tracestate` of the start.
    pub trace_state: String,
    /// Tenant of the run.
    pub tenant: Arc<str>,
    /// Ids from the root to the run, with `_` between them; empty if the run was deleted.
    pub wf_run_id: String,
    /// The definition that the run is bound to.
    pub wf_spec_id: pb::WfSpecId,
}

/// The subject of a span.
#[derive(Clone, Debug, PartialEq)]
pub enum SpanSubject {
    /// The moment at which the run started. With it, the trace exists long before the run ends.
    Start,
    /// The run.
    Run {
        /// The span before a rescue, the origin of a rerun, or a parent run in another trace.
        link: Option<SpanLink>,
    },
    /// A NodeRun.
    Step {
        /// Name of its node.
        node_name: String,
        /// Kind of its node, such as `TASK`.
        kind: &'static str,
        /// Its thread and position.
        node_ref: NodeRunRef,
    },
    /// An attempt of a task, from its claim to its end.
    Attempt {
        /// Name of the TaskDef.
        task_def: String,
        /// Number of earlier attempts.
        number: u32,
        /// Id of the worker.
        worker_id: String,
        /// Time between its scheduling and its claim, in milliseconds.
        queued_ms: i64,
    },
}

/// Distinguishes the ids that are derived from the same numbers.
#[derive(Clone, Copy)]
enum IdKind {
    Start,
    Run,
    Step,
    Attempt,
    Child,
}

/// Returns the id of the span that marks the start.
pub(super) fn start_id(trace: &RunTrace) -> u64 {
    derive(trace, IdKind::Start, (0, 0), 0)
}

/// Returns the id of the current span of the run.
pub(super) fn run_id(trace: &RunTrace) -> u64 {
    run_part_id(trace, trace.part.unwrap_or_default().number)
}

/// Returns the id of a span of the run. A run gets a further span, with the next `number`, after each rescue.
pub(super) fn run_part_id(trace: &RunTrace, number: u32) -> u64 {
    derive(trace, IdKind::Run, (0, 0), number)
}

/// Returns the id of the current span of a step.
pub(super) fn step_id(trace: &RunTrace, step: &TracedStep) -> u64 {
    derive(trace, IdKind::Step, (step.thread_run_number, step.position), step.part.unwrap_or_default().number)
}

/// Returns the id of the span of an attempt.
pub(super) fn attempt_id(trace: &RunTrace, step: &TracedStep, number: u32) -> u64 {
    derive(trace, IdKind::Attempt, (step.thread_run_number, step.position), number)
}

/// Returns the number from which a child run derives the ids of its spans.
pub(super) fn child_seed(trace: &RunTrace, node_ref: NodeRunRef) -> u64 {
    derive(trace, IdKind::Child, (node_ref.thread, node_ref.position), 0)
}

fn derive(trace: &RunTrace, kind: IdKind, (thread, position): (i32, i32), number: u32) -> u64 {
    let words = [kind as u32, thread.unsigned_abs(), position.unsigned_abs(), number].map(u32::to_be_bytes);
    xxh3_64_with_seed(words.as_flattened(), trace.context.as_ref().map_or(0, |context| context.span_seed)).max(1)
}
