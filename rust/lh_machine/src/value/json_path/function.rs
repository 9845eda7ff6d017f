//! Evaluates functions at the end of a path: `length()`, `sum()`, `min()`, `max()`, `avg()` … (PTH-2).

use serde_json::{Number, Value as Json};

use super::{
    super::{VarSubError, bounds, text},
    JsonPath,
    select::{Evaluation, Matches, position},
    weight,
};

/// A function with its arguments.
#[derive(Debug)]
pub(super) struct Function {
    name: FunctionName,
    arguments: Vec<Argument>,
}

/// An argument of a function.
#[derive(Debug)]
pub(super) enum Argument {
    Path(JsonPath),
    Literal(Json),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FunctionName {
    Length,
    Sum,
    Min,
    Max,
    Avg,
    StdDev,
    Keys,
    First,
    Last,
    Index,
    Concat,
}

impl Function {
    /// Creates the function with this name; `None` = there is none.
    pub(super) fn named(name: &str, arguments: Vec<Argument>) -> Option<Self> {
        let name = match name {
            "length" | "size" => FunctionName::Length,
            "sum" => FunctionName::Sum,
            "min" => FunctionName::Min,
            "max" => FunctionName::Max,
            "avg" => FunctionName::Avg,
            "stddev" => FunctionName::StdDev,
            "keys" => FunctionName::Keys,
            "first" => FunctionName::First,
            "last" => FunctionName::Last,
            "index" => FunctionName::Index,
            "concat" => FunctionName::Concat,
            _ => return None,
        };
        Some(Self { name, arguments })
    }

    /// Applies the function to the matches of the path; `None` = there is nothing to apply it to.
    ///
    /// # Errors
    /// There are no numbers to aggregate, or the arguments have the wrong type.
    pub(super) fn apply<'a>(&self, walk: &Evaluation<'a>, found: &Matches<'a>) -> Result<Option<Json>, VarSubError> {
        let mut arguments = Vec::new();
        for argument in &self.arguments {
            arguments.push(match argument {
                Argument::Literal(json) => Matches::Computed(json.clone()),
                Argument::Path(path) => walk.matches(path, walk.root)?,
            });
        }
        walk.budget.spend(items(found).len())?;
        match self.name {
            FunctionName::Length => Ok(length(found)),
            FunctionName::Keys => Ok(node(found)
                .and_then(Json::as_object)
                .map(|members| Json::Array(members.keys().map(|key| Json::String(key.clone())).collect()))),
            FunctionName::First => pick_item(walk, found, 0),
            FunctionName::Last => pick_item(walk, found, -1),
            FunctionName::Index => {
                let index = arguments.first().and_then(node).and_then(Json::as_i64);
                pick_item(walk, found, index.ok_or_else(|| VarSubError::new("index() needs an integer"))?)
            }
            FunctionName::Concat => concat(found, &arguments).map(Some),
            FunctionName::Sum | FunctionName::Min | FunctionName::Max | FunctionName::Avg | FunctionName::StdDev => {
                self.aggregate(found, &arguments)
            }
        }
    }

    /// Evaluates a numeric function over the items and the arguments. The result is a double (PTH-2).
    fn aggregate(&self, found: &Matches<'_>, arguments: &[Matches<'_>]) -> Result<Option<Json>, VarSubError> {
        if arguments.is_empty() && matches!(found, Matches::One(None)) {
            return Ok(None);
        }
        let given = arguments.iter().flat_map(|argument| match argument {
            Matches::One(Some(Json::Array(_))) | Matches::Many(_) => items(argument),
            other => node(other).into_iter().collect(),
        });
        let numbers: Vec<f64> = items(found).into_iter().chain(given).filter_map(Json::as_f64).collect();
        if numbers.is_empty() {
            return Err(VarSubError::new("a json path function found no numbers"));
        }
        let count = numbers.len() as f64;
        let sum: f64 = numbers.iter().sum();
        let result = match self.name {
            FunctionName::Min => numbers.iter().copied().fold(f64::INFINITY, f64::min),
            FunctionName::Max => numbers.iter().copied().fold(f64::NEG_INFINITY, f64::max),
            FunctionName::Avg => sum / count,
            FunctionName::StdDev => {
                let mean = sum / count;
                (numbers.iter().map(|number| (number - mean) * (number - mean)).sum::<f64>() / count).sqrt()
            }
            _ => sum,
        };
        let number = Number::from_f64(result).ok_or_else(|| VarSubError::new("the result is not finite"))?;
        Ok(Some(Json::Number(number)))
    }
}

/// Returns the single node of a definite path, which is a path that can match at most one node.
fn node<'a>(found: &'a Matches<'_>) -> Option<&'a Json> {
    match found {
        Matches::One(node) => *node,
        Matches::Computed(json) => Some(json),
        Matches::Many(_) => None,
    }
}

/// Returns the items of the matched array, or the matches of an indefinite path.
fn items<'a>(found: &'a Matches<'_>) -> Vec<&'a Json> {
    match found {
        Matches::Many(nodes) => nodes.clone(),
        _ => node(found).and_then(Json::as_array).into_iter().flatten().collect(),
    }
}

fn length(found: &Matches<'_>) -> Option<Json> {
    let length = match (found, node(found)) {
        (Matches::Many(nodes), _) => nodes.len(),
        (_, Some(Json::Array(items))) => items.len(),
        (_, Some(Json::Object(members))) => members.len(),
        (_, Some(Json::String(text))) => text.encode_utf16().count(),
        _ => return None,
    };
    Some(Json::from(length))
}

fn pick_item(walk: &Evaluation<'_>, found: &Matches<'_>, index: i64) -> Result<Option<Json>, VarSubError> {
    let items = items(found);
    let Some(item) = position(index, items.len()).map(|position| items[position]) else { return Ok(None) };
    walk.budget.spend(weight(item))?;
    Ok(Some(item.clone()))
}

fn concat(found: &Matches<'_>, arguments: &[Matches<'_>]) -> Result<Json, VarSubError> {
    let mut joined = String::new();
    let given = arguments.iter().flat_map(|argument| match node(argument) {
        Some(single) if !single.is_array() => vec![single],
        _ => items(argument),
    });
    for item in items(found).into_iter().chain(given) {
        match item {
            Json::String(text) => joined.push_str(text),
            Json::Number(number) if number.is_f64() => {
                joined.push_str(&text::double_text(number.as_f64().unwrap_or(0.0)))
            }
            other => joined.push_str(&other.to_string()),
        }
        bounds::check_bytes(joined.len())?;
    }
    Ok(Json::String(joined))
}
