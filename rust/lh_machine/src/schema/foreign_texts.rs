//! Refuses the texts from outside Python that a worker would read as something other than what they say.
//!
//! Python writes a file as UTF-8 where it can, and an infinite `Decimal` as a word, so a schema accepts both. From any
//! other sender, they are a damaged file (03/E-6302) and a number that passes every limit (03/E-6309).

use super::{
    data::{Content, Data},
    files::standard_base64,
    place::Place,
    reader::{Mismatch, MismatchStep},
    rule::{Rule, Schema},
    wire::{self, WRAPPER},
};
use crate::{MachineVersion, blobs::name::BlobName, pb::VariableValue, version::STRICT_FOREIGN_TEXTS};

/// Checks a value from outside Python.
///
/// # Errors
/// A file is no base64, or a decimal is not finite.
pub(super) fn check(
    (schema, rule): (&Schema, &Rule),
    value: &VariableValue,
    version: MachineVersion,
) -> Result<(), Mismatch> {
    if version.is_before(STRICT_FOREIGN_TEXTS) {
        return Ok(());
    }
    let may_have_any = |text: &str| schema.has_files || text.contains("NaN") || text.contains("Infinity");
    let Some(text) = wire::text_of(value).filter(|text| may_have_any(text)) else { return Ok(()) };
    let Some(whole) = Data::parse(&text) else { return Ok(()) };
    check_part(whole.member(WRAPPER).filter(|_| rule.is_wrapped).unwrap_or(&whole), Place::new(schema, [rule]))
}

fn check_part(data: &Data<'_>, place: Place<'_>) -> Result<(), Mismatch> {
    match &data.content {
        _ if place.is_empty() => Ok(()),
        Content::Text(text) if BlobName::parse(text).is_some() => Ok(()), // the reader decides on it
        Content::Text(text) if place.is_file() && standard_base64(text).is_none() => {
            Err(Mismatch::new(r#"must be base64, such as "aGVsbG8=""#))
        }
        Content::Text(_) if matches!(data.text(), Some("NaN" | "Infinity" | "-Infinity")) && place.is_decimal() => {
            Err(Mismatch::new("must be a finite decimal number"))
        }
        Content::Items(items) => items
            .iter()
            .enumerate()
            .try_for_each(|(index, item)| check_part(item, place.item(index)).map_err(|found| found.inside(index))),
        Content::Members(members) => {
            let place = place.narrowed_to(data);
            members.iter().try_for_each(|(key, member)| {
                check_part(member, place.member(key)).map_err(|mut found| {
                    let is_field = place.fields_named(key).next().is_some();
                    let name = key.to_string();
                    found.path.push(if is_field { MismatchStep::Name(name) } else { MismatchStep::Key(name) });
                    found
                })
            })
        }
        _ => Ok(()),
    }
}
