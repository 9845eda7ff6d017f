//! Executes SetVariable: replaces the value of a variable of a run that has failed, was stopped or is running
//! (03/E-750).

use super::forced_changes;
use crate::{
    Effects, MachineVersion, Rejection, RejectionCode, Reply, Stamp, State,
    command::{AdmissionClass, CommandBehavior, CommandProperties, empty_command, stop_wf_run},
    internal, key, limits,
    missing_records::family_records,
    pb::{self, LhStatus},
    run::{
        Run, VariableRef, activation, advance,
        control::{cancellation, corrected_inputs},
        edge,
        history::VariableWriter,
    },
    state::DefinitionsOf,
    value::{self, mask},
    version::{CORRECTED_INPUTS, MASK_VALUE_CHECK, VARIABLE_HISTORY},
};

impl CommandBehavior for internal::SetVariable {
    fn properties(&self) -> CommandProperties<'_> {
        CommandProperties::new("SetVariable", AdmissionClass::ExistingWork)
            .deferrable()
            .advancing(self.wf_run_id.as_ref())
    }

    fn records(&self, state: &State, tenant: &str, _claims_before: usize) -> Vec<Vec<u8>> {
        family_records(state, tenant, self.wf_run_id.as_ref())
    }

    /// Writes the value and advances the run: a node may wait for a condition on the variable. Then the tasks that read
    /// it get the new value.
    fn apply(&self, state: &mut State, stamp: &Stamp, tenant: &str, effects: &mut Effects) -> Result<Reply, Rejection> {
        if MachineVersion::from_stamp(stamp).is_before(VARIABLE_HISTORY) {
            return Err(empty_command());
        }
        let run_key = self.wf_run_id.as_ref().map(|id| key::run(tenant, id)).unwrap_or_default();
        // `take` rejects a run or thread that does not exist.
        let is_there = |run: &&Run| !run.is_being_deleted() && run.thread(self.thread_run_number).is_some();
        let definitions = state.definitions.of(tenant);
        let version = MachineVersion::from_stamp(stamp);
        let found = state.run(&run_key).filter(is_there);
        let value = found.map(|run| check(run, self, &definitions, version)).transpose()?.unwrap_or_default();
        let forced = found.map(|run| forced_changes::of_correction(state, run, self, &value, stamp)).transpose()?;
        let mut run = stop_wf_run::take(state, tenant, self.wf_run_id.as_ref(), self.thread_run_number)?;
        let id = run.id();
        let mut context = state.context_with_ancestors(tenant, &id, stamp, effects);
        let variable = (0, self.thread_run_number, self.name.clone());
        let writer = VariableWriter::Client(self.principal.clone());
        edge::write(&mut run, writer, variable, value, &mut context);
        activation::control::on_corrected(&mut run, self.thread_run_number, &self.name);
        let run = limits::counting::on_corrected(run, self.thread_run_number, &self.name, &mut context);
        let run = advance::advance(run, &mut context);
        let related_runs = context.related_runs;
        state.put_back(run, related_runs);
        forced_changes::record(state, tenant, &id, &forced.unwrap_or_default());
        if version.is_at_least(CORRECTED_INPUTS) {
            corrected_inputs::correct_tree(state, stamp, (tenant, &id), (self.thread_run_number, &self.name), effects);
        }
        Ok(Reply::Done)
    }
}

/// Returns the value in its stored encoding.
fn check(
    run: &Run,
    request: &internal::SetVariable,
    definitions: &DefinitionsOf<'_>,
    version: MachineVersion,
) -> Result<pb::VariableValue, Rejection> {
    cancellation::require_not_cancelled(run)?;
    let status = run.wf_run.status();
    if matches!(status, LhStatus::Completed | LhStatus::Exception) {
        let text = format!(
            "WfRun {} has ended: it is {}, so no step would read the variable. A rerun can begin with another value.",
            key::path(&run.id()).join("_"),
            status.as_str_name()
        );
        return Err(Rejection::new(RejectionCode::FailedPrecondition, text));
    }
    let value = request.value.clone().unwrap_or_default();
    accept(run, request.thread_run_number, &request.name, value, definitions, version)
}

/// Checks a value for a variable that this thread of the run has declared, and returns it in its stored encoding.
///
/// # Errors
/// `INVALID_ARGUMENT` if there is no such variable, which names those that exist, if the value has another type, or
/// if the mask would replace a masked value; `RESOURCE_EXHAUSTED` for a value that is too large.
pub(super) fn accept(
    run: &Run,
    thread: i32,
    name: &str,
    value: pb::VariableValue,
    definitions: &DefinitionsOf<'_>,
    version: MachineVersion,
) -> Result<pb::VariableValue, Rejection> {
    let Some(variable) = run.variables.get(&VariableRef::new(thread, name)) else {
        let names: Vec<&str> =
            run.variables.keys().filter(|known| known.thread == thread).map(|known| known.name.as_str()).collect();
        let known = if names.is_empty() { "no variables".to_owned() } else { names.join(", ") };
        return Err(Rejection::invalid(format!("Thread {thread} has no variable {name}. It has {known}.")));
    };
    value::check_named(format!("Variable {name}"), &value)
        .map_err(|text| Rejection::new(RejectionCode::ResourceExhausted, text))?;
    let thread_spec = run.thread(thread).map_or("", |thread| thread.thread_spec_name.as_str());
    let declared = run.spec_of(thread).declared(thread_spec, name).filter(|_| !activation::is_local(run, name));
    let typed = declared.map(|declared| (declared, definitions as &dyn value::StructDefs));
    let value = crate::schema::entrances::variable(run.spec_of(thread), name, value, typed, version)?;
    let value = match declared {
        Some(declared) => value::ingress::accept(declared, value, definitions)
            .map_err(|error| Rejection::invalid(format!("Variable {name} invalid: {}", error.message)))?,
        None => value,
    };
    if version.is_at_least(MASK_VALUE_CHECK) {
        mask::refuse_mask(name, &value, variable.masked).map_err(Rejection::invalid)?;
    }
    Ok(value)
}
