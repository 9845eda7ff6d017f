"""Calls the server as a client of the public contract."""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Iterator
from typing import TYPE_CHECKING, Any

import grpc

from littlehorse._connection.admin.client import is_admin_rpc, rpc_on
from littlehorse._connection.event_ids import OPEN_RUN, event_metadata
from littlehorse._connection.reads import find
from littlehorse._connection.rpc import Limited, Page, Rpc
from littlehorse._connection.rpc_table import RPC
from littlehorse._connection.version_key import VersionKey
from littlehorse._runs.story.program import Program
from littlehorse._runs.story.run_data import fetch_program
from littlehorse._values.files.server import ServerBlobs
from littlehorse._web.dashboard.columns import in_declared_order
from littlehorse._web.dashboard.json_view import to_milliseconds
from littlehorse._web.dashboard.response import RequestError
from littlehorse._web.dashboard.response_cache import ExpiringCache
from littlehorse._web.dashboard.server_channel import ServerChannel
from littlehorse._web.settings.address import ServerTarget
from littlehorse.model import (
    ListVariablesRequest,
    TaskDefId,
    TaskWorkerGroup,
    Variable,
    WfRunId,
    WfSpec,
    WfSpecId,
)

if TYPE_CHECKING:
    from littlehorse._runs.search.declared import DeclaredValue
    from littlehorse._web.dashboard.diagram.passage import Passage
    from littlehorse._web.dashboard.diagram.scene import Plan
    from littlehorse._web.dashboard.run_calls import RunCalls
    from littlehorse._web.dashboard.search.recent_runs import RecentRun

CALL_SECONDS = 15.0
# More than there usually are, because a search reads the latest version of each workflow.
_DEFINITIONS_CACHED = 1000
# A version never changes, but its number can be reused after it was deleted.
_DEFINITION_SECONDS = 10.0
# The list of workflows and the chart of the start page show when each was created. It takes a few bytes instead of a
# whole definition, but a call for each version. A reused number has its old time for some minutes.
_CREATION_TIMES_CACHED = 5000
_CREATION_TIME_SECONDS = 600.0
# Lets all rows of a page share one request.
_WORKERS_SECONDS = 1.0
_VARIABLES_MAX = 1000
_TENANT_LENGTH_MAX = 250
# The server accepts 16 KiB of headers, and the other headers of a call take more than 512 bytes.
_TOKEN_LENGTH_MAX = (16 << 10) - 512
# The steps of a run are kept while its page is open, with those of the child runs that are open in it.
_SMALL_RUNS_CACHED = 30
_LARGE_RUNS_CACHED = 2
_DIAGRAMS_CACHED = 10
# Enough for the samples of five diagrams. A form that is handed over does not change its run, so entries expire.
_PASSAGES_CACHED = 1000
_PASSAGE_SECONDS = 300.0
# Ids of a workflow are built in the same way for a long time.
_RUN_EXAMPLES_CACHED = 5000
_RUN_EXAMPLES_SECONDS = 600.0
# The tenant of calls that name none (08/T-1).
DEFAULT_TENANT = "default"


class _UserMethod:
    """An RPC with the present token of a user, which may be renewed during a long transfer."""

    def __init__(self, method: Any, metadata: tuple[tuple[str, str], ...]) -> None:
        self._method, self._metadata = method, metadata

    def __call__(self, request: object, timeout: float) -> object:
        return self._method(request, timeout=timeout, metadata=self._metadata)

    def future(self, request: object, timeout: float) -> object:
        """Begins a call."""
        return self._method.future(request, timeout=timeout, metadata=self._metadata)


class ServerClient:
    """Calls RPCs by name in one tenant, and caches definitions. The first call connects.

    Each user has a client of their own, so that cached data respects their rights. `token` returns the user's token;
    without it, calls are anonymous. Clients of one user for several tenants share a `channel`. `tenant` defaults to
    that of the target.
    """

    def __init__(
        self,
        target: ServerTarget,
        token: Callable[[], str] | None = None,
        tenant: str = "",
        channel: ServerChannel | None = None,
    ) -> None:
        self._target = target
        self._token = token
        self._channel = channel or ServerChannel(target)
        self.tenant = tenant or target.tenant or DEFAULT_TENANT
        self._wf_specs: ExpiringCache[VersionKey, WfSpec] = ExpiringCache(_DEFINITIONS_CACHED, _DEFINITION_SECONDS)
        self._programs: ExpiringCache[VersionKey, Program | None] = ExpiringCache(
            _DEFINITIONS_CACHED, _DEFINITION_SECONDS
        )
        self._declared_values: ExpiringCache[VersionKey, list[DeclaredValue]] = ExpiringCache(
            _DEFINITIONS_CACHED, _DEFINITION_SECONDS
        )
        self._creation_times: ExpiringCache[VersionKey, int] = ExpiringCache(
            _CREATION_TIMES_CACHED, _CREATION_TIME_SECONDS
        )
        self._workers: ExpiringCache[str, TaskWorkerGroup | None] = ExpiringCache(_DEFINITIONS_CACHED, _WORKERS_SECONDS)
        self.small_runs: ExpiringCache[bytes, RunCalls] = ExpiringCache(_SMALL_RUNS_CACHED)
        self.large_runs: ExpiringCache[bytes, RunCalls] = ExpiringCache(_LARGE_RUNS_CACHED)
        """The steps of the latest runs, for `run_calls`."""
        self.run_examples: ExpiringCache[str, list[RecentRun]] = ExpiringCache(
            _RUN_EXAMPLES_CACHED, _RUN_EXAMPLES_SECONDS
        )
        """A recent run of each workflow, for the search box."""
        self.diagram_plans: ExpiringCache[Hashable, Plan] = ExpiringCache(_DEFINITIONS_CACHED)
        """The structure of the ThreadSpecs that diagrams have shown."""
        self.outline_plans: ExpiringCache[Hashable, dict[str, Plan]] = ExpiringCache(_DEFINITIONS_CACHED)
        self.branch_statuses: ExpiringCache[tuple[bytes, int], dict[int, str]] = ExpiringCache(_DIAGRAMS_CACHED)
        """The statuses of the archived branches of the latest runs, as far as diagrams have examined them."""
        self.passages: ExpiringCache[Hashable, Passage] = ExpiringCache(_PASSAGES_CACHED, _PASSAGE_SECONDS)
        """What the diagrams of workflows have read from their sampled runs."""

    @property
    def address(self) -> str:
        """HOST:PORT of the server."""
        return self._target.address

    def call[Request, Response](self, rpc: Rpc[Request, Response], request: Request) -> Response:
        """Calls an RPC; returns its response. Raises grpc.RpcError."""
        if is_admin_rpc(rpc):
            return self.call_admin(rpc, request)
        # Each event that a person sends is a new one.
        metadata = self._metadata() + (event_metadata() if rpc == "PutCorrelatedEvent" else ())
        metadata += OPEN_RUN if rpc == "PutExternalEvent" else ()
        response: Response = getattr(self._channel.connect().stub, rpc)(
            request, timeout=CALL_SECONDS, metadata=metadata
        )
        return response

    def call_with_metadata[Request, Response](
        self, rpc: Rpc[Request, Response], request: Request
    ) -> tuple[Response, dict[str, str | bytes]]:
        """Calls an RPC; returns its response and the initial metadata."""
        method = getattr(self._channel.connect().stub, rpc)
        reply, call = method.with_call(request, timeout=CALL_SECONDS, metadata=self._metadata())
        return reply, dict(call.initial_metadata())

    def call_admin[Request, Response](self, rpc: Rpc[Request, Response], request: Request) -> Response:
        """Calls an administrative RPC; returns its response. Raises grpc.RpcError."""
        return self._channel.connect().admin.call(rpc, request, CALL_SECONDS, self._metadata())

    def blobs(self) -> ServerBlobs:
        """Returns the blobs that the user may use."""
        return ServerBlobs(lambda rpc: _UserMethod(rpc_on(self._channel.connect().channel, rpc), self._metadata()))

    def find[Request, Response](
        self, rpc: Rpc[Request, Response], request: Request, *others: grpc.StatusCode
    ) -> Response | None:
        """Calls an RPC; returns its response, or None if the object does not exist, or for one of these statuses."""
        return find(self.call, rpc, request, *others)

    def find_each[Id, Found](self, rpc: Rpc[Id, Found], ids: Iterable[Id]) -> list[Found]:
        """Returns the objects that a search has found, without those that have been deleted since."""
        return [found for id in ids if (found := self.find(rpc, id)) is not None]

    def results[Request: Limited, Item](
        self, rpc: Rpc[Request, Page[Item]], request: Request, most: int
    ) -> Iterator[Item]:
        """Yields up to `most` results of a search or list, page by page."""
        remaining = most
        while remaining > 0:
            request.limit = min(remaining, 1000)
            page = self.call(rpc, request)
            yield from page.results
            remaining -= len(page.results)
            if not page.HasField("bookmark"):
                return
            request.bookmark = page.bookmark

    def variables(self, id: WfRunId) -> Iterator[Variable]:
        """Yields the variables of a run, as many as a page can use."""
        return self.results(RPC.ListVariables, ListVariablesRequest(wf_run_id=id), _VARIABLES_MAX)

    def wf_spec(self, id: WfSpecId) -> WfSpec:
        """Returns a version of a workflow. If it was deleted, which its runs survive, it has no threads."""
        key = VersionKey.from_id(id)
        return self._wf_specs.get(key, lambda: self.find(RPC.GetWfSpec, id) or WfSpec(id=id))

    def program(self, id: WfSpecId) -> Program | None:
        """Returns the source of a version of a Python workflow; None for other workflows."""
        return self._programs.get(VersionKey.from_id(id), lambda: fetch_program(self.call, id))

    def declared_values(self, id: WfSpecId) -> list[DeclaredValue]:
        """Returns the variables and searchable fields of a version, in the order of their declaration."""
        key = VersionKey.from_id(id)
        return self._declared_values.get(key, lambda: in_declared_order(self.wf_spec(id), self.program(id)))

    def created_ms(self, id: WfSpecId) -> int:
        """Returns when a version of a workflow was created, in ms since the epoch; 0 if it was deleted."""
        key = VersionKey.from_id(id)
        return self._creation_times.get(
            key, lambda: to_milliseconds((self.find(RPC.GetWfSpec, id) or WfSpec()).created_at)
        )

    def workers(self, task_def: str) -> TaskWorkerGroup | None:
        """Returns the workers of a task; None if there has never been one."""
        return self._workers.get(task_def, lambda: self.find(RPC.GetTaskWorkerGroup, TaskDefId(name=task_def)))

    def in_tenant(self, tenant: str) -> ServerClient:
        """Returns a client of this user for another tenant, on the same channel. Raises RequestError."""
        if not (tenant.isascii() and tenant.isprintable() and len(tenant) <= _TENANT_LENGTH_MAX):
            raise RequestError(400, "no tenant", f"{tenant[:100]!r} is not a tenant.")
        return ServerClient(self._target, self._token, tenant, self._channel)

    def close(self) -> None:
        """Closes the channel, for all tenants."""
        self._channel.close()

    def _metadata(self) -> tuple[tuple[str, str], ...]:
        """Returns the tenant and the token of the user. Raises RequestError."""
        tenant = ("tenantid", self.tenant)
        if self._token is None:
            return (tenant,)
        token = self._token()
        if len(token) > _TOKEN_LENGTH_MAX:
            problem = (
                f"Your token has {len(token):,} characters, and the server accepts {_TOKEN_LENGTH_MAX:,}. "
                "Ask your administrator to let the provider put fewer groups into it."
            )
            raise RequestError(401, "UNAUTHENTICATED", problem)
        return (tenant, ("authorization", f"Bearer {token}"))
