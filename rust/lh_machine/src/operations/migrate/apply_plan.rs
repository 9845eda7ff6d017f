//! Executes ApplyWorkflowMigrationPlan: starts the migration of a live run to another version of its WfSpec (02/M-16).

use super::{Migration, resumable_migration};
use crate::{
    Effects, MachineVersion, Rejection, RejectionCode, Reply, Stamp, State,
    command::{AdmissionClass, CommandBehavior, CommandProperties},
    key,
    limits::run_start,
    missing_records::ancestor_records,
    mutants::{self, Mutant},
    operations::{
        gate::{self, Access, Admission, Change, Operation, signatures},
        migrate,
    },
    pb::{self, LhStatus, variable_assignment::Source},
    read::public_wf_run,
    run::{NodeRunRef, Run, activation, advance, is_terminal},
    spec::CompiledWfSpec,
    state::RECORD_BYTES_MAX,
    value,
    version::{LASTING_SIGNATURES, REPAIR_OPTIONS, SAFE_MIGRATIONS},
};
use prost::Message as _;

impl CommandBehavior for pb::ApplyWorkflowMigrationPlanRequest {
    fn properties(&self) -> CommandProperties<'_> {
        CommandProperties::new("ApplyWorkflowMigrationPlan", AdmissionClass::ExistingWork)
            .deferrable()
            .advancing(self.wf_run_id.as_ref())
    }

    fn records(&self, state: &State, tenant: &str, _claims_before: usize) -> Vec<Vec<u8>> {
        let mut keys = ancestor_records(tenant, self.wf_run_id.as_ref());
        if let Some(run) = keys.first().and_then(|key| state.run(key)).filter(|run| !run.spec.is_resumable) {
            // Another version of the WfSpec may refer to the outputs of these NodeRuns.
            let spilled = migrate::searched_node_runs(run).filter(|node_ref| !run.nodes.contains_key(node_ref));
            keys.extend(spilled.map(|node_ref| run.node_key(node_ref)));
        }
        keys
    }

    /// Stores the current plan in the run, advances the run and returns it. A plan that is not
    /// for the run's version has no effect.
    fn apply(&self, state: &mut State, stamp: &Stamp, tenant: &str, effects: &mut Effects) -> Result<Reply, Rejection> {
        let version = MachineVersion::from_stamp(stamp);
        let Admission { id, plan: migration, changes } = gate::admit(self, state, stamp, tenant)?;
        signatures::record(state, tenant, &id, &changes);
        let mut run = gate::take(state, tenant, &id)?;
        let is_left_behind = mutants::is_on(Mutant::WaitingRunLeftBehind) && run_start::is_waiting(&run);
        if !is_left_behind {
            attach(&mut run, self, migration, state, version);
        }
        let mut context = state.context_with_ancestors(tenant, &id, stamp, effects);
        if run.spec.is_resumable {
            resumable_migration::move_if_not_begun(&mut run, &mut context);
        } else if version.is_at_least(SAFE_MIGRATIONS) && has_not_begun(&run) {
            migrate::migrate_at_current_node(&mut run, NodeRunRef::default(), &mut context);
        }
        let run = advance::advance(run, &mut context);
        let reply = Reply::WfRun(Box::new(public_wf_run(&run, context.machine_version)));
        let related_runs = context.related_runs;
        state.put_back(run, related_runs);
        Ok(reply)
    }
}

impl Operation for pb::ApplyWorkflowMigrationPlanRequest {
    type Plan = Migration;

    fn wf_run_id(&self) -> Option<&pb::WfRunId> {
        self.wf_run_id.as_ref()
    }

    fn access(&self) -> Access<'_> {
        Access::Migrate
    }

    fn plan(&self, state: &State, run: &Run, stamp: &Stamp) -> Result<Migration, Rejection> {
        let version = MachineVersion::from_stamp(stamp);
        let migration = check(state, run, self)?;
        if version.is_at_least(SAFE_MIGRATIONS) {
            check_past(state, run, self, &migration, version)?;
        }
        Ok(migration)
    }

    fn change<'a>(&'a self, migration: &'a Self::Plan) -> Change<'a> {
        Change::Migration(self, migration)
    }
}

/// Attaches a migration to a run, unless it leads to the version that it comes from.
fn attach(
    run: &mut Run,
    request: &pb::ApplyWorkflowMigrationPlanRequest,
    migration: Migration,
    state: &State,
    version: MachineVersion,
) {
    if migration.plan.old_wf_spec.as_ref() == Some(&migration.destination.id) {
        return;
    }
    if run.spec.is_resumable && version.is_at_least(REPAIR_OPTIONS) {
        let latest = state.definitions.wf_spec(&run.tenant, &run.spec.id.name, None, None);
        run.history.latest_at_plan = latest.map(|latest| Box::new(latest.id.clone()));
        if run.wf_run.workflow_migration_plan_id.is_some() {
            activation::control::discard_result(run);
        }
    }
    run.wf_run.workflow_migration_plan_id.clone_from(&request.id);
    run.wf_run.migration_variables.clone_from(&request.migration_vars_by_thread);
    run.migration.get_or_insert_default().migration = Some(migration);
    run.history.migration_refusal.clear();
    if run.spec.is_resumable && version.is_at_least(LASTING_SIGNATURES) {
        run.history.migration_principal.clone_from(&request.principal);
    }
    if !run.spec.is_resumable {
        migrate::recall(run, version, &state.definitions, |key| state.spilled(key));
    }
}

/// Returns whether a new run waits for a permit. It executes no step meanwhile, so the command itself migrates it.
fn has_not_begun(run: &Run) -> bool {
    run.thread(0).is_some_and(|thread| thread.status() == LhStatus::Starting && thread.current_node_position == 0)
        && run.history.start.is_none()
}

/// Checks with a copy of the run that the migration preserves what has happened (02/M-23, M-24).
fn check_past(
    state: &State,
    run: &Run,
    request: &pb::ApplyWorkflowMigrationPlanRequest,
    migration: &Migration,
    version: MachineVersion,
) -> Result<(), Rejection> {
    let reason = if run.spec.is_resumable || migration.destination.is_resumable {
        migrate::whole::refusal(run, request, migration)
    } else if run.thread(0).is_some_and(|thread| is_terminal(thread.status())) {
        Some("It has failed, and its rescue waits for a limit.".to_owned())
    } else {
        let mut copy = run.clone();
        attach(&mut copy, request, migration.clone(), state, version);
        migrate::refusal(&copy)
    };
    let Some(reason) = reason else { return Ok(()) };
    let (id, to) = (key::path(&run.id()).join("_"), &migration.destination.id);
    Err(failed_precondition(format!(
        "WfRun {id} cannot move to version {}.{}. {reason}",
        to.major_version, to.revision
    )))
}

fn failed_precondition(text: impl Into<String>) -> Rejection {
    Rejection::new(RejectionCode::FailedPrecondition, text)
}

/// Checks the plan and the variables of a request, and returns the migration that it asks for.
fn check(state: &State, run: &Run, request: &pb::ApplyWorkflowMigrationPlanRequest) -> Result<Migration, Rejection> {
    let tenant = &run.tenant;
    let name = request.id.as_ref().map_or("", |id| &id.name);
    let plan = state.definitions.migration_plan(tenant, name);
    let plan = plan.ok_or_else(|| Rejection::not_found(format!("Couldn't find WorkflowMigrationPlan {name}.")))?;
    let wf_spec = plan.old_wf_spec.as_ref().map_or("", |id| &id.name);
    let destination = state.definitions.wf_spec(tenant, wf_spec, Some(plan.major_version), Some(plan.revision));
    let destination = destination.ok_or_else(|| {
        failed_precondition(format!("WfSpec {wf_spec} {}.{} no longer exists.", plan.major_version, plan.revision))
    })?;
    for (thread, variables) in &request.migration_vars_by_thread {
        if !plan.thread_migrations.values().any(|entry| entry.new_thread_name == *thread) {
            return Err(Rejection::invalid(format!("The plan does not migrate any thread to {thread}.")));
        }
        check_variables(&destination, thread, variables)?;
    }
    // Before machine version 8, the outputs of threads counted, too.
    let outputs = run.wf_run.thread_runs.iter().filter_map(|thread| thread.output.as_ref());
    let is_counted = value::bytes_max() == RECORD_BYTES_MAX;
    let output_bytes: usize = outputs.filter(|_| !is_counted).map(|output| output.encoded_len()).sum();
    let bytes = request.encoded_len() + run.wf_run.encoded_len() - output_bytes;
    if bytes > RECORD_BYTES_MAX {
        let text = format!("The WfRun would have {bytes} bytes; a stored object can have {RECORD_BYTES_MAX}.");
        return Err(Rejection::new(RejectionCode::ResourceExhausted, text));
    }
    Ok(Migration { plan: (*plan).clone(), destination })
}

/// Checks the types of literals. All other values are checked when their thread migrates.
fn check_variables(destination: &CompiledWfSpec, thread: &str, variables: &pb::MigrationVars) -> Result<(), Rejection> {
    for (name, assignment) in &variables.var_assignment_by_var_name {
        let declared = destination.declared(thread, name).ok_or_else(|| {
            Rejection::invalid(format!("Variable {name} is not declared in WfSpec {}.", destination.id.name))
        })?;
        let Some(Source::LiteralValue(literal)) = &assignment.source else { continue };
        let given = assignment.target_type.clone().or_else(|| value::types::of_value(literal));
        let fits = |given: &pb::TypeDefinition| value::types::assignable(declared, given);
        if assignment.path.is_none() && given.as_ref().is_some_and(|given| !fits(given)) {
            let (wanted, given) = (value::types::name(declared), value::types::value_name(literal));
            return Err(Rejection::invalid(format!("Variable {name} is {wanted}: it cannot be {given}.")));
        }
    }
    Ok(())
}
