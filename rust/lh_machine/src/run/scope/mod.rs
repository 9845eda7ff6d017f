//! Resolves the variables, node outputs and StructDefs that an assignment can refer to.
//!
//! The scope also notices when an evaluation reads a masked value, so that the result is masked too. A text that is
//! formatted from a masked card number, for example, must stay hidden from clients. See [`RunScope::track`].

pub mod masking;

use std::{cell::Cell, collections::BTreeMap};

use super::{Run, VariableRef, maxima::loop_guard::Work, related_runs::RelatedRuns};
use crate::{
    MachineVersion, extensions, pb,
    state::{Context, Definitions},
    value::{Scope, StructDefs, VarSubError, mask, of, type_notes::NotesKind},
    version::{DERIVED_MASKS, JSON_CONVERSION},
};

/// The scope of one ThreadRun. `written` has the results of earlier mutations of the same edge (01/MUT-1).
pub struct RunScope<'a> {
    /// The run.
    pub run: &'a Run,
    /// Number of the ThreadRun that evaluates.
    pub thread: i32,
    /// Definitions of the tenant.
    pub definitions: &'a Definitions,
    /// The ancestors.
    pub related_runs: &'a RelatedRuns,
    /// Values that were written but not stored yet.
    written: Option<&'a BTreeMap<VariableLocation, ComputedValue>>,
    /// Machine version of the batch.
    pub machine_version: MachineVersion,
    /// What has been read since [`RunScope::track`] last began an evaluation, or since the scope was created.
    masked_read: Cell<MaskedRead>,
    /// The value of [`extensions::NOW`].
    now: pb::VariableValue,
    work: &'a Work,
}

/// How much masked data an evaluation has read, from the least to the most.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum MaskedRead {
    Nothing,
    /// A struct with masked fields, as a whole.
    Fields,
    Value,
}

/// A value, and whether it was computed from a masked one.
#[derive(Clone, Debug)]
pub struct ComputedValue {
    /// The real value.
    pub value: pb::VariableValue,
    /// Whether clients must not see it.
    pub is_masked: bool,
}

impl From<pb::VariableValue> for ComputedValue {
    fn from(value: pb::VariableValue) -> Self {
        Self { value, is_masked: false }
    }
}

/// Location of a variable, as seen from a run.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct VariableLocation {
    /// The run that owns the variable: 0 for this one, or n for the n-th ancestor.
    pub depth: u32,
    /// The thread of that run that has declared the variable.
    pub thread: i32,
    /// The name of the variable.
    pub name: String,
}

impl VariableLocation {
    /// Returns the location of a variable of the run itself.
    pub fn own(thread: i32, name: impl Into<String>) -> Self {
        Self { depth: 0, thread, name: name.into() }
    }
}

use pb::WfRunVariableAccessLevel as Level;

static NULL: pb::VariableValue = pb::VariableValue { value: None, type_notes: Vec::new() };

impl<'a> RunScope<'a> {
    /// Creates the scope of a ThreadRun in its current state.
    pub fn of(run: &'a Run, thread: i32, context: &'a Context<'_>) -> Self {
        let definitions = context.definitions;
        Self {
            run,
            thread,
            definitions,
            related_runs: &context.related_runs,
            written: None,
            machine_version: context.machine_version,
            masked_read: Cell::new(MaskedRead::Nothing),
            now: of(pb::variable_value::Value::Int(context.now_ms)),
            work: &context.work,
        }
    }

    /// Returns the scope with the results of earlier mutations of an edge.
    pub fn with_written(self, written: &'a BTreeMap<VariableLocation, ComputedValue>) -> Self {
        Self { written: Some(written), ..self }
    }

    /// Finds the variable with this name: in the thread itself, then in its ancestors, then, if it is inherited, in
    /// thread 0 of the ancestor runs (03/E-802).
    pub fn owner(&self, name: &str) -> Option<VariableLocation> {
        let mut variable_ref = VariableRef::new(self.thread, name);
        loop {
            if self.run.variables.contains_key(&variable_ref) {
                return Some(VariableLocation::own(variable_ref.thread, variable_ref.name));
            }
            match self.run.thread(variable_ref.thread).and_then(|thread| thread.parent_thread_id) {
                Some(parent) => variable_ref.thread = parent,
                None => break,
            }
        }
        let (mut run, mut spec) = (self.run, self.run.spec_of(self.thread));
        let mut depth = 0;
        while spec.access_level(name) == Some(Level::InheritedVar) {
            run = self.related_runs.parent(&run.tenant, run.wf_run.id.as_ref()?)?;
            spec = run.spec_of(0);
            depth += 1;
            let owns = run.variables.contains_key(&VariableRef::new(0, name));
            if owns && spec.access_level(name) != Some(Level::PrivateVar) {
                return Some(VariableLocation { depth, thread: 0, name: name.to_owned() });
            }
        }
        None
    }

    /// Evaluates a value, and finds out whether it is computed from a masked one (01/MSK-4).
    ///
    /// # Errors
    /// The error of `evaluate`, without the masked values that it quotes.
    pub fn track(
        &self,
        evaluate: impl FnOnce() -> Result<pb::VariableValue, VarSubError>,
    ) -> Result<ComputedValue, VarSubError> {
        self.masked_read.set(MaskedRead::Nothing);
        let value = evaluate().map_err(|error| self.mask_error(error))?;
        let is_masked = match self.masked_read.get() {
            MaskedRead::Nothing => false,
            // A struct that keeps its masked fields protects itself. If it has lost them, as when it becomes JSON, the
            // whole result is masked.
            MaskedRead::Fields => !mask::has_masked_fields(&value),
            MaskedRead::Value => true,
        };
        Ok(ComputedValue { value, is_masked })
    }

    /// Returns the ancestor `depth` levels above this run.
    pub fn run_above(&self, depth: u32) -> Option<&'a Run> {
        let mut run = self.run;
        for _ in 0..depth {
            run = self.related_runs.parent(&run.tenant, run.wf_run.id.as_ref()?)?;
        }
        Some(run)
    }
}

impl StructDefs for RunScope<'_> {
    fn struct_def(&self, id: &pb::StructDefId) -> Option<&pb::StructDef> {
        self.definitions.struct_def(&self.run.tenant, &id.name, id.version)
    }

    fn converts_json(&self) -> bool {
        self.machine_version.is_at_least(JSON_CONVERSION)
    }
}

impl Scope for RunScope<'_> {
    fn variable(&self, name: &str) -> Result<&pb::VariableValue, VarSubError> {
        if name == extensions::NOW && self.run.has_python_rules(self.thread, self.machine_version) {
            return Ok(&self.now);
        }
        let owner = self.owner(name).ok_or_else(|| VarSubError::new(format!("Variable {name} is not in scope.")))?;
        let written = self.written.and_then(|written| written.get(&owner));
        let VariableLocation { depth, thread, name } = owner;
        let stored = self.run_above(depth).unwrap_or(self.run).variables.get(&VariableRef::new(thread, name));
        if stored.is_some_and(|stored| stored.masked) || written.is_some_and(|written| written.is_masked) {
            self.masked_read.set(MaskedRead::Value);
        }
        let value = written.map(|written| &written.value).or_else(|| stored?.value.as_ref()).unwrap_or(&NULL);
        self.work.record_read(value);
        Ok(value)
    }

    fn node_output(&self, node_name: &str) -> Result<&pb::VariableValue, VarSubError> {
        let thread = self.run.threads.get(&self.thread);
        if thread.is_some_and(|thread| thread.masked_outputs.iter().any(|name| name == node_name)) {
            self.on_masked_read();
        }
        thread
            .and_then(|thread| thread.outputs.get(node_name))
            .ok_or_else(|| VarSubError::new(format!("Specified node {node_name} has no output.")))
    }

    fn machine_version(&self) -> MachineVersion {
        self.machine_version
    }

    fn on_masked_read(&self) {
        if self.machine_version.is_at_least(DERIVED_MASKS) {
            self.masked_read.set(MaskedRead::Value);
        }
    }

    fn on_read(&self, value: &pb::VariableValue) {
        if mask::has_masked_fields(value) && self.machine_version.is_at_least(DERIVED_MASKS) {
            self.masked_read.set(self.masked_read.get().max(MaskedRead::Fields));
        }
    }

    fn on_lost_notes(&self, kind: NotesKind) {
        self.work.lost_notes.set(self.work.lost_notes.get().max(Some(kind)));
    }

    fn mask_error(&self, error: VarSubError) -> VarSubError {
        if self.masked_read.get() == MaskedRead::Nothing || self.machine_version.is_before(DERIVED_MASKS) {
            return error;
        }
        VarSubError::new(mask::mask_operands(&error.message))
    }
}
