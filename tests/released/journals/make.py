"""Saves the recorded steps of a plain loop, of an agent of the OpenAI Agents SDK, and of a LangGraph graph."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from unittest import mock

from littlehorse.client import Client, Run, UserTask
from tests.agents.provider import Provider
from tests.released.journals import program
from tests.released.noted.scenes import serving
from tests.released.saving import Archives, saved_server
from tests.support.driver import eventually

AGENTS = {"loop": program.with_loop, "openai": program.with_openai_agents, "graph": program.with_langgraph}
"""The functions that create the agents, by the keys of their runs."""


@contextmanager
def local_provider() -> Iterator[Provider]:
    """Serves a model that calls both tools, and keeps the libraries from contacting any other host."""
    with Provider() as provider:
        provider.script = [[("find_order", {"number": 7})], [("refund", {"euros": 90})]]
        environment = {"OPENAI_BASE_URL": provider.url, "OPENAI_API_KEY": "unused"}
        environment["OPENAI_AGENTS_DISABLE_TRACING"] = "1"
        environment |= dict.fromkeys(("LANGSMITH_TRACING", "LANGSMITH_TRACING_V2", "LANGCHAIN_TRACING_V2"), "false")
        with mock.patch.dict(os.environ, environment):
            yield provider


def form_of(run: Run[object]) -> UserTask:
    """Waits for the only form of a run."""
    (form,) = eventually(lambda: list(run.user_tasks()), f"{run.id} asks")
    return form


def write(archive: Path, stops_cleanly: bool) -> None:
    """Writes one archive."""
    with local_provider(), saved_server(archive) as server:
        for key, create in AGENTS.items():
            agent = create()
            agent.register()
            with Client() as client, serving(agent.tasks):
                form_of(client.start(agent.name, key=key, inputs={"prompt": "Where is my tea?"}))
        if stops_cleanly:
            assert server.terminate() == 0, server.log()


ARCHIVES = Archives(Path(__file__).parent, "0.4.0", write)
