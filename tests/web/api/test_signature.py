"""Versions of earlier releases have a signature in their source, which the server does not check values against.

`signatures.json` has schemas that such a release has written.
"""

import json
from pathlib import Path
from typing import Any
from uuid import UUID

import httpx
import jsonschema
import pydantic
import pytest
from pydantic.alias_generators import to_camel

from littlehorse._cli.main import main
from littlehorse._connection.admin.admin_pb2 import WfSpecSource
from littlehorse._definitions.spec_extensions import use_python_rules
from littlehorse._definitions.workflow_source import put_source
from littlehorse._values.converter import ValueMismatch
from littlehorse.client.catalog.readers import reader_of
from littlehorse.workflow import Workflow, WorkflowThread
from tests.support.driver import ServerProcess
from tests.web.api.conftest import config_of, ok, problem
from tests.web.dashboard.conftest import Browser
from tests.web.dashboard.test_forms import submit

RECORDED = json.loads(Path(__file__).with_name("signatures.json").read_text())
TICKET = {"id": str(UUID(int=1)), "created": "2026-01-01T00:00:00+00:00", "total": 1}
CASES = [
    ("enum", [1], [2, True, "1", [1]]),
    ("literal", ["a", 1, None], ["b", True]),
    ("typed dict", [{"a": 1}, {"a": 1, "b": ""}], [{}, {"a": 1, "c": 1}]),
    ("computed defaults", [TICKET], [{k: v for k, v in TICKET.items() if k != name} for name in TICKET]),
    ("model", [{"count": 1}, {"count": 1, "name": "ab"}], [{"count": 0}, {"count": 1, "name": "abc"}, {"Count": 1}]),
    ("optional", [1, None], ["1"]),
    ("row", [[1, "a"]], [[1], [1, "a", 2], ["a", 1]]),
    ("set", [[1, 2]], [[1, 1], [None]]),
    ("enum keys", [{"1": True}], [{"2": True}, {"1": 1}]),
    ("number keys", [{"-1": [None]}], [{"01": 1}, {"a": 1}]),
    ("union", [[1], "a"], [["a"], 1]),
    ("bytes", ["", "aGk="], ["aGk", "a b="]),
]


@pytest.mark.parametrize(("name", "valid", "invalid"), CASES)
def test_reader_and_validator_agree(name: str, valid: list[Any], invalid: list[Any]) -> None:
    """The validator is the library jsonschema."""
    schema = RECORDED[name]
    jsonschema.Draft202012Validator.check_schema(schema)
    validator, read = jsonschema.Draft202012Validator(schema), reader_of(schema)
    for data in valid:
        validator.validate(data)
        validator.validate(read(data))
    for data in invalid:
        assert not validator.is_valid(data)
        with pytest.raises(ValueMismatch):
            read(data)


class Invoice(pydantic.BaseModel):
    """Has each kind of alias."""

    model_config = pydantic.ConfigDict(alias_generator=to_camel)

    discount_cents: int = 0
    sender: str = pydantic.Field("", validation_alias=pydantic.AliasChoices("from", "by"))
    last: int = pydantic.Field(0, validation_alias=pydantic.AliasPath("lines", -1, "id"))
    note: str = pydantic.Field("", serialization_alias="text")


class Refund(pydantic.BaseModel):
    """Differs from an invoice by a field that has an alias."""

    refund_id: str = pydantic.Field(alias="refundId")


@pytest.mark.parametrize(
    "payload",
    [
        {"discountCents": 500, "other": 1},
        {"discount_cents": 1},
        {"discount_cents": 1, "discountCents": 2},
        {"by": "b", "from": "a"},
        {"by": "b", "text": "c"},
        {"lines": [{"id": 1}, {"id": 2}]},
        {"lines": [], "last": 3},
        {"lines": "text"},
        {"refundId": "r"},
    ],
)
def test_a_payload_is_read_by_aliases_as_pydantic_does(payload: dict[str, Any]) -> None:
    """As an unknown field, the value would be dropped, and the run would get the default."""
    expected = pydantic.TypeAdapter(Invoice | Refund).validate_python(payload, by_alias=True, by_name=True)
    assert reader_of(RECORDED["aliases"], drops_unknown=True)(payload) == expected.model_dump()


def test_readers_return_the_stored_form() -> None:
    """Constant defaults are added, and a union keeps the class of a number."""
    assert reader_of(RECORDED["computed defaults"])(TICKET) == TICKET | {"price": "1.50"}
    assert repr(reader_of(RECORDED["numbers"])([1, 1.5])) == "[1, 1.5]"


def earlier(thread: WorkflowThread) -> None:
    """Has the variables that a compiler has made of the signature, and a hidden one."""
    thread.declare_str("mode").required()
    thread.declare_json_obj("line").required()
    thread.declare_int("_group", 0)
    thread.complete(thread.declare_json_obj("reference").required())


def test_every_entrance_checks_such_a_version(
    api: httpx.Client, shop: ServerProcess, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """03/E-1278: the HTTP API, the start form and `lh`."""
    request = Workflow("earlier", earlier).compile()
    use_python_rules(request)
    with config_of(shop) as config:
        put_source(
            config, config.stub().PutWfSpec(request).id, WfSpecSource(signature=json.dumps(RECORDED["workflow"]))
        )
    path, body = "/workflows/earlier/runs", {"mode": "live", "line": {"price": "1.50"}, "reference": 7}
    start = ok(api.get("/openapi.json?prefix=earlier"))["paths"][path]["post"]
    assert start["requestBody"]["content"]["application/json"]["schema"]["properties"].keys() == body.keys()
    assert ok(api.post(f"{path}?wait=50", json=body), 201)["result"] == 7
    assert "mode must be one of" in problem(api.post(path, json=body | {"mode": "Live"}), 422)
    texts = {"mode": "live", "line": '{"price": "a"}', "reference/": "0", "reference/0": "7"}
    refused = submit(Browser(str(api.base_url)), "RunWf", {"wfSpecName": "earlier"}, texts=texts)
    assert refused.json["fields"]["line"].startswith("price must be a decimal number")
    host, _, port = shop.address.rpartition(":")
    monkeypatch.setenv("LHC_API_HOST", host)
    monkeypatch.setenv("LHC_API_PORT", port)
    command = ["runs", "start", "earlier", "--var", 'line={"price": "1"}', "--var", "reference=a", "--var"]
    assert (main([*command, "mode=live"]), main([*command, "mode=Live"])) == (0, 1)
    assert 'Invalid value of mode: it must be one of "dry-run", "live".' in capsys.readouterr().err
