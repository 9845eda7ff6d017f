//! Evaluates the conditions of edges and of WAIT_FOR_CONDITION nodes (CMP-4 … CMP-8).

use crate::pb::{
    self, VariableAssignment, VariableMutationType, VariableValue,
    variable_assignment::{Source, expression::Operation},
    variable_value::Value,
};

use super::{Scope, VarSubError, compare, resolve, types};

/// Returns whether the edge can be taken. An edge without a condition always can (CMP-4).
///
/// # Errors A `VarSubError` if the condition cannot be evaluated to a boolean (CMP-7, CMP-8).
pub fn edge_holds(edge: &pb::Edge, scope: &dyn Scope) -> Result<bool, VarSubError> {
    match &edge.edge_condition {
        None => Ok(true),
        Some(pb::edge::EdgeCondition::LegacyCondition(condition)) => legacy_holds(condition, scope),
        Some(pb::edge::EdgeCondition::Condition(condition)) => condition_holds(condition, scope),
    }
}

/// Evaluates a condition given as an assignment (CMP-5 … CMP-7). Path and cast of the outer expression are ignored.
///
/// # Errors A `VarSubError` if the condition cannot be evaluated to a boolean.
pub fn condition_holds(condition: &VariableAssignment, scope: &dyn Scope) -> Result<bool, VarSubError> {
    let Some(Source::Expression(expression)) = &condition.source else {
        return boolean(resolve::resolve_borrowed(condition, None, scope)?.as_ref());
    };
    let (left, right) = resolve::operands(expression, scope)?;
    match expression.operation {
        Some(Operation::Comparator(number)) => {
            compare::compare(resolve::comparator(number)?, &left, &right, scope.machine_version())
        }
        Some(Operation::MutationType(number)) => {
            // Unlike in an assignment, texts are not converted to booleans here, and both operands are checked (CMP-5).
            let (left, right) = match resolve::operation(number)? {
                VariableMutationType::And | VariableMutationType::Or => (boolean(&left)?, boolean(&right)?),
                other => {
                    return Err(VarSubError::new(format!("{} does not resolve to a BOOL value", other.as_str_name())));
                }
            };
            let either = number == VariableMutationType::Or as i32;
            Ok(if either { left || right } else { left && right })
        }
        None => Err(VarSubError::new("the expression has no operation")),
    }
}

/// Evaluates a condition in the deprecated form (CMP-4).
///
/// # Errors A `VarSubError` if an operand cannot be resolved or the operands cannot be compared.
pub fn legacy_holds(condition: &pb::LegacyEdgeCondition, scope: &dyn Scope) -> Result<bool, VarSubError> {
    let left = resolve::operand(condition.left.as_ref(), scope)?;
    let right = resolve::operand(condition.right.as_ref(), scope)?;
    compare::compare(resolve::comparator(condition.comparator)?, &left, &right, scope.machine_version())
}

/// Returns the boolean of a BOOL; NULL and texts are errors (CMP-5, CMP-7).
fn boolean(value: &VariableValue) -> Result<bool, VarSubError> {
    match value.value {
        Some(Value::Bool(value)) => Ok(value),
        _ => Err(VarSubError::new(format!("{} does not resolve to a BOOL value", types::value_name(value)))),
    }
}
