//! Checks PutTaskDef (02 section 4). Only optional inputs and masks of a TaskDef can be added, and defaults changed.

use super::{DefinitionLookup, Reason, literal, name, same, timestamp, types};
use crate::rejection::RejectionCode;
use crate::{Rejection, pb};

/// The return type of a Python task that masks its result, but has no annotation for that result (E-3321).
const MASKED_ANYTHING: pb::ReturnType =
    pb::ReturnType { return_type: Some(pb::TypeDefinition { masked: true, defined_type: None }) };

/// Checks a TaskDef (N-1, T-1, T-2, TD-1) and returns the object for the response: the stored one with the request's
/// additions (TD-2, TD-3, TD-5), or a new one created at `now_ms` (milliseconds since 1970).
///
/// # Errors
/// `INVALID_ARGUMENT` for an invalid name or type; `ALREADY_EXISTS` if an incompatible TaskDef has the name.
pub fn put_task_def(
    request: pb::PutTaskDefRequest,
    definitions: &dyn DefinitionLookup,
    now_ms: i64,
) -> Result<pb::TaskDef, Rejection> {
    let normal = new_task_def(request.clone(), definitions, now_ms)?;
    let Some(stored) = definitions.task_def(&request.name) else { return Ok(normal) };
    let mut pinned = with_pins_of(requested(request.clone(), now_ms), &stored);
    // A *pin* is the StructDef version that "latest" has become. New inputs have no stored pins to adopt, so they are
    // taken from `normal`, with today's versions.
    pinned.input_vars.truncate(stored.input_vars.len());
    pinned.input_vars.extend(normal.input_vars.iter().skip(stored.input_vars.len()).cloned());
    if let Some(merged) = merge(normal, &stored).or_else(|| merge(pinned, &stored)) {
        return Ok(merged);
    }
    let message = format!("TaskDef [{}] already exists and is immutable.", request.name);
    Err(Rejection::new(RejectionCode::AlreadyExists, message))
}

/// Checks a TaskDef as if no TaskDef had its name, so that it can replace a stored TaskDef (E-2440).
///
/// # Errors
/// `INVALID_ARGUMENT` for an invalid name or type.
pub fn new_task_def(
    request: pb::PutTaskDefRequest,
    definitions: &dyn DefinitionLookup,
    now_ms: i64,
) -> Result<pb::TaskDef, Rejection> {
    name::require("PutTaskDefRequest", &request.name)?;
    let mut task_def = requested(request, now_ms);
    normalize(&mut task_def, definitions)
        .map_err(|reason| Rejection::invalid(format!("PutTaskDefRequest is invalid: {reason}")))?;
    Ok(task_def)
}

fn requested(request: pb::PutTaskDefRequest, now_ms: i64) -> pb::TaskDef {
    pb::TaskDef {
        id: Some(pb::TaskDefId { name: request.name }),
        input_vars: request.input_vars,
        created_at: Some(timestamp(now_ms)),
        return_type: Some(request.return_type.unwrap_or_default()),
        description: request.description,
    }
}

fn normalize(task_def: &mut pb::TaskDef, definitions: &dyn DefinitionLookup) -> Result<(), Reason> {
    for variable in &mut task_def.input_vars {
        // The default of a task input is never applied by the server (TYP-10), so only its depth is checked.
        let bounded = variable.default_value.as_ref().map_or(Ok(()), literal::require_bounded);
        bounded
            .and_then(|()| types::normalize_variable(variable, definitions).map(drop))
            .map_err(|reason| format!("Input variable {} invalid: {reason}", variable.name))?;
    }
    if let Some(return_type) = task_def.return_type.as_mut().filter(|it| **it != MASKED_ANYTHING) {
        types::normalize_return_type(return_type, definitions)
            .map_err(|reason| format!("Return type invalid: {reason}"))?;
    }
    Ok(())
}

/// Returns the request with each version -1 replaced by the version that the stored TaskDef is pinned to (TD-3).
fn with_pins_of(mut requested: pb::TaskDef, stored: &pb::TaskDef) -> pb::TaskDef {
    for (variable, pinned) in requested.input_vars.iter_mut().zip(&stored.input_vars) {
        let mut declared = crate::value::types::var_def_type(variable);
        crate::value::types::normalise(&mut declared);
        if let Some(pinned) = &pinned.type_def {
            types::adopt_pins(&mut declared, pinned);
        }
        variable.r#type = None;
        variable.masked_value = None;
        variable.type_def = Some(declared);
    }
    if let Some(return_type) = &mut requested.return_type {
        types::adopt_return_pins(return_type, stored.return_type.as_ref());
    }
    requested
}

/// Returns the stored TaskDef with the inputs and defaults that the request adds, or `None` if the two differ in more
/// than defaults and optional inputs at the end (TD-5). Nothing is removed, so an older program can register again.
fn merge(mut requested: pb::TaskDef, stored: &pb::TaskDef) -> Option<pb::TaskDef> {
    let stored = &share_masks(&mut requested, stored.clone());
    let inputs = std::mem::take(&mut requested.input_vars);
    if required_inputs(&inputs) > stored.input_vars.len() || required_inputs(&stored.input_vars) > inputs.len() {
        return None;
    }
    let mut merged = pb::TaskDef { created_at: stored.created_at, input_vars: stored.input_vars.clone(), ..requested };
    if !same(&merged, stored) {
        return None;
    }
    for (position, input) in inputs.into_iter().enumerate() {
        let Some(before) = merged.input_vars.get_mut(position) else {
            merged.input_vars.push(input);
            continue;
        };
        if !same(&pb::VariableDef { default_value: before.default_value.clone(), ..input.clone() }, before) {
            return None;
        }
        before.default_value = input.default_value.or(before.default_value.take());
    }
    Some(merged)
}

/// Masks each input and the result in both TaskDefs if one of them does, and returns `stored` with these masks (TD-5).
fn share_masks(requested: &mut pb::TaskDef, mut stored: pb::TaskDef) -> pb::TaskDef {
    let inputs = requested.input_vars.iter_mut().zip(&mut stored.input_vars);
    let inputs = inputs.filter_map(|(one, other)| one.type_def.as_mut().zip(other.type_def.as_mut()));
    let has_no_type = |result: &pb::ReturnType| crate::value::types::of_result(result).is_none();
    if let Some((one, other)) = requested.return_type.as_mut().zip(stored.return_type.as_mut())
        && has_no_type(one)
        && has_no_type(other)
        && one != other
    {
        *one = MASKED_ANYTHING;
        *other = MASKED_ANYTHING;
    }
    let results = requested.return_type.as_mut().zip(stored.return_type.as_mut());
    let results = results.and_then(|(one, other)| one.return_type.as_mut().zip(other.return_type.as_mut()));
    for (one, other) in inputs.chain(results) {
        one.masked |= other.masked;
        other.masked = one.masked;
    }
    stored
}

/// Returns how many inputs a TASK node must give: all but those at the end that have a default (TD-5).
pub fn required_inputs(inputs: &[pb::VariableDef]) -> usize {
    inputs.iter().rposition(|input| input.default_value.is_none()).map_or(0, |last| last + 1)
}
