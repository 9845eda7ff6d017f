"""Takes runs on a real server through random operations, and records what each run should look like.

`LH_BINARY=OLDER/bin/lh python -m tests.server.search.shop ARCHIVE` packs such runs as an older server stores them.
"""

import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from datetime import UTC
from pathlib import Path
from random import Random

from anyio.from_thread import start_blocking_portal
from pydantic import TypeAdapter

from littlehorse._connection.admin.admin_pb2 import SplitShardRequest
from littlehorse._connection.admin.client import rpc_on
from littlehorse.client import Client, Run
from littlehorse.durable import deploy
from littlehorse.durable.definitions import WorkflowDefinition
from littlehorse.model import DeleteWfSpecRequest, SearchWfSpecRequest
from littlehorse.worker import Workers
from tests.released import copies
from tests.server.search import first_version, fourth_version, second_version, third_version
from tests.server.search.model import VALUES, Inputs, ModelRun, random_filters, random_inputs, scan
from tests.support.driver import DEADLINE_SECONDS, ServerProcess, eventually
from tests.web.api.conftest import config_of

WORKFLOW = "purchase"
VERSIONS = [first_version.purchase, second_version.purchase, third_version.purchase, fourth_version.purchase]
SEARCHABLE = [
    first_version.SEARCHABLE,
    [*first_version.SEARCHABLE, "region"],
    third_version.SEARCHABLE,
    fourth_version.SEARCHABLE,
]
STORED_RUNS = TypeAdapter(list[ModelRun])


class Shop:
    """The runs of one workflow, both on a server and in a list."""

    def __init__(self, server: ServerProcess, stack: ExitStack) -> None:
        self.address = server.address
        self.config = stack.enter_context(config_of(server, LHC_CODE_KEY="the-key-of-the-search-tests"))
        self.client = Client(self.config)
        self.runs: list[ModelRun] = []
        self.version = 1
        """The number of the latest version."""
        self.is_pruned = False
        self._stack = stack
        self._portal = stack.enter_context(start_blocking_portal())

    def release(self, workflow: WorkflowDefinition[..., None]) -> None:
        deploy(workflow, config=self.config, force=True)
        self.serve(workflow)

    def serve(self, workflow: WorkflowDefinition[..., None]) -> None:
        self._stack.enter_context(self._portal.wrap_async_context_manager(Workers([workflow], config=self.config)))
        self.version = VERSIONS.index(workflow) + 1

    def split(self) -> None:
        rpc_on(self.config.channel(), "SplitShard")(SplitShardRequest(shard="0"))

    def prune(self) -> None:
        stub = self.config.stub()
        for id in stub.SearchWfSpec(SearchWfSpecRequest(name=WORKFLOW)).results:
            stub.DeleteWfSpec(DeleteWfSpecRequest(id=id))
        self.is_pruned = True

    def fill(self, random: Random, operations: int) -> None:
        """Operates on the first two versions."""
        for version in (first_version, second_version):
            self.release(version.purchase)
            self.operate(random, operations // 2)

    def operate(self, random: Random, operations: int) -> None:
        for _ in range(operations):
            waiting = [run for run in self.runs if run.status == "RUNNING"]
            if len(waiting) < 3 or random.random() < 0.2:
                self.start(random)
            else:
                operation = random.choice([self.end, self._rerun, self._renew, self._migrate, self._correct])
                operation(random, random.choice(waiting))

    def check(self, random: Random, searches: int) -> int:
        """Compares random searches with a scan. Returns the number of runs that they have found."""
        found = 0
        for _ in range(searches):
            filters = random_filters(random, self.runs)
            newest_first = random.random() < 0.5
            expected = scan(self.runs, filters)[:: -1 if newest_first else 1]
            limit = random.choice([2, 7, 100])
            first = self.client.runs(WORKFLOW, newest_first=newest_first, limit=limit, **filters)
            assert [run.id for run in first] == [run.id for run in expected[:limit]], filters
            assert self.client.count_runs(WORKFLOW, **filters) == len(expected), filters
            cursor = None
            for begin in range(0, len(expected) or 1, limit):
                page = self.client.list_runs(WORKFLOW, newest_first=newest_first, limit=limit, cursor=cursor, **filters)
                for row, run in zip(page.rows, expected[begin : begin + limit], strict=True):
                    assert (row.id, row.status, row.started) == (run.id, run.status, run.started), filters
                    names = {
                        *SEARCHABLE[run.inputs.version - 1],
                        *([] if self.is_pruned else SEARCHABLE[self.version - 1]),
                    }
                    assert row.variables == {name: run.inputs.value_of(name) for name in names}, row
                cursor = page.next_cursor
            assert cursor is None, filters
            found += len(expected)
        return found

    def start(self, random: Random) -> None:
        inputs = random_inputs(random, self.version)
        names = ["customer", "amount", "due", "tags", "invoice", "turn", *(["region"] if inputs.region else [])]
        given = {name: inputs.argument(name) for name in names}
        self._add(self.client.start(WORKFLOW, key=f"order-{len(self.runs)}", inputs=given), inputs)

    def end(self, random: Random, run: ModelRun) -> None:
        handle = self.client.run_by_id(run.id)
        handle.send_event("command", random.choice(["complete", "refuse"]))
        run.status = handle.wait(DEADLINE_SECONDS)

    def _rerun(self, random: Random, run: ModelRun) -> None:
        if run.is_migrated:  # the step belongs to its earlier version
            return
        drawn = random_inputs(random, run.inputs.version)
        given = {name: drawn.argument(name) for name in ("customer", "amount", "invoice")}
        changed = {name: getattr(drawn, name) for name in (*given, "currency", "reviewer")}
        self._add(self.client.run_by_id(run.id).rerun("confirm", variables=given), replace(run.inputs, **changed))
        run.status = "EXCEPTION"  # the rerun has replaced it

    def _renew(self, random: Random, run: ModelRun) -> None:
        handle = self.client.run_by_id(run.id)
        run.inputs.customer = random.choice(VALUES["customer"])
        run.inputs.turn += 1
        run.inputs.upgrade(self.version)
        run.is_migrated = False
        handle.send_event("command", run.inputs.customer)
        eventually(lambda: handle.variable("turn") == run.inputs.turn, "the run continues as new")
        eventually(lambda: handle.waits_for("command"), "the run waits")

    def _migrate(self, random: Random, _run: ModelRun) -> None:
        outdated = [run for run in self.runs if run.status == "RUNNING" and self._can_migrate(run)]
        if outdated:
            run = random.choice(outdated)
            handle = self.client.run_by_id(run.id)
            before = self.config.stub().GetWfRun(handle.wf_run_id).wf_spec_id
            handle.migrate()
            eventually(lambda: self.config.stub().GetWfRun(handle.wf_run_id).wf_spec_id != before, "the run migrates")
            run.inputs.upgrade(self.version)
            run.is_migrated = True

    def _can_migrate(self, run: ModelRun) -> bool:
        # A class that loses one field and gains another looks like a renaming without an alias, which is refused.
        return (3 if self.version == 4 else 1) <= run.inputs.version < self.version

    def _correct(self, random: Random, run: ModelRun) -> None:
        name = random.choice(["customer", "amount", "invoice"])
        drawn = random_inputs(random, run.inputs.version)
        self.client.run_by_id(run.id).set_variable(name, drawn.argument(name))
        for changed in ("invoice", "currency", "reviewer") if name == "invoice" else (name,):
            setattr(run.inputs, changed, getattr(drawn, changed))

    def _add(self, handle: Run[None], inputs: Inputs) -> None:
        started = self.config.stub().GetWfRun(handle.wf_run_id).start_time.ToDatetime(UTC)
        self.runs.append(ModelRun(handle.id, started, inputs))
        eventually(lambda: handle.waits_for("command"), "the run waits")


@contextmanager
def open_shop(data_dir: Path) -> Iterator[Shop]:
    """Starts a server, and stops it after the workers."""
    server = ServerProcess(data_dir, "--shards", "2", "--dashboard", "off", "--health", "off")
    with ExitStack() as stack:
        stack.callback(server.kill)
        server.start()
        yield Shop(server, stack)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory(prefix="lh-released-") as name:
        folder = Path(name, "data")
        folder.mkdir()
        with open_shop(folder / "server") as shop:
            shop.fill(Random(0), 70)
        (folder / "server.log").unlink()
        (folder / "runs.json").write_bytes(STORED_RUNS.dump_json(shop.runs))
        copies.pack(folder, Path(sys.argv[1]))
