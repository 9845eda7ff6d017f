"""Saves long texts behind the rows of a run, packed results in the log, and the index entry of a time."""

from contextlib import AbstractContextManager
from datetime import UTC, datetime
from pathlib import Path

from littlehorse.client import Client
from littlehorse.durable import deploy
from tests.released.configured.scenes import functions_of
from tests.released.long_texts import program
from tests.released.noted.scenes import serving
from tests.released.saving import Archives, saved_server
from tests.support.driver import eventually

DUE = datetime(2030, 1, 1, tzinfo=UTC)


def workers() -> AbstractContextManager[None]:
    """Serves the program."""
    return serving(functions_of(program.write_book))


def write(archive: Path, stops_cleanly: bool) -> None:
    """Writes one archive."""
    with saved_server(archive) as server:
        deploy(program.write_book)
        with Client() as client, workers():
            run = client.start(program.write_book, DUE, key="book")
            eventually(lambda: run.waits_for("go"), "the run waits")
        if stops_cleanly:
            assert server.terminate() == 0, server.log()


ARCHIVES = Archives(Path(__file__).parent, "0.5.0", write)
