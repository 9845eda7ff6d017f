//! Creates the `NamedTuple`s of Python in which the extension returns more than two values.
//!
//! The classes are defined in Python, so that handlers and the fakes of tests use them without the extension.

use pyo3::{
    exceptions::PyTypeError,
    intern,
    prelude::*,
    sync::PyOnceLock,
    types::{PyTuple, PyType},
};

/// Module of the classes that have no other home.
pub const ENGINE_VALUES: &str = "littlehorse._server.engine_values";

/// An instance of a `NamedTuple`.
pub type NamedTuple<'py> = Bound<'py, PyTuple>;

/// Returns a `PyResult<NamedTuple>`: `named_tuple!(py, MODULE, Class { field, other_field: value })`.
///
/// Raises TypeError unless these are all fields of the class, in its order.
macro_rules! named_tuple {
    ($py:expr, $module:expr, $class:ident { $($field:ident $(: $value:expr)?),+ $(,)? }) => {{
        use $crate::named_tuples::NamedTupleClass;
        static CLASS: NamedTupleClass = NamedTupleClass::new($module, stringify!($class), &[$(stringify!($field)),+]);
        CLASS.create($py, ($(named_tuple!(@value $field $($value)?),)+))
    }};
    (@value $field:ident) => { $field };
    (@value $field:ident $value:expr) => { $value };
}
pub(crate) use named_tuple;

/// A class of Python, which is imported and compared with the expected fields when it is first used.
pub struct NamedTupleClass {
    module: &'static str,
    name: &'static str,
    fields: &'static [&'static str],
    class: PyOnceLock<Py<PyType>>,
}

impl NamedTupleClass {
    /// Describes a class without importing it.
    pub const fn new(module: &'static str, name: &'static str, fields: &'static [&'static str]) -> Self {
        Self { module, name, fields, class: PyOnceLock::new() }
    }

    /// Creates an instance from a tuple of values. Calling the class would run Python code for each row of a scan.
    pub fn create<'py>(&self, py: Python<'py>, values: impl IntoPyObject<'py>) -> PyResult<NamedTuple<'py>> {
        static TUPLE_NEW: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
        let new = TUPLE_NEW.get_or_try_init(py, || py.get_type::<PyTuple>().getattr("__new__").map(Bound::unbind))?;
        let class = self.class.get_or_try_init(py, || self.import(py))?;
        Ok(new.bind(py).call1((class, values))?.cast_into()?)
    }

    fn import(&self, py: Python<'_>) -> PyResult<Py<PyType>> {
        let Self { module, name, fields, .. } = *self;
        let class = py.import(module)?.getattr(name)?.cast_into::<PyType>()?;
        let declared: Vec<String> = class.getattr(intern!(py, "_fields"))?.extract()?;
        if declared != fields {
            let text = format!("{module}.{name} has the fields {declared:?}, but the extension has {fields:?}");
            return Err(PyTypeError::new_err(text));
        }
        Ok(class.unbind())
    }
}
