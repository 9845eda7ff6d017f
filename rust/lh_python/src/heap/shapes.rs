//! Reads the parts of objects: those of the most common shapes natively, and all others with the shape's function.
//!
//! The *parts* of an object are what its row stores: the items of a list, the keys and values of a dict, or the class
//! of an instance followed by the names and values of its attributes. Its *shape* says how to read these parts, and how
//! to build the object from them again.

use pyo3::{
    PyTraverseError, PyVisit, intern,
    prelude::*,
    types::{PyDict, PyList, PySet, PyTuple},
};

use super::{
    Object, attributes, id_of,
    rules::{Context, has_class},
};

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
    // SAFETY: taking a reference executes no Python code.
    if !unsafe { visit_parts(context, kind, value, &mut |part| parts.push(part.clone())) }? {
        parts.clear();
        parts.extend(shape.parts_function(context.py)?.call1((value,))?.cast_into::<PyList>()?);
    }
    Ok(())
}

/// Returns whether an object certainly has exactly these parts.
///
/// Most objects are unchanged. Comparing addresses finds that out without loading the parts into the processor's cache.
pub(super) fn has_parts<'py>(
    context: Context<'_, 'py>,
    kind: ShapeKind,
    value: &Object<'py>,
    parts: &[Py<PyAny>],
) -> PyResult<bool> {
    let mut expected = parts.iter();
    let mut are_identical = true;
    let mut compare = |part: &Object<'py>| are_identical &= expected.next().is_some_and(|stored| stored.is(part));
    // SAFETY: comparing addresses executes no Python code.
    let is_read = unsafe { visit_parts(context, kind, value, &mut compare) }?;
    Ok(is_read && are_identical && expected.next().is_none())
}

/// Visits the parts of an object. Returns `false` if Python must read them.
///
/// # Safety
/// The objects are only borrowed, so `visit` must execute no Python code.
unsafe fn visit_parts<'py>(
    context: Context<'_, 'py>,
    kind: ShapeKind,
    value: &Object<'py>,
    visit: &mut impl FnMut(&Object<'py>),
) -> PyResult<bool> {
    match kind {
        // SAFETY: the caller guarantees that `visit` executes no Python code.
        ShapeKind::Instance => return unsafe { visit_instance(context, value, visit) },
        ShapeKind::Function => return visit_function(context, value, visit),
        ShapeKind::List => value.cast::<PyList>()?.iter().for_each(|item| visit(&item)),
        ShapeKind::Tuple => value.cast::<PyTuple>()?.iter().for_each(|item| visit(&item)),
        ShapeKind::Set => value.cast::<PySet>()?.iter().for_each(|item| visit(&item)),
        // SAFETY: as above.
        ShapeKind::Dict => unsafe { attributes::visit_items(value.cast()?, visit) },
        // SAFETY: as above.
        ShapeKind::Cell if has_class(value, &context.rules.classes.cell) => unsafe {
            attributes::visit_cell(value, visit)
        },
        ShapeKind::Cell | ShapeKind::Other | ShapeKind::Unchanging => return Ok(false),
    }
    Ok(true)
}

/// Visits the class of an instance, and the names and values of its attributes.
///
/// # Safety
/// The objects are only borrowed, so `visit` must execute no Python code.
unsafe fn visit_instance<'py>(
    context: Context<'_, 'py>,
    value: &Object<'py>,
    visit: &mut impl FnMut(&Object<'py>),
) -> PyResult<bool> {
    let layout = context.rules.layouts.of(value)?;
    visit(layout.class.bind(context.py));
    if layout.has_dict {
        let Some(own) = plain_dict_of(value)? else { return Ok(false) };
        // SAFETY: the caller guarantees that `visit` executes no Python code.
        unsafe { attributes::visit_items(&own, visit) };
    }
    // SAFETY: as above.
    Ok(unsafe { layout.visit_slots(value, visit) })
}

/// Returns the number of a frozen function; `None` for any other function.
pub(super) fn function_number<'py>(context: Context<'_, 'py>, function: &Object<'py>) -> PyResult<Option<Object<'py>>> {
    let code = function.getattr(intern!(context.py, "__code__"))?;
    context.table.code_numbers.bind(context.py).get_item(id_of(code.as_unbound()))
}

/// Visits a frozen function that has its original names and no attributes. Returns `false` for any other function.
fn visit_function<'py>(
    context: Context<'_, 'py>,
    value: &Object<'py>,
    visit: &mut impl FnMut(&Object<'py>),
) -> PyResult<bool> {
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
    visit(&number);
    visit(&if closure.is_none() { PyTuple::empty(py).into_any() } else { closure });
    visit(&value.getattr(intern!(py, "__defaults__"))?);
    visit(&value.getattr(intern!(py, "__kwdefaults__"))?);
    visit(&py.None().into_bound(py));
    Ok(true)
}
