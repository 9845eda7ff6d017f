//! Executes PutBlob: stores a chunk of a blob, ends its upload, or extends its lease (03/E-9402).

use super::{BLOB_BYTES_MAX, CHUNK_BYTES, has_chunk, lifetime, name::is_sha256, record_id, record_key};
use crate::{
    Effects, MachineVersion, Rejection, RejectionCode, Reply, Stamp, State,
    admin::{BlobChunk, BlobContent},
    command::{AdmissionClass, CommandBehavior, CommandProperties},
    internal::{Blob, PutBlob},
    key,
    run::{TreeRecord, encoding::tree_record::new_auxiliary, related_runs::Children},
    version::BLOBS,
};

impl CommandBehavior for PutBlob {
    fn properties(&self) -> CommandProperties<'_> {
        let class = if self.chunk.is_some() { AdmissionClass::Upload } else { AdmissionClass::ExistingWork };
        CommandProperties::new("PutBlob", class).deferrable()
    }

    fn records(&self, _state: &State, tenant: &str, _claims_before: usize) -> Vec<Vec<u8>> {
        vec![record_key(tenant, &self.id)]
    }

    /// A chunk is never replaced, and a complete blob takes none, so whoever knows a name cannot change its content.
    fn apply(&self, state: &mut State, stamp: &Stamp, tenant: &str, effects: &mut Effects) -> Result<Reply, Rejection> {
        if MachineVersion::from_stamp(stamp).is_before(BLOBS) {
            let text = "Files can be uploaded once all servers of the cluster are upgraded.";
            return Err(Rejection::new(RejectionCode::Unimplemented, text));
        }
        let record_key = record_key(tenant, &self.id);
        let stored = state.record(&record_key).and_then(|record| record.kind.blob());
        let empty = Blob::default();
        let blob = stored.unwrap_or(&empty);
        let chunk = self.chunk.as_ref().filter(|chunk| blob.sha256.is_empty() && !has_chunk(blob, chunk.number));
        chunk.map(check_chunk).transpose()?;
        if stored.is_none() && chunk.is_none() || self.content.as_ref().is_some_and(|it| !fits(blob, chunk, it)) {
            return Err(super::read::gone());
        }
        let mut record = state.take_auxiliary(&record_key).unwrap_or_else(|| {
            let mut record = new_auxiliary(tenant, &record_id(&self.id), Children::new());
            record.kind = TreeRecord::Blob(Box::default());
            Box::new(record)
        });
        if let TreeRecord::Blob(blob) = &mut record.kind {
            if let Some(chunk) = chunk {
                add_chunk(blob, chunk);
                state.write_blob_chunk(key::blob_chunk(&record_key, chunk.number), &chunk.data);
            }
            if let Some(content) = &self.content {
                blob.sha256.clone_from(&content.sha256);
            }
            blob.leased_at_ms = stamp.now_ms;
        }
        lifetime::put_back_or_delete(state, stamp, record, effects);
        Ok(Reply::Done)
    }
}

fn check_chunk(chunk: &BlobChunk) -> Result<(), Rejection> {
    if u64::from(chunk.number) >= BLOB_BYTES_MAX / CHUNK_BYTES as u64 {
        return Err(Rejection::invalid(format!("A file can have at most {} GiB.", BLOB_BYTES_MAX >> 30)));
    }
    if !(1..=CHUNK_BYTES).contains(&chunk.data.len()) {
        return Err(Rejection::invalid(format!("A chunk must have between 1 and {CHUNK_BYTES} bytes.")));
    }
    Ok(())
}

/// Returns whether a blob has this content, or has all chunks for it once the `last` one is added.
fn fits(blob: &Blob, last: Option<&BlobChunk>, content: &BlobContent) -> bool {
    if !blob.sha256.is_empty() {
        return blob.sha256 == content.sha256 && blob.size == content.size;
    }
    let size = blob.size + last.map_or(0, |chunk| chunk.data.len() as u64);
    let is_stored = |number| has_chunk(blob, number) || last.is_some_and(|chunk| chunk.number == number);
    is_sha256(&content.sha256) && size == content.size && (0..size.div_ceil(CHUNK_BYTES as u64) as u32).all(is_stored)
}

fn add_chunk(blob: &mut Blob, chunk: &BlobChunk) {
    let index = chunk.number as usize / 8;
    if blob.received.len() <= index {
        blob.received.resize(index + 1, 0);
    }
    blob.received[index] |= 1 << (chunk.number % 8);
    blob.size += chunk.data.len() as u64;
}
