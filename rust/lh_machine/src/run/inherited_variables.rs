//! Rechecks the nodes that wait for a condition on an inherited variable when it is written (03/E-461, E-463, E-802).
//!
//! The variable belongs to an ancestor run. Each run reports to its parent whether it has such nodes, so that a write
//! costs nothing if there are none. A child that takes part in the command is rechecked within it. Any other child gets
//! a message, because a command has only the ancestors of its run in memory.

use super::Run;
use crate::{
    effects::PendingMessage,
    internal::{self, receive_message::Message},
    key,
    pb::{self, LhStatus, node::Node, sleep_node::SleepLength},
    state::Context,
};

/// Returns whether a node of the run, or of a run below it, waits for a condition that
/// an inherited variable may change.
pub fn awaits_inherited_variable(run: &Run) -> bool {
    let may_watch = run.spec.inherits_variables || run.migration.is_some();
    may_watch
        && (run.wf_run.thread_runs.iter().any(|thread| is_waiting_for_variable(run, thread)) || has_waiting_child(run))
}

fn has_waiting_child(run: &Run) -> bool {
    run.children.values().any(|child| child.awaits_inherited_variable)
}

/// Returns whether a thread waits for such a condition. A halted thread checks it when it resumes.
fn is_waiting_for_variable(run: &Run, thread: &pb::ThreadRun) -> bool {
    if thread.status() != LhStatus::Running {
        return false;
    }
    let node_run = run.current_node(thread).and_then(|record| record.node_run.as_ref());
    let node =
        node_run.and_then(|it| run.spec_of(thread.number).node(&it.thread_spec_name, &it.node_name)?.node.as_ref());
    match node {
        Some(Node::Sleep(sleep)) => !matches!(sleep.sleep_length, Some(SleepLength::RawSeconds(_))),
        Some(Node::WaitForCondition(_)) => true,
        _ => false,
    }
}

/// Rechecks the waiting children if a variable of the run was written that they can see.
pub fn notify_children(run: &Run, context: &mut Context<'_>) {
    if !context.related_runs.take_written(&run.key) {
        return;
    }
    for child in run.children.values().filter(|child| child.awaits_inherited_variable) {
        let id = pb::WfRunId { id: child.id.clone(), parent_wf_run_id: Some(Box::new(run.id())) };
        if !context.related_runs.recheck(key::run(&run.tenant, &id)) {
            send_recheck(&run.tenant, id, context);
        }
    }
}

/// Sends a message that makes a later command advance a run.
pub fn send_recheck(tenant: &str, id: pb::WfRunId, context: &mut Context<'_>) {
    let target_shard = context.slots.route(tenant, key::root_id(&id));
    let message = Message::VariableWritten(internal::VariableWritten { wf_run_id: Some(id) });
    context.effects.pending_messages.push(PendingMessage { target_shard, tenant: tenant.to_owned(), message });
}
