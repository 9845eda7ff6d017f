//! Compiles a JSON Schema into rules. It knows the keywords that Python's `_values/schemas/` writes, and ignores others.

use std::{
    cell::Cell,
    cmp::Ordering,
    collections::{BTreeMap, BTreeSet},
};

use regex_syntax::hir::{Hir, HirKind};
use serde_json::Value as Json;
use xxhash_rust::xxh3::xxh3_128;

use super::{data::Data, decimal::ExactNumber, formats::TextFormat};
use crate::{
    MachineVersion,
    version::{FINITE_TEXTS, SPECIAL_FLOATS},
};

/// Returns whether a bound allows a value that compares with it in this way.
type Comparison = fn(Ordering) -> bool;

/// Keywords for bounds, each with the results of a comparison that it allows, and its words in a refusal.
const LIMITS: [(&str, Comparison, &str); 4] = [
    ("minimum", Ordering::is_ge, "at least"),
    ("maximum", Ordering::is_le, "at most"),
    ("exclusiveMinimum", Ordering::is_gt, "greater than"),
    ("exclusiveMaximum", Ordering::is_lt, "less than"),
];

/// Limits the work for the patterns of one schema. Every replica compiles them while it applies a command, and a short
/// pattern can take megabytes. A pattern beyond the budget is left to Python.
#[derive(Clone, Copy)]
pub struct PatternBudget {
    count: usize,
    text_bytes: usize,
    compiled_bytes: usize,
}

impl PatternBudget {
    /// For a definition, which only a deployer can store. Its size is the default of the `regex` crate.
    pub const DEFINITION: Self = Self { count: usize::MAX, text_bytes: usize::MAX, compiled_bytes: 10 << 20 };
    /// For a schema that any caller may send with a start (03/E-6307).
    pub const CALLER: Self = Self { count: 16, text_bytes: 256, compiled_bytes: 256 << 10 };
    /// For a schema that checks nothing.
    pub const NONE: Self = Self { count: 0, text_bytes: 0, compiled_bytes: 0 };
}

/// What the parts of a schema share while it is compiled.
struct Compilation<'a> {
    /// The indexes of the definitions, by their names.
    indexes: BTreeMap<&'a str, usize>,
    patterns_left: Cell<PatternBudget>,
}

/// A compiled schema with its definitions.
#[derive(Debug)]
pub struct Schema {
    pub root: Rule,
    pub definitions: Vec<Rule>,
    /// Equal for equal schemas.
    pub digest: u128,
    /// The names of the definitions, which are those of their classes.
    pub class_names: Vec<String>,
    /// Whether any of its rules `is_file`.
    pub has_files: bool,
    /// Whether a float inside a container could be a text such as `NaN` in machine version 22 (03/E-6309).
    pub reads_special_floats: bool,
    /// Whether NaN and the infinities must keep the bounds of their numbers.
    pub checks_special_floats: bool,
    /// Whether a typo, or a start whose value would be lost, is refused. Otherwise it is only reported (03/E-6316).
    pub refuses_losses: bool,
}

/// A part of a schema.
#[derive(Debug, Default)]
pub struct Rule {
    pub kind: RuleKind,
    /// Whether Pydantic's conversions apply from here on; `None` outside a model, or if that does not change.
    pub is_lax: Option<bool>,
    /// Whether code of the user decides which values are valid.
    pub is_unchecked: bool,
    /// Whether the value is sent inside `{"value": ...}`, because the contract has no type for its union.
    pub is_wrapped: bool,
    /// Whether the value is stored as it comes.
    pub is_as_sent: bool,
    /// Whether the value is the `bytes` of a model, which are base64 outside Python.
    pub is_file: bool,
    /// Whether the value is the content of a `durable.File`, which may be the name of a blob.
    pub is_streamed: bool,
}

#[derive(Debug, Default)]
pub enum RuleKind {
    #[default]
    Any,
    Null,
    Bool,
    Integer(NumberBounds),
    Double(NumberBounds),
    Decimal(NumberBounds),
    Text {
        length: LengthBounds,
        pattern: Option<TextPattern>,
        /// Whether length and pattern apply to the text without the spaces around it.
        is_stripped: bool,
    },
    Formatted(TextFormat, FormatBounds),
    Choice(Vec<Json>),
    Union(Vec<Rule>),
    /// The index of a definition.
    Reference(usize),
    List(Box<ListRule>),
    Map(Box<MapRule>),
    Record(RecordRule),
}

#[derive(Debug)]
pub struct NumberBounds {
    pub limits: Vec<ValueLimit<ExactNumber>>,
    pub step: Option<ExactNumber>,
    pub digits_max: Option<u64>,
    pub places_max: Option<u64>,
    /// Whether the annotation excludes NaN and the infinities.
    pub is_finite: bool,
}

impl NumberBounds {
    /// Returns whether they allow NaN or an infinity. NaN breaks every limit.
    pub fn allow_special(&self, float: f64) -> bool {
        let is_within = |limit: &ValueLimit<ExactNumber>| float.partial_cmp(&0.0).is_some_and(limit.allows);
        !self.is_finite && self.step.is_none() && self.limits.iter().all(is_within)
    }
}

#[derive(Debug)]
pub struct FormatBounds {
    pub limits: Vec<ValueLimit<String>>,
    pub has_zone: Option<bool>,
    pub uuid_version: Option<u64>,
}

#[derive(Debug)]
pub struct ValueLimit<T> {
    pub bound: T,
    pub allows: Comparison,
    pub words: &'static str,
}

#[derive(Clone, Copy, Debug)]
pub struct LengthBounds {
    pub min: u64,
    pub max: u64,
}

#[derive(Debug)]
pub struct TextPattern {
    pub regex: regex::Regex,
    /// Number of positions in the pattern, with repetitions written out. A match visits each position at most once for
    /// each character.
    pub size: u64,
}

#[derive(Debug)]
pub struct ListRule {
    /// The rules of the first items by position, as for a tuple.
    pub first: Vec<Rule>,
    /// The rule of all further items.
    pub other: Rule,
    pub length: LengthBounds,
    pub is_set: bool,
}

#[derive(Debug)]
pub struct MapRule {
    pub key: Rule,
    pub item: Rule,
    pub length: LengthBounds,
}

#[derive(Debug)]
pub struct RecordRule {
    pub fields: Vec<FieldRule>,
    /// Whether the schema forbids fields other than these.
    pub is_closed: bool,
    /// Whether the class stores other fields too.
    pub keeps_unknown: bool,
}

impl RecordRule {
    /// Returns whether a key is the name of a field, or begins one of its aliases.
    pub fn reads(&self, key: &str) -> bool {
        let begins_alias =
            |field: &FieldRule| field.aliases.iter().any(|path| path.first().is_some_and(|it| it == key));
        self.fields.iter().any(|field| field.name == key || begins_alias(field))
    }
}

#[derive(Debug)]
pub struct FieldRule {
    pub name: String,
    pub rule: Rule,
    pub is_required: bool,
    /// Other names under which the field may be given, which take precedence. Each is a path of names and indexes.
    pub aliases: Vec<Vec<Json>>,
    /// The JSON text that replaces an omitted value.
    pub default: Option<String>,
}

impl FieldRule {
    /// Returns its simple aliases and its name.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        let aliases = self.aliases.iter().filter(|path| path.len() == 1).filter_map(|path| path[0].as_str());
        aliases.chain([self.name.as_str()])
    }

    /// Returns whether data is what the field would get if it were omitted.
    pub fn has_default(&self, data: &Data<'_>) -> bool {
        let null = (self.is_required && self.rule.is_optional()).then_some("null");
        let Some(default) = self.default.as_deref().or(null) else { return false };
        let parse = |text: &str| serde_json::from_str::<Json>(text).ok();
        let is_numeric =
            !self.rule.present_members().any(|it| matches!(it.kind, RuleKind::Text { .. } | RuleKind::Any));
        match ExactNumber::parse(default.trim_matches('"')).zip(ExactNumber::parse(data.raw.trim_matches('"'))) {
            Some((own, given)) if is_numeric => own.compare(&given).is_eq(),
            _ => parse(default) == parse(data.raw),
        }
    }
}

impl Schema {
    /// Compiles a schema. Each member of its `$defs` is a schema, or the index of one in `shared`.
    ///
    /// # Errors
    /// A `$ref` names none of these. Nothing else is ever resolved.
    pub fn compile(schema: &Json, shared: &Json, patterns: PatternBudget) -> Result<Self, String> {
        let named = schema["$defs"].as_object().into_iter().flatten();
        let (names, bodies): (Vec<&str>, Vec<&Json>) =
            named.map(|(name, it)| (name.as_str(), it.as_u64().map_or(it, |index| &shared[index as usize]))).unzip();
        let own = schema.as_object().into_iter().flatten().filter(|(keyword, _)| *keyword != "$defs");
        let text = serde_json::to_vec(&(own.collect::<Vec<_>>(), &names, &bodies)).map_err(|it| it.to_string())?;
        let compilation =
            Compilation { indexes: names.iter().copied().zip(0..).collect(), patterns_left: Cell::new(patterns) };
        let definitions: Vec<Rule> =
            bodies.iter().map(|it| Rule::compile(it, &compilation)).collect::<Result<_, _>>()?;
        Ok(Self {
            root: Rule::compile(schema, &compilation)?,
            digest: xxh3_128(&text),
            class_names: names.iter().map(|name| (*name).to_owned()).collect(),
            has_files: definitions.iter().any(Rule::has_files),
            reads_special_floats: false,
            checks_special_floats: false,
            refuses_losses: false,
            definitions,
        })
    }

    /// Returns whether it `reads_special_floats` in a machine version.
    pub fn has_special_floats(&self, version: MachineVersion) -> bool {
        self.reads_special_floats && version.is_at_least(SPECIAL_FLOATS) && version.is_before(FINITE_TEXTS)
    }

    /// Returns whether it `checks_special_floats` in a machine version.
    pub fn bounds_special_floats(&self, version: MachineVersion) -> bool {
        self.checks_special_floats && version.is_at_least(SPECIAL_FLOATS)
    }

    /// Returns the name of the class that one of its definitions describes, without the suffix of a variant.
    pub fn class_name(&self, definition: &Rule) -> Option<&str> {
        let index = self.definitions.iter().position(|rule| std::ptr::eq(rule, definition))?;
        self.class_names[index].split('-').next()
    }

    /// Returns whether any of its classes has a field with this name or alias.
    pub fn declares(&self, name: &str) -> bool {
        let mut rules = self.definitions.iter().chain([&self.root]);
        rules.any(|rule| matches!(&rule.kind, RuleKind::Record(record) if record.reads(name)))
    }

    /// Returns the definition that a rule refers to, or else the rule.
    pub fn resolve<'a>(&'a self, rule: &'a Rule) -> &'a Rule {
        if let RuleKind::Reference(index) = rule.kind { &self.definitions[index] } else { rule }
    }

    /// Returns the properties of an object.
    pub fn fields(&self) -> &[FieldRule] {
        if let RuleKind::Record(record) = &self.root.kind { &record.fields } else { &[] }
    }

    /// Returns whether the result of a task can be wrong. Nobody reads a result that is declared as None.
    pub fn has_rules_for_result(&self, is_external: bool) -> bool {
        !matches!(self.root.kind, RuleKind::Any | RuleKind::Null) && (is_external || !self.root.is_plain())
    }
}

impl Rule {
    fn compile(schema: &Json, compilation: &Compilation<'_>) -> Result<Self, String> {
        Ok(Self {
            kind: kind_of(schema, compilation)?,
            is_lax: schema["x-lax"].as_bool(),
            is_unchecked: schema["x-unchecked"] == true,
            is_wrapped: schema["x-wrapped"] == true,
            is_as_sent: schema["x-as-sent"] == true,
            is_file: schema["contentEncoding"] == "base64",
            is_streamed: schema["x-streamed"] == true,
        })
    }

    /// Returns whether a text under this rule stands for bytes.
    pub fn takes_bytes(&self) -> bool {
        self.is_file || self.is_streamed || matches!(self.kind, RuleKind::Formatted(TextFormat::Bytes, _))
    }

    /// Returns whether the rule or a part of it `is_file`. References are not followed.
    fn has_files(&self) -> bool {
        match &self.kind {
            RuleKind::Union(members) => members.iter().any(Self::has_files),
            RuleKind::List(list) => list.other.has_files() || list.first.iter().any(Self::has_files),
            RuleKind::Map(map) => map.item.has_files(),
            RuleKind::Record(record) => record.fields.iter().any(|field| field.rule.has_files()),
            _ => self.is_file,
        }
    }

    /// Returns the members of a union; any other rule is its own only member.
    pub fn members(&self) -> &[Self] {
        if let RuleKind::Union(members) = &self.kind { members } else { std::slice::from_ref(self) }
    }

    /// Returns the members other than null.
    pub fn present_members(&self) -> impl Iterator<Item = &Self> {
        self.members().iter().filter(|it| !matches!(it.kind, RuleKind::Null))
    }

    /// Returns whether the rule names null among its values.
    pub fn is_optional(&self) -> bool {
        match &self.kind {
            RuleKind::Null => true,
            RuleKind::Choice(choices) => choices.contains(&Json::Null),
            RuleKind::Union(members) => members.iter().any(Self::is_optional),
            _ => false,
        }
    }

    /// Returns whether all its values other than null are strings.
    pub fn is_textual(&self) -> bool {
        match &self.kind {
            RuleKind::Null | RuleKind::Text { .. } | RuleKind::Formatted(..) | RuleKind::Decimal(_) => true,
            RuleKind::Choice(choices) => choices.iter().all(|it| it.is_string() || it.is_null()),
            RuleKind::Union(members) => members.iter().all(Self::is_textual),
            _ => false,
        }
    }

    /// Returns whether Python uses the values as they are in JSON.
    fn is_plain(&self) -> bool {
        match &self.kind {
            RuleKind::Any | RuleKind::Null | RuleKind::Bool => true,
            RuleKind::Integer(_) | RuleKind::Double(_) | RuleKind::Text { .. } => true,
            RuleKind::Union(members) => members.iter().all(Self::is_plain),
            RuleKind::List(list) => list.first.is_empty() && list.other.is_plain(),
            RuleKind::Map(map) => map.key.is_plain() && map.item.is_plain(),
            _ => false,
        }
    }
}

fn kind_of(schema: &Json, compilation: &Compilation<'_>) -> Result<RuleKind, String> {
    let part = |keyword: &str| Rule::compile(&schema[keyword], compilation);
    let parts =
        |keyword: &str| items(&schema[keyword]).map(|it| Rule::compile(it, compilation)).collect::<Result<_, _>>();
    let length = |noun: &str| LengthBounds {
        min: schema[format!("min{noun}")].as_u64().unwrap_or(0),
        max: schema[format!("max{noun}")].as_u64().unwrap_or(u64::MAX),
    };
    if let Some(reference) = schema["$ref"].as_str() {
        let index = reference.strip_prefix("#/$defs/").and_then(|name| compilation.indexes.get(name)).copied();
        return index.map(RuleKind::Reference).ok_or_else(|| format!("$ref {reference} is none of its $defs"));
    }
    if schema["anyOf"].is_array() {
        return parts("anyOf").map(RuleKind::Union);
    }
    if let Some(choices) = schema["enum"].as_array() {
        return Ok(RuleKind::Choice(choices.clone()));
    }
    let format = schema["format"].as_str().unwrap_or_default();
    Ok(match schema["type"].as_str().unwrap_or_default() {
        "null" => RuleKind::Null,
        "boolean" => RuleKind::Bool,
        "integer" => RuleKind::Integer(bounds_of(schema)),
        "number" => RuleKind::Double(bounds_of(schema)),
        "string" if format == "decimal" => RuleKind::Decimal(bounds_of(&schema["x-bounds"])),
        "string" => match TextFormat::from_name(format) {
            Some(format) => RuleKind::Formatted(format, format_bounds_of(&schema["x-format-bounds"])),
            None => RuleKind::Text {
                length: length("Length"),
                pattern: schema["pattern"].as_str().and_then(|pattern| pattern_of(pattern, compilation)),
                is_stripped: schema["x-stripped"] == true,
            },
        },
        "array" => RuleKind::List(Box::new(ListRule {
            first: parts("prefixItems")?,
            other: part("items")?,
            length: length("Items"),
            is_set: schema["uniqueItems"] == true,
        })),
        "object" if schema["properties"].is_object() => RuleKind::Record(record_of(schema, compilation)?),
        "object" => RuleKind::Map(Box::new(MapRule {
            key: part("propertyNames")?,
            item: part("additionalProperties")?,
            length: length("Properties"),
        })),
        _ => RuleKind::Any,
    })
}

fn items(json: &Json) -> impl Iterator<Item = &Json> {
    json.as_array().into_iter().flatten()
}

fn record_of(schema: &Json, compilation: &Compilation<'_>) -> Result<RecordRule, String> {
    let required: BTreeSet<&str> = items(&schema["required"]).filter_map(Json::as_str).collect();
    let fields = schema["properties"].as_object().into_iter().flatten().map(|(name, property)| {
        let rule = Rule::compile(property, compilation)?;
        let is_filled = !rule.is_unchecked && schema["x-own-defaults"] != true;
        Ok(FieldRule {
            name: name.clone(),
            is_required: required.contains(name.as_str()),
            aliases: items(&property["x-aliases"]).filter_map(Json::as_array).cloned().collect(),
            default: property.get("default").filter(|_| is_filled).map(Json::to_string),
            rule,
        })
    });
    Ok(RecordRule {
        fields: fields.collect::<Result<_, String>>()?,
        is_closed: schema["additionalProperties"] == false,
        keeps_unknown: schema["additionalProperties"].is_object(),
    })
}

fn bounds_of(schema: &Json) -> NumberBounds {
    let number = |keyword: &str| ExactNumber::parse(schema[keyword].to_string().trim_matches('"'));
    let limits =
        LIMITS.iter().filter_map(|&(name, allows, words)| Some(ValueLimit { bound: number(name)?, allows, words }));
    NumberBounds {
        // The bounds of 64 bits are dropped, because every integer that is read is checked against them anyway.
        limits: limits.filter(|it| !matches!(it.bound.to_integer(), Some(i64::MIN | i64::MAX))).collect(),
        step: number("multipleOf"),
        digits_max: schema["maxDigits"].as_u64(),
        places_max: schema["decimalPlaces"].as_u64(),
        is_finite: schema["x-finite"] == true || schema["x-bounds"]["x-finite"] == true,
    }
}

fn format_bounds_of(schema: &Json) -> FormatBounds {
    let limits = LIMITS.iter().filter_map(|&(name, allows, words)| {
        Some(ValueLimit { bound: schema[name].as_str()?.to_owned(), allows, words })
    });
    FormatBounds {
        limits: limits.collect(),
        has_zone: schema["hasZone"].as_bool(),
        uuid_version: schema["version"].as_u64(),
    }
}

/// Compiles a pattern with the engine of Pydantic. A pattern that the engine refuses, such as a look-ahead, is left to
/// the worker.
fn pattern_of(pattern: &str, compilation: &Compilation<'_>) -> Option<TextPattern> {
    let budget = compilation.patterns_left.get();
    if budget.count == 0 || pattern.len() > budget.text_bytes {
        return None;
    }
    compilation.patterns_left.set(PatternBudget { count: budget.count - 1, ..budget });
    let size = positions(&regex_syntax::parse(pattern).ok()?);
    let regex = regex::RegexBuilder::new(pattern).size_limit(budget.compiled_bytes).build().ok()?;
    Some(TextPattern { regex, size })
}

fn positions(hir: &Hir) -> u64 {
    match hir.kind() {
        HirKind::Literal(literal) => literal.0.len() as u64,
        HirKind::Repetition(it) => positions(&it.sub).saturating_mul(it.max.unwrap_or(it.min).max(1).into()),
        HirKind::Capture(it) => positions(&it.sub),
        HirKind::Concat(parts) | HirKind::Alternation(parts) => {
            parts.iter().map(positions).fold(1, u64::saturating_add)
        }
        HirKind::Empty | HirKind::Class(_) | HirKind::Look(_) => 1,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn compiled_patterns(pattern: &str, copies: usize, budget: PatternBudget) -> usize {
        let members = vec![json!({"type": "string", "pattern": pattern}); copies];
        let schema = Schema::compile(&json!({"anyOf": members}), &Json::Null, budget).unwrap();
        schema.root.members().iter().filter(|it| matches!(it.kind, RuleKind::Text { pattern: Some(_), .. })).count()
    }

    /// 03/E-6307.
    #[test]
    fn a_caller_gets_only_a_few_small_patterns() {
        let iban = r"^[A-Z]{2}\d{2}\w+$";
        assert_eq!(compiled_patterns(iban, 20, PatternBudget::DEFINITION), 20);
        assert_eq!(compiled_patterns(iban, 20, PatternBudget::CALLER), 16);
        assert_eq!(compiled_patterns(iban, 20, PatternBudget::NONE), 0);
        for large in [r"\w{50}", &"a".repeat(300)] {
            assert_eq!(compiled_patterns(large, 1, PatternBudget::DEFINITION), 1);
            assert_eq!(compiled_patterns(large, 1, PatternBudget::CALLER), 0);
        }
    }
}
