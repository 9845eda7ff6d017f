"""Takes runs on a real server through random operations, and records what each run should look like.

`LH_BINARY=OLDER/bin/lh python -m tests.search.shop ARCHIVE` packs such runs as an older server stores them.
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

from littlehorse.client import Client, Run
from littlehorse.connection.admin.admin_pb2 import SplitShardRequest
from littlehorse.connection.admin.client import rpc_on
from littlehorse.durable import deploy
from littlehorse.durable.definitions import WorkflowDefinition
from littlehorse.model import DeleteWfSpecRequest, SearchWfSpecRequest
from littlehorse.worker import Workers
from tests.released import copies
from tests.search import first_version, second_version
from tests.search.model import VALUES, Inputs, ModelRun, random_filters, random_inputs, scan
from tests.support.driver import DEADLINE_SECONDS, ServerProcess, eventually
from tests.web.api.conftest import config_of

WORKFLOW = "purchase"
STORED_RUNS = TypeAdapter(list[ModelRun])


class Shop:
    """The runs of one workflow, both on a server and in a list."""

    def __init__(self, server: ServerProcess, stack: ExitStack) -> None:
        self.address = server.address
        self.config = stack.enter_context(config_of(server, LHC_CODE_KEY="the-key-of-the-search-tests"))
        self.client = Client(self.config)
        self.runs: list[ModelRun] = []
        self.has_region = False
        self._stack = stack
        self._portal = stack.enter_context(start_blocking_portal())

    def release(self, workflow: WorkflowDefinition[..., None]) -> None:
        deploy(workflow, config=self.config)
        self.serve(workflow)

    def serve(self, workflow: WorkflowDefinition[..., None]) -> None:
        self._stack.enter_context(self._portal.wrap_async_context_manager(Workers([workflow], config=self.config)))
        self.has_region = workflow is second_version.purchase

    def split(self) -> None:
        rpc_on(self.config.channel(), "SplitShard")(SplitShardRequest(shard="0"))

    def prune(self) -> None:
        stub = self.config.stub()
        for id in stub.SearchWfSpec(SearchWfSpecRequest(name=WORKFLOW)).results:
            stub.DeleteWfSpec(DeleteWfSpecRequest(id=id))

    def fill(self, random: Random, operations: int) -> None:
        """Operates on both versions."""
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
                    names = [*first_version.SEARCHABLE, "region"]
                    assert list(map(row.variables.get, names)) == list(map(run.inputs.value_of, names)), row
                cursor = page.next_cursor
            assert cursor is None, filters
            found += len(expected)
        return found

    def start(self, random: Random) -> None:
        inputs = random_inputs(random, self.has_region)
        given = {name: value for name, value in vars(inputs).items() if value is not None}
        self._add(self.client.start(WORKFLOW, key=f"order-{len(self.runs)}", inputs=given), inputs)

    def end(self, random: Random, run: ModelRun) -> None:
        handle = self.client.run_by_id(run.id)
        handle.send_event("command", random.choice(["complete", "refuse"]))
        run.status = handle.wait(DEADLINE_SECONDS)

    def _rerun(self, random: Random, run: ModelRun) -> None:
        if run.is_migrated:  # the step belongs to its earlier version
            return
        drawn = random_inputs(random, False)
        changed = {name: drawn.value_of(name) for name in ("customer", "amount", "invoice")}
        self._add(self.client.run_by_id(run.id).rerun("confirm", variables=changed), replace(run.inputs, **changed))

    def _renew(self, random: Random, run: ModelRun) -> None:
        handle = self.client.run_by_id(run.id)
        run.inputs.customer = random.choice(VALUES["customer"])
        run.inputs.turn += 1
        run.inputs.region = run.inputs.region or ("eu" if self.has_region else None)
        run.is_migrated = False
        handle.send_event("command", run.inputs.customer)
        eventually(lambda: handle.variable("turn") == run.inputs.turn, "the run continues as new")
        eventually(lambda: handle.waits_for("command"), "the run waits")

    def _migrate(self, random: Random, _run: ModelRun) -> None:
        outdated = [run for run in self.runs if run.status == "RUNNING" and run.inputs.region is None]
        if self.has_region and outdated:
            run = random.choice(outdated)
            handle = self.client.run_by_id(run.id)
            handle.migrate()
            eventually(lambda: self.config.stub().GetWfRun(handle.wf_run_id).old_wf_spec_versions, "the run migrates")
            run.inputs.region = "eu"
            run.is_migrated = True

    def _correct(self, random: Random, run: ModelRun) -> None:
        name = random.choice(["customer", "amount", "invoice"])
        value = random_inputs(random, False).value_of(name)
        self.client.run_by_id(run.id).set_variable(name, value)
        setattr(run.inputs, name, value)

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
