//! Compares values at run time: comparators (CMP-1, CMP-2) and exact equality (VAL-5).

use std::cmp::Ordering;

use prost_types::Timestamp;
use serde_json::Value as Json;

use crate::{
    MachineVersion,
    blobs::name::without_keys,
    pb::{self, Comparator, VariableValue, variable_value::Value},
    version::MIXED_NUMBER_COMPARISON,
};

use super::{NULL, VarSubError, convert, json, text, types};

/// Returns whether `left comparator right` holds. An INT is comparable with a DOUBLE, other types only with themselves.
///
/// # Errors
/// Operands that cannot be compared (CMP-1), or a right-hand side of `IN` that is not a collection (CMP-2).
pub fn compare(
    comparator: Comparator,
    left: &VariableValue,
    right: &VariableValue,
    version: MachineVersion,
) -> Result<bool, VarSubError> {
    match comparator {
        Comparator::Equals => equals(left, right, version),
        Comparator::NotEquals => equals(left, right, version).map(|equal| !equal),
        Comparator::LessThan => order(left, right, version).map(Ordering::is_lt),
        Comparator::LessThanEq => order(left, right, version).map(Ordering::is_le),
        Comparator::GreaterThan => order(left, right, version).map(Ordering::is_gt),
        Comparator::GreaterThanEq => order(left, right, version).map(Ordering::is_ge),
        Comparator::In => contains(right, left),
        Comparator::NotIn => contains(right, left).map(|contained| !contained),
    }
}

fn incomparable(left: &VariableValue, right: &VariableValue) -> VarSubError {
    VarSubError::new(format!("Cannot compare {} to {}", types::value_name(left), types::value_name(right)))
}

fn equals(left: &VariableValue, right: &VariableValue, version: MachineVersion) -> Result<bool, VarSubError> {
    match (&left.value, &right.value) {
        (Some(Value::Bytes(left)), Some(Value::Bytes(right))) => Ok(left == right),
        (Some(Value::Array(_)), Some(Value::Array(_)))
        | (Some(Value::Map(_)), Some(Value::Map(_)))
        | (Some(Value::Struct(_)), Some(Value::Struct(_))) => Ok(exactly_equal(left, right)),
        _ => order(left, right, version).map(Ordering::is_eq),
    }
}

/// Orders two values by CMP-1; NULL is less than everything else.
fn order(left: &VariableValue, right: &VariableValue, version: MachineVersion) -> Result<Ordering, VarSubError> {
    let (left_inner, right_inner) = match (&left.value, &right.value) {
        (Some(left), Some(right)) => (left, right),
        (left, right) => return Ok(left.is_some().cmp(&right.is_some())),
    };
    Ok(match (left_inner, right_inner) {
        (Value::Int(left), Value::Int(right)) => left.cmp(right),
        (Value::Double(left), Value::Double(right)) => order_doubles(*left, *right),
        (Value::Int(left), Value::Double(right)) if version.is_at_least(MIXED_NUMBER_COMPARISON) => {
            order_numbers(*left, *right)
        }
        (Value::Double(left), Value::Int(right)) if version.is_at_least(MIXED_NUMBER_COMPARISON) => {
            order_numbers(*right, *left).reverse()
        }
        (Value::Str(left), Value::Str(right)) => order_texts(left, right),
        (Value::Bool(left), Value::Bool(right)) => left.cmp(right),
        (Value::WfRunId(left), Value::WfRunId(right)) => {
            order_texts(&text::run_id_text(left), &text::run_id_text(right))
        }
        (Value::UtcTimestamp(left), Value::UtcTimestamp(right)) => instant(left).cmp(&instant(right)),
        _ => return Err(incomparable(left, right)),
    })
}

/// Orders two texts by UTF-16 code unit.
pub fn order_texts(left: &str, right: &str) -> Ordering {
    left.encode_utf16().cmp(right.encode_utf16())
}

/// Orders two doubles: `-0.0 < 0.0`; NaN equals itself and is the greatest.
fn order_doubles(left: f64, right: f64) -> Ordering {
    left.partial_cmp(&right).filter(|order| order.is_ne()).unwrap_or_else(|| match (left.is_nan(), right.is_nan()) {
        (false, false) => right.is_sign_negative().cmp(&left.is_sign_negative()),
        (left, right) => left.cmp(&right),
    })
}

/// Orders an INT and a DOUBLE by their exact values; NaN is the greatest, and `-0.0` equals 0.
fn order_numbers(int: i64, double: f64) -> Ordering {
    const INT_END: f64 = 9_223_372_036_854_775_808.0; // 2^63, the first value above all INTs
    if double.is_nan() || double >= INT_END {
        return Ordering::Less;
    }
    if double < -INT_END {
        return Ordering::Greater;
    }
    // The whole part fits into an i64. If it is equal, the fraction decides.
    int.cmp(&(double as i64)).then_with(|| 0.0_f64.partial_cmp(&double.fract()).unwrap_or(Ordering::Equal))
}

/// Returns nanoseconds since the epoch, even if the timestamp's `nanos` are out of range.
fn instant(time: &Timestamp) -> i128 {
    i128::from(time.seconds) * 1_000_000_000 + i128::from(time.nanos)
}

/// Returns whether the collection contains the element (CMP-2).
///
/// # Errors
/// The collection has another type, or NULL is searched in a `STR`.
pub fn contains(collection: &VariableValue, element: &VariableValue) -> Result<bool, VarSubError> {
    match &collection.value {
        Some(Value::Str(text)) => Ok(text.contains(&convert::to_text(element)?)),
        Some(Value::JsonArr(_)) => {
            let expected = json::from_value(element)?;
            let parsed = json::of_json_value(collection)?;
            let items = parsed.as_ref().and_then(Json::as_array).into_iter().flatten();
            Ok(items.into_iter().any(|item| covers(item, &expected)))
        }
        Some(Value::JsonObj(_)) => {
            let key = convert::to_text(element)?;
            let parsed = json::of_json_value(collection)?;
            Ok(parsed.as_ref().and_then(Json::as_object).is_some_and(|object| object.contains_key(&key)))
        }
        Some(Value::Array(array)) => Ok(array.items.iter().any(|item| exactly_equal(item, element))),
        Some(Value::Map(map)) => {
            Ok(map.entries.iter().any(|entry| exactly_equal(entry.key.as_ref().unwrap_or(&NULL), element)))
        }
        _ => Err(VarSubError::new(format!("Cannot search in a {}", types::value_name(collection)))),
    }
}

/// Returns whether the item matches the expected value. Numbers are compared numerically; an object may have additional
/// members.
fn covers(item: &Json, expected: &Json) -> bool {
    match (item, expected) {
        (Json::Number(item), Json::Number(expected)) => same_number(item, expected),
        (Json::Object(item), Json::Object(expected)) => {
            expected.iter().all(|(key, expected)| item.get(key).is_some_and(|item| covers(item, expected)))
        }
        (Json::Array(item), Json::Array(expected)) => {
            item.len() == expected.len() && item.iter().zip(expected).all(|(item, expected)| covers(item, expected))
        }
        _ => item == expected,
    }
}

/// Compares JSON numbers numerically: `1` equals `1.0`.
pub fn same_number(left: &serde_json::Number, right: &serde_json::Number) -> bool {
    match (left.as_i64(), right.as_i64()) {
        (Some(left), Some(right)) => left == right,
        _ => left.as_f64() == right.as_f64(),
    }
}

/// Returns whether two values are equal as JSON, and have the same secrets. The order of fields and the form of a
/// number do not matter.
pub fn same_data(left: &VariableValue, right: &VariableValue) -> bool {
    let has_same_json = exactly_equal(left, right)
        || matches!((json::from_value(left), json::from_value(right)), (Ok(left), Ok(right)) if same_json(&left, &right));
    has_same_json && super::type_notes::have_same_secrets(left, right)
}

/// Like [`same_data`], but ignores the members that only one of the values has.
pub fn same_common_data(left: &VariableValue, right: &VariableValue) -> bool {
    let has_same_json = exactly_equal(left, right)
        || matches!((json::from_value(left), json::from_value(right)), (Ok(left), Ok(right)) if agrees(&left, &right));
    has_same_json && super::type_notes::have_same_secrets(left, right)
}

fn agrees(left: &Json, right: &Json) -> bool {
    match (left, right) {
        (Json::Array(left), Json::Array(right)) => {
            left.len() == right.len() && left.iter().zip(right).all(|(left, right)| agrees(left, right))
        }
        (Json::Object(left), Json::Object(right)) => {
            left.iter().all(|(key, item)| right.get(key).is_none_or(|other| agrees(item, other)))
        }
        _ => same_json(left, right),
    }
}

/// Compares JSON by value.
fn same_json(left: &Json, right: &Json) -> bool {
    match (left, right) {
        (Json::Number(left), Json::Number(right)) => same_number(left, right),
        (Json::Array(left), Json::Array(right)) => {
            left.len() == right.len() && left.iter().zip(right).all(|(left, right)| same_json(left, right))
        }
        (Json::Object(left), Json::Object(right)) => {
            left.len() == right.len()
                && left.iter().all(|(key, item)| right.get(key).is_some_and(|other| same_json(item, other)))
        }
        // Two uploads of a file are the same data.
        (Json::String(left), Json::String(right)) => without_keys(left.as_bytes()) == without_keys(right.as_bytes()),
        _ => left == right,
    }
}

/// Returns whether type and content are equal, recursively. Different number types are never equal (VAL-5).
pub fn exactly_equal(left: &VariableValue, right: &VariableValue) -> bool {
    match (&left.value, &right.value) {
        (Some(Value::Double(left)), Some(Value::Double(right))) => order_doubles(*left, *right).is_eq(),
        (Some(Value::Array(left)), Some(Value::Array(right))) => {
            left.element_type == right.element_type
                && left.items.len() == right.items.len()
                && left.items.iter().zip(&right.items).all(|(left, right)| exactly_equal(left, right))
        }
        (Some(Value::Map(left)), Some(Value::Map(right))) => {
            left.map_type == right.map_type
                && left.entries.len() == right.entries.len()
                && left.entries.iter().zip(&right.entries).all(|(left, right)| {
                    equal_or_absent(left.key.as_ref(), right.key.as_ref())
                        && equal_or_absent(left.value.as_ref(), right.value.as_ref())
                })
        }
        (Some(Value::Struct(left)), Some(Value::Struct(right))) => equal_structs(left, right),
        (left, right) => left == right,
    }
}

fn equal_or_absent(left: Option<&VariableValue>, right: Option<&VariableValue>) -> bool {
    exactly_equal(left.unwrap_or(&NULL), right.unwrap_or(&NULL))
}

fn equal_structs(left: &pb::Struct, right: &pb::Struct) -> bool {
    let fields_of_left = left.r#struct.iter().flat_map(|inline| &inline.fields);
    let fields_of_right = right.r#struct.iter().flat_map(|inline| &inline.fields);
    left.struct_def_id == right.struct_def_id
        && fields_of_left.clone().count() == fields_of_right.clone().count()
        && fields_of_left.zip(fields_of_right).all(|((left_name, left), (right_name, right))| {
            left_name == right_name
                && left.masked == right.masked
                && equal_or_absent(left.value.as_ref(), right.value.as_ref())
        })
}

#[cfg(test)]
mod tests {
    use super::super::of;
    use super::*;

    /// Proves 01/CMP-1: numbers of both types have one order; older logs keep their error.
    #[test]
    fn compares_numbers_of_both_types() {
        for (int, double, expected) in [
            (10, 5.0, Ordering::Greater),
            (9, 9.9, Ordering::Less),
            (-9, -9.9, Ordering::Greater),
            (10, 10.0, Ordering::Equal),
            (0, -0.0, Ordering::Equal),
            (i64::MAX, 9_223_372_036_854_775_808.0, Ordering::Less),
            (i64::MIN, -9_223_372_036_854_775_808.0, Ordering::Equal),
            (i64::MIN, f64::NEG_INFINITY, Ordering::Greater),
            ((1 << 53) + 1, 9_007_199_254_740_992.0, Ordering::Greater),
            (1, f64::NAN, Ordering::Less),
        ] {
            let (left, right) = (of(Value::Int(int)), of(Value::Double(double)));
            let current = MachineVersion::CURRENT;
            assert_eq!(order(&left, &right, current).unwrap(), expected, "{int} and {double}");
            assert_eq!(order(&right, &left, current).unwrap(), expected.reverse(), "{double} and {int}");
            assert_eq!(compare(Comparator::Equals, &left, &right, current).unwrap(), expected.is_eq());
            assert!(compare(Comparator::Equals, &left, &right, MachineVersion::FIRST).is_err());
        }
    }
}
