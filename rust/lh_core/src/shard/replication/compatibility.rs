//! Checks that this release supports the machine version of stored data: it would apply newer data differently
//! (decision 023).

use lh_machine::Stamp;
use prost::Message;

use crate::ports::supported_machine_version;
use crate::shard::log::LogEntry;

/// Data needs a newer release.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "a newer release has written data here that this release does not understand (level {found_version}; \
     this release understands up to {supported_version}). Install the newer release again"
)]
pub struct UnsupportedVersion {
    /// Machine version that the data was written with.
    pub found_version: u32,
    /// Latest machine version that this release supports.
    pub supported_version: u32,
}

/// Checks that this release supports a machine version.
///
/// # Errors
/// The version is not supported.
pub fn check_version(machine_version: u32) -> Result<(), UnsupportedVersion> {
    let supported = supported_machine_version();
    if machine_version <= supported {
        Ok(())
    } else {
        Err(UnsupportedVersion { found_version: machine_version, supported_version: supported })
    }
}

/// A batch of which only the stamp is decoded.
#[derive(Clone, PartialEq, Message)]
struct BatchStamp {
    #[prost(message, optional, tag = "1")]
    stamp: Option<Stamp>,
}

/// Returns the stamp of an encoded batch.
pub fn stamp_of(batch: &[u8]) -> Option<Stamp> {
    BatchStamp::decode(batch).ok()?.stamp
}

/// Checks the machine versions of all these entries. Entries that cannot be decoded are reported when they are applied.
///
/// # Errors
/// A version is not supported.
pub fn check_entries(entries: &[LogEntry]) -> Result<(), UnsupportedVersion> {
    let batches = entries.iter().filter(|entry| !entry.is_membership);
    let stamps = batches.filter_map(|entry| stamp_of(&entry.data));
    check_version(stamps.map(|stamp| stamp.machine_version).max().unwrap_or_default())
}
