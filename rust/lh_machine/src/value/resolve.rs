//! Resolves a `VariableAssignment` at run time (section 7).

use std::borrow::Cow;

use crate::{
    pb::{
        self, LhPath, TypeDefinition, VariableAssignment, VariableValue,
        variable_assignment::{Expression, Path, Source, expression::Operation},
    },
    version::EXPRESSION_FUNCTIONS,
};

use super::{
    Scope, VarSubError, bounds, builder, compare, compute, convert, format, functions, json, json_conversion,
    json_path, lh_path, types,
};

/// Returns the value of an assignment: its source, then its path, then its cast (CST-3).
///
/// # Errors A `VarSubError` if the value cannot be computed (section 7).
pub fn resolve(assignment: &VariableAssignment, scope: &dyn Scope) -> Result<VariableValue, VarSubError> {
    resolve_for(assignment, None, scope)
}

/// Resolves an assignment like [`resolve`] for a target of a known type: a struct builder builds the declared version
/// (ASG-10).
///
/// # Errors
/// As [`resolve`]. The value is not yet converted to or checked against the declared type.
pub fn resolve_for(
    assignment: &VariableAssignment,
    declared: Option<&TypeDefinition>,
    scope: &dyn Scope,
) -> Result<VariableValue, VarSubError> {
    resolve_borrowed(assignment, declared, scope).map(Cow::into_owned).map_err(|error| scope.mask_error(error))
}

/// Resolves an assignment like [`resolve_for`], without copying values that are only read.
pub(super) fn resolve_borrowed<'s>(
    assignment: &'s VariableAssignment,
    declared: Option<&TypeDefinition>,
    scope: &'s dyn Scope,
) -> Result<Cow<'s, VariableValue>, VarSubError> {
    let declared = declared.filter(|_| assignment.path.is_none() && assignment.target_type.is_none());
    let source = source(assignment, declared, scope)?;
    let value = match &assignment.path {
        None => source,
        Some(Path::JsonPath(path)) => Cow::Owned(read_json_path(&source, path)?),
        Some(Path::LhPath(path)) => Cow::Owned(read_lh_path(&source, path, scope)?),
    };
    if matches!(assignment.source, Some(Source::VariableName(_) | Source::NodeOutput(_))) {
        scope.on_read(&value);
    }
    match &assignment.target_type {
        Some(target) => {
            convert::cast_to(json_conversion::convert(value.into_owned(), target, scope)?, target).map(Cow::Owned)
        }
        None => Ok(value),
    }
}

/// Returns the value of the source, without path and cast.
fn source<'s>(
    assignment: &'s VariableAssignment,
    declared: Option<&TypeDefinition>,
    scope: &'s dyn Scope,
) -> Result<Cow<'s, VariableValue>, VarSubError> {
    Ok(match assignment.source.as_ref().ok_or_else(|| VarSubError::new("missing source"))? {
        Source::VariableName(name) => Cow::Borrowed(scope.variable(name)?),
        Source::LiteralValue(value) => Cow::Borrowed(value),
        Source::NodeOutput(node) => Cow::Borrowed(scope.node_output(&node.node_name)?),
        Source::FormatString(format) => match functions::name_of(format) {
            Some(name) if scope.machine_version().is_at_least(EXPRESSION_FUNCTIONS) => {
                functions::call(name, &format.args, scope)?
            }
            _ => Cow::Owned(format::render(format, scope)?),
        },
        Source::Expression(expression) => Cow::Owned(evaluate(expression, scope)?),
        Source::StructBuilder(builder) => Cow::Owned(builder::struct_of(builder, declared, scope)?),
        Source::MapBuilder(builder) => Cow::Owned(builder::map_of(builder, scope)?),
        Source::SizeOf(size_of) => Cow::Owned(compute::size_of(operand(size_of.operand.as_deref(), scope)?.as_ref())?),
    })
}

/// Reads a part of JSON by `json_path` (PTH-1).
///
/// # Errors
/// The value is not JSON (NULL included), or the path has a syntax error.
pub(super) fn read_json_path(value: &VariableValue, path: &str) -> Result<VariableValue, VarSubError> {
    match json::of_json_value(value)? {
        Some(json) => json_path::read(&json, path),
        None => Err(VarSubError::new(format!("Cannot apply a json path to {}", types::value_name(value)))),
    }
}

/// Reads a part by selectors, left to right (PTH-3).
///
/// # Errors
/// See [`lh_path::read`].
pub(super) fn read_lh_path(
    value: &VariableValue,
    path: &LhPath,
    scope: &dyn Scope,
) -> Result<VariableValue, VarSubError> {
    lh_path::read(value, &path.path, scope)
}

/// Left and right operand.
type Operands<'s> = (Cow<'s, VariableValue>, Cow<'s, VariableValue>);

/// Resolves both operands of an expression, left before right, and always both (MUT-18).
///
/// # Errors
/// The first error, or a missing operand.
pub(super) fn operands<'s>(expression: &'s Expression, scope: &'s dyn Scope) -> Result<Operands<'s>, VarSubError> {
    let left = operand(expression.lhs.as_deref(), scope)?;
    Ok((left, operand(expression.rhs.as_deref(), scope)?))
}

/// Resolves one operand.
///
/// # Errors
/// The operand is missing or cannot be resolved.
pub(super) fn operand<'s>(
    side: Option<&'s VariableAssignment>,
    scope: &'s dyn Scope,
) -> Result<Cow<'s, VariableValue>, VarSubError> {
    resolve_borrowed(side.ok_or_else(|| VarSubError::new("missing source"))?, None, scope)
}

fn evaluate(expression: &Expression, scope: &dyn Scope) -> Result<VariableValue, VarSubError> {
    let (left, right) = operands(expression, scope)?;
    match expression.operation {
        Some(Operation::Comparator(number)) => {
            let holds = compare::compare(comparator(number)?, &left, &right, scope.machine_version())?;
            Ok(super::of(pb::variable_value::Value::Bool(holds)))
        }
        Some(Operation::MutationType(number)) => {
            let value = compute::compute(operation(number)?, &left, &right, None, scope)?;
            bounds::check_value(&value)?;
            Ok(value)
        }
        None => Err(VarSubError::new("the expression has no operation")),
    }
}

/// Returns the comparator with this number.
///
/// # Errors
/// The number is unknown.
pub(super) fn comparator(number: i32) -> Result<pb::Comparator, VarSubError> {
    pb::Comparator::try_from(number).map_err(|_| VarSubError::new(format!("unknown comparator {number}")))
}

/// Returns the operation with this number.
///
/// # Errors
/// The number is unknown.
pub(super) fn operation(number: i32) -> Result<pb::VariableMutationType, VarSubError> {
    pb::VariableMutationType::try_from(number).map_err(|_| VarSubError::new(format!("unknown operation {number}")))
}
