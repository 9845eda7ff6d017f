//! Gives the worlds of tests the server's checks of values against schemas (09/E-4463).

use std::{collections::BTreeMap, sync::Arc};

use lh_machine::{
    MachineVersion, Rejection,
    pb::{self, VariableValue},
    schema::entrances,
    spec::CompiledWfSpec,
    state::Definitions,
    value::StructDefs,
};
use prost::Message;
use pyo3::{exceptions::PyValueError, prelude::*, pybacked::PyBackedBytes};

const VERSION: MachineVersion = MachineVersion::CURRENT;

type SerializedValues = BTreeMap<String, PyBackedBytes>;

/// A world stores no definitions, which only the conversion to a declared type would need.
struct AbsentStructDefs;

impl StructDefs for AbsentStructDefs {
    fn struct_def(&self, _id: &pb::StructDefId) -> Option<&pb::StructDef> {
        None
    }
}

fn decode<M: Message + Default>(bytes: &[u8]) -> PyResult<M> {
    M::decode(bytes).map_err(|error| PyValueError::new_err(error.to_string()))
}

fn decode_all(values: SerializedValues) -> PyResult<BTreeMap<String, VariableValue>> {
    values.into_iter().map(|(name, value)| Ok((name, decode(&value)?))).collect()
}

fn refusal<T>(checked: Result<T, Rejection>) -> Option<String> {
    checked.err().map(|rejection| rejection.message)
}

/// The schemas of a WfSpec. Each method takes serialized values, and returns the server's refusal, if any.
#[pyclass(frozen, module = "littlehorse._core")]
pub struct SchemaChecks(Arc<CompiledWfSpec>);

#[pymethods]
impl SchemaChecks {
    #[new]
    #[pyo3(signature = (wf_spec, /))]
    fn new(wf_spec: &[u8]) -> PyResult<Self> {
        Ok(Self(Arc::new(CompiledWfSpec::new(0, decode(wf_spec)?))))
    }

    #[pyo3(signature = (values, /))]
    fn inputs(&self, values: SerializedValues) -> PyResult<Option<String>> {
        Ok(refusal(entrances::require_inputs(&self.0, &decode_all(values)?, VERSION)))
    }

    #[pyo3(signature = (values, /))]
    fn child_inputs(&self, values: SerializedValues) -> PyResult<Option<String>> {
        Ok(refusal(entrances::require_bounds(&self.0, &decode_all(values)?, VERSION)))
    }

    #[pyo3(signature = (name, content, /))]
    fn event(&self, name: &str, content: &[u8]) -> PyResult<Option<String>> {
        let delivery = entrances::EventDelivery { has_run: true, definitions: &Definitions::default(), tenant: "" };
        Ok(refusal(entrances::event(std::iter::once(&self.0), name, decode(content)?, None, delivery, VERSION)))
    }

    #[pyo3(signature = (form, results, /))]
    fn answer(&self, form: &str, results: SerializedValues) -> PyResult<Option<String>> {
        Ok(refusal(entrances::answer(&self.0, form, &decode_all(results)?, VERSION)))
    }

    #[pyo3(signature = (task, output, /))]
    fn task_result(&self, task: &str, output: &[u8]) -> PyResult<Option<String>> {
        let schemas = (self.0.schemas(), None);
        // Even the fake of an external task is Python, to which the present rules for other languages do not apply.
        Ok(entrances::task_result(
            schemas,
            task,
            decode(output)?,
            (None, &AbsentStructDefs),
            MachineVersion::FIRST,
            VERSION,
        )
        .err())
    }
}
