//! Checks the conditions of edges and WAIT_FOR_CONDITION nodes (X-14, X-15, CMP-3..CMP-6).

use pb::variable_assignment::Source;
use pb::variable_assignment::expression::Operation;

use super::Reason;
use super::static_type;
use super::view::ThreadSpecView;
use crate::{pb, value};

/// Reason for rejecting a condition that is not a BOOL.
const NOT_BOOL: &str = "Does not resolve to a BOOL value";

/// Checks a condition in the deprecated form.
pub(super) fn require_legacy(view: &ThreadSpecView<'_>, legacy: &pb::LegacyEdgeCondition) -> Result<(), Reason> {
    require_comparison(view, legacy.comparator, legacy.left.as_ref(), legacy.right.as_ref())
}

/// Checks a condition that is an expression. Its result must be able to be a BOOL; unknown types are checked at
/// run time.
pub(super) fn require(view: &ThreadSpecView<'_>, condition: &pb::VariableAssignment) -> Result<(), Reason> {
    if let Some(Source::Expression(expression)) = &condition.source {
        // With a cast (`target_type`), the type of the cast decides instead of the operation, and is checked below.
        match expression.operation {
            Some(Operation::Comparator(comparator)) if condition.target_type.is_none() => {
                return require_comparison(view, comparator, expression.lhs.as_deref(), expression.rhs.as_deref());
            }
            Some(Operation::MutationType(number)) if condition.target_type.is_none() => require_logical(number)?,
            _ => {}
        }
    }
    if static_type::is_null_literal(condition) {
        return Err(NOT_BOOL.to_owned());
    }
    let known = static_type::of(view, condition)?;
    if known.as_ref().is_none_or(|known| value::types::primitive_of(known) == Some(pb::VariableType::Bool)) {
        return Ok(());
    }
    Err(NOT_BOOL.to_owned())
}

/// Rejects operations that cannot return a BOOL, whatever their operands are (CMP-5). ASSIGN can return a BOOL, because
/// it returns its right operand.
fn require_logical(number: i32) -> Result<(), Reason> {
    use pb::VariableMutationType::{And, Assign, Or};
    match pb::VariableMutationType::try_from(number) {
        Ok(And | Or | Assign) => Ok(()),
        _ => Err(NOT_BOOL.to_owned()),
    }
}

fn require_comparison(
    view: &ThreadSpecView<'_>,
    comparator: i32,
    left: Option<&pb::VariableAssignment>,
    right: Option<&pb::VariableAssignment>,
) -> Result<(), Reason> {
    let comparator = pb::Comparator::try_from(comparator).map_err(|_| format!("unknown comparator {comparator}"))?;
    let left_type = static_type::of_operand(view, left)?;
    let right_type = static_type::of_operand(view, right)?;
    let right_is_null = right.is_some_and(static_type::is_null_literal);
    value::operators::comparable(comparator, left_type.as_ref(), right_type.as_ref(), right_is_null)
}
