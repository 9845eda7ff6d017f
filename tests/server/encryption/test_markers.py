"""Markers in every kind of value are in the files without a key, and in none with it (10/E-9310, E-9314, E-9315)."""

import base64
import gzip
import secrets
import time
import zlib
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from decimal import Decimal
from pathlib import Path
from typing import Any

import pytest
import zstandard
from anyio.from_thread import start_blocking_portal

from littlehorse.client import Client, Range
from littlehorse.durable import deploy, receive, workflow
from littlehorse.model import SearchVariableRequest, VariableValue
from littlehorse.worker import Workers
from tests.conformance import test_marker as cases
from tests.conformance.sites import Site, open_site
from tests.faults.backups import lh, run_lh
from tests.faults.disks import contains, has_trace_of
from tests.server.archive.ledger import Ledger
from tests.server.archive.moments import archived_until
from tests.server.encryption.contents import contents_of
from tests.server.encryption.keys import Key, encrypted
from tests.support.driver import eventually


@dataclass
class Person:
    town: str
    passport: str


MASKED = ["name", "salary", "person.passport"]


@workflow(masked=MASKED, searchable=[*MASKED, "person.town", "team"])
async def hire(name: str, salary: Decimal, person: Person, team: str = "Red") -> None:
    await receive("signed", bool)


@workflow(masked=["code"], searchable=["code"])
async def late() -> bool:
    code = await receive("code", str)
    return await receive("used", str) == code


@contextmanager
def working() -> Iterator[None]:
    deploy(hire, late)
    with (
        cases.working(),
        start_blocking_portal() as portal,
        portal.wrap_async_context_manager(portal.call(Workers, [hire, late])),
    ):
        yield


def plant(client: Client, number: str) -> dict[str, str]:
    """Returns the marker of each place."""
    cases.finish(client, cases.begin(client, number))
    name, passport = secrets.token_hex(16), secrets.token_hex(16)
    client.workflow(hire, key=f"hired-{number}")(name, Decimal(1), Person("Bonn", passport))
    return cases.MARKERS[number].texts | {"masked and searchable": name, "masked field": passport}


def forms_of(text: str) -> list[str]:
    """Returns a marker, and how it appears in the base64 of a file that begins with it."""
    return [text, base64.b64encode(text.encode()).decode()[:40]]


def found_in(folder: Path, markers: dict[str, str]) -> set[str]:
    content = contents_of(folder)
    return {
        place for place, text in markers.items() if any(has_trace_of(it.encode(), content) for it in forms_of(text))
    }


@pytest.mark.parametrize("compress", [zlib.compress, gzip.compress, zstandard.compress])
def test_the_search_finds_a_compressed_marker(tmp_path: Path, compress: Callable[[bytes], bytes]) -> None:
    marker = secrets.token_hex(16)
    (tmp_path / "file").write_bytes(b"before" + compress((secrets.token_hex(500) + marker).encode()) + b"after")
    assert not contains(tmp_path, [marker])
    assert found_in(tmp_path, {"planted": marker, "other": secrets.token_hex(16)}) == {"planted"}


def copy(site: Site, folder: Path) -> int:
    """Makes a backup and an archive; returns a moment of the archive."""
    address = site.server.address
    run_lh("backups", "create", folder / "backup", address=address)
    run_lh("backups", "create", folder / "archive", "--follow", address=address)
    archived_until(address, time.time_ns() // 1_000_000)
    archived_until(address, moment := time.time_ns() // 1_000_000)
    run_lh("backups", "create", "--no-follow", address=address)
    return moment


def test_a_key_leaves_no_value_in_any_file(tmp_path: Path, give: Callable[..., None]) -> None:
    key, number = Key(), secrets.token_hex(16)
    with open_site(tmp_path / "data") as site, cases.connected(site) as client:
        with working():
            before = plant(client, number)
            waiting = client.workflow(late)()
            eventually(lambda: waiting.waits_for("code"), "it waits")
        copy(site, tmp_path / "plain")
        assert lh("encryption", address=site.server.address).returncode == 1
        export = cases.exported(client.run_by_id(number))
        site.server.terminate()
        for folder in (site.server.data_dir, tmp_path / "plain/backup", tmp_path / "plain/archive"):
            assert found_in(folder, before | {"id": number}) == {*before, "id"}
        give(key)
        encrypted(site.server.start(), key)
        site.server.kill()  # its files must not change while they are read
        assert found_in(site.server.data_dir, before) == set()
        site.server.start()
        with working():
            after = plant(client, "second") | {"masked later": secrets.token_hex(16)}
            waiting.send_event("code", after["masked later"])
            eventually(lambda: waiting.waits_for("used"), "it has the code")
        assert cases.exported(client.run_by_id(number)) == export
        copy(site, tmp_path / "encrypted")
        site.server.terminate()
        for markers in (before, after):
            assert found_in(site.server.data_dir, markers) == set()
            assert found_in(tmp_path / "encrypted", markers | {"id": number}) == set()
        files = [path for path in (tmp_path / "encrypted").rglob("*") if path.is_file()]
        assert not [path for path in files if b"servicing" in path.read_bytes()]
        run_lh("doctor", site.server.data_dir)
    run_lh("backups", "restore", tmp_path / "encrypted/backup", tmp_path / "restored")
    with open_site(tmp_path / "restored") as site, cases.connected(site) as client:
        assert cases.exported(client.run_by_id(number)) == export


NAMES = ["Ann Lee", "ann lee", "Bob", "Zoë", "5"]
FILTERS: list[dict[str, Any]] = [
    *({"name": name} for name in [*NAMES, "BOB", "Eve"]),
    *({"salary": salary} for salary in [Decimal("100.5"), Decimal("200.500"), Decimal(7), Range(ge=150), Range(lt=0)]),
    {"person.passport": "P2"},
    {"team": "Team0", "salary": Range(ge=150)},
    {"person.town": "Bonn", "name": "Bob"},
    {"person.town": "Bonn", "salary": Range(le=250)},
]


def test_searches_find_masked_values_as_before(tmp_path: Path, give: Callable[..., None], ledger: Ledger) -> None:
    """The same server without a key is the oracle, for converted runs and for new ones."""

    def hire_all(prefix: str) -> None:
        for number, name in enumerate(NAMES):
            person = Person(["Bonn", "Ulm"][number % 2], f"P{number}")
            client.workflow(hire, key=f"{prefix}{number}")(name, Decimal(f"{number}00.50"), person, f"Team{number % 2}")

    def results() -> list[set[str]]:
        ledger.connect(site.server)
        requests = [
            SearchVariableRequest(wf_spec_name="hire", var_name="name", value=VariableValue(str=it)) for it in NAMES
        ]
        by_contract = [{id.wf_run_id.id for id in ledger.stub.SearchVariable(it).results} for it in requests]
        by_client = [{row.id for row in client.list_runs(hire, variables=it).rows} for it in FILTERS]
        lenient = run_lh("runs", "list", "hire", "--var", "name=BOB", "--ids", address=site.server.address)
        by_title = run_lh("runs", "list", "--title", "TEAM1", "--ids", address=site.server.address)
        return [*by_contract, *by_client, set(lenient.split()), set(by_title.split())]

    with open_site(tmp_path / "data") as site, cases.connected(site) as client:
        deploy(hire)
        hire_all("a")
        expected = results()
        assert expected[0] == {"a0"}
        assert expected[-2:] == [{"a2"}, {"a1", "a3"}]
        site.server.terminate()
        give(key := Key())
        encrypted(site.server.start(), key)
        assert results() == expected
        hire_all("b")
        assert results() == [ids | {id.replace("a", "b") for id in ids} for ids in expected]
