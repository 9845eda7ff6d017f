//! Locks a data directory, so that one server at a time uses it.
//!
//! Two files are locked: `LOCK`, and `IDENTITY`, which is unlikely to be deleted by mistake. So deleting `LOCK` while a
//! server is running does not allow a second one to start, which would destroy the files of both.
//!
//! While a server is running, `LOCK` says so, and an orderly stop clears it. If files are inconsistent, this shows
//! whether they were copied while the server was running.

use std::{
    fs::{File, OpenOptions, TryLockError},
    io::{self, Read, Seek, Write},
    path::{Path, PathBuf},
};

use super::data_directory::IDENTITY_FILES;

const LOCK_FILE: &str = "LOCK";

/// Beginning of the lock file while a server is running; the number of its process follows.
const HOLDER_PREFIX: &str = "Process ";

/// Rest of the lock file's text.
const HOLDER_NOTE: &str = "works in this directory and keeps this file locked. Deleting the file frees nothing.\n";

/// The right to use a directory, as long as this value exists.
#[derive(Debug)]
pub struct DataDirectoryLock {
    path: PathBuf,
    /// The lock file comes first if the lock is exclusive.
    files: Vec<File>,
    /// Content of the lock file after this is dropped; `None` = nothing was written.
    content_on_release: Option<String>,
}

impl DataDirectoryLock {
    /// Locks an existing directory for a server: no other process may use it. Errors: in use, not writable.
    pub fn acquire_exclusive(path: &Path) -> io::Result<Self> {
        let lock_path = path.join(LOCK_FILE);
        let open = OpenOptions::new().create(true).truncate(false).read(true).write(true).open(&lock_path);
        let mut file = open.map_err(|error| with_path(&error, &lock_path))?;
        lock_result(file.try_lock(), path, || holder(&mut file))?;
        let previous = read_text(&mut file).map_err(|error| with_path(&error, &lock_path))?;
        let mut lock = Self { path: path.to_owned(), files: vec![file], content_on_release: None };
        lock.lock_identity()?;
        lock.write_content(&format!("{HOLDER_PREFIX}{} {HOLDER_NOTE}", std::process::id()))
            .map_err(|error| with_path(&error, &lock_path))?;
        // A start that fails restores the previous text, so that the evidence of an unclean stop is kept.
        lock.content_on_release = Some(previous);
        Ok(lock)
    }

    /// Records that the files are consistent: after this, dropping the lock counts as an orderly stop.
    pub(super) fn mark_clean(&mut self) {
        self.content_on_release = Some(String::new());
    }

    fn write_content(&mut self, text: &str) -> io::Result<()> {
        let Some(file) = self.files.first_mut() else { return Ok(()) };
        file.set_len(0)?;
        file.rewind()?;
        file.write_all(text.as_bytes())
    }

    /// Locks a directory for a reader: no server may use it meanwhile. Writes nothing. Errors: in use, not readable.
    pub fn acquire_shared(path: &Path) -> io::Result<Self> {
        let mut lock = Self { path: path.to_owned(), files: Vec::new(), content_on_release: None };
        for name in [LOCK_FILE].iter().chain(&IDENTITY_FILES) {
            if let Some(mut file) = open(&path.join(name), OpenOptions::new().read(true))? {
                lock_result(file.try_lock_shared(), path, || holder(&mut file))?;
                lock.files.push(file);
            }
        }
        Ok(lock)
    }

    /// Locks the identity as well, once there is one.
    pub(super) fn lock_identity(&mut self) -> io::Result<()> {
        // Opened for writing, because network file systems require this for an exclusive lock.
        let identity = self.path.join(IDENTITY_FILES[0]);
        if let Some(file) = open(&identity, OpenOptions::new().read(true).write(true))? {
            lock_result(file.try_lock(), &self.path, || "whose file LOCK was deleted or replaced".to_owned())?;
            self.files.push(file);
        }
        Ok(())
    }

    /// Returns the directory.
    pub fn path(&self) -> &Path {
        &self.path
    }
}

impl Drop for DataDirectoryLock {
    fn drop(&mut self) {
        if let Some(text) = self.content_on_release.take() {
            // If this fails, only a hint for operators is lost.
            let _ = self.write_content(&text);
        }
    }
}

/// Returns whether the lock file of an unused directory says that a server is running there: the server was killed, or
/// this is a copy that was made while it was running.
pub fn was_not_released(path: &Path) -> io::Result<bool> {
    let mut text = String::new();
    if let Some(mut file) = open(&path.join(LOCK_FILE), OpenOptions::new().read(true))? {
        text = read_text(&mut file)?;
    }
    Ok(text.starts_with(HOLDER_PREFIX))
}

fn open(path: &Path, options: &OpenOptions) -> io::Result<Option<File>> {
    match options.open(path) {
        Ok(file) => Ok(Some(file)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(with_path(&error, path)),
    }
}

/// Adds the path to an error.
pub(super) fn with_path(error: &io::Error, path: &Path) -> io::Error {
    io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

fn lock_result(outcome: Result<(), TryLockError>, path: &Path, holder: impl FnOnce() -> String) -> io::Result<()> {
    match outcome {
        Ok(()) => Ok(()),
        Err(TryLockError::WouldBlock) => Err(io::Error::new(
            io::ErrorKind::ResourceBusy,
            format!(
                "{} is in use by another server process ({}): stop it, or choose another --data-dir",
                path.display(),
                holder()
            ),
        )),
        Err(TryLockError::Error(error)) => Err(with_path(&error, path)),
    }
}

/// Returns which process holds the lock, according to the lock file.
fn holder(file: &mut File) -> String {
    let mut text = String::new();
    // Older servers wrote nothing to the file, and neither do readers.
    let read = file.read_to_string(&mut text);
    let number = read.ok().and_then(|_| text.strip_prefix(HOLDER_PREFIX)?.split(' ').next()?.parse::<u32>().ok());
    number.map_or_else(|| "of unknown number".to_owned(), |number| format!("number {number}"))
}

/// Reads a lock file. Its text only informs, so damage is no error.
fn read_text(file: &mut File) -> io::Result<String> {
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::fs;

    use super::*;
    use crate::{environment::SystemEntropy, ports::Entropy};

    /// A directory with an identity, which is removed when the test ends.
    struct TempLockedDirectory(PathBuf);
    impl TempLockedDirectory {
        fn new() -> Self {
            let path = std::env::temp_dir().join(format!("lh-lock-{:016x}", SystemEntropy.next_u64()));
            fs::create_dir(&path).unwrap();
            fs::write(path.join(IDENTITY_FILES[0]), "").unwrap();
            Self(path)
        }
        fn lock_text(&self) -> String {
            fs::read_to_string(self.0.join(LOCK_FILE)).unwrap()
        }
    }
    impl Drop for TempLockedDirectory {
        fn drop(&mut self) {
            fs::remove_dir_all(&self.0).unwrap();
        }
    }

    /// Deleting the lock file does not allow a second server to start.
    #[test]
    fn a_deleted_lock_file_frees_nothing() {
        let used = TempLockedDirectory::new();
        let first = DataDirectoryLock::acquire_exclusive(&used.0).unwrap();
        assert!(used.lock_text().contains(&format!("Process {} works", std::process::id())), "{}", used.lock_text());
        fs::remove_file(used.0.join(LOCK_FILE)).unwrap();
        for error in [
            DataDirectoryLock::acquire_exclusive(&used.0).unwrap_err(),
            DataDirectoryLock::acquire_shared(&used.0).unwrap_err(),
        ] {
            assert!(error.to_string().contains("in use by another server process"), "{error}");
        }
        drop(first);
        DataDirectoryLock::acquire_exclusive(&used.0).unwrap();
    }

    /// Readers share a directory, and no server can start while one of them uses it.
    #[test]
    fn readers_keep_servers_out() {
        let used = TempLockedDirectory::new();
        let readers =
            [DataDirectoryLock::acquire_shared(&used.0).unwrap(), DataDirectoryLock::acquire_shared(&used.0).unwrap()];
        assert!(!used.0.join(LOCK_FILE).exists(), "a reader writes nothing");
        DataDirectoryLock::acquire_exclusive(&used.0).unwrap_err();
        drop(readers);
        DataDirectoryLock::acquire_exclusive(&used.0).unwrap();
    }

    /// A start that fails keeps the sign that the previous server was not stopped in order; a successful one removes
    /// it.
    #[test]
    fn an_orderly_stop_is_distinguished_from_a_kill() {
        let used = TempLockedDirectory::new();
        fs::write(used.0.join(LOCK_FILE), format!("{HOLDER_PREFIX}1 {HOLDER_NOTE}")).unwrap();
        drop(DataDirectoryLock::acquire_exclusive(&used.0).unwrap());
        assert!(was_not_released(&used.0).unwrap());
        let mut lock = DataDirectoryLock::acquire_exclusive(&used.0).unwrap();
        lock.mark_clean();
        drop(lock);
        assert!(!was_not_released(&used.0).unwrap());
    }
}
