//! Collects the ids of the objects that the activation in the current thread touches.
//!
//! Frozen code reports every value that it reads, so these functions are called hundreds of times per run.
//! `littlehorse/durable/machine/recorder.py` describes them, and has them in Python too.

use std::cell::{Cell, RefCell};

use foldhash::HashSet;
use pyo3::{prelude::*, types::PyTuple};

use super::{Object, id_of};

thread_local! {
    static IS_RECORDING: Cell<bool> = const { Cell::new(false) };
    static TOUCHED: RefCell<HashSet<usize>> = RefCell::default();
    static CHANGED: RefCell<HashSet<usize>> = RefCell::default();
}

/// Forgets the recorded ids, and starts or stops the recording.
#[pyfunction(signature = (is_recording, /))]
pub fn set_recording(is_recording: bool) {
    if IS_RECORDING.replace(is_recording) {
        TOUCHED.take();
        CHANGED.take();
    }
}

/// Returns the ids of the touched and of the changed objects; `None` without a recording.
#[pyfunction]
pub fn recorded_ids() -> Option<(Vec<usize>, Vec<usize>)> {
    let listed = |ids: &HashSet<usize>| ids.iter().copied().collect();
    IS_RECORDING.get().then(|| (TOUCHED.with_borrow(listed), CHANGED.with_borrow(listed)))
}

/// Returns a value that the workflow may use in any way.
#[pyfunction(signature = (value, /))]
pub fn touch(value: Object<'_>) -> Object<'_> {
    if IS_RECORDING.get() {
        TOUCHED.with_borrow_mut(|ids| ids.insert(id_of(value.as_unbound())));
    }
    value
}

/// Returns a value that may change itself, but whose parts are not used.
#[pyfunction(signature = (value, /))]
pub fn mark_changed(value: Object<'_>) -> Object<'_> {
    if IS_RECORDING.get() {
        CHANGED.with_borrow_mut(|ids| ids.insert(id_of(value.as_unbound())));
    }
    value
}

/// A function that is only called during a recording. Otherwise, its first argument is returned.
#[pyclass(frozen, module = "littlehorse._core")]
pub struct WhileRecording(Py<PyAny>);

#[pymethods]
impl WhileRecording {
    #[new]
    #[pyo3(signature = (function, /))]
    fn new(function: Py<PyAny>) -> Self {
        Self(function)
    }

    #[pyo3(signature = (*arguments))]
    fn __call__<'py>(&self, arguments: &Bound<'py, PyTuple>) -> PyResult<Object<'py>> {
        if IS_RECORDING.get() { self.0.bind(arguments.py()).call1(arguments) } else { arguments.get_item(0) }
    }
}
