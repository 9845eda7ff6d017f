//! Checks JSON against the rules of a schema, and writes its stored encoding.
//!
//! The reader imitates the two ways in which a worker reads a value: Pydantic inside Pydantic models, and elsewhere the
//! SDK's *converter* (`_values/converter/`). A *part* is the value or any item or field inside it. `scalars.rs` reads
//! single values, and `records.rs` objects with fields. No refusal quotes a value, because it may be masked.
//!
//! `Reader::read` walks the rule and the data together, and appends the encoding of each part to `reading.text`. If a
//! part does not fit, its text is removed again, and the [`Strictness`] decides what follows: `Strict` and `Lax` refuse
//! the value, while `Python` and `Bounds` copy the part as it came, unless the mismatch is of the kind that they check.
//! The members of a union are tried on an empty buffer (`read_separately`), and only the chosen encoding is written.

mod records;
mod scalars;

use std::collections::BTreeSet;

use serde_json::{Map, Value as Json, json};

pub(super) use self::{records::has_alias, scalars::lax_bool};
use super::{
    data::{Content, Data, quoted},
    decimal::ExactNumber,
    rule::{LengthBounds, ListRule, MapRule, Rule, RuleKind, Schema},
};
use crate::{MachineVersion, blobs::name::BlobName, version::BLOBS, version::STRICT_SCHEMAS};

/// The budget of steps for any value, and the further steps for each of its bytes. A step is the visit of a part or a
/// field. Only nested unions whose members look the same can exceed the budget.
const STEPS_MIN: usize = 200_000;
const STEPS_PER_BYTE: usize = 8;

/// Budget for matching patterns: the sum, over all texts in a value, of their bytes times the size of their patterns.
const PATTERN_STEPS_MAX: u64 = 1 << 25;

/// Maximum number of rules inside each other. JSON has 64 levels, each with a union, a reference and a record.
const DEPTH_MAX: usize = 256;

/// The reason why a value is refused.
#[derive(Debug)]
pub struct Mismatch {
    /// The way to the wrong part, the innermost step first.
    pub path: Vec<MismatchStep>,
    /// What follows "it" in a sentence: "must be at least 1".
    pub allowed: String,
    /// Whether Python's converter raises an exception for the value. Only such a mismatch refuses a value under
    /// [`Strictness::Python`]. A mismatch that `Reader::read` passes on gets the flag, so outer parts pass it on too.
    is_unreadable: bool,
    /// Whether the value has the right type, but breaks a bound or a pattern.
    pub is_out_of_bounds: bool,
    /// Whether the value is none of the choices of an enum.
    pub is_unknown_choice: bool,
}

#[derive(Debug)]
pub enum MismatchStep {
    /// A field of the schema, or a position.
    Name(String),
    /// A key of a map, which is a part of the value.
    Key(String),
}

impl Mismatch {
    pub fn new(allowed: impl Into<String>) -> Self {
        let allowed = allowed.into();
        Self { path: Vec::new(), allowed, is_unreadable: false, is_out_of_bounds: false, is_unknown_choice: false }
    }

    pub fn out_of_bounds(allowed: impl Into<String>) -> Self {
        Self { is_out_of_bounds: true, ..Self::new(allowed) }
    }

    /// Returns the refusal of a decimal that the server would round, because it cannot rewrite the value.
    pub fn long_number() -> Self {
        Self::new("must have decimal numbers of more than 15 digits as text")
    }

    pub fn inside(mut self, name: impl ToString) -> Self {
        self.path.push(MismatchStep::Name(name.to_string()));
        self
    }

    /// Returns whether the path begins with this field.
    pub fn is_inside(&self, field: &str) -> bool {
        matches!(self.path.last(), Some(MismatchStep::Name(name)) if name == field)
    }

    fn unreadable(self) -> Self {
        Self { is_unreadable: true, ..self }
    }
}

/// How strictly a part is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Strictness {
    /// As Pydantic's strict mode reads JSON.
    Strict,
    /// With Pydantic's conversions.
    Lax,
    /// As Python passes its own values: nothing is checked that the converter does not convert.
    Python,
    /// Only the bounds and patterns of the parts that have their declared type.
    Bounds,
}

/// What becomes of the fields that a value omits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Defaults {
    Filled,
    /// They stay omitted, because another version may read the value (03/E-6306).
    Omitted,
}

/// The stored encoding of a value.
#[derive(Default)]
pub struct StoredEncoding {
    pub text: String,
    /// Whether it differs from the value in more than space and the order of fields.
    pub is_changed: bool,
    /// Whether a decimal came as a number with more digits than a double has.
    pub has_long_number: bool,
    /// Whether NaN or an infinity has become null, so that the value depends on its note in `unset_fields`.
    pub has_special_float: bool,
    /// The type note that names the omitted fields of models whose defaults were filled in (03/E-2204). While a value
    /// is being read, it is the note of the latest part.
    pub unset_fields: Option<Json>,
}

struct Reader<'a> {
    schema: &'a Schema,
    /// The encoding that has been written so far.
    reading: StoredEncoding,
    /// The remaining budget of steps; `None` once it is used up.
    steps: Option<usize>,
    /// The remaining budget for matching patterns.
    pattern_steps: u64,
    depth: usize,
    /// Set while the reader only tests whether a rival member of a union fits. Inner unions are then not checked for
    /// ambiguity, which would double the work at each level.
    is_probing: bool,
    /// Whether rules with `is_unchecked`, whose values a validator of the user judges, are applied too.
    follows_hints: bool,
    defaults: Defaults,
    /// Whether a float may be a text such as `NaN`. A whole value cannot, because null has no type notes.
    accepts_special_floats: bool,
    version: MachineVersion,
}

/// Returns the stored encoding of data under a rule of a schema.
///
/// # Errors
/// The first part that does not fit.
pub fn read(
    schema: &Schema,
    rule: &Rule,
    data: &Data<'_>,
    strictness: Strictness,
    defaults: Defaults,
    version: MachineVersion,
) -> Result<StoredEncoding, Mismatch> {
    let mut reader = Reader::new(schema, data, defaults, version);
    reader.accepts_special_floats =
        schema.has_special_floats(version) && strictness == Strictness::Strict && data.text().is_none();
    reader.read_whole(rule, data, strictness)
}

/// Checks data strictly, and takes no text such as `NaN` for a float.
///
/// # Errors
/// The first part that does not fit.
pub fn check_without_special_floats(
    (schema, rule): (&Schema, &Rule),
    data: &Data<'_>,
    version: MachineVersion,
) -> Result<(), Mismatch> {
    Reader::new(schema, data, Defaults::Omitted, version).read_whole(rule, data, Strictness::Strict).map(drop)
}

impl<'a> Reader<'a> {
    fn new(schema: &'a Schema, data: &Data<'_>, defaults: Defaults, version: MachineVersion) -> Self {
        Self {
            schema,
            reading: StoredEncoding { text: String::with_capacity(data.raw.len()), ..StoredEncoding::default() },
            steps: Some(STEPS_MIN + STEPS_PER_BYTE * data.raw.len()),
            pattern_steps: PATTERN_STEPS_MAX,
            depth: 0,
            is_probing: false,
            follows_hints: false,
            defaults,
            accepts_special_floats: false,
            version,
        }
    }

    fn read_whole(mut self, rule: &Rule, data: &Data<'_>, strictness: Strictness) -> Result<StoredEncoding, Mismatch> {
        let outcome = self.read(rule, data, strictness);
        // A union or a lenient strictness may have swallowed the error of an exhausted budget, so it is checked again.
        self.spend(0).and(outcome).map(|()| self.reading)
    }

    fn spend(&mut self, steps: usize) -> Result<(), Mismatch> {
        self.steps = self.steps.and_then(|left| left.checked_sub(steps));
        self.steps.map(drop).ok_or_else(|| Mismatch::new("must be simpler: checking it would take too long"))
    }

    fn write(&mut self, text: &str) {
        self.reading.text.push_str(text);
    }

    fn copy(&mut self, data: &Data<'_>) -> Result<(), Mismatch> {
        self.write(data.raw);
        self.spend(data.raw.len() / 64)
    }

    /// Moves the note of the part that was just read to those of its container.
    fn take_note(&mut self, key: impl ToString, notes: &mut Map<String, Json>) {
        if let Some(note) = self.reading.unset_fields.take() {
            notes.insert(key.to_string(), note);
        }
    }

    /// Gives a container or a record the notes of its parts, and the names of its own omitted fields.
    fn set_note(&mut self, parts: Map<String, Json>, unset: Vec<&str>) {
        self.reading.unset_fields = match (parts.is_empty(), unset.is_empty()) {
            (true, true) => None,
            (true, false) => Some(json!({"unset": unset})),
            (false, true) => Some(json!({"parts": parts})),
            (false, false) => Some(json!({"unset": unset, "parts": parts})),
        };
    }

    /// Writes the comma before a part of an array or an object, unless it is the first.
    fn separate(&mut self) {
        if !self.reading.text.ends_with(['[', '{']) {
            self.write(",");
        }
    }

    fn read(&mut self, rule: &Rule, data: &Data<'_>, outer: Strictness) -> Result<(), Mismatch> {
        self.spend(if self.depth < DEPTH_MAX { 1 } else { usize::MAX })?;
        if rule.takes_bytes() && self.version.is_at_least(BLOBS) && data.text().and_then(BlobName::parse).is_some() {
            let refusal = || Mismatch::new("is an uploaded file, which only a durable.File can take");
            return if rule.is_streamed { self.copy(data) } else { Err(refusal()) };
        }
        if rule.is_unchecked && !self.follows_hints {
            return self.read_unchecked(rule, data, outer);
        }
        if outer == Strictness::Python && matches!(data.content, Content::Null) {
            return self.copy(data);
        }
        let strictness = rule.is_lax.map_or(outer, |is_lax| if is_lax { Strictness::Lax } else { Strictness::Strict });
        let start = self.reading.text.len();
        self.depth += 1;
        let outcome = match (&rule.kind, &data.content) {
            (RuleKind::Any, _) => self.copy(data),
            (RuleKind::Reference(_), _) => self.read(self.schema.resolve(rule), data, strictness),
            (RuleKind::Union(members), _) => self.read_union(members, data, strictness),
            (RuleKind::List(list), Content::Items(items)) => self.read_list(list, items, strictness),
            (RuleKind::List(_), _) => Err(Mismatch::new("must be an array")),
            (RuleKind::Map(map), Content::Members(members)) => self.read_map(map, members, strictness),
            (RuleKind::Record(record), Content::Members(members)) => {
                self.read_record(record, members, strictness, rule.is_lax.is_some())
            }
            (RuleKind::Map(_) | RuleKind::Record(_), _) => Err(Mismatch::new("must be an object")),
            (kind, _) => self.read_scalar(kind, data, strictness),
        };
        self.depth -= 1;
        let Err(mismatch) = outcome else { return Ok(()) };
        self.reading.text.truncate(start);
        self.reading.unset_fields = None;
        match strictness {
            Strictness::Python if !mismatch.is_unreadable => self.copy(data),
            Strictness::Bounds if !mismatch.is_out_of_bounds => self.copy(data),
            _ => Err(mismatch.unreadable()),
        }
    }

    /// Copies a part that a validator gets as it is, unless storing it would round a decimal (03/E-1379).
    fn read_unchecked(&mut self, rule: &Rule, data: &Data<'_>, strictness: Strictness) -> Result<(), Mismatch> {
        if self.version.is_at_least(STRICT_SCHEMAS) && matches!(strictness, Strictness::Strict | Strictness::Lax) {
            self.follows_hints = true;
            let is_rounded = self.read_separately(rule, data, strictness).is_ok_and(|it| it.has_long_number);
            self.follows_hints = false;
            if is_rounded {
                return Err(Mismatch::long_number());
            }
        }
        self.copy(data)
    }

    /// Reads data as the member that the converter or Pydantic chooses.
    ///
    /// A *single* value, which is no array or object, stays as it is if any member takes it unchanged. Otherwise, the
    /// members are tried in the order of their distance from the data, and the first that fits is written. If none
    /// fits, the refusal is the first mismatch inside a member (`inner`), or else lists what each member allows.
    fn read_union(&mut self, members: &[Rule], data: &Data<'_>, strictness: Strictness) -> Result<(), Mismatch> {
        let is_single = !matches!(data.content, Content::Items(_) | Content::Members(_));
        if is_single && members.iter().any(|member| self.takes_unchanged(member, data)) {
            return Ok(());
        }
        let mut present = members.iter().filter(|it| !matches!(it.kind, RuleKind::Null));
        // `only` is set for a union like `int | None`, which has just one member other than null.
        let only = present.next().filter(|_| present.next().is_none());
        if strictness == Strictness::Bounds {
            return match only {
                Some(member) => self.read(member, data, strictness),
                None => self.read_union(members, data, Strictness::Strict),
            };
        }
        let may_be_ambiguous = only.is_none() && (is_single || strictness == Strictness::Lax);
        let mut ranked = Vec::with_capacity(members.len());
        for member in members {
            ranked.push((self.distance(member, data)?, member));
        }
        ranked.sort_by_key(|(distance, _)| *distance);
        let mut reasons: Vec<String> = Vec::new();
        let (mut inner, mut is_out_of_bounds) = (None, false);
        let mut is_unknown_choice = false;
        for (position, &(distance, member)) in ranked.iter().enumerate() {
            // After a record has failed in a field, the converter tries no other member. Pydantic (lax) goes on with
            // all members that have the right tags and fields.
            if inner.is_some() && (strictness != Strictness::Lax || !distance.is_possible()) {
                break;
            }
            let outcome = self.read_separately(member, data, strictness);
            is_out_of_bounds |= outcome.as_ref().is_err_and(|it| it.is_out_of_bounds);
            is_unknown_choice |= outcome.as_ref().is_err_and(|mismatch| mismatch.is_unknown_choice);
            match outcome {
                Ok(encoding) => {
                    let others = ranked.iter().enumerate().filter(|(at, it)| *at != position && it.0.is_possible());
                    let rivals = others.filter(|_| may_be_ambiguous).map(|(at, it)| (it.1, at > position));
                    return self.write_member(&encoding, data, rivals, strictness);
                }
                Err(mismatch) if !mismatch.path.is_empty() => inner = inner.or(Some(mismatch)),
                Err(mismatch) if !reasons.contains(&mismatch.allowed) => reasons.push(mismatch.allowed),
                Err(_) => {}
            }
        }
        let allowed = reasons.join(", or ").replace(", or must be ", ", or ");
        let inner = inner.map(|it| self.with_all_tags(members, data, it));
        Err(inner.unwrap_or(Mismatch {
            path: Vec::new(),
            allowed,
            is_unreadable: true,
            is_out_of_bounds,
            is_unknown_choice,
        }))
    }

    /// Returns the stored encoding of a part without writing it.
    fn read_separately(
        &mut self,
        rule: &Rule,
        data: &Data<'_>,
        strictness: Strictness,
    ) -> Result<StoredEncoding, Mismatch> {
        let outer = std::mem::take(&mut self.reading);
        let outcome = self.read(rule, data, strictness);
        let encoding = std::mem::replace(&mut self.reading, outer);
        outcome.map(|()| encoding)
    }

    /// Writes the encoding that a member of a union gives to data.
    ///
    /// The `rivals` are the other members that might fit. If a rival accepts the data or that encoding, the change
    /// could decide which member the worker chooses, so the data stays as it came (03/E-1356). The flag with each rival
    /// says whether it has yet to be tried with the data.
    fn write_member<'r>(
        &mut self,
        encoding: &StoredEncoding,
        data: &Data<'_>,
        rivals: impl Iterator<Item = (&'r Rule, bool)>,
        strictness: Strictness,
    ) -> Result<(), Mismatch> {
        let mut rivals = rivals.filter(|(rival, _)| !matches!(rival.kind, RuleKind::Null)).peekable();
        if encoding.is_changed && strictness != Strictness::Python && !self.is_probing && rivals.peek().is_some() {
            self.spend(encoding.text.len() / 64)?;
            let stored = Data::parse(&encoding.text);
            self.is_probing = true;
            let is_ambiguous = rivals.any(|(rival, is_untried)| {
                (is_untried && self.read_separately(rival, data, strictness).is_ok())
                    || stored.as_ref().is_some_and(|it| self.read_separately(rival, it, strictness).is_ok())
            });
            self.is_probing = false;
            if is_ambiguous {
                return if encoding.has_long_number { Err(Mismatch::long_number()) } else { self.copy(data) };
            }
        }
        self.write(&encoding.text);
        self.reading.is_changed |= encoding.is_changed;
        self.reading.has_long_number |= encoding.has_long_number;
        self.reading.has_special_float |= encoding.has_special_float;
        self.reading.unset_fields.clone_from(&encoding.unset_fields);
        Ok(())
    }

    /// Copies a single value if a rule needs no conversion for it, and returns whether the value was copied.
    fn takes_unchanged(&mut self, rule: &Rule, data: &Data<'_>) -> bool {
        let is_taken = self.read_separately(rule, data, Strictness::Strict).is_ok_and(|it| it.text == data.raw);
        if is_taken {
            self.write(data.raw);
        }
        is_taken
    }

    fn read_list(&mut self, list: &ListRule, items: &[Data<'_>], strictness: Strictness) -> Result<(), Mismatch> {
        let (mut seen, mut count) = (BTreeSet::new(), 0);
        let mut notes = Map::new();
        self.write("[");
        for (index, item) in items.iter().enumerate() {
            let before = self.reading.text.len();
            self.separate();
            let start = self.reading.text.len();
            self.read(list.first.get(index).unwrap_or(&list.other), item, strictness).map_err(|it| it.inside(index))?;
            self.take_note(count, &mut notes);
            if list.is_set && !seen.insert(self.identity(&list.other, &self.reading.text[start..])) {
                self.reading.text.truncate(before);
                self.reading.is_changed = true;
            } else {
                count += 1;
            }
        }
        self.write("]");
        self.set_note(notes, Vec::new());
        check_length(count, list.length, "item")
    }

    /// Returns a text that is the same for the items that a set takes as one, such as 1.0 and 1.00.
    fn identity(&self, rule: &Rule, stored: &str) -> String {
        let is_number = |it: &Rule| matches!(it.kind, RuleKind::Decimal(_) | RuleKind::Double(_)) && !it.is_unchecked;
        let by_value =
            self.version.is_at_least(STRICT_SCHEMAS) && !rule.is_unchecked && rule.present_members().all(is_number);
        let number = by_value.then(|| ExactNumber::parse(stored.trim_matches('"'))).flatten();
        number.map_or_else(|| stored.to_owned(), |it| it.identity())
    }

    fn read_map(
        &mut self,
        map: &MapRule,
        members: &records::Members<'_>,
        strictness: Strictness,
    ) -> Result<(), Mismatch> {
        let mut notes = Map::new();
        self.write("{");
        for (key, item) in members {
            self.separate();
            let (raw, content) = (quoted(key), Content::Text(key.as_ref().into()));
            self.read(&map.key, &Data { raw: &raw, content }, strictness)
                .map_err(|it| Mismatch { allowed: format!("has a key that {}", it.allowed), ..it })?;
            self.write(":");
            self.read(&map.item, item, strictness).map_err(|mut mismatch| {
                mismatch.path.push(MismatchStep::Key(key.chars().take(100).collect()));
                mismatch
            })?;
            self.take_note(key, &mut notes);
        }
        self.write("}");
        self.set_note(notes, Vec::new());
        check_length(members.len(), map.length, "key")
    }
}

fn check_length(length: usize, bounds: LengthBounds, noun: &str) -> Result<(), Mismatch> {
    let (words, bound) = match length as u64 {
        length if length < bounds.min => ("at least", bounds.min),
        length if length > bounds.max => ("at most", bounds.max),
        _ => return Ok(()),
    };
    Err(Mismatch::out_of_bounds(format!("must have {words} {bound} {noun}{}", if bound == 1 { "" } else { "s" })))
}
