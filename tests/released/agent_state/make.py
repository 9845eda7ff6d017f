"""Saves every kind of change of an agent's dependencies, a failed agent, and the conversations of three libraries."""

from pathlib import Path

from littlehorse.client import Client
from tests.released.agent_state import program
from tests.released.journals.make import form_of, local_provider
from tests.released.noted.scenes import serving
from tests.released.saving import Archives, saved_server
from tests.support.driver import DEADLINE_SECONDS, eventually

CONVERSING = {
    "openai": program.with_openai_agents,
    "pydantic": program.with_pydantic_ai,
    "graph": program.with_langgraph,
}
"""The functions that create the agents whose runs complete, by the keys of these runs."""

FIRST_TURN = [("find_order", {"number": 7})]


def write(archive: Path, stops_cleanly: bool) -> None:
    """Writes one archive."""
    with local_provider() as provider, saved_server(archive) as server, Client() as client:
        provider.script = [FIRST_TURN]
        for create in (program.with_changes, program.with_failure, *CONVERSING.values()):
            agent = create()
            agent.register()
            with serving(agent.tasks):
                run = client.start(agent.name, key=agent.name, inputs={"prompt": "Where is my tea?"})
                if create is program.with_changes:
                    form_of(run)
                elif create is program.with_failure:
                    eventually(lambda run=run: run.status() == "ERROR", "the run fails")
                else:
                    run.result(timeout=DEADLINE_SECONDS)
        if stops_cleanly:
            assert server.terminate() == 0, server.log()


ARCHIVES = Archives(Path(__file__).parent, "0.6.0", write)
