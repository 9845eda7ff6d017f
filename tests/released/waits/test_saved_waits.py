"""The event types, keyed events, timeouts and notes that a release has stored keep their meaning."""

from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from littlehorse.client import Client, RunFailed
from littlehorse.testing import clock
from tests.released import copies
from tests.released.saving import running_server
from tests.released.waits import make
from tests.support.driver import DEADLINE_SECONDS

pytestmark = pytest.mark.locked

RESULTS = {"payment": "False", "contract": [False, True], "quote": 7, "offer": "expired"}


@pytest.mark.parametrize("name", make.ARCHIVES.names())
def test_saved_waits_end_as_they_were_meant(name: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """03/E-6405, E-6406, E-6420, E-6430; 05/E-6401, E-6402."""
    folder = copies.unpack(make.ARCHIVES.provide(name, tmp_path), tmp_path)
    offset = datetime.fromisoformat((folder / "moment").read_text()) + timedelta(hours=1) - datetime.now(UTC)
    (folder / "server/CLOCK_AHEAD_US").write_text(str(offset // timedelta(microseconds=1)))
    # This process may have written the archive itself.
    monkeypatch.setattr("littlehorse.durable.activation.open_contexts._PROGRAM_ID", "another")
    with running_server(folder, "--movable-clock") as server, Client() as client, make.workers():
        client.run("payment").send_event("approval", False)
        for key in ("contract", "quote", "booking"):
            client.run(key).send_event("go", True)
        with pytest.raises(RunFailed, match="not open in this worker"):
            client.run("booking").result(timeout=DEADLINE_SECONDS)
        assert client.run("offer").waits_for("accepted")
        clock.skip(server.address, timedelta(days=1), patience=DEADLINE_SECONDS)
        assert {key: client.run(key).result(timeout=DEADLINE_SECONDS) for key in RESULTS} == RESULTS
