//! Determines the retention period of a run, and keeps a child beyond it while its parent needs it (03/E-1203).

use crate::{
    MachineVersion, State,
    internal::deadline::Kind,
    key,
    pb::{self, LhStatus, node::Node, workflow_retention_policy::WfGcPolicy},
    run::{
        NodeRunRef, Run,
        activation::{
            cancelled_children,
            rescue::{self, ChildRescue},
        },
        deadline, history, is_terminal, milliseconds, related_runs,
    },
    state::Context,
};

/// Minimum time until such a run is examined again, in milliseconds. Beyond it, that time is the age of its end.
const EXTENSION_MS_MIN: i64 = 1_000;

/// Maximum of that time, in milliseconds: a run outlives its use by one day at most.
const EXTENSION_MS_MAX: i64 = 86_400_000;

/// Returns the number of seconds for which a run that has just ended is kept; `None` = forever (03/E-4820).
pub(crate) fn period_seconds(run: &Run, version: MachineVersion) -> Option<i64> {
    let usual = usual_seconds(run)?;
    let has_failed = run.wf_run.status() != LhStatus::Completed && !run.is_cancelled();
    if has_failed && version.retains_failed_runs_longer() { Some(usual.max(failed_seconds(run))) } else { Some(usual) }
}

/// Returns the minimum period after a failure, which the run's own policy or its parent's sets.
fn failed_seconds(run: &Run) -> i64 {
    let own = run.spec.wf_spec.retention_policy.map_or(0, |policy| policy.failed_seconds);
    own.max(run.history.inherited_failed_retention_seconds)
}

fn usual_seconds(run: &Run) -> Option<i64> {
    match run.spec.wf_spec.retention_policy?.wf_gc_policy {
        Some(WfGcPolicy::SecondsAfterWfTermination(seconds)) => Some(seconds),
        None => run.history.inherited_retention_seconds,
    }
}

/// Gives a new child the period of its parent, if it is a Python workflow whose policy names no period (03/E-3221).
pub(crate) fn inherit(child: &mut Run, parent: &Run, version: MachineVersion) {
    let has_open_policy = child.spec.wf_spec.retention_policy.is_some_and(|policy| policy.wf_gc_policy.is_none());
    if has_open_policy && child.spec.has_python_rules && version.inherits_retention() {
        child.history.inherited_retention_seconds = usual_seconds(parent);
        if version.retains_failed_runs_longer() {
            child.history.inherited_failed_retention_seconds = failed_seconds(parent);
        }
    }
}

/// Returns whether the parent of a run that has ended may still read its outcome, or be rescued with it.
pub(crate) fn is_needed(state: &State, run: &Run, version: MachineVersion) -> bool {
    let id = run.id();
    let is_deleted = run.is_being_deleted() || run.history.renewal.is_some();
    let parent = id.parent_wf_run_id.as_deref().filter(|_| run.wf_run.parent_trigger.is_some() && !is_deleted);
    let Some(parent) = parent.and_then(|parent| state.run(&key::run(&run.tenant, parent))) else { return false };
    let is_rescuable = parent.wf_run.status() == LhStatus::Error && history::taken_over_by(&parent.history).is_none();
    let child = related_runs::child(&parent.children, &id.id).filter(|_| is_rescuable || !parent.is_terminal());
    let Some(child) = child else { return false };
    let Some(waiting) = child.waiting else { return waits_for_children(&parent.spec.wf_spec) };
    let waiting = NodeRunRef::new(waiting.thread_run_number, waiting.position);
    let has_failed = run.wf_run.status() != LhStatus::Completed;
    let is_unread = parent.current_node_ref(waiting.thread) == Some(waiting)
        && parent.node_run(waiting).is_some_and(|node_run| has_failed || !is_terminal(node_run.status()));
    // A Python workflow may keep an error, and raise it much later.
    let may_be_raised = parent.spec.is_resumable && run.wf_run.status() == LhStatus::Error;
    is_unread
        || may_be_raised && version.spares_failed_children()
        || is_rescuable && has_failed
        || cancelled_children::is_listed(parent, &id.id)
        || parent.spec.is_resumable && !matches!(rescue::of_child(parent, &id.id, waiting), ChildRescue::TooLate)
}

fn waits_for_children(wf_spec: &pb::WfSpec) -> bool {
    let mut nodes = wf_spec.thread_specs.values().flat_map(|thread| thread.nodes.values());
    nodes.any(|node| matches!(node.node, Some(Node::WaitForChildWf(_))))
}

/// Moves the end of the retention period of a run whose timer has fired.
pub(crate) fn extend(run: &mut Run, context: &mut Context<'_>) {
    let age_ms = context.now_ms - run.wf_run.end_time.as_ref().map_or(0, milliseconds);
    let due_ms = context.now_ms + age_ms.clamp(EXTENSION_MS_MIN, EXTENSION_MS_MAX);
    for deadline in run.deadlines.iter_mut().filter(|it| matches!(it.kind, Some(Kind::Retention(_)))) {
        deadline.due_ms = due_ms;
    }
    deadline::cancel_timer(run, context);
    deadline::update_timer(run, context);
}
