"""Inputs and WfSpecs come from files, and lists begin with the newest run."""

from __future__ import annotations

import io
import json
import re
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from littlehorse._cli.commands.runs import newest
from littlehorse._cli.input import json_file
from tests.cli.conftest import Result
from tests.support.driver import eventually
from tests.worker.operating.test_work_command import lh_work

Lh = Callable[[str], Result]

SOURCE = """
import asyncio

from littlehorse.durable import task, workflow

@task
def weigh(item: str, grams: int) -> int:
    return grams

@workflow
async def parcel(item: str, grams: int, tags: list[str]) -> int:
    if grams < 0:
        raise ValueError("too light")
    return await weigh(item, grams) if grams > 100 else grams + len(tags)
"""


@pytest.fixture
def shop(real_lh: Lh, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Lh:
    """The command line in an empty folder, with a tenant of its own that has the workflow."""
    monkeypatch.chdir(tmp_path)
    tenant = tmp_path.name.replace("_", "-")
    assert real_lh(f"tenants put {tenant}").exit_code == 0
    monkeypatch.setenv("LHC_TENANT_ID", tenant)
    Path("parcels.py").write_text(SOURCE)
    assert real_lh("deploy parcels.py").exit_code == 0
    return real_lh


def start_parcels(lh: Lh, **grams: int) -> None:
    """Starts runs by their ids. A worker raises the exception of run `b`, but none takes the task."""
    for id, each in grams.items():
        lh(f"runs start parcel --id {id} --var item=tea --var grams={each} --var tags=[]")
    with lh_work(Path.cwd(), "parcels.py", "--only", "parcel-python-step"):
        eventually(lambda: json.loads(lh("get wf-run b -o json").out)["status"] == "ERROR", "the end")


def variables(lh: Lh, run: str) -> dict[str, str]:
    """Returns the values of a run's variables as the table has them."""
    rows = (line.split(maxsplit=2) for line in lh(f"variables list {run}").out.splitlines()[1:])
    return {name: value for _, name, value in rows}


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_inputs_come_from_a_file(shop: Lh, encoding: str) -> None:
    """In the encodings of Windows too. `--var` takes precedence."""
    Path("in.json").write_text('{"item": "thé",\r\n "grams": 5, "tags": ["a"]}\r\n', encoding=encoding)
    assert shop("runs start parcel --id a --input in.json --var grams=7 --wait").exit_code == 0
    assert variables(shop, "a").items() >= {"item": "thé", "grams": "7"}.items()


def test_jobs_and_schedules_read_standard_input(shop: Lh, monkeypatch: pytest.MonkeyPatch) -> None:
    """A job's options stay beside them."""
    monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(b'{"item": "tea", "grams": 9}')))
    assert shop("tasks start weigh --id job --retries 2 --input -").exit_code == 0
    assert variables(shop, "job").items() >= {"item": "tea", "grams": "9"}.items()
    monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(b'{"item": "tea", "grams": 9, "tags": []}')))
    created = json.loads(shop("schedules create parcel '0 6 1 1 *' --input - -o json").out)
    assert created["variables"]["grams"] == {"int": "9"}


@pytest.mark.parametrize(
    ("content", "message"),
    [
        (b"", "in.json cannot be read: it is empty."),
        (b'\n{\n"grams": 1\n"item": "tea"}', "not valid JSON at line 4, column 1"),
        (b"[1]", "in.json must contain a JSON object"),
        (b'{"item": "th\xe9"}', "in.json contains bytes that are not UTF-8"),
        (b'{"grams": 1, "grams": 2}', "it has the name 'grams' twice"),
        (b'{"grams": 1.5}', "Invalid value of grams: it must be a whole number"),
        (b'{"gram": 1}', "has no input 'gram'; it has: item, grams, tags."),
        (b'{"item": null, "grams": 1, "tags": []}', "Invalid value of item: it must be text"),
        (b'{"item": "tea", "grams": 1, "tags": [null]}', "Invalid value of tags.0: it must be text"),
        (b'{"item": "tea"}', "add --var grams=INT"),
        (b" " * 1001, "in.json is larger than"),
    ],
)
def test_a_wrong_file_starts_nothing(shop: Lh, content: bytes, message: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """The error names the file and the cause."""
    monkeypatch.setattr(json_file, "FILE_BYTES_MAX", 1000)
    Path("in.json").write_bytes(content)
    result = shop("runs start parcel --input in.json")
    assert (result.exit_code, message in result.err) == (1, True), result.err
    assert shop("runs list").out == "(none)\n"


BRANCHES = """
@workflow
async def inner() -> int:
    return 1

@workflow
async def outer(note: str | None, sizes: list[int | None]) -> int:
    first, second = await asyncio.gather(inner(), inner())
    return first + second
"""


def test_inputs_are_the_parameters_and_branches_have_steps(shop: Lh) -> None:
    """An annotation may allow null, and a local variable is no input. The contract's spelling checks neither."""
    Path("branches.py").write_text(SOURCE + BRANCHES)
    Path("in.json").write_text('{"note": null, "sizes": [1, null]}')
    assert shop("deploy branches.py").exit_code == 0
    assert "has no input 'first'; it has: note, sizes." in shop("runs start outer --input in.json --var first=1").err
    with lh_work(Path.cwd(), "branches.py"):
        assert shop("runs start outer --id a --input in.json --wait").exit_code == 0
    assert [row.split()[2] for row in shop("steps list a").out.splitlines()].count("inner") == 2


def test_a_workflow_of_the_builder_shows_the_titles_of_its_steps(shop: Lh) -> None:
    """Equal titles are numbered. The contract's spelling shows the names of the nodes."""
    names = ["0-entrypoint-ENTRYPOINT", "1-pause-NOP", "2-pause-NOP", "3-exit-EXIT"]
    nodes = {
        name: {name.split("-")[2].lower(): {}, "outgoingEdges": [{"sinkNodeName": it} for it in names[at + 1 : at + 2]]}
        for at, name in enumerate(names)
    }
    spec = {"name": "built", "entrypointThreadName": "main", "threadSpecs": {"main": {"nodes": nodes}}}
    Path("built.json").write_text(json.dumps(spec))
    assert shop("deploy built.json").exit_code == 0
    assert re.search(r"main +pause \(1\) +nop +pause \(2\)", shop("workflows get built").out)


def test_a_wf_spec_is_deployed_from_json(shop: Lh) -> None:
    """The output of `get` is the same version again, or under another name a workflow that runs."""
    spec = json.loads(shop("workflows get parcel -o json").out)
    Path("same.json").write_text(json.dumps(spec))
    assert "workflow  parcel  0.0" in shop("deploy same.json").out
    request = {name: spec[name] for name in ("threadSpecs", "entrypointThreadName")} | {"name": "copy"}
    Path("copy.json").write_text(json.dumps(request))
    assert "Next: lh runs start copy --var" in shop("deploy ./copy.json").out
    assert shop("runs start copy --var item=tea --var grams=1 --var tags=[] --wait").exit_code == 0
    Path("wrong.json").write_text('{"name": "copy", "threads": {}}')
    assert 'wrong.json is not a WfSpec: Message type "littlehorse.PutWfSpecRequest" has no field named "threads"' in (
        shop("deploy wrong.json").err
    )
    assert "neither a file that ends with .py nor the name of a module" in shop("deploy ./spec.yaml").err


def test_runs_are_listed_newest_first(shop: Lh, monkeypatch: pytest.MonkeyPatch) -> None:
    """With title, error and wait, in the table and in JSON, at once after their start, and over several pages."""
    monkeypatch.setattr(newest, "_ROWS", newest._ROWS._replace(page_size=1))
    monkeypatch.setattr(newest, "_IDS", newest._IDS._replace(page_size=1))
    start_parcels(shop, a=1, b=-1, c=500)
    listed = json.loads(shop("runs list -o json").out)
    assert [(run["id"], run["status"]) for run in listed["runs"]] == [
        ("c", "RUNNING"),
        ("b", "ERROR"),
        ("a", "COMPLETED"),
    ]
    waiting, failed, _ = listed["runs"]
    assert (waiting["title"].split(" · ")[:2], "weigh" in waiting["wait"]) == (["tea", "500"], True)
    assert "too light" in failed["error"]
    _, row = shop("runs list parcel --status failed").out.splitlines()
    assert all(text in row for text in ("b ", " failed ", "parcel 0.0", failed["title"], failed["error"]))
    page = shop("runs list --limit 2")
    assert [line.split()[0] for line in page.out.splitlines()] == ["RUN", "c", "b"]
    note = page.err
    assert (shop("runs list --ids --limit 2").out, shop("runs list --ids --status stopped").out) == ("c\nb\n", "")
    assert [line.split()[0] for line in shop(f"runs list {note.split()[-1]}").out.splitlines()] == ["RUN", "a"]


@pytest.mark.parametrize("limited", ["--workflow parcel", "--task weigh"])
def test_the_list_names_a_limit_as_the_reason(shop: Lh, limited: str) -> None:
    """A run that has not begun has no step with a reason, and a task would seem to wait for a worker."""
    assert shop(f"limits put scales {limited} --running 1").exit_code == 0
    for id in ("first", "second"):
        assert shop(f"runs start parcel --id {id} --var item=tea --var grams=500 --var tags=[]").exit_code == 0
    waits = {run["id"]: run["wait"] for run in json.loads(shop("runs list -o json").out)["runs"]}
    assert "waits for its turn" in waits["second"]
    assert "waits for its turn" not in waits["first"]


def test_both_spellings_print_the_same(shop: Lh) -> None:
    """The dashboard's words and the newest item first, also into a pipe."""
    start_parcels(shop, a=500, b=-1, c=600)
    assert shop("runs stop a").out.split()[:7] == ["Run", "a", "Workflow", "parcel", "0.0", "Status", "stopped"]
    assert shop("get wf-run a").out.split()[:7] == ["Run", "a", "Workflow", "parcel", "0.0", "Status", "stopped"]
    assert not re.search("WfRun|WfSpec|ERROR|EXCEPTION|COMPLETED", shop("runs describe b").out)

    heading, *rows = shop("runs search parcel").out.splitlines()
    assert heading.split() == ["RUN", "STATUS", "STARTED", "WORKFLOW", "TOOK", "ERROR"]
    assert [row.split()[0] for row in rows] == ["c", "b", "a"]
    assert (rows[2].index("stopped"), "too light" in rows[1]) == (heading.index("STATUS"), True)
    assert shop("search wf-run parcel -o json").out == shop("runs search parcel -o json").out
    page = json.loads(shop("runs search parcel --limit 2 -o json").out)
    assert [run["id"] for run in page["details"]] == page["results"] == [{"id": "c"}, {"id": "b"}]
    page = json.loads(shop(f"runs search parcel --bookmark {page['bookmark']} -o json").out)
    assert ([run["status"] for run in page["details"]], "bookmark" in page) == (["HALTED"], False)
    (task,) = json.loads(shop("tasks search weigh --status in-the-queue --limit 1 -o json").out)["details"]
    assert task["id"]["wfRunId"]["id"] == "c"
    steps = [json.loads(shop(f"{words} c -o json").out)["results"] for words in ("steps list", "list node-runs")]
    assert steps[0] == steps[1] != steps[1][::-1]


@pytest.mark.slow
def test_common_mistakes_get_advice(shop: Lh) -> None:
    """The server's messages are in the contract's words, and name no command."""
    shop("runs start parcel --id a --var item=tea --var grams=1 --var tags=[] --wait")
    for command, advice in {
        "runs start parcl": "There is no workflow 'parcl'. To see what exists: lh workflows list",
        "runs get none": "There is no run none. To see what exists: lh runs list",
        "runs start parcel --var item=tea": "Workflow parcel needs more inputs: add --var grams=INT",
        "runs start parcel --var item=tea --var grams=1": """add --var tags='["STR"]\'""",
        "run list": "Did you mean lh runs list?",
        "runs rescue a": "Thread 0 is completed: only a failed thread can be rescued.",
        "runs list --before x": "--before is not a position",
        "user-tasks search": "Give at least one filter: --status",
        "tasks list": "required: RUN\nexample: lh tasks list order-1",
    }.items():
        assert advice in shop(command).err
    assert shop("variables get a item").out == shop("variables get a/0/item").out != ""
