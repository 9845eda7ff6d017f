"""The long texts and the indexed times that a release has stored keep their meaning."""

from pathlib import Path

import pytest

from littlehorse.client import Client, Range
from tests.released import copies
from tests.released.long_texts import make, program
from tests.released.saving import running_server
from tests.support.driver import DEADLINE_SECONDS

pytestmark = pytest.mark.locked


@pytest.mark.parametrize("name", make.ARCHIVES.names())
def test_a_saved_text_keeps_growing(tmp_path_factory: pytest.TempPathFactory, tmp_path: Path, name: str) -> None:
    """03/E-6100, E-6103, E-6104, 07/E-6110."""
    folder = copies.unpack(make.ARCHIVES.provide(name, tmp_path_factory.mktemp("archive")), tmp_path)
    with running_server(folder), Client() as client, make.workers():
        ranges = Range(ge=make.DUE), Range(gt=make.DUE)
        assert [client.count_runs(program.write_book, variables={"due": due}) for due in ranges] == [1, 0]
        assert client.run("book").variable("book") == "".join(map(program.chapter, range(4))).upper()
        client.run("book").send_event("go", True)
        book = client.run("book").result(timeout=DEADLINE_SECONDS)
    assert book == "".join(map(program.chapter, range(5))).upper()
