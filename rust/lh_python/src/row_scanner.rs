//! Executes the loops over the objects of a Python workflow's run, which are a quarter of a worker's time in Python.
//!
//! `Scanner` in `littlehorse/durable/state/scanning.py` defines the results, and serves where this extension is missing.
//! Of the stored forms, only those of instances, dicts, sets and small tuples are repeated here.

use std::io::Write;

use pyo3::{
    exceptions::{PyAttributeError, PyRecursionError},
    intern,
    prelude::*,
    types::{PyBool, PyBytes, PyDict, PyFloat, PyInt, PyList, PySet, PyString, PyTuple},
};

type Object<'py> = Bound<'py, PyAny>;

/// An entry, the start and the stop of its parts that were replaced, and the new ones.
type Patch<'py> = (Object<'py>, usize, usize, Bound<'py, PyList>);

/// `Layout` of `instances.py`.
type Layout<'py> = (Option<Object<'py>>, Bound<'py, PyTuple>, Bound<'py, PyTuple>, Option<Object<'py>>);

/// Nesting of JSON data, which bounds the stack. That of rows is less than ten.
const DEPTH_MAX: usize = 100;

/// Length from which Python writes a text. Reading one with other characters than ASCII leaves a copy in it.
const PLAIN_CHARS_MAX: usize = 256;

/// The counterpart of `Scanner`, with the Python objects that it needs.
#[pyclass(frozen, module = "littlehorse._core")]
pub struct RowScanner {
    instance_shape: Py<PyAny>,
    layout_of: Py<PyAny>,
    unchanging_tags: Py<PyAny>,
    is_same: Py<PyAny>,
    encode_json: Py<PyAny>,
    inline_text_max: usize,
    inline_items_max: usize,
    inline_depth_max: usize,
}

#[pymethods]
impl RowScanner {
    #[new]
    #[pyo3(signature = (*, instance_shape, layout_of, unchanging_tags, is_same, encode_json, inline_limits))]
    fn new(
        instance_shape: Py<PyAny>,
        layout_of: Py<PyAny>,
        unchanging_tags: Py<PyAny>,
        is_same: Py<PyAny>,
        encode_json: Py<PyAny>,
        inline_limits: (usize, usize, usize),
    ) -> Self {
        let (inline_text_max, inline_items_max, inline_depth_max) = inline_limits;
        Self {
            instance_shape,
            layout_of,
            unchanging_tags,
            is_same,
            encode_json,
            inline_text_max,
            inline_items_max,
            inline_depth_max,
        }
    }

    #[pyo3(signature = (entries, postponed, /))]
    fn patches<'py>(&self, entries: &Bound<'py, PyList>, postponed: &Bound<'py, PyDict>) -> PyResult<Vec<Patch<'py>>> {
        let (py, mut patches) = (entries.py(), Vec::new());
        for entry in entries {
            let value = entry.getattr(intern!(py, "value"))?;
            if let Some(list) = postponed.get_item(value.get_type())? {
                list.cast::<PyList>()?.append(entry)?;
                continue;
            }
            let shape = entry.getattr(intern!(py, "shape"))?.cast_into::<PyTuple>()?;
            if self.unchanging_tags.bind(py).contains(shape.get_item(0)?)? {
                continue;
            }
            let old = entry.getattr(intern!(py, "parts"))?.cast_into::<PyList>()?;
            let new = match self.plain_parts(&shape, &value)? {
                // Most objects are unchanged, and need no list.
                Some(new) if old.len() == new.len() && old.iter().zip(&new).all(|(old, new)| old.is(new)) => continue,
                Some(new) => PyList::new(py, new)?,
                None => shape.get_item(1)?.call1((value,))?.cast_into()?,
            };
            patches.extend(self.patch(entry, &old, new)?);
        }
        Ok(patches)
    }

    /// A shape is a tuple of its tag, the function for its parts, and more.
    #[pyo3(signature = (shape, value, /))]
    fn parts<'py>(&self, shape: &Bound<'py, PyTuple>, value: &Object<'py>) -> PyResult<Bound<'py, PyList>> {
        match self.plain_parts(shape, value)? {
            Some(parts) => PyList::new(value.py(), parts),
            None => Ok(shape.get_item(1)?.call1((value,))?.cast_into()?),
        }
    }

    #[pyo3(signature = (start, parts, by_id, named, reference, /))]
    fn row<'py>(
        &self,
        start: Bound<'py, PyList>,
        parts: &Bound<'py, PyList>,
        by_id: &Bound<'py, PyDict>,
        named: &Bound<'py, PyDict>,
        reference: &Object<'py>,
    ) -> PyResult<Bound<'py, PyList>> {
        let py = start.py();
        for part in parts {
            if self.is_scalar(&part)? {
                start.append(part)?;
                continue;
            }
            let id = PyInt::new(py, part.as_ptr() as usize);
            if let Some(entry) = by_id.get_item(&id)? {
                start.append(PyList::new(py, [entry.getattr(intern!(py, "number"))?])?)?;
            } else if let Some(name) = named.get_item(&id)? {
                start.append(name)?;
            } else if let Some(items) = self.inline_tuple(&part, by_id, self.inline_depth_max)? {
                start.append(items)?;
            } else {
                start.append(reference.call1((part,))?)?;
            }
        }
        Ok(start)
    }

    #[pyo3(signature = (data, /))]
    fn json<'py>(&self, data: &Object<'py>) -> PyResult<Bound<'py, PyBytes>> {
        let mut text = Vec::with_capacity(4 << 10);
        self.write(data, &mut text, 0)?;
        Ok(PyBytes::new(data.py(), &text))
    }
}

impl RowScanner {
    /// Returns the parts of the most common objects; nothing if the function of the shape must compute them.
    fn plain_parts<'py>(&self, shape: &Bound<'py, PyTuple>, value: &Object<'py>) -> PyResult<Option<Vec<Object<'py>>>> {
        Ok(if shape.is(&self.instance_shape) {
            self.instance_parts(value)?
        } else if let Ok(items) = value.cast_exact::<PyDict>() {
            Some(items.iter().flat_map(<[Object<'py>; 2]>::from).collect())
        } else {
            value.cast_exact::<PySet>().ok().map(|items| items.iter().collect())
        })
    }

    /// Returns the class of an instance and its attributes; nothing if its `__dict__` has a class of its own, or a
    /// slot has no value.
    fn instance_parts<'py>(&self, value: &Object<'py>) -> PyResult<Option<Vec<Object<'py>>>> {
        let (py, class) = (value.py(), value.get_type());
        let (read_dict, names, getters, read_slots): Layout<'py> =
            self.layout_of.bind(py).call1((&class,))?.extract()?;
        let mut parts = Vec::with_capacity(32);
        parts.push(class.into_any());
        if let Some(read) = read_dict {
            let Ok(attributes) = read.call1((value, intern!(py, "__dict__")))?.cast_into_exact::<PyDict>() else {
                return Ok(None);
            };
            parts.extend(attributes.iter().flat_map(<[Object<'py>; 2]>::from));
        }
        let contents: PyResult<Vec<_>> = match read_slots {
            Some(read) => read.call1((value,)).and_then(|it| Ok(it.cast::<PyTuple>()?.iter().collect())),
            None => getters.iter().map(|get| get.call1((value,))).collect(),
        };
        match contents {
            Ok(contents) => parts.extend(names.iter().zip(contents).flat_map(<[Object<'py>; 2]>::from)),
            Err(error) if error.is_instance_of::<PyAttributeError>(py) => return Ok(None),
            Err(error) => return Err(error),
        }
        Ok(Some(parts))
    }

    /// Returns the form of a small tuple of scalars and of such tuples, of which none has a row.
    fn inline_tuple<'py>(
        &self,
        part: &Object<'py>,
        by_id: &Bound<'py, PyDict>,
        depth: usize,
    ) -> PyResult<Option<Bound<'py, PyList>>> {
        let is_small = |items: &&Bound<'py, PyTuple>| depth > 0 && items.len() <= self.inline_items_max;
        let Some(items) = part.cast_exact::<PyTuple>().ok().filter(is_small) else { return Ok(None) };
        let mut form = vec![intern!(part.py(), "tuple").clone().into_any()];
        for item in items {
            if self.is_scalar(&item)? {
                form.push(item);
            } else if !by_id.contains(item.as_ptr() as usize)?
                && let Some(inner) = self.inline_tuple(&item, by_id, depth - 1)?
            {
                form.push(inner.into_any());
            } else {
                return Ok(None);
            }
        }
        PyList::new(part.py(), form).map(Some)
    }

    /// Gives an entry its new parts if they differ from the stored ones, and returns the difference.
    fn patch<'py>(
        &self,
        entry: Object<'py>,
        old: &Bound<'py, PyList>,
        new: Bound<'py, PyList>,
    ) -> PyResult<Option<Patch<'py>>> {
        let py = entry.py();
        let start = old.iter().zip(&new).take_while(|(old, new)| old.is(new)).count();
        if old.len() == new.len() && self.are_same(old.iter().zip(&new).skip(start))? {
            return Ok(None);
        }
        let from_the_end = old.iter().rev().zip(new.iter().rev()).take(old.len().min(new.len()) - start);
        let end = from_the_end.take_while(|(old, new)| old.is(new)).count();
        entry.setattr(intern!(py, "parts"), &new)?;
        Ok(Some((entry, start, old.len() - end, new.get_slice(start, new.len() - end))))
    }

    fn are_same<'py>(&self, pairs: impl Iterator<Item = (Object<'py>, Object<'py>)>) -> PyResult<bool> {
        for (old, new) in pairs.filter(|(old, new)| !old.is(new)) {
            if !old.get_type().is(new.get_type()) || !self.is_same.bind(old.py()).call1((old, new))?.is_truthy()? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns whether a row contains a part as it is.
    fn is_scalar(&self, part: &Object<'_>) -> PyResult<bool> {
        Ok(if part.is_exact_instance_of::<PyString>() {
            part.len()? <= self.inline_text_max
        } else if part.is_exact_instance_of::<PyInt>() {
            part.extract::<i64>().is_ok_and(|number| number != i64::MIN)
        } else {
            part.is_none() || part.is_exact_instance_of::<PyBool>() || part.is_exact_instance_of::<PyFloat>()
        })
    }

    /// Appends JSON. Python writes all values for which there is a choice of spellings.
    fn write(&self, data: &Object<'_>, text: &mut Vec<u8>, depth: usize) -> PyResult<()> {
        if depth > DEPTH_MAX {
            return Err(PyRecursionError::new_err("the data is nested too deeply"));
        }
        if let Some(plain) = plain_text(data) {
            write_quoted(plain, text);
        } else if let Ok(items) = data.cast_exact::<PyList>() {
            text.push(b'[');
            for (at, item) in items.iter().enumerate() {
                text.extend((at > 0).then_some(b','));
                self.write(&item, text, depth + 1)?;
            }
            text.push(b']');
        } else if let Some(number) = small_integer(data) {
            write!(text, "{number}")?;
        } else if data.is_none() {
            text.extend_from_slice(b"null");
        } else if let Ok(truth) = data.cast_exact::<PyBool>() {
            text.extend_from_slice(if truth.is_true() { b"true" } else { b"false" });
        } else if data.cast_exact::<PyFloat>().is_ok_and(|number| number.value().is_finite()) {
            text.extend_from_slice(data.repr()?.to_str()?.as_bytes());
        } else if let Ok(items) = data.cast_exact::<PyDict>()
            && items.iter().all(|(key, _)| small_integer(&key).is_some() || plain_text(&key).is_some())
        {
            self.write_object(items, text, depth)?;
        } else {
            let encoded = self.encode_json.bind(data.py()).call1((data,))?;
            text.extend_from_slice(encoded.cast::<PyString>()?.to_str()?.as_bytes());
        }
        Ok(())
    }

    /// Appends a dict whose keys are small integers and plain texts.
    fn write_object(&self, items: &Bound<'_, PyDict>, text: &mut Vec<u8>, depth: usize) -> PyResult<()> {
        text.push(b'{');
        for (at, (key, value)) in items.iter().enumerate() {
            text.extend((at > 0).then_some(b','));
            match plain_text(&key) {
                Some(plain) => write_quoted(plain, text),
                None => write!(text, "\"{}\"", key.extract::<i64>()?)?,
            }
            text.push(b':');
            self.write(&value, text, depth + 1)?;
        }
        text.push(b'}');
        Ok(())
    }
}

/// Returns a short `str` that needs no escapes in JSON of ASCII characters.
fn plain_text<'a>(data: &'a Object<'_>) -> Option<&'a str> {
    let text = data.cast_exact::<PyString>().ok().filter(|_| data.len().is_ok_and(|len| len <= PLAIN_CHARS_MAX))?;
    let text = text.to_str().ok()?;
    text.bytes().all(|byte| matches!(byte, b' '..=b'~') && byte != b'"' && byte != b'\\').then_some(text)
}

fn small_integer(data: &Object<'_>) -> Option<i64> {
    data.cast_exact::<PyInt>().ok()?.extract().ok()
}

fn write_quoted(plain: &str, text: &mut Vec<u8>) {
    text.push(b'"');
    text.extend_from_slice(plain.as_bytes());
    text.push(b'"');
}
