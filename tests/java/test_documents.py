"""Exchanges files, amounts and aliased fields with the unmodified published client for Java."""

import os
import subprocess
from decimal import Decimal
from pathlib import Path

import pytest
from pydantic import BaseModel, ConfigDict
from pydantic.alias_generators import to_camel

from littlehorse.testing import Server
from tests.durable.background_workers import served
from tests.interfaces.document_programs import Document, await_document, notarize, stamp
from tests.java.test_published_java_client import QUICK, packages

__all__ = ["packages"]

FILES = [b"%PDF-1.7\n\xe2\xe3", b"test"]


class UndeclaredDocument(BaseModel):
    """A model that does not write its aliases by itself."""

    model_config = ConfigDict(alias_generator=to_camel, populate_by_name=True)

    file_name: str
    file_content: bytes
    total_amount: Decimal


@pytest.mark.slow
def test_java_exchanges_documents_with_workflows_and_jobs(
    packages: Path, request: pytest.FixtureRequest, tmp_path: Path
) -> None:
    """03/E-6301, E-6302, E-6303, E-6307."""
    environment = {name: value for name, value in os.environ.items() if not name.startswith("LHC_")}
    with Server() as server:
        settings = tmp_path / "client.properties"
        settings.write_text("".join(f"{name}={value}\n" for name, value in server.settings.items()))
        command = ["java", *QUICK, "-cp", f"{packages}/*", str(Path(__file__).with_name("Notary.java")), str(settings)]
        started = []

        def start() -> None:
            java = subprocess.Popen(command, text=True, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
            started.append(java)
            request.addfinalizer(java.kill)
            assert java.stdout.readline() == "registered\n"

        with served(server, notarize, await_document, prepare=start) as client:
            total = Decimal("19.900000000000000001")
            for file in FILES:
                fields = {"fileName": "deed", "fileContent": file, "totalAmount": Decimal("19.90")}
                stamped = Document(fileName="stamped-deed", fileContent=file[::-1], totalAmount=total)
                assert client.start(notarize, Document(**fields)).result(timeout=100) == stamped
                assert client.run_task(stamp, Document(**fields)).result(timeout=100) == stamped
                by_name = client.run_task("stamp", UndeclaredDocument(**fields)).result(Document, timeout=100)
                assert by_name == stamped
            printed, _ = started[0].communicate("".join(f"{file.hex()}\n" for file in FILES), timeout=100)
    expected = [(f"stamped-deed {file[::-1].hex()} {total}", f"deed {file.hex()} 19.90") for file in FILES]
    assert printed.splitlines() == [line for lines in expected for line in lines]
