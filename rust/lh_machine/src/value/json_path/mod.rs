//! Evaluates JSONPath in the Jayway dialect (PTH-1, PTH-2, PTH-7), with limits on every dimension.
//!
//! ```text
//!   text ── parse ──► steps ── select ──► matches ── function ──► value
//!                       │ └── filter (conditions inside `[?(…)]`)
//!                       └── update (sets the matches)
//! ```
//!
//! A *definite* path, such as `$.a[0]`, matches at most one node. An *indefinite* path has a wildcard, a slice, several
//! indexes, a filter or `..`, and its result is always a list.

mod filter;
mod filter_parse;
mod function;
mod parse;
mod select;
mod update;

use std::cell::Cell;

use serde_json::Value as Json;

use crate::pb::{VariableValue, variable_value::Value};

use super::{NULL, VarSubError, bounds, json, of};

use filter::Filter;
use function::Function;
use select::{Evaluation, Matches};

pub use update::update;

/// Maximum length of a path in bytes.
pub const PATH_BYTES_MAX: usize = 1_024;

/// Maximum nesting of parentheses and filters inside a path.
const PATH_DEPTH_MAX: usize = 24;

/// Maximum number of nodes that one evaluation can visit, filters included.
const STEPS_MAX: usize = 1_000_000;

/// A parsed path.
#[derive(Debug)]
pub struct JsonPath {
    steps: Vec<PathStep>,
    function: Option<Function>,
}

/// One step of a path: to children, or to all descendants for `..`.
#[derive(Debug)]
struct PathStep {
    descend: bool,
    selector: Selector,
}

/// The children that a step selects.
#[derive(Debug)]
enum Selector {
    Key(String),
    Keys(Vec<String>),
    Index(i64),
    Indices(Vec<i64>),
    Slice(Option<i64>, Option<i64>),
    Wildcard,
    Filter(Filter),
}

impl JsonPath {
    /// Returns whether the path can match at most one node (PTH-2).
    fn is_definite(&self) -> bool {
        self.steps.iter().enumerate().all(|(position, step)| {
            let leaf = position + 1 == self.steps.len();
            !step.descend
                && match step.selector {
                    Selector::Key(_) | Selector::Index(_) => true,
                    Selector::Keys(_) => leaf,
                    _ => false,
                }
        })
    }
}

/// Number of nodes that can still be visited.
struct StepBudget(Cell<usize>);

impl StepBudget {
    fn new() -> Self {
        Self(Cell::new(STEPS_MAX))
    }

    fn spend(&self, steps: usize) -> Result<(), VarSubError> {
        let left = self.0.get().checked_sub(steps).ok_or_else(|| {
            VarSubError::new(format!("RESOURCE_EXHAUSTED: a json path may visit at most {STEPS_MAX} nodes"))
        })?;
        self.0.set(left);
        Ok(())
    }
}

/// Returns the cost of reading a whole subtree: its nodes and its text.
fn weight(json: &Json) -> usize {
    const TEXT_BYTES_PER_STEP: usize = 64;
    match json {
        Json::String(text) => 1 + text.len() / TEXT_BYTES_PER_STEP,
        Json::Array(items) => 1 + items.iter().map(weight).sum::<usize>(),
        Json::Object(members) => {
            members.iter().map(|(key, value)| 1 + key.len() / TEXT_BYTES_PER_STEP + weight(value)).sum::<usize>() + 1
        }
        _ => 1,
    }
}

/// Returns the value at the path (PTH-2): NULL if nothing matches, a `JSON_ARR` for every indefinite path.
///
/// # Errors
/// A syntax error (PTH-1), an evaluation with too many steps, or a result that is too large.
pub fn read(root: &Json, path: &str) -> Result<VariableValue, VarSubError> {
    let path = parse::parse(path)?;
    let budget = StepBudget::new();
    let matches = Evaluation { root, budget: &budget }.matches(&path, root)?;
    match matches {
        Matches::One(None) => Ok(NULL),
        Matches::One(Some(found)) => json::to_value(found),
        Matches::Computed(found) => json::to_value(&found),
        Matches::Many(found) => Ok(of(Value::JsonArr(joined(&found)?))),
    }
}

/// Joins the matches to the text of an array. Matches can share nodes, so the size is checked while the text grows.
fn joined(found: &[&Json]) -> Result<String, VarSubError> {
    let mut text = String::from("[");
    for (position, json) in found.iter().enumerate() {
        if position > 0 {
            text.push(',');
        }
        text.push_str(&json.to_string());
        bounds::check_bytes(text.len() + 1)?;
    }
    text.push(']');
    json::check_depth(&text)?;
    Ok(text)
}
