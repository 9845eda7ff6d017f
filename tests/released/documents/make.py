"""Saves files in base64, an event with its sender and without defaults, a given key, and a job with its declaration."""

import base64
import json
from contextlib import AbstractContextManager
from functools import partial
from pathlib import Path

from littlehorse._values.notes.senders import typed_by_person
from littlehorse.client import Client
from littlehorse.config import LHConfig
from littlehorse.durable import deploy
from littlehorse.model import PutTaskDefRequest, VariableValue
from tests.released.configured.scenes import functions_of
from tests.released.documents import program
from tests.released.noted.scenes import serving
from tests.released.saving import Archives, saved_server
from tests.support.driver import eventually

KEY = "2027/001"
FILE = b"%PDF-1.7\n\xe2\xe3"
DOCUMENT = {"content": base64.b64encode(FILE).decode(), "amount": "9.90"}


def workers() -> AbstractContextManager[None]:
    """Serves the program."""
    return serving(functions_of(program.archive))


def write(archive: Path, stops_cleanly: bool) -> None:
    """Writes one archive."""
    with saved_server(archive) as server, LHConfig() as config, Client() as client:
        config.stub().PutTaskDef(
            PutTaskDefRequest(name="render", return_type={"return_type": {"primitive_type": "JSON_OBJ"}})
        )
        deploy(program.archive)
        as_json = typed_by_person(VariableValue(json_obj=json.dumps(DOCUMENT)))
        with workers():
            run = client.start("archive", key=KEY, inputs={"first": as_json})
            eventually(partial(run.waits_for, "go"), "the run waits")
        run.send_event("second", as_json)
        client.task(program.render, key="job", retries=0)()
        if stops_cleanly:
            assert server.terminate() == 0, server.log()


ARCHIVES = Archives(Path(__file__).parent, "0.5.0", write)
