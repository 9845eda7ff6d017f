//! Reads and sets attributes as `object` does, whatever the class of an object overrides, and counts references.
//!
//! pyo3 has no safe form of these three functions of the stable ABI. Calling `object.__getattribute__` instead would
//! allocate a tuple for each attribute of each object in each activation.

use pyo3::{ffi, prelude::*, types::PyString};

use super::Object;

/// Does what `object.__getattribute__(value, name)` does.
pub fn get<'py>(value: &Object<'py>, name: &Bound<'py, PyString>) -> PyResult<Object<'py>> {
    // SAFETY: both pointers are valid while the thread is attached. The function returns a new reference, or null
    // with an exception.
    unsafe { Bound::from_owned_ptr_or_err(value.py(), ffi::PyObject_GenericGetAttr(value.as_ptr(), name.as_ptr())) }
}

/// Does what `object.__setattr__(value, name, content)` does. The value must not be a class.
pub fn set(value: &Object<'_>, name: &Bound<'_, PyString>, content: &Object<'_>) -> PyResult<()> {
    // SAFETY: the pointers are valid while the thread is attached, and the function steals no reference.
    let status = unsafe { ffi::PyObject_GenericSetAttr(value.as_ptr(), name.as_ptr(), content.as_ptr()) };
    if status == 0 { Ok(()) } else { Err(PyErr::fetch(value.py())) }
}

/// Returns whether no other reference to the object exists.
pub fn is_only_reference(value: &Object<'_>) -> bool {
    // SAFETY: the pointer is valid while the thread is attached.
    unsafe { ffi::Py_REFCNT(value.as_ptr()) == 1 }
}
