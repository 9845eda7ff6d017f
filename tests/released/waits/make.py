"""Saves the event types of versions, events with correlation keys, timeouts, an unstarted call and an open context."""

from contextlib import AbstractContextManager
from datetime import UTC, datetime
from functools import partial
from pathlib import Path

from littlehorse.client import Client
from littlehorse.durable import deploy
from tests.released.configured.scenes import functions_of
from tests.released.noted.scenes import serving
from tests.released.saving import Archives, saved_server
from tests.released.waits import program
from tests.support.driver import eventually

WAITS = {"payment": "approval", "contract": "go", "offer": "accepted", "quote": "go", "booking": "go"}


def workers() -> AbstractContextManager[None]:
    """Serves the program."""
    return serving(functions_of(*program.WORKFLOWS))


def write(archive: Path, stops_cleanly: bool) -> None:
    """Writes one archive, which has the time of its creation in the file `moment`."""
    with saved_server(archive) as server:
        server.data_dir.with_name("moment").write_text(datetime.now(UTC).isoformat())
        for definition in program.WORKFLOWS:  # `refund` comes first, and gives the shared definition its type
            deploy(definition)
        with Client() as client, workers():
            for name, event in WAITS.items():
                eventually(partial(client.start(name, key=name).waits_for, event), f"{name} waits")
            client.run("contract").send_event("answer", True, correlation_key="finance")
            client.run("contract").send_event("answer", False, correlation_key="legal")
        if stops_cleanly:
            assert server.terminate() == 0, server.log()


ARCHIVES = Archives(Path(__file__).parent, "0.5.0", write)
