//! Masks the fields that a workflow or a task has declared as secret, whichever program sends them (03/E-3110).

use std::collections::BTreeMap;

use serde_json::Value as Json;

use super::{Schemas, entrances::task_of_jobs};
use crate::{
    MachineVersion,
    pb::VariableValue,
    spec::CompiledWfSpec,
    state::Definitions,
    value::mask::fields::{self, FieldPath},
    version::FIELD_MASKS,
};

/// Stands for the result of a task among the names of its inputs.
pub const RESULT: &str = "return";

/// The masked paths of a workflow or a task, by the names of its inputs.
#[derive(Debug, Default)]
pub struct MaskedFields(BTreeMap<String, Vec<FieldPath>>);

impl MaskedFields {
    /// Reads the masked paths from the schemas of a workflow or a task.
    pub(super) fn parse(schemas: &Json) -> Self {
        Self(serde_json::from_value(schemas["masked_fields"].clone()).unwrap_or_default())
    }

    /// Returns the masked paths of a workflow. For the workflow of a job, which runs a single task, returns that
    /// task's.
    pub fn of_inputs<'a>(spec: &'a CompiledWfSpec, definitions: &'a Definitions, tenant: &str) -> Option<&'a Self> {
        let schemas = spec.schemas().or_else(|| definitions.task_schemas(tenant, task_of_jobs(spec)?))?;
        Some(&schemas.masked_fields)
    }

    /// Returns whether an input has masked fields.
    pub fn has(&self, name: &str, version: MachineVersion) -> bool {
        version.is_at_least(FIELD_MASKS) && self.0.contains_key(name)
    }

    /// Masks the fields of an event that a workflow receives.
    pub fn apply_to_event(&self, name: &str, content: &mut VariableValue, version: MachineVersion) {
        if !self.0.is_empty() {
            self.apply(&format!("event {name}"), content, version);
        }
    }

    /// Masks the fields of an input.
    pub fn apply(&self, name: &str, value: &mut VariableValue, version: MachineVersion) {
        if self.has(name, version) {
            fields::add(value, &self.0[name]);
        }
    }
}

/// Masks the fields of an input or the result of a task, by the schemas of the run's version and of the TaskDef.
pub fn apply_to_task(
    (of_version, of_task_def): (Option<&Schemas>, Option<&Schemas>),
    (task_def, name): (&str, &str),
    value: &mut VariableValue,
    version: MachineVersion,
) {
    let expected = of_version.and_then(|schemas| schemas.masked_task_fields.get(task_def));
    for masked in expected.into_iter().chain(of_task_def.map(|schemas| &schemas.masked_fields)) {
        masked.apply(name, value, version);
    }
}
