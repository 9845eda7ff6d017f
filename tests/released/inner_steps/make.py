"""Saves the recorded steps of agents with guardrails, inner agents and tools that ask."""

from pathlib import Path

from littlehorse.client import Client
from tests.released.inner_steps import program
from tests.released.journals.make import form_of, local_provider
from tests.released.noted.scenes import serving
from tests.released.saving import Archives, saved_server

AGENTS = {"guarded": program.with_guardrails, "asking": program.with_asking_tool, "supervisor": program.with_supervisor}
"""The functions that create the agents, by the keys of their runs."""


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
