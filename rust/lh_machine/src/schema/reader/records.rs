//! Reads objects with fields: finds each under its aliases, and fills in omitted ones.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
};

use serde_json::Value as Json;

use super::{Defaults, Mismatch, MismatchStep, Reader, Strictness};
use crate::{
    schema::{
        data::{Content, Data, quoted},
        rule::{FieldRule, RecordRule, Rule, RuleKind},
    },
    version::STRICT_SCHEMAS,
};

pub(super) type Members<'a> = [(Cow<'a, str>, Data<'a>)];

type ByName<'a> = BTreeMap<&'a str, &'a Data<'a>>;

/// How badly data fits a member of a union. Members are tried in this order. A *tag* is a field with a fixed set of
/// values, such as `kind: Literal["card"]`.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct MemberDistance {
    wrong_tags: usize,
    missing_fields: usize,
    /// The fields that the member would drop (03/E-1378).
    unknown_fields: usize,
    /// The number of unknown and omitted fields.
    differences: usize,
}

impl MemberDistance {
    pub(super) fn is_possible(self) -> bool {
        self.wrong_tags == 0 && self.missing_fields == 0
    }
}

impl Reader<'_> {
    pub(super) fn distance(&mut self, member: &Rule, data: &Data<'_>) -> Result<MemberDistance, Mismatch> {
        let mut distance = MemberDistance::default();
        let (RuleKind::Record(record), Content::Members(members)) = (&self.schema.resolve(member).kind, &data.content)
        else {
            return Ok(distance);
        };
        let given = self.index(record, members)?;
        distance.differences = given.len() + record.fields.len();
        distance.unknown_fields = if self.version.is_at_least(STRICT_SCHEMAS) { given.len() } else { 0 };
        for field in &record.fields {
            let Some((_, found)) = find(field, &given) else {
                distance.missing_fields += usize::from(field.is_required && !field.rule.is_optional());
                continue;
            };
            distance.differences = distance.differences.saturating_sub(2);
            distance.unknown_fields = distance.unknown_fields.saturating_sub(1);
            if matches!(field.rule.kind, RuleKind::Choice(_)) {
                let start = self.reading.text.len();
                distance.wrong_tags += usize::from(self.read(&field.rule, found, Strictness::Lax).is_err());
                self.reading.text.truncate(start);
            }
        }
        Ok(distance)
    }

    /// Improves the refusal of a tag that no member of a union accepts, so that it lists the tags of all members.
    pub(super) fn with_all_tags(&mut self, members: &[Rule], data: &Data<'_>, mismatch: Mismatch) -> Mismatch {
        let [MismatchStep::Name(name)] = mismatch.path.as_slice() else { return mismatch };
        let Some(tag) = data.member(name).filter(|_| self.version.is_at_least(STRICT_SCHEMAS)) else { return mismatch };
        let mut tags = Vec::new();
        for member in members {
            let RuleKind::Record(record) = &self.schema.resolve(member).kind else { continue };
            let field = record.fields.iter().find(|it| it.name == *name || has_alias(it, name));
            let Some(RuleKind::Choice(choices)) = field.map(|it| &it.rule.kind) else { return mismatch };
            let others: Vec<Json> = choices.iter().filter(|it| !tags.contains(*it)).cloned().collect();
            tags.extend(others);
        }
        if tags.is_empty() {
            return mismatch;
        }
        match self.read_separately(&Rule { kind: RuleKind::Choice(tags), ..Rule::default() }, tag, Strictness::Strict) {
            Ok(_) => mismatch,
            Err(all) => Mismatch { allowed: all.allowed, ..mismatch },
        }
    }

    fn index<'a>(&mut self, record: &RecordRule, members: &'a Members<'a>) -> Result<ByName<'a>, Mismatch> {
        self.spend(record.fields.len() + members.len())?;
        Ok(members.iter().map(|(name, member)| (name.as_ref(), member)).collect())
    }

    /// Reads an object. Only a Pydantic model (`is_model`) can tell an omitted field from a field that has its default,
    /// so only its omitted fields are listed in a type note.
    pub(super) fn read_record(
        &mut self,
        record: &RecordRule,
        members: &Members<'_>,
        strictness: Strictness,
        is_model: bool,
    ) -> Result<(), Mismatch> {
        let given = self.index(record, members)?;
        let (mut used, mut omitted) = (BTreeSet::new(), Vec::new());
        let (mut notes, mut unset) = (serde_json::Map::new(), Vec::new());
        self.write("{");
        for field in &record.fields {
            let start = self.reading.text.len();
            used.insert(field.name.as_str());
            self.separate();
            self.write(&quoted(&field.name));
            self.write(":");
            if let Some((key, found)) = find(field, &given) {
                // All aliases of the field are dropped from the output, because Pydantic would prefer an alias to the
                // name.
                used.extend(field.aliases.iter().filter_map(|path| path.first()?.as_str()));
                self.reading.is_changed |= key != field.name;
                let name =
                    if self.version.is_at_least(STRICT_SCHEMAS) && has_alias(field, key) { key } else { &field.name };
                self.read(&field.rule, found, strictness).map_err(|it| it.inside(name))?;
                self.take_note(&field.name, &mut notes);
                continue;
            }
            omitted.push(field);
            if self.fill(field, strictness)? {
                self.reading.is_changed = true;
                self.reading.unset_fields = None;
                if is_model && !field.is_required {
                    unset.push(field.name.as_str());
                }
            } else {
                self.reading.text.truncate(start);
            }
        }
        let unknown: Vec<_> = members.iter().filter(|(name, _)| !used.contains(name.as_ref())).collect();
        if strictness != Strictness::Python {
            check_omitted(&omitted, unknown.iter().map(|(name, _)| name.as_ref()))?;
        }
        if record.is_closed && !unknown.is_empty() {
            let names: Vec<&str> = record.fields.iter().map(|it| it.name.as_str()).collect();
            return Err(Mismatch::new(format!("must have no other fields than {}", names.join(", "))));
        }
        for (name, member) in unknown {
            self.separate();
            self.write(&quoted(name));
            self.write(":");
            self.copy(member)?;
        }
        self.write("}");
        self.set_note(notes, unset);
        Ok(())
    }

    /// Writes the value of an omitted field, and returns whether there is one. A required field that allows null gets
    /// null, because many programs omit nulls.
    fn fill(&mut self, field: &FieldRule, strictness: Strictness) -> Result<bool, Mismatch> {
        if self.defaults == Defaults::Omitted {
            return Ok(false);
        }
        let null = (field.is_required && field.rule.is_optional()).then_some("null");
        let Some(text) = field.default.as_deref().or(null) else { return Ok(false) };
        self.spend(text.len() / 8)?;
        // Python does not check defaults. So a default that does not fit its type is no error, and is left to the
        // worker.
        Ok(Data::parse(text).is_some_and(|default| self.read(&field.rule, &default, strictness).is_ok()))
    }
}

/// Returns whether `name` is a simple alias of a field, as opposed to a step of a longer alias path.
pub(in crate::schema) fn has_alias(field: &FieldRule, name: &str) -> bool {
    field.aliases.iter().any(|path| matches!(path.as_slice(), [only] if only == name))
}

/// Returns the value of a field, and the member of the object that has it.
fn find<'a, 'b>(field: &'b FieldRule, given: &ByName<'a>) -> Option<(&'b str, &'a Data<'a>)> {
    let at_alias = field.aliases.iter().find_map(|path| {
        let key = path.first()?.as_str()?;
        Some((key, path[1..].iter().try_fold(*given.get(key)?, part)?))
    });
    at_alias.or_else(|| Some((field.name.as_str(), *given.get(field.name.as_str())?)))
}

fn part<'a>(data: &'a Data<'a>, step: &Json) -> Option<&'a Data<'a>> {
    let Content::Items(items) = &data.content else { return data.member(step.as_str()?) };
    let index = step.as_i64()?;
    items.get(usize::try_from(if index < 0 { index + items.len() as i64 } else { index }).ok()?)
}

/// Refuses an omitted field that is needed, or that the sender has spelled in another way and would lose.
fn check_omitted<'a>(omitted: &[&FieldRule], unknown: impl Iterator<Item = &'a str>) -> Result<(), Mismatch> {
    let letters = |name: &str| name.replace(['_', '-'], "").to_ascii_lowercase();
    let unknown: BTreeSet<String> = unknown.filter(|_| !omitted.is_empty()).map(letters).collect();
    for field in omitted {
        if !unknown.is_empty() && unknown.contains(&letters(&field.name)) {
            return Err(Mismatch::new("must be given under exactly this name").inside(&field.name));
        }
        if field.is_required && !field.rule.is_optional() {
            return Err(Mismatch::new("must be given").inside(&field.name));
        }
    }
    Ok(())
}
