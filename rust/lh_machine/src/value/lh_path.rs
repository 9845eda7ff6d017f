//! Reads (PTH-3 … PTH-5, NEW-2) and updates (NEW-3) parts of structs, arrays, maps and JSON by selector paths.

use serde_json::Value as Json;

use crate::pb::{
    self, TypeDefinition, VariableValue,
    lh_path::{Selector, selector::SelectorType},
    variable_value::Value,
};

use super::{
    NULL, NULL_REF, Scope, VarSubError, bounds, compare, convert, ingress,
    json::{self, JsonShape},
    of, resolve,
    text::excerpt,
    types::{self, TypeKind},
};

/// Computes the new sub-value from the current one (`None` = missing or NULL) and its declared type, if it is known.
type UpdateValue<'f> =
    dyn FnMut(Option<&VariableValue>, Option<&TypeDefinition>) -> Result<VariableValue, VarSubError> + 'f;

/// A selector with its dynamic part resolved.
enum ResolvedSelector<'a> {
    Key(&'a str),
    Index(i64),
    /// The value of a dynamic selector (NEW-2).
    Dynamic(VariableValue),
}

fn chosen<'a>(selector: &'a Selector, scope: &dyn Scope) -> Result<ResolvedSelector<'a>, VarSubError> {
    match &selector.selector_type {
        Some(SelectorType::Key(key)) => Ok(ResolvedSelector::Key(key)),
        Some(SelectorType::Index(index)) => Ok(ResolvedSelector::Index(i64::from(*index))),
        Some(SelectorType::Dynamic(assignment)) => {
            let value = resolve::resolve(assignment, scope)?;
            if value.value.is_none() {
                return Err(VarSubError::new("a dynamic selector is NULL"));
            }
            Ok(ResolvedSelector::Dynamic(value))
        }
        None => Err(VarSubError::new("a path selector is empty")),
    }
}

impl ResolvedSelector<'_> {
    /// Returns the name of a field or member.
    fn key(&self) -> Result<&str, VarSubError> {
        match self {
            Self::Key(key) => Ok(key),
            Self::Dynamic(VariableValue { value: Some(Value::Str(key)), .. }) => Ok(key),
            other => Err(VarSubError::new(format!("a key is needed, not {}", other.name()))),
        }
    }

    /// Returns the index of an item.
    fn index(&self) -> Result<i64, VarSubError> {
        match self {
            Self::Index(index) => Ok(*index),
            Self::Dynamic(VariableValue { value: Some(Value::Int(index)), .. }) => Ok(*index),
            other => Err(VarSubError::new(format!("an index is needed, not {}", other.name()))),
        }
    }

    fn name(&self) -> String {
        match self {
            Self::Key(key) => format!("key '{}'", excerpt(key)),
            Self::Index(index) => format!("index {index}"),
            Self::Dynamic(value) => types::value_name(value),
        }
    }

    /// Returns the position in an Array. Negative and out-of-range indices are errors (PTH-3).
    fn position(&self, length: usize) -> Result<usize, VarSubError> {
        let index = self.index()?;
        let position = usize::try_from(index).ok().filter(|position| *position < length);
        position.ok_or_else(|| VarSubError::new(format!("index {index} is out of range: the Array has {length} items")))
    }

    /// Returns the key of a Map entry, converted to the key type (PTH-5, NEW-2).
    fn map_key(&self, key_type: Option<&TypeDefinition>) -> Result<VariableValue, VarSubError> {
        let key = match self {
            Self::Key(key) => of(Value::Str((*key).to_owned())),
            Self::Dynamic(value) => value.clone(),
            Self::Index(_) => return Err(VarSubError::new(format!("a key is needed, not {}", self.name()))),
        };
        match key_type.and_then(types::primitive_of) {
            Some(key_type) => convert::convert(&key, key_type),
            None => Ok(key),
        }
    }
}

/// Returns the value at the path (PTH-3); an empty path returns the value itself.
///
/// # Errors
/// A selector of the wrong kind, an index out of range, or a value that has no parts (NULL included).
pub fn read(value: &VariableValue, path: &[Selector], scope: &dyn Scope) -> Result<VariableValue, VarSubError> {
    let mut current = value;
    for (position, selector) in path.iter().enumerate() {
        current = match &current.value {
            Some(Value::JsonObj(_) | Value::JsonArr(_)) => return read_json(current, &path[position..], scope),
            Some(Value::Struct(structure)) => field(structure, chosen(selector, scope)?.key()?, scope),
            Some(Value::Array(array)) => &array.items[chosen(selector, scope)?.position(array.items.len())?],
            Some(Value::Map(map)) => match entry(map, &chosen(selector, scope)?)? {
                Some(position) => map.entries[position].value.as_ref().unwrap_or(NULL_REF),
                None => return Ok(NULL),
            },
            _ => return Err(no_parts(current)),
        };
    }
    Ok(current.clone())
}

fn no_parts(value: &VariableValue) -> VarSubError {
    VarSubError::new(format!("Cannot apply a path to {}", types::value_name(value)))
}

/// Returns a field of a Struct. An absent field has its declared default, or is NULL (PTH-4).
fn field<'a>(structure: &'a pb::Struct, name: &str, scope: &'a dyn Scope) -> &'a VariableValue {
    let present = structure.r#struct.as_ref().and_then(|inline| inline.fields.get(name));
    if let Some(field) = present {
        if field.masked {
            scope.on_masked_read();
        }
        return field.value.as_ref().unwrap_or(NULL_REF);
    }
    let schema = structure.struct_def_id.as_ref().and_then(|id| scope.struct_def(id)?.struct_def.as_ref());
    let declared = schema.and_then(|schema| schema.fields.get(name));
    declared.and_then(|field| field.default_value.as_ref()).unwrap_or(NULL_REF)
}

/// Returns the position of the entry with this key. A text that cannot be parsed as the key type matches no entry.
fn entry(map: &pb::Map, selector: &ResolvedSelector<'_>) -> Result<Option<usize>, VarSubError> {
    let key = match (selector, selector.map_key(types::of_entries(map).0.as_ref())) {
        (ResolvedSelector::Key(_), Err(_)) => return Ok(None),
        (_, key) => key?,
    };
    Ok(find(map, &key))
}

fn find(map: &pb::Map, key: &VariableValue) -> Option<usize> {
    map.entries.iter().position(|entry| compare::exactly_equal(entry.key.as_ref().unwrap_or(NULL_REF), key))
}

/// Follows the remaining selectors in JSON. A missing part is NULL; a negative index counts from the end (PTH-2).
fn read_json(value: &VariableValue, path: &[Selector], scope: &dyn Scope) -> Result<VariableValue, VarSubError> {
    if let (Some(Value::JsonArr(text)), Some((first, rest))) = (&value.value, path.split_first())
        && json::is_canonical(text, JsonShape::Array)
    {
        let selector = chosen(first, scope)?;
        if !matches!(selector, ResolvedSelector::Key(_))
            && let Ok(index) = usize::try_from(selector.index()?)
        {
            let item = json::items(text).nth(index).map(json::parse_any).transpose()?;
            return read_node(item.as_ref(), rest, scope);
        }
    }
    let Some(root) = json::of_json_value(value)? else { return Ok(NULL) };
    read_node(Some(&root), path, scope)
}

fn read_node(mut node: Option<&Json>, path: &[Selector], scope: &dyn Scope) -> Result<VariableValue, VarSubError> {
    for selector in path {
        let selector = chosen(selector, scope)?;
        node = match (node, &selector) {
            (Some(Json::Array(_)), ResolvedSelector::Dynamic(_)) | (_, ResolvedSelector::Index(_)) => {
                let index = selector.index()?;
                let items = node.and_then(Json::as_array);
                items.and_then(|items| {
                    let position = if index < 0 { index.checked_add(i64::try_from(items.len()).ok()?)? } else { index };
                    items.get(usize::try_from(position).ok()?)
                })
            }
            (node, _) => {
                let key = selector.key()?;
                node.and_then(Json::as_object).and_then(|members| members.get(key))
            }
        };
    }
    node.map_or(Ok(NULL), json::to_value)
}

/// Updates the sub-value at the path and returns the whole value (NEW-3).
///
/// # Errors
/// An intermediate container that is NULL or missing, an array index that does not exist, an undeclared struct field,
/// a struct field whose new value is invalid, or an error of `change`.
pub fn update(
    value: VariableValue,
    declared: Option<&TypeDefinition>,
    path: &[Selector],
    scope: &dyn Scope,
    change: &mut UpdateValue<'_>,
) -> Result<VariableValue, VarSubError> {
    let updated = descend(value, declared, path, scope, change)?;
    bounds::check_value(&updated)?;
    Ok(updated)
}

fn descend(
    value: VariableValue,
    declared: Option<&TypeDefinition>,
    path: &[Selector],
    scope: &dyn Scope,
    change: &mut UpdateValue<'_>,
) -> Result<VariableValue, VarSubError> {
    let Some((selector, rest)) = path.split_first() else {
        return change(Some(&value).filter(|value| value.value.is_some()), declared);
    };
    if let Some(Value::JsonObj(_) | Value::JsonArr(_)) = &value.value {
        return descend_json(&value, path, scope, change);
    }
    let selector = chosen(selector, scope)?;
    let mut next = PathDescent { rest, scope, change };
    match value.value {
        Some(Value::Array(array)) => next.in_array(array, declared, &selector),
        Some(Value::Map(map)) => next.in_map(map, declared, &selector),
        Some(Value::Struct(structure)) => next.in_struct(structure, declared, selector.key()?),
        other => Err(no_parts(&VariableValue { value: other, type_notes: Vec::new() })),
    }
}

/// The state of an update below the current selector.
struct PathDescent<'a, 'f> {
    rest: &'a [Selector],
    scope: &'a dyn Scope,
    change: &'a mut UpdateValue<'f>,
}

impl PathDescent<'_, '_> {
    fn continue_path(
        &mut self,
        value: VariableValue,
        declared: Option<&TypeDefinition>,
    ) -> Result<VariableValue, VarSubError> {
        descend(value, declared, self.rest, self.scope, self.change)
    }

    fn in_array(
        &mut self,
        mut array: pb::Array,
        declared: Option<&TypeDefinition>,
        selector: &ResolvedSelector<'_>,
    ) -> Result<VariableValue, VarSubError> {
        let position = selector.position(array.items.len())?;
        let element = match declared.map(types::kind) {
            Some(TypeKind::Array(element)) => element.cloned(),
            _ => array.element_type.clone(),
        };
        let item = std::mem::take(&mut array.items[position]);
        array.items[position] = self.continue_path(item, element.as_ref())?;
        Ok(of(Value::Array(array)))
    }

    /// Updates a Map. The last selector replaces its entry in place or appends one; the key is converted to the key
    /// type.
    fn in_map(
        &mut self,
        mut map: pb::Map,
        declared: Option<&TypeDefinition>,
        selector: &ResolvedSelector<'_>,
    ) -> Result<VariableValue, VarSubError> {
        let (key_type, value_type) = match declared.map(types::kind) {
            Some(TypeKind::Map(key, value)) => (key.cloned(), value.cloned()),
            _ => types::of_entries(&map),
        };
        let key = selector.map_key(key_type.as_ref())?;
        match find(&map, &key) {
            Some(position) => {
                let present = map.entries[position].value.take().unwrap_or(NULL);
                map.entries[position].value = Some(self.continue_path(present, value_type.as_ref())?);
            }
            None if self.rest.is_empty() => {
                let value = Some(self.continue_path(NULL, value_type.as_ref())?);
                map.entries.push(pb::map::Entry { key: Some(key), value });
            }
            None => return Err(VarSubError::new(format!("missing property: the Map has no {}", selector.name()))),
        }
        Ok(of(Value::Map(map)))
    }

    /// Updates a Struct. The last selector must name a declared field; its type and nullability are checked again.
    fn in_struct(
        &mut self,
        mut structure: pb::Struct,
        declared: Option<&TypeDefinition>,
        name: &str,
    ) -> Result<VariableValue, VarSubError> {
        let own = structure.struct_def_id.clone().map(types::structure);
        let schema = own.as_ref().or(declared).and_then(|def| ingress::schema_of(def, self.scope));
        let field = schema.and_then(|schema| schema.fields.get(name));
        let field =
            field.ok_or_else(|| VarSubError::new(format!("the Struct does not contain field '{}'", excerpt(name))))?;
        let mut inline = structure.r#struct.take().unwrap_or_default();
        let present = inline.fields.remove(name).and_then(|field| field.value).unwrap_or(NULL);
        let changed = self.continue_path(present, field.field_type.as_ref())?;
        let checked = ingress::typed_field(field, changed, self.scope)
            .map_err(|error| error.at(format!("field {}", excerpt(name))))?;
        inline.fields.insert(name.to_owned(), checked);
        structure.r#struct = Some(inline);
        Ok(of(Value::Struct(structure)))
    }
}

/// Updates a part of JSON (PTH-7). The container must exist; an object can get a new member, an array no new item.
fn descend_json(
    value: &VariableValue,
    path: &[Selector],
    scope: &dyn Scope,
    change: &mut UpdateValue<'_>,
) -> Result<VariableValue, VarSubError> {
    let mut root = json::of_json_value(value)?.ok_or_else(|| no_parts(&NULL))?;
    let Some((leaf, parents)) = path.split_last() else { return Err(no_parts(value)) };
    let mut node = &mut root;
    for selector in parents {
        node = json_child(node, &chosen(selector, scope)?)?;
    }
    let leaf = chosen(leaf, scope)?;
    if let Json::Object(members) = node {
        let key = leaf.key()?;
        let present = members.get(key).map(json::to_value).transpose()?;
        members.insert(key.to_owned(), changed_json(present, change)?);
    } else {
        let item = json_child(node, &leaf)?;
        *item = changed_json(Some(json::to_value(item)?), change)?;
    }
    let text = json::write(&root)?;
    Ok(of(if root.is_array() { Value::JsonArr(text) } else { Value::JsonObj(text) }))
}

fn changed_json(present: Option<VariableValue>, change: &mut UpdateValue<'_>) -> Result<Json, VarSubError> {
    let present = present.filter(|value| value.value.is_some());
    // The new value is converted to the type of the current one, as for a JSONPath (MUT-6).
    let declared = present.as_ref().and_then(types::of_value);
    json::from_value(&change(present.as_ref(), declared.as_ref())?)
}

fn json_child<'j>(node: &'j mut Json, selector: &ResolvedSelector<'_>) -> Result<&'j mut Json, VarSubError> {
    let missing = || VarSubError::new(format!("missing property: the JSON has no {}", selector.name()));
    match node {
        Json::Object(members) => members.get_mut(selector.key()?).ok_or_else(missing),
        Json::Array(items) => {
            let position = selector.position(items.len())?;
            items.get_mut(position).ok_or_else(missing)
        }
        _ => Err(missing()),
    }
}
