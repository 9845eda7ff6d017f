//! Evaluates mutations on edges (section 9.1).

use std::borrow::Cow;

use crate::pb::{
    TypeDefinition, VariableMutation, VariableMutationType, VariableValue,
    variable_mutation::{NodeOutputSource, RhsValue, node_output_source},
    variable_value::Value,
};

use super::{
    NULL, Scope, VarSubError, bounds, compute, convert, functions, json, json_path, lh_path, of, resolve,
    types::{self, TypeKind},
};

/// Returns the new value of the mutated variable.
///
/// * `source_output`: output of the source node of the edge (deprecated right-hand form, MUT-7).
/// * `declared`: the variable's type; `current`: its current value; `scope` includes earlier mutations of the same edge
///   (MUT-1).
///
/// # Errors A `VarSubError`; the caller then changes no variable at all. The message does not name the variable
/// (section 11 does).
pub fn mutate(
    mutation: &VariableMutation,
    source_output: Option<&VariableValue>,
    declared: &TypeDefinition,
    current: &VariableValue,
    scope: &dyn Scope,
) -> Result<VariableValue, VarSubError> {
    let operation = resolve::operation(mutation.operation)?;
    let whole = mutation.lhs_json_path.is_none() && mutation.lhs_lh_path.is_none();
    let right = right_hand_side(mutation, source_output, whole.then_some(declared), scope)?;
    let mutated = match (&mutation.lhs_json_path, &mutation.lhs_lh_path) {
        (Some(_), Some(_)) => return Err(VarSubError::new("a mutation has either a json path or a selector path")),
        (Some(path), None) => at_json_path(operation, path, current, &right, scope)?,
        (None, Some(path)) => {
            if current.value.is_none() {
                return Err(VarSubError::new("Cannot apply a path to NULL"));
            }
            lh_path::update(current.clone(), Some(declared), &path.path, scope, &mut |present, declared| {
                changed_part(operation, present, declared, &right, scope)
            })?
        }
        (None, None) if operation == VariableMutationType::Assign && is_function(mutation) => right.into_owned(),
        (None, None) => whole_variable(operation, declared, current, right.into_owned(), scope)?,
    };
    bounds::check_value(&mutated)?;
    Ok(mutated)
}

/// Returns whether the right-hand side is the call of a function, whose result is assigned without conversion (FUN-2).
fn is_function(mutation: &VariableMutation) -> bool {
    matches!(&mutation.rhs_value, Some(RhsValue::RhsAssignment(assignment)) if functions::is_call(assignment))
}

/// Returns the right-hand side in any of its three forms. The deprecated forms are treated like an assignment (MUT-7).
fn right_hand_side<'m>(
    mutation: &'m VariableMutation,
    source_output: Option<&'m VariableValue>,
    declared: Option<&TypeDefinition>,
    scope: &'m dyn Scope,
) -> Result<Cow<'m, VariableValue>, VarSubError> {
    match &mutation.rhs_value {
        Some(RhsValue::RhsAssignment(assignment)) => resolve::resolve_borrowed(assignment, declared, scope),
        Some(RhsValue::LiteralValue(value)) => Ok(Cow::Borrowed(value)),
        Some(RhsValue::NodeOutput(source)) => {
            let output = source_output.ok_or_else(|| VarSubError::new("Specified node has no output."))?;
            output_at(source, output, scope).inspect(|value| scope.on_read(value))
        }
        None => Err(VarSubError::new("the mutation has no right-hand side")),
    }
}

fn output_at<'m>(
    source: &NodeOutputSource,
    output: &'m VariableValue,
    scope: &dyn Scope,
) -> Result<Cow<'m, VariableValue>, VarSubError> {
    match &source.path {
        None => Ok(Cow::Borrowed(output)),
        Some(node_output_source::Path::Jsonpath(path)) => resolve::read_json_path(output, path).map(Cow::Owned),
        Some(node_output_source::Path::LhPath(path)) => resolve::read_lh_path(output, path, scope).map(Cow::Owned),
    }
}

/// Mutates a variable. ASSIGN converts to the declared type (MUT-3, MUT-4); other results are stored unchanged (MUT-5).
fn whole_variable(
    operation: VariableMutationType,
    declared: &TypeDefinition,
    current: &VariableValue,
    right: VariableValue,
    scope: &dyn Scope,
) -> Result<VariableValue, VarSubError> {
    if operation == VariableMutationType::Assign {
        return convert::convert_for_assign(right, declared, scope);
    }
    if matches!(types::kind(declared), TypeKind::Struct(_) | TypeKind::InlineStruct(_)) {
        return Err(VarSubError::new(format!("Cannot apply {} to {}", operation.as_str_name(), types::name(declared))));
    }
    compute::compute(operation, current, &right, Some(declared), scope)
}

/// Returns the new value of a part, computed like that of a variable with its declared type. A part that is missing or
/// NULL is set to the right-hand side, whatever the operation is (MUT-6, NEW-3).
fn changed_part(
    operation: VariableMutationType,
    present: Option<&VariableValue>,
    declared: Option<&TypeDefinition>,
    right: &VariableValue,
    scope: &dyn Scope,
) -> Result<VariableValue, VarSubError> {
    let result = match (present, declared) {
        (Some(present), Some(declared)) if operation != VariableMutationType::Assign => {
            whole_variable(operation, declared, present, right.clone(), scope)?
        }
        (Some(present), None) => compute::compute(operation, present, right, None, scope)?,
        _ => right.clone(),
    };
    match declared {
        Some(declared) => convert::convert_for_assign(result, declared, scope),
        None => Ok(result),
    }
}

/// Mutates parts of JSON by `lhs_json_path` (MUT-6, PTH-7). The variable must hold JSON; each match keeps its own type.
fn at_json_path(
    operation: VariableMutationType,
    path: &str,
    current: &VariableValue,
    right: &VariableValue,
    scope: &dyn Scope,
) -> Result<VariableValue, VarSubError> {
    let mut root = json::of_json_value(current)?
        .ok_or_else(|| VarSubError::new(format!("Cannot apply a json path to {}", types::value_name(current))))?;
    json_path::update(&mut root, path, &mut |present| {
        let present = present.map(json::to_value).transpose()?.unwrap_or(NULL);
        let changed = match types::of_value(&present) {
            None => right.clone(),
            Some(present_type) => whole_variable(operation, &present_type, &present, right.clone(), scope)?,
        };
        json::from_value(&changed)
    })?;
    let text = json::write(&root)?;
    Ok(of(match current.value {
        Some(Value::JsonArr(_)) => Value::JsonArr(text),
        _ => Value::JsonObj(text),
    }))
}
