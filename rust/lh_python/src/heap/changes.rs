//! Finds the objects that an activation has changed, and writes their patches.
//!
//! Each entry of the heap has the *parts* that its object had when it was last stored. A *patch* is a row that replaces
//! a range of these parts. `write_changes` finds the patches in three ways:
//!
//! * It compares objects with their stored parts: all objects, or only those that the `Reads` of the activation reach.
//! * A container that was only *edited*, by adding items or setting keys, is not compared. Its patch follows from its
//!   length and from the recorded keys.
//! * Objects of the `short_lived` classes come last, in the order of those classes. If nothing refers to such an object
//!   any more, its entry is removed and it gets no patch.

use std::{collections::BTreeMap, ops::ControlFlow};

use foldhash::HashSet;
use pyo3::{
    exceptions::PyKeyError,
    intern,
    prelude::*,
    types::{PyDict, PyInt, PyList, PySet, PyString, PyTuple},
};

use super::{
    Object, attributes,
    entries::{Follow, HeapEntry, Slot},
    id_of,
    rules::{Context, has_class},
    shapes::{self, ShapeKind},
    writing::Writer,
};

/// `Reads` of `littlehorse/durable/machine/tracking.py`.
#[derive(FromPyObject)]
pub(super) struct Reads<'py> {
    touched: Vec<usize>,
    changed: Vec<usize>,
    edited: Bound<'py, PyDict>,
}

impl<'py> Writer<'_, 'py> {
    pub fn write_changes(mut self, reads: Option<&Reads<'py>>) -> PyResult<()> {
        let mut compared = match reads {
            Some(reads) => self.candidates(reads)?,
            None => self.entries.slots(),
        };
        compared.sort_unstable_by_key(|slot| (self.entries[*slot].number, *slot));
        compared.dedup();
        // An object that gets its row below may have the id of a container that was edited and then freed.
        let edits = reads.map(|reads| self.edits(reads, &compared)).transpose()?;
        let classes = &self.context.rules.short_lived;
        let mut short_lived = Vec::new();
        let mut parts = Vec::with_capacity(Self::USUAL_PARTS);
        for slot in compared {
            let value = self.entries[slot].value.bind(self.context.py);
            match classes.iter().position(|class| has_class(value, class)) {
                Some(rank) => short_lived.push((rank, slot)),
                None => self.write_patch(slot, &mut parts)?,
            }
        }
        for (slot, keys) in edits.unwrap_or_default() {
            self.write_edits(slot, &keys)?;
        }
        short_lived.sort_by_key(|(rank, _)| *rank);
        for (_, slot) in short_lived {
            if self.is_garbage(slot)? {
                self.entries.remove(slot);
            } else {
                self.write_patch(slot, &mut parts)?;
            }
        }
        self.write_new_rows()
    }

    /// Returns what the workflow may have changed: all that it could reach from what it has touched.
    fn candidates(&mut self, reads: &Reads<'py>) -> PyResult<Vec<Slot>> {
        let context = self.context;
        let mut found = Vec::new();
        let mut cells = Vec::new();
        let _ = self.entries.walk(reads.touched.iter().copied(), |slot, entry| {
            found.push(slot);
            let value = entry.value.bind(context.py);
            if has_class(value, &context.rules.classes.function)
                && let Ok(closure) = value.getattr(intern!(context.py, "__closure__"))?.cast_into::<PyTuple>()
            {
                cells.extend(closure.iter().map(|cell| id_of(cell.as_unbound())));
            }
            exposed_parts(context, entry).map(ControlFlow::Continue)
        })?;
        found.extend(reads.changed.iter().chain(&cells).filter_map(|id| self.entries.slot_of_object(*id)));
        Ok(found)
    }

    /// Returns the edited containers that are not compared anyway, with the keys that were set.
    fn edits(&self, reads: &Reads<'py>, compared: &[Slot]) -> PyResult<Vec<(Slot, Bound<'py, PyList>)>> {
        let mut edits = Vec::new();
        for (id, keys) in &reads.edited {
            if let Some(slot) = self.entries.slot_of_object(id.extract()?) {
                edits.push((slot, keys.cast_into()?));
            }
        }
        if !edits.is_empty() {
            let compared: HashSet<Slot> = compared.iter().copied().collect();
            edits.retain(|(slot, _)| !compared.contains(slot));
        }
        Ok(edits)
    }

    /// Writes the range of an object's parts that differs from the stored ones, if any does. `new` is a buffer.
    fn write_patch(&mut self, slot: Slot, new: &mut Vec<Object<'py>>) -> PyResult<()> {
        let py = self.context.py;
        let entry = &self.entries[slot];
        if matches!(entry.kind, ShapeKind::Tuple | ShapeKind::Unchanging) {
            return Ok(());
        }
        let old = &entry.parts;
        self.written.visited_parts += old.len();
        if shapes::has_parts(self.context, entry.kind, entry.value.bind(py), old)? {
            return Ok(());
        }
        shapes::read_parts(self.context, (&entry.shape, entry.kind), entry.value.bind(py), new)?;
        let start = old.iter().zip(new.iter()).take_while(|(old, new)| old.is(new)).count();
        if old.len() == new.len() && are_same(self.context, &old[start..], &new[start..])? {
            new.clear(); // its references would keep garbage alive
            return Ok(());
        }
        let from_the_end = old[start..].iter().rev().zip(new[start..].iter().rev());
        let kept_at_end = from_the_end.take_while(|(old, new)| old.is(new)).count();
        let stop = old.len() - kept_at_end;
        self.write_patch_row(slot, start, stop, &new[start..new.len() - kept_at_end])?;
        let parts = &mut self.entries[slot].parts;
        parts.clear();
        parts.extend(new.drain(..).map(Bound::unbind));
        Ok(())
    }

    /// Returns whether nothing refers to an object, not even the stored parts of another. No load reaches its row.
    ///
    /// An object that holds an exception is never garbage, because freeing a traceback may execute `finally` blocks
    /// after the comparison.
    fn is_garbage(&self, slot: Slot) -> PyResult<bool> {
        let py = self.context.py;
        let value = self.entries[slot].value.bind(py);
        if !attributes::is_only_reference(value) {
            return Ok(false);
        }
        let error = intern!(py, "error");
        let can_have_error = self.context.rules.layouts.of(value)?.slot_names.iter().any(|name| name.is(error));
        let has_error = can_have_error && attributes::get(value, error).is_ok_and(|error| !error.is_none());
        Ok(!has_error)
    }

    /// Writes the change of a container that has only grown, or got other values under some keys.
    fn write_edits(&mut self, slot: Slot, keys: &Bound<'py, PyList>) -> PyResult<()> {
        let context = self.context;
        let entry = &mut self.entries[slot];
        let value = entry.value.bind(context.py).clone();
        let length = entry.parts.len();
        let mut replaced = BTreeMap::new();
        if value.is_exact_instance_of::<PySet>() {
            entry.parts.extend(keys.iter().map(Bound::unbind));
        } else if let Ok(items) = value.cast_exact::<PyList>() {
            entry.parts.extend(items.get_slice(length, items.len()).iter().map(Bound::unbind));
            for index in keys.extract::<Vec<usize>>()?.into_iter().filter(|index| *index < length) {
                replaced.insert(index, items.get_item(index)?);
            }
        } else {
            replaced = edit_dict(context, entry, value.cast()?, keys)?;
        }
        // The patch covers everything from the first replaced part to the last, or to the end if parts were appended.
        let start = replaced.keys().next().copied().unwrap_or(length);
        let stop = match replaced.keys().next_back() {
            _ if entry.parts.len() > length => entry.parts.len(),
            Some(last) => last + 1,
            None => return Ok(()),
        };
        for (index, part) in replaced {
            entry.parts[index] = part.unbind();
        }
        let parts: Vec<_> = entry.parts[start..stop].iter().map(|part| part.bind(context.py).clone()).collect();
        self.write_patch_row(slot, start, stop.min(length), &parts)
    }
}

/// Appends the new items of a dict to its parts, and returns the values of the other keys by their positions.
fn edit_dict<'py>(
    context: Context<'_, 'py>,
    entry: &mut HeapEntry,
    items: &Bound<'py, PyDict>,
    keys: &Bound<'py, PyList>,
) -> PyResult<BTreeMap<usize, Object<'py>>> {
    let py = context.py;
    let first = if has_class(items, &context.rules.classes.default_dict) { 2 } else { 0 }; // after its factory
    let added_count = items.len().saturating_sub(entry.parts.len().saturating_sub(first) / 2);
    let newest_first = items.call_method0(intern!(py, "items"))?.call_method0(intern!(py, "__reversed__"))?;
    let newest = newest_first.try_iter()?.take(added_count).map(|item| item?.extract::<(Object<'py>, Object<'py>)>());
    let added = PySet::empty(py)?;
    for (key, item) in newest.collect::<PyResult<Vec<_>>>()?.into_iter().rev() {
        if let Some(positions) = &entry.positions {
            positions.bind(py).set_item(&key, entry.parts.len())?;
        }
        added.add(&key)?;
        entry.parts.extend([key.unbind(), item.unbind()]);
    }
    let mut replaced = BTreeMap::new();
    for key in keys {
        if !added.contains(&key)? {
            replaced.insert(position_of(entry, &key, first)? + 1, items.as_any().get_item(&key)?);
        }
    }
    Ok(replaced)
}

/// Returns the index of a dict's key among the parts, in which the items begin at `first`.
fn position_of(entry: &mut HeapEntry, key: &Object<'_>, first: usize) -> PyResult<usize> {
    let py = key.py();
    if let Some(positions) = &entry.positions
        && let Some(position) = positions.bind(py).get_item(key)?
        && let position = position.extract::<usize>()?
        && let [stored, _, ..] = entry.parts.get(position..).unwrap_or_default()
        && (stored.is(key) || stored.bind(py).eq(key)?)
    {
        return Ok(position);
    }
    let positions = PyDict::new(py);
    for position in (first..entry.parts.len().saturating_sub(1)).step_by(2) {
        positions.set_item(&entry.parts[position], position)?;
    }
    entry.positions = Some(positions.clone().unbind());
    positions.get_item(key)?.ok_or_else(|| PyKeyError::new_err("an edited key is not stored"))?.extract()
}

/// Returns the parts that code can reach through an object without reporting them.
fn exposed_parts(context: Context<'_, '_>, entry: &HeapEntry) -> PyResult<Follow> {
    let Context { py, rules, table } = context;
    let value = entry.value.bind(py);
    if has_class(value, &rules.classes.function) {
        let code = value.getattr(intern!(py, "__code__"))?;
        let is_tracked = table.tracked_codes.bind(py).contains(id_of(code.as_unbound()))?;
        return Ok(Follow::From(if is_tracked { 2 } else { 0 })); // after its number and its closure
    }
    if has_class(value, &rules.classes.method) {
        let function = value.getattr(intern!(py, "__func__"))?;
        if rules.reports_receiver.bind(py).call1((&function,))?.is_truthy()? {
            return Ok(Follow::Only(id_of(function.as_unbound())));
        }
    }
    let reports_itself = is_of_machine(context, entry)? && !context.rules.layouts.of(value)?.has_dict;
    Ok(if reports_itself { Follow::Nothing } else { Follow::From(0) })
}

/// Returns whether an object is `Tracked`.
pub(super) fn is_of_machine(context: Context<'_, '_>, entry: &HeapEntry) -> PyResult<bool> {
    if matches!(entry.kind, ShapeKind::List | ShapeKind::Dict | ShapeKind::Set | ShapeKind::Tuple | ShapeKind::Cell) {
        return Ok(false);
    }
    entry.value.bind(context.py).get_type().is_subclass(context.rules.classes.tracked.bind(context.py))
}

/// Returns whether parts have the same stored encoding. A shape may compute equal parts again each time.
fn are_same(context: Context<'_, '_>, old: &[Py<PyAny>], new: &[Object<'_>]) -> PyResult<bool> {
    for (old, new) in old.iter().zip(new) {
        if !is_same(context, old.bind(context.py), new, context.rules.inline_depth_max)? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Does what `is_same` of `parts.py` does, which it calls for rare classes and for tuples below this `depth`.
fn is_same(context: Context<'_, '_>, old: &Object<'_>, new: &Object<'_>, depth: usize) -> PyResult<bool> {
    if old.is(new) {
        return Ok(true);
    }
    if old.get_type_ptr() != new.get_type_ptr() {
        return Ok(false);
    }
    if old.is_exact_instance_of::<PyString>() || old.is_exact_instance_of::<PyInt>() {
        return old.eq(new);
    }
    if depth > 0
        && let (Ok(old), Ok(new)) = (old.cast_exact::<PyTuple>(), new.cast_exact::<PyTuple>())
    {
        for (old, new) in old.iter().zip(new) {
            if !is_same(context, &old, &new, depth - 1)? {
                return Ok(false);
            }
        }
        return Ok(old.len() == new.len());
    }
    if old.get_type().is_subclass(context.rules.classes.tracked.bind(context.py))? {
        return Ok(false);
    }
    context.rules.is_same.bind(context.py).call1((old, new))?.is_truthy()
}
