//! Keeps the objects of a Python workflow's run with their rows: registers, compares, writes and loads them.
//!
//! `littlehorse/durable/state/heap.py` is the same heap in Python. It explains the idea, serves where this extension is
//! missing, and writes the same bytes. This heap handles instances, built-in containers and frozen functions itself,
//! and asks Python about every other class.
//!
//! `rules` has what Python tells it · `entries` has the objects and walks them · `shapes` reads their parts ·
//! `writing` writes new rows · `changes` writes patches · `loading` builds objects from rows · `json` writes values ·
//! `variables` finds the cells whose data has changed · `recorder` collects what an activation touches ·
//! `attributes` bypasses the code of classes · `layouts` reads slots.

mod attributes;
mod changes;
mod entries;
mod json;
mod layouts;
mod loading;
pub mod recorder;
mod rules;
mod shapes;
mod variables;
mod writing;

use pyo3::{
    PyTraverseError, PyVisit,
    exceptions::PyRuntimeError,
    prelude::*,
    types::{PyBytes, PyDict, PyList},
};

pub use self::rules::HeapRules;
use self::{
    changes::Reads,
    entries::Entries,
    loading::Loader,
    rules::{Context, Table},
    variables::CellReach,
    writing::{Writer, WrittenRows},
};

type Object<'py> = Bound<'py, PyAny>;

/// Number of the rows of a small run. A heap reserves space for them at once.
const USUAL_ROWS: usize = 48;

/// Size of the header of a change with a few notes.
const USUAL_HEADER_BYTES: usize = 128;

/// Returns what `id()` returns in Python.
fn id_of<T>(value: &Py<T>) -> usize {
    value.as_ptr() as usize
}

/// Implements `RunHeap` of `littlehorse/durable/state/heaps.py`, which describes the methods.
#[pyclass(module = "littlehorse._core")]
pub struct NativeHeap {
    rules: Py<HeapRules>,
    /// `None` after the garbage collector has cleared the heap.
    table: Option<Table>,
    entries: Entries,
    written: WrittenRows,
    reach: CellReach,
    #[pyo3(get, set)]
    has_absent: bool,
}

#[pymethods]
impl NativeHeap {
    #[new]
    #[pyo3(signature = (rules, table, /))]
    fn new(rules: Py<HeapRules>, table: &Object<'_>) -> PyResult<Self> {
        Ok(Self {
            rules,
            table: Some(Table::new(table)?),
            entries: Entries::default(),
            written: WrittenRows::default(),
            reach: CellReach::default(),
            has_absent: false,
        })
    }

    #[getter]
    fn count(&self) -> i64 {
        self.entries.highest_number
    }

    #[setter]
    fn set_count(&mut self, count: i64) {
        self.entries.highest_number = count;
    }

    #[getter]
    fn lost<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyDict>> {
        let lost = PyDict::new(py);
        for (id, description) in &self.written.lost {
            lost.set_item(id, description)?;
        }
        Ok(lost)
    }

    #[getter]
    fn long_texts(&self, py: Python<'_>) -> Vec<(i64, Py<PyAny>)> {
        self.written.long_texts.iter().map(|(number, text)| (*number, text.clone_ref(py))).collect()
    }

    fn omit_long_texts(&mut self) {
        self.written.long_texts.clear();
    }

    #[pyo3(signature = (number, /))]
    fn forget_text(&mut self, number: i64) {
        if let Some(slot) = self.entries.slot_of_row(number) {
            self.entries.remove(slot);
        }
    }

    #[getter]
    fn visited_parts(&self) -> usize {
        self.written.visited_parts
    }

    fn __len__(&self) -> usize {
        self.entries.len()
    }

    #[pyo3(signature = (root, /))]
    fn write_all(&mut self, root: &Object<'_>) -> PyResult<()> {
        self.entries = Entries::with_capacity(USUAL_ROWS);
        self.reach.clear();
        self.writer(root.py())?.write_all(root)
    }

    #[pyo3(signature = (reads, /))]
    fn write_changes(&mut self, py: Python<'_>, reads: Option<Reads<'_>>) -> PyResult<()> {
        self.writer(py)?.write_changes(reads.as_ref())
    }

    #[pyo3(signature = (header, /))]
    fn encode<'py>(&mut self, header: &Object<'py>) -> PyResult<Bound<'py, PyBytes>> {
        let mut start = Vec::with_capacity(USUAL_HEADER_BYTES);
        start.push(b'[');
        json::write(header, &mut start, self.rules.get())?;
        start.extend_from_slice(b",{");
        let rows = self.written.take_text(header.py(), self.rules.get())?;
        Ok(PyBytes::new(header.py(), &[&start[..], &rows, b"}]"].concat()))
    }

    #[pyo3(signature = (rows, /))]
    fn load<'py>(&mut self, rows: &Bound<'py, PyDict>) -> PyResult<Object<'py>> {
        let context = context_of(&self.rules, self.table.as_ref(), rows.py())?;
        Loader::new(context, &mut self.entries, &mut self.has_absent, rows).load()
    }

    #[pyo3(signature = (change, /))]
    fn update(&mut self, change: &Bound<'_, PyDict>) -> PyResult<bool> {
        let context = context_of(&self.rules, self.table.as_ref(), change.py())?;
        let is_updated = Loader::new(context, &mut self.entries, &mut self.has_absent, change).update()?;
        if is_updated {
            self.reach.forget_changed(&change.keys().extract::<Vec<i64>>()?);
        }
        Ok(is_updated)
    }

    #[pyo3(signature = (cells, /))]
    fn changed_cells(&mut self, py: Python<'_>, cells: Vec<Py<PyAny>>) -> PyResult<Vec<usize>> {
        let context = context_of(&self.rules, self.table.as_ref(), py)?;
        self.reach.changed_cells(context, &mut self.entries, &self.written, &cells)
    }

    #[pyo3(signature = (value, /))]
    fn is_written(&self, value: Py<PyAny>) -> bool {
        self.entries.of_object(id_of(&value)).is_some_and(|entry| self.written.contains(entry))
    }

    #[pyo3(signature = (cell, limit, /))]
    fn measure(&mut self, py: Python<'_>, cell: Py<PyAny>, limit: Option<usize>) -> PyResult<Option<usize>> {
        let context = context_of(&self.rules, self.table.as_ref(), py)?;
        self.reach.measure(context, &mut self.entries, &cell, limit)
    }

    #[pyo3(signature = (value, /))]
    fn parts_of<'py>(&self, py: Python<'py>, value: Py<PyAny>) -> PyResult<Option<Bound<'py, PyList>>> {
        self.entries.of_object(id_of(&value)).map(|entry| PyList::new(py, &entry.parts)).transpose()
    }

    fn objects<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyDict>> {
        let objects = PyDict::new(py);
        for (_, entry) in self.entries.iter() {
            objects.set_item(entry.number, &entry.value)?;
        }
        Ok(objects)
    }

    /// The traceback of a stored exception may lead back to the heap.
    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        if let Some(table) = &self.table {
            table.traverse(&visit)?;
        }
        self.entries.traverse(&visit)
    }

    fn __clear__(&mut self) {
        self.table = None;
        self.entries = Entries::default();
    }
}

impl NativeHeap {
    /// Begins a write.
    fn writer<'a, 'py>(&'a mut self, py: Python<'py>) -> PyResult<Writer<'a, 'py>> {
        let context = context_of(&self.rules, self.table.as_ref(), py)?;
        Ok(Writer::new(context, &mut self.entries, &mut self.written))
    }
}

fn context_of<'a, 'py>(
    rules: &'a Py<HeapRules>,
    table: Option<&'a Table>,
    py: Python<'py>,
) -> PyResult<Context<'a, 'py>> {
    let table = table.ok_or_else(|| PyRuntimeError::new_err("the heap was collected"))?;
    Ok(Context { py, rules: rules.get(), table })
}
