//! Has a worker move a whole run to another version of its workflow, in one activation (03/E-1156, E-1157).
//!
//! The state of a Python workflow refers to the code of its version, and only a worker can translate it. While a
//! migration is pending, the next activation therefore gets no outcomes, but the destination. The worker refuses, or
//! returns a whole state for the new version with the new names of the nodes. The server then renames every reference
//! to a node, while the open operations continue.
//!
//! `add_to` turns the request into one for the migration, and `finish` handles the answer, which ends in `refuse` or
//! `adopt`. A run whose code has not begun has no state to translate, so `move_if_not_begun` moves it without a worker.

use std::{collections::BTreeMap, mem::discriminant};

use super::whole;
use crate::{
    admin::{
        ActivationRequest, ActivationResult, BranchStep, MigrationRequest, MigrationResult, OperationOutcome,
        operation_outcome::Kind,
    },
    extensions::{ACTIVATION_NODE, title_of},
    internal::ActivationRecord,
    operations::{
        migrate,
        rescue::{
            failed_handlers,
            forced::{kept_steps, passed_savepoints},
            later_nodes,
        },
    },
    pb::{self, node::Node, node_run::NodeType, variable_assignment::Source, variable_value::Value},
    run::{
        NodeRunRef, Run,
        activation::{activations_mut, arguments, branch, branch_mut, commit, node_type, operation_mut, outcomes},
        is_terminal,
    },
    spec::CompiledWfSpec,
    state::Context,
    value::truncate::truncate_middle,
    version::REPAIR_OPTIONS,
};

/// Maximum length of the reason of a refusal, in bytes.
const REFUSAL_BYTES_MAX: usize = 1 << 10;

/// Returns whether the next activation moves the run. Threads that shortcuts have started must end first, because no
/// worker knows of these threads.
pub(crate) fn is_due(run: &Run) -> bool {
    let is_known = |thread: &pb::ThreadRun| {
        is_terminal(thread.status())
            || branch(run, thread.number).is_some_and(|branch| {
                branch.is_idle
                    || !matches!(node_type(run, NodeRunRef::current(thread)), Some(NodeType::WaitForThreads(_)))
            })
    };
    whole::pending(run).is_some()
        && !crate::run::activation::joins::catch_up::precedes_migration(run)
        && run.history.cancellation.is_none()
        && run.wf_run.thread_runs.iter().all(is_known)
}

/// Refuses a pending migration if another version has been deployed since the run accepted the plan. That deployment
/// may have been meant to withdraw the destination (03/E-2411).
pub(crate) fn drop_if_superseded(run: &mut Run, context: &Context<'_>) {
    let Some(known) = run.history.latest_at_plan.as_deref() else { return };
    let latest = context.definitions.wf_spec(&run.tenant, &known.name, None, None);
    if latest.is_none_or(|latest| latest.id != *known) {
        refuse(run, "Another version has been deployed since the run accepted the plan.");
    }
}

/// Migrates a run without a worker if none of its code has been executed. Returns whether it has handled the migration,
/// which it refuses if the new version requires a further input.
pub fn move_if_not_begun(run: &mut Run, context: &mut Context<'_>) -> bool {
    let (Some(migration), Some(activations)) = (whole::pending(run), run.history.activations.as_deref()) else {
        return false;
    };
    let has_begun = activations.state.is_some()
        || branch(run, 0).is_some_and(|main| main.follows_shortcuts)
        || activations.inbox.iter().flat_map(|pending| &pending.outcome).any(|outcome| outcome.follows_shortcuts);
    // A run that has turned an error into a business exception has no `failure`. It must not move here either, because
    // a forced rescue needs its savepoint (03/E-2404).
    let has_failed = activations.failure.is_some() || run.wf_run.status() == pb::LhStatus::Exception;
    if has_begun || has_failed || activations.current.is_some() || run.history.start.is_some() {
        return false;
    }
    let entrypoint = |spec: &CompiledWfSpec| {
        spec.threads.get(&spec.wf_spec.entrypoint_thread_name).map(|it| it.entrypoint.clone()).unwrap_or_default()
    };
    let nodes = [(entrypoint(&run.spec), entrypoint(&migration.destination))].into();
    let added = whole::added_inputs(run, &migration.destination);
    if let Some((name, _)) = added.iter().find(|(_, has_default)| !has_default) {
        refuse(run, &format!("It would lack a value for {name}."));
        return true;
    }
    activations_mut(run).written.extend(added.into_iter().map(|(name, _)| (name, false)));
    adopt(run, &MigrationResult { nodes, ..Default::default() }, context);
    true
}

/// Turns a request into one for a migration, if a migration is due and the request has room for all variables that were
/// written since the last activation.
pub(crate) fn add_to(request: &mut ActivationRequest, run: &Run) {
    let (Some(migration), Some(activations)) = (whole::pending(run), run.history.activations.as_deref()) else {
        return;
    };
    if !is_due(run) || request.variables.len() < activations.written.len() {
        return;
    }
    let destination = &migration.destination;
    let entry = migration.plan.thread_migrations.get(&run.spec.wf_spec.entrypoint_thread_name);
    let pairs = entry.into_iter().flat_map(|entry| &entry.node_migrations);
    let main = run.current_node_ref(0).filter(|_| branch(run, 0).is_some_and(|it| it.follows_shortcuts && !it.is_idle));
    // The inbox comes first: if the node after the shortcuts has ended, thread 0 may now be at this very activation.
    let ended = activations.inbox.iter().filter_map(|it| it.outcome.as_ref()).find(|it| it.follows_shortcuts).cloned();
    let shortcut = ended.or_else(|| main.map(|main| outcomes::outcome(run, main, Kind::Finished)));
    request.outcomes.clear();
    request.migration = Some(MigrationRequest {
        destination: Some(destination.id.clone()),
        header: header(destination).unwrap_or_default(),
        nodes: pairs.map(|(old, new)| (old.clone(), new.new_node_name.clone())).collect(),
        retried: [activations.uncancelled.as_slice(), &failed_handlers::blocking_operations(&run.history)].concat(),
        replay: None,
        shortcut: shortcut.map(|outcome| OperationOutcome { value: None, ..outcome }),
    });
}

/// Returns the first input of the activations of a version, by which workers find its code.
pub(crate) fn header(spec: &CompiledWfSpec) -> Option<String> {
    let Node::Task(task) = spec.node(&spec.wf_spec.entrypoint_thread_name, ACTIVATION_NODE)?.node.as_ref()? else {
        return None;
    };
    match task.variables.first()?.source.as_ref()? {
        Source::LiteralValue(pb::VariableValue { value: Some(Value::Str(header)), .. }) => Some(header.clone()),
        _ => None,
    }
}

/// Applies the answer of a worker. Returns whether the run has moved.
pub(crate) fn finish(
    run: &mut Run,
    node_ref: NodeRunRef,
    mut activation: ActivationRecord,
    mut result: ActivationResult,
    context: &mut Context<'_>,
) -> bool {
    // Rows of the old version cannot be the base of the new state, so the worker must return a whole state.
    let is_whole = result.change.as_ref().is_some_and(|change| change.base.is_empty());
    let answer = result.migration.take().unwrap_or_default();
    let refusal = match answer.refusal.as_str() {
        "" if !is_whole => Some("Its worker has not returned the state of the run.".to_owned()),
        "" => unpaired_step(run, &answer.nodes).map(|step| format!("The step {step} has no counterpart.")),
        refusal => Some(refusal.to_owned()),
    };
    if let Some(refusal) = refusal {
        refuse(run, &refusal);
        return false;
    }
    // A failed activation will be repeated, and needs the corrections of the variables that it assigns. Those variables
    // therefore stay marked as written.
    let activations = activations_mut(run);
    let is_pinned =
        |name: &String| activations.assignments.contains_key(name) && activations.written.get(name) == Some(&true);
    activation.variables.retain(|name| !is_pinned(name));
    commit::store(run, node_ref, activation, &result);
    adopt(run, &answer, context);
    // The next activation shows the variables of the new version, and tests its conditions.
    let activations = activations_mut(run);
    (activations.is_due, activations.is_rescued, activations.needs_cleanup) = (true, true, true);
    activations.allows_shortcuts = false;
    true
}

/// Returns the title of an open step that has no node of the same kind in the new version, if there is such a step.
fn unpaired_step(run: &Run, nodes: &BTreeMap<String, String>) -> Option<String> {
    let destination = &whole::pending(run)?.destination;
    let kind = |node: Option<&pb::Node>| node.and_then(|node| node.node.as_ref()).map(discriminant);
    whole::open_nodes(run).into_iter().find_map(|at| {
        let name = &run.node_run(at)?.node_name;
        let new = nodes.get(name).and_then(|new| destination.node(&destination.wf_spec.entrypoint_thread_name, new));
        (kind(new) != kind(run.node_of(at))).then(|| title_of(name).to_owned())
    })
}

/// Ends a pending migration with a reason for the operator. The run stays on its version.
pub(crate) fn refuse(run: &mut Run, reason: &str) {
    run.history.migration_refusal = truncate_middle(reason, REFUSAL_BYTES_MAX).unwrap_or_else(|| reason.to_owned());
    migrate::detach_plan(run);
    // If the activation has borrowed thread 0, another activation must move that thread back to where the workflow
    // function waits.
    activations_mut(run).is_due |= branch(run, 0).is_some_and(|main| main.is_idle);
}

/// Binds the run to the new version, and translates the node names and call sites in its open steps, its waiting
/// outcomes and the steps that a forced rescue has kept. The savepoints are dropped, because their states belong to the
/// old version.
fn adopt(run: &mut Run, answer: &MigrationResult, context: &mut Context<'_>) {
    let renamed = |name: &mut String| *name = answer.nodes.get(name).cloned().unwrap_or_default();
    let adapted = |step: &mut BranchStep| {
        renamed(&mut step.node_name);
        step.call_path = step.call_path.iter().filter_map(|site| answer.places.get(site).copied()).collect();
    };
    for at in whole::open_nodes(run) {
        run.nodes.get_mut(&at).and_then(|record| record.step.as_deref_mut()).into_iter().for_each(adapted);
        branch_mut(run, at.thread).and_then(|branch| branch.step.as_mut()).into_iter().for_each(adapted);
    }
    // The new state has caught up with the shortcuts, and `answer.operation` numbers the operation that they led to.
    if let Some(main) = branch_mut(run, 0).filter(|main| main.follows_shortcuts) {
        main.follows_shortcuts = false;
        if !main.is_idle {
            main.step = Some(BranchStep { operation: answer.operation, ..Default::default() });
            if let Some(operation) = run.current_node_ref(0).and_then(|at| operation_mut(run, at)) {
                (operation.number, operation.follows_shortcuts) = (answer.operation, false);
            }
        }
    }
    let old_spec = run.spec.clone();
    if let Some(destination) = whole::pending(run).map(|migration| migration.destination.id.clone()) {
        crate::operations::gate::signatures::on_migrated(run, &destination, context);
    }
    whole::rebind(run, &answer.nodes, context);
    failed_handlers::on_migrated(run, &answer.outdated);
    let spec = run.spec.clone();
    let activations = activations_mut(run);
    activations.savepoint = None;
    passed_savepoints::clear(activations);
    later_nodes::clear(activations);
    for kept in &mut activations.kept_steps {
        if let Some(step) = &mut kept.step {
            renamed(&mut step.node_name);
            step.call_path = step.call_path.iter().filter_map(|site| answer.places.get(site).copied()).collect();
        }
        if let Some(result) = &mut kept.result {
            result.outcome.iter_mut().for_each(|outcome| renamed(&mut outcome.node_name));
            result.retry.iter_mut().for_each(adapted);
        }
    }
    let has_choices = context.machine_version.is_at_least(REPAIR_OPTIONS);
    activations.written.retain(|name, _| spec.declared(&spec.wf_spec.entrypoint_thread_name, name).is_some());
    for pending in activations.inbox.iter_mut().chain(&mut activations.postponed) {
        let Some(outcome) = &mut pending.outcome else { continue };
        renamed(&mut outcome.node_name);
        if std::mem::take(&mut outcome.follows_shortcuts) {
            outcome.operation = answer.operation;
        }
        // The new version computes the arguments of this operation differently, so a worker must make the call again.
        if outcome.kind() == Kind::Cancelled && answer.outdated.contains(&outcome.operation) {
            activations.uncancelled.retain(|operation| *operation != outcome.operation);
            outcome.set_kind(Kind::Outdated);
        }
        if let Some(retry) = &mut pending.retry {
            if has_choices {
                arguments::drop_declared_options(retry, &old_spec);
            }
            adapted(retry);
            retry.operation = outcome.operation;
            if has_choices && outcome.kind() == Kind::Outdated {
                activations.kept_steps.push(kept_steps::of_retry(retry));
            }
        }
    }
}
