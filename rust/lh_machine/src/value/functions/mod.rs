//! Evaluates functions: the expressions of workflows that were compiled from Python (01/FUN-1 to FUN-4).
//!
//! The contract has no function calls, so a call is encoded as a format string whose format is the function's name as
//! BYTES. A function returns exactly what Python returns for the same values, or it fails. The compiler tests with `ok`
//! whether a call succeeds, and leaves the other cases to a worker, which raises Python's own exception.
//!
//! `numbers` has the arithmetic, `containers` lists and dicts, `comparison` equality and order, and `printing` the text
//! of values.

mod comparison;
mod containers;
mod numbers;
mod printing;

use std::borrow::Cow;

use prost::Message;

use super::{
    Scope, VarSubError, bounds, json, of, resolve,
    type_notes::{self, NotesKind},
    types,
};
use crate::{
    pb::{
        VariableAssignment, VariableValue,
        variable_assignment::{FormatString, Source},
        variable_value::Value,
    },
    version::{DECLARED_VALUES, SIGNED_FORMS, WATCHED_VALUES},
};

type Computed = Result<VariableValue, VarSubError>;

/// Returns the name of the function that a format string calls, or `None` for an ordinary format string.
pub fn name_of(call: &FormatString) -> Option<&[u8]> {
    match &call.format.as_ref()?.source {
        Some(Source::LiteralValue(VariableValue { value: Some(Value::Bytes(name)), .. })) => Some(name),
        _ => None,
    }
}

/// Returns whether the assignment is the call of a function.
pub fn is_call(assignment: &VariableAssignment) -> bool {
    matches!(&assignment.source, Some(Source::FormatString(call)) if name_of(call).is_some())
}

/// Calls a function.
///
/// # Errors
/// The function is unknown, Python would raise an exception, or the result cannot be stored.
pub(super) fn call<'s>(
    name: &[u8],
    arguments: &'s [VariableAssignment],
    scope: &'s dyn Scope,
) -> Result<Cow<'s, VariableValue>, VarSubError> {
    let resolve = |argument| resolve::resolve_borrowed(argument, None, scope);
    match (name, arguments) {
        (b"same", [value]) => return resolve(value),
        (crate::calls::BINDING_FUNCTION, [value]) if type_notes::keeps_calls() => return resolve(value),
        // These functions return their argument, the notes of a signed form. They exist so that an older server, which
        // would ignore its rules or its values, fails on the unknown function instead (06/E-4706, E-6503).
        (b"ask_signed", [notes]) if scope.machine_version().is_at_least(SIGNED_FORMS) => return resolve(notes),
        (b"shows", [notes]) if scope.machine_version().is_at_least(DECLARED_VALUES) => return resolve(notes),
        (b"watched", [notes]) if scope.machine_version().is_at_least(WATCHED_VALUES) => return resolve(notes),
        (b"masked", [value]) => {
            scope.on_masked_read();
            return resolve(value);
        }
        (b"ok", [value]) => return Ok(Cow::Owned(boolean(resolve(value).is_ok()))),
        (b"if", [test, then, otherwise]) => return resolve(if is_true(&*resolve(test)?)? { then } else { otherwise }),
        // An Array is read directly from its variable. Resolving it would search all its items for masked fields, in
        // each round of a loop over it.
        (b"len" | b"getitem", [list, index @ ..]) => {
            if let Some(array) = array_in_variable(list, scope) {
                let index = index.iter().map(resolve).collect::<Result<Vec<_>, _>>()?;
                let values: Vec<_> = std::iter::once(array).chain(index.iter().map(AsRef::as_ref)).collect();
                return apply(name, &values).inspect(|result| scope.on_read(result)).map(Cow::Owned);
            }
        }
        _ => {}
    }
    let mut values = Vec::with_capacity(arguments.len());
    let mut computed_bytes = 0;
    for argument in arguments {
        let value = resolve(argument)?;
        if let Cow::Owned(computed) = &value {
            // Variables are only borrowed, but computed arguments stay in memory until the call has ended. Together
            // they may have twice the maximum size of a value.
            computed_bytes += computed.encoded_len();
            bounds::check_bytes(computed_bytes / 2)?;
        }
        values.push(value);
    }
    let values: Vec<&VariableValue> = values.iter().map(AsRef::as_ref).collect();
    let result = apply_to_noted(name, &values, scope)?;
    bounds::check_value(&result)?;
    Ok(Cow::Owned(result))
}

/// Applies a function, and tells the scope if Python would have got another result because of type notes.
fn apply_to_noted(name: &[u8], values: &[&VariableValue], scope: &dyn Scope) -> Computed {
    let result = apply(name, values);
    let Some(kind) = values.iter().filter_map(|value| type_notes::kind_of(value)).max() else { return result };
    let may_have_models = result.as_ref().is_ok_and(|result| {
        matches!(result.value, Some(Value::JsonObj(_) | Value::JsonArr(_) | Value::Array(_) | Value::Map(_)))
    });
    match (name, values) {
        (b"json", [value]) => return result.map(|json| type_notes::attach(json, value.type_notes.clone())),
        (b"is_none", _) => {}
        _ if kind == NotesKind::UnsetFields && !may_have_models => {}
        _ => scope.on_lost_notes(kind),
    }
    result
}

fn array_in_variable<'s>(argument: &VariableAssignment, scope: &'s dyn Scope) -> Option<&'s VariableValue> {
    let VariableAssignment { source: Some(Source::VariableName(name)), path: None, target_type: None } = argument
    else {
        return None;
    };
    scope
        .variable(name)
        .ok()
        .filter(|value| matches!(value.value, Some(Value::Array(_))) && value.type_notes.is_empty())
}

fn apply(name: &[u8], values: &[&VariableValue]) -> Computed {
    match (name, values) {
        (b"bool", [value]) => is_true(value).map(boolean),
        (b"not", [value]) => is_true(value).map(|holds| boolean(!holds)),
        (b"is_none", [value]) => Ok(boolean(value.value.is_none())),
        (b"add", [left, right]) => numbers::add(left, right),
        (b"sub", [left, right]) => numbers::subtract(left, right),
        (b"mul", [left, right]) => numbers::multiply(left, right),
        (b"truediv", [left, right]) => numbers::divide(left, right),
        (b"floordiv", [left, right]) => numbers::divide_with_remainder(left, right)?.0,
        (b"mod", [left, right]) => Ok(numbers::divide_with_remainder(left, right)?.1),
        (b"neg", [value]) => numbers::negate(value),
        (b"abs", [value]) => numbers::absolute(value),
        (b"int", [value]) => numbers::to_int(value),
        (b"float", [value]) => numbers::to_float(value),
        (b"eq", [left, right]) => comparison::is_equal(left, right).map(boolean),
        (b"lt", [left, right]) => comparison::order(left, right).map(|it| boolean(it.is_some_and(|it| it.is_lt()))),
        (b"le", [left, right]) => comparison::order(left, right).map(|it| boolean(it.is_some_and(|it| it.is_le()))),
        (b"str", parts) => printing::join(parts),
        (b"list", items) => containers::list(items),
        (b"dict", pairs) if pairs.len() % 2 == 0 => containers::dict(pairs),
        (b"pairs", [pairs]) => containers::dict_of_pairs(pairs),
        (b"len", [value]) => containers::len(value).map(|len| of(Value::Int(len as i64))),
        (b"contains", [container, item]) => containers::contains(container, item).map(boolean),
        (b"getitem", [container, key]) => containers::item(container, key),
        (b"get", [dict, key, default]) => Ok(containers::entry(dict, key)?.unwrap_or_else(|| (*default).clone())),
        (b"setitem", [container, key, item]) => containers::with_item(container, key, item),
        (b"append", [list, item]) => containers::append(list, item),
        (b"concat", [left, right]) => containers::concat(left, right),
        (b"slice", [sequence, start, stop]) => containers::slice(sequence, start, stop),
        (b"keys", [dict]) => containers::entries(dict, |key, _| key),
        (b"values", [dict]) => containers::entries(dict, |_, item| item),
        (b"items", [dict]) => containers::entries(dict, |key, item| vec![key, item].into()),
        (b"array", [sequence]) => containers::array(sequence),
        (b"json", [value]) => json::to_value(&json::from_value(value)?),
        _ => {
            let name = String::from_utf8_lossy(&name[..name.len().min(40)]);
            Err(VarSubError::new(format!("the server has no function {name} with {} arguments", values.len())))
        }
    }
}

fn is_true(value: &VariableValue) -> Result<bool, VarSubError> {
    Ok(match &value.value {
        None => false,
        Some(Value::Bool(holds)) => *holds,
        Some(Value::Int(number)) => *number != 0,
        Some(Value::Double(number)) => *number != 0.0,
        Some(Value::Str(text)) => !text.is_empty(),
        Some(Value::JsonArr(text) | Value::JsonObj(text)) => !matches!(text.as_str(), "[]" | "{}"),
        _ => containers::len(value)? > 0,
    })
}

fn boolean(holds: bool) -> VariableValue {
    of(Value::Bool(holds))
}

fn unexpected(expected: &str, value: &VariableValue) -> VarSubError {
    VarSubError::new(format!("expected {expected} but got {}", types::value_name(value)))
}
