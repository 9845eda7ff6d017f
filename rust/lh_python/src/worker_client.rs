//! Provides `SessionClient` and `UnaryClient`, the connections of Python workers and clients.

use std::{io, time::Duration};

use bytes::Bytes;
use pyo3::{exceptions::PyValueError, prelude::*, types::PyBytes};

use lh_core::worker_client::{self, CallError, CallHeaders, ClientCertificates, ConnectionSettings, UnaryCall};

/// Interval at which a thread that waits for calls lets Python handle signals, such as Ctrl-C.
const SIGNAL_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// Names and values of headers.
type Metadata = Vec<(String, String)>;

/// Root certificates, and the client's key and certificate, in PEM form.
type TlsTuple<'py> = (Bound<'py, PyBytes>, Option<(Bound<'py, PyBytes>, Bound<'py, PyBytes>)>);

/// Number, path, serialized request, metadata and timeout in seconds.
type CallTuple<'py> = (u64, String, Bound<'py, PyBytes>, Metadata, f64);

/// Code, message and details of a status, whether the call may have reached the server, and whether this client has
/// refused the TLS handshake.
type ErrorTuple<'py> = (i32, String, Bound<'py, PyBytes>, bool, bool);

/// A serialized response, or an error.
#[derive(IntoPyObject)]
enum CallResult<'py> {
    Response(Bound<'py, PyBytes>),
    Error(ErrorTuple<'py>),
}

/// The session of a worker with one server.
#[pyclass(frozen, module = "littlehorse._core")]
pub struct SessionClient {
    client: worker_client::SessionClient,
}

#[pymethods]
impl SessionClient {
    #[new]
    #[pyo3(signature = (server, *, tenant, keepalive_ms, keepalive_timeout_ms, waits_when_exhausted, tls=None))]
    fn new(
        server: String,
        tenant: Option<String>,
        keepalive_ms: u64,
        keepalive_timeout_ms: u64,
        waits_when_exhausted: bool,
        tls: Option<TlsTuple<'_>>,
    ) -> PyResult<Self> {
        let settings = to_settings(server, tenant, [keepalive_ms, keepalive_timeout_ms], waits_when_exhausted, tls);
        Ok(Self { client: worker_client::SessionClient::new(settings).map_err(to_python_error)? })
    }

    fn fileno(&self) -> i32 {
        self.client.descriptor()
    }

    #[pyo3(signature = (heartbeat_interval_ms, now_seconds, metadata, /))]
    fn open(&self, heartbeat_interval_ms: u64, now_seconds: f64, metadata: Metadata) -> PyResult<()> {
        let interval = Duration::from_millis(heartbeat_interval_ms);
        Ok(self.client.open(interval, now_seconds, &to_headers(&metadata)?)?)
    }

    #[pyo3(signature = (message, /))]
    fn send(&self, message: &[u8]) {
        self.client.send(Bytes::copy_from_slice(message));
    }

    fn take<'py>(&self, py: Python<'py>) -> (Option<Bound<'py, PyBytes>>, Option<ErrorTuple<'py>>) {
        let received = self.client.take();
        let responses = match received.responses.as_slice() {
            [] => None,
            [only] => Some(PyBytes::new(py, only)),
            several => Some(PyBytes::new(py, &several.concat())),
        };
        (responses, received.end.map(|error| to_error(py, error)))
    }

    fn cancel(&self) {
        self.client.cancel();
    }
}

/// One connection of a client to one server.
#[pyclass(frozen, module = "littlehorse._core")]
pub struct UnaryClient {
    client: worker_client::UnaryClient,
}

#[pymethods]
impl UnaryClient {
    #[new]
    #[pyo3(signature = (server, *, tenant, keepalive_ms, keepalive_timeout_ms, waits_when_exhausted, tls=None))]
    fn new(
        server: String,
        tenant: Option<String>,
        keepalive_ms: u64,
        keepalive_timeout_ms: u64,
        waits_when_exhausted: bool,
        tls: Option<TlsTuple<'_>>,
    ) -> PyResult<Self> {
        let settings = to_settings(server, tenant, [keepalive_ms, keepalive_timeout_ms], waits_when_exhausted, tls);
        Ok(Self { client: worker_client::UnaryClient::new(settings).map_err(to_python_error)? })
    }

    #[pyo3(signature = (path, messages, metadata, timeout_s, /))]
    fn call_all<'py>(
        &self,
        py: Python<'py>,
        path: &str,
        messages: Vec<Bound<'py, PyBytes>>,
        metadata: Metadata,
        timeout_s: f64,
    ) -> PyResult<Vec<CallResult<'py>>> {
        let calls = messages.iter().map(|message| to_call(path, message.as_bytes(), &metadata, timeout_s));
        let mut awaited = self.client.call_all(calls.collect::<PyResult<_>>()?);
        loop {
            if let Some(results) = py.detach(|| awaited.wait(SIGNAL_CHECK_INTERVAL))? {
                return Ok(results.into_iter().map(|result| to_result(py, result)).collect());
            }
            py.check_signals()?;
        }
    }

    /// Starts none of the calls if one is invalid.
    fn start(&self, calls: Vec<CallTuple<'_>>) -> PyResult<()> {
        let convert = |(number, path, message, metadata, timeout_s): CallTuple<'_>| {
            Ok((number, to_call(&path, message.as_bytes(), &metadata, timeout_s)?))
        };
        self.client.start(calls.into_iter().map(convert).collect::<PyResult<_>>()?);
        Ok(())
    }

    fn cancel(&self, number: u64) {
        self.client.cancel(number);
    }

    fn fileno(&self) -> i32 {
        self.client.descriptor()
    }

    fn take<'py>(&self, py: Python<'py>) -> Vec<(u64, CallResult<'py>)> {
        self.client.take().into_iter().map(|outcome| (outcome.number, to_result(py, outcome.result))).collect()
    }
}

fn to_settings(
    server: String,
    tenant: Option<String>,
    pings_ms: [u64; 2],
    retries: bool,
    tls: Option<TlsTuple<'_>>,
) -> ConnectionSettings {
    let [keepalive, keepalive_timeout] = pings_ms.map(Duration::from_millis);
    let tls = tls.map(|(roots, identity)| ClientCertificates {
        roots: roots.as_bytes().to_vec(),
        identity: identity.map(|(key, chain)| (key.as_bytes().to_vec(), chain.as_bytes().to_vec())),
    });
    ConnectionSettings { server, tls, tenant, keepalive, keepalive_timeout, retries_when_exhausted: retries }
}

fn to_headers(metadata: &Metadata) -> PyResult<CallHeaders> {
    let header = |(key, value): &(String, String)| Ok((key.parse().map_err(invalid)?, value.parse().map_err(invalid)?));
    metadata.iter().map(header).collect()
}

fn to_call(path: &str, message: &[u8], metadata: &Metadata, timeout_s: f64) -> PyResult<UnaryCall> {
    Ok(UnaryCall {
        path: path.parse().map_err(invalid)?,
        message: Bytes::copy_from_slice(message),
        metadata: to_headers(metadata)?,
        timeout: Duration::try_from_secs_f64(timeout_s).map_err(invalid)?,
    })
}

fn to_result(py: Python<'_>, result: Result<Bytes, CallError>) -> CallResult<'_> {
    match result {
        Ok(response) => CallResult::Response(PyBytes::new(py, &response)),
        Err(error) => CallResult::Error(to_error(py, error)),
    }
}

fn to_error(py: Python<'_>, error: CallError) -> ErrorTuple<'_> {
    let CallError { code, message, details, was_sent, is_handshake_refused } = error;
    (code as i32, message, PyBytes::new(py, &details), was_sent, is_handshake_refused)
}

fn to_python_error(error: io::Error) -> PyErr {
    if error.kind() == io::ErrorKind::InvalidInput { invalid(error) } else { error.into() }
}

fn invalid(error: impl ToString) -> PyErr {
    PyValueError::new_err(error.to_string())
}
