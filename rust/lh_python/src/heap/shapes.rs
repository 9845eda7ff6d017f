//! Reads the parts of objects: those of the most common shapes natively, and all others with the shape's function.

use pyo3::{
    PyTraverseError, PyVisit,
    exceptions::PyAttributeError,
    intern,
    prelude::*,
    types::{PyDict, PyList, PySet, PyString, PyTuple, PyType},
};

use super::{Object, attributes, id_of, rules::Context};

/// A `Shape` of `littlehorse/durable/state/shapes/registry.py`, which is a named tuple.
pub(super) struct Shape(Py<PyTuple>);

/// How this extension treats the objects of a shape.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ShapeKind {
    Instance,
    List,
    Dict,
    Set,
    Tuple,
    Cell,
    Function,
    /// The shape's own functions are called.
    Other,
    /// The same, but its objects are never compared.
    Unchanging,
}

impl Shape {
    pub fn new(shape: Object<'_>) -> PyResult<Self> {
        Ok(Self(shape.cast_into::<PyTuple>()?.unbind()))
    }

    pub fn clone_ref(&self, py: Python<'_>) -> Self {
        Self(self.0.clone_ref(py))
    }

    pub fn traverse(&self, visit: &PyVisit<'_>) -> Result<(), PyTraverseError> {
        visit.call(&self.0)
    }

    pub fn is(&self, other: &Self) -> bool {
        self.0.is(&other.0)
    }

    pub fn tag<'py>(&self, py: Python<'py>) -> PyResult<Object<'py>> {
        self.0.bind(py).get_item(0)
    }

    fn parts_function<'py>(&self, py: Python<'py>) -> PyResult<Object<'py>> {
        self.0.bind(py).get_item(1)
    }

    pub fn make_function<'py>(&self, py: Python<'py>) -> PyResult<Object<'py>> {
        self.0.bind(py).get_item(2)
    }

    /// Returns `None` for a shape whose objects are complete when they are made.
    pub fn fill_function<'py>(&self, py: Python<'py>) -> PyResult<Option<Object<'py>>> {
        Ok(Some(self.0.bind(py).get_item(3)?).filter(|fill| !fill.is_none()))
    }

    /// Returns the number of the parts from which an object is made; `None` = all.
    pub fn head(&self, py: Python<'_>) -> PyResult<Option<usize>> {
        self.0.bind(py).get_item(4)?.extract()
    }

    pub fn is_hashing(&self, py: Python<'_>) -> PyResult<bool> {
        self.0.bind(py).get_item(5)?.is_truthy()
    }

    pub fn kind(&self, context: Context<'_, '_>) -> PyResult<ShapeKind> {
        let shapes = &context.rules.shapes;
        let native = [
            (&shapes.instance, ShapeKind::Instance),
            (&shapes.cell, ShapeKind::Cell),
            (&shapes.dict, ShapeKind::Dict),
            (&shapes.list, ShapeKind::List),
            (&shapes.set, ShapeKind::Set),
            (&shapes.tuple, ShapeKind::Tuple),
            (&context.table.function_shape, ShapeKind::Function),
        ];
        if let Some((_, kind)) = native.into_iter().find(|(shape, _)| self.is(shape)) {
            return Ok(kind);
        }
        let is_unchanging = context.rules.unchanging_tags.bind(context.py).contains(self.tag(context.py)?)?;
        Ok(if is_unchanging { ShapeKind::Unchanging } else { ShapeKind::Other })
    }
}

/// Where the instances of a class have their attributes.
pub(super) struct Layout<'py> {
    pub has_dict: bool,
    pub slots: Bound<'py, PyTuple>,
}

impl<'py> Layout<'py> {
    /// Returns the first two fields of a `Layout` of `littlehorse/durable/state/instances.py`.
    pub fn of(class: &Bound<'py, PyType>, context: Context<'_, 'py>) -> PyResult<Self> {
        let layout = context.rules.layout_of.bind(context.py).call1((class,))?.cast_into::<PyTuple>()?;
        Ok(Self { has_dict: !layout.get_item(0)?.is_none(), slots: layout.get_item(1)?.cast_into()? })
    }
}

/// Returns the `__dict__` of an instance, unless that has a class of its own.
pub(super) fn plain_dict_of<'py>(value: &Object<'py>) -> PyResult<Option<Bound<'py, PyDict>>> {
    Ok(attributes::get(value, intern!(value.py(), "__dict__"))?.cast_into_exact().ok())
}

/// Replaces the content of `parts` by the present parts of an object.
pub(super) fn read_parts<'py>(
    context: Context<'_, 'py>,
    (shape, kind): (&Shape, ShapeKind),
    value: &Object<'py>,
    parts: &mut Vec<Object<'py>>,
) -> PyResult<()> {
    parts.clear();
    match kind {
        ShapeKind::Instance if read_instance(context, value, parts)? => {}
        ShapeKind::Function if read_function(context, value, parts)? => {}
        ShapeKind::List => parts.extend(value.cast::<PyList>()?),
        ShapeKind::Tuple => parts.extend(value.cast::<PyTuple>()?),
        ShapeKind::Set => parts.extend(value.cast::<PySet>()?),
        ShapeKind::Dict => read_items(value.cast::<PyDict>()?, parts),
        ShapeKind::Cell => {
            parts.extend(context.rules.get_referents.bind(context.py).call1((value,))?.cast_into::<PyList>()?);
        }
        _ => {
            parts.clear();
            parts.extend(shape.parts_function(context.py)?.call1((value,))?.cast_into::<PyList>()?);
        }
    }
    Ok(())
}

fn read_items<'py>(items: &Bound<'py, PyDict>, parts: &mut Vec<Object<'py>>) {
    parts.reserve(2 * items.len());
    for (key, item) in items {
        parts.push(key);
        parts.push(item);
    }
}

/// Reads the class of an instance, and the names and values of its attributes. Returns `false` if Python must do that.
fn read_instance<'py>(context: Context<'_, 'py>, value: &Object<'py>, parts: &mut Vec<Object<'py>>) -> PyResult<bool> {
    let class = value.get_type();
    let layout = Layout::of(&class, context)?;
    parts.push(class.into_any());
    if layout.has_dict {
        let Some(own) = plain_dict_of(value)? else { return Ok(false) };
        read_items(&own, parts);
    }
    for name in layout.slots {
        match attributes::get(value, name.cast::<PyString>()?) {
            Ok(content) => parts.extend([name, content]),
            Err(error) if error.is_instance_of::<PyAttributeError>(context.py) => {} // the slot has no value
            Err(error) => return Err(error),
        }
    }
    Ok(true)
}

/// Returns the number of a frozen function; `None` for any other function.
pub(super) fn function_number<'py>(context: Context<'_, 'py>, function: &Object<'py>) -> PyResult<Option<Object<'py>>> {
    let code = function.getattr(intern!(context.py, "__code__"))?;
    context.table.code_numbers.bind(context.py).get_item(id_of(code.as_unbound()))
}

/// Reads a frozen function that has its original names and no attributes. Returns `false` for any other function.
fn read_function<'py>(context: Context<'_, 'py>, value: &Object<'py>, parts: &mut Vec<Object<'py>>) -> PyResult<bool> {
    let py = context.py;
    let Some(number) = function_number(context, value)? else { return Ok(false) };
    let code = value.getattr(intern!(py, "__code__"))?;
    let is_plain = value.getattr(intern!(py, "__name__"))?.eq(code.getattr(intern!(py, "co_name"))?)?
        && value.getattr(intern!(py, "__qualname__"))?.eq(code.getattr(intern!(py, "co_qualname"))?)?
        && value.getattr(intern!(py, "__dict__"))?.is_empty()?;
    if !is_plain {
        return Ok(false);
    }
    let closure = value.getattr(intern!(py, "__closure__"))?;
    parts.push(number);
    parts.push(if closure.is_none() { PyTuple::empty(py).into_any() } else { closure });
    parts.push(value.getattr(intern!(py, "__defaults__"))?);
    parts.push(value.getattr(intern!(py, "__kwdefaults__"))?);
    parts.push(py.None().into_bound(py));
    Ok(true)
}
