"""The document is valid OpenAPI 3.1, has the types of each workflow, and describes what the API does."""

import json
import os
import re
import subprocess
import sys
from pathlib import Path
from typing import Any

import httpx
import openapi_spec_validator
import pytest

from tests.web.api.conftest import ok

# Waiting would only cost time, and an unknown tenant would end most requests before their operation.
FIXED = '[parameters]\n"query.wait" = 0\n"header.Tenant-Id" = "default"\n'
# A request that fits the document can still have the key of another request, or a bookmark of no search. Only the
# operations with a bookmark may answer 400.
MAY_NOT_FIT = """
[checks.positive_data_acceptance]
expected-statuses = ["2xx", "401", "403", "404", "409", "422"]

[[operations]]
include-operation-id-regex = "search|list_runs|list_thrown_events|get_calls|get_log|export_"
checks.positive_data_acceptance.expected-statuses = ["2xx", "400", "401", "403", "404"]
"""


def test_each_workflow_has_typed_routes(api: httpx.Client) -> None:
    """With the classes of a Python workflow, which the contract lacks."""
    document = ok(api.get("/openapi.json"))
    openapi_spec_validator.validate(document)
    start, schemas = document["paths"]["/workflows/checkout/runs"]["post"], document["components"]["schemas"]
    inputs = start["requestBody"]["content"]["application/json"]["schema"]
    assert (inputs["required"], inputs["properties"]["count"]["default"]) == (["customer", "order"], 1)
    assert inputs["properties"]["order"] == {"$ref": "#/components/schemas/checkout.Order"}
    assert schemas["checkout.Order"]["properties"]["day"] == {"type": "string", "format": "date"}
    assert schemas["checkout.Line"]["properties"]["size"] == {"enum": ["s", "l"], "default": "s"}
    result = start["responses"]["201"]["content"]["application/json"]["schema"]["properties"]["result"]
    assert result == {"$ref": "#/components/schemas/checkout.result.Order"}
    assert {"name": "checkout", "description": "Takes an order."} in document["tags"]
    assert [tag["name"] for tag in ok(api.get("/openapi.json?prefix=pa"))["tags"]] == ["parcel", "pay"]


def test_each_record_has_a_name_of_its_own(api: httpx.Client) -> None:
    """Generators name a class by its title, else by its key, and omit the routes of a second one with that name."""
    schemas = ok(api.get("/openapi.json"))["components"]["schemas"]
    names = [schema.get("title", key) for key, schema in schemas.items()]
    assert {"checkout.Order", "checkout.result.Order"} <= schemas.keys()
    assert sorted(names) == sorted(set(names))


def test_the_manual_has_the_statuses_of_the_document(api: httpx.Client, repository: Path) -> None:
    """405 belongs to no operation."""
    page = (repository / "docs/spec/11-interfaces.md").read_text("utf-8")
    rows = re.findall(r"^\| ([0-9, ]+) \|", page, re.MULTILINE)
    responses = ok(api.get("/openapi.json"))["paths"]["/runs/{run}"]["get"]["responses"]
    assert set(", ".join(rows).split(", ")) - {"405"} == responses.keys() - {"200"}


def run_schemathesis(document: dict[str, Any], config: str, folder: Path, *arguments: str) -> None:
    """Runs all checks with a fixed seed, unless LH_TEST_SEED names another."""
    (folder / "schemathesis.toml").write_text(config)
    (folder / "openapi.json").write_text(json.dumps(document))
    command = [str(Path(sys.executable).with_name("schemathesis")), "run", "openapi.json", "--checks", "all"]
    command += ["--url", document["servers"][0]["url"], "--suppress-health-check", "all"]
    command += ["--seed", os.environ.get("LH_TEST_SEED", "1"), *arguments]
    done = subprocess.run(
        command, cwd=folder, env=os.environ | {"no_proxy": "127.0.0.1"}, capture_output=True, text=True
    )
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.slow
@pytest.mark.timeout(400)
def test_generated_inputs_are_accepted_exactly_if_they_fit(api: httpx.Client, tmp_path: Path) -> None:
    """For the workflows with the most types. Without keys and tenants, nothing else can refuse a start."""
    document = ok(api.get("/openapi.json"))
    paths = [f"/workflows/{name}/runs" for name in ("checkout", "times", "typed")]
    document["paths"] = {path: {"post": document["paths"][path]["post"] | {"parameters": []}} for path in paths}
    run_schemathesis(document, "", tmp_path, "--phases", "fuzzing", "--max-examples", "15")


@pytest.mark.slow
def test_generated_requests_find_no_deviation(api: httpx.Client, tmp_path: Path) -> None:
    """All general routes and those of two workflows. Following a run that waits would never end."""
    skipped = ("--exclude-operation-id-regex", r"^(follow_run|(?!pay\.|typed\.).*\..*)$")
    arguments = (*skipped, "--phases", "coverage,fuzzing", "--max-examples", "10")
    run_schemathesis(ok(api.get("/openapi.json")), FIXED + MAY_NOT_FIT, tmp_path, *arguments)
