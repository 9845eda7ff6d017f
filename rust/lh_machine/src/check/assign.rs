//! Checks whether an expression can be assigned to a declared type (CST-5, CST-6, T-3..T-5).

use pb::variable_assignment::Source;

use super::static_type;
use super::view::ThreadSpecView;
use super::{Reason, builder};
use crate::{pb, value};

/// Rejects an expression whose known type cannot be assigned to `target`.
///
/// # Errors
/// The type, its cast or a part of a builder does not match.
pub(super) fn require(
    view: &ThreadSpecView<'_>,
    assignment: &pb::VariableAssignment,
    target: &pb::TypeDefinition,
) -> Result<(), Reason> {
    require_argument(view, assignment, target, &|| false)
}

/// Checks an argument like [`require`]. If its receiver `is_python`, JSON is also accepted for an Array, a Map or a
/// Struct, and the reverse, because the server converts such values (03/E-1247).
///
/// # Errors
/// As [`require`].
pub(super) fn require_argument(
    view: &ThreadSpecView<'_>,
    assignment: &pb::VariableAssignment,
    target: &pb::TypeDefinition,
    is_python: &dyn Fn() -> bool,
) -> Result<(), Reason> {
    if assignment.path.is_none() && assignment.target_type.is_none() {
        match &assignment.source {
            Some(Source::StructBuilder(built)) => return builder::require_struct(view, built, target),
            Some(Source::MapBuilder(built)) => return builder::require_map(view, built, target),
            _ => {}
        }
    }
    let before = static_type::before_cast(view, assignment)?;
    let Some(cast) = &assignment.target_type else {
        let is_converted = before.as_ref().is_some_and(|before| value::json_conversion::exists(before, target));
        if is_converted && (view.has_python_rules() || is_python() || is_result_of_python(view, assignment)) {
            return Ok(());
        }
        return require_type(before.as_ref(), target);
    };
    require_castable(before.as_ref(), cast)?;
    if value::types::assignable(target, cast) {
        return Ok(());
    }
    let (from, to) = (value::types::name(cast), value::types::name(target));
    Err(format!("Cannot assign {from} to {to}: cannot use a {from} as a {to}"))
}

/// Returns whether an expression reads the output of a task that has a schema.
fn is_result_of_python(view: &ThreadSpecView<'_>, assignment: &pb::VariableAssignment) -> bool {
    let Some(Source::NodeOutput(reference)) = &assignment.source else { return false };
    let Some(pb::node::Node::Task(task)) = view.node(&reference.node_name).ok().and_then(|it| it.node.as_ref()) else {
        return false;
    };
    let Some(pb::task_node::TaskToExecute::TaskDefId(id)) = &task.task_to_execute else { return false };
    view.definitions().has_task_schema(&id.name)
}

/// Rejects a known type that cannot be assigned to `target` without a cast (CST-6).
pub(super) fn require_type(source: Option<&pb::TypeDefinition>, target: &pb::TypeDefinition) -> Result<(), Reason> {
    let Some(source) = source else { return Ok(()) };
    if value::types::assignable(target, source) {
        return Ok(());
    }
    let (from, to) = (value::types::name(source), value::types::name(target));
    let castable = match (value::types::primitive_of(source), value::types::primitive_of(target)) {
        (Some(source), Some(target)) => value::types::castable(source, target),
        _ => false,
    };
    if castable {
        return Err(format!("Cannot assign {from} to {to} without explicit casting."));
    }
    // A type that is not primitive is printed as `null` here (CST-6).
    let (from_primitive, to_primitive) = (value::types::primitive_name(source), value::types::primitive_name(target));
    Err(format!(
        "Cannot assign {from_primitive} to {to_primitive} without explicit casting. Cannot use a {from} as a {to}."
    ))
}

/// Rejects an explicit cast that is impossible for every value (T-4, CST-2).
pub(super) fn require_castable(source: Option<&pb::TypeDefinition>, target: &pb::TypeDefinition) -> Result<(), Reason> {
    let Some(source) = source else { return Ok(()) };
    let castable = match (value::types::primitive_of(source), value::types::primitive_of(target)) {
        (Some(source), Some(target)) => value::types::castable(source, target),
        _ => value::types::assignable(target, source) || value::json_conversion::exists(source, target),
    };
    if castable {
        return Ok(());
    }
    let (from, to) = (value::types::name(source), value::types::name(target));
    Err(format!("Cannot cast from {from} to {to}. This conversion is not supported."))
}
