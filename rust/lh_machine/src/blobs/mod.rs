//! Stores the content of files apart from the values that name it (03/E-9400, decision 227).
//!
//! A *blob* is a tree of its own, so flushes, backups and moves between shards treat it like a run:
//!
//! ```text
//!   ///5f0c…            the record of the blob: its size, its holders and its lease
//!     chunk 0, 1, …     its bytes, which no command reads
//! ```
//!
//! A record that contains the name of a blob *holds* that blob, and tells it so by a message. The blob is deleted when it
//! has neither a holder nor a *lease*, which covers the time between an upload and the command that names it.
//!
//! `name` finds names in values · `holders` decides which records hold which blobs · `lifetime` applies that at the blob ·
//! `upload` stores chunks · `read` returns them.

pub mod holders;
pub(crate) mod lifetime;
pub mod name;
pub(crate) mod read;
mod upload;

use crate::{
    index::entry,
    internal::Blob,
    key::{self, IndexKind},
    pb::WfRunId,
    placement,
    run::Run,
};

/// Size of every chunk but the last, in bytes. Larger commands would delay the other runs of their shard for longer.
pub const CHUNK_BYTES: usize = 256 << 10;

/// Maximum size of a blob, in bytes.
pub const BLOB_BYTES_MAX: u64 = 1 << 30;

/// The public id of a blob. It is derived from the secret key, which cannot be derived from it.
pub type BlobId = [u8; 16];

fn record_id(id: &[u8]) -> WfRunId {
    WfRunId { id: placement::blob_root(id), parent_wf_run_id: None }
}

/// Returns the key of the record of a blob.
pub(crate) fn record_key(tenant: &str, id: &[u8]) -> Vec<u8> {
    key::run(tenant, &record_id(id))
}

/// Returns the keys of the chunks that a blob has received.
pub(crate) fn chunk_keys<'a>(record_key: &'a [u8], blob: &'a Blob) -> impl Iterator<Item = Vec<u8>> + 'a {
    let numbers = (0..blob.received.len() as u32 * 8).filter(|number| has_chunk(blob, *number));
    numbers.map(|number| key::blob_chunk(record_key, number))
}

fn has_chunk(blob: &Blob, number: u32) -> bool {
    blob.received.get(number as usize / 8).is_some_and(|bits| bits & (1 << (number % 8)) != 0)
}

/// Returns the index entry of a blob that has lost its last holder, so that only a lease keeps it from an erasure.
pub(crate) fn index_entry(record: &Run, blob: &Blob) -> Option<(Vec<u8>, Vec<u8>)> {
    let id = record.id();
    let is_released = blob.was_held && blob.holders.is_empty();
    is_released.then(|| (key::index(&record.tenant, IndexKind::ReleasedBlob, &[], 0, &id.id), entry(&id, 0, None)))
}
