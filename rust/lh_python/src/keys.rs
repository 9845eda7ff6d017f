//! Provides the key layout as module functions, so that Python never builds a key itself.

use lh_machine::{
    command::scheduled_wf_run,
    index,
    internal::ShownValues,
    key::{self, IndexKind, MetaKind},
    pb,
    read::row,
    run::{
        encoding::{archived_parts, large_values},
        history::shown_values,
    },
};
use prost::Message;
use pyo3::{
    exceptions::PyValueError,
    prelude::*,
    types::{PyBytes, PyTuple},
};

use lh_core::{
    engine::data_directory,
    frontend::{placement, routes as table},
};

use crate::{
    errors,
    named_tuples::{ENGINE_VALUES, NamedTuple, named_tuple},
};

fn meta_kind(kind: u8) -> PyResult<MetaKind> {
    MetaKind::from_byte(kind).ok_or_else(|| PyValueError::new_err(format!("there is no metadata of kind {kind}")))
}

fn index_kind(kind: u8) -> PyResult<IndexKind> {
    IndexKind::ALL
        .into_iter()
        .find(|known| *known as u8 == kind)
        .ok_or_else(|| PyValueError::new_err(format!("there is no index of kind {kind}")))
}

/// Returns all RPCs of the contract: name and "hot", "cold" or "unimplemented".
#[pyfunction]
pub fn routes() -> Vec<(&'static str, &'static str)> {
    table::labels()
}

/// Returns the key of a definition.
#[pyfunction]
#[pyo3(signature = (kind, tenant, name, numbers, /))]
pub fn meta_key<'py>(
    py: Python<'py>,
    kind: u8,
    tenant: &str,
    name: &str,
    numbers: Vec<i32>,
) -> PyResult<Bound<'py, PyBytes>> {
    Ok(PyBytes::new(py, &key::meta(meta_kind(kind)?, tenant, name, &numbers)))
}

/// Returns the prefix of all definitions of a kind in a tenant, or of all versions of one name.
#[pyfunction]
#[pyo3(signature = (kind, tenant, name, /))]
pub fn meta_prefix<'py>(py: Python<'py>, kind: u8, tenant: &str, name: Option<&str>) -> PyResult<Bound<'py, PyBytes>> {
    let kind = meta_kind(kind)?;
    let prefix = match name {
        Some(name) => key::meta(kind, tenant, name, &[]),
        None => key::meta_prefix(kind, tenant),
    };
    Ok(PyBytes::new(py, &prefix))
}

/// Returns the `MetaKey` of a key that has `numbers` version numbers.
#[pyfunction]
#[pyo3(signature = (key, numbers, /))]
pub fn parse_meta_key<'py>(py: Python<'py>, key: &[u8], numbers: usize) -> PyResult<NamedTuple<'py>> {
    let invalid = || PyValueError::new_err("this is not a meta key with that many version numbers");
    let (kind, rest) = key.split_first().ok_or_else(invalid)?;
    let (tenant, rest) = key::take_text(rest).ok_or_else(invalid)?;
    let (name, rest) = key::take_text(rest).ok_or_else(invalid)?;
    if rest.len() != numbers * 4 {
        return Err(invalid());
    }
    let numbers = rest.as_chunks().0.iter().copied().map(i32::from_be_bytes);
    named_tuple!(py, ENGINE_VALUES, MetaKey { kind, tenant, name, numbers: PyTuple::new(py, numbers)? })
}

/// Returns the prefix of index entries.
#[pyfunction]
#[pyo3(signature = (tenant, kind, components, /))]
pub fn index_prefix<'py>(
    py: Python<'py>,
    tenant: &str,
    kind: u8,
    components: Vec<String>,
) -> PyResult<Bound<'py, PyBytes>> {
    let components: Vec<&str> = components.iter().map(String::as_str).collect();
    Ok(PyBytes::new(py, &key::index_prefix(tenant, index_kind(kind)?, &components)))
}

/// Returns the text of a serialized VariableValue in the index of Variables; `None` if such values are not indexed.
#[pyfunction]
#[pyo3(signature = (value, /))]
pub fn index_value(value: &[u8]) -> PyResult<Option<String>> {
    let value = pb::VariableValue::decode(value).map_err(|error| PyValueError::new_err(error.to_string()))?;
    Ok(value.value.as_ref().and_then(index::scalar_text))
}

/// Returns the prefix of the counts of runs of a tenant, or of one WfSpec.
#[pyfunction]
#[pyo3(signature = (tenant, wf_spec, /))]
pub fn counts_prefix<'py>(py: Python<'py>, tenant: &str, wf_spec: Option<&str>) -> Bound<'py, PyBytes> {
    PyBytes::new(py, &key::counts_prefix(tenant, wf_spec))
}

/// Returns the `StartKey` that the counts under this key belong to.
#[pyfunction]
#[pyo3(signature = (key, /))]
pub fn parse_counts_key<'py>(py: Python<'py>, key: &[u8]) -> PyResult<NamedTuple<'py>> {
    let key::CountsKey { wf_spec, day, .. } =
        key::parse_counts(key).ok_or_else(|| PyValueError::new_err("this is no key of counts"))?;
    let pb::WfSpecId { name, major_version, revision } = wf_spec;
    named_tuple!(py, ENGINE_VALUES, StartKey { wf_spec: name, major_version, revision, day })
}

/// Returns the prefix of the stored metrics of one definition, or of all if the name is empty, and how many minutes
/// they are retained.
#[pyfunction]
#[pyo3(signature = (tenant, kind, name, numbers, /))]
pub fn metrics_prefix<'py>(
    py: Python<'py>,
    tenant: &str,
    kind: i32,
    name: &str,
    numbers: Vec<i32>,
) -> PyResult<(Bound<'py, PyBytes>, i64)> {
    let kind = pb::MetricWindowType::try_from(kind).map_err(|error| PyValueError::new_err(error.to_string()))?;
    Ok((PyBytes::new(py, &key::metrics_prefix(tenant, kind, name, &numbers)), key::METRIC_RETENTION_MINUTES))
}

/// Returns the key of the changes of a tenant with this number.
#[pyfunction]
#[pyo3(signature = (tenant, number, /))]
pub fn change_key<'py>(py: Python<'py>, tenant: &str, number: u64) -> Bound<'py, PyBytes> {
    PyBytes::new(py, &key::change(tenant, number))
}

/// Returns the key of the record that says which changes of a tenant are retained.
#[pyfunction]
#[pyo3(signature = (tenant, /))]
pub fn change_retention_key<'py>(py: Python<'py>, tenant: &str) -> Bound<'py, PyBytes> {
    PyBytes::new(py, &key::change_retention(tenant))
}

/// Returns the key of the metrics of the current minute.
#[pyfunction]
pub fn current_minute_key(py: Python<'_>) -> Bound<'_, PyBytes> {
    PyBytes::new(py, &key::open_metrics())
}

/// Returns the prefix of the records of all trees of a tenant.
#[pyfunction]
#[pyo3(signature = (tenant, /))]
pub fn trees_prefix<'py>(py: Python<'py>, tenant: &str) -> Bound<'py, PyBytes> {
    PyBytes::new(py, &key::trees_prefix(tenant))
}

/// Returns the keys of the large values that the record of a tree under this key refers to; mostly none.
#[pyfunction]
#[pyo3(signature = (key, record, /))]
pub fn large_value_keys<'py>(py: Python<'py>, key: &[u8], record: &[u8]) -> Vec<Bound<'py, PyBytes>> {
    large_values::value_keys(key, record).iter().map(|key| PyBytes::new(py, key)).collect()
}

/// Inserts large values into the record that refers to them, in the order of its `large_value_keys`.
#[pyfunction]
#[pyo3(signature = (record, values, /))]
pub fn insert_large_values<'py>(py: Python<'py>, record: Vec<u8>, values: Vec<Option<Vec<u8>>>) -> Bound<'py, PyBytes> {
    PyBytes::new(py, &large_values::insert_values(record, &values))
}

/// Returns the keys of the archived parts of the run whose record has this key and value; mostly none.
#[pyfunction]
#[pyo3(signature = (key, record, /))]
pub fn archived_part_keys<'py>(py: Python<'py>, key: &[u8], record: &[u8]) -> Vec<Bound<'py, PyBytes>> {
    archived_parts::part_keys(key, record).iter().map(|key| PyBytes::new(py, key)).collect()
}

/// Joins the record of a run with its archived parts, in their order.
#[pyfunction]
#[pyo3(signature = (record, parts, /))]
pub fn join_run_record<'py>(py: Python<'py>, record: &[u8], parts: Vec<Vec<u8>>) -> Bound<'py, PyBytes> {
    PyBytes::new(py, &archived_parts::join(record, parts.iter().map(Vec::as_slice)))
}

/// Returns a `NodeRunEntry` for each NodeRun in this status within one record of a tree.
#[pyfunction]
#[pyo3(signature = (key, value, status, /))]
pub fn node_runs_in<'py>(py: Python<'py>, key: &[u8], value: &[u8], status: i32) -> PyResult<Vec<NamedTuple<'py>>> {
    let found = index::node_runs_in(key, value, status).map_err(|corrupt| PyValueError::new_err(corrupt.0))?;
    let entries = found.into_iter().map(|it| {
        let id = PyBytes::new(py, &it.id);
        named_tuple!(py, ENGINE_VALUES, NodeRunEntry { arrival_ms: it.arrival_ms, id_text: it.id_text, id })
    });
    entries.collect()
}

/// Returns a run record as a `RunRow`, masked; `None` if the record does not belong to a run.
#[pyfunction]
#[pyo3(signature = (run_record, /))]
pub fn run_row<'py>(py: Python<'py>, run_record: &[u8]) -> PyResult<Option<NamedTuple<'py>>> {
    fn all<'py>(py: Python<'py>, messages: &[impl Message]) -> Vec<Bound<'py, PyBytes>> {
        messages.iter().map(|message| PyBytes::new(py, &message.encode_to_vec())).collect()
    }
    let row = row::row(run_record).map_err(|corrupt| PyValueError::new_err(corrupt.0))?;
    let Some(row) = row else { return Ok(None) };
    let wf_run = PyBytes::new(py, &row.wf_run.encode_to_vec());
    let variables = all(py, &row.variables);
    let node_runs = all(py, &row.node_runs);
    let task_runs = all(py, &row.task_runs);
    named_tuple!(py, ENGINE_VALUES, RunRow { wf_run, variables, node_runs, task_runs }).map(Some)
}

/// Returns a serialized `RunRecord` with the summary of a run and these variables of its thread 0, masked.
#[pyfunction]
#[pyo3(signature = (run_record, names, /))]
pub fn run_excerpt<'py>(py: Python<'py>, run_record: &[u8], names: Vec<String>) -> PyResult<Bound<'py, PyBytes>> {
    let excerpt = row::excerpt(run_record, &names).map_err(|corrupt| PyValueError::new_err(corrupt.0))?;
    Ok(PyBytes::new(py, &excerpt.encode_to_vec()))
}

/// Returns the serialized `ShownValues` of a signed form with the present values of these serialized Variables.
#[pyfunction]
#[pyo3(signature = (shown, variables, /))]
pub fn present_values<'py>(
    py: Python<'py>,
    shown: &[u8],
    variables: Vec<Bound<'py, PyBytes>>,
) -> PyResult<Bound<'py, PyBytes>> {
    let invalid = |error: prost::DecodeError| PyValueError::new_err(error.to_string());
    let shown = ShownValues::decode(shown).map_err(invalid)?;
    let decoded = variables.into_iter().map(|variable| pb::Variable::decode(variable.as_bytes()));
    let variables = decoded.collect::<Result<Vec<_>, _>>().map_err(invalid)?;
    let has_name = |variable: &pb::Variable, name: &str| variable.id.as_ref().is_some_and(|id| id.name == name);
    let present = shown_values::read(shown, |name| variables.iter().find(|variable| has_name(variable, name)));
    Ok(PyBytes::new(py, &present.encode_to_vec()))
}

/// Returns the id of the run from which the run of this record began as a rerun, if any, and the ids of its own reruns.
#[pyfunction]
#[pyo3(signature = (run_record, /))]
pub fn rerun_links(run_record: &[u8]) -> PyResult<(Option<String>, Vec<String>)> {
    let record = lh_machine::run::encoding::record::decode(run_record);
    let history = record.map_err(|corrupt| PyValueError::new_err(corrupt.0))?.history.unwrap_or_default();
    let origin = history.origin.and_then(|origin| origin.wf_run_id).map(|id| id.id);
    Ok((origin, history.reruns.into_iter().map(|id| id.id).collect()))
}

/// Returns the record of a schedule as a serialized `lhadmin.Schedule`, masked; `None` if it is another record.
#[pyfunction]
#[pyo3(signature = (record, /))]
pub fn schedule_row<'py>(py: Python<'py>, record: &[u8]) -> PyResult<Option<Bound<'py, PyBytes>>> {
    let row = row::schedule(record).map_err(|corrupt| PyValueError::new_err(corrupt.0))?;
    Ok(row.map(|row| PyBytes::new(py, &row.encode_to_vec())))
}

/// Returns the key of the record of the ScheduledWfRun with this id.
#[pyfunction]
#[pyo3(signature = (tenant, id, /))]
pub fn schedule_key<'py>(py: Python<'py>, tenant: &str, id: &str) -> Bound<'py, PyBytes> {
    PyBytes::new(py, &scheduled_wf_run::record_key(tenant, id))
}

/// Returns the key of the record of the WfRun with this serialized WfRunId.
#[pyfunction]
#[pyo3(signature = (tenant, wf_run_id, /))]
pub fn run_key<'py>(py: Python<'py>, tenant: &str, wf_run_id: &[u8]) -> PyResult<Bound<'py, PyBytes>> {
    let id = pb::WfRunId::decode(wf_run_id).map_err(|error| PyValueError::new_err(error.to_string()))?;
    Ok(PyBytes::new(py, &key::run(tenant, &id)))
}

/// Returns the key of the record that the NodeRun with this serialized NodeRunId has once it has left its run's record.
#[pyfunction]
#[pyo3(signature = (tenant, node_run_id, /))]
pub fn node_key<'py>(py: Python<'py>, tenant: &str, node_run_id: &[u8]) -> PyResult<Bound<'py, PyBytes>> {
    let id = pb::NodeRunId::decode(node_run_id).map_err(|error| PyValueError::new_err(error.to_string()))?;
    let node_ref = lh_machine::run::NodeRunRef::new(id.thread_run_number, id.position);
    Ok(PyBytes::new(py, &key::node(tenant, &id.wf_run_id.unwrap_or_default(), node_ref)))
}

/// Returns the serialized VariableValue, not masked, of a Variable in a run record; `None` if there is no such
/// Variable.
#[pyfunction]
#[pyo3(signature = (run_record, thread, name, /))]
pub fn variable_in<'py>(
    py: Python<'py>,
    run_record: &[u8],
    thread: i32,
    name: &str,
) -> PyResult<Option<Bound<'py, PyBytes>>> {
    let found = index::variable_in(run_record, thread, name).map_err(|corrupt| PyValueError::new_err(corrupt.0))?;
    Ok(found.map(|variable| PyBytes::new(py, &variable.value.unwrap_or_default().encode_to_vec())))
}

/// Returns whether a run record has this Variable, and it is masked.
#[pyfunction]
#[pyo3(signature = (run_record, thread, name, /))]
pub fn is_masked_in(run_record: &[u8], thread: i32, name: &str) -> PyResult<bool> {
    let found = index::variable_in(run_record, thread, name).map_err(|corrupt| PyValueError::new_err(corrupt.0))?;
    Ok(found.is_some_and(|variable| variable.masked))
}

/// Returns the full name of the message in a whole record of a tree, and that message, not masked; `None` for a record
/// that is a part of others.
#[pyfunction]
#[pyo3(signature = (key, record, /))]
pub fn message_in<'py>(
    py: Python<'py>,
    key: &[u8],
    record: &[u8],
) -> PyResult<Option<(&'static str, Bound<'py, PyBytes>)>> {
    let found = index::message_in(key, record).map_err(|corrupt| PyValueError::new_err(corrupt.0))?;
    Ok(found.map(|(name, message)| (name, PyBytes::new(py, &message))))
}

/// Returns the ids of the run to which the record of a tree with this key belongs, that of the root first.
#[pyfunction]
#[pyo3(signature = (key, /))]
pub fn run_path_of(key: &[u8]) -> PyResult<Vec<String>> {
    index::run_path_of(key).ok_or_else(|| PyValueError::new_err("the key is not that of a record of a tree"))
}

/// Returns the number by which blobs know the record with this key as their holder.
#[pyfunction]
#[pyo3(signature = (key, /))]
pub fn blob_holder(key: &[u8]) -> u64 {
    lh_machine::blobs::holders::holder_of(key)
}

/// Returns the prefixes of every WfSpec in the store of a run shard that a run of this name can be bound to: the
/// versions of the name, and the deleted ones of all names.
#[pyfunction]
#[pyo3(signature = (tenant, name, /))]
pub fn wf_spec_prefixes<'py>(py: Python<'py>, tenant: &str, name: &str) -> [Bound<'py, PyBytes>; 2] {
    let versions = key::with_table(key::TABLE_DEFINITION, &key::meta(MetaKind::WfSpec, tenant, name, &[]));
    [PyBytes::new(py, &versions), PyBytes::new(py, &key::hidden_wf_specs())]
}

/// Returns the run shard that owns the tree with this root id.
#[pyfunction]
#[pyo3(signature = (tenant, root_id, run_shards, /))]
pub fn shard_of(tenant: &str, root_id: &str, run_shards: usize) -> PyResult<usize> {
    if run_shards == 0 {
        return Err(PyValueError::new_err("run_shards must be at least 1"));
    }
    Ok(placement::shard_of(tenant, root_id, run_shards))
}

/// Increases the number of run shards of a data directory without a running server.
#[pyfunction]
#[pyo3(signature = (data_dir, run_shards, /))]
pub fn write_run_shards(data_dir: std::path::PathBuf, run_shards: u32) -> PyResult<()> {
    data_directory::write_run_shards(&data_dir, run_shards).map_err(errors::start_error)
}

/// Returns the number of run shards of a data directory; `None` if it is new.
#[pyfunction]
#[pyo3(signature = (data_dir, /))]
pub fn stored_run_shards(data_dir: std::path::PathBuf) -> PyResult<Option<u32>> {
    data_directory::read_run_shards(&data_dir).map_err(errors::start_error)
}
