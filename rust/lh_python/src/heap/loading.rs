//! Builds objects from rows, and updates loaded ones, in the same order as `littlehorse/durable/state/loading.py`.
//!
//! The rows are the lists that `json.loads` has made of stored bytes, so any of them may be damaged or forged. That
//! causes an exception, never a panic.
//!
//! A row is a tag followed by *parts*, and the tag names the object's *shape*. An object is built in two steps: `make`
//! creates it from the first parts, its *head*, and `fill` gives it all parts. An immutable object needs only the first
//! step. Each object is built after the objects that it refers to. In a cycle, one of them is made but still empty.
//!
//! A part is a JSON scalar or a list: `[7]` refers to row 7, `["@", name]` to an entry of the table, and a list like
//! `["tuple", 1, 2]` is a value without a row. A *patch*, `["~", start, stop, ...]`, replaces parts of a loaded object.

use foldhash::{HashMap, HashSet};
use pyo3::{
    exceptions::{PyRecursionError, PyValueError},
    intern,
    prelude::*,
    types::{PyDict, PyInt, PyList, PySet, PyString, PyTuple, PyType},
};

use super::{
    Object, attributes,
    entries::{Entries, HeapEntry, Slot},
    id_of,
    rules::{Context, has_class},
    shapes::{Shape, ShapeKind, plain_dict_of},
};

/// Number of the objects that may be in the making at once, which bounds the stack. Only a cycle of immutable objects
/// needs more than a few.
const DEPTH_MAX: usize = 300;

/// Position of the first new part in a patch, after its tag, its start and its stop.
const PATCH_PARTS: usize = 3;

/// Adds the objects of rows to the entries of a heap.
pub(super) struct Loader<'a, 'py> {
    context: Context<'a, 'py>,
    entries: &'a mut Entries,
    /// Set when a row names an entry for which the table returns an `Absent` placeholder.
    has_absent: &'a mut bool,
    rows: &'a Bound<'py, PyDict>,
    /// The entries that are made and still empty.
    unfilled: HashSet<Slot>,
    /// The entries of the table that rows have named.
    named: HashMap<String, Object<'py>>,
    /// The classes of which Python has made an instance, so that they are known to allow it.
    blank_classes: HashMap<usize, Object<'py>>,
    depth: usize,
}

/// A row that replaces some parts of a loaded object.
struct Patch<'py> {
    slot: Slot,
    start: usize,
    stop: usize,
    parts: Vec<Object<'py>>,
}

impl<'a, 'py> Loader<'a, 'py> {
    pub fn new(
        context: Context<'a, 'py>,
        entries: &'a mut Entries,
        has_absent: &'a mut bool,
        rows: &'a Bound<'py, PyDict>,
    ) -> Self {
        let (unfilled, named, blank_classes) = Default::default();
        Self { context, entries, has_absent, rows, unfilled, named, blank_classes, depth: 0 }
    }

    /// Builds the object of row 1, and returns it.
    pub fn load(mut self) -> PyResult<Object<'py>> {
        self.build(vec![1])?;
        let root = self.make(1)?;
        Ok(self.value_of(root))
    }

    /// Applies the rows as a change. Returns `false`, having changed nothing, if that is impossible.
    pub fn update(mut self) -> PyResult<bool> {
        let py = self.context.py;
        let Some(mut patches) = self.patches()? else { return Ok(false) };
        for patch in &mut patches {
            self.build(references(&patch.parts)?)?;
            patch.parts = self.decode_all(&patch.parts)?;
        }
        let mut changed = Vec::new();
        for Patch { slot, start, stop, parts } in patches {
            let entry = &mut self.entries[slot];
            let start = start.min(entry.parts.len());
            let stop = stop.clamp(start, entry.parts.len());
            entry.parts.splice(start..stop, parts.into_iter().map(Bound::unbind));
            changed.push((entry.shape.is_hashing(py)?, slot));
        }
        changed.sort_by_key(|(is_hashing, _)| *is_hashing); // the keys of a dict must have their final hashes
        for (_, slot) in changed {
            let parts = self.entries[slot].parts.iter().map(|part| part.bind(py).clone()).collect();
            self.set_parts(slot, parts)?;
        }
        Ok(true)
    }

    /// Returns the rows of loaded objects; `None` if one of them is no patch that its object can take.
    fn patches(&self) -> PyResult<Option<Vec<Patch<'py>>>> {
        let py = self.context.py;
        let mut patches = Vec::new();
        for (number, row) in self.rows {
            let row = row.cast_into::<PyList>()?;
            let tag = row.get_item(0)?;
            if self.context.rules.iterator_tags.bind(py).contains(&tag)? {
                return Ok(None);
            }
            let Some(slot) = self.entries.slot_of_row(number.extract()?) else { continue };
            let shape = &self.entries[slot].shape;
            // A shared object may belong to the worker.
            if tag.ne(intern!(py, "~"))? || shape.fill_function(py)?.is_none() || shape.tag(py)?.eq("shared")? {
                return Ok(None);
            }
            let start = row.get_item(1)?.extract()?;
            if start < shape.head(py)?.unwrap_or(0) {
                return Ok(None);
            }
            let stop = row.get_item(2)?.extract()?;
            patches.push(Patch { slot, start, stop, parts: row.iter().skip(PATCH_PARTS).collect() });
        }
        Ok(Some(patches))
    }

    /// Builds all new objects that some rows lead to.
    fn build(&mut self, numbers: Vec<i64>) -> PyResult<()> {
        for number in self.in_order(numbers)? {
            let slot = self.make(number)?;
            // A set or a dict hashes its parts, so it is filled last if one of them is still missing or empty.
            if !self.entries[slot].shape.is_hashing(self.context.py)? || self.has_complete_parts(number)? {
                self.fill(slot)?;
            }
        }
        let mut unfilled: Vec<Slot> = self.unfilled.iter().copied().collect();
        unfilled.sort_unstable();
        unfilled.into_iter().try_for_each(|slot| self.fill(slot))
    }

    fn has_complete_parts(&self, number: i64) -> PyResult<bool> {
        let is_complete = |number| self.entries.slot_of_row(number).is_some_and(|slot| !self.unfilled.contains(&slot));
        Ok(references(&self.row(number)?.1)?.into_iter().all(is_complete))
    }

    /// Returns the new rows that some rows lead to, each after those that it refers to.
    fn in_order(&self, numbers: Vec<i64>) -> PyResult<Vec<i64>> {
        let mut order = Vec::new();
        let mut seen = HashSet::default();
        let mut stack = vec![(None, numbers.into_iter())];
        while let Some((current, referred)) = stack.last_mut() {
            match referred.find(|number| self.entries.slot_of_row(*number).is_none() && seen.insert(*number)) {
                Some(next) => stack.push((Some(next), references(&self.row(next)?.1)?.into_iter())),
                None => {
                    order.extend(*current);
                    stack.pop();
                }
            }
        }
        Ok(order)
    }

    /// Returns the tag and the parts of a row.
    fn row(&self, number: i64) -> PyResult<(Object<'py>, Vec<Object<'py>>)> {
        let row = self.rows.get_item(number)?.ok_or_else(|| damaged(format!("there is no row {number}")))?;
        let row = row.cast_into::<PyList>()?;
        Ok((row.get_item(0)?, row.iter().skip(1).collect()))
    }

    fn value_of(&self, slot: Slot) -> Object<'py> {
        self.entries[slot].value.bind(self.context.py).clone()
    }

    fn shape_with(&self, tag: &Object<'py>) -> PyResult<Shape> {
        let Context { py, table, .. } = self.context;
        match table.shapes_by_tag.bind(py).get_item(tag)? {
            Some(shape) => Shape::new(shape),
            None => Shape::new(table.object.bind(py).call_method1(intern!(py, "shape_with"), (tag,))?),
        }
    }

    /// Returns the entry of a row, after making its object if necessary.
    fn make(&mut self, number: i64) -> PyResult<Slot> {
        if let Some(slot) = self.entries.slot_of_row(number) {
            return Ok(slot);
        }
        let Context { py, rules, .. } = self.context;
        let (tag, mut head) = self.row(number)?;
        let is_lost = tag.eq(rules.shapes.lost.tag(py)?)?;
        let shape = if is_lost { rules.shapes.lost.clone_ref(py) } else { self.shape_with(&tag)? };
        // An iterator is made from its container, so that container is filled first.
        if rules.iterator_tags.bind(py).contains(&tag)?
            && let Some(container) = head.first()
            && let Some(number) = reference(container)?
        {
            self.decode(container)?;
            let container = self.make(number)?;
            self.nested(|loader| loader.fill(container))?;
        }
        head.truncate(shape.head(py)?.unwrap_or(usize::MAX));
        let head = self.decode_all(&head)?;
        let kind = shape.kind(self.context)?;
        let value = self.new_object((&shape, kind), &head)?;
        let needs_filling = shape.fill_function(py)?.is_some();
        let is_text = shape.is(&rules.shapes.text);
        let mut entry = HeapEntry::new(number, value.unbind(), shape, kind);
        if !needs_filling && !is_text {
            entry.parts = head.into_iter().map(Bound::unbind).collect();
        }
        let slot = self.entries.insert(entry);
        if needs_filling {
            self.unfilled.insert(slot);
        }
        Ok(slot)
    }

    fn new_object(&mut self, (shape, kind): (&Shape, ShapeKind), head: &[Object<'py>]) -> PyResult<Object<'py>> {
        let py = self.context.py;
        let arguments = PyTuple::new(py, head)?;
        match (kind, head) {
            (ShapeKind::Tuple, _) => Ok(arguments.into_any()),
            (ShapeKind::Instance, [class]) if self.blank_classes.contains_key(&id_of(class.as_unbound())) => {
                self.context.rules.new_object.bind(py).call1(arguments)
            }
            (ShapeKind::Instance, [class]) => {
                let instance = shape.make_function(py)?.call1(arguments)?;
                self.blank_classes.insert(id_of(class.as_unbound()), class.clone());
                Ok(instance)
            }
            _ => shape.make_function(py)?.call1(arguments),
        }
    }

    fn fill(&mut self, slot: Slot) -> PyResult<()> {
        if !self.unfilled.remove(&slot) {
            return Ok(());
        }
        let (_, parts) = self.row(self.entries[slot].number)?;
        let parts = self.decode_all(&parts)?;
        self.set_parts(slot, parts)
    }

    /// Gives an object and its entry these parts.
    fn set_parts(&mut self, slot: Slot, mut parts: Vec<Object<'py>>) -> PyResult<()> {
        let py = self.context.py;
        let value = self.value_of(slot);
        let entry = &mut self.entries[slot];
        // `is_set` says that Rust has given the object its parts. Otherwise, the shape's Python function does that.
        let is_set = match entry.kind {
            ShapeKind::Instance => set_attributes(self.context, &value, &mut parts)?,
            ShapeKind::List | ShapeKind::Dict | ShapeKind::Set if value.is_empty()? => add_items(&value, &parts)?,
            ShapeKind::Cell if !parts.is_empty() => {
                value.setattr(intern!(py, "cell_contents"), &parts[0])?;
                true
            }
            _ => false,
        };
        if !is_set && let Some(fill) = entry.shape.fill_function(py)? {
            fill.call1((&value, PyList::new(py, &parts)?))?;
        }
        entry.parts = parts.into_iter().map(Bound::unbind).collect();
        Ok(())
    }

    fn decode_all(&mut self, parts: &[Object<'py>]) -> PyResult<Vec<Object<'py>>> {
        parts.iter().map(|part| self.decode(part)).collect()
    }

    fn decode(&mut self, part: &Object<'py>) -> PyResult<Object<'py>> {
        if part.is_exact_instance_of::<PyDict>() {
            return Err(damaged("a part is an object".to_owned()));
        }
        let Ok(encoding) = part.cast_exact::<PyList>() else { return Ok(part.clone()) };
        if let Some(number) = reference(part)? {
            let slot = self.nested(|loader| loader.make(number))?;
            return Ok(self.value_of(slot));
        }
        let tag = encoding.get_item(0)?.cast_into::<PyString>()?;
        if tag.to_str()? == "@" {
            return self.entry_named(&encoding.get_item(1)?.cast_into()?);
        }
        let shape = self.shape_with(&tag)?;
        if shape.fill_function(self.context.py)?.is_some() {
            return Err(damaged(format!("a {tag} needs a row")));
        }
        let parts: Vec<_> = encoding.iter().skip(1).collect();
        let parts = self.nested(|loader| loader.decode_all(&parts))?;
        let kind = shape.kind(self.context)?;
        self.new_object((&shape, kind), &parts)
    }

    fn entry_named(&mut self, name: &Bound<'py, PyString>) -> PyResult<Object<'py>> {
        let Context { py, rules, table } = self.context;
        if let Some(known) = self.named.get(name.to_str()?) {
            return Ok(known.clone());
        }
        let found = table.object.bind(py).call_method1(intern!(py, "entry"), (name,))?;
        *self.has_absent |= has_class(&found, &rules.classes.absent);
        self.named.insert(name.to_str()?.to_owned(), found.clone());
        Ok(found)
    }

    /// Executes a step that may lead to further ones.
    fn nested<T>(&mut self, step: impl FnOnce(&mut Self) -> PyResult<T>) -> PyResult<T> {
        if self.depth == DEPTH_MAX {
            return Err(PyRecursionError::new_err("the rows are nested too deeply"));
        }
        self.depth += 1;
        let result = step(self);
        self.depth -= 1;
        result
    }
}

fn damaged(reason: String) -> PyErr {
    PyValueError::new_err(reason)
}

/// Returns the number of the row that a part refers to.
fn reference(part: &Object<'_>) -> PyResult<Option<i64>> {
    let Ok(encoding) = part.cast_exact::<PyList>() else { return Ok(None) };
    let first = encoding.get_item(0)?;
    first.is_exact_instance_of::<PyInt>().then(|| first.extract()).transpose()
}

fn references(parts: &[Object<'_>]) -> PyResult<Vec<i64>> {
    parts.iter().filter_map(|part| reference(part).transpose()).collect()
}

/// Fills an empty list, set or dict. Returns `false` if the parts do not fit it.
fn add_items(container: &Object<'_>, parts: &[Object<'_>]) -> PyResult<bool> {
    if let Ok(list) = container.cast_exact::<PyList>() {
        parts.iter().try_for_each(|part| list.append(part))?;
    } else if let Ok(set) = container.cast_exact::<PySet>() {
        parts.iter().try_for_each(|part| set.add(part))?;
    } else if let (pairs, []) = parts.as_chunks() {
        pairs.iter().try_for_each(|[key, item]| container.set_item(key, item))?;
    } else {
        return Ok(false);
    }
    Ok(true)
}

/// Fills an instance whose parts end with all of its slots. Returns `false` if Python must do that.
///
/// It interns the names among the parts, so that they are identical to those of the instance.
fn set_attributes<'py>(context: Context<'_, 'py>, value: &Object<'py>, parts: &mut [Object<'py>]) -> PyResult<bool> {
    for name in parts.iter_mut().skip(1).step_by(2) {
        *name = context.rules.intern.bind(context.py).call1((&*name,))?;
    }
    let layout = context.rules.layouts.of(value)?;
    let (pairs, []) = parts.get(1..).unwrap_or_default().as_chunks() else { return Ok(false) };
    let Some(dict_length) = pairs.len().checked_sub(layout.slot_names.len()) else { return Ok(false) };
    let (in_dict, in_slots) = pairs.split_at(dict_length);
    let has_all_slots = in_slots.iter().zip(&layout.slot_names).all(|([name, _], slot)| name.is(slot));
    if !has_all_slots || value.is_instance_of::<PyType>() {
        return Ok(false);
    }
    if layout.has_dict {
        let Some(own) = plain_dict_of(value)? else { return Ok(false) };
        own.clear();
        in_dict.iter().try_for_each(|[name, content]| own.set_item(name, content))?;
    } else if !in_dict.is_empty() {
        return Ok(false);
    }
    for [name, content] in in_slots {
        attributes::set(value, name.cast()?, content)?;
    }
    Ok(true)
}
