"""Tests SearchWfRun by variables: with and without indexes, the results must be those of a scan of all runs."""

from __future__ import annotations

import random
from dataclasses import dataclass, field
from unittest.mock import Mock

import pytest

from littlehorse._connection.admin.admin_pb2 import ListWfRunsResponse
from littlehorse._server.data_services import Call
from littlehorse._server.rpc.identity import store_first_objects
from littlehorse._server.search import wf_run_rows
from littlehorse._server.search.run_index import Index
from littlehorse._server.search.values import value_index
from littlehorse._text.run_ids import run_name
from littlehorse.client import ClientError
from littlehorse.client.run_lists import search_request
from littlehorse.client.synchronous.run_search import RunSearch
from littlehorse.model import (
    COMPLETED,
    ERROR,
    RUNNING,
    DeleteWfSpecRequest,
    PutWfSpecRequest,
    SearchWfRunRequest,
    ThreadSpec,
    ThreadVarDef,
    TypeDefinition,
    VariableDef,
    VariableId,
    VariableMatch,
    VariableType,
    VariableValue,
    WfRunId,
    WfRunIdList,
    WfSpec,
    WfSpecId,
)
from littlehorse.shard.scan import Position, decode_position
from tests.server.fakes import TENANT, FakeServer

SPEC = "ship"
TYPES = {
    "order": VariableType.STR,
    "count": VariableType.INT,
    "flag": VariableType.BOOL,
    "price": VariableType.DOUBLE,
    "lines": VariableType.JSON_ARR,
}
# Ids whose order differs from that of the texts `id/thread/name` in the index: some characters sort before `/`.
NAMES = [letter + ending for letter in "abc" for ending in ("", "-", "-b", ".", ".b", "0", "a", "z")]
SEEDS = range(40)


@dataclass
class ModelRun:
    """A WfRun of the model."""

    id: WfRunId
    spec: str
    revision: int
    status: int
    time_ms: int
    values: dict[str, VariableValue] = field(default_factory=dict)

    @property
    def position(self) -> Position:
        """Its position in the order of all results."""
        return Position(self.time_ms, run_name(self.id).encode())


class SearchModel:
    """Runs of several versions of a WfSpec, random by seed, both in a server and in a list."""

    def __init__(self, server: FakeServer, seed: int) -> None:
        self.server = server
        self.random = random.Random(seed)
        self.runs: list[ModelRun] = []
        self.searchable: dict[str, bool] = {name: self.random.random() < 0.8 for name in TYPES}
        self.revision = -1
        self.put_version()

    def put_version(self) -> None:
        """Registers a version that may index other variables than the previous ones."""
        for name in TYPES:
            if self.random.random() < 0.15:
                self.searchable[name] = not self.searchable[name]
        variables = [declared(name, searchable=self.searchable[name]) for name in TYPES]
        # Makes the version differ from the previous one.
        more = declared(f"v{self.random.getrandbits(32)}", kind=VariableType.STR)
        thread = ThreadSpec(variable_defs=[*variables, more])
        request = PutWfSpecRequest(name=SPEC, thread_specs={"main": thread}, entrypoint_thread_name="main")
        self.revision = self.server.call("PutWfSpec", request, WfSpec).id.revision

    def delete_version(self) -> None:
        """Deletes the newest version, whose number the next one gets."""
        self.server.call("DeleteWfSpec", DeleteWfSpecRequest(id=WfSpecId(name=SPEC, revision=self.revision)), WfSpec)
        self.put_version()

    def start_run(self) -> None:
        """Starts a run of this or another WfSpec, perhaps as the child of another run."""
        parent = self.random.choice(self.runs).id if self.runs and self.random.random() < 0.4 else None
        wf_run_id = WfRunId(id=self.random.choice(NAMES), parent_wf_run_id=parent)
        if any(run.id == wf_run_id for run in self.runs):
            return
        spec = SPEC if self.random.random() < 0.9 else "bill"
        status = self.random.choice([RUNNING, COMPLETED, ERROR])
        run = ModelRun(wf_run_id, spec, self.revision, status, 1000 + self.random.randrange(6))
        self.runs.append(run)
        self.server.add_wf_run(run.id, spec, status, run.time_ms, version=(0, run.revision))
        for name in TYPES:
            if self.random.random() < 0.9:
                run.values[name] = value = self.value_of(name)
                self.server.set_variable(run.id, name, value, start_ms=run.time_ms)
                # Reruns, migrations and `continue_as_new` have variables that are older or younger than the run.
                self.index(run, name, value, run.time_ms + self.random.choice([0, 0, -500, 2, 500]), thread=0)
            if self.random.random() < 0.1:
                self.index(run, name, self.value_of(name), run.time_ms + self.random.randrange(3), thread=10)

    def index(self, run: ModelRun, name: str, value: VariableValue, time_ms: int, *, thread: int) -> None:
        """Adds the index entries that a flush writes: for the value, or for each element of a list."""
        if not self.searchable[name]:
            return
        elements = value.json_arr.strip("[]").split(",") if value.HasField("json_arr") else []
        for part in [VariableValue(int=int(element)) for element in elements if element] or [value]:
            self.server.index_variable(run.id, run.spec, name, part, time_ms, thread=thread, revision=run.revision)

    def value_of(self, name: str) -> VariableValue:
        """Returns one of few values of the variable's type, or null."""
        return self.random.choice(
            {
                "order": [*(VariableValue(str=text) for text in ("x", "x-y", "", "5", "5.0")), VariableValue(int=5)],
                "count": [VariableValue(int=number) for number in (0, 5, -1)],
                "flag": [VariableValue(bool=True), VariableValue(bool=False)],
                "price": [*(VariableValue(double=number) for number in (0.0, -0.0, 5.0, 5e300)), VariableValue(int=5)],
                "lines": [VariableValue(json_arr=text) for text in ("[]", "[5]", "[5,6]")],
            }[name]
            + [VariableValue()]
        )

    def request(self) -> SearchWfRunRequest:
        """Returns a search by one to three variables and perhaps other criteria."""
        request = SearchWfRunRequest(wf_spec_name=SPEC)
        for name in self.random.sample(list(TYPES), self.random.choice([1, 1, 2, 3])):
            of_type = name if self.random.random() < 0.9 else self.random.choice(list(TYPES))
            request.variable_filters.append(VariableMatch(var_name=name, value=self.value_of(of_type)))
        if self.random.random() < 0.4:
            request.status = self.random.choice([RUNNING, COMPLETED, ERROR])
        if self.random.random() < 0.3:
            request.wf_spec_major_version = 0
            if self.random.random() < 0.7:
                request.wf_spec_revision = self.revision
        if self.random.random() < 0.3:
            request.earliest_start.FromMilliseconds(1000 + self.random.randrange(12))
        if self.random.random() < 0.3:
            request.latest_start.FromMilliseconds(1000 + self.random.randrange(12))
        if self.random.random() < 0.2:
            request.parent_wf_run_id.CopyFrom(self.random.choice(self.runs).id)
            request.show_full_tree = self.random.random() < 0.5
        return request

    def expected(self, request: SearchWfRunRequest) -> list[ModelRun]:
        """Returns every run that passes every filter, in order."""
        return sorted((run for run in self.runs if _passes(run, request)), key=lambda run: run.position)


def declared(name: str, kind: int | None = None, *, searchable: bool = False) -> ThreadVarDef:
    """Returns the declaration of a variable."""
    type_def = TypeDefinition(primitive_type=TYPES[name] if kind is None else kind)  # type: ignore[arg-type]
    return ThreadVarDef(var_def=VariableDef(name=name, type_def=type_def), searchable=searchable)


def _passes(run: ModelRun, request: SearchWfRunRequest) -> bool:
    ancestors = []
    current = run.id
    while current.HasField("parent_wf_run_id"):
        current = current.parent_wf_run_id
        ancestors.append(current)
    if request.HasField("parent_wf_run_id"):
        parents = ancestors if request.show_full_tree else ancestors[:1]
        if request.parent_wf_run_id not in parents:
            return False
    earliest = request.earliest_start.ToMilliseconds() if request.HasField("earliest_start") else 0
    latest = request.latest_start.ToMilliseconds() if request.HasField("latest_start") else run.time_ms
    return (
        run.spec == SPEC
        and earliest <= run.time_ms <= latest
        and (not request.HasField("status") or run.status == request.status)
        and (not request.HasField("wf_spec_revision") or run.revision == request.wf_spec_revision)
        and all(
            _is_equal(run.values.get(match.var_name), match.value, match.var_name) for match in request.variable_filters
        )
    )


def _is_equal(stored: VariableValue | None, expected: VariableValue, name: str) -> bool:
    """Compares scalars by number, and with a text by their own texts."""
    if stored is None or stored == expected:
        return stored is not None
    values = [getattr(value, value.WhichOneof("value") or "", None) for value in (stored, expected)]
    numbers = [value for value in values if type(value) in (int, float)]
    texts = [value for value in values if isinstance(value, str)]
    if name in ("count", "price"):
        numbers += [float(text) for text in texts if text[:1].isdigit()]
        return len(numbers) == 2 and numbers[0] == numbers[1]
    if len(numbers) == 2:
        return repr(float(numbers[0])) == repr(float(numbers[1]))
    return len(numbers) == len(texts) == 1 and texts[0] in (str(numbers[0]), str(numbers[0]).removesuffix(".0"))


@pytest.mark.slow
@pytest.mark.parametrize("seed", SEEDS)
def test_pages_equal_those_of_a_full_scan(server: FakeServer, seed: int) -> None:
    """07/W-1, W-7, S-3, S-5: results, order, pages and bookmarks, whatever was indexed when the runs were started."""
    model = SearchModel(server, seed)
    for _ in range(80):
        model.start_run()
        change = model.random.random()
        if change < 0.03:
            model.put_version()
        elif change < 0.05:
            model.delete_version()
    found_any = 0
    for _ in range(60):
        request = model.request()
        expected = model.expected(request)
        found_any += bool(expected)
        limit = model.random.choice([1, 2, 3, 100])
        for first in range(0, max(len(expected), 1), limit):
            request.limit = limit
            page = server.call("SearchWfRun", request, WfRunIdList)
            assert list(page.results) == [run.id for run in expected[first : first + limit]], request
            remaining = expected[first + limit :]
            bookmark = decode_position(page.bookmark) if page.HasField("bookmark") else None
            assert bookmark == (remaining[0].position if remaining else None), request
            request.bookmark = page.bookmark
    assert found_any >= 5


@pytest.mark.slow
@pytest.mark.parametrize("seed", SEEDS)
def test_pages_in_descending_order(server: FakeServer, seed: int) -> None:
    """The same runs in descending order, page by page."""
    model = SearchModel(server, seed)
    for _ in range(80):
        model.start_run()
        if model.random.random() < 0.03:
            model.put_version()
    for _ in range(60):
        request = model.request()
        expected = model.expected(request)[::-1]
        request.limit = limit = model.random.choice([1, 2, 3, 100])
        for first in range(0, max(len(expected), 1), limit):
            page = newest_first(server, request)
            assert ids_in(page) == [run.id for run in expected[first : first + limit]], request
            remaining = expected[first + limit :]
            assert decode_position(page.bookmark) == (remaining[0].position if remaining else None), request
            request.bookmark = page.bookmark


def newest_first(server: FakeServer, request: SearchWfRunRequest) -> ListWfRunsResponse:
    """Returns a page of a list of runs."""
    return wf_run_rows.list_runs(server.services, Call(TENANT, "anonymous"), request, newest_first=True)


def ids_in(page: ListWfRunsResponse) -> list[WfRunId]:
    """Returns the ids in the records from which the rows were made."""
    return [row.wf_run.id for row in page.rows]


def test_a_page_examines_a_limited_number_of_runs(server: FakeServer, monkeypatch: pytest.MonkeyPatch) -> None:
    """Without an index, only the newest runs are examined; the next page continues after them."""
    monkeypatch.setattr(wf_run_rows, "SCANNED_MAX", 10)
    store_first_objects(server.services)
    put_indexed(server, searchable=False)
    ids = add_runs(server, 35)
    request = SearchWfRunRequest(wf_spec_name=SPEC, limit=5)
    request.variable_filters.add(var_name="order", value=VariableValue(str="o12"))
    pages: list[ListWfRunsResponse] = []
    while not pages or pages[-1].bookmark:
        pages.append(newest_first(server, request))
        request.bookmark = pages[-1].bookmark
    assert [page.looked_at for page in pages] == [10, 10, 10, 5]
    assert [ids_in(page) for page in pages] == [[], [], [ids[12]], []]


def put_indexed(server: FakeServer, *, searchable: bool = True) -> None:
    """Registers a version of the WfSpec."""
    names = ["order", "count", "lines"]
    thread = ThreadSpec(variable_defs=[declared(name, searchable=searchable) for name in names])
    request = PutWfSpecRequest(name=SPEC, thread_specs={"main": thread}, entrypoint_thread_name="main")
    server.call("PutWfSpec", request, WfSpec)


def add_runs(server: FakeServer, count: int) -> list[WfRunId]:
    """Adds runs, each with its own order and one of ten counts."""
    ids = [WfRunId(id=f"r{number:04}") for number in range(count)]
    for number, wf_run_id in enumerate(ids):
        server.add_wf_run(wf_run_id, SPEC, COMPLETED, 1000 + number)
        for name, value in (("order", VariableValue(str=f"o{number}")), ("count", VariableValue(int=number % 10))):
            server.set_variable(wf_run_id, name, value)
            server.index_variable(wf_run_id, SPEC, name, value, 1000 + number)
    return ids


def records_read(server: FakeServer) -> int:
    """Returns how many records of WfRuns were read since the previous call."""
    keys = [key for store in server.stores for key in store.reads if key.startswith(b"T")]
    for store in server.stores:
        store.reads.clear()
    return len(keys)


def find(server: FakeServer, **values: VariableValue) -> list[WfRunId]:
    """Returns the runs with these values."""
    filters = [VariableMatch(var_name=name, value=value) for name, value in values.items()]
    found = server.call("SearchWfRun", SearchWfRunRequest(wf_spec_name=SPEC, variable_filters=filters), WfRunIdList)
    return list(found.results)


def test_indexed_filters_read_no_record(server: FakeServer) -> None:
    """07/W-7, V-5: filters that the index covers need no records; for the others only candidates are read."""
    put_indexed(server)
    ids = add_runs(server, 50)
    # 07/V-8: for a caller that may not search by masked values, each match is checked for a mask.
    assert (find(server, order=VariableValue(str="o7")), records_read(server)) == ([ids[7]], 1)
    store_first_objects(server.services)
    assert find(server, order=VariableValue(str="o7")) == [ids[7]]
    assert find(server, order=VariableValue(str="o7"), count=VariableValue(int=7)) == [ids[7]]
    assert find(server, order=VariableValue(str="o7"), count=VariableValue(int=8)) == []
    assert records_read(server) == 0
    server.set_variable(ids[7], "lines", VariableValue(json_arr="[1]"))
    assert find(server, order=VariableValue(str="o7"), lines=VariableValue(json_arr="[1]")) == [ids[7]]
    assert records_read(server) == 1


def test_a_deleted_unindexed_version_disables_the_index(server: FakeServer) -> None:
    """07/W-7; 02/D-2: runs of a deleted version still belong to the name, and the index lacks them."""
    store_first_objects(server.services)
    put_indexed(server, searchable=False)
    hidden = WfRunId(id="of-deleted")
    server.add_wf_run(hidden, SPEC, COMPLETED, 1)
    server.set_variable(hidden, "order", VariableValue(str="o7"))
    server.call("DeleteWfSpec", DeleteWfSpecRequest(id=WfSpecId(name=SPEC)), WfSpec)
    put_indexed(server)
    ids = add_runs(server, 10)
    assert find(server, order=VariableValue(str="o7")) == [hidden, ids[7]]
    assert records_read(server) == 11


def test_pages_within_one_millisecond(server: FakeServer) -> None:
    """07/S-3, S-5: a page may begin within the runs that started in the same millisecond, which are ordered by id."""
    store_first_objects(server.services)
    put_indexed(server)
    ids = [WfRunId(id=f"{number:02}") for number in range(99)] + [WfRunId(id=f"{number:02}-") for number in range(99)]
    for wf_run_id in ids:
        server.add_wf_run(wf_run_id, SPEC, COMPLETED, 1000)
        server.index_variable(wf_run_id, SPEC, "count", VariableValue(int=5), 1000)
    request = SearchWfRunRequest(wf_spec_name=SPEC, limit=50)
    request.variable_filters.add(var_name="count", value=VariableValue(int=5))
    found: list[str] = []
    for _ in range(4):
        page = server.call("SearchWfRun", request, WfRunIdList)
        found += [wf_run_id.id for wf_run_id in page.results]
        request.bookmark = page.bookmark
    assert found == sorted(wf_run_id.id for wf_run_id in ids)
    assert not request.bookmark


def test_too_many_older_entries_are_not_sorted(server: FakeServer, monkeypatch: pytest.MonkeyPatch) -> None:
    """07/E-5201: the search reads the runs instead, unless another filter has few entries."""
    monkeypatch.setattr(value_index, "SORTED_MAX", 4)
    store_first_objects(server.services)
    put_indexed(server)
    ids = add_runs(server, 300)
    assert (find(server, count=VariableValue(int=7)), records_read(server)) == (ids[7::10], 300)
    assert find(server, count=VariableValue(int=7), order=VariableValue(str="o17")) == [ids[17]]
    assert records_read(server) == 1


def test_the_client_continues_after_bounded_pages(server: FakeServer, monkeypatch: pytest.MonkeyPatch) -> None:
    """07/E-5204: two indexes alternate, and have only the last run in common."""
    monkeypatch.setattr(wf_run_rows, "SCANNED_MAX", 10)
    store_first_objects(server.services)
    put_indexed(server)
    for number in range(101):
        id = VariableId(wf_run_id=WfRunId(id=f"r{number}"))
        for remainder, components in enumerate([[SPEC, "order", "str:x"], [SPEC, "count", "int:5"]]):
            if number % 2 == remainder or number == 100:
                server.index(0, Index.RUN_VALUE, components, number, id, id.wf_run_id.id)
    connection = Mock()
    connection.call.side_effect = lambda _, request: server.call("SearchWfRun", request, WfRunIdList)
    search = RunSearch(connection, search_request(SPEC, variables={"order": "x", "count": 5}))
    assert (search.count(), connection.call.call_count) == (1, 6)
    assert [id.id for id in search.ids(newest_first=False, limit=1)] == ["r100"]


def test_the_client_notices_a_server_that_ignores_its_query() -> None:
    """07/E-5210."""
    connection = Mock()
    connection.call.return_value = WfRunIdList(results=[WfRunId(id="r")])
    plain = RunSearch(connection, search_request(SPEC, status="ERROR"))
    several = RunSearch(connection, search_request(SPEC, status=["ERROR", "HALTED"]))
    assert [id.id for id in plain.ids(False, None)] == ["r"]
    for read in (
        plain.count,
        plain.ids(True, 1).__next__,
        several.ids(False, 1).__next__,
    ):
        with pytest.raises(ClientError, match="only the searches of LittleHorse"):
            read()
