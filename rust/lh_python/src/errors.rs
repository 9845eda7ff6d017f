//! Converts between Python's `RpcError` and gRPC statuses, and converts exceptions of stores to I/O errors.

use std::{collections::BTreeMap, io};

use lh_machine::{RefusalReason, Rejection, RejectionCode};
use pyo3::{exceptions::PyOSError, intern, prelude::*, types::PyType};
use tonic::Status;

use lh_core::{
    frontend::status,
    ports::{FailureKind, ServerFailure, ShardError},
};

/// Module of the exception that carries a status from a cold handler to the frontend.
const ERRORS_MODULE: &str = "littlehorse._server.errors";

pyo3::import_exception!(littlehorse.shard.store_errors, DataDamaged);

fn rpc_error_class(py: Python<'_>) -> PyResult<Bound<'_, PyType>> {
    Ok(py.import(ERRORS_MODULE)?.getattr(intern!(py, "RpcError"))?.cast_into()?)
}

/// Returns an `RpcError` with this gRPC code and message, ready to be raised.
pub fn rpc_error(py: Python<'_>, code: i32, message: &str) -> PyErr {
    new_rpc_error(py, code, message, false, None)
}

fn new_rpc_error(py: Python<'_>, code: i32, message: &str, may_retry: bool, reason: Option<RefusalReason>) -> PyErr {
    let (reason, parameters) = reason.map(|it| (it.code, it.parameters)).unwrap_or_default();
    match rpc_error_class(py).and_then(|class| class.call1((code, message, may_retry, reason, parameters))) {
        Ok(error) => PyErr::from_value(error),
        Err(error) => error,
    }
}

/// Returns an `EngineStopped` with this message, ready to be raised.
pub fn engine_stopped(py: Python<'_>, message: &str) -> PyErr {
    let error = py.import(ERRORS_MODULE).and_then(|module| module.call_method1("EngineStopped", (message,)));
    error.map_or_else(|error| error, PyErr::from_value)
}

/// Converts a rejection of the machine to an `RpcError`.
pub fn from_rejection(py: Python<'_>, rejection: &Rejection) -> PyErr {
    new_rpc_error(py, rejection.code as i32, &rejection.message, false, rejection.reason.as_deref().cloned())
}

/// Converts an error of a shard to an `RpcError`.
pub fn from_shard_error(py: Python<'_>, error: &ShardError) -> PyErr {
    let status = status::from_shard_error(error);
    new_rpc_error(
        py,
        status.code() as i32,
        status.message(),
        matches!(error, ShardError::Exhausted(_)),
        status::reason_of(&status),
    )
}

/// Converts a status to the error that another server gets.
pub fn to_shard_error(status: &Status) -> ShardError {
    let code = RejectionCode::from_number(status.code() as i32);
    let text = status.message().to_owned();
    let reason = status::reason_of(status).map(Box::new);
    code.map_or(ShardError::Unavailable(text.clone()), |code| {
        ShardError::Rejected(Rejection { code, message: text, reason })
    })
}

/// Returns the status that an exception of a cold handler carries; `None` if it is not an `RpcError`, which is a bug.
pub fn status_of(py: Python<'_>, error: &PyErr) -> Option<Status> {
    if !error.is_instance(py, rpc_error_class(py).ok()?.as_any()) {
        return None;
    }
    let value = error.value(py);
    let code: i32 = value.getattr(intern!(py, "code")).ok()?.extract().ok()?;
    let message: String = value.getattr(intern!(py, "message")).ok()?.extract().ok()?;
    if value.getattr(intern!(py, "may_retry")).ok()?.extract().ok()? {
        return Some(status::from_shard_error(&ShardError::Exhausted(message)));
    }
    let code = tonic::Code::from_i32(code);
    let reason: String = value.getattr(intern!(py, "reason")).ok()?.extract().ok()?;
    if reason.is_empty() {
        return Some(Status::new(code, message));
    }
    let parameters: BTreeMap<String, String> = value.getattr(intern!(py, "parameters")).ok()?.extract().ok()?;
    Some(status::with_reason(code, message, RefusalReason { code: reason, parameters }))
}

/// Converts an error of the engine's start to an OSError. Its `errno` also distinguishes kinds of errors that have no
/// number of the system, because some of them last until the operator changes something. Damage is a `DataDamaged`.
pub fn start_error(error: io::Error) -> PyErr {
    let kind = FailureKind::of(&error);
    let number = match error.kind() {
        _ if error.raw_os_error().is_some() => return error.into(),
        io::ErrorKind::InvalidData if kind == FailureKind::Damage => {
            return DataDamaged::new_err((libc::EINVAL, error.to_string()));
        }
        _ if kind == FailureKind::Damage => return DataDamaged::new_err(error.to_string()),
        _ if kind == FailureKind::DiskFull => libc::ENOSPC,
        io::ErrorKind::InvalidData | io::ErrorKind::InvalidInput => libc::EINVAL,
        io::ErrorKind::AddrInUse => libc::EADDRINUSE,
        io::ErrorKind::AddrNotAvailable => libc::EADDRNOTAVAIL,
        io::ErrorKind::PermissionDenied => libc::EACCES,
        io::ErrorKind::ResourceBusy => libc::EBUSY,
        _ => return error.into(),
    };
    PyOSError::new_err((number, error.to_string()))
}

/// Converts an exception of a store to an I/O error with its text, and with the kind of its `errno`, if it has one.
pub fn store_error(error: PyErr) -> io::Error {
    Python::attach(|py| {
        let value = error.value(py);
        let number = value.getattr(intern!(py, "errno")).and_then(|number| number.extract::<i32>());
        let kind = number.map_or(io::ErrorKind::Other, |number| io::Error::from_raw_os_error(number).kind());
        // An OSError with a number prints as "[Errno 28] text"; the text alone is its `strerror`.
        let text = value.getattr(intern!(py, "strerror")).and_then(|text| text.extract::<String>());
        let text = text.unwrap_or_else(|_| value.to_string());
        if error.is_instance_of::<DataDamaged>(py) {
            return io::Error::new(kind, ServerFailure::new(FailureKind::Damage, text));
        }
        io::Error::new(kind, text)
    })
}
