"""The page of a run shows a file by its name and its size."""

import base64
import json

import pytest

from littlehorse._runs.story.model import NamedValue
from littlehorse._web.dashboard.views.run import _variable
from littlehorse.model import VariableValue

CONTENT = base64.b64encode(bytes(2000)).decode()


@pytest.mark.parametrize(("content", "is_file"), [(CONTENT, True), ("okay", False), ("some words " * 20, False)])
def test_a_file_is_named_and_begins_no_correction(content: str, is_file: bool) -> None:
    value = VariableValue(json_obj=json.dumps({"name": "offer.pdf", "content": content}))
    shown = json.loads(json.dumps(_variable(NamedValue("offer", value))))["value"]
    assert (shown["text"] == "offer.pdf (2,000 bytes)", "isCut" in shown) == (is_file, is_file)
