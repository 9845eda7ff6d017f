//! Moves a ThreadRun to the new version of its WfSpec (02/M-17, M-19).
//!
//! A thread can move at three moments: before it enters a node, while it waits at a node, and when it has finished a
//! node but not yet taken an edge. In the last two cases, its current NodeRun normally moves with it.
//!
//! * `migrate_before` handles the first case. The thread enters the node's *target* in the new version instead.
//! * `migrate_at_current_node` handles the other two. `rebind` makes the NodeRun one of its target. But if the plan
//!   replaces a wait by another step, `leave_wait` ends the wait and enters the same node again, so that
//!   `migrate_before` redirects the thread.
//!
//! All of them reach `bind_thread`, which changes the thread's version and renames what the thread has stored.

use std::sync::Arc;

use super::{
    graph::Nodes,
    is_wait,
    obstacles::{MigrationPoint, obstacle},
    old_logs, plan_entry, results, step_pairs, waits,
};
use crate::{
    internal::{self, deadline::Kind},
    invariants::invariant_broken,
    mutants::{self, Mutant},
    node::{self, NodeProgress, user_task},
    pb::{self, LhStatus, node::Node},
    run::{
        NodeRunRef, Run, VariableRef, advance, edge, failure, finish,
        history::VariableWriter,
        scope::{RunScope, VariableLocation, masking},
        start, timestamp,
    },
    spec::CompiledWfSpec,
    state::Context,
    value,
    version::SAFE_MIGRATIONS,
};

/// Returns the node of the new version at which a ThreadRun continues, if it can migrate at this point now. The threads
/// that its new ThreadSpec depends on must exist (02/M-18), and the new version must neither repeat nor skip a step,
/// nor need a value that the thread lacks (02/M-23, M-24).
pub(super) fn target(run: &Run, number: i32, point: MigrationPoint<'_>, context: &Context<'_>) -> Option<String> {
    let (migration, entry) = plan_entry(run, number)?;
    let (MigrationPoint::At(name) | MigrationPoint::After(name)) = point;
    if matches!(point, MigrationPoint::At(_)) && !entry.node_migrations.contains_key(name) {
        return None;
    }
    let is_there = |name: &String| {
        let is_it = |other: &pb::ThreadRun| {
            other.thread_spec_name == *name && other.wf_spec_id.as_ref() == Some(&migration.destination.id)
        };
        run.every_thread().any(is_it)
    };
    if !entry.thread_spec_dependencies.iter().all(is_there) {
        return None;
    }
    if context.machine_version.is_before(SAFE_MIGRATIONS) {
        return old_logs::target(entry, name);
    }
    let pairs = step_pairs(run, number)?;
    let is_possible = (matches!(point, MigrationPoint::At(_)) || pairs.migrates_after(name))
        && obstacle(run, number, &pairs, point, &Nodes::new()).is_none();
    pairs.target(name).filter(|_| is_possible).map(str::to_owned)
}

/// Migrates a ThreadRun that is about to enter this node, if it can. Returns the node that it enters instead.
pub(crate) fn migrate_before(run: &mut Run, number: i32, node_name: &str, context: &mut Context<'_>) -> Option<String> {
    let target = target(run, number, MigrationPoint::At(node_name), context)?;
    let first_position = run.thread(number)?.current_node_position + 1;
    bind_thread(run, NodeRunRef::new(number, first_position), context);
    Some(target)
}

/// Migrates a ThreadRun that waits at a node of the plan, or has just finished one. Returns whether it did.
pub fn migrate_at_current_node(run: &mut Run, node_ref: NodeRunRef, context: &mut Context<'_>) -> bool {
    if plan_entry(run, node_ref.thread).is_none() {
        return false;
    }
    let spec = run.spec_of(node_ref.thread).clone();
    let Some(node_run) = run.node_run(node_ref) else { return false };
    let name = node_run.node_name.clone();
    let Some(node) = spec.node(&node_run.thread_spec_name, &name).and_then(|it| it.node.as_ref()) else { return false };
    let is_waiting = is_wait(node) && node_run.failures.is_empty();
    if context.machine_version.is_before(SAFE_MIGRATIONS) {
        return is_waiting && old_logs::migrate_at_wait(run, node_ref, &name, context);
    }
    if is_waiting {
        let Some(target) = target(run, node_ref.thread, MigrationPoint::At(&name), context) else { return false };
        let is_same_wait = step_pairs(run, node_ref.thread).is_some_and(|pairs| pairs.keeps_purpose(&name));
        if is_same_wait && !is_restarted_by_mutant(node) {
            rebind(run, node_ref, node, target, context);
        } else {
            leave_wait(run, node_ref, &name, context);
        }
        return true;
    }
    // Checking the progress of these nodes has no side effects, so the thread's next step gets the same answer.
    let is_finished =
        matches!(node::progress(run, node_ref, context), NodeProgress::Finished { .. } | NodeProgress::Handled);
    let target = is_finished.then(|| target(run, node_ref.thread, MigrationPoint::After(&name), context)).flatten();
    let Some(target) = target else { return false };
    rebind(run, node_ref, node, target, context);
    true
}

/// Returns whether a *mutant*, a deliberate bug that tests switch on, begins this wait again instead of continuing it.
fn is_restarted_by_mutant(node: &Node) -> bool {
    match node {
        Node::Sleep(_) | Node::ExternalEvent(_) => mutants::is_on(Mutant::SleepRestartedByMigration),
        Node::UserTask(_) => mutants::is_on(Mutant::FormResetByMigration),
        _ => false,
    }
}

/// Migrates a ThreadRun together with its current NodeRun, which becomes a NodeRun of the node `target` (02/M-25).
fn rebind(run: &mut Run, node_ref: NodeRunRef, old: &Node, target: String, context: &mut Context<'_>) {
    bind_thread(run, node_ref, context);
    let spec = run.spec_of(node_ref.thread).clone();
    let thread_name = run.thread(node_ref.thread).map(|thread| thread.thread_spec_name.clone()).unwrap_or_default();
    let new = spec.node(&thread_name, &target).and_then(|node| node.node.as_ref());
    let Some((node_run, new)) = run.node_run_mut(node_ref).zip(new) else { return };
    (node_run.wf_spec_id, node_run.thread_spec_name, node_run.node_name) = (Some(spec.id.clone()), thread_name, target);
    let is_open = node_run.failures.is_empty();
    let mut outcome = set_variables(run, node_ref.thread, context);
    if is_open {
        outcome = outcome.and_then(|()| waits::adapt(run, node_ref, (old, new), context));
    }
    if let Err(failure) = outcome {
        abandon(run, node_ref, context);
        failure::fail_node(run, node_ref, failure, context);
    }
}

/// Ends a wait that the plan replaces by another step, and enters that step. The thread enters it even if the wait has
/// just finished, but a wait that has just failed fails as usual.
pub(super) fn leave_wait(run: &mut Run, node_ref: NodeRunRef, name: &str, context: &mut Context<'_>) {
    match node::progress(run, node_ref, context) {
        NodeProgress::Failed(failure) => {
            failure::fail_node(run, node_ref, failure, context);
            return;
        }
        NodeProgress::Finished { output, end_ms } => {
            if let Some(node_run) = run.node_run_mut(node_ref) {
                node_run.set_status(LhStatus::Completed);
                node_run.end_time = Some(timestamp(end_ms));
            }
            finish::store_output(run, node_ref.thread, name, output, context);
        }
        NodeProgress::Waiting | NodeProgress::Handled => abandon(run, node_ref, context),
    }
    advance::activate(run, node_ref.thread, name, context);
}

/// Stops the wait of a node, so that late events have no effect on it. Its tasks continue to their end (02/M-19).
fn abandon(run: &mut Run, node_ref: NodeRunRef, context: &Context<'_>) {
    if user_task::user_task(run, node_ref).is_some_and(user_task::is_open) {
        let failure = failure::technical("USER_TASK_CANCELLED", "The WfRun was migrated.");
        user_task::cancel(run, node_ref, failure, context.now_ms);
    }
    if let Some(node_run) = run.node_run_mut(node_ref) {
        node_run.set_status(LhStatus::Halted);
    }
    run.deadlines.retain(|deadline| {
        NodeRunRef::new(deadline.thread_run_number, deadline.position) != node_ref
            || matches!(deadline.kind, Some(Kind::TaskTimeout(_) | Kind::TaskRetry(_) | Kind::HeartbeatCheck(_)))
    });
}

/// Binds a ThreadRun to the destination of the migration, and renames its outputs and visited steps. `first` is its
/// first NodeRun that belongs to the new version.
fn bind_thread(run: &mut Run, first: NodeRunRef, context: &mut Context<'_>) {
    let number = first.thread;
    let pairs = step_pairs(run, number).filter(|_| context.machine_version.is_at_least(SAFE_MIGRATIONS));
    let renamed = pairs.map(|pairs| results::rename(run, number, &pairs));
    record_left_version(run, first);
    if let Some((migration, entry)) = plan_entry(run, number) {
        switch_version(run, number, (migration.destination.clone(), entry.new_thread_name.clone()), context);
    }
    let Some(renamed) = renamed else { return };
    if let Some(state) = run.threads.get_mut(&number) {
        (state.outputs, state.masked_outputs) = (renamed.outputs, renamed.masked_outputs);
    }
    masking::mask_inputs(run, number, &renamed.masked_variables, context);
    if let Some(state) = &mut run.migration {
        state.visited.remove(&number);
        if first.position > 0 {
            state.visited.insert(number, renamed.visited);
        }
    }
    // A handle is the variable that has the threads that a node has started. It is named after that node.
    for (name, value) in renamed.handles {
        if run.variables.get(&VariableRef::new(number, &name)).is_some_and(|it| it.value.as_ref() != Some(&value)) {
            edge::write(run, VariableWriter::Other, VariableLocation::own(number, name), value, context);
        }
    }
    record_change(run, context);
}

/// Records that a migration has just changed the run. That change cannot be undone, so a rerun cannot start from any
/// NodeRun so far.
pub(super) fn record_change(run: &mut Run, context: &Context<'_>) {
    if let Some(state) = run.migration.as_mut().filter(|_| context.machine_version.is_at_least(SAFE_MIGRATIONS)) {
        state.restorable_from = run.history.arrivals + 1;
    }
}

/// Changes the version of a ThreadRun, and creates the variables that it lacks there.
pub(super) fn switch_version(
    run: &mut Run,
    number: i32,
    (destination, name): (Arc<CompiledWfSpec>, String),
    context: &Context<'_>,
) {
    let old = run.thread(number).and_then(|thread| thread.wf_spec_id.clone());
    if let Some(thread) = run.thread_mut(number) {
        thread.wf_spec_id = Some(destination.id.clone());
        thread.thread_spec_name.clone_from(&name);
    }
    if number == 0 {
        crate::run::history::interventions::record_migration(run, &destination.id, context);
        run.wf_run.old_wf_spec_versions.extend(old);
        run.wf_run.wf_spec_id = Some(destination.id.clone());
        crate::run::history::inputs::keep_defaults(run);
        // The index entries contain the version, so they must be written again even if their keys are unchanged.
        run.stored.rewrites_index = true;
    }
    let threads = run.wf_run.thread_runs.iter().map(|thread| thread.number).chain(run.queued_threads.keys().copied());
    let others: Vec<i32> = threads.filter(|other| *other != number).collect();
    if let Some(migration_state) = &mut run.migration {
        if number == 0 {
            // The version of thread 0 is the run's version, so the other threads now need entries that keep them on
            // theirs.
            let before = std::mem::replace(&mut run.spec, destination.clone());
            for other in others {
                migration_state.specs.entry(other).or_insert_with(|| before.clone());
            }
        }
        migration_state.specs.insert(number, destination.clone());
        migration_state.specs.retain(|_, spec| spec.uid != run.spec.uid);
    }
    if number == 0 {
        crate::index::choose_value_index(run, context.machine_version, context.definitions);
    }
    let missing = destination.thread(&name).into_iter().flat_map(|thread| &thread.variable_defs);
    let missing = missing.filter(|it| it.access_level() != pb::WfRunVariableAccessLevel::InheritedVar);
    let values = missing.filter_map(|definition| definition.var_def.as_ref()).filter_map(|variable| {
        let is_there = run.variables.contains_key(&VariableRef::new(number, &variable.name));
        (!is_there).then(|| (variable.name.clone(), variable.default_value.clone().unwrap_or_default()))
    });
    let values = values.collect();
    start::create_variables(run, number, &name, values, timestamp(context.now_ms));
}

/// Records the NodeRuns that a ThreadRun had in the version that it leaves, for the counts of that version (07/C-2).
pub(super) fn record_left_version(run: &mut Run, first: NodeRunRef) {
    let wf_spec_id = run.thread(first.thread).and_then(|thread| thread.wf_spec_id.clone());
    let Some(state) = &mut run.migration else { return invariant_broken("the run is migrating") };
    let node_runs = first.position - state.first_position(first.thread);
    if node_runs > 0 {
        state.left_versions.push(internal::PreviousVersion { thread_run_number: first.thread, wf_spec_id, node_runs });
    }
}

/// Sets the variables of a migrated ThreadRun to the values that the migration request contains.
///
/// # Errors
/// The failure for the ThreadRun, if one of the values cannot be evaluated.
pub(crate) fn set_variables(run: &mut Run, number: i32, context: &mut Context<'_>) -> Result<(), pb::Failure> {
    let name = run.thread(number).map_or("", |thread| &thread.thread_spec_name);
    let Some(wanted) = run.wf_run.migration_variables.get(name).cloned() else { return Ok(()) };
    let mut written = Vec::new();
    for (name, assignment) in &wanted.var_assignment_by_var_name {
        let scope = RunScope::of(run, number, context);
        let unresolved = |error: value::VarSubError| {
            failure::value_failure("VAR_SUB_ERROR", error.at(format!("Variable {name} of the migration")))
        };
        let owner = scope.owner(name).ok_or_else(|| unresolved(value::VarSubError::new("it is not in scope.")))?;
        let owning_run = scope.run_above(owner.depth).unwrap_or(run);
        let thread = owning_run.thread(owner.thread).map(|thread| thread.thread_spec_name.as_str()).unwrap_or_default();
        let declared = owning_run.spec_of(owner.thread).declared(thread, name);
        let value = scope.track(|| {
            let value = value::resolve::resolve_for(assignment, declared, &scope)?;
            match declared.filter(|_| value.value.is_some()) {
                Some(declared) => value::ingress::accept(declared, value, &scope),
                None => Ok(value),
            }
        });
        written.push((owner, value.map_err(unresolved)?));
    }
    written.into_iter().for_each(|(owner, value)| edge::write(run, VariableWriter::Other, owner, value, context));
    record_change(run, context);
    Ok(())
}
