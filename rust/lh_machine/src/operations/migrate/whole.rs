//! Binds all threads of a run of a resumable WfSpec to another version at once (03/E-1155, E-1156).
//!
//! A WfSpec is *resumable* if it is a Python workflow whose next nodes a worker chooses in activations. A worker also
//! decides the migration (see `resumable_migration.rs`), and this file applies it to the threads.

use std::collections::BTreeMap;

use super::{Migration, moves, waits};
use crate::{
    operations::migrate,
    pb::{self, node::Node},
    run::{NodeRunRef, Run, VariableRef, activation, failure, is_terminal, scope::masking},
    spec::CompiledWfSpec,
    state::Context,
    value::types,
};

/// Why runs cannot move between a WfSpec that is resumable and one that is not.
pub const OTHER_KIND: &str = "Only one of the two versions is a Python workflow as this release deploys it. The runs \
    of the other one have no Python frames, so no run can move between them. They finish on their own version.";

/// Returns the migration for which a run of a resumable WfSpec waits.
pub fn pending(run: &Run) -> Option<&Migration> {
    run.migration.as_ref().filter(|_| run.spec.is_resumable)?.migration.as_ref()
}

fn definitions(spec: &CompiledWfSpec) -> impl Iterator<Item = (&pb::ThreadVarDef, &pb::VariableDef)> {
    let thread = spec.thread(&spec.wf_spec.entrypoint_thread_name);
    thread.into_iter().flat_map(|it| &it.variable_defs).filter_map(|it| Some((it, it.var_def.as_ref()?)))
}

/// Returns the inputs of the destination for which the run has no variable, each with whether it has a default.
pub(crate) fn added_inputs(run: &Run, destination: &CompiledWfSpec) -> Vec<(String, bool)> {
    let inputs = definitions(destination).filter(|(it, variable)| it.required || variable.default_value.is_some());
    let added = inputs.filter(|(_, variable)| !run.variables.contains_key(&VariableRef::new(0, &variable.name)));
    added.map(|(it, variable)| (variable.name.clone(), !it.required)).collect()
}

/// Returns why a run cannot move to a version, as far as that is known without a worker.
pub fn refusal(run: &Run, request: &pb::ApplyWorkflowMigrationPlanRequest, migration: &Migration) -> Option<String> {
    let destination = &migration.destination;
    if run.spec.is_resumable != destination.is_resumable {
        return Some(OTHER_KIND.to_owned());
    }
    if run.has_failed_cleanup() {
        return Some("The run was cancelled, so it finishes its cleanup on its own version.".to_owned());
    }
    if migration.plan.old_wf_spec.as_ref() != Some(&run.spec.id) {
        return Some("The plan is for another version than that of the run.".to_owned());
    }
    if !request.migration_vars_by_thread.is_empty() {
        return Some(
            "The migration of a Python workflow sets no variables: correct them before or after it.".to_owned(),
        );
    }
    let inputs = definitions(&run.spec).filter(|(_, variable)| !activation::is_local(run, &variable.name));
    inputs.map(|(_, variable)| &variable.name).find_map(|name| {
        let [old, new] = [&run.spec, destination].map(|spec| spec.declared(&spec.wf_spec.entrypoint_thread_name, name));
        let is_input = definitions(destination)
            .any(|(it, variable)| variable.name == *name && (it.required || variable.default_value.is_some()));
        let (old, new) = old.zip(new).filter(|(old, new)| is_input && !types::assignable(new, old))?;
        let (old, new) = (types::name(old), types::name(new));
        (old != new).then(|| format!("It would have a value of the old type: {name} was {old}, and is {new}."))
    })
}

/// Returns the NodeRuns at which the threads of a run wait.
pub(crate) fn open_nodes(run: &Run) -> Vec<NodeRunRef> {
    let current = run.wf_run.thread_runs.iter().filter(|it| !is_terminal(it.status())).map(NodeRunRef::current);
    current.filter(|at| run.node_run(*at).is_some_and(|node_run| !is_terminal(node_run.status()))).collect()
}

/// Binds the threads that have not ended, and their open NodeRuns, to the new version, and ends the migration. `nodes`
/// maps the old node names to the new names.
pub(crate) fn rebind(run: &mut Run, nodes: &BTreeMap<String, String>, context: &mut Context<'_>) {
    let Some(destination) = pending(run).map(|migration| migration.destination.clone()) else { return };
    let node = |run: &Run, at| activation::arguments::chosen_node(run, at).or_else(|| run.node_of(at)?.node.clone());
    let open: BTreeMap<_, _> = open_nodes(run).into_iter().map(|at| (at, node(run, at))).collect();
    let thread_name = &destination.wf_spec.entrypoint_thread_name;
    let live = run.wf_run.thread_runs.iter().filter(|thread| !is_terminal(thread.status()));
    let live: Vec<NodeRunRef> = live.map(NodeRunRef::current).collect();
    for at in &live {
        // An open NodeRun moves to the new version, while a closed NodeRun stays with the old version.
        let first = NodeRunRef::new(at.thread, at.position + i32::from(!open.contains_key(at)));
        moves::record_left_version(run, first);
    }
    moves::switch_version(run, 0, (destination.clone(), thread_name.clone()), context);
    for at in live {
        if let Some(thread) = run.thread_mut(at.thread) {
            (thread.wf_spec_id, thread.thread_spec_name) = (Some(destination.id.clone()), thread_name.clone());
        }
        run.migration.iter_mut().for_each(|state| drop(state.specs.remove(&at.thread)));
        if let Some(state) = run.threads.get_mut(&at.thread) {
            (state.outputs, state.masked_outputs) = Default::default();
        }
    }
    for (at, old) in open {
        let Some(node_run) = run.node_run_mut(at) else { continue };
        (node_run.wf_spec_id, node_run.thread_spec_name) = (Some(destination.id.clone()), thread_name.clone());
        node_run.node_name = nodes.get(&node_run.node_name).cloned().unwrap_or_default();
        // A user task gets the new version of its form.
        if let (Some(old @ Node::UserTask(_)), Some(new)) = (old, node(run, at))
            && let Err(failure) = waits::adapt(run, at, (&old, &new), context)
        {
            failure::fail_node(run, at, failure, context);
        }
    }
    let masked = definitions(&destination).filter(|(_, variable)| types::var_def_type(variable).masked);
    masking::mask_inputs(run, 0, &masked.map(|(_, variable)| variable.name.clone()).collect::<Vec<_>>(), context);
    moves::record_change(run, context);
    migrate::detach_plan(run);
}
