//! Exposes the keyring of this process, and the encryption of a store's values.

use std::borrow::Cow;

use pyo3::{
    exceptions::{PyKeyError, PyValueError},
    prelude::*,
    types::PyBytes,
};

use lh_core::encryption::{self, DecryptionError, KEY_BYTES, Keyring};

/// Replaces the keys of this process.
#[pyfunction]
#[pyo3(signature = (keys, /))]
pub fn set_encryption_keys(keys: Vec<[u8; KEY_BYTES]>) -> PyResult<()> {
    Ok(Keyring::of_process().set(&keys)?)
}

/// Returns the id of a key.
#[pyfunction]
#[pyo3(signature = (key, /))]
pub fn encryption_key_id(key: [u8; KEY_BYTES]) -> PyResult<String> {
    Ok(Keyring::id_of(&key)?.to_string())
}

/// Puts content into an envelope.
#[pyfunction]
#[pyo3(signature = (place, content, /))]
pub fn encrypt<'py>(py: Python<'py>, place: &[u8], content: &[u8]) -> PyResult<Bound<'py, PyBytes>> {
    Ok(PyBytes::new(py, &py.detach(|| Keyring::of_process().encrypt(place, content))?))
}

/// Returns the content of an envelope.
#[pyfunction]
#[pyo3(signature = (place, envelope, /))]
pub fn decrypt<'py>(py: Python<'py>, place: &[u8], envelope: &[u8]) -> PyResult<Bound<'py, PyBytes>> {
    let content = py.detach(|| Keyring::of_process().decrypt(place, envelope));
    Ok(PyBytes::new(py, &content.map_err(decryption_error)?))
}

/// Returns a digest that depends on the first key.
#[pyfunction]
#[pyo3(signature = (content, /))]
pub fn keyed_digest<'py>(py: Python<'py>, content: &[u8]) -> PyResult<Bound<'py, PyBytes>> {
    Ok(PyBytes::new(py, &py.detach(|| Keyring::of_process().digest(content))?))
}

/// The data key of one store.
#[pyclass(frozen, module = "littlehorse._core")]
pub struct ValueCipher(encryption::ValueCipher);

#[pymethods]
impl ValueCipher {
    #[new]
    #[pyo3(signature = (data_key, /))]
    fn new(data_key: [u8; KEY_BYTES]) -> PyResult<Self> {
        Ok(Self(encryption::ValueCipher::new(&data_key)?))
    }

    #[staticmethod]
    #[pyo3(signature = (stored, /))]
    fn is_readable(stored: &[u8]) -> bool {
        encryption::ValueCipher::is_readable(stored)
    }

    #[pyo3(signature = (key, value, /))]
    fn encrypt<'py>(&self, key: &[u8], value: &Bound<'py, PyBytes>) -> PyResult<Bound<'py, PyBytes>> {
        Ok(as_object(value, self.0.encrypt(key, value.as_bytes())?))
    }

    #[pyo3(signature = (key, stored, /))]
    fn decrypt<'py>(&self, key: &[u8], stored: &Bound<'py, PyBytes>) -> PyResult<Bound<'py, PyBytes>> {
        Ok(as_object(stored, self.0.decrypt(key, stored.as_bytes()).map_err(decryption_error)?))
    }
}

/// Returns the result of a conversion, which is the original object if nothing has changed.
fn as_object<'py>(original: &Bound<'py, PyBytes>, converted: Cow<'_, [u8]>) -> Bound<'py, PyBytes> {
    match converted {
        Cow::Borrowed(_) => original.clone(),
        Cow::Owned(bytes) => PyBytes::new(original.py(), &bytes),
    }
}

fn decryption_error(error: DecryptionError) -> PyErr {
    match error {
        DecryptionError::MissingKey(id) => PyKeyError::new_err(id.to_string()),
        DecryptionError::Changed => PyValueError::new_err(error.to_string()),
    }
}
