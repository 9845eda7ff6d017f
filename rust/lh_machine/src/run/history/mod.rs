//! Records enough of a run's past to restore its state at any step, with which a rerun begins (decision 037).
//!
//! Storing the variables at every step would be too expensive, so the run keeps an undo log instead:
//!
//! * Its NodeRuns are numbered over all threads in the order in which they began. That number is their *arrival*.
//! * A NodeRun has the old values of the variables that were overwritten when its thread left it.
//! * Writes by clients, child runs and migrations are in a list of the run, each with the number of arrivals until
//!   then.
//!
//! ```text
//! arrival    NodeRun    overwritten when it was left
//! 2          price      total was NULL
//! 3          discount   total was 100
//! 4          charge                                     total is now 90
//! ```
//!
//! To restore the moment before `discount`, `operations/rerun/moment.rs` keeps the NodeRuns with lower arrivals, and
//! undoes the later writes from the last to the first, which gives `total` the value 100.
//!
//! The files of this folder record facts for people: `inputs`, `interventions`, `outcome`, `shown_values` and `title`.

pub mod inputs;
pub(crate) mod interventions;
pub(super) mod outcome;
pub mod shown_values;
pub(crate) mod signed_values;
pub mod title;

use super::{NodeRunRef, Run, VariableRef, related_runs};
use crate::{
    internal::{ChildRun, NodeRecord, RunHistory, VariableBefore, VariableChange},
    pb,
    state::Context,
    version::VARIABLE_HISTORY,
};

/// Maximum number of changes in the list of a run. When an older change is dropped, the steps before it can no longer
/// be restored.
const CHANGES_MAX: usize = 200;

/// The origin of a new value of a variable.
#[derive(Clone, Debug)]
pub(crate) enum VariableWriter {
    /// The edge by which a thread has left this NodeRun.
    Edge(NodeRunRef),
    /// A child run, or a migration.
    Other,
    /// A client with this name, which has corrected the variable.
    Client(String),
}

/// Records that a NodeRun begins. Runs that began before machine version 8 have no history.
pub(super) fn record_arrival(run: &mut Run, node_ref: NodeRunRef, record: &mut NodeRecord, context: &Context<'_>) {
    let begins = node_ref == NodeRunRef::default() && context.machine_version.is_at_least(VARIABLE_HISTORY);
    if run.history.arrivals == 0 && !begins {
        return;
    }
    run.history.arrivals += 1;
    // Most runs have one thread, whose positions already give the order, so the number need not be stored.
    if run.wf_run.greatest_threadrun_number > 0 {
        record.arrival = run.history.arrivals;
    }
}

/// Returns the arrival of a NodeRun: its number among all NodeRuns of its run in the order in which they began, from 1.
pub fn arrival(node_ref: NodeRunRef, record: &NodeRecord) -> u64 {
    match record.arrival {
        0 => u64::from(node_ref.position.unsigned_abs()) + 1,
        arrival => arrival,
    }
}

/// Returns the state of a child of the run, or the result of one that a rerun has taken over from its origin.
pub fn child_result<'a>(run: &'a Run, id: &pb::WfRunId) -> Option<&'a ChildRun> {
    if id.parent_wf_run_id.as_deref() == run.wf_run.id.as_ref() {
        return related_runs::child(&run.children, &id.id);
    }
    run.history.ended_children.iter().find(|child| child.id.as_ref() == Some(id))?.result.as_ref()
}

/// Returns the rerun that has taken over the work of a run with this history. The result counts only if the run has
/// failed, which the caller must check (03/E-1201).
pub fn taken_over_by(history: &RunHistory) -> Option<&pb::WfRunId> {
    history.reruns.last().or(history.taken_over_by.as_deref())
}

/// Records a change of a variable, which had the value `before`. `correction` is its new value if a client has set it.
pub(super) fn record_write(
    run: &mut Run,
    writer: VariableWriter,
    variable: VariableRef,
    (before, correction): (pb::VariableValue, Option<pb::VariableValue>),
    now_ms: i64,
) {
    if variable.thread == 0 {
        inputs::record_write(run, &variable.name, &before);
        // An input that the workflow overwrites stays in the title, unless it is searchable or has become masked.
        let is_masked = run.variables.get(&variable).is_some_and(|written| written.masked);
        if is_masked || correction.is_some() || run.spec.indexed_variables.contains_key(&variable.name) {
            title::update(run, &variable.name);
        }
    }
    let VariableRef { thread: thread_run_number, name } = variable;
    let mut change = VariableChange { thread_run_number, name, before: Some(before), ..Default::default() };
    match writer {
        VariableWriter::Client(principal) => {
            (change.value, change.time_ms, change.principal) = (correction, now_ms, principal);
        }
        _ if run.history.arrivals == 0 => return,
        VariableWriter::Edge(left) => {
            if let Some(record) = run.nodes.get_mut(&left) {
                let VariableChange { thread_run_number, name, before, .. } = change;
                // The NOP nodes that follow without NodeRuns may write the variable again.
                if !record.overwritten.iter().any(|it| it.thread_run_number == thread_run_number && it.name == name) {
                    record.overwritten.push(VariableBefore { thread_run_number, name, value: before });
                }
            }
            return;
        }
        VariableWriter::Other => {}
    }
    let history = &mut run.history;
    if history.changes.len() == CHANGES_MAX {
        let dropped = history.changes.remove(0);
        history.restorable_from = dropped.arrivals + 1;
    }
    change.arrivals = history.arrivals;
    history.changes.push(change);
}
