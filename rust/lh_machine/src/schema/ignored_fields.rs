//! Finds the values that a receiver loses because only other versions of its classes have their fields (03/E-6315).

use super::{
    data::{Content, Data},
    place::Place,
    rule::{Rule, Schema},
    unknown_fields::LISTED_MAX,
    wire::{self, WRAPPER},
};
use crate::pb::VariableValue;

/// Returns the paths of the fields that `rule` does not read, and that one of the `writers` declares with another
/// default. Each has a leading dot, and neither indexes nor the keys of maps.
pub(super) fn find((schema, rule): (&Schema, &Rule), value: &VariableValue, writers: &[&Schema]) -> Vec<String> {
    if writers.is_empty() {
        return Vec::new();
    }
    let mut found = Vec::new();
    let text = wire::text_of(value).unwrap_or_default();
    if let Some(whole) = Data::parse(&text) {
        let wrapped = whole.member(WRAPPER).filter(|_| rule.is_wrapped);
        let written: Vec<Place<'_>> = writers.iter().map(|writer| Place::new(writer, [&writer.root])).collect();
        visit(wrapped.unwrap_or(&whole), Place::new(schema, [rule]), &written, "", &mut found);
    }
    found
}

fn visit(data: &Data<'_>, read: Place<'_>, written: &[Place<'_>], path: &str, found: &mut Vec<String>) {
    let is_container = |part: &Data<'_>| matches!(part.content, Content::Items(_) | Content::Members(_));
    match &data.content {
        _ if read.is_empty() || written.iter().all(Place::is_empty) => {}
        Content::Items(items) => {
            for (index, item) in items.iter().enumerate().filter(|(_, item)| is_container(item)) {
                let inner: Vec<Place<'_>> = written.iter().map(|place| place.item(index)).collect();
                visit(item, read.item(index), &inner, path, found);
            }
        }
        Content::Members(members) => {
            let read = read.narrowed_to(data);
            let records = read.records_with_fixed_fields();
            for (key, member) in members {
                let inner_path = || if records.is_empty() { path.to_owned() } else { format!("{path}.{key}") };
                if !records.is_empty() && !records.iter().any(|record| record.reads(key)) {
                    let mut fields = written.iter().flat_map(|place| place.fields_named(key));
                    let is_lost = fields.any(|field| !field.has_default(member));
                    if is_lost && found.len() < LISTED_MAX && !found.contains(&inner_path()) {
                        found.push(inner_path());
                    }
                } else if is_container(member) {
                    let names = read.names_of(key);
                    let inner: Vec<Place<'_>> = written.iter().map(|place| place.member_named(&names)).collect();
                    visit(member, read.member(key), &inner, &inner_path(), found);
                }
            }
        }
        _ => {}
    }
}
