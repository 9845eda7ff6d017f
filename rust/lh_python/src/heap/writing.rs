//! Writes rows as JSON, and gives a row to each object that a part refers to for the first time.
//!
//! A row is written as `"number":[tag, part, ...]`. A scalar part is written as it is, and `write_object` chooses among
//! three forms for any other part: in place, like `["tuple",1,2]`; by the name that the table has for it; or as a
//! reference to a row, like `[7]`. An object that is referred to for the first time gets a number and waits in
//! `unwritten`, which `write_new_rows` empties in a loop. An object that cannot be stored is *lost*: its row has only a
//! description.

use std::ops::Range;

use foldhash::HashMap;
use pyo3::{
    exceptions::PyOverflowError,
    prelude::*,
    types::{PyBool, PyFloat, PyInt, PyList, PyString, PyTuple, PyType},
};

use super::{
    Object, USUAL_ROWS,
    entries::{Entries, HeapEntry, Slot},
    id_of, json,
    rules::{Context, HeapRules, has_class},
    shapes::{self, Shape, ShapeKind},
};

/// The result of the latest write.
#[derive(Default)]
pub(super) struct WrittenRows {
    /// The members of the JSON object with the rows.
    text: Vec<u8>,
    /// The numbers of these rows.
    pub numbers: Vec<i64>,
    /// The ids and descriptions of the objects that could not be stored.
    pub lost: Vec<(usize, Py<PyString>)>,
    /// The long texts with their row numbers. Their rows are written last, unless the caller stores them itself.
    pub long_texts: Vec<(i64, Py<PyAny>)>,
    /// Number of the writes so far.
    writes: u64,
    /// Number of the parts that all writes have compared or written.
    pub visited_parts: usize,
}

impl WrittenRows {
    pub fn contains(&self, entry: &HeapEntry) -> bool {
        !self.numbers.is_empty() && entry.written_in == self.writes
    }

    /// Returns the rows, and frees them.
    pub fn take_text(&mut self, py: Python<'_>, rules: &HeapRules) -> PyResult<Vec<u8>> {
        self.numbers = Vec::new();
        let mut text = std::mem::take(&mut self.text);
        for (number, long_text) in self.long_texts.drain(..) {
            text.extend_from_slice(if text.is_empty() { b"\"" } else { b",\"" });
            json::write_integer(number, &mut text);
            text.extend_from_slice(b"\":[\"str\",");
            json::write(long_text.bind(py), &mut text, rules)?;
            text.push(b']');
        }
        Ok(text)
    }
}

/// One write. `changes.rs` has the methods that write patches.
pub(super) struct Writer<'a, 'py> {
    pub context: Context<'a, 'py>,
    pub entries: &'a mut Entries,
    pub written: &'a mut WrittenRows,
    /// The entries that have a number and no row yet.
    unwritten: Vec<Slot>,
    /// The classes that Python has named during this write, by their ids, with the places of the names in the text.
    named_classes: HashMap<usize, (Object<'py>, Range<usize>)>,
}

/// Whether a tuple is written in place.
#[derive(PartialEq, Eq)]
enum TupleEncoding {
    Inline,
    InRow,
    /// It has an item about which only Python knows.
    Unknown,
}

impl<'a, 'py> Writer<'a, 'py> {
    /// Size of the rows of a usual activation, in bytes.
    const USUAL_BYTES: usize = 4 << 10;

    /// Number of the parts of a large instance.
    pub const USUAL_PARTS: usize = 32;

    /// Begins a write, and drops the result of the previous one.
    pub fn new(context: Context<'a, 'py>, entries: &'a mut Entries, written: &'a mut WrittenRows) -> Self {
        written.text = Vec::with_capacity(Self::USUAL_BYTES);
        written.numbers.clear();
        written.numbers.reserve(USUAL_ROWS);
        written.lost.clear();
        written.long_texts.clear();
        written.writes += 1;
        Self { context, entries, written, unwritten: Vec::with_capacity(USUAL_ROWS), named_classes: HashMap::default() }
    }

    pub fn write_all(mut self, root: &Object<'py>) -> PyResult<()> {
        self.register(root)?;
        self.write_new_rows()
    }

    pub fn write_new_rows(&mut self) -> PyResult<()> {
        let Context { py, rules, .. } = self.context;
        let mut parts = Vec::with_capacity(Self::USUAL_PARTS);
        while let Some(slot) = self.unwritten.pop() {
            let value = self.entries[slot].value.bind(py).clone();
            if value.is_exact_instance_of::<PyString>() {
                self.entries[slot].shape = rules.shapes.text.clone_ref(py);
                if value.len()? < rules.long_text_min {
                    self.write_text_row(slot, &value)?;
                } else {
                    self.written.long_texts.push((self.entries[slot].number, value.unbind()));
                }
                continue;
            }
            match self.describe(&value, &mut parts) {
                Ok((shape, kind)) => {
                    self.begin_row(slot);
                    json::write(&shape.tag(py)?, &mut self.written.text, rules)?;
                    self.end_row(slot, kind, &parts)?;
                    let entry = &mut self.entries[slot];
                    entry.shape = shape;
                    entry.kind = kind;
                    entry.parts = parts.drain(..).map(Bound::unbind).collect();
                }
                Err(error) if error.is_instance(py, rules.classes.not_storable.bind(py)) => {
                    let description = error.value(py).str()?;
                    self.write_text_row(slot, &description)?;
                    self.written.lost.push((id_of(value.as_unbound()), description.unbind()));
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Returns the shape of an object that gets a row, and reads its parts.
    fn describe(&self, value: &Object<'py>, parts: &mut Vec<Object<'py>>) -> PyResult<(Shape, ShapeKind)> {
        let Context { py, rules, table } = self.context;
        let shape = if has_class(value, &rules.classes.function) {
            table.function_shape.clone_ref(py)
        } else if let Some(shape) = table.plain_shapes.bind(py).get_item(value.get_type())? {
            Shape::new(shape)?
        } else {
            let (shape, described): (Object<'py>, Bound<'py, PyList>) =
                rules.describe_row.bind(py).call1((&table.object, value))?.extract()?;
            parts.clear();
            parts.extend(described);
            let shape = Shape::new(shape)?;
            let kind = shape.kind(self.context)?;
            return Ok((shape, kind));
        };
        let kind = shape.kind(self.context)?;
        shapes::read_parts(self.context, (&shape, kind), value, parts)?;
        Ok((shape, kind))
    }

    /// Writes a row that has the tag of its entry and a text of any length.
    fn write_text_row(&mut self, slot: Slot, text: &Object<'py>) -> PyResult<()> {
        let tag = self.entries[slot].shape.tag(self.context.py)?;
        self.begin_row(slot);
        json::write(&tag, &mut self.written.text, self.context.rules)?;
        self.written.text.push(b',');
        json::write(text, &mut self.written.text, self.context.rules)?;
        self.end_row(slot, ShapeKind::Unchanging, &[])
    }

    /// Writes the row that replaces the stored parts from `start` to `stop`.
    pub fn write_patch_row(&mut self, slot: Slot, start: usize, stop: usize, parts: &[Object<'py>]) -> PyResult<()> {
        self.begin_row(slot);
        self.written.text.extend_from_slice(b"\"~\"");
        for position in [start, stop] {
            self.written.text.push(b',');
            json::write_integer(position as i64, &mut self.written.text);
        }
        self.end_row(slot, self.entries[slot].kind, parts)
    }

    fn begin_row(&mut self, slot: Slot) {
        let entry = &mut self.entries[slot];
        let text = &mut self.written.text;
        text.extend_from_slice(if self.written.numbers.is_empty() { b"\"" } else { b",\"" });
        json::write_integer(entry.number, text);
        text.extend_from_slice(b"\":[");
        entry.written_in = self.written.writes;
        self.written.numbers.push(entry.number);
    }

    fn end_row(&mut self, slot: Slot, kind: ShapeKind, parts: &[Object<'py>]) -> PyResult<()> {
        let Context { py, rules, .. } = self.context;
        let layout = match kind {
            ShapeKind::Instance => Some(rules.layouts.of(self.entries[slot].value.bind(py))?),
            _ => None,
        };
        self.written.visited_parts += parts.len();
        for part in parts {
            let text = &mut self.written.text;
            text.push(b',');
            if let Some(name) = layout.as_ref().and_then(|layout| layout.encoded_name(part)) {
                text.extend_from_slice(name);
            } else if !json::write_scalar(part, rules.inline_text_max, text, rules)? {
                self.write_object(part)?;
            }
        }
        self.written.text.push(b']');
        Ok(())
    }

    /// Writes a part that is not a scalar: in place, by its name, or as a reference to its row.
    fn write_object(&mut self, part: &Object<'py>) -> PyResult<()> {
        let Context { py, rules, table } = self.context;
        let id = id_of(part.as_unbound());
        if let Some(entry) = self.entries.of_object(id) {
            self.write_reference(entry.number);
            return Ok(());
        }
        if let Some((_, place)) = self.named_classes.get(&id) {
            self.written.text.extend_from_within(place.clone());
            return Ok(());
        }
        let id = PyInt::new(py, id);
        if let Some(named) = table.named_parts.bind(py).get_item(&id)? {
            return json::write(&named, &mut self.written.text, rules);
        }
        let needs_row = match part.cast_exact::<PyTuple>() {
            Ok(items) => match self.encoding_of(items, rules.inline_depth_max)? {
                TupleEncoding::Inline => return self.write_inline(part),
                encoding => encoding == TupleEncoding::InRow,
            },
            Err(_) if has_class(part, &rules.classes.decimal) => return self.write_inline(part),
            Err(_) => self.is_plain(part)?,
        };
        // `needs_row` is false if Rust cannot tell. Python then decides, as it does for an object that the table names.
        if !needs_row || table.names.bind(py).contains(&id)? {
            let encoding = rules.part_without_row.bind(py).call1((&table.object, part))?;
            if !encoding.is_none() {
                return self.write_encoding(part, &encoding);
            }
        }
        let number = self.register(part)?;
        self.write_reference(number);
        Ok(())
    }

    /// Writes the encoding that Python has given a part. Python is asked only once about the class of many records.
    fn write_encoding(&mut self, part: &Object<'py>, encoding: &Object<'py>) -> PyResult<()> {
        let start = self.written.text.len();
        json::write(encoding, &mut self.written.text, self.context.rules)?;
        if part.is_instance_of::<PyType>() {
            self.named_classes.insert(id_of(part.as_unbound()), (part.clone(), start..self.written.text.len()));
        }
        Ok(())
    }

    fn write_reference(&mut self, number: i64) {
        self.written.text.push(b'[');
        json::write_integer(number, &mut self.written.text);
        self.written.text.push(b']');
    }

    /// Returns whether a row contains a part as it is.
    fn is_scalar(&self, part: &Object<'py>) -> PyResult<bool> {
        if part.is_exact_instance_of::<PyString>() {
            return Ok(part.len()? <= self.context.rules.inline_text_max);
        }
        Ok(part.is_none()
            || part.is_exact_instance_of::<PyBool>()
            || part.is_exact_instance_of::<PyFloat>()
            || json::small_integer(part).is_some())
    }

    /// Returns whether an object that is neither a scalar nor a tuple certainly gets a row, unless the table has it.
    fn is_plain(&self, value: &Object<'py>) -> PyResult<bool> {
        if has_class(value, &self.context.rules.classes.function) {
            return Ok(shapes::function_number(self.context, value)?.is_some());
        }
        Ok(value.is_exact_instance_of::<PyString>()
            || self.context.table.plain_shapes.bind(value.py()).contains(value.get_type())?)
    }

    fn encoding_of(&self, items: &Bound<'py, PyTuple>, depth: usize) -> PyResult<TupleEncoding> {
        let rules = self.context.rules;
        if depth == 0 || items.len() > rules.inline_items_max {
            return Ok(TupleEncoding::InRow);
        }
        let mut encoding = TupleEncoding::Inline;
        for item in items {
            let of_item = if self.is_scalar(&item)? || has_class(&item, &rules.classes.decimal) {
                TupleEncoding::Inline
            } else if let Ok(inner) = item.cast_exact::<PyTuple>() {
                self.encoding_of(inner, depth - 1)?
            } else if has_class(&item, &rules.classes.method) || self.is_plain(&item)? {
                TupleEncoding::InRow
            } else {
                TupleEncoding::Unknown
            };
            match of_item {
                TupleEncoding::InRow => return Ok(TupleEncoding::InRow),
                TupleEncoding::Unknown => encoding = TupleEncoding::Unknown,
                TupleEncoding::Inline => {}
            }
        }
        Ok(encoding)
    }

    /// Writes a scalar, a Decimal, or a tuple whose encoding is [`TupleEncoding::Inline`].
    fn write_inline(&mut self, value: &Object<'py>) -> PyResult<()> {
        let rules = self.context.rules;
        if let Ok(items) = value.cast_exact::<PyTuple>() {
            self.written.text.extend_from_slice(b"[\"tuple\"");
            for item in items {
                self.written.text.push(b',');
                self.write_inline(&item)?;
            }
        } else if has_class(value, &rules.classes.decimal) {
            self.written.text.extend_from_slice(b"[\"decimal\",");
            json::write_escaped(value.str()?.to_str()?, &mut self.written.text);
        } else {
            return json::write(value, &mut self.written.text, rules);
        }
        self.written.text.push(b']');
        Ok(())
    }

    /// Gives an object the next row number, and returns it. The entry stands for a lost object until it is written.
    fn register(&mut self, value: &Object<'py>) -> PyResult<i64> {
        let number = self.entries.highest_number.checked_add(1);
        let number = number.ok_or_else(|| PyOverflowError::new_err("the rows have no further number"))?;
        self.entries.highest_number = number;
        let shape = self.context.rules.shapes.lost.clone_ref(value.py());
        let entry = HeapEntry::new(number, value.clone().unbind(), shape, ShapeKind::Unchanging);
        self.unwritten.push(self.entries.insert(entry));
        Ok(number)
    }
}
