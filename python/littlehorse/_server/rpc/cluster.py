"""Implements the administrative RPCs of `lh cluster` and of new servers."""

from __future__ import annotations

from google.protobuf.empty_pb2 import Empty
from google.protobuf.wrappers_pb2 import BytesValue

from littlehorse._connection.admin.admin_pb2 import (
    ClusterStatusRequest,
    ClusterStatusResponse,
    CopyForMemberRequest,
    CopyForMemberResponse,
    DrainServerRequest,
    JoinRequest,
    JoinResponse,
    PieceOfCopyRequest,
    RemoveServerRequest,
    SetCopiesRequest,
    SplitShardRequest,
    TransferShardRequest,
    TransferShardResponse,
)
from littlehorse._connection.admin.cluster_advice import removal_obstacle
from littlehorse._connection.admin.cluster_view import ClusterView
from littlehorse._server.cluster.cluster_status import cluster_status
from littlehorse._server.cluster.resharding import shard_requests
from littlehorse._server.cluster.transfer.copy_provider import CopyInProgress
from littlehorse._server.data_services import Call
from littlehorse._server.errors import Code, RpcError
from littlehorse._server.search.store_views import refuse_if_stopped
from littlehorse._server.services import Services


def join(services: Services, _call: Call, request: JoinRequest) -> JoinResponse:
    """Assigns a number to a new server; returns it with the identity of the cluster."""
    cluster = services.require_cluster()
    server = cluster.admit(request, has_stopped_shards=bool(services.stopped_shards()))
    this = cluster.this
    copy_of = (this.copy_of or b"").hex()
    return JoinResponse(server=server, cluster=this.cluster.hex(), copy_of=copy_of, run_shards=len(services.stores))


def copy_for_member(services: Services, _call: Call, request: CopyForMemberRequest) -> CopyForMemberResponse:
    """Prepares a copy of the metadata for `server`, `with_log` a complete one; returns its files with their sizes."""
    provider = services.require_cluster().copy_provider
    if request.is_done:
        provider.delete(request.server)
        return CopyForMemberResponse()
    try:
        files = provider.prepare(request.server, with_log=request.with_log)
    except CopyInProgress as error:
        raise RpcError(Code.RESOURCE_EXHAUSTED, str(error), may_retry=True) from error
    return CopyForMemberResponse(files=files)


def piece_of_copy(services: Services, _call: Call, request: PieceOfCopyRequest) -> BytesValue:
    """Returns a chunk of the file `name` of the copy for `server`, from `offset` on, as a zstandard frame."""
    provider = services.require_cluster().copy_provider
    return BytesValue(value=provider.read_chunk(request.server, request.name, request.offset))


def status(services: Services, _call: Call, request: ClusterStatusRequest) -> ClusterStatusResponse:
    """Describes this server, all shards, and the known servers, of which there are none without a cluster."""
    cluster = services.require_cluster()
    if request.expected_cluster:
        cluster.on_expected_by(request.expected_cluster, request.expected_server)
    return cluster_status(cluster, with_others=request.with_others)


def remove_server(services: Services, _call: Call, request: RemoveServerRequest) -> Empty:
    """Removes `server` from the cluster permanently. FAILED_PRECONDITION if one of its shards has no majority."""
    cluster = services.require_cluster()
    found = cluster_status(cluster, with_others=True)
    if obstacle := removal_obstacle(ClusterView(found, found.others), request.server):
        raise RpcError(Code.FAILED_PRECONDITION, obstacle)
    cluster.remove(request.server)
    return Empty()


def drain_server(services: Services, _call: Call, request: DrainServerRequest) -> Empty:
    """Makes `server` lead no shard until it restarts, or until this RPC is called with `ends`.

    A server with a `failure` is stopping, and leads nothing anyway.
    """
    cluster = services.require_cluster()
    if not request.failure:
        cluster.drain(request.server, ends=request.ends)
    else:
        cluster.set_failure(request.server, request.failure)
    return Empty()


def transfer_shard(services: Services, _call: Call, request: TransferShardRequest) -> TransferShardResponse:
    """Transfers `shard`, which this server must lead, to server `to` or the best successor; returns the new leader."""
    to = request.to if request.HasField("to") else None
    return TransferShardResponse(server=services.require_cluster().transfer(request.shard, to))


def split_shard(services: Services, _call: Call, request: SplitShardRequest) -> Empty:
    """Adds a run shard, which gets half of the runs of `shard`."""
    refuse_if_stopped(services.stopped_shards(), "No shard can be added")
    shard_requests.split_shard(services, request.shard)
    services.wake_jobs()
    return Empty()


def set_copies(services: Services, _call: Call, request: SetCopiesRequest) -> Empty:
    """Changes how many servers store each run shard."""
    services.require_cluster().replicas.set_copies(request.copies)
    return Empty()
