//! Gives the result of a child run, or a value with its sender's schema, the receiver's field names (03/E-5441, E-6305).
//!
//! The *writer* and the *reader* of a value may come from releases between which a field was renamed. If
//! either side has the other's name as an alias, the field gets the reader's name.
//!
//! Renaming follows records, lists and maps, which may be optional, but no tuples or other unions. Python's
//! `_definitions/compatibility.py` requires a new major version for a field that is renamed anywhere else.

use serde_json::Value as Json;

use super::{
    data::{Content, Data, quoted},
    rule::{FieldRule, Rule, RuleKind, Schema},
    wire,
};
use crate::{
    pb::{VariableValue, variable_value::Value},
    spec::CompiledWfSpec,
};

/// Renames the fields in a result of `child` for `parent`, including those that its type notes and masks name.
pub(crate) fn apply(result: &mut VariableValue, child: &CompiledWfSpec, parent: &CompiledWfSpec) {
    let writer = child.schemas().and_then(|schemas| schemas.result.as_ref());
    let reader = parent.schemas().and_then(|schemas| schemas.child_results.get(&child.id.name));
    let Some((writer, reader)) = writer.zip(reader) else { return };
    if writer.digest == reader.digest || !(has_aliases(writer) || has_aliases(reader)) {
        return;
    }
    if let Some(rules) = RulePair::new((writer, &writer.root), (reader, &reader.root)) {
        rules.rename_value(result);
        rules.rename_notes(&mut result.type_notes);
    }
}

/// Renames the fields of a value that was written by the schema `writer`. Returns the first field that the reader's
/// class of the same name lacks, and that differs from the writer's default.
pub(super) fn apply_to_sent(value: &mut VariableValue, writer: &Schema, reader: RuleInSchema<'_>) -> Option<String> {
    let rules = RulePair::new((writer, &writer.root), reader)?;
    let dropped = wire::text_of(value).and_then(|text| rules.dropped_field(&Data::parse(&text)?));
    if has_aliases(writer) || has_aliases(reader.0) {
        rules.rename_value(value);
        rules.rename_notes(&mut value.type_notes);
    }
    dropped
}

fn has_aliases(schema: &Schema) -> bool {
    schema.definitions.iter().chain([&schema.root]).any(|rule| match &rule.kind {
        RuleKind::Record(record) => record.fields.iter().any(|field| !field.aliases.is_empty()),
        _ => false,
    })
}

/// Returns the reader's field for a field of the writer.
fn counterpart<'a>(field: &FieldRule, written: &[FieldRule], read: &'a [FieldRule]) -> Option<&'a FieldRule> {
    read.iter().find(|other| other.name == field.name).or_else(|| {
        let mut unwritten = read.iter().filter(|other| written.iter().all(|own| own.name != other.name));
        unwritten.find(|other| other.names().any(|name| field.names().any(|own| own == name)))
    })
}

/// A rule with the schema that has its definitions.
type RuleInSchema<'a> = (&'a Schema, &'a Rule);

/// Returns the only alternative of a rule other than null.
fn only_member((schema, rule): RuleInSchema<'_>) -> Option<RuleInSchema<'_>> {
    let mut members = schema.resolve(rule).present_members();
    let first = members.next()?;
    (members.next().is_none() && !rule.is_wrapped).then(|| (schema, schema.resolve(first)))
}

/// The rules by which a part of the result is written and read.
#[derive(Clone, Copy)]
struct RulePair<'a> {
    writer: RuleInSchema<'a>,
    reader: RuleInSchema<'a>,
}

impl<'a> RulePair<'a> {
    fn new(writer: RuleInSchema<'a>, reader: RuleInSchema<'a>) -> Option<Self> {
        Some(Self { writer: only_member(writer)?, reader: only_member(reader)? })
    }

    fn inner(self, writer: &'a Rule, reader: &'a Rule) -> Option<Self> {
        Self::new((self.writer.0, writer), (self.reader.0, reader))
    }

    /// Returns the rules of the items of a list or a map.
    fn item(self) -> Option<Self> {
        match (&self.writer.1.kind, &self.reader.1.kind) {
            (RuleKind::List(written), RuleKind::List(read)) if written.first.is_empty() && read.first.is_empty() => {
                self.inner(&written.other, &read.other)
            }
            (RuleKind::Map(written), RuleKind::Map(read)) => self.inner(&written.item, &read.item),
            _ => None,
        }
    }

    /// Returns the reader's name and the rules of a field, a key or an index.
    fn member(self, name: &str) -> (String, Option<Self>) {
        if let (RuleKind::Record(written), RuleKind::Record(read)) = (&self.writer.1.kind, &self.reader.1.kind)
            && let Some(field) = written.fields.iter().find(|field| field.name == name)
            && let Some(other) = counterpart(field, &written.fields, &read.fields)
        {
            return (other.name.clone(), self.inner(&field.rule, &other.rule));
        }
        (name.to_owned(), self.item())
    }

    fn dropped_field(self, data: &Data<'_>) -> Option<String> {
        match &data.content {
            Content::Items(items) => items.iter().find_map(|item| self.item()?.dropped_field(item)),
            Content::Members(members) => members.iter().find_map(|(name, member)| {
                let inner = || self.member(name).1?.dropped_field(member);
                self.drops(name, member).then(|| name.to_string()).or_else(inner)
            }),
            _ => None,
        }
    }

    /// Returns whether a member of an object is a field that only the writer has, and that is not at its default.
    fn drops(self, name: &str, member: &Data<'_>) -> bool {
        let (RuleKind::Record(written), RuleKind::Record(read)) = (&self.writer.1.kind, &self.reader.1.kind) else {
            return false;
        };
        let Some(field) = written.fields.iter().find(|field| field.name == name) else { return false };
        if read.keeps_unknown || self.reader.1.is_unchecked || read.reads(name) {
            return false;
        }
        // A class of another name may read only a part of the record on purpose.
        let is_same_class = self.writer.0.class_name(self.writer.1) == self.reader.0.class_name(self.reader.1);
        is_same_class && !field.has_default(member) && counterpart(field, &written.fields, &read.fields).is_none()
    }

    fn rename_value(self, value: &mut VariableValue) {
        match (&mut value.value, self.item()) {
            (Some(Value::JsonObj(text) | Value::JsonArr(text)), _) => {
                let renamed = Data::parse(text).map(|data| renamed_text(&data, Some(self)));
                if let Some(renamed) = renamed {
                    *text = renamed;
                }
            }
            (Some(Value::Array(array)), Some(rules)) => {
                array.items.iter_mut().for_each(|item| rules.rename_value(item))
            }
            (Some(Value::Map(map)), Some(rules)) => {
                for item in map.entries.iter_mut().filter_map(|entry| entry.value.as_mut()) {
                    rules.rename_value(item);
                }
            }
            _ => {}
        }
    }

    /// Rewrites the lines that name a renamed field. Python's `_values/notes/format.py` describes their keys.
    fn rename_notes(self, notes: &mut Vec<u8>) {
        let Some((kind, lines)) = notes.split_first() else { return };
        let renamed_line = |line: &[u8]| {
            let Ok(written) = serde_json::from_slice::<Json>(line) else { return line.to_vec() };
            let mut note = written.clone();
            self.rename_note(&mut note);
            if note == written { line.to_vec() } else { note.to_string().into_bytes() }
        };
        let lines: Vec<Vec<u8>> = lines.split(|byte| *byte == b'\n').map(renamed_line).collect();
        *notes = [vec![*kind], lines.join(&b'\n')].concat();
    }

    fn rename_note(self, note: &mut Json) {
        for (key, content) in note.as_object_mut().into_iter().flatten() {
            match (key.as_str(), content) {
                ("hints", inner) => self.rename_note(inner),
                ("parts" | "own", Json::Object(members)) => {
                    for (name, mut inner) in std::mem::take(members) {
                        let (name, rules) = self.member(&name);
                        if let Some(rules) = rules {
                            rules.rename_note(&mut inner);
                        }
                        members.insert(name, inner);
                    }
                }
                ("each", Json::Array(notes)) => {
                    if let Some(rules) = self.item() {
                        notes.iter_mut().for_each(|inner| rules.rename_note(inner));
                    }
                }
                ("unset", Json::Array(names)) => names.chunks_mut(1).for_each(|path| self.rename_path(path)),
                ("masked", Json::Array(paths)) => {
                    paths.iter_mut().filter_map(Json::as_array_mut).for_each(|path| self.rename_path(path));
                }
                _ => {}
            }
        }
    }

    /// Renames the steps of a path, which passes through lists without a step for their items.
    fn rename_path(self, path: &mut [Json]) {
        let mut rules = Some(self);
        for step in path {
            let mut nested = std::iter::successors(rules, |list| list.item()).take(NESTED_LISTS_MAX);
            let object = nested.find(|rules| !matches!(rules.writer.1.kind, RuleKind::List(_)));
            let (Some(object), Json::String(name)) = (object, step) else { return };
            (*name, rules) = object.member(name);
        }
    }
}

/// Ends the search in a schema whose list contains itself. No annotation nests so many lists.
const NESTED_LISTS_MAX: usize = 128;

/// Returns the text of data with the reader's names. Numbers keep their digits.
fn renamed_text(data: &Data<'_>, rules: Option<RulePair<'_>>) -> String {
    match (&data.content, rules) {
        (Content::Items(items), Some(rules)) => {
            let texts: Vec<String> = items.iter().map(|item| renamed_text(item, rules.item())).collect();
            format!("[{}]", texts.join(","))
        }
        (Content::Members(members), Some(rules)) => {
            let texts = members.iter().map(|(name, member)| {
                let (name, rules) = rules.member(name);
                format!("{}:{}", quoted(&name), renamed_text(member, rules))
            });
            format!("{{{}}}", texts.collect::<Vec<_>>().join(","))
        }
        _ => data.raw.to_owned(),
    }
}
