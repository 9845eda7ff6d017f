//! Lets Python choose the format of the engine's log lines, and wait for them.

use pyo3::prelude::*;

use lh_core::logging;

/// Writes log lines of the engine, including panics, as JSON or as text from now on.
#[pyfunction]
#[pyo3(signature = (as_json, /))]
pub fn init_logging(as_json: bool) {
    logging::init(as_json);
}

/// Waits until the engine's log lines are written, at most for a second.
#[pyfunction]
pub fn flush_log(py: Python<'_>) {
    py.detach(logging::flush);
}
