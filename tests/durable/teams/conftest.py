"""Provides an empty server with teams that deploy to it."""

import contextlib
import subprocess
from collections.abc import Iterator
from pathlib import Path

import grpc
import pytest

from littlehorse._connection.admin.client import calls_on
from littlehorse._connection.reads import Call
from littlehorse.client import Client
from littlehorse.testing import Server
from tests.durable.teams.company import Company, started_forker
from tests.support.driver import DEADLINE_SECONDS


@pytest.fixture(scope="package")
def forker() -> Iterator["subprocess.Popen[str]"]:
    with started_forker() as process:
        yield process


@pytest.fixture
def company(forker: "subprocess.Popen[str]", lh_server: Server, tmp_path: Path) -> Iterator[Company]:
    with contextlib.closing(Company(forker, tmp_path, lh_server.address)) as teams:
        yield teams


@pytest.fixture
def client(lh_server: Server) -> Iterator[Client]:
    with Client() as connected:
        yield connected


@pytest.fixture
def call(lh_server: Server) -> Iterator[Call]:
    with grpc.insecure_channel(lh_server.address) as channel:
        yield calls_on(channel, DEADLINE_SECONDS)
