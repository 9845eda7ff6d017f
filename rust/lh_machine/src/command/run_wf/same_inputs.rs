//! Compares the inputs of a start with those of the run that has its key (03/E-7060, decision 174).
//!
//! Inputs are compared as data, after the defaults were filled in, so the order of fields and the form of a number do
//! not matter. Digests stand for them, because a run that continues as new keeps nothing else of its first inputs.

use std::collections::BTreeMap;

use serde_json::Value as Json;
use xxhash_rust::xxh3::xxh3_64;

use crate::{
    MachineVersion, Rejection, State,
    internal::InputDigests,
    operations::rescue::task_rescue::JOB_OPTIONS,
    pb,
    run::{Run, history::inputs::variables_at_start},
    schema::entrances::task_of_jobs,
    spec::CompiledWfSpec,
    value::{json, type_notes},
    version::EXCLUSIVE_KEYS,
};

/// Refuses a start that has other inputs than `run`, which has its key.
///
/// # Errors
/// `INVALID_ARGUMENT` with the names of the inputs that differ, but without their values, which may be masked.
pub(crate) fn require(
    state: &State,
    run: &Run,
    request: &pb::RunWfRequest,
    version: MachineVersion,
) -> Result<(), Rejection> {
    let (tenant, name) = (&*run.tenant, &request.wf_spec_name);
    let Some(requested) = state.definitions.find_wf_spec(tenant, name, request.major_version, request.revision) else {
        return Ok(());
    };
    let is_same_workflow =
        run.spec.id.name == *name || task_of_jobs(requested).is_some() && task_of_jobs(&run.spec).is_some();
    let Some(first) = of_run(run).filter(|_| is_same_workflow && version.is_at_least(EXCLUSIVE_KEYS)) else {
        return Ok(());
    };
    // A later version may have other defaults or further inputs, so either reading of the request may agree.
    let mut refusal = None;
    for spec in [&*run.spec, &**requested] {
        let Ok(values) = super::initial_values(state, tenant, spec, request.variables.clone(), false, version) else {
            continue;
        };
        let mut own = of_values(&values);
        own.digests.retain(|name, _| first.digests.contains_key(name) || request.variables.contains_key(name));
        let key = if request.given_key.is_empty() { request.id() } else { &request.given_key };
        let Some(text) = difference(key, &first, &own) else { return Ok(()) };
        let is_same_now = |first| difference(key, &first, &own).is_none();
        if as_read_by(spec, state, run, request, version).is_some_and(is_same_now) {
            return Ok(());
        }
        refusal.get_or_insert(text);
    }
    // If neither version takes the inputs, the caller learns why.
    let Some(text) = refusal else {
        return super::initial_values(state, tenant, requested, request.variables.clone(), false, version).map(drop);
    };
    let advice = "Use another key, or set if_open and if_ended to join. In a workflow, pass join=True to with_options.";
    let id = run.id().id;
    let parameters = [("run", id.as_str()), ("difference", text.as_str())];
    Err(Rejection::invalid(format!("{text} {advice}")).because("OTHER_INPUTS", &parameters))
}

/// Returns the inputs of a run, with those that the request names as a later release reads them. The sender of that
/// release writes its new and renamed fields, although it repeats the start.
fn as_read_by(
    spec: &CompiledWfSpec,
    state: &State,
    run: &Run,
    request: &pb::RunWfRequest,
    version: MachineVersion,
) -> Option<InputDigests> {
    let mut first = of_run(run).filter(|_| run.history.generation == 0 && run.history.first_inputs.is_none())?;
    let mut given = values_at_start(run)?;
    given.retain(|name, _| request.variables.contains_key(name));
    let mut read = super::initial_values(state, &run.tenant, spec, given, false, version).ok()?;
    read.retain(|name, _| request.variables.contains_key(name));
    first.digests.extend(of_values(&read).digests);
    Some(first)
}

/// Returns a sentence that names the inputs in `own` that the `first` run with a key did not have, if there are any.
pub(crate) fn difference(key: &str, first: &InputDigests, own: &InputDigests) -> Option<String> {
    let null = digest(&pb::VariableValue::default());
    let differing = own.digests.iter().filter(|(name, digest)| first.digests.get(*name).unwrap_or(&null) != *digest);
    let names: Vec<&str> = differing.map(|(name, _)| name.as_str()).collect();
    (!names.is_empty())
        .then(|| format!("The key {key} has already started a run with other inputs: {}.", names.join(", ")))
}

/// Returns the inputs with which a run has started; `None` if it began before they were recorded.
pub(crate) fn of_run(run: &Run) -> Option<InputDigests> {
    if run.history.generation > 0 || run.history.first_inputs.is_some() {
        return run.history.first_inputs.clone();
    }
    Some(of_values(&values_at_start(run)?))
}

fn values_at_start(run: &Run) -> Option<BTreeMap<String, pb::VariableValue>> {
    let variables = variables_at_start(run)?.into_iter();
    Some(variables.filter_map(|it| Some((it.id?.name, it.value.unwrap_or_default()))).collect())
}

/// Returns the digests of the initial values of a run. Options, such as retries or an expiry, are no inputs.
pub(crate) fn of_values(values: &BTreeMap<String, pb::VariableValue>) -> InputDigests {
    let inputs = values.iter().filter(|(name, _)| !name.starts_with("_@") && *name != JOB_OPTIONS);
    InputDigests { digests: inputs.map(|(name, value)| (name.clone(), digest(value))).collect() }
}

/// Returns a digest of a value that does not depend on the order of its fields, the form of its numbers, or the
/// uploads that have brought its files.
pub(crate) fn digest(value: &pb::VariableValue) -> u64 {
    match json::from_value(value) {
        Ok(mut data) => {
            normalize(&mut data);
            // The JSON has only stars in place of a secret.
            let secrets = type_notes::secrets_of(value);
            if !secrets.is_empty() {
                data = serde_json::json!([data, secrets]);
            }
            xxh3_64(&crate::blobs::name::without_keys(data.to_string().as_bytes()))
        }
        Err(_) => {
            let plain = pb::VariableValue { value: value.value.clone(), type_notes: Vec::new() };
            xxh3_64(&prost::Message::encode_to_vec(&plain))
        }
    }
}

/// The greatest whole number up to which a double is exact.
const EXACT_DOUBLE_MAX: f64 = (1u64 << 53) as f64;

fn normalize(data: &mut Json) {
    match data {
        Json::Array(items) => items.iter_mut().for_each(normalize),
        Json::Object(fields) => {
            fields.sort_keys();
            fields.values_mut().for_each(normalize);
        }
        Json::Number(number) if number.is_f64() => {
            if let Some(whole) = number.as_f64().filter(|it| it.fract() == 0.0 && it.abs() <= EXACT_DOUBLE_MAX) {
                *data = Json::from(whole as i64);
            }
        }
        _ => {}
    }
}
