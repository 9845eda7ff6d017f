//! Says why a server cannot start or continue. The kind decides what its process does next; the message is for people.

use std::{io, sync::Arc};

use super::is_disk_full;

/// What the process and its operator can do about a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureKind {
    /// A restart may help.
    Other,
    /// A disk or a quota is full.
    DiskFull,
    /// Files are damaged or missing, or do not belong together. A member replaces its data (decision 028).
    Damage,
    /// The replica has lost entries that it had confirmed.
    OlderCopy,
    /// The replica has committed entries that its leader lacks.
    LostWrites,
    /// The machine has panicked, and will probably do so again at the same entry (03/E-1843).
    MachinePanic,
}

impl FailureKind {
    /// Returns the kind of an I/O error, which may carry a [`ServerFailure`].
    pub fn of(error: &io::Error) -> Self {
        match error.get_ref().and_then(|inner| inner.downcast_ref::<ServerFailure>()) {
            Some(failure) => failure.kind,
            None if is_disk_full(error) => Self::DiskFull,
            None => Self::Other,
        }
    }

    /// Returns the name of its member in Python's `FailureKind`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Other => "OTHER",
            Self::DiskFull => "DISK_FULL",
            Self::Damage => "DAMAGE",
            Self::OlderCopy => "OLDER_COPY",
            Self::LostWrites => "LOST_WRITES",
            Self::MachinePanic => "MACHINE_PANIC",
        }
    }
}

/// The reason why a server cannot start or continue.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct ServerFailure {
    /// What can be done about it.
    pub kind: FailureKind,
    /// What has happened.
    pub message: String,
}

impl ServerFailure {
    /// Returns a failure of a kind.
    pub fn new(kind: FailureKind, message: impl Into<String>) -> Self {
        Self { kind, message: message.into() }
    }

    /// Returns a failure that needs no special treatment.
    pub fn other(message: impl Into<String>) -> Self {
        Self::new(FailureKind::Other, message)
    }

    /// Returns the failure for an I/O error. `context` says what was attempted.
    pub fn of_io_error(context: &str, error: &io::Error) -> Self {
        Self::new(FailureKind::of(error), format!("{context}: {error}"))
    }
}

/// Is called when the server must end.
pub type FailureHandler = Arc<dyn Fn(ServerFailure) + Send + Sync>;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_kind_of_an_io_error_does_not_depend_on_its_text() {
        let damage = io::Error::other(ServerFailure::new(FailureKind::Damage, "unreadable"));
        assert_eq!(
            ServerFailure::of_io_error("store", &damage),
            ServerFailure::new(FailureKind::Damage, "store: unreadable")
        );
        assert_eq!(FailureKind::of(&io::ErrorKind::QuotaExceeded.into()), FailureKind::DiskFull);
        assert_eq!(FailureKind::of(&io::Error::other("the store is damaged (no space left)")), FailureKind::Other);
    }
}
