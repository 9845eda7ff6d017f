//! Finds the fields of a value that its receiver does not declare, and refuses those that are typos (03/E-6304).

use super::{
    data::{Content, Data},
    place::Place,
    reader::{Mismatch, MismatchStep},
    rule::{FieldRule, RecordRule, Rule, Schema},
    wire::{self, WRAPPER},
};
use crate::pb::VariableValue;

/// Shortest name that counts as a typo. Shorter ones, such as `x` and `y`, differ by one letter on purpose.
const TYPO_LENGTH_MIN: usize = 3;

/// Maximum number of unknown fields that a response lists, and of the characters of each name.
pub(super) const LISTED_MAX: usize = 10;
const NAME_LENGTH_MAX: usize = 100;

/// Returns whether some deployed version has a field with this name, which is therefore no typo.
pub type IsDeclared<'a> = &'a dyn Fn(&str) -> bool;

/// Returns the paths of the unknown fields, each with a leading dot. They have no indexes and no keys of maps.
///
/// # Errors
/// A name is one letter away from an omitted field that its value would change, and `is_declared` denies it.
pub(super) fn find(
    (schema, rule): (&Schema, &Rule),
    value: &VariableValue,
    is_declared: IsDeclared<'_>,
) -> Result<Vec<String>, Mismatch> {
    let mut search = FieldSearch { schema, is_declared, path: String::new(), found: Vec::new() };
    let text = wire::text_of(value).unwrap_or_default();
    if let Some(whole) = Data::parse(&text) {
        let wrapped = whole.member(WRAPPER).filter(|_| rule.is_wrapped);
        search.visit(wrapped.unwrap_or(&whole), Place::new(schema, [rule]))?;
    }
    Ok(search.found)
}

struct FieldSearch<'a> {
    schema: &'a Schema,
    is_declared: IsDeclared<'a>,
    path: String,
    found: Vec<String>,
}

impl FieldSearch<'_> {
    fn visit(&mut self, data: &Data<'_>, place: Place<'_>) -> Result<(), Mismatch> {
        match &data.content {
            _ if place.is_empty() => {}
            Content::Items(items) => {
                for (index, item) in items.iter().enumerate() {
                    self.visit(item, place.item(index)).map_err(|mismatch| mismatch.inside(index))?;
                }
            }
            Content::Members(members) => {
                let place = place.narrowed_to(data);
                let records = place.records_with_fixed_fields();
                for (key, member) in members {
                    if records.is_empty() {
                        self.visit(member, place.member(key)).map_err(|mut mismatch| {
                            mismatch.path.push(MismatchStep::Key(key.chars().take(NAME_LENGTH_MAX).collect()));
                            mismatch
                        })?;
                    } else if records.iter().any(|record| record.reads(key)) {
                        let length = self.path.len();
                        self.path.extend([".", key]);
                        self.visit(member, place.member(key)).map_err(|mismatch| mismatch.inside(key))?;
                        self.path.truncate(length);
                    } else {
                        self.on_unknown((key, member), data, &records)?;
                    }
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Returns whether the field could have a value, and would then differ from its default.
    fn would_change(&self, field: &FieldRule, value: &Data<'_>) -> bool {
        let fits = match value.content {
            Content::Null => field.rule.is_optional(),
            _ => Place::new(self.schema, [&field.rule]).has_kind_of(value),
        };
        fits && !field.has_default(value)
    }

    fn on_unknown(
        &mut self,
        (key, value): (&str, &Data<'_>),
        object: &Data<'_>,
        records: &[&RecordRule],
    ) -> Result<(), Mismatch> {
        for field in records.iter().flat_map(|record| &record.fields) {
            if self.schema.refuses_losses
                && let Some(name) = field.names().find(|name| is_typo(key, name))
                && field.names().all(|name| object.member(name).is_none())
                && self.would_change(field, value)
                && !(self.is_declared)(key)
            {
                return Err(Mismatch::new(format!("has no field '{key}', which looks like a typo of '{name}'")));
            }
        }
        if self.found.len() < LISTED_MAX {
            let path = format!("{}.{}", self.path, key.chars().take(NAME_LENGTH_MAX).collect::<String>());
            if !self.found.contains(&path) {
                self.found.push(path);
            }
        }
        Ok(())
    }
}

/// Returns whether one name becomes the other by adding, removing or replacing a letter, or by swapping two. A digit
/// does not count, because `line1` and `line2` are different fields.
fn is_typo(given: &str, declared: &str) -> bool {
    let (given, declared) = (given.as_bytes(), declared.as_bytes());
    if given.len().min(declared.len()) < TYPO_LENGTH_MIN || given.len().abs_diff(declared.len()) > 1 {
        return false;
    }
    let same_start = given.iter().zip(declared).take_while(|(left, right)| left == right).count();
    let (given, declared) = (&given[same_start..], &declared[same_start..]);
    let same_end = given.iter().rev().zip(declared.iter().rev()).take_while(|(left, right)| left == right).count();
    let (given, declared) = (&given[..given.len() - same_end], &declared[..declared.len() - same_end]);
    let is_one_edit = match (given, declared) {
        ([first, second], [other_first, other_second]) => first == other_second && second == other_first,
        _ => given.len() <= 1 && declared.len() <= 1,
    };
    is_one_edit && !given.iter().chain(declared).any(u8::is_ascii_digit)
}

#[cfg(test)]
mod tests {
    use super::is_typo;

    /// 03/E-6304.
    #[test]
    fn a_typo_is_one_edit_without_digits() {
        for (given, declared) in [("fees", "fee"), ("amout", "amount"), ("amuont", "amount"), ("cants", "cents")] {
            assert!(is_typo(given, declared), "{given}");
        }
        for (given, declared) in [("line2", "line1"), ("line2", "line"), ("ids", "id"), ("cost", "cats")] {
            assert!(!is_typo(given, declared), "{given}");
        }
    }
}
