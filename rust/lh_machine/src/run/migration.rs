//! Migrates ThreadRuns to another version of their WfSpec, each at a node for which the
//! plan has an entry (02/M-17 to M-22).

use std::{collections::BTreeMap, sync::Arc};

use super::{
    NodeRunRef, Run, VariableRef, advance, edge, failure, finish, history::VariableWriter, is_terminal,
    scope::RunScope, start, timestamp,
};
use crate::{
    internal::{self, NodeRecord, deadline::Kind},
    node::{self, NodeProgress, external_event, user_task},
    pb::{self, LhStatus, node_run::NodeType, task_attempt},
    spec::CompiledWfSpec,
    state::{Context, CorruptRecord},
    value,
};

/// State of a run whose ThreadRuns may be bound to different versions.
#[derive(Clone, Debug, Default)]
pub struct MigrationState {
    /// The migration in progress.
    pub migration: Option<Migration>,
    /// WfSpecs of the ThreadRuns that are not bound to the run's own version, by number.
    pub specs: BTreeMap<i32, Arc<CompiledWfSpec>>,
    /// Number of NodeRuns that ThreadRuns had in the versions that they have left.
    pub left_versions: Vec<internal::PreviousVersion>,
}

/// A migration plan as it was when it was applied to the run (02/M-14).
#[derive(Clone, Debug)]
pub struct Migration {
    /// The plan.
    pub plan: pb::WorkflowMigrationPlan,
    /// The version that it leads to.
    pub destination: Arc<CompiledWfSpec>,
}

impl MigrationState {
    /// Reads the state from the run's record. `find` returns the WfSpec with a uid.
    pub fn of_record(
        record: internal::MigrationRecord,
        find: impl Fn(u64) -> Result<Arc<CompiledWfSpec>, CorruptRecord>,
    ) -> Result<Self, CorruptRecord> {
        let migration = match record.plan {
            Some(plan) => Some(Migration { plan, destination: find(record.destination_uid)? }),
            None => None,
        };
        let specs = record.spec_uids.into_iter().map(|(number, uid)| Ok((number, find(uid)?)));
        Ok(Self { migration, specs: specs.collect::<Result<_, _>>()?, left_versions: record.previous_versions })
    }

    /// Converts the state for the run's record.
    pub fn to_record(&self) -> internal::MigrationRecord {
        internal::MigrationRecord {
            plan: self.migration.as_ref().map(|migration| migration.plan.clone()),
            destination_uid: self.migration.as_ref().map_or(0, |migration| migration.destination.uid),
            spec_uids: self.specs.iter().map(|(number, spec)| (*number, spec.uid)).collect(),
            previous_versions: self.left_versions.clone(),
        }
    }
}

impl Run {
    /// Returns the definition that a ThreadRun is bound to.
    pub fn spec_of(&self, thread: i32) -> &Arc<CompiledWfSpec> {
        match &self.migration {
            None => &self.spec,
            Some(migration_state) => migration_state.specs.get(&thread).unwrap_or(&self.spec),
        }
    }
}

/// Returns the migration and its entry for a ThreadRun, if the ThreadRun can migrate now: the threads that its new
/// ThreadSpec depends on must exist (02/M-18).
fn applicable_plan(run: &Run, number: i32) -> Option<(&Migration, &pb::ThreadMigrationPlan)> {
    let migration = run.migration.as_ref()?.migration.as_ref()?;
    let thread = run.thread(number)?;
    let entry = migration.plan.thread_migrations.get(&thread.thread_spec_name)?;
    let is_there = |name: &String| {
        let is_it = |other: &pb::ThreadRun| {
            other.thread_spec_name == *name && other.wf_spec_id.as_ref() == Some(&migration.destination.id)
        };
        run.every_thread().any(is_it)
    };
    let may_go = thread.wf_spec_id == migration.plan.old_wf_spec && entry.thread_spec_dependencies.iter().all(is_there);
    may_go.then_some((migration, entry))
}

/// Returns the node that a ThreadRun enters instead of this one, if it migrates there.
pub(super) fn replacement_node(run: &Run, number: i32, node_name: &str) -> Option<String> {
    let (_, entry) = applicable_plan(run, number)?;
    entry.node_migrations.get(node_name).map(|node| node.new_node_name.clone())
}

/// Migrates a ThreadRun that waits at a node with an entry in the plan, even if the node finishes in this step. Other
/// nodes are completed first (02/M-17). Returns whether the ThreadRun migrated.
pub(super) fn migrate_waiting_thread(run: &mut Run, node_ref: NodeRunRef, context: &mut Context<'_>) -> bool {
    if run.migration.as_ref().is_none_or(|migration_state| migration_state.migration.is_none()) {
        return false;
    }
    let Some(node_run) = run.node_run(node_ref).filter(|node_run| node_run.failures.is_empty()) else { return false };
    let waits = matches!(
        node_run.node_type,
        Some(
            NodeType::ExternalEvent(_)
                | NodeType::UserTask(_)
                | NodeType::Sleep(_)
                | NodeType::WaitForCondition(_)
                | NodeType::WaitForThreads(_)
        )
    );
    let name = node_run.node_name.clone();
    if !waits || replacement_node(run, node_ref.thread, &name).is_none() {
        return false;
    }
    match node::progress(run, node_ref, context) {
        NodeProgress::Failed(failure) => {
            failure::fail_node(run, node_ref, failure, context);
            return true;
        }
        NodeProgress::Finished { output, end_ms } => {
            if let Some(node_run) = run.node_run_mut(node_ref) {
                node_run.set_status(LhStatus::Completed);
                node_run.end_time = Some(timestamp(end_ms));
            }
            finish::store_output(run, node_ref.thread, &name, output);
        }
        NodeProgress::Waiting | NodeProgress::Handled => abandon(run, node_ref, context),
    }
    advance::activate(run, node_ref.thread, &name, context);
    true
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
            || matches!(deadline.kind, Some(Kind::TaskTimeout(_) | Kind::TaskRetry(_)))
    });
}

/// Binds a ThreadRun to the version that the migration leads to, and creates the variables that it lacks there.
pub(super) fn migrate_thread(run: &mut Run, number: i32, context: &Context<'_>) {
    let Some((migration, entry)) = applicable_plan(run, number) else { return };
    let (destination, name) = (migration.destination.clone(), entry.new_thread_name.clone());
    record_left_version(run, number);
    let old = run.thread(number).and_then(|thread| thread.wf_spec_id.clone());
    if let Some(thread) = run.thread_mut(number) {
        thread.wf_spec_id = Some(destination.id.clone());
        thread.thread_spec_name.clone_from(&name);
    }
    if number == 0 {
        run.wf_run.old_wf_spec_versions.extend(old);
        run.wf_run.wf_spec_id = Some(destination.id.clone());
        // Index entries with unchanged keys contain the version.
        run.stored.rewrites_index = true;
    }
    let threads = run.wf_run.thread_runs.iter().map(|thread| thread.number).chain(run.queued_threads.keys().copied());
    let others: Vec<i32> = threads.filter(|other| *other != number).collect();
    if let Some(migration_state) = &mut run.migration {
        if number == 0 {
            // The other threads keep their version. Threads that start later get the new one (02/M-22).
            let before = std::mem::replace(&mut run.spec, destination.clone());
            for other in others {
                migration_state.specs.entry(other).or_insert_with(|| before.clone());
            }
        }
        migration_state.specs.insert(number, destination.clone());
        migration_state.specs.retain(|_, spec| spec.uid != run.spec.uid);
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
fn record_left_version(run: &mut Run, number: i32) {
    let Some(thread) = run.thread(number) else { return };
    let (wf_spec_id, total) = (thread.wf_spec_id.clone(), thread.current_node_position + 1);
    let Some(migration_state) = &mut run.migration else { return };
    let before: i32 =
        migration_state.left_versions.iter().filter(|it| it.thread_run_number == number).map(|it| it.node_runs).sum();
    migration_state.left_versions.push(internal::PreviousVersion {
        thread_run_number: number,
        wf_spec_id,
        node_runs: total - before,
    });
}

/// Sets the variables of a migrated ThreadRun to the values that the migration request contains.
///
/// # Errors
/// One of them cannot be evaluated: the failure of the ThreadRun.
pub(super) fn set_variables(run: &mut Run, number: i32, context: &mut Context<'_>) -> Result<(), pb::Failure> {
    let name = run.thread(number).map_or("", |thread| &thread.thread_spec_name);
    let Some(wanted) = run.wf_run.migration_variables.get(name).cloned() else { return Ok(()) };
    let mut written = Vec::new();
    for (name, assignment) in &wanted.var_assignment_by_var_name {
        let scope = RunScope::of(run, number, context);
        let unresolved = |error: value::VarSubError| {
            failure::value_failure("VAR_SUB_ERROR", error.at(format!("Variable {name} of the migration")))
        };
        let owner = scope.owner(name).ok_or_else(|| unresolved(value::VarSubError::new("it is not in scope.")))?;
        let owning_run = scope.run_above(owner.0).unwrap_or(run);
        let thread = owning_run.thread(owner.1).map(|thread| thread.thread_spec_name.as_str()).unwrap_or_default();
        let declared = owning_run.spec_of(owner.1).declared(thread, name);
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
    Ok(())
}

/// Finishes the migration once no live ThreadRun is bound to the old version (02/M-21).
pub(super) fn finish_migration(run: &mut Run) {
    let Some(migration) = run.migration.as_ref().and_then(|migration_state| migration_state.migration.as_ref()) else {
        return;
    };
    let old = &migration.plan.old_wf_spec;
    let queued = run.queued_threads.values().filter_map(|queued| queued.thread.as_ref());
    let mut threads = run.wf_run.thread_runs.iter().chain(queued);
    let leads_nowhere = old.as_ref() == Some(&migration.destination.id);
    if !leads_nowhere && threads.any(|thread| !is_terminal(thread.status()) && thread.wf_spec_id == *old) {
        return;
    }
    run.wf_run.workflow_migration_plan_id = None;
    run.wf_run.migration_variables.clear();
    let migration_state =
        run.migration.take().map(|migration_state| MigrationState { migration: None, ..*migration_state });
    run.migration = migration_state.filter(|it| !it.specs.is_empty() || !it.left_versions.is_empty()).map(Box::new);
}

/// Returns whether a ThreadRun may need the output of this node after its migration (02/M-20).
pub(super) fn needs_output(run: &Run, number: i32, node_name: &str) -> bool {
    required_outputs(run, number).is_some_and(|wanted| wanted.contains(node_name))
}

fn required_outputs(run: &Run, number: i32) -> Option<&std::collections::BTreeSet<String>> {
    let migration = run.migration.as_ref()?.migration.as_ref()?;
    let thread = run.thread(number).filter(|thread| thread.wf_spec_id == migration.plan.old_wf_spec)?;
    let entry = migration.plan.thread_migrations.get(&thread.thread_spec_name)?;
    Some(&migration.destination.threads.get(&entry.new_thread_name)?.referenced_outputs)
}

/// Maximum number of NodeRuns of a ThreadRun, latest first, that are searched for
/// outputs that its new version refers to.
const SEARCHED_MAX: i32 = 1_000;

/// Returns the NodeRuns that may have outputs that only the new version refers to, latest first.
pub fn output_candidates(run: &Run) -> impl Iterator<Item = NodeRunRef> {
    let living = run.wf_run.thread_runs.iter().filter(|thread| !is_terminal(thread.status()));
    living.flat_map(|thread| {
        let last = thread.current_node_position;
        let first = (last - SEARCHED_MAX).max(0);
        (first..last).rev().map(move |position| NodeRunRef::new(thread.number, position))
    })
}

/// Stores the outputs of finished nodes that the new version refers to. `find` returns
/// NodeRuns that have records of their own.
pub fn store_outputs(run: &mut Run, find: impl Fn(&[u8]) -> Option<NodeRecord>) {
    for node_ref in output_candidates(run).collect::<Vec<_>>() {
        let Some(wanted) = required_outputs(run, node_ref.thread).filter(|wanted| !wanted.is_empty()) else { continue };
        let spilled = || find(&run.node_key(node_ref));
        let Some(record) = run.nodes.get(&node_ref).map(|record| (**record).clone()).or_else(spilled) else { continue };
        let Some(node_run) = record.node_run.as_ref().filter(|it| it.status() == LhStatus::Completed) else { continue };
        let name = node_run.node_name.clone();
        let is_known = run.threads.get(&node_ref.thread).is_some_and(|state| state.outputs.contains_key(&name));
        if !wanted.contains(&name) || is_known {
            continue;
        }
        if let Some(output) = output_of(run, &record)
            && let Some(state) = run.threads.get_mut(&node_ref.thread)
        {
            state.outputs.insert(name, output);
        }
    }
}

/// Returns the output of a finished NodeRun.
pub(super) fn output_of(run: &Run, record: &NodeRecord) -> Option<pb::VariableValue> {
    match record.node_run.as_ref()?.node_type.as_ref()? {
        NodeType::ExternalEvent(waiting) => external_event::claimed_content(run, waiting).cloned(),
        NodeType::UserTask(_) => record.user_task_state.as_ref()?.output.clone(),
        NodeType::Task(_) => match record.task_run.as_ref()?.attempts.last()?.result.as_ref()? {
            task_attempt::Result::Output(output) => Some(output.clone()),
            _ => None,
        },
        started => node::output_of_start(started),
    }
}
