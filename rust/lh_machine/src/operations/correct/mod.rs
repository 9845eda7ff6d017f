//! Executes SetVariable: replaces the value of a variable of a run that has failed, was stopped or is running
//! (03/E-750).

pub mod corrected_inputs;

use super::gate::{self, Access, Admission, Change, Operation, signatures};
use crate::{
    Effects, MachineVersion, Rejection, RejectionCode, Reply, Stamp, State,
    command::{AdmissionClass, CommandBehavior, CommandProperties, empty_command},
    internal, limits,
    missing_records::family_records,
    pb,
    run::{Run, VariableRef, activation, advance, edge, history::VariableWriter, scope::VariableLocation},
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
        let version = MachineVersion::from_stamp(stamp);
        if version.is_before(VARIABLE_HISTORY) {
            return Err(empty_command());
        }
        let Admission { id, plan: value, changes } = gate::admit(self, state, stamp, tenant)?;
        let mut run = gate::take(state, tenant, &id)?;
        let mut context = state.context_with_ancestors(tenant, &id, stamp, effects);
        let variable = VariableLocation::own(self.thread_run_number, &self.name);
        let writer = VariableWriter::Client(self.principal.clone());
        edge::write(&mut run, writer, variable, value.unwrap_or_default(), &mut context);
        activation::control::on_corrected(&mut run, self.thread_run_number, &self.name);
        let run = limits::counting::on_corrected(run, self.thread_run_number, &self.name, &mut context);
        let run = advance::advance(run, &mut context);
        let related_runs = context.related_runs;
        state.put_back(run, related_runs);
        signatures::record(state, tenant, &id, &changes);
        if version.is_at_least(CORRECTED_INPUTS) {
            corrected_inputs::correct_tree(state, stamp, (tenant, &id), (self.thread_run_number, &self.name), effects);
        }
        Ok(Reply::Done)
    }
}

impl Operation for internal::SetVariable {
    type Plan = Option<pb::VariableValue>;

    fn wf_run_id(&self) -> Option<&pb::WfRunId> {
        self.wf_run_id.as_ref()
    }

    fn access(&self) -> Access<'_> {
        Access::Correct(self.thread_run_number)
    }

    /// Returns the value in its stored encoding, or `None` if the run no longer has the thread.
    fn plan(&self, state: &State, run: &Run, stamp: &Stamp) -> Result<Self::Plan, Rejection> {
        let thread = self.thread_run_number;
        if run.thread(thread).is_none() {
            return Ok(None);
        }
        let definitions = state.definitions.of(&run.tenant);
        let value = self.value.clone().unwrap_or_default();
        accept(run, thread, &self.name, value, &definitions, MachineVersion::from_stamp(stamp)).map(Some)
    }

    fn change<'a>(&'a self, value: &'a Self::Plan) -> Change<'a> {
        value.as_ref().map_or(Change::Nothing, |value| Change::Correction(self, value))
    }
}

/// Checks a value for a variable that this thread of the run has declared, and returns it in its stored encoding.
///
/// # Errors
/// `INVALID_ARGUMENT` if there is no such variable, which names those that exist, if the value has another type, or
/// if the mask would replace a masked value; `RESOURCE_EXHAUSTED` for a value that is too large.
pub(crate) fn accept(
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
