//! Reads and changes objects without the code of their classes, and counts references.
//!
//! pyo3 has no safe form of these functions of the stable ABI. Calling their counterparts in Python instead would
//! allocate memory for each object in each activation.

use std::{
    ffi::{c_int, c_void},
    ptr,
};

use pyo3::{
    ffi,
    prelude::*,
    types::{PyDict, PyString},
};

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

/// Visits each key of a dict, and its value.
///
/// # Safety
/// The objects are only borrowed, so `visit` must execute no Python code.
pub unsafe fn visit_items<'py>(items: &Bound<'py, PyDict>, visit: &mut impl FnMut(&Object<'py>)) {
    let mut position = 0;
    let mut key = ptr::null_mut();
    let mut item = ptr::null_mut();
    // SAFETY: the function sets both pointers to objects of the dict, which cannot change while no Python code runs.
    unsafe {
        while ffi::PyDict_Next(items.as_ptr(), &mut position, &mut key, &mut item) != 0 {
            visit(&Borrowed::from_ptr(items.py(), key));
            visit(&Borrowed::from_ptr(items.py(), item));
        }
    }
}

/// Does the same for the content of a cell. Unlike `cell_contents`, it creates no exception for an empty cell.
///
/// # Safety
/// The objects are only borrowed, so `visit` must execute no Python code.
pub unsafe fn visit_cell<'py>(cell: &Object<'py>, visit: &mut impl FnMut(&Object<'py>)) {
    unsafe extern "C" fn keep(referent: *mut ffi::PyObject, kept: *mut c_void) -> c_int {
        // SAFETY: `kept` is the address of `content` below.
        unsafe { *kept.cast::<*mut ffi::PyObject>() = referent };
        0
    }

    let mut content: *mut ffi::PyObject = ptr::null_mut();
    // SAFETY: this slot is null or a `traverseproc`, which passes on only objects that the cell keeps alive.
    let content = unsafe {
        let slot = ffi::PyType_GetSlot(cell.get_type_ptr(), ffi::Py_tp_traverse);
        if let Some(traverse) = std::mem::transmute::<*mut c_void, Option<ffi::traverseproc>>(slot) {
            traverse(cell.as_ptr(), keep, (&raw mut content).cast());
        }
        Borrowed::from_ptr_or_opt(cell.py(), content)
    };
    if let Some(content) = content {
        visit(&content);
    }
}
