//! Interrupts the cleanup of a child run whose parent cancels it again, as in asyncio (03/E-4406).

use crate::{
    Effects, Stamp, State,
    internal::CancelWfRun,
    invariants::invariant_broken,
    key,
    pb::node_run::NodeType,
    run::{NodeRunRef, Run, activation, advance, control::abandonment},
    state::Context,
};

/// The reason by which the receiver recognises this kind of message. Only shards send messages, so a client that
/// repeats its cancellation still changes nothing.
pub(crate) const REASON: &str = "its parent has cancelled it again";

/// Sends the cancellation to the child for which a NodeRun waits. The child's `has_taken_cancellation` is reset, so
/// that a lag of this run lasts until the child has reacted again (03/E-4401).
pub(crate) fn send(run: &mut Run, node_ref: NodeRunRef, context: &mut Context<'_>) {
    let Some(NodeType::WaitForChildWf(wait)) = run.node_run(node_ref).and_then(|it| it.node_type.clone()) else {
        return;
    };
    let Some(id) = wait.child_wf_run_id.filter(|id| id.parent_wf_run_id.as_deref() == run.wf_run.id.as_ref()) else {
        return;
    };
    if let Some(child) = run.children.get_mut(&id.id) {
        child.has_taken_cancellation = false;
    }
    let message = CancelWfRun { wf_run_id: Some(id), reason: REASON.to_owned(), ..Default::default() };
    abandonment::send_cancellation(run, message, context);
}

/// Gives the cancellation to the workflow of the child, if that is still cleaning up.
pub(crate) fn receive(state: &mut State, stamp: &Stamp, tenant: &str, message: &CancelWfRun, effects: &mut Effects) {
    let Some(id) = &message.wf_run_id else { return invariant_broken("the message has its ids") };
    let run_key = key::run(tenant, id);
    let is_cleaning_up = state
        .run(&run_key)
        .is_some_and(|run| run.history.cancellation.is_some() && !run.is_terminal() && !run.is_being_deleted());
    let Some(mut run) = is_cleaning_up.then(|| state.take_run(&run_key)).flatten() else { return };
    let mut context = state.context_with_ancestors(tenant, id, stamp, effects);
    activation::control::on_cancelled_again(&mut run, &mut context);
    let run = advance::advance(run, &mut context);
    let related_runs = context.related_runs;
    state.put_back(run, related_runs);
}
