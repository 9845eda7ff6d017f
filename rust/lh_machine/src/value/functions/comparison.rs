//! Compares values as Python does: numbers of any type exactly, texts by code points, containers by their items.

use std::cmp::Ordering;

use serde_json::Value as Json;

use super::numbers::{
    INT_END, Numeric,
    Numeric::{Float, Int},
};
use crate::{
    pb::{VariableValue, variable_value::Value},
    value::{VarSubError, json},
};

/// Returns the order of two numbers or two texts; `None` if one of them is NaN.
pub(super) fn order(left: &VariableValue, right: &VariableValue) -> Result<Option<Ordering>, VarSubError> {
    if let (Some(Value::Str(left)), Some(Value::Str(right))) = (&left.value, &right.value) {
        // Comparing bytes is sufficient, because UTF-8 sorts in the order of code points.
        return Ok(Some(left.cmp(right)));
    }
    Ok(order_of_numbers(Numeric::of(left)?, Numeric::of(right)?))
}

fn order_of_numbers(left: Numeric, right: Numeric) -> Option<Ordering> {
    match (left, right) {
        (Int(left), Int(right)) => Some(left.cmp(&right)),
        (Float(left), Float(right)) => left.partial_cmp(&right),
        (Int(_), Float(right)) if right >= INT_END => Some(Ordering::Less),
        (Int(left), Float(right)) => Some((left as f64).partial_cmp(&right)?.then_with(|| left.cmp(&(right as i64)))),
        (Float(_), Int(_)) => order_of_numbers(right, left).map(Ordering::reverse),
    }
}

pub(super) fn is_equal(left: &VariableValue, right: &VariableValue) -> Result<bool, VarSubError> {
    match (Numeric::of(left), Numeric::of(right)) {
        (Ok(left), Ok(right)) => Ok(order_of_numbers(left, right) == Some(Ordering::Equal)),
        (Err(_), Err(_)) => Ok(is_equal_json(&json::from_value(left)?, &json::from_value(right)?)),
        _ => Ok(false),
    }
}

pub(super) fn is_equal_json(left: &Json, right: &Json) -> bool {
    match (left, right) {
        (Json::Array(left), Json::Array(right)) => {
            left.len() == right.len() && left.iter().zip(right).all(|(left, right)| is_equal_json(left, right))
        }
        (Json::Object(left), Json::Object(right)) => {
            let is_in_right = |(key, item)| right.get::<String>(key).is_some_and(|other| is_equal_json(item, other));
            left.len() == right.len() && left.iter().all(is_in_right)
        }
        _ => match (number(left), number(right)) {
            (Some(left), Some(right)) => order_of_numbers(left, right) == Some(Ordering::Equal),
            _ => left == right,
        },
    }
}

fn number(json: &Json) -> Option<Numeric> {
    json.as_bool().map(i64::from).or_else(|| json.as_i64()).map(Int).or_else(|| json.as_f64().map(Float))
}
