"""A version of a WfSpec keeps the program from which it was compiled (02/V-9)."""

from pathlib import Path
from typing import Any

import grpc
import pytest

from littlehorse import create_workflow_spec
from littlehorse._connection.admin.admin_pb2 import WfSpecSource
from littlehorse._definitions.workflow_source import get_source, put_source
from littlehorse.config import LHConfig
from littlehorse.model import DeleteWfSpecRequest, GetLatestWfSpecRequest, WfSpecId
from littlehorse.workflow import Workflow
from tests.support.driver import ServerProcess

FIRST = WfSpecId(name="nap")


def source_of(text: str, thread: str = "entrypoint", node: str = "1-sleep-SLEEP", function: int = 0) -> WfSpecSource:
    source = WfSpecSource()
    source.functions.add(name="nap", file="nap.py", first_line=3, text=text)
    source.threads[thread].nodes[node].frames.add(function=function, line=4)
    return source


def deploy(config: LHConfig, text: str | None, seconds: int = 1, release: int | None = None) -> WfSpecId:
    workflow = Workflow("nap", lambda thread: thread.sleep(seconds), release=release)
    workflow.source = None if text is None else source_of(text)
    create_workflow_spec(workflow, config)
    return config.stub().GetLatestWfSpec(GetLatestWfSpecRequest(name="nap")).id


@pytest.mark.usefixtures("lh_server")
def test_a_comment_changes_the_source_and_not_the_version() -> None:
    config = LHConfig()
    assert deploy(config, "one", release=2) == deploy(config, "one # tired", release=2) == FIRST
    second = deploy(config, "two", seconds=2, release=3)
    assert deploy(config, "outdated", release=2) == second
    assert [get_source(config, id) for id in (FIRST, second)] == [source_of("one # tired"), source_of("two")]
    config.stub().DeleteWfSpec(DeleteWfSpecRequest(id=second))
    assert get_source(config, second) is None
    request = Workflow("nap", lambda thread: thread.sleep(3)).compile()
    assert config.stub().PutWfSpec(request).id == second
    assert get_source(config, second) is None


@pytest.mark.usefixtures("lh_server")
def test_a_wrong_source_is_refused_and_the_old_one_stays() -> None:
    config = LHConfig()
    deploy(config, "one")
    for id, source, message in [
        (WfSpecId(name="nap", revision=1), source_of(""), "Couldn't find specified WfSpec 'nap' version 0.1"),
        (FIRST, source_of("#" * 1024 * 1024), "it can have 1,048,576"),
        (FIRST, source_of("", thread="other"), "ThreadSpec other"),
        (FIRST, source_of("", node="2-sleep-SLEEP"), "node 2-sleep-SLEEP"),
        (FIRST, source_of("", function=1), "function 1"),
    ]:
        with pytest.raises(grpc.RpcError, match=message):
            put_source(config, id, source)
    assert get_source(config, FIRST) == source_of("one")


@pytest.mark.usefixtures("lh_server")
def test_a_builder_says_where_it_has_added_each_step() -> None:
    """03/E-1470"""
    config, lines = LHConfig(), list[int]()
    for comment in ("", "# moved\n"):
        program: dict[str, Any] = {}
        exec(
            compile(f"{comment}def refuse(thread):\n    thread.fail('sold-out', 'no tea')", "shop.py", "exec"), program
        )
        create_workflow_spec(Workflow("nap", program["refuse"]), config)
        assert config.stub().GetLatestWfSpec(GetLatestWfSpecRequest(name="nap")).id == FIRST
        source = get_source(config, FIRST)
        assert source is not None
        assert not source.functions
        lines.append(sum(node.line for node in source.threads["entrypoint"].nodes.values()))
    assert lines == [2, 3]


def test_a_source_survives_a_crash(tmp_path: Path) -> None:
    server = ServerProcess(tmp_path / "data")

    def connect() -> LHConfig:
        host, _, port = server.start().rpartition(":")
        config = LHConfig()
        config.load({"LHC_API_HOST": host, "LHC_API_PORT": port})
        return config

    try:
        deploy(connect(), "é" * 500_000)
        server.kill()
        assert get_source(connect(), FIRST) == source_of("é" * 500_000)
    finally:
        server.kill()
