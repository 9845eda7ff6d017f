"""The files, senders, keys and declarations that a release has stored keep their meaning."""

from decimal import Decimal
from pathlib import Path
from typing import Any

import pytest

from littlehorse.client import Client
from tests.released import copies
from tests.released.documents import make, program
from tests.released.noted.scenes import serving
from tests.released.saving import running_server
from tests.support.driver import DEADLINE_SECONDS

pytestmark = pytest.mark.locked


async def render_in_other_language() -> dict[str, Any]:
    """Stands for a worker in another language."""
    return make.DOCUMENT


@pytest.mark.parametrize("name", make.ARCHIVES.names())
def test_saved_documents_arrive(name: str, tmp_path: Path) -> None:
    """03/E-6302, E-6306, E-6307, E-6308."""
    document = program.Document(content=make.FILE, amount=Decimal("9.90"))
    folder = copies.unpack(make.ARCHIVES.provide(name, tmp_path), tmp_path / "copy")
    with running_server(folder), Client() as client:
        with make.workers():
            client.run(make.KEY).send_event("go", True)
            assert client.run(make.KEY).result(timeout=DEADLINE_SECONDS) == [make.KEY, repr(document), repr(document)]
        with serving({"render": render_in_other_language}):
            result = client.run("job").result(timeout=DEADLINE_SECONDS)
    assert result == {"content": make.FILE, "amount": "9.90", "copies": 1}
