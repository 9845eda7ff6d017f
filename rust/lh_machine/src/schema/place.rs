//! Follows a value through its schema without checking it, and finds the rules that may apply to each of its parts.

use super::{
    data::{Content, Data},
    decimal::ExactNumber,
    reader::{has_alias, lax_bool},
    rule::{FieldRule, RecordRule, Rule, RuleKind, Schema},
};

/// The alternatives that a schema has for one part of a value, without unions and references.
pub(super) struct Place<'a> {
    schema: &'a Schema,
    alternatives: Vec<&'a Rule>,
    /// Number of Pydantic's root models around the part. JSON does not show them, but type notes do.
    pub root_models: usize,
}

impl<'a> Place<'a> {
    pub fn new(schema: &'a Schema, rules: impl IntoIterator<Item = &'a Rule>) -> Self {
        let mut place = Self { schema, alternatives: Vec::new(), root_models: 0 };
        let mut pending: Vec<&Rule> = rules.into_iter().collect();
        let mut seen: Vec<&Rule> = Vec::new();
        while let Some(rule) = pending.pop() {
            if seen.iter().any(|other| std::ptr::eq(*other, rule)) {
                continue;
            }
            seen.push(rule);
            place.root_models += usize::from(rule.is_lax.is_some() && !matches!(rule.kind, RuleKind::Record(_)));
            match &rule.kind {
                RuleKind::Null => {}
                RuleKind::Reference(_) => pending.push(schema.resolve(rule)),
                RuleKind::Union(members) => pending.extend(members),
                _ => place.alternatives.push(rule),
            }
        }
        place
    }

    /// Returns whether the schema says nothing about the part.
    pub fn is_empty(&self) -> bool {
        self.alternatives.iter().all(|rule| matches!(rule.kind, RuleKind::Any))
    }

    /// Returns whether a text at this place can only be the `bytes` of a model.
    pub fn is_file(&self) -> bool {
        self.reads_text_only_as(|rule| rule.is_file)
    }

    /// Returns whether a text at this place can only be a decimal that no code of the user reads first.
    pub fn is_decimal(&self) -> bool {
        self.reads_text_only_as(|rule| matches!(rule.kind, RuleKind::Decimal(_)) && !rule.is_unchecked)
    }

    fn reads_text_only_as(&self, is_meant: fn(&Rule) -> bool) -> bool {
        let takes_text = |rule: &&&Rule| rule.is_textual() || matches!(rule.kind, RuleKind::Any);
        let mut textual = self.alternatives.iter().filter(takes_text).peekable();
        textual.peek().is_some() && textual.all(|rule| is_meant(rule))
    }

    /// Drops the records that an object contradicts by a tag, unless that would leave no alternative.
    pub fn narrowed_to(mut self, object: &Data<'_>) -> Self {
        let is_possible = |rule: &&Rule| match &rule.kind {
            RuleKind::Record(record) => !record.fields.iter().any(|field| has_other_tag(object, field)),
            _ => true,
        };
        if self.alternatives.len() > 1 && self.alternatives.iter().any(is_possible) {
            self.alternatives.retain(is_possible);
        }
        self
    }

    /// Returns the records that may read an object; none if a map, or code of the user, may accept any key.
    pub fn records_with_fixed_fields(&self) -> Vec<&'a RecordRule> {
        let mut records = Vec::new();
        for rule in &self.alternatives {
            match &rule.kind {
                RuleKind::Record(record) if !rule.is_unchecked && !record.keeps_unknown => records.push(record),
                RuleKind::Record(_) | RuleKind::Map(_) | RuleKind::Any => return Vec::new(),
                _ => {}
            }
        }
        records
    }

    /// Returns the place of an item of an array.
    pub fn item(&self, index: usize) -> Self {
        let rules = self.alternatives.iter().filter_map(|rule| match &rule.kind {
            RuleKind::List(list) => Some(list.first.get(index).unwrap_or(&list.other)),
            RuleKind::Any => Some(*rule),
            _ => None,
        });
        Self::new(self.schema, rules)
    }

    /// Returns the place of a member of an object.
    pub fn member(&self, key: &str) -> Self {
        let rules = self.alternatives.iter().filter_map(|rule| match &rule.kind {
            RuleKind::Record(record) => field_named(record, key).map(|field| &field.rule),
            RuleKind::Map(map) => Some(&map.item),
            RuleKind::Any => Some(*rule),
            _ => None,
        });
        Self::new(self.schema, rules)
    }

    /// Like [`Self::member`], for the first of several names that the schema knows.
    pub fn member_named(&self, names: &[&str]) -> Self {
        let known = names.iter().map(|name| self.member(name)).find(|place| !place.is_empty());
        known.unwrap_or_else(|| Self::new(self.schema, []))
    }

    /// Returns the fields that have a key as their name or alias, one of each record.
    pub fn fields_named(&self, key: &str) -> impl Iterator<Item = &'a FieldRule> {
        self.alternatives.iter().filter_map(move |rule| match &rule.kind {
            RuleKind::Record(record) => field_named(record, key),
            _ => None,
        })
    }

    /// Returns whether data has the kind of the values at this place. Its parts and its bounds do not count, and a
    /// number may be a text.
    pub fn has_kind_of(&self, data: &Data<'_>) -> bool {
        self.alternatives.iter().any(|rule| match (&rule.kind, &data.content) {
            _ if rule.is_unchecked => true,
            (RuleKind::Any, _) | (RuleKind::List(_), Content::Items(_)) => true,
            (RuleKind::Map(_) | RuleKind::Record(_), Content::Members(_)) => true,
            (RuleKind::List(_) | RuleKind::Map(_) | RuleKind::Record(_), _) => false,
            (_, Content::Items(_) | Content::Members(_) | Content::Null) => false,
            (RuleKind::Integer(_) | RuleKind::Double(_) | RuleKind::Decimal(_), _) => {
                data.number().or(data.text()).and_then(ExactNumber::parse).is_some()
            }
            (RuleKind::Text { .. }, content) => matches!(content, Content::Text(_)),
            (RuleKind::Bool, content) => matches!(content, Content::Bool(_)) || lax_bool(data).is_some(),
            _ => true,
        })
    }

    /// Returns a key of an object, and the other names that its field has.
    pub fn names_of(&self, key: &'a str) -> Vec<&'a str> {
        [key].into_iter().chain(self.fields_named(key).flat_map(FieldRule::names)).collect()
    }
}

fn field_named<'a>(record: &'a RecordRule, key: &str) -> Option<&'a FieldRule> {
    let by_name = record.fields.iter().find(|field| field.name == key);
    by_name.or_else(|| record.fields.iter().find(|field| has_alias(field, key)))
}

fn has_other_tag(object: &Data<'_>, field: &FieldRule) -> bool {
    let RuleKind::Choice(tags) = &field.rule.kind else { return false };
    let given = object.member(&field.name).map(|member| &member.content);
    matches!(given, Some(Content::Text(text)) if !tags.iter().any(|tag| tag.as_str() == Some(text.as_ref())))
}
