//! Holds what Python tells a heap: the limits and functions that all heaps share, and the table of a version.
//!
//! The *heap* of a run is the set of its Python objects, each stored as a *row*. An object's *parts* are the values that
//! it refers to, and its *shape* says how to read these parts and how to rebuild the object from them.

use pyo3::{
    PyTraverseError, PyVisit, intern,
    prelude::*,
    types::{PyDict, PyFrozenSet, PyList, PySet, PyString, PyTuple, PyType},
};

use super::{Object, layouts::Layouts, shapes::Shape};

/// The constants and functions of `littlehorse/durable/state/parts.py`, and the classes that a heap recognises.
#[pyclass(frozen, module = "littlehorse._core")]
pub struct HeapRules {
    /// Length up to which a text is written inside the row of its owner, instead of in a row of its own.
    pub(super) inline_text_max: usize,
    /// The same limit for the number of items of a tuple.
    pub(super) inline_items_max: usize,
    /// The same limit for the nesting of such tuples.
    pub(super) inline_depth_max: usize,
    /// Length from which a text may be stored outside the JSON of its change.
    pub(super) long_text_min: usize,
    /// Tags of the rows whose objects cannot change, and are therefore never compared.
    pub(super) unchanging_tags: Py<PyFrozenSet>,
    /// Tags of the rows of iterators, whose first part must be complete before they are built.
    pub(super) iterator_tags: Py<PyFrozenSet>,
    /// Classes of calls and operations. Their objects are compared last, when finished ones have become garbage.
    pub(super) short_lived: Vec<Py<PyType>>,
    pub(super) shapes: NativeShapes,
    pub(super) classes: Classes,
    /// Encodes a part that is written inside its owner's row, such as a number.
    pub(super) part_without_row: Py<PyAny>,
    /// Returns the shape and the parts of an object that gets a row, unless this extension knows its class.
    pub(super) describe_row: Py<PyAny>,
    /// Returns whether a part still has its stored value.
    pub(super) is_same: Py<PyAny>,
    /// Where the instances of each class keep their attributes.
    pub(super) layouts: Layouts,
    /// Returns whether a method reports the use of its `self`, so that no search for changes must follow it.
    pub(super) reports_receiver: Py<PyAny>,
    /// Writes the JSON values that `json.rs` leaves to Python.
    pub(super) encode_json: Py<PyAny>,
    /// `sys.intern`.
    pub(super) intern: Py<PyAny>,
    /// `object.__new__`.
    pub(super) new_object: Py<PyAny>,
}

/// The shapes whose functions this extension repeats.
pub(super) struct NativeShapes {
    pub instance: Shape,
    pub list: Shape,
    pub dict: Shape,
    pub set: Shape,
    pub tuple: Shape,
    pub cell: Shape,
    pub text: Shape,
    pub lost: Shape,
}

pub(super) struct Classes {
    pub cell: Py<PyType>,
    pub function: Py<PyType>,
    pub method: Py<PyType>,
    pub default_dict: Py<PyType>,
    pub decimal: Py<PyType>,
    pub tracked: Py<PyType>,
    pub absent: Py<PyType>,
    pub not_storable: Py<PyType>,
}

#[pymethods]
impl HeapRules {
    #[new]
    #[pyo3(signature = (given, /))]
    fn new(given: &Object<'_>) -> PyResult<Self> {
        let py = given.py();
        let function = |name: &str| given.get_item(name).map(Bound::unbind);
        let imported = |module: &str, name: &str| py.import(module)?.getattr(name);
        let classes = Classes {
            cell: imported("types", "CellType")?.extract()?,
            function: imported("types", "FunctionType")?.extract()?,
            method: imported("types", "MethodType")?.extract()?,
            default_dict: imported("collections", "defaultdict")?.extract()?,
            decimal: imported("decimal", "Decimal")?.extract()?,
            tracked: given.get_item("tracked")?.extract()?,
            absent: given.get_item("absent")?.extract()?,
            not_storable: given.get_item("not_storable")?.extract()?,
        };
        let by_class = given.get_item("shapes")?;
        let shape_of = |class: Bound<'_, PyType>| Shape::new(by_class.get_item(class)?);
        let shapes = NativeShapes {
            instance: Shape::new(given.get_item("instance_shape")?)?,
            list: shape_of(py.get_type::<PyList>())?,
            dict: shape_of(py.get_type::<PyDict>())?,
            set: shape_of(py.get_type::<PySet>())?,
            tuple: shape_of(py.get_type::<PyTuple>())?,
            cell: shape_of(classes.cell.bind(py).clone())?,
            text: shape_of(py.get_type::<PyString>())?,
            lost: Shape::new(given.get_item("lost_shape")?)?,
        };
        let inline_text_max = given.get_item("inline_text_max")?.extract()?;
        Ok(Self {
            inline_text_max,
            long_text_min: given.get_item("long_text_min")?.extract()?,
            inline_items_max: given.get_item("inline_items_max")?.extract()?,
            inline_depth_max: given.get_item("inline_depth_max")?.extract()?,
            unchanging_tags: given.get_item("unchanging_tags")?.extract()?,
            iterator_tags: given.get_item("iterator_tags")?.extract()?,
            short_lived: given.get_item("short_lived")?.extract()?,
            shapes,
            classes,
            part_without_row: function("part_without_row")?,
            describe_row: function("describe_row")?,
            is_same: function("is_same")?,
            layouts: Layouts::new(function("layout_of")?, inline_text_max),
            reports_receiver: function("reports_receiver")?,
            encode_json: function("encode_json")?,
            intern: imported("sys", "intern")?.unbind(),
            new_object: py.get_type::<PyAny>().getattr("__new__")?.unbind(),
        })
    }
}

/// A `Table` of `littlehorse/durable/state/table.py`, with the attributes that a heap reads for each object.
pub(super) struct Table {
    pub object: Py<PyAny>,
    pub names: Py<PyDict>,
    pub named_parts: Py<PyDict>,
    pub plain_shapes: Py<PyDict>,
    pub shapes_by_tag: Py<PyDict>,
    pub code_numbers: Py<PyDict>,
    pub tracked_codes: Py<PySet>,
    pub function_shape: Shape,
}

impl Table {
    pub fn new(table: &Object<'_>) -> PyResult<Self> {
        let py = table.py();
        Ok(Self {
            object: table.clone().unbind(),
            names: table.getattr(intern!(py, "names"))?.extract()?,
            named_parts: table.getattr(intern!(py, "named_parts"))?.extract()?,
            plain_shapes: table.getattr(intern!(py, "plain_shapes"))?.extract()?,
            shapes_by_tag: table.getattr(intern!(py, "shapes_by_tag"))?.extract()?,
            code_numbers: table.getattr(intern!(py, "code_numbers"))?.extract()?,
            tracked_codes: table.getattr(intern!(py, "tracked_codes"))?.extract()?,
            function_shape: Shape::new(table.getattr(intern!(py, "function_shape"))?)?,
        })
    }

    pub fn traverse(&self, visit: &PyVisit<'_>) -> Result<(), PyTraverseError> {
        visit.call(&self.object)?;
        for dict in [&self.names, &self.named_parts, &self.plain_shapes, &self.shapes_by_tag, &self.code_numbers] {
            visit.call(dict)?;
        }
        visit.call(&self.tracked_codes)?;
        self.function_shape.traverse(visit)
    }
}

/// What each step of a write or a load needs.
#[derive(Clone, Copy)]
pub(super) struct Context<'a, 'py> {
    pub py: Python<'py>,
    pub rules: &'a HeapRules,
    pub table: &'a Table,
}

/// Returns whether a value is an instance of exactly this class.
pub(super) fn has_class(value: &Object<'_>, class: &Py<PyType>) -> bool {
    value.get_type_ptr().cast() == class.as_ptr()
}
