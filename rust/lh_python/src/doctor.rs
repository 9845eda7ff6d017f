//! Examines the data directory of a stopped server for `lh doctor`.

use std::{path::PathBuf, sync::Arc};

use pyo3::prelude::*;

use lh_core::{engine::doctor, ports::Store};

use crate::{
    named_tuples::{ENGINE_VALUES, NamedTuple, named_tuple},
    store::PythonStore,
};

/// Examines log, stores, indexes and their agreement; changes nothing. Returns `Finding`s.
#[pyfunction]
#[pyo3(signature = (data_dir, stores, whole_log, /))]
pub fn examine<'py>(
    py: Python<'py>,
    data_dir: PathBuf,
    stores: Vec<Option<Py<PyAny>>>,
    whole_log: Option<PathBuf>,
) -> PyResult<Vec<NamedTuple<'py>>> {
    let stores = stores
        .into_iter()
        .map(|store| store.map(|store| Arc::new(PythonStore::new(store)) as Arc<dyn Store>))
        .collect();
    let findings = py.detach(|| doctor::examine(&data_dir, stores, whole_log.as_deref()))?;
    let converted = findings.into_iter().map(|found| {
        named_tuple!(
            py,
            ENGINE_VALUES,
            Finding { is_sound: found.is_sound, part: found.part, text: found.text, is_damage: found.is_damage }
        )
    });
    converted.collect()
}
