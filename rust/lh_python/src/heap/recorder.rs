//! Collects the ids of the objects that the activation in the current thread touches.
//!
//! Frozen code reports every value that it reads, so these functions are called hundreds of times per run.
//! `littlehorse/durable/machine/recorder.py` describes them, and has them in Python too.

use std::{
    cell::{Cell, RefCell},
    ffi::CStr,
    thread::LocalKey,
};

use foldhash::HashSet;
use pyo3::{ffi, prelude::*, types::PyTuple};

use super::Object;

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

/// Adds `touch` and `mark_changed` to the module. They are plain functions of the C API, because pyo3's handling of a
/// call costs several times as much as their work.
pub fn add_functions(module: &Bound<'_, PyModule>) -> PyResult<()> {
    add_function(module, c"touch", c"touch($module, value, /)\n--\n\n", touch)?;
    add_function(module, c"mark_changed", c"mark_changed($module, value, /)\n--\n\n", mark_changed)
}

fn add_function(
    module: &Bound<'_, PyModule>,
    name: &'static CStr,
    signature: &'static CStr,
    body: ffi::PyCFunction,
) -> PyResult<()> {
    let definition = Box::leak(Box::new(ffi::PyMethodDef {
        ml_name: name.as_ptr(),
        ml_meth: ffi::PyMethodDefPointer { PyCFunction: body },
        ml_flags: ffi::METH_O,
        ml_doc: signature.as_ptr(),
    }));
    let module_name = module.name()?;
    // SAFETY: the definition and its texts are never freed. The call returns a new reference, or null with an exception.
    let function = unsafe {
        let created = ffi::PyCFunction_NewEx(definition, module.as_ptr(), module_name.as_ptr());
        Bound::from_owned_ptr_or_err(module.py(), created)
    }?;
    module.add(&*name.to_string_lossy(), function)
}

/// Returns a value that the workflow may use in any way.
unsafe extern "C" fn touch(_module: *mut ffi::PyObject, value: *mut ffi::PyObject) -> *mut ffi::PyObject {
    if IS_RECORDING.get() {
        record(&TOUCHED, value as usize);
    }
    // SAFETY: Python calls this function with a valid object, from an attached thread.
    unsafe { ffi::Py_IncRef(value) };
    value
}

/// Returns a value that may change itself, but whose parts are not used.
unsafe extern "C" fn mark_changed(_module: *mut ffi::PyObject, value: *mut ffi::PyObject) -> *mut ffi::PyObject {
    if IS_RECORDING.get() {
        record(&CHANGED, value as usize);
    }
    // SAFETY: as above.
    unsafe { ffi::Py_IncRef(value) };
    value
}

fn record(ids: &'static LocalKey<RefCell<HashSet<usize>>>, id: usize) {
    ids.with_borrow_mut(|ids| ids.insert(id));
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
