//! Keeps the title of a run: the values that lists show for it, and by which it can be found (07/E-2610).
//!
//! The title is stored, so that its index entries need no variable to be parsed again, and stay the same if a later
//! release chooses other values.

use std::fmt;

use serde::de::{self, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

use crate::{
    MachineVersion,
    admin::{RunTitle, TitlePart},
    blobs::name::names_in,
    index,
    pb::{self, variable_value::Value},
    run::{Run, VariableRef},
    value::{convert, json},
    version::NESTED_TITLES,
};

/// Maximum number of variables and fields in a title. More do not fit into a line of a list.
const PARTS_MAX: usize = 4;
/// Maximum number of the values of one record or list.
const VALUES_MAX: usize = 3;
/// Maximum length of a value, in characters. Names and subjects fit; a whole letter does not.
const VALUE_CHARS_MAX: usize = 160;
/// Number of levels of nested JSON in which values are sought, if the outer levels have only objects and arrays.
const DEPTH_MAX: usize = 4;

const SEPARATOR: &str = " · ";

/// Gives a run the title that its variables have now.
pub fn begin(run: &mut Run, version: MachineVersion) {
    let shows_nested_values = version.is_at_least(NESTED_TITLES);
    let parts = definitions(run).flat_map(|definition| parts_of(run, definition, shows_nested_values));
    let parts = parts.take(PARTS_MAX).collect();
    run.history.title = Some(RunTitle { parts, is_stored: true, shows_nested_values });
}

/// Renews the parts that show a variable of thread 0. A masked variable has none.
pub fn update(run: &mut Run, name: &str) {
    let Some(title) = &run.history.title else { return };
    let shows_nested_values = title.shows_nested_values;
    let mut parts = Vec::new();
    for definition in definitions(run) {
        if name_of(definition) == name {
            parts.extend(parts_of(run, definition, shows_nested_values));
        } else {
            parts.extend(title.parts.iter().filter(|part| part.variable == name_of(definition)).cloned());
        }
    }
    parts.truncate(PARTS_MAX);
    run.history.title = Some(RunTitle { parts, is_stored: true, shows_nested_values });
}

/// Returns the texts under which the index has a title. `python/littlehorse/_runs/titles.py` derives the same texts.
pub fn terms(title: &RunTitle) -> impl Iterator<Item = String> {
    title.parts.iter().flat_map(|part| part.text.split(SEPARATOR)).map(str::to_ascii_lowercase)
}

/// Returns the variables that are searchable or have searchable fields, or else the required inputs.
fn definitions(run: &Run) -> impl Iterator<Item = &pb::ThreadVarDef> {
    indexed_or(run, |definition| definition.required)
}

/// Returns the variables that are searchable or have searchable fields, or else those that `is_wanted` accepts.
pub(super) fn indexed_or(
    run: &Run,
    is_wanted: impl Fn(&pb::ThreadVarDef) -> bool,
) -> impl Iterator<Item = &pb::ThreadVarDef> {
    let thread = run.spec.thread(&run.spec.wf_spec.entrypoint_thread_name);
    let all = thread.map_or(&[][..], |thread| &thread.variable_defs);
    let is_indexed = |definition: &pb::ThreadVarDef| definition.searchable || !definition.json_indexes.is_empty();
    let has_indexed = all.iter().any(is_indexed);
    all.iter().filter(move |definition| if has_indexed { is_indexed(definition) } else { is_wanted(definition) })
}

pub(super) fn name_of(definition: &pb::ThreadVarDef) -> &str {
    definition.var_def.as_ref().map_or("", |variable| &variable.name)
}

fn parts_of(run: &Run, definition: &pb::ThreadVarDef, shows_nested_values: bool) -> Vec<TitlePart> {
    let name = name_of(definition);
    let variable = run.variables.get(&VariableRef::new(0, name)).filter(|variable| !variable.masked);
    let Some(value) = variable.and_then(|variable| variable.value.as_ref()) else { return Vec::new() };
    let mut shown = std::borrow::Cow::Borrowed(value);
    if crate::value::mask::has_noted_secrets(value) {
        crate::value::mask::mask_structs(shown.to_mut());
    }
    let value = shown.as_ref();
    let part = |field: &str, values: Values| {
        let text = values.texts.join(SEPARATOR);
        (!text.is_empty()).then(|| TitlePart { variable: name.to_owned(), field: field.to_owned(), text })
    };
    if definition.json_indexes.is_empty() {
        let mut values = Values { includes_nested: shows_nested_values && definition.searchable, ..Values::default() };
        values.add_value(value);
        return part("", values).into_iter().collect();
    }
    let Ok(Some(whole)) = json::of_json_value(value) else { return Vec::new() };
    let fields = definition.json_indexes.iter().filter_map(|indexed| {
        let mut values = Values::default();
        index::visit_field(&whole, &indexed.field_path, &mut |leaf| values.add_leaf(leaf));
        part(indexed.field_path.trim_start_matches(['$', '.']), values)
    });
    fields.collect()
}

/// The first texts and numbers of a value.
#[derive(Default)]
struct Values {
    texts: Vec<String>,
    /// Whether the values of a record are followed by those of its first container.
    includes_nested: bool,
}

impl Values {
    fn is_full(&self) -> bool {
        self.texts.len() == VALUES_MAX
    }

    /// Adds a text as a browser shows it, so that it can be copied into a search. The name of a blob is left out,
    /// because titles also go into notifications, and a name gives access to its file.
    fn add_text(&mut self, text: &str) {
        let words = text.split_ascii_whitespace().flat_map(|word| " ".chars().chain(word.chars()));
        let mut characters = words.skip(1);
        let mut shown: String = characters.by_ref().take(VALUE_CHARS_MAX).collect();
        if characters.next().is_some() {
            shown.push('…');
        }
        if !shown.is_empty() && !self.is_full() && names_in(shown.as_bytes()).next().is_none() {
            self.texts.push(shown);
        }
    }

    fn add_leaf(&mut self, leaf: &serde_json::Value) {
        match leaf {
            serde_json::Value::String(text) => self.add_text(text),
            serde_json::Value::Number(_) | serde_json::Value::Bool(_) => self.add_text(&leaf.to_string()),
            _ => {}
        }
    }

    fn add_value(&mut self, value: &pb::VariableValue) {
        match &value.value {
            None | Some(Value::Bytes(_)) => {}
            Some(Value::Str(text)) => self.add_text(text),
            Some(Value::JsonObj(text) | Value::JsonArr(text)) => self.add_json(text, DEPTH_MAX),
            Some(Value::Struct(structure)) => {
                let fields = structure.r#struct.iter().flat_map(|inline| inline.fields.values());
                self.add_items(fields.filter(|field| !field.masked).filter_map(|field| field.value.as_ref()));
            }
            Some(Value::Array(array)) => self.add_items(array.items.iter()),
            Some(Value::Map(map)) => self.add_items(map.entries.iter().filter_map(|entry| entry.value.as_ref())),
            Some(_) => convert::to_text(value).iter().for_each(|text| self.add_text(text)),
        }
    }

    fn add_items<'a>(&mut self, items: impl Iterator<Item = &'a pb::VariableValue>) {
        for item in items.filter(|item| !matches!(item.value, Some(Value::Bool(_)))) {
            if self.is_full() {
                return;
            }
            self.add_value(item);
        }
    }

    /// Adds the texts and numbers of a JSON object or array. If it has none, or if nested values are included,
    /// continues with the first object or array inside it.
    fn add_json(&mut self, text: &str, depth: usize) {
        let count = self.texts.len();
        let mut members = Members { values: self, container: None };
        // The visitor ends the parser with an error as soon as it has enough, so the rest is never read.
        let _ = serde_json::Deserializer::from_str(text).deserialize_any(&mut members);
        let container = members.container;
        let wants_more = self.texts.len() == count || self.includes_nested && !self.is_full();
        if let Some(container) = container.filter(|_| depth > 1 && wants_more) {
            self.add_json(container, depth - 1);
        }
    }
}

/// A visitor of the members of one JSON object or array.
struct Members<'v, 'de> {
    values: &'v mut Values,
    container: Option<&'de str>,
}

impl<'de> Members<'_, 'de> {
    fn add<E: de::Error>(&mut self, member: &'de RawValue) -> Result<(), E> {
        let text = member.get();
        match text.as_bytes().first() {
            Some(b'{' | b'[') => self.container = self.container.or(Some(text)),
            Some(b'"') => self.values.add_text(&serde_json::from_str::<String>(text).map_err(E::custom)?),
            Some(b'-' | b'0'..=b'9') => self.values.add_text(text),
            _ => {}
        }
        if self.values.is_full() { Err(E::custom("")) } else { Ok(()) }
    }
}

impl<'de> Visitor<'de> for &mut Members<'_, 'de> {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object or an array")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        while let Some((IgnoredAny, member)) = map.next_entry()? {
            self.add(member)?;
        }
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        while let Some(item) = items.next_element()? {
            self.add(item)?;
        }
        Ok(())
    }
}
