//! Determines how long a run is kept after its end.
//!
//! When a run ends, its own version sets the retention period. When that period is over, the run is *reviewed* before
//! it is deleted. It stays if the latest version of its workflow has a longer period (03/E-5430), if its parent
//! still needs it (03/E-1203), if it goes with its parent (03/E-8150), if it waits for a rescue (03/E-7530), or if
//! its case has a legal hold (07/E-8171). It is then reviewed again later, at intervals that grow with its age.

use crate::{
    MachineVersion, State,
    internal::deadline::Kind,
    key, legal_holds,
    operations::rescue::{
        cancelled_children,
        resumable_rescue::{self, ChildRescue},
    },
    pb::{self, LhStatus, node::Node, workflow_retention_policy::WfGcPolicy},
    run::{NodeRunRef, Run, history, is_terminal, milliseconds, related_runs, waits::deadline},
    schema::entrances,
    state::Context,
    version::{
        CASE_RETENTION, FAILED_RUN_RETENTION, INHERITED_RETENTION, LATEST_RETENTION, RETAINED_FAILED_CHILDREN,
        RETAINED_FAILURES, RETAINED_NEEDED_CHILDREN,
    },
};

/// Minimum time until a run that its parent needs is reviewed again, in milliseconds. Between this minimum and the
/// maximum, the interval is the time since the run has ended.
const EXTENSION_MS_MIN: i64 = 1_000;

/// Maximum time until a run that its parent needs is reviewed again, in milliseconds. A run thus stays for at most a
/// day after it was last needed.
const EXTENSION_MS_MAX: i64 = 86_400_000;

/// Maximum time until a run that only the latest version retains is reviewed again, in milliseconds. A review notices
/// if a later deployment has shortened the period, but each review rewrites the run.
const REVIEW_MS_MAX: i64 = 30 * EXTENSION_MS_MAX;

/// Returns the number of seconds for which a run that has just ended is kept; `None` = forever (03/E-4820).
pub(crate) fn period_seconds(run: &Run, version: MachineVersion) -> Option<i64> {
    let usual = usual_seconds(run)?;
    let is_kept_longer = has_failed(run) && version.is_at_least(FAILED_RUN_RETENTION);
    if is_kept_longer { Some(usual.max(failed_seconds(run))) } else { Some(usual) }
}

fn has_failed(run: &Run) -> bool {
    run.wf_run.status() != LhStatus::Completed && !run.is_cancelled()
}

/// Returns the period that a run would have if it and its ancestors had their latest versions; `None` = forever.
fn latest_seconds(state: &State, run: &Run, after_failure: bool) -> Option<i64> {
    let latest = state.definitions.find_wf_spec(&run.tenant, &run.spec.id.name, None, None).unwrap_or(&run.spec);
    let policy = latest.wf_spec.retention_policy.or_else(|| goes_with_parent(run).then(Default::default))?;
    let usual = match policy.wf_gc_policy {
        Some(WfGcPolicy::SecondsAfterWfTermination(seconds)) => seconds,
        None => {
            let parent = run.id().parent_wf_run_id.and_then(|parent| state.run(&key::run(&run.tenant, &parent)));
            match parent {
                Some(parent) => latest_seconds(state, parent, after_failure)?,
                None => run.history.inherited_retention_seconds?,
            }
        }
    };
    Some(if after_failure { usual.max(policy.failed_seconds) } else { usual })
}

/// Returns the time until which its own version and the latest one would keep a run that ends by `now_ms`;
/// `i64::MAX` = forever.
pub(crate) fn end_ms(state: &State, run: &Run, now_ms: i64, version: MachineVersion) -> i64 {
    let periods = period_seconds(run, version).zip(latest_seconds(state, run, has_failed(run)));
    let Some((own, latest)) = periods else { return i64::MAX };
    let ended_ms = run.wf_run.end_time.as_ref().map_or(now_ms, milliseconds);
    ended_ms.saturating_add(own.max(latest).saturating_mul(1000))
}

/// Returns the time of the next review of a run whose retention timer has fired; `None` if the run is deleted now.
pub(crate) fn next_review_ms(state: &State, run: &Run, now_ms: i64, version: MachineVersion) -> Option<i64> {
    if run.is_being_deleted() || run.history.renewal.is_some() {
        return None;
    }
    let end_ms = run.wf_run.end_time.as_ref().map_or(0, milliseconds);
    let age_ms = now_ms - end_ms;
    if legal_holds::is_held(state, run) {
        return Some(now_ms + age_ms.clamp(EXTENSION_MS_MIN, EXTENSION_MS_MAX));
    }
    if run.history.is_deleted_at_end && !run.has_failed_cleanup() {
        return None;
    }
    if version.is_at_least(LATEST_RETENTION) {
        // Without a period, the latest version keeps runs for ever.
        let period_ms = latest_seconds(state, run, has_failed(run)).unwrap_or(i64::MAX).saturating_mul(1000);
        if period_ms > age_ms {
            return Some(end_ms.saturating_add(period_ms).min(now_ms + age_ms.clamp(EXTENSION_MS_MAX, REVIEW_MS_MAX)));
        }
    }
    if let Some(parent) = parent_of_case(state, run) {
        // An open parent ends now at the earliest. A parent whose time is over is about to be deleted, or is spared.
        let parent_ms = self::end_ms(state, parent, now_ms, version);
        let waited_ms = if parent.is_terminal() { now_ms.saturating_sub(parent_ms) } else { age_ms };
        let earliest_ms = now_ms + waited_ms.clamp(EXTENSION_MS_MIN, EXTENSION_MS_MAX);
        return Some(parent_ms.clamp(earliest_ms, now_ms + REVIEW_MS_MAX));
    }
    let is_spared = version.is_at_least(RETAINED_NEEDED_CHILDREN) && is_needed(state, run, version)
        || version.is_at_least(RETAINED_FAILURES) && awaits_rescue(run) && !run.history.is_acknowledged;
    is_spared.then(|| now_ms + age_ms.clamp(EXTENSION_MS_MIN, EXTENSION_MS_MAX))
}

/// Returns whether a run has no retention of its own, and has got one from its parent (03/E-8150).
fn goes_with_parent(run: &Run) -> bool {
    run.spec.wf_spec.retention_policy.is_none() && run.history.inherited_retention_seconds.is_some()
}

/// Returns the stored parent with which a run goes.
fn parent_of_case<'a>(state: &'a State, run: &Run) -> Option<&'a Run> {
    let parent = run.id().parent_wf_run_id.filter(|_| goes_with_parent(run))?;
    state.run(&key::run(&run.tenant, &parent))
}

/// Returns whether a Python workflow or a job has failed, and only an operator can decide about it. The parent of a
/// child run decides about that, but not about a failed cleanup. The retention of other workflows is the contract's.
pub(crate) fn awaits_rescue(run: &Run) -> bool {
    run.has_failed_cleanup()
        || run.wf_run.status() == LhStatus::Error
            && (run.spec.has_python_rules || entrances::task_of_jobs(&run.spec).is_some())
            && run.wf_run.parent_trigger.is_none()
            && history::taken_over_by(&run.history).is_none()
}

/// Returns the minimum period after a failure, which the run's own policy or its parent's sets.
fn failed_seconds(run: &Run) -> i64 {
    let own = run.spec.wf_spec.retention_policy.map_or(0, |policy| policy.failed_seconds);
    own.max(run.history.inherited_failed_retention_seconds)
}

fn usual_seconds(run: &Run) -> Option<i64> {
    match run.spec.wf_spec.retention_policy.and_then(|policy| policy.wf_gc_policy) {
        Some(WfGcPolicy::SecondsAfterWfTermination(seconds)) => Some(seconds),
        None => run.history.inherited_retention_seconds,
    }
}

/// Gives a new child the period of its parent, if it has none of its own (03/E-3221, E-8150).
pub(crate) fn inherit(child: &mut Run, parent: &Run, version: MachineVersion) {
    let is_in_case = parent.spec.has_python_rules || goes_with_parent(parent);
    let inherits = match child.spec.wf_spec.retention_policy {
        Some(policy) => policy.wf_gc_policy.is_none() && child.spec.has_python_rules,
        None => is_in_case && parent.first_version().is_at_least(CASE_RETENTION),
    };
    if inherits && version.is_at_least(INHERITED_RETENTION) {
        child.history.inherited_retention_seconds = usual_seconds(parent);
        if version.is_at_least(FAILED_RUN_RETENTION) {
            child.history.inherited_failed_retention_seconds = failed_seconds(parent);
        }
    }
}

/// Returns whether the parent of a run that has ended may still read its outcome, or be rescued with it.
fn is_needed(state: &State, run: &Run, version: MachineVersion) -> bool {
    let id = run.id();
    let parent = id.parent_wf_run_id.as_deref().filter(|_| run.wf_run.parent_trigger.is_some());
    let Some(parent) = parent.and_then(|parent| state.run(&key::run(&run.tenant, parent))) else { return false };
    let is_rescuable = parent.wf_run.status() == LhStatus::Error && history::taken_over_by(&parent.history).is_none();
    let child = related_runs::child(&parent.children, &id.id).filter(|_| is_rescuable || !parent.is_terminal());
    let Some(child) = child else { return false };
    // No node has waited for the child yet, so the child is needed if the parent's WfSpec has such a node.
    let Some(waiting) = child.waiting else { return waits_for_children(&parent.spec.wf_spec) };
    let waiting = NodeRunRef::new(waiting.thread_run_number, waiting.position);
    let has_failed = run.wf_run.status() != LhStatus::Completed;
    let is_unread = parent.current_node_ref(waiting.thread) == Some(waiting)
        && parent.node_run(waiting).is_some_and(|node_run| has_failed || !is_terminal(node_run.status()));
    // A Python workflow may keep an error, and raise it much later.
    let may_be_raised = parent.spec.is_resumable && run.wf_run.status() == LhStatus::Error;
    is_unread
        || may_be_raised && version.is_at_least(RETAINED_FAILED_CHILDREN)
        || is_rescuable && has_failed
        || cancelled_children::is_listed(parent, &id.id)
        || parent.spec.is_resumable
            && !matches!(resumable_rescue::of_child(parent, &id.id, waiting), ChildRescue::TooLate)
}

fn waits_for_children(wf_spec: &pb::WfSpec) -> bool {
    let mut nodes = wf_spec.thread_specs.values().flat_map(|thread| thread.nodes.values());
    nodes.any(|node| matches!(node.node, Some(Node::WaitForChildWf(_))))
}

/// Moves the end of the retention period of a run.
pub(crate) fn extend(run: &mut Run, due_ms: i64, context: &mut Context<'_>) {
    for deadline in run.deadlines.iter_mut().filter(|it| matches!(it.kind, Some(Kind::Retention(_)))) {
        deadline.due_ms = due_ms;
    }
    deadline::cancel_timer(run, context);
    deadline::update_timer(run, context);
}
