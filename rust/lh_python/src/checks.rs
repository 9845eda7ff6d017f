//! Runs static checks of definitions for the metadata handlers: bytes in, checked bytes out, with one metadata
//! snapshot.

use lh_machine::{Rejection, check, pb};
use prost::Message;
use pyo3::{exceptions::PyValueError, prelude::*, types::PyBytes};

use lh_core::{
    engine::definitions::DefinitionSnapshot,
    frontend::{caller::authorization, routes, status},
    ports::MetaSnapshot,
};

use crate::errors;

/// A check's outcome as Python gets it: bytes, or an `RpcError`.
pub type CheckResult<'py> = PyResult<Bound<'py, PyBytes>>;

fn decode<M: Message + Default>(py: Python<'_>, rpc: &str, request: &[u8]) -> PyResult<M> {
    M::decode(request).map_err(|error| {
        let status = status::malformed_request(rpc, &error);
        errors::rpc_error(py, status.code() as i32, status.message())
    })
}

/// Runs a check without blocking other Python threads.
fn run<T: Send>(py: Python<'_>, check: impl FnOnce() -> Result<T, Rejection> + Send) -> PyResult<T> {
    py.detach(check).map_err(|rejection| errors::from_rejection(py, &rejection))
}

/// Checks a request that puts a definition; returns the serialized definition to store. For PutWfSpec it is a
/// `CheckedWfSpec`, which contains the versions that the check has read and the write must expect.
pub fn put_definition<'py>(
    py: Python<'py>,
    snapshot: MetaSnapshot,
    rpc: &str,
    tenant: &str,
    request: &[u8],
    now_ms: i64,
) -> CheckResult<'py> {
    let definitions = || DefinitionSnapshot::new(snapshot, tenant);
    match rpc {
        "PutWfSpec" => encode_checked(py, rpc, request, |request| {
            let definitions = definitions();
            let mut checked = check::put_wf_spec(request, &definitions, now_ms)?;
            checked.seen = definitions.into_read_versions();
            Ok(checked)
        }),
        "PutTaskDef" => {
            encode_checked(py, rpc, request, |request| check::put_task_def(request, &definitions(), now_ms))
        }
        "ReplaceTaskDef" => {
            encode_checked(py, rpc, request, |request| check::new_task_def(request, &definitions(), now_ms))
        }
        "TaskDefSchema" => encode_checked(py, rpc, request, |schema: lh_machine::admin::TaskDefSchema| {
            let unreadable = |reason| lh_machine::Rejection::invalid(format!("The schema cannot be read: {reason}"));
            lh_machine::schema::Schemas::parse(&schema.json).map(|_| schema).map_err(unreadable)
        }),
        "PutStructDef" => {
            encode_checked(py, rpc, request, |request| check::put_struct_def(request, &definitions(), now_ms))
        }
        "PutExternalEventDef" => {
            encode_checked(py, rpc, request, |request| check::put_external_event_def(request, &definitions(), now_ms))
        }
        "PutWorkflowEventDef" => {
            encode_checked(py, rpc, request, |request| check::put_workflow_event_def(request, &definitions(), now_ms))
        }
        "PutUserTaskDef" => {
            encode_checked(py, rpc, request, |request| check::put_user_task_def(request, &definitions(), now_ms))
        }
        "PutWorkflowMigrationPlan" => encode_checked(py, rpc, request, |request| {
            check::put_workflow_migration_plan(request, &definitions(), now_ms)
        }),
        _ => Err(PyValueError::new_err(format!("{rpc} puts no definition that is checked"))),
    }
}

/// Decodes a request, checks it and encodes the result.
fn encode_checked<'py, M: Message + Default, D: Message>(
    py: Python<'py>,
    rpc: &str,
    request: &[u8],
    check: impl FnOnce(M) -> Result<D, Rejection> + Send,
) -> CheckResult<'py> {
    let request = decode(py, rpc, request)?;
    let checked = run(py, || check(request))?;
    Ok(PyBytes::new(py, &checked.encode_to_vec()))
}

/// Returns whether ValidateStructDefEvolution allows the change.
pub fn struct_def_evolution(py: Python<'_>, snapshot: MetaSnapshot, tenant: &str, request: &[u8]) -> PyResult<bool> {
    let request = decode(py, "ValidateStructDefEvolution", request)?;
    run(py, || check::validate_struct_def_evolution(request, &DefinitionSnapshot::new(snapshot, tenant)))
}

/// Checks whether a serialized Principal may send this request in a tenant. Raises RpcError if not.
pub fn grant(py: Python<'_>, principal: &[u8], tenant: &str, rpc: &str, request: &[u8]) -> PyResult<()> {
    let value_error = |text: String| PyValueError::new_err(text);
    let principal = pb::Principal::decode(principal).map_err(|error| value_error(error.to_string()))?;
    let route = routes::find(rpc).ok_or_else(|| value_error(format!("{rpc} is not an RPC")))?;
    let names = authorization::authorize(route, &principal, tenant);
    let result = names.and_then(|names| names.map_or(Ok(()), |names| names.check(&request.to_vec().into())));
    result.map_err(|status| errors::rpc_error(py, status.code() as i32, status.message()))
}

/// Returns the serialized CallerProfile that the person of each serialized SignIn has in a tenant.
pub fn profiles<'py>(
    py: Python<'py>,
    snapshot: &MetaSnapshot,
    tenant: &str,
    sign_ins: &[Vec<u8>],
) -> PyResult<Vec<Bound<'py, PyBytes>>> {
    let sign_ins = sign_ins.iter().map(|sign_in| decode(py, "RecordSignIn", sign_in)).collect::<PyResult<Vec<_>>>()?;
    let profiles = py.detach(|| lh_core::frontend::caller::people::profiles(snapshot, tenant, sign_ins));
    Ok(profiles.iter().map(|profile| PyBytes::new(py, &profile.encode_to_vec())).collect())
}
