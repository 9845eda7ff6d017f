//! Checks the result of a replay, and masks its report for clients (03/E-3001, E-3006).

use std::collections::BTreeSet;

use prost::Message;

use super::{node_of, pending};
use crate::{
    admin::{ActivationResult, ReplayReport, ReplayResult, ReplayedCall, recorded_step::Kind},
    operations::migrate::{Migration, whole},
    pb,
    run::{
        NodeRunRef, Run,
        activation::{MAIN_BRANCH, branch, commit},
    },
    spec::CompiledWfSpec,
    state::Definitions,
    value::{
        mask::{self, Secrets},
        types,
    },
};

/// Maximum size of the report of a replay, in bytes. The report is written with each change of its run. Our workers
/// stay below this size.
const REPORT_BYTES_MAX: usize = 64 << 10;

/// The refusal for a run that was corrected, cancelled, deleted or rescued in another way during its replay.
pub const HAS_CHANGED: &str = "The run has changed meanwhile.";

/// The checked result of a replay.
pub struct ReplayAnswer {
    /// The report that clients see. The result can be installed unless the report has a refusal.
    pub report: ReplayReport,
    pub(super) migration: Migration,
    pub(super) result: ActivationResult,
    pub(super) replay: ReplayResult,
}

/// Returns the answer of a replay that has ended.
///
/// # Errors Why the replay has no valid answer.
pub fn of(run: &Run, definitions: &Definitions) -> Result<ReplayAnswer, String> {
    let replay = pending(run).filter(|replay| !replay.is_outdated && !run.is_cancelled()).ok_or(HAS_CHANGED)?;
    let id = replay.request.as_ref().and_then(|request| request.destination.as_ref()).ok_or(HAS_CHANGED)?;
    let latest = definitions.wf_spec(&run.tenant, &id.name, None, None).map(|latest| latest.id.clone());
    let destination = definitions.wf_spec(&run.tenant, &id.name, Some(id.major_version), Some(id.revision));
    let destination =
        destination.filter(|_| latest == replay.latest).ok_or("Another version has been deployed meanwhile.")?;
    let stored = node_of(run).and_then(|at| run.nodes.get(&at)?.activation.as_ref()?.result.as_deref());
    let mut result = stored.cloned().ok_or("Its workers could not execute it in time; their logs have the reason.")?;
    let answered = result.migration.take().and_then(|migration| migration.replay);
    let mut replay = *answered.ok_or("Its worker is of an earlier release of littlehorse: upgrade the workers.")?;
    let report = replay.report.take().filter(|report| report.encoded_len() <= REPORT_BYTES_MAX);
    let mut report = report.ok_or("Its worker has not returned a valid report.")?;
    if report.refusal.is_empty() {
        check(run, &destination, &result, &replay).map_err(|reason| format!("The replay is invalid: {reason}."))?;
    }
    mask_report(&mut report, run, definitions);
    report.wf_run_id = Some(run.id());
    report.destination = Some(id.clone());
    let migration = Migration { plan: pb::WorkflowMigrationPlan::default(), destination };
    Ok(ReplayAnswer { report, migration, result, replay })
}

/// Checks that the result of a replay can be installed. It needs a whole state and at most one operation for each
/// branch. An *adopted* operation takes over a NodeRun instead of beginning again. That NodeRun must be open and of the
/// same kind, and no other operation may take it over.
fn check(run: &Run, spec: &CompiledWfSpec, result: &ActivationResult, replay: &ReplayResult) -> Result<(), String> {
    if result.change.as_ref().is_none_or(|change| !change.base.is_empty()) {
        return Err("it has no whole state".to_owned());
    }
    let mut open: BTreeSet<NodeRunRef> = whole::open_nodes(run).into_iter().collect();
    open.retain(|at| branch(run, at.thread).is_some() && Some(*at) != node_of(run));
    let mut branches = BTreeSet::new();
    let kind = |node: Option<&pb::Node>| node.and_then(|node| node.node.as_ref()).map(std::mem::discriminant);
    for operation in &replay.operations {
        let step = operation.step.as_ref().filter(|step| branches.insert(step.branch));
        let step = step.ok_or("a branch has several operations")?;
        commit::check_step(spec, step)?;
        if operation.is_adopted {
            let earlier = operation.earlier.as_ref().ok_or("an adopted operation names no step")?;
            let at = NodeRunRef::new(earlier.thread_run_number, earlier.position);
            let new_node = spec.node(&spec.wf_spec.entrypoint_thread_name, &step.node_name);
            // Thread 0 always belongs to the workflow function, so no other branch can adopt its NodeRun.
            let fits = (at.thread == 0) == (step.branch == MAIN_BRANCH) && kind(new_node) == kind(run.node_of(at));
            if !fits || !open.remove(&at) {
                return Err(format!("{} cannot continue an open step", step.node_name));
            }
        }
    }
    Ok(())
}

fn mask_report(report: &mut ReplayReport, run: &Run, definitions: &Definitions) {
    let mut secrets = Secrets::default();
    for variable in run.variables.values() {
        variable.value.iter().for_each(|value| secrets.add(value, variable.masked));
    }
    report.notes.iter_mut().chain([&mut report.refusal]).for_each(|text| secrets.mask_in(text));
    for call in &mut report.calls {
        let declared = masked_inputs(call, &run.tenant, definitions);
        for argument in call.arguments.iter_mut().chain(&mut call.earlier_arguments) {
            argument.is_masked |= declared.contains(&argument.name);
            argument.value.iter_mut().for_each(|value| mask::apply(value, argument.is_masked));
        }
    }
}

/// Returns the names of the inputs that the task or the workflow of a call declares as masked.
fn masked_inputs(call: &ReplayedCall, tenant: &str, definitions: &Definitions) -> Vec<String> {
    let task_def = definitions.task_def(tenant, &call.target).filter(|_| call.kind() == Kind::Task);
    let spec = definitions.wf_spec(tenant, &call.target, None, None).filter(|_| call.kind() != Kind::Task);
    let thread = spec.as_ref().and_then(|spec| spec.thread(&spec.wf_spec.entrypoint_thread_name));
    let variables = thread.into_iter().flat_map(|thread| &thread.variable_defs).flat_map(|declared| &declared.var_def);
    let inputs = task_def.iter().flat_map(|task_def| &task_def.input_vars).chain(variables);
    inputs.filter(|input| types::var_def_type(input).masked).map(|input| input.name.clone()).collect()
}
