//! Generates the values by which limits tell customers apart. Equal values can have different encodings.

use lh_machine::pb::{self, type_definition::DefinedType, variable_value::Value};

/// Part of every key, so that a search of the stores can find it.
pub const MARKER: &str = "private-";

/// Type of the keys of a scenario.
#[derive(Clone, Copy, Debug)]
pub enum KeyKind {
    Text,
    Json,
    List,
    Map,
}

impl KeyKind {
    pub const ALL: [Self; 4] = [Self::Text, Self::Json, Self::List, Self::Map];

    /// Returns the declared type.
    pub fn definition(self) -> pb::TypeDefinition {
        let text = || Some(Box::new(Self::Text.definition()));
        let defined_type = match self {
            Self::Text => DefinedType::PrimitiveType(pb::VariableType::Str as i32),
            Self::Json => DefinedType::PrimitiveType(pb::VariableType::JsonObj as i32),
            Self::List => DefinedType::InlineArrayDef(Box::new(pb::InlineArrayDef { array_type: text() })),
            Self::Map => DefinedType::InlineMapDef(Box::new(pb::InlineMapDef { key_type: text(), value_type: text() })),
        };
        pb::TypeDefinition { defined_type: Some(defined_type), masked: false }
    }

    /// Returns the key of a customer; `None` = it is missing. `is_reversed` changes the order of unordered entries.
    pub fn value(self, customer: Option<usize>, is_reversed: bool) -> pb::VariableValue {
        let Some(customer) = customer else { return pb::VariableValue::default() };
        let name = format!("{MARKER}{customer}");
        let mut entries = [("country", "nl"), ("name", name.as_str())];
        if is_reversed {
            entries.reverse();
        }
        let text = |text: &str| pb::VariableValue { value: Some(Value::Str(text.to_owned())), type_notes: Vec::new() };
        let value = match self {
            Self::Text => Value::Str(name.clone()),
            Self::Json => Value::JsonObj(format!("{{{}}}", entries.map(|(k, v)| format!("{k:?}: {v:?}")).join(","))),
            Self::List => Value::Array(pb::Array { items: vec![text("nl"), text(&name)], element_type: None }),
            Self::Map => {
                let entries = entries.map(|(k, v)| pb::map::Entry { key: Some(text(k)), value: Some(text(v)) });
                Value::Map(pb::Map { entries: entries.into(), map_type: None })
            }
        };
        pb::VariableValue { value: Some(value), type_notes: Vec::new() }
    }
}
