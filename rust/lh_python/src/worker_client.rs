//! Provides `TaskWorkerClient`, a worker's connection for Python's event loop.

use std::{io, time::Duration};

use bytes::Bytes;
use pyo3::{exceptions::PyValueError, prelude::*, types::PyBytes};

use lh_core::worker_client::{OutgoingReport, WorkerClient, WorkerClientSettings};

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
    #[pyo3(signature = (server, poll, *, tenant, keepalive_ms, keepalive_timeout_ms, waits_when_exhausted))]
    fn new(
        server: String,
        poll: &[u8],
        tenant: Option<String>,
        keepalive_ms: u64,
        keepalive_timeout_ms: u64,
        waits_when_exhausted: bool,
    ) -> PyResult<Self> {
        let settings = WorkerClientSettings {
            server,
            tenant,
            poll: Bytes::copy_from_slice(poll),
            keepalive: Duration::from_millis(keepalive_ms),
            keepalive_timeout: Duration::from_millis(keepalive_timeout_ms),
            retries_when_exhausted: waits_when_exhausted,
        };
        match WorkerClient::new(settings) {
            Ok(client) => Ok(Self { client }),
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => Err(PyValueError::new_err(error.to_string())),
            Err(error) => Err(error.into()),
        }
    }

    fn fileno(&self) -> i32 {
        self.client.descriptor()
    }

    fn open_stream(&self) -> PyResult<()> {
        Ok(self.client.open_stream()?)
    }

    fn open_session(&self, heartbeat_interval_ms: u64, now_seconds: f64) -> PyResult<()> {
        Ok(self.client.open_session(Duration::from_millis(heartbeat_interval_ms), now_seconds)?)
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
        let timeout =
            Duration::try_from_secs_f64(timeout_s).map_err(|error| PyValueError::new_err(error.to_string()))?;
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
        let outcomes = received.outcomes.into_iter().map(|outcome| (outcome.number, outcome.error)).collect();
        (responses, outcomes, received.stream_end)
    }
}
