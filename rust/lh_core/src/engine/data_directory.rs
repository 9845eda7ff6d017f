//! Opens a data directory, and stores its identity (`IDENTITY`) and role. `directory_lock.rs` lets one server at a time
//! use it.
//!
//! ```text
//!   IDENTITY   the identity, as lines such as `run_shards 4`; a backup has the same file under the name BACKUP
//!   SHARDS     only after shards were added: their present number, which overrides that in the identity
//!   log/       the segments of the log; the first is created before the identity
//! ```
//!
//! A directory can be a *copy* in two ways. A backup, or a directory restored from one, has a new identity that names
//! the original in `copy_of`. Files that were copied by other means keep their identity, and are recognized because the
//! file `IDENTITY` is younger than the time written in it ([`copied_ms`]). Both kinds get a
//! [`DataDirectory::copy_number`], so that they do not create the same ids as the original.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{self, Write},
    path::{Path, PathBuf},
    sync::Arc,
    time::UNIX_EPOCH,
};

use super::directory_lock::{self, DataDirectoryLock, with_path};
use crate::{
    environment,
    ports::{Clock, Disk, Entropy, FailureKind, ServerFailure},
    shard::log::{self, LastWrite},
};

/// An identity is written at most this long after its creation time; a file that is younger is a copy.
const CREATION_MAX_MS: i64 = 10_000;

const IDENTITY_FILE: &str = "IDENTITY";
const LOG_DIRECTORY: &str = "log";

/// No identity is longer.
const IDENTITY_BYTES_MAX: usize = 512;

/// Keys of the lines in an identity.
const IDENTITY_KEYS: [&str; 6] = ["cluster", "server", "created_ms", "run_shards", "copy_of", "log_end"];

/// Start of the first line of an identity, which has the checksum of the other lines. Earlier releases write no
/// checksum, and refuse unknown keys. The line therefore reuses the key `cluster`: those releases use the last line of
/// each key, so they ignore it.
const CHECKSUM_PREFIX: &str = "cluster crc32c=";

/// Number of a server whose identity contains none.
const FIRST_SERVER: u64 = 1;

/// File with the number of run shards, if some were added after the creation of the directory.
const SHARDS_FILE: &str = "SHARDS";

/// File with the identity of a backup. It has another name, so that no server starts on a backup and changes it.
const BACKUP_FILE: &str = "BACKUP";

/// Files that can contain an identity; that of a server comes first.
pub(super) const IDENTITY_FILES: [&str; 2] = [IDENTITY_FILE, BACKUP_FILE];

/// Identity of a data directory; written once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    /// Random; every log file contains it.
    pub cluster: [u8; 16],
    /// Number of the server in its cluster.
    pub server: u64,
    /// Creation time of the directory, in ms since the epoch.
    pub created_ms: i64,
    /// Number of run shards; runs are spread over them by hash.
    pub run_shards: u32,
    /// Number of run shards with which the directory was created.
    pub created_shards: u32,
    /// Identity of the original if this is a copy: a backup, or a directory that was restored from one.
    pub copy_of: Option<[u8; 16]>,
    /// End of a backup's log. All of it was synced, so nothing before this may be missing, unlike after a crash.
    pub log_end: Option<LastWrite>,
}

/// Purpose of a directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DirectoryRole {
    /// A server uses it.
    Server,
    /// It is stored, and copied when it is needed.
    Backup,
}

/// An open data directory; the lock lasts as long as this value.
#[derive(Debug)]
pub struct DataDirectory {
    path: PathBuf,
    /// The identity of the directory.
    pub identity: Identity,
    lock: DataDirectoryLock,
}

impl DataDirectory {
    /// Reads the identity of a locked directory. A new directory gets an identity and the first log segment, of
    /// `segment_bytes`. Errors: created with another number of shards, damaged, its log lost, not writable.
    pub fn open(
        mut lock: DataDirectoryLock,
        run_shards: u32,
        segment_bytes: u64,
        clock: &dyn Clock,
        entropy: &dyn Entropy,
    ) -> io::Result<Self> {
        let path = lock.path().to_owned();
        let identity = match server_identity(&path)? {
            Some(identity) => {
                check_log_exists(&path)?;
                identity
            }
            None => {
                let identity = create_identity(&path, run_shards, segment_bytes, clock, entropy)?;
                lock.lock_identity()?;
                identity
            }
        };
        if identity.run_shards != run_shards {
            return Err(io::Error::new(
                io::ErrorKind::InvalidInput,
                format!(
                    "{} was created with {} shards and cannot be opened with {run_shards}: start with --shards {}",
                    path.display(),
                    identity.run_shards,
                    identity.run_shards
                ),
            ));
        }
        Ok(Self { path, identity, lock })
    }

    /// Reads the identity of a data directory or backup that is not in use, and writes nothing. Errors: neither of
    /// them, in use, damaged, its log lost.
    pub fn inspect(path: &Path) -> io::Result<Self> {
        let not_found = || {
            let text =
                format!("{} is not the data directory of a server: it has no {IDENTITY_FILE} file", path.display());
            io::Error::new(io::ErrorKind::NotFound, text)
        };
        let (_, identity) = read_identity(path)?.ok_or_else(not_found)?;
        let lock = DataDirectoryLock::acquire_shared(path)?;
        check_log_exists(path)?;
        Ok(Self { path: path.to_owned(), identity, lock })
    }

    /// Records that the content of the directory is consistent, and that a server uses it.
    pub fn mark_in_use(&mut self) {
        self.lock.mark_clean();
    }

    /// Returns the number that distinguishes the ids which a copy creates from those of the original; 0 for the
    /// original.
    pub fn copy_number(&self) -> u32 {
        match copied_ms(&self.path) {
            // Copies of the same files share an identity, so the time of copying distinguishes them. 0 is the
            // original's.
            Some(copied_ms) => self.identity.copy().wrapping_add(copied_ms as u32).max(1),
            None => self.identity.copy(),
        }
    }

    /// Returns the directory of the log.
    pub fn log_directory(&self) -> PathBuf {
        log_directory(&self.path)
    }
}

/// Returns when the files of a server were copied to this directory, in ms since the epoch; the identity contains the
/// creation time of the original. `None` if the files were created here, or if the file system does not store creation
/// times.
pub fn copied_ms(path: &Path) -> Option<i64> {
    let (_, identity) = read_identity(path).ok()??;
    let created = fs::metadata(path.join(IDENTITY_FILE)).and_then(|metadata| metadata.created()).ok()?;
    let file_created_ms = created.duration_since(UNIX_EPOCH).ok()?.as_millis() as i64;
    (file_created_ms.saturating_sub(identity.created_ms) > CREATION_MAX_MS).then_some(file_created_ms)
}

/// Returns whether the files of a server were copied while it was running: the lock file says that a server uses them.
/// Such a copy is rarely consistent. A file that cannot be read counts as not copied.
pub fn is_copied_in_use(path: &Path) -> bool {
    copied_ms(path).is_some() && directory_lock::was_not_released(path).unwrap_or(false)
}

/// Deletes a file so that it stays deleted after a crash.
///
/// # Errors
/// The file or its directory cannot be written.
pub fn remove_durably(file: &Path) -> io::Result<()> {
    std::fs::remove_file(file)?;
    file.parent().map_or(Ok(()), |directory| File::open(directory)?.sync_all())
}

/// Returns the directory of the log in a data directory.
pub fn log_directory(path: &Path) -> PathBuf {
    path.join(LOG_DIRECTORY)
}

/// Increases the number of run shards of a directory. The identity stays as it is, because the
/// age of its file shows whether the directory was copied.
///
/// # Errors
/// The directory cannot be written.
pub fn write_run_shards(path: &Path, run_shards: u32) -> io::Result<()> {
    let unfinished = path.join(format!("{SHARDS_FILE}.unfinished"));
    let mut file = File::create(&unfinished)?;
    file.write_all(format!("{run_shards}\n").as_bytes())?;
    file.sync_all()?;
    fs::rename(&unfinished, path.join(SHARDS_FILE))?;
    File::open(path)?.sync_all()
}

/// Returns the number of run shards that were added to a directory or were there from the start.
fn grown_run_shards(path: &Path, run_shards: u32) -> io::Result<u32> {
    let file = path.join(SHARDS_FILE);
    match fs::read(&file) {
        Ok(bytes) => {
            let shards = String::from_utf8_lossy(&bytes).trim().parse().ok();
            shards.filter(|shards| *shards >= run_shards).ok_or_else(|| damaged(&file))
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(run_shards),
        Err(error) => Err(with_path(&error, &file)),
    }
}

fn damaged(file: &Path) -> io::Error {
    damage(format!("{} is damaged: restore the whole data directory from a backup", file.display()))
}

fn damage(message: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, ServerFailure::new(FailureKind::Damage, message))
}

/// Returns the cluster and the number of a server, also if `SHARDS` is damaged or one bit of its identity has flipped;
/// `None` if it has no identity. Errors: more damage, not readable.
pub fn read_member(path: &Path) -> io::Result<Option<([u8; 16], u64)>> {
    let file = path.join(IDENTITY_FILE);
    let bytes = match fs::read(&file) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(with_path(&error, &file)),
    };
    // Each bit is flipped in turn. Only a variant with a checksum can prove to be the original text.
    let flipped = |bit: usize| {
        let mut other = bytes.clone();
        other[bit / 8] ^= 1 << (bit % 8);
        other.starts_with(CHECKSUM_PREFIX.as_bytes()).then(|| parse(&other))?
    };
    let identity = parse(&bytes).or_else(|| (0..8 * bytes.len().min(IDENTITY_BYTES_MAX)).find_map(flipped));
    identity.map(|identity| Some((identity.cluster, identity.server))).ok_or_else(|| damaged(&file))
}

/// Returns the shards that have records in the log of a stopped server. Errors: no identity, damaged, not readable.
pub fn logged_shards(path: &Path) -> io::Result<Vec<u32>> {
    let (_, identity) = read_identity(path)?.ok_or(io::ErrorKind::NotFound)?;
    check_log_exists(path)?;
    let disk: Arc<dyn Disk> = Arc::new(environment::DirectoryDisk::open(&log_directory(path))?);
    let found = log::inspect(&disk, &identity.cluster).map_err(super::log_copy::into_io_error)?;
    Ok(found.shards.into_keys().collect())
}

/// Returns the number of run shards of a directory; `None` if it is new. Errors: damaged, not readable, a backup.
pub fn read_run_shards(path: &Path) -> io::Result<Option<u32>> {
    Ok(server_identity(path)?.map(|identity| identity.run_shards))
}

/// Returns the identity of a server's directory; `None` if it is new. Errors: damaged, not readable, a backup.
fn server_identity(path: &Path) -> io::Result<Option<Identity>> {
    match read_identity(path)? {
        Some((DirectoryRole::Backup, _)) => {
            let directory = path.display();
            let text = format!(
                "{directory} is a backup: `lh backups restore {directory} DIR` creates a data directory from it"
            );
            Err(io::Error::new(io::ErrorKind::InvalidInput, text))
        }
        found => Ok(found.map(|(_, identity)| identity)),
    }
}

/// Returns the role and identity of a directory; `None` if it has no identity. Errors: damaged, not readable.
pub fn read_identity(path: &Path) -> io::Result<Option<(DirectoryRole, Identity)>> {
    for (name, role) in [(IDENTITY_FILE, DirectoryRole::Server), (BACKUP_FILE, DirectoryRole::Backup)] {
        let file = path.join(name);
        let bytes = match fs::read(&file) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            Err(error) => return Err(with_path(&error, &file)),
        };
        let identity = parse(&bytes).ok_or_else(|| damaged(&file))?;
        let run_shards = grown_run_shards(path, identity.created_shards)?;
        return Ok(Some((role, Identity { run_shards, ..identity })));
    }
    Ok(None)
}

/// Checks that a directory with an identity has a log. The first segment is created before the identity, so if there is
/// none, everything acknowledged is lost.
fn check_log_exists(path: &Path) -> io::Result<()> {
    let directory = log_directory(path);
    if directory.try_exists()? && log::has_segments(&environment::DirectoryDisk::open(&directory)?)? {
        return Ok(());
    }
    Err(damage(format!(
        "{} has lost its log: the files log-*.seg are missing. Restore the whole data directory from a backup",
        directory.display()
    )))
}

fn create_identity(
    path: &Path,
    run_shards: u32,
    segment_bytes: u64,
    clock: &dyn Clock,
    entropy: &dyn Entropy,
) -> io::Result<Identity> {
    let disk: Arc<dyn Disk> = Arc::new(environment::DirectoryDisk::open(&log_directory(path))?);
    if log::has_records(disk.as_ref())? {
        return Err(damage(format!(
            "{} has a log but no {IDENTITY_FILE} file: restore it from a backup",
            path.display()
        )));
    }
    // A crash after this leaves an empty segment and no identity, so that the next start gets here again.
    log::create(&disk, segment_bytes)?;
    let identity = Identity::new(run_shards, None, clock, entropy);
    identity.write(path, DirectoryRole::Server)?;
    Ok(identity)
}

impl Identity {
    /// Creates an identity that no other directory has.
    pub fn new(run_shards: u32, copy_of: Option<[u8; 16]>, clock: &dyn Clock, entropy: &dyn Entropy) -> Self {
        let random = u128::from(entropy.next_u64()) << 64 | u128::from(entropy.next_u64());
        let (cluster, created_ms) = (random.to_be_bytes(), clock.wall_ms());
        Self {
            cluster,
            server: FIRST_SERVER,
            created_ms,
            run_shards,
            created_shards: run_shards,
            copy_of,
            log_end: None,
        }
    }

    /// Creates the identity of the server with this number in an existing cluster.
    pub fn for_member(
        cluster: [u8; 16],
        copy_of: Option<[u8; 16]>,
        server: u64,
        run_shards: u32,
        clock: &dyn Clock,
    ) -> Self {
        Self {
            cluster,
            server,
            created_ms: clock.wall_ms(),
            run_shards,
            created_shards: run_shards,
            copy_of,
            log_end: None,
        }
    }

    /// Returns [`DataDirectory::copy_number`] for files that were not copied since.
    fn copy(&self) -> u32 {
        let [first, second, third, fourth, ..] = self.cluster;
        if self.copy_of.is_some() { u32::from_be_bytes([first, second, third, fourth]).max(1) } else { 0 }
    }

    /// Writes the identity to a directory that has none. After a crash, the file is complete or does not exist.
    pub fn write(&self, path: &Path, role: DirectoryRole) -> io::Result<()> {
        let name = if role == DirectoryRole::Backup { BACKUP_FILE } else { IDENTITY_FILE };
        let unfinished = path.join(format!("{name}.unfinished"));
        let mut file = File::create(&unfinished)?;
        file.write_all(format(self).as_bytes())?;
        file.sync_all()?;
        fs::rename(&unfinished, path.join(name))?;
        File::open(path)?.sync_all()
    }
}

fn format(identity: &Identity) -> String {
    let cluster = u128::from_be_bytes(identity.cluster);
    let text =
        format!("cluster {cluster:032x}\ncreated_ms {}\nrun_shards {}\n", identity.created_ms, identity.run_shards);
    let server = (identity.server != FIRST_SERVER).then(|| format!("server {}\n", identity.server));
    let copy_of = identity.copy_of.map(|original| format!("copy_of {:032x}\n", u128::from_be_bytes(original)));
    let log_end = identity.log_end.map(|end| format!("log_end {} {:08x}\n", end.number, end.checksum));
    let text = text + &server.unwrap_or_default() + &copy_of.unwrap_or_default() + &log_end.unwrap_or_default();
    format!("{CHECKSUM_PREFIX}{}\n{text}", checksum(&text))
}

fn checksum(text: &str) -> String {
    format!("{:08x}", crc32c::crc32c(text.as_bytes()))
}

fn parse(bytes: &[u8]) -> Option<Identity> {
    let mut text = std::str::from_utf8(bytes).ok()?;
    if let Some(rest) = text.strip_prefix(CHECKSUM_PREFIX) {
        (_, text) = rest.split_once('\n').filter(|(sum, lines)| *sum == checksum(lines))?;
    }
    let mut values = BTreeMap::new();
    for line in text.lines() {
        let (name, value) = line.split_once(' ')?;
        if !IDENTITY_KEYS.contains(&name) || values.insert(name, value).is_some() {
            return None;
        }
    }
    let cluster = |text: &&str| u128::from_str_radix(text, 16).ok().map(u128::to_be_bytes);
    let run_shards = values.get("run_shards")?.parse().ok().filter(|shards| *shards > 0)?;
    Some(Identity {
        cluster: values.get("cluster").and_then(cluster)?,
        server: values
            .get("server")
            .map_or(Some(FIRST_SERVER), |text| text.parse().ok().filter(|server| *server > 0))?,
        created_ms: values.get("created_ms")?.parse().ok()?,
        run_shards,
        created_shards: run_shards,
        copy_of: values.get("copy_of").map(|text| cluster(text).ok_or(())).transpose().ok()?,
        log_end: values.get("log_end").map(|text| log_end(text).ok_or(())).transpose().ok()?,
    })
}

fn log_end(text: &str) -> Option<LastWrite> {
    let (number, sum) = text.split_once(' ')?;
    Some(LastWrite { number: number.parse().ok()?, checksum: u32::from_str_radix(sum, 16).ok()? })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::environment::{SystemClock, SystemEntropy};

    const SEGMENT: u64 = 4096;

    /// A new directory that is removed when the test ends.
    struct TempDataDirectory(PathBuf);
    impl TempDataDirectory {
        fn new(name: &str) -> Self {
            let path = std::env::temp_dir().join(format!("lh-{name}-{:016x}", SystemEntropy.next_u64()));
            Self(path)
        }
        fn open(&self, shards: u32) -> io::Result<DataDirectory> {
            fs::create_dir_all(&self.0)?;
            DataDirectory::open(
                DataDirectoryLock::acquire_exclusive(&self.0)?,
                shards,
                SEGMENT,
                &SystemClock::new(),
                &SystemEntropy,
            )
        }
    }
    impl Drop for TempDataDirectory {
        fn drop(&mut self) {
            fs::remove_dir_all(&self.0).unwrap();
        }
    }

    #[test]
    fn identity_stays() {
        let fresh = TempDataDirectory::new("identity");
        let first = fresh.open(2).unwrap().identity;
        assert_eq!(fresh.open(2).unwrap().identity, first);
        assert_eq!(read_run_shards(&fresh.0).unwrap(), Some(2));
    }

    /// A server that joined keeps its number; older identities contain none and belong to the first server.
    #[test]
    fn the_number_of_a_server_stays() {
        let fresh = TempDataDirectory::new("number");
        let first = fresh.open(2).unwrap().identity;
        assert_eq!(first.server, 1);
        assert!(!fs::read_to_string(fresh.0.join(IDENTITY_FILE)).unwrap().contains("server"));
        let third = Identity::for_member(first.cluster, None, 3, 2, &SystemClock::new());
        third.write(&fresh.0, DirectoryRole::Server).unwrap();
        assert_eq!(fresh.open(2).unwrap().identity, third);
        assert_eq!(third.cluster, first.cluster);
        assert_eq!(parse(format(&Identity { server: 0, ..first }).as_bytes()), None);
    }

    /// Two servers on copies of the same files create different task ids.
    #[test]
    fn copied_files_belong_to_another_server() {
        let fresh = TempDataDirectory::new("copied");
        let mut directory = fresh.open(1).unwrap();
        assert_eq!((directory.copy_number(), copied_ms(&fresh.0)), (0, None));
        directory.identity.created_ms -= 2 * CREATION_MAX_MS;
        directory.identity.write(&fresh.0, DirectoryRole::Server).unwrap();
        let copied_ms = copied_ms(&fresh.0).unwrap();
        assert_eq!(directory.copy_number(), copied_ms as u32);
        directory.identity.copy_of = Some([1; 16]);
        assert_ne!(directory.copy_number(), copied_ms as u32, "a copy of what was restored");
    }

    #[test]
    fn a_second_process_is_refused() {
        let fresh = TempDataDirectory::new("lock");
        let first = fresh.open(1).unwrap();
        let error = fresh.open(1).unwrap_err();
        assert!(error.to_string().contains("in use by another server process"), "{error}");
        drop(first);
        fresh.open(1).unwrap();
    }

    #[test]
    fn another_number_of_shards_is_refused() {
        let fresh = TempDataDirectory::new("shards");
        fresh.open(2).unwrap();
        let error = fresh.open(3).unwrap_err();
        assert!(error.to_string().contains("start with --shards 2"), "{error}");
    }

    #[test]
    fn damage_is_reported() {
        let fresh = TempDataDirectory::new("damage");
        fresh.open(1).unwrap();
        fs::write(fresh.0.join(IDENTITY_FILE), "cluster xyz\n").unwrap();
        assert!(fresh.open(1).unwrap_err().to_string().contains("is damaged"));
    }

    /// A log without an identity, and an identity without a log.
    #[test]
    fn an_incomplete_directory_is_refused() {
        let fresh = TempDataDirectory::new("half");
        let directory = fresh.open(1).unwrap();
        let disk: Arc<dyn Disk> = Arc::new(environment::DirectoryDisk::open(&directory.log_directory()).unwrap());
        let config =
            log::LogConfig { cluster: directory.identity.cluster, segment_bytes: SEGMENT, persist_bytes: SEGMENT };
        drop(directory);
        let (mut writer, _) = log::Log::open(disk, config).unwrap();
        writer.append(&[log::HardState::default().into_record(0)]).unwrap();
        drop(writer);
        let identity = fs::read(fresh.0.join(IDENTITY_FILE)).unwrap();
        fs::remove_file(fresh.0.join(IDENTITY_FILE)).unwrap();
        assert!(fresh.open(1).unwrap_err().to_string().contains("has a log but no IDENTITY"));
        fs::write(fresh.0.join(IDENTITY_FILE), identity).unwrap();
        fresh.open(1).unwrap();
        fs::remove_dir_all(fresh.0.join(LOG_DIRECTORY)).unwrap();
        for error in [fresh.open(1).unwrap_err(), DataDirectory::inspect(&fresh.0).unwrap_err()] {
            assert!(error.to_string().contains("has lost its log"), "{error}");
        }
    }

    /// After a crash while a directory is created, the next start completes it.
    #[test]
    fn a_crash_before_the_identity_leaves_a_new_directory() {
        let fresh = TempDataDirectory::new("begun");
        fresh.open(1).unwrap();
        fs::remove_file(fresh.0.join(IDENTITY_FILE)).unwrap();
        fresh.open(1).unwrap();
    }

    /// A directory that is no data directory does not become one by an inspection.
    #[test]
    fn only_a_data_directory_is_inspected() {
        let fresh = TempDataDirectory::new("inspect");
        fs::create_dir(&fresh.0).unwrap();
        assert!(DataDirectory::inspect(&fresh.0).unwrap_err().to_string().contains("is not the data directory"));
        assert!(fs::read_dir(&fresh.0).unwrap().next().is_none());
        let open = fresh.open(1).unwrap();
        assert!(DataDirectory::inspect(&fresh.0).unwrap_err().to_string().contains("in use by another"));
        drop(open);
        DataDirectory::inspect(&fresh.0).unwrap();
    }
}
