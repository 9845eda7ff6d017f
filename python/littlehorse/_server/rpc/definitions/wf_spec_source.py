"""PutWfSpecSource and GetWfSpecSource: the program from which a version of a WfSpec was compiled (02/V-9).

They are administrative RPCs. The source is metadata of its own, so that no run shard stores or reads it.
"""

from __future__ import annotations

from google.protobuf.empty_pb2 import Empty

from littlehorse._connection.admin.admin_pb2 import GetWfSpecSourceRequest, PutWfSpecSourceRequest, WfSpecSource
from littlehorse._server.data_services import Call
from littlehorse._server.definitions import Kind, MetadataChange, required
from littlehorse._server.errors import invalid, not_found
from littlehorse._server.rpc.definitions.deployment import deploy
from littlehorse._server.services import Services
from littlehorse.model import WfSpec, WfSpecId

SOURCE_BYTES_MAX = 1024 * 1024
"""Maximum size of a source with its map. Every server has the sources of all versions in memory."""


def put(services: Services, call: Call, request: PutWfSpecSourceRequest) -> Empty:
    """Stores or replaces the source of an existing version."""
    id = request.wf_spec_id
    if (size := request.source.ByteSize()) > SOURCE_BYTES_MAX:
        raise invalid(
            f"The source of WfSpec {_name(id)} has {size:,} bytes; it can have {SOURCE_BYTES_MAX:,}. Move a "
            "part to a child workflow."
        )
    place = (call.tenant, id.name, id.major_version, id.revision)

    def evaluate() -> MetadataChange[Empty]:
        absent = not_found(f"Couldn't find specified WfSpec {_name(id)}.")
        wf_spec = required(services.definitions.get(Kind.WF_SPEC, *place), absent)
        _check(request.source, WfSpec.FromString(wf_spec.value))
        stored = services.definitions.get(Kind.WF_SPEC_SOURCE, *place)
        change = MetadataChange(Empty(), expects={wf_spec.key: wf_spec.version})
        request.source.deployed_by = (
            WfSpecSource.FromString(stored.value).deployed_by if stored else call.profile.user_id
        )
        source = request.source.SerializeToString(deterministic=True)
        if stored is None or stored.value != source:
            change.put(services.definitions.key(Kind.WF_SPEC_SOURCE, *place), source, stored)
        return change

    return deploy(services, evaluate)


def get(services: Services, call: Call, request: GetWfSpecSourceRequest) -> WfSpecSource:
    """Returns the source of exactly this version, or NOT_FOUND."""
    id = request.wf_spec_id
    stored = services.definitions.get(Kind.WF_SPEC_SOURCE, call.tenant, id.name, id.major_version, id.revision)
    return WfSpecSource.FromString(required(stored, not_found(f"Couldn't find a source of WfSpec {_name(id)}.")).value)


def _check(source: WfSpecSource, wf_spec: WfSpec) -> None:
    """Raises INVALID_ARGUMENT if the source refers to something that does not exist."""
    functions = [variable.function for variable in source.variables.values()]
    for name, thread in source.threads.items():
        if name not in wf_spec.thread_specs:
            raise invalid(f"The source refers to ThreadSpec {name[:100]}, which the WfSpec does not have.")
        nodes = wf_spec.thread_specs[name].nodes
        for node_name, node in thread.nodes.items():
            # The first node is exempt: its name has the release, and the stored version may keep an earlier release
            # there (02/V-8).
            if node_name not in nodes and not node_name.endswith("-ENTRYPOINT"):
                raise invalid(f"The source refers to node {node_name[:100]}, which ThreadSpec {name} does not have.")
            functions.extend(frame.function for frame in node.frames)
    if functions and max(functions) >= len(source.functions):
        raise invalid(f"The source refers to function {max(functions)}, but has only {len(source.functions)}.")


def _name(id: WfSpecId) -> str:
    return f"'{id.name}' version {id.major_version}.{id.revision}"
