//! Infers the types of operations and comparisons at registration (MUT-8, MUT-9, CMP-3; 02/T-10, 02/T-11).

use crate::pb::{Comparator, TypeDefinition, VariableMutationType, VariableType};

use super::types::{self, TypeKind};

/// Returns the type of `left op right`.
///
/// An operand `None` has an unknown (or null) type, which is accepted; a result `None` is unknown. The error is the
/// inner message of an `INVALID_ARGUMENT` (MUT-8, MUT-9).
pub fn result_type(
    operation: VariableMutationType,
    left: Option<&TypeDefinition>,
    right: Option<&TypeDefinition>,
) -> Result<Option<TypeDefinition>, String> {
    match operation {
        VariableMutationType::And | VariableMutationType::Or => logical(operation, left, right).map(Some),
        VariableMutationType::Assign => assignment_type(left, right),
        _ => match (left, right) {
            (Some(left), Some(right)) => arithmetic_or_collection(operation, left, right).map(Some),
            _ => Ok(None),
        },
    }
}

/// Infers the type of AND and OR, which accept booleans and, as at run time, the texts `true` and `false` (MUT-9,
/// MUT-16).
fn logical(
    operation: VariableMutationType,
    left: Option<&TypeDefinition>,
    right: Option<&TypeDefinition>,
) -> Result<TypeDefinition, String> {
    for operand in [left, right].into_iter().flatten() {
        if !matches!(types::kind(operand), TypeKind::Primitive(VariableType::Bool | VariableType::Str)) {
            return Err(format!("Cannot use a {} in {}", types::name(operand), operation.as_str_name()));
        }
    }
    Ok(types::primitive(VariableType::Bool))
}

fn assignment_type(
    left: Option<&TypeDefinition>,
    right: Option<&TypeDefinition>,
) -> Result<Option<TypeDefinition>, String> {
    match (left, right) {
        (Some(left), Some(right)) if !types::assignable(left, right) => Err(format!(
            "Cannot assign {} to {} without explicit casting",
            types::primitive_name(right),
            types::primitive_name(left)
        )),
        (left, _) => Ok(left.map(without_mask)),
    }
}

/// Applies the table of MUT-8: the accepted right-hand types and the result type for each left-hand type.
fn arithmetic_or_collection(
    operation: VariableMutationType,
    left: &TypeDefinition,
    right: &TypeDefinition,
) -> Result<TypeDefinition, String> {
    use VariableMutationType::{Add, Divide, Extend, Multiply, Pow, RemoveIfPresent, RemoveIndex, RemoveKey, Subtract};
    use VariableType::{Bytes, Double, Int, JsonArr, JsonObj, Str};
    let accepted = match (types::kind(left), operation) {
        (TypeKind::Primitive(Int | Double), Add | Subtract | Multiply | Divide | Pow) => types::is_numeric(right),
        (TypeKind::Primitive(Str), Add | Extend | RemoveIfPresent) => types::is_scalar(right),
        (TypeKind::Primitive(JsonArr), Add) => true,
        (TypeKind::Primitive(JsonArr), Extend) => types::primitive_of(right) == Some(JsonArr),
        (TypeKind::Primitive(JsonArr | JsonObj), RemoveIfPresent) | (TypeKind::Primitive(JsonObj), RemoveKey) => {
            types::is_scalar(right)
        }
        (TypeKind::Primitive(Str | JsonArr) | TypeKind::Array(_), RemoveIndex) => types::is_numeric(right),
        (TypeKind::Primitive(Bytes), Extend) => types::primitive_of(right) == Some(Bytes),
        (TypeKind::Array(element), Extend) => types::assignable(left, right) || is_element(element, right),
        (TypeKind::Array(element), RemoveIfPresent) => is_element(element, right),
        (TypeKind::Map(..), Extend) => matches!(types::kind(right), TypeKind::Map(..)),
        (TypeKind::Map(key, _), RemoveKey) => key.is_none_or(|key| types::assignable(key, right)),
        _ => return Err(format!("Cannot {} a {}", verb(operation), types::name(left))),
    };
    if !accepted {
        return Err(format!("Cannot {} a {} with a {}", verb(operation), types::name(left), types::name(right)));
    }
    let int_to_double = operation == Pow && types::primitive_of(right) == Some(Double);
    Ok(if int_to_double { types::primitive(Double) } else { without_mask(left) })
}

fn is_element(element: Option<&TypeDefinition>, right: &TypeDefinition) -> bool {
    element.is_none_or(|element| types::equal(&without_mask(element), &without_mask(right)))
}

/// Returns the operation in words, with its preposition: clients match texts like `multiply to` (MUT-10).
fn verb(operation: VariableMutationType) -> &'static str {
    match operation {
        VariableMutationType::Assign => "assign to",
        VariableMutationType::Add => "add to",
        VariableMutationType::Extend => "extend to",
        VariableMutationType::Subtract => "subtract to",
        VariableMutationType::Multiply => "multiply to",
        VariableMutationType::Divide => "divide to",
        VariableMutationType::RemoveIfPresent => "remove if present to",
        VariableMutationType::RemoveIndex => "remove index to",
        VariableMutationType::RemoveKey => "remove key to",
        VariableMutationType::And => "and to",
        VariableMutationType::Or => "or to",
        VariableMutationType::Pow => "pow to",
    }
}

/// Removes the mask: it belongs to a declaration. Computed values are masked at run time (MSK-4).
fn without_mask(def: &TypeDefinition) -> TypeDefinition {
    TypeDefinition { masked: false, ..def.clone() }
}

/// Returns whether a condition can compare these types (CMP-3, 02/T-11).
///
/// `None` = unknown or null, which is accepted. The error is the inner message of an `INVALID_ARGUMENT`.
pub fn comparable(
    comparator: Comparator,
    left: Option<&TypeDefinition>,
    right: Option<&TypeDefinition>,
    right_is_null_literal: bool,
) -> Result<(), String> {
    let (Some(left), Some(right)) = (left, right) else { return Ok(()) };
    if right_is_null_literal {
        return Ok(());
    }
    let accepted = match comparator {
        Comparator::Equals | Comparator::NotEquals => {
            types::equal(left, right) || (has_order(left) && has_order(right))
        }
        Comparator::LessThan | Comparator::LessThanEq | Comparator::GreaterThan | Comparator::GreaterThanEq => {
            has_order(left) && has_order(right)
        }
        Comparator::In | Comparator::NotIn => may_contain(right, left),
    };
    if accepted {
        return Ok(());
    }
    Err(format!("Cannot compare {} {} {}", types::name(left), comparator.as_str_name(), types::name(right)))
}

fn has_order(def: &TypeDefinition) -> bool {
    use VariableType::{Bool, Double, Int, Str, Timestamp};
    matches!(types::kind(def), TypeKind::Primitive(Int | Double | Str | Bool | Timestamp))
}

/// Returns whether `IN` can search for an element of this type in that collection.
fn may_contain(collection: &TypeDefinition, element: &TypeDefinition) -> bool {
    match types::kind(collection) {
        TypeKind::Primitive(VariableType::JsonArr) => true,
        TypeKind::Primitive(VariableType::Str) => types::is_scalar(element),
        TypeKind::Primitive(VariableType::JsonObj) | TypeKind::Struct(_) | TypeKind::InlineStruct(_) => {
            types::primitive_of(element) == Some(VariableType::Str)
        }
        TypeKind::Array(inner) | TypeKind::Map(inner, _) => inner.is_none_or(|inner| types::assignable(inner, element)),
        TypeKind::Primitive(_) => false,
    }
}
