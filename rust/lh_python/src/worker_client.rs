//! Provides `TaskWorkerClient` and `UnaryClient`, the connections of Python workers and clients.

use std::{io, time::Duration};

use bytes::Bytes;
use pyo3::{exceptions::PyValueError, prelude::*, types::PyBytes};

use lh_core::worker_client::{
    self, CallError, CallHeaders, ClientCertificates, ConnectionSettings, OutgoingReport, UnaryCall, WorkerClient,
};

/// Interval at which a thread that waits for calls lets Python handle signals, such as Ctrl-C.
const SIGNAL_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// Names and values of headers.
type Metadata = Vec<(String, String)>;

/// Root certificates, and the client's key and certificate, in PEM form.
type TlsTuple<'py> = (Bound<'py, PyBytes>, Option<(Bound<'py, PyBytes>, Bound<'py, PyBytes>)>);

/// Number, path, serialized request, metadata and timeout in seconds.
type CallTuple<'py> = (u64, String, Bound<'py, PyBytes>, Metadata, f64);

/// A serialized response, or code, message and details of a status, and whether the call may have reached the server.
#[derive(IntoPyObject)]
enum CallResult<'py> {
    Response(Bound<'py, PyBytes>),
    Error(i32, String, Bound<'py, PyBytes>, bool),
}

/// Serialized responses; completed reports, each with its error; how the stream ended.
type ReceivedTuple<'py> = (Vec<Bound<'py, PyBytes>>, Vec<(u64, Option<String>)>, Option<String>);

/// One connection of a worker to one server.
#[pyclass(frozen, module = "littlehorse._core")]
pub struct TaskWorkerClient {
    client: WorkerClient,
}

#[pymethods]
impl TaskWorkerClient {
    #[new]
    #[pyo3(signature = (server, poll, *, tenant, keepalive_ms, keepalive_timeout_ms, waits_when_exhausted, tls=None))]
    fn new(
        server: String,
        poll: &[u8],
        tenant: Option<String>,
        keepalive_ms: u64,
        keepalive_timeout_ms: u64,
        waits_when_exhausted: bool,
        tls: Option<TlsTuple<'_>>,
    ) -> PyResult<Self> {
        let settings = to_settings(server, tenant, [keepalive_ms, keepalive_timeout_ms], waits_when_exhausted, tls);
        let client = WorkerClient::new(settings, Bytes::copy_from_slice(poll));
        Ok(Self { client: client.map_err(to_python_error)? })
    }

    fn fileno(&self) -> i32 {
        self.client.descriptor()
    }

    fn open_stream(&self) -> PyResult<()> {
        Ok(self.client.open_stream()?)
    }

    #[pyo3(signature = (heartbeat_interval_ms, now_seconds, metadata=Vec::new()))]
    fn open_session(&self, heartbeat_interval_ms: u64, now_seconds: f64, metadata: Metadata) -> PyResult<()> {
        let interval = Duration::from_millis(heartbeat_interval_ms);
        Ok(self.client.open_session(interval, now_seconds, to_headers(&metadata)?)?)
    }

    fn send_message(&self, message: &[u8]) {
        self.client.send_message(Bytes::copy_from_slice(message));
    }

    fn half_close(&self) {
        self.client.half_close();
    }

    fn cancel_stream(&self) {
        self.client.cancel_stream();
    }

    #[pyo3(signature = (polls, reports, timeout_s, /))]
    fn send(&self, polls: usize, reports: Vec<(u64, Bound<'_, PyBytes>)>, timeout_s: f64) -> PyResult<()> {
        let timeout = Duration::try_from_secs_f64(timeout_s).map_err(invalid)?;
        let reports = reports.into_iter().map(|(number, message)| {
            let message = Bytes::copy_from_slice(message.as_bytes());
            OutgoingReport { number, message, timeout }
        });
        self.client.send(polls, reports.collect());
        Ok(())
    }

    fn take<'py>(&self, py: Python<'py>) -> ReceivedTuple<'py> {
        let received = self.client.take();
        let responses = received.responses.iter().map(|response| PyBytes::new(py, response)).collect();
        let outcomes = received.outcomes.into_iter();
        let outcomes = outcomes.map(|it| (it.number, it.result.err().map(|error| error.to_string()))).collect();
        (responses, outcomes, received.stream_end)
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
        Err(CallError { code, message, details, was_sent }) => {
            CallResult::Error(code as i32, message, PyBytes::new(py, &details), was_sent)
        }
    }
}

fn to_python_error(error: io::Error) -> PyErr {
    if error.kind() == io::ErrorKind::InvalidInput { invalid(error) } else { error.into() }
}

fn invalid(error: impl ToString) -> PyErr {
    PyValueError::new_err(error.to_string())
}
