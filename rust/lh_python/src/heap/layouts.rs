//! Knows where the instances of a class have their attributes, and reads their slots in place.
//!
//! An activation compares a few hundred slots, and looking each one up by its name costs more than all the rest of the
//! comparison. The stable ABI gives the offset of a slot, so reading it is a single load, as it is for CPython itself.

use std::{
    ffi::CStr,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use foldhash::HashMap;
use pyo3::{
    ffi,
    prelude::*,
    types::{PyString, PyType},
};

use super::{Object, id_of, json};

/// Number of the layouts that are kept. A class that a workflow defines is a new one in every run.
const LAYOUTS_MAX: usize = 4096;

/// The layouts of classes, by the addresses of the classes.
pub(super) struct Layouts {
    /// `layout_of` of `littlehorse/durable/state/instances.py`.
    describe: Py<PyAny>,
    inline_text_max: usize,
    known: Mutex<HashMap<usize, Arc<Layout>>>,
}

impl Layouts {
    pub fn new(describe: Py<PyAny>, inline_text_max: usize) -> Self {
        Self { describe, inline_text_max, known: Mutex::default() }
    }

    /// Returns the layout of an object's class.
    pub fn of(&self, value: &Object<'_>) -> PyResult<Arc<Layout>> {
        let address = value.get_type_ptr() as usize;
        if let Some(layout) = self.lock().get(&address) {
            return Ok(Arc::clone(layout));
        }
        let layout = Arc::new(Layout::new(value.get_type(), self.describe.bind(value.py()), self.inline_text_max)?);
        let mut known = self.lock();
        let forgotten = (known.len() >= LAYOUTS_MAX).then(|| std::mem::take(&mut *known));
        known.insert(address, Arc::clone(&layout));
        drop(known);
        drop(forgotten); // freeing a class may execute any code, which must not find the lock taken
        Ok(layout)
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<usize, Arc<Layout>>> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Where the instances of a class have their attributes.
pub(super) struct Layout {
    /// This reference also keeps the address of the class from being used again.
    pub class: Py<PyType>,
    pub has_dict: bool,
    pub slot_names: Vec<Py<PyString>>,
    /// The JSON of the names that a row contains as they are, by their ids.
    encoded_names: HashMap<usize, Vec<u8>>,
    /// The offset of each slot in an instance; `None` if any of them is not a plain reference.
    slot_offsets: Option<Vec<isize>>,
}

impl Layout {
    fn new<'py>(class: Bound<'py, PyType>, describe: &Object<'py>, inline_text_max: usize) -> PyResult<Self> {
        let described = describe.call1((&class,))?;
        let mut offsets = Vec::new();
        for getter in described.getattr("getters")?.try_iter()? {
            let descriptor = getter?.getattr("__self__")?;
            offsets.push(offset_of(&descriptor, &class)?);
        }
        let slot_names: Vec<Py<PyString>> = described.getattr("names")?.extract()?;
        let mut encoded_names: HashMap<usize, Vec<u8>> = HashMap::default();
        for name in &slot_names {
            if let Ok(plain) = name.bind(class.py()).cast_exact::<PyString>()
                && let Ok(text) = plain.to_str()
                && text.len() <= inline_text_max
            {
                let mut encoded = Vec::new();
                json::write_escaped(text, &mut encoded);
                encoded_names.insert(id_of(name), encoded);
            }
        }
        Ok(Self {
            class: class.unbind(),
            has_dict: !described.getattr("read_dict")?.is_none(),
            slot_names,
            encoded_names,
            slot_offsets: offsets.into_iter().collect(),
        })
    }

    /// Returns the JSON of a part if it is the name of a slot, as half of the parts of the machine's objects are.
    pub fn encoded_name(&self, part: &Object<'_>) -> Option<&[u8]> {
        if !part.is_exact_instance_of::<PyString>() {
            return None;
        }
        self.encoded_names.get(&id_of(part.as_unbound())).map(Vec::as_slice)
    }

    /// Visits the name and the value of each slot that has a value. Returns `false` if Python must read them.
    ///
    /// # Safety
    /// The values are only borrowed, so `visit` must execute no Python code.
    pub unsafe fn visit_slots<'py>(&self, value: &Object<'py>, visit: &mut impl FnMut(&Object<'py>)) -> bool {
        let py = value.py();
        let Some(offsets) = &self.slot_offsets else { return false };
        if value.get_type_ptr().cast() != self.class.as_ptr() {
            return false;
        }
        for (name, offset) in self.slot_names.iter().zip(offsets) {
            // SAFETY: every instance of the class has a reference or null at this offset. The global lock, which the
            // stable ABI implies, keeps other threads from changing it.
            let content = unsafe {
                let slot = value.as_ptr().byte_offset(*offset).cast::<*mut ffi::PyObject>();
                Borrowed::from_ptr_or_opt(py, *slot)
            };
            if let Some(content) = content {
                visit(name.bind(py));
                visit(&content);
            }
        }
        true
    }
}

/// Returns the offset that a member descriptor reads in the instances of a class, if it has one from `__slots__`.
fn offset_of(descriptor: &Object<'_>, class: &Bound<'_, PyType>) -> PyResult<Option<isize>> {
    let owner = descriptor.getattr("__objclass__")?.cast_into::<PyType>()?;
    let name: String = descriptor.getattr("__name__")?.extract()?;
    // SAFETY: both pointers are valid classes. The members of a class are null, or an array that lives as long as the
    // class and ends with a member without a name.
    unsafe {
        if ffi::PyType_IsSubtype(class.as_type_ptr(), owner.as_type_ptr()) == 0 {
            return Ok(None);
        }
        let mut next = ffi::PyType_GetSlot(owner.as_type_ptr(), ffi::Py_tp_members).cast::<ffi::PyMemberDef>();
        while let Some(member) = next.as_ref().filter(|member| !member.name.is_null()) {
            if CStr::from_ptr(member.name).to_bytes() == name.as_bytes() {
                let is_plain = member.type_code == ffi::Py_T_OBJECT_EX && member.flags == 0;
                return Ok(is_plain.then_some(member.offset));
            }
            next = next.add(1);
        }
    }
    Ok(None)
}
