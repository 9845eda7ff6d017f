//! Calls the store of a shard, a Python object over rocksdict. Only fetch and flush threads use it, because each call
//! attaches to Python and may block.

use std::{io, thread, time::Duration};

use lh_machine::Writes;
use pyo3::{
    intern,
    prelude::*,
    types::{PyBytes, PyList, PyTuple},
};

use lh_core::{allocator::copy_for_other_thread, ports::Store};

use crate::errors::store_error;

/// First pause before a batch is written again for which a store was not ready. Each further one is twice as long,
/// because RocksDB may limit the rate of writes.
const RETRY_DELAY_MIN: Duration = Duration::from_millis(1);

/// The longest pause: how late a store may continue after its disk has space again.
const RETRY_DELAY_MAX: Duration = Duration::from_secs(1);

/// Bytes of a batch after which other Python threads may run: about a millisecond of work.
const BYTES_PER_GIL_RELEASE: usize = 1 << 20;

/// An entry of a store: key and value.
type Entry = (Vec<u8>, Vec<u8>);

/// A store behind the interface `littlehorse._server.ports.Store`.
pub struct PythonStore {
    store: Py<PyAny>,
}

impl PythonStore {
    /// Wraps the Python object.
    pub fn new(store: Py<PyAny>) -> Self {
        Self { store }
    }

    fn with_python<T>(&self, work: impl FnOnce(&Bound<'_, PyAny>) -> PyResult<T>) -> io::Result<T> {
        Python::attach(|py| work(self.store.bind(py))).map_err(store_error)
    }

    /// Fills one batch through its bound methods, the fastest option of rocksdict, and writes it.
    fn try_write(&self, writes: &Writes) -> io::Result<()> {
        let length = |(key, value): (&Vec<u8>, &Option<Vec<u8>>)| key.len() + value.as_ref().map_or(0, Vec::len);
        let bytes: usize = writes.iter().map(length).sum();
        self.with_python(|store| {
            let py = store.py();
            let batch = store.call_method1(intern!(py, "new_batch"), (bytes,))?;
            let put = batch.getattr(intern!(py, "put"))?;
            let delete = batch.getattr(intern!(py, "delete"))?;
            let mut since_release = 0;
            for (key, value) in writes {
                since_release += length((key, value));
                if since_release > BYTES_PER_GIL_RELEASE {
                    since_release = 0;
                    py.detach(|| ());
                }
                let key = PyBytes::new(py, key);
                match value {
                    Some(value) => put.call1((key, PyBytes::new(py, value)))?,
                    None => delete.call1((key,))?,
                };
            }
            store.call_method1(intern!(py, "write"), (batch,))?;
            Ok(())
        })
    }
}

impl Store for PythonStore {
    fn get_many(&self, keys: &[Vec<u8>]) -> io::Result<Vec<Option<Vec<u8>>>> {
        self.with_python(|store| {
            let py = store.py();
            let keys = PyList::new(py, keys.iter().map(|key| PyBytes::new(py, key)))?;
            let values = store.call_method1(intern!(py, "get_many"), (keys,))?;
            values.try_iter()?.map(|value| optional_bytes(&value?)).collect()
        })
    }

    fn scan(&self, start: &[u8], end: &[u8], limit: usize) -> io::Result<Vec<Entry>> {
        self.with_python(|store| {
            let py = store.py();
            let bounds = (PyBytes::new(py, start), PyBytes::new(py, end), limit);
            let entries = store.call_method1(intern!(py, "scan"), bounds)?;
            entries.try_iter()?.map(|entry| pair_of_bytes(&entry?)).collect()
        })
    }

    /// Waits for a store that is behind, without blocking other Python threads.
    fn write(&self, writes: &Writes) -> io::Result<()> {
        let mut pause = RETRY_DELAY_MIN;
        loop {
            match self.try_write(writes) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => thread::sleep(pause),
                written => return written,
            }
            pause = next_pause(pause);
        }
    }

    fn persist(&self) -> io::Result<()> {
        self.with_python(|store| store.call_method0(intern!(store.py(), "persist")).map(drop))
    }
}

/// Returns the pause after this one.
fn next_pause(pause: Duration) -> Duration {
    RETRY_DELAY_MAX.min(pause * 2)
}

fn optional_bytes(value: &Bound<'_, PyAny>) -> PyResult<Option<Vec<u8>>> {
    if value.is_none() { Ok(None) } else { Ok(Some(copy_for_other_thread(value.cast::<PyBytes>()?.as_bytes()))) }
}

fn pair_of_bytes(entry: &Bound<'_, PyAny>) -> PyResult<Entry> {
    let entry = entry.cast::<PyTuple>()?;
    let bytes = |index| -> PyResult<Vec<u8>> { Ok(entry.get_item(index)?.cast::<PyBytes>()?.as_bytes().to_vec()) };
    Ok((bytes(0)?, bytes(1)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A store that has waited for long still notices within a second that its disk has space again.
    #[test]
    fn no_pause_is_longer_than_a_second() {
        let last = (0..100).fold(RETRY_DELAY_MIN, |pause, _| next_pause(pause));
        assert_eq!(last, Duration::from_secs(1));
    }
}
