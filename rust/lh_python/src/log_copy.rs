//! Exposes to Python what backups need: the lock of a data directory, and copies of its log.

use std::{
    collections::BTreeMap,
    io,
    path::PathBuf,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use pyo3::{exceptions::PyOSError, prelude::*};

use lh_core::{
    engine::{
        archive::{self, ArchivedServer},
        data_directory::{self, DirectoryRole, Identity},
        directory_lock::DataDirectoryLock,
        log_copy,
    },
    environment::SystemClock,
    ports::Store,
    shard::log::SegmentPin,
};

use crate::{
    errors,
    named_tuples::{ENGINE_VALUES, NamedTuple, named_tuple},
    store::PythonStore,
};

/// The right to use a data directory, until it is released or an engine has taken it.
#[pyclass(frozen, module = "littlehorse._core")]
pub struct DirectoryLock(Mutex<Option<DataDirectoryLock>>);

#[pymethods]
impl DirectoryLock {
    #[new]
    #[pyo3(signature = (data_dir, /, *, shared))]
    fn new(data_dir: PathBuf, shared: bool) -> PyResult<Self> {
        let lock = if shared {
            DataDirectoryLock::acquire_shared(&data_dir)
        } else {
            DataDirectoryLock::acquire_exclusive(&data_dir)
        };
        Ok(Self(Mutex::new(Some(lock.map_err(errors::start_error)?))))
    }

    #[pyo3(signature = (/))]
    fn release(&self) {
        drop(self.take());
    }
}

impl DirectoryLock {
    /// Takes the lock, for the code that uses the directory from now on.
    pub fn take(&self) -> Option<DataDirectoryLock> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).take()
    }
}

/// The log of a running engine, whose files are not changed until this is released.
#[pyclass(frozen, module = "littlehorse._core")]
pub struct LogPin {
    data_dir: PathBuf,
    pin: Mutex<Option<SegmentPin>>,
}

impl LogPin {
    /// Creates a pin of the log in this data directory.
    pub fn new(data_dir: PathBuf, pin: SegmentPin) -> Self {
        Self { data_dir, pin: Mutex::new(Some(pin)) }
    }

    fn pin(&self) -> MutexGuard<'_, Option<SegmentPin>> {
        self.pin.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[pymethods]
impl LogPin {
    #[pyo3(signature = (stores, target, /, *, for_member=false))]
    fn copy(&self, py: Python<'_>, stores: Vec<Option<Py<PyAny>>>, target: PathBuf, for_member: bool) -> PyResult<()> {
        let released = || PyOSError::new_err("the log was released before it was copied");
        let extent = self.pin().as_ref().ok_or_else(released)?.extent();
        let identity = identity_of(&self.data_dir).map_err(errors::start_error)?;
        let stores = python_stores(stores);
        let result = py.detach(|| {
            if for_member {
                log_copy::copy_log_for_member(&self.data_dir, &identity, extent, &stores, &target)
            } else {
                log_copy::copy_log(&self.data_dir, &identity, extent, &stores, &target, DirectoryRole::Backup)
            }
        });
        result.map_err(errors::start_error)
    }

    #[pyo3(signature = (stores, target, indexes, /))]
    fn replay(
        &self,
        py: Python<'_>,
        stores: Vec<Option<Py<PyAny>>>,
        target: PathBuf,
        indexes: BTreeMap<u32, u64>,
    ) -> PyResult<()> {
        let extent = self.pin().as_ref().and_then(SegmentPin::extent);
        let extent = extent.ok_or_else(|| PyOSError::new_err("the log was released or is empty"))?;
        let cluster = identity_of(&self.data_dir).map_err(errors::start_error)?.cluster;
        let server = ArchivedServer {
            log: data_directory::log_directory(&self.data_dir),
            first: extent.first,
            end: (extent.last, extent.end),
            stores: python_stores(stores),
        };
        py.detach(|| archive::back_up_until(server, cluster, indexes, &target)).map_err(errors::start_error)
    }

    #[pyo3(signature = (/))]
    fn release(&self) {
        drop(self.pin().take());
    }
}

/// Writes identity and log of a copy of a directory that no server uses; the caller must hold its lock.
#[pyfunction]
#[pyo3(signature = (data_dir, stores, target, /, *, as_backup))]
pub fn copy_log(
    py: Python<'_>,
    data_dir: PathBuf,
    stores: Vec<Option<Py<PyAny>>>,
    target: PathBuf,
    as_backup: bool,
) -> PyResult<()> {
    let role = if as_backup { DirectoryRole::Backup } else { DirectoryRole::Server };
    let stores = python_stores(stores);
    let result = py.detach(|| log_copy::copy_log(&data_dir, &identity_of(&data_dir)?, None, &stores, &target, role));
    result.map_err(errors::start_error)
}

/// The fields of `littlehorse._server.engine_values.ArchivedLog`.
#[derive(FromPyObject)]
pub struct ArchivedLog {
    directory: PathBuf,
    first: u64,
    last: u64,
    end: u64,
    stores: Vec<Option<Py<PyAny>>>,
}

/// Brings the copied stores of a backup to a later moment, and writes the log and identity of their new data directory.
/// Returns the set-backs of clocks that make the moment uncertain, as `_core.pyi` describes them.
#[pyfunction]
#[pyo3(signature = (archives, target, /, *, cluster, until_ms))]
pub fn restore_until(
    py: Python<'_>,
    archives: Vec<ArchivedLog>,
    target: PathBuf,
    cluster: [u8; 16],
    until_ms: i64,
) -> PyResult<Vec<(u32, i64, i64, bool)>> {
    let to_server = |ArchivedLog { directory, first, last, end, stores }| ArchivedServer {
        log: directory,
        first,
        end: (last, end),
        stores: python_stores(stores),
    };
    let servers = archives.into_iter().map(to_server).collect();
    let found = py.detach(|| archive::restore_until(servers, cluster, until_ms, &target));
    Ok(found.map_err(errors::start_error)?.iter().map(|it| (it.shard, it.from_ms, it.to_ms, it.is_passed)).collect())
}

/// Carries over the votes and acknowledgements of this server to the log of a copy that another member has made for it;
/// returns False if the copy lacks acknowledged entries. Neither directory may be in use.
#[pyfunction]
#[pyo3(signature = (data_dir, copy, /))]
pub fn carry_over_votes(py: Python<'_>, data_dir: PathBuf, copy: PathBuf) -> PyResult<bool> {
    py.detach(|| log_copy::carry_over_votes(&data_dir, &identity_of(&data_dir)?, &copy)).map_err(errors::start_error)
}

/// Returns whether a stopped server is the only voter, and a `ShardLogEnd` for each of its shards.
#[pyfunction]
#[pyo3(signature = (data_dir, stores, /))]
pub fn inspect_stopped<'py>(
    py: Python<'py>,
    data_dir: PathBuf,
    stores: Vec<Option<Py<PyAny>>>,
) -> PyResult<(bool, Vec<NamedTuple<'py>>)> {
    let stores = python_stores(stores);
    let inspected = py.detach(|| log_copy::inspect_stopped(&data_dir, &identity_of(&data_dir)?, &stores));
    let (is_sole_voter, ends) = inspected.map_err(errors::start_error)?;
    let convert = |log_copy::ShardLogEnd { shard, term, index }| {
        named_tuple!(py, ENGINE_VALUES, ShardLogEnd { shard, term, entry_index: index })
    };
    Ok((is_sole_voter, ends.into_iter().map(convert).collect::<PyResult<_>>()?))
}

/// Copies everything intact from damaged stores to new ones; returns what is lost, by kind and id.
#[pyfunction]
#[pyo3(signature = (damaged, new, /))]
pub fn salvage(py: Python<'_>, damaged: Vec<Py<PyAny>>, new: Vec<Py<PyAny>>) -> PyResult<Vec<String>> {
    let to_stores = |stores: Vec<Py<PyAny>>| stores.into_iter().map(python_store).collect::<Vec<_>>();
    let (damaged, new) = (to_stores(damaged), to_stores(new));
    let lost = py.detach(|| log_copy::salvage(&damaged, &new)).map_err(errors::start_error)?;
    Ok(lost.into_iter().collect())
}

/// Returns the `Identity` of a directory; `None` if it has none.
#[pyfunction]
#[pyo3(signature = (data_dir, /))]
pub fn stored_identity(py: Python<'_>, data_dir: PathBuf) -> PyResult<Option<NamedTuple<'_>>> {
    let found = data_directory::read_identity(&data_dir).map_err(errors::start_error)?;
    let Some((role, Identity { run_shards, created_ms, cluster, server, copy_of, .. })) = found else {
        return Ok(None);
    };
    let is_backup = role == DirectoryRole::Backup;
    named_tuple!(py, ENGINE_VALUES, Identity { is_backup, run_shards, created_ms, cluster, server, copy_of }).map(Some)
}

/// Returns the cluster and the number of a server, also despite small damage; `None` if it has no identity.
#[pyfunction]
#[pyo3(signature = (data_dir, /))]
pub fn stored_member(data_dir: PathBuf) -> PyResult<Option<(Vec<u8>, u64)>> {
    let found = data_directory::read_member(&data_dir).map_err(errors::start_error)?;
    Ok(found.map(|(cluster, server)| (cluster.to_vec(), server)))
}

/// Returns the shards that have records in the log of a stopped server.
#[pyfunction]
#[pyo3(signature = (data_dir, /))]
pub fn logged_shards(data_dir: PathBuf) -> PyResult<Vec<u32>> {
    data_directory::logged_shards(&data_dir).map_err(errors::start_error)
}

/// Writes the identity of the cluster's server with this number to a directory with stores and log of that cluster.
#[pyfunction]
#[pyo3(signature = (data_dir, /, *, cluster, copy_of, server, run_shards))]
pub fn write_member_identity(
    data_dir: PathBuf,
    cluster: [u8; 16],
    copy_of: Option<[u8; 16]>,
    server: u64,
    run_shards: u32,
) -> PyResult<()> {
    let identity = Identity::for_member(cluster, copy_of, server, run_shards, &SystemClock::new());
    identity.write(&data_dir, DirectoryRole::Server).map_err(errors::start_error)
}

/// Returns when the files of a directory were copied there, in ms since the epoch; None if they were not, as far as is
/// known.
#[pyfunction]
#[pyo3(signature = (data_dir, /))]
pub fn copied_ms(data_dir: PathBuf) -> Option<i64> {
    data_directory::copied_ms(&data_dir)
}

/// Returns whether a directory is a copy that was made while its server was running.
#[pyfunction]
#[pyo3(signature = (data_dir, /))]
pub fn is_copied_in_use(data_dir: PathBuf) -> bool {
    data_directory::is_copied_in_use(&data_dir)
}

fn identity_of(data_dir: &std::path::Path) -> io::Result<Identity> {
    let missing = || io::Error::new(io::ErrorKind::NotFound, format!("{} has no identity", data_dir.display()));
    Ok(data_directory::read_identity(data_dir)?.ok_or_else(missing)?.1)
}

fn python_store(store: Py<PyAny>) -> Arc<dyn Store> {
    Arc::new(PythonStore::new(store))
}

fn python_stores(stores: Vec<Option<Py<PyAny>>>) -> Vec<Option<Arc<dyn Store>>> {
    stores.into_iter().map(|store| store.map(python_store)).collect()
}
