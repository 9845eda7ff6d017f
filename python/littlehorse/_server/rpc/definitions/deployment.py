"""Changes definitions, tenants, principals, quotas and limits without waiting for run shards that lack a majority.

Such a shard executes nothing. The outbox of the metadata group keeps its changes, and delivers them in order when it
has a leader again. Erasures promise more than eventual delivery, so they do wait.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from functools import partial

from littlehorse._server.definitions import MetadataChange
from littlehorse._server.engine_port import METADATA_SHARD, RunStore
from littlehorse._server.errors import Code, RpcError
from littlehorse._server.search.store_views import SEARCH_SECONDS, open_stores
from littlehorse._server.services import Services
from littlehorse._server.storage.stored_state import read_applied


def deploy[Response](services: Services, evaluate: Callable[[], MetadataChange[Response]]) -> Response:
    """Changes metadata like `Definitions.change`; returns once all working shards have the change (02/G-4)."""
    if services.metadata_store is None or services.cluster is None or not services.cluster.has_peers:
        return services.definitions.change(evaluate)
    is_delivered = partial(_awaits_only_stopped_shards, services, services.metadata_store)
    return services.definitions.change(evaluate, is_delivered)


def _awaits_only_stopped_shards(services: Services, metadata_store: RunStore) -> bool:
    """Returns whether some shards have stopped, and all other shards have applied the metadata stored by now."""
    try:
        stopped = services.stopped_shards()
        if not stopped:
            return False
        services.engine.flush(METADATA_SHARD)
        with metadata_store.view(time.monotonic() + SEARCH_SECONDS) as view:
            sequence = read_applied(view).outbox_sequence
        with open_stores(services, is_exact=True, without=stopped) as views:
            return all(read_applied(view).definitions_sequence >= sequence for view in views.values())
    except RpcError as error:
        if error.code not in (Code.UNAVAILABLE, Code.RESOURCE_EXHAUSTED, Code.DEADLINE_EXCEEDED):
            raise
        # Another shard is electing a leader, or has just stopped. The caller asks again until its deadline.
        return False
