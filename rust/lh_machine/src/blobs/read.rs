//! Reads a chunk of a blob for a caller that has its whole name (03/E-9405).

use prost::Message;

use super::{has_chunk, name::BlobName, record_key};
use crate::{
    Rejection, RejectionCode, State,
    admin::{BlobChunk, GetBlobChunkRequest},
    internal::Blob,
    key,
    read::{
        FetchedRecords, ReadInterrupt,
        view::{auxiliary_record, latest_value},
    },
    run::encoding::record,
};

/// Returns the rejection for a blob that does not exist. It is the same for a wrong key, and for a wrong digest.
pub(super) fn gone() -> Rejection {
    let text = "The server does not have this file. It is deleted with its last run, or a day after an unused upload.";
    Rejection::not_found(text).because("BLOB_GONE", &[])
}

/// Returns a serialized `BlobChunk`.
pub(crate) fn chunk(
    state: &State,
    tenant: &str,
    request: &GetBlobChunkRequest,
    fetched: &FetchedRecords,
) -> Result<Vec<u8>, ReadInterrupt> {
    let name = BlobName::parse(&request.name).ok_or_else(|| Rejection::invalid("name is not the name of a blob."))?;
    let record_key = record_key(tenant, &name.id());
    let chunk_key = key::blob_chunk(&record_key, request.number);
    // Both are fetched at once, because a download reads thousands of chunks.
    let Some(stored) = latest_value(state, &chunk_key, fetched) else {
        return Err(ReadInterrupt::Fetch(vec![record_key, chunk_key]));
    };
    let has_it = |blob: &Blob| blob.sha256 == name.sha256 && blob.size == name.size && has_chunk(blob, request.number);
    let of_memory = |record: &crate::run::Run| record.kind.blob().map(has_it);
    if auxiliary_record(state, record_key, fetched, of_memory, |it| it.blob.as_deref().map(has_it))? != Some(true) {
        return Err(gone().into());
    }
    let damaged = |text: String| Rejection::new(RejectionCode::Internal, text);
    let stored = stored.ok_or_else(|| damaged(format!("Chunk {} of the file is missing.", request.number)))?;
    let data = record::payload(&stored).map_err(|corrupt| damaged(corrupt.0))?.to_vec();
    Ok(BlobChunk { number: request.number, data }.encode_to_vec())
}
