//! Provides `Tracer`, from which the exporter takes encoded batches of spans.

use std::{sync::Arc, time::Duration};

use lh_core::{environment::SystemEntropy, traces};
use lh_machine::internal::TracerSettings;
use prost::Message;
use pyo3::{exceptions::PyValueError, prelude::*, types::PyBytes};

/// The sampler and the queue of spans of one server.
#[pyclass(frozen, module = "littlehorse._core")]
pub struct Tracer {
    tracer: Arc<traces::Tracer>,
}

impl Tracer {
    /// Returns the tracer for an engine.
    pub fn shared(&self) -> Arc<traces::Tracer> {
        self.tracer.clone()
    }
}

#[pymethods]
impl Tracer {
    #[new]
    #[pyo3(signature = (settings, /))]
    fn new(settings: &[u8]) -> PyResult<Self> {
        let settings = TracerSettings::decode(settings)
            .map_err(|error| PyValueError::new_err(format!("these are no TracerSettings: {error}")))?;
        if settings.queue_spans == 0 || settings.batch_spans == 0 || !(0.0..=1.0).contains(&settings.ratio) {
            return Err(PyValueError::new_err("queue_spans and batch_spans must be at least 1, and ratio from 0 to 1"));
        }
        Ok(Self { tracer: Arc::new(traces::Tracer::new(settings, &SystemEntropy)) })
    }

    #[pyo3(signature = (timeout_ms, /))]
    fn take_request<'py>(&self, py: Python<'py>, timeout_ms: u64) -> (Bound<'py, PyBytes>, usize) {
        let (request, spans) = py.detach(|| self.tracer.take_request(Duration::from_millis(timeout_ms)));
        (PyBytes::new(py, &request), spans)
    }

    #[pyo3(signature = (/))]
    fn counts(&self) -> (usize, u64) {
        self.tracer.queue.counts()
    }

    #[pyo3(signature = (/))]
    fn close(&self) {
        self.tracer.queue.close();
    }
}
