//! Handles `PutBlob` and `GetBlobChunk`, which move the content of files in chunks (03/E-9402, E-9405).

use bytes::Bytes;
use lh_machine::{
    Read,
    admin::{BlobContent, GetBlobChunkRequest, PutBlobRequest},
    blobs::name::{BlobName, id_of_key, names_in},
    internal::{PutBlob, command},
    placement,
};
use tonic::{Code, Status};

use crate::frontend::{
    Caller, Frontend,
    caller::authorization,
    connection::frames::EncodedFrames,
    hot::{self, decode},
    inline_blobs,
    routes::HotRpc,
    status,
};

/// Handles `PutBlob` once the chunk is durable. The log gets only the digest of the key.
pub async fn put(frontend: &Frontend, caller: &Caller, request: Bytes) -> Result<EncodedFrames, Status> {
    authorization::authorize_upload(&caller.principal, &caller.tenant)?;
    let PutBlobRequest { key, chunk, content } = decode("PutBlob", request)?;
    let id = id_of_key(&key).ok_or_else(|| status::invalid("key must have 32 hexadecimal digits"))?;
    let shard = frontend.shard_of_tree(&caller.tenant, &placement::blob_root(&id));
    frontend.propose(shard, caller, command::Kind::PutBlob(PutBlob { id: id.to_vec(), chunk, content })).await?;
    Ok(EncodedFrames::EMPTY)
}

/// Handles any unary RPC, and takes care of the blobs that its request and its response name.
pub async fn around_call(
    frontend: &Frontend,
    rpc: HotRpc,
    caller: &Caller,
    request: Bytes,
) -> Result<EncodedFrames, Status> {
    if rpc.takes_values() && names_in(&request).next().is_some() {
        Box::pin(keep_named(frontend, rpc, caller, &request)).await?;
    }
    let response = hot::handle(frontend, rpc, caller, request).await?;
    if rpc.returns_values() { inline_blobs::in_response(frontend, caller, response).await } else { Ok(response) }
}

/// Keeps the blobs that the values of a request name until its command has been applied (03/E-9404).
///
/// # Errors
/// `INVALID_ARGUMENT` if one of them is gone, because no acknowledged run may name such a blob.
async fn keep_named(frontend: &Frontend, rpc: HotRpc, caller: &Caller, request: &[u8]) -> Result<(), Status> {
    let names = match rpc {
        // The answer to a form has the JSON of a field as a text.
        HotRpc::CompleteUserTaskRun | HotRpc::SaveUserTaskRunProgress | HotRpc::ChangeInboxTask => {
            names_in(request).map(|name| name.text.to_owned()).collect()
        }
        _ => inline_blobs::names_of_files(request),
    };
    let mut replies = Vec::new();
    for name in names.iter().filter_map(|name| BlobName::parse(name)) {
        let content = Some(BlobContent { size: name.size, sha256: name.sha256.to_owned() });
        let keep = command::Kind::PutBlob(PutBlob { id: name.id().to_vec(), chunk: None, content });
        replies.push(frontend.propose(
            frontend.shard_of_tree(&caller.tenant, &placement::blob_root(&name.id())),
            caller,
            keep,
        ));
    }
    for reply in replies {
        // Clients would take NOT_FOUND for a missing run or form.
        reply
            .await
            .map_err(|error| if error.code() == Code::NotFound { status::invalid(error.message()) } else { error })?;
    }
    Ok(())
}

/// Handles `GetBlobChunk`.
pub async fn get_chunk(frontend: &Frontend, caller: &Caller, request: Bytes) -> Result<EncodedFrames, Status> {
    authorization::authorize_download(&caller.principal, &caller.tenant)?;
    Ok(EncodedFrames::from_serialized(&read_chunk(frontend, caller, decode("GetBlobChunk", request)?).await?))
}

/// Returns a serialized `BlobChunk`.
pub async fn read_chunk(frontend: &Frontend, caller: &Caller, request: GetBlobChunkRequest) -> Result<Vec<u8>, Status> {
    let name = BlobName::parse(&request.name).ok_or_else(|| status::invalid("name is not the name of a blob"))?;
    let shard = frontend.shard_of_tree(&caller.tenant, &placement::blob_root(&name.id()));
    frontend.read(shard, caller, Read::BlobChunk(request)).await
}
