"""Typical workflows and tasks on a real server: the results equal those of plain Python."""
# ruff: noqa: RUF005  # `[*items, 5]` is not equivalent here

import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import grpc
import pytest

import littlehorse
from littlehorse.utils import extract_value
from littlehorse.worker import task_definition
from littlehorse.workflow import Workflow, WorkflowThread
from tests.support.driver import Client, EventLoopThread, ServerProcess


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ServerProcess]:
    """A separate server for this module."""
    process = ServerProcess(tmp_path_factory.mktemp("server") / "data")
    process.start()
    yield process
    process.kill()


@pytest.fixture
def client(server: ServerProcess, request: pytest.FixtureRequest) -> Iterator[Client]:
    """A client with unique names."""
    thread = EventLoopThread()
    with Client(server.address, thread, request.node.name) as client:
        yield client
    thread.close()


EXPRESSIONS: dict[str, Callable[[Any, Any, Any, Any, Any], Any]] = {
    "arithmetic": lambda n, r, s, items, record: (n + 1) * 2 - 10 + n**2,
    "reflected": lambda n, r, s, items, record: 100 - n * 3 + 2 * n,
    "mixed": lambda n, r, s, items, record: n + r,
    "quotient": lambda n, r, s, items, record: n / 2,
    "reflected quotient": lambda n, r, s, items, record: 7 / n,
    "negative power": lambda n, r, s, items, record: n**-1,
    "negated number": lambda n, r, s, items, record: -n - r,
    "text": lambda n, r, s, items, record: "Hello " + s + "!",
    "longer list": lambda n, r, s, items, record: items + [5],
    "list before": lambda n, r, s, items, record: [5] + items,
    "part": lambda n, r, s, items, record: record["rows"][1],
    "equal": lambda n, r, s, items, record: s == "ab",
    "not equal": lambda n, r, s, items, record: s != "ab",
    "less": lambda n, r, s, items, record: n < 3,
    "int and float": lambda n, r, s, items, record: n > r,
    "int and constant float": lambda n, r, s, items, record: n >= 2.5,
    "float and constant int": lambda n, r, s, items, record: r > 1,
    "part and number": lambda n, r, s, items, record: record["total"] > 2,
    "other part and number": lambda n, r, s, items, record: record["rows"][0] <= 2.5,
    "both": lambda n, r, s, items, record: (n > 1) & (s == "ab"),
    "one of them": lambda n, r, s, items, record: (n > 100) | (s == "x"),
}


VALUES = [
    (7, 2.5, "ab", [1], {"rows": [2, 3], "total": 2.5}),
    (-4, 1.0, "", [], {"rows": [4, -1], "total": 2}),
]


@pytest.mark.parametrize("values", VALUES)
def test_operators_give_what_python_gives(client: Client, values: tuple[Any, ...]) -> None:
    """09 section 11: each expression, evaluated by Python on plain values and by the server on variables."""
    expected = {name: expression(*values) for name, expression in EXPRESSIONS.items()}
    declared = {bool: "bool", int: "int", float: "double", str: "str", list: "json_arr"}

    def body(thread: WorkflowThread) -> None:
        kinds = ("int", "double", "str", "json_arr", "json_obj")
        inputs = [
            getattr(thread, f"declare_{kind}")(f"of-{kind}", value) for kind, value in zip(kinds, values, strict=True)
        ]
        for name, expression in EXPRESSIONS.items():
            result = getattr(thread, f"declare_{declared[type(expected[name])]}")(name)
            result.assign(expression(*inputs))

    variables = client.variables(client.run(client.deploy("expressions", body)))
    assert {name: extract_value(variables[name]) for name in EXPRESSIONS} == expected


def test_conditions_decide(client: Client) -> None:
    """Branches and loops with operators, on variables and on task results."""

    async def price(cents: int) -> float:
        return cents * 1.5

    def body(thread: WorkflowThread) -> None:
        approved, cents = thread.declare_bool("approved"), thread.declare_int("cents")
        paid = thread.declare_str("paid", "no")
        thread.do_if((approved == True) & (cents < 100), lambda then: paid.assign("yes"))  # noqa: E712
        thread.do_while(cents < 5, lambda loop: cents.assign(cents + 2))
        total = thread.execute(name, cents)
        thread.do_if(total > 7, lambda then: paid.assign(paid + ", much"))

    name = client.work("price", price)
    wf_spec = client.deploy("pays", body)
    for approved, cents, left, paid in (
        (False, 1, 5, "no, much"),
        (True, 1, 5, "yes, much"),
        (True, 100, 100, "no, much"),
    ):
        run = client.run(wf_spec, approved=approved, cents=cents)
        assert client.variable(run, "paid").str == paid
        assert client.variable(run, "cents").int == left


def test_calls_of_tasks_as_in_python(client: Client) -> None:
    """Defaults, keyword-only parameters and lists reach the function as in a direct call."""

    async def greet(names: list[str], greeting: str = "Hello", *, mark: str) -> str:
        return f"{greeting} {' and '.join(names)}{mark}"

    def body(thread: WorkflowThread) -> None:
        for index, call in enumerate(calls):
            thread.declare_str(f"said-{index}").assign(call(thread))

    name = client.work("greet", greet)
    calls: list[Callable[[WorkflowThread], Any]] = [
        lambda t: t.execute(greet, ["Ann", "Bob"], mark="!"),
        lambda t: t.execute(greet, ["Ann"], "Bye", mark=t.format("{0}", 5)),
        lambda t: t.execute(name, ["Ann"], "Bye", "."),
    ]
    variables = client.variables(client.run(client.deploy("greets", body)))
    assert [variables[f"said-{index}"].str for index in range(3)] == ["Hello Ann and Bob!", "Bye Ann5", "Bye Ann."]


def test_defaults_of_a_call_by_name(client: Client) -> None:
    """02/X-21: the server requires all inputs; if the function is known, the workflow passes its defaults."""

    async def hail(name: str, greeting: str = "Hello") -> str:
        return f"{greeting} {name}"

    name = client.work("hail", hail)
    wf_spec = client.deploy("hails", lambda thread: thread.declare_str("said").assign(thread.execute(name, "Ann")))
    assert client.variable(client.run(wf_spec), "said").str == "Hello Ann"


def test_lists_for_tasks_of_other_programs(client: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    """02/X-21: only the TaskDef says how the contract represents `list[str]`."""

    async def join(words: list[str], counts: dict[str, int], rest: list[Any]) -> str:
        return f"{words} {counts} {rest}"

    name = client.register("join", join)
    monkeypatch.setattr(task_definition, "_known_tasks", {})

    def body(thread: WorkflowThread) -> None:
        thread.declare_str("said").assign(thread.execute(name, ["a"], {"b": 1}, [2]))

    workflow = client.deploy("joins", body)
    client.serve(name, join)  # not earlier: a worker that starts makes its task known
    assert client.variable(client.run(workflow), "said").str == "['a'] {'b': 1} [2]"
    with pytest.raises(grpc.RpcError, match="takes 3 input variables, but 1 were given"):
        client.deploy("wrong", lambda thread: thread.execute(name, ["a"]) and None)
    with pytest.raises(grpc.RpcError, match="Refers to nonexistent TaskDef nobody"):
        client.deploy("missing", lambda thread: thread.execute("nobody", ["a"]) and None)


def test_a_worker_continues_when_its_function_has_gained_a_default(client: Client) -> None:
    """09/PY-28a: before and after the registration of the new parameter."""

    async def before(name: str) -> str:
        raise NotImplementedError

    async def after(name: str, urgent: bool = False) -> str:
        return f"{name} {urgent}"

    name = client.register("notify", before)
    client.serve(name, after)
    for called in (name, after, name):  # by its function, once the worker has started
        body = lambda thread, called=called: thread.declare_str("said").assign(thread.execute(called, "Ann"))  # noqa: E731
        assert client.variable(client.run(client.deploy("notifies", body)), "said").str == "Ann False"
        littlehorse.create_task_def(after, name, client.config)


STARTING = """
import sys
import littlehorse
from littlehorse.config import LHConfig
from littlehorse.lh_struct import lh_struct_def
from littlehorse.worker import task_definition
from littlehorse.workflow import Workflow

@lh_struct_def("car-of-many")
class Car:
    model: str

async def drive(car: Car, to: list[str], fast: bool = False) -> str: ...

def trip(thread):
    thread.execute(drive, thread.declare_struct("car", Car), ["home"])

config = LHConfig()
config.load({"LHC_API_HOST": "127.0.0.1", "LHC_API_PORT": sys.argv[1]})
print("ready", flush=True)
sys.stdin.readline()
for _ in range(3):
    littlehorse.create_struct_def(Car, config)
    littlehorse.create_task_def(drive, "drive-of-many", config)
    littlehorse.create_workflow_spec(Workflow("trip-of-many", trip), config)
"""


def test_several_processes_register_at_once(server: ServerProcess, repository: Path) -> None:
    """02/G-3, TD-2: an application with several processes registers the same definitions at each start and reload."""
    port = server.address.rpartition(":")[2]
    command = [sys.executable, "-c", STARTING, port]
    pipes: dict[str, Any] = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    processes = [subprocess.Popen(command, text=True, cwd=repository, **pipes) for _ in range(4)]
    for process in processes:
        assert process.stdout is not None
        assert process.stdout.readline() == "ready\n"
    outcomes = []
    for process in processes:
        assert process.stdin is not None
        process.stdin.write("go\n")
        process.stdin.flush()
    for process in processes:
        _, problems = process.communicate(timeout=60)
        outcomes.append((process.returncode, "Traceback" in problems))
    assert outcomes == [(0, False)] * 4, problems


def test_workflows_of_functions_are_registered_by_name(client: Client) -> None:
    """A workflow whose function has no TaskDef is rejected by the server, which names the missing one."""

    async def never_registered() -> None: ...

    workflow = Workflow(client.name("calls"), lambda thread: thread.execute(never_registered))
    with pytest.raises(grpc.RpcError, match="nonexistent TaskDef never-registered"):
        littlehorse.create_workflow_spec(workflow, client.config)
