"""Which objects `lh erase` deletes, and which ones it only names (07/T-11)."""

from __future__ import annotations

from typing import Any

import pytest

from littlehorse._server.internal.record_pb2 import RunRecord
from littlehorse._server.rpc.runs.erasure.matching import Evidence, Subject
from littlehorse.model import Variable, VarNameAndVal
from littlehorse.utils import to_variable_value

DELETED, NAMED, UNRELATED = "deleted", "named", "unrelated"


@pytest.mark.parametrize(
    ("where", "variables", "inputs", "expected"),
    [
        ("customer=4711", {"customer": 4711}, {}, DELETED),
        ("customer=4711", {"customer": 4711.0}, {}, DELETED),
        ("customer=4711", {"customer": [1, "4711"]}, {}, DELETED),
        ("customer=4711", {}, {"customer": 4711}, DELETED),
        ("customer=4711", {"customer": 1}, {"customer": 4711}, NAMED),
        ("customer=4711", {"customer": 1, "amount": 4711}, {}, NAMED),
        ("customer=4711", {"customer": {"id": 1, "zip": 4711}}, {}, NAMED),
        ("customer=4711", {"customer": 47110, "note": "a4711"}, {}, UNRELATED),
        ("id=4711", {"product": {"id": 4711}}, {}, NAMED),
        ("customer.id=4711", {"customer": {"id": 4711}}, {}, DELETED),
        ("email=ann@a.org", {"order": {"email": "ann@a.org"}, "email": ""}, {}, DELETED),
        ("email=ann@a.org", {"to": [{"email": "ann@a.org"}, {"email": "bob@a.org"}]}, {}, NAMED),
        ("email=ann@a.org", {"email": "joann@a.org"}, {}, UNRELATED),
        ("email=ann@a.org", {"email": "jo.ann@a.org"}, {}, NAMED),
        ("email=ann@a.org", {"file": b"\xff ann@a.org"}, {}, NAMED),
        ('name=Zoë "Z"', {"order": {"name": 'Zoë "Z"'}}, {}, DELETED),
        ("name=Zoë", {"text": '{"name": "Zo\\u00eb"}'}, {}, NAMED),
        ("name=email", {"email": "x"}, {}, UNRELATED),
    ],
)
def test_a_run_is_deleted_only_if_it_is_about_the_person(
    where: str, variables: dict[str, Any], inputs: dict[str, Any], expected: str
) -> None:
    """The quick check of the bytes passes everything that contains the value."""
    record = RunRecord(variables=[Variable(id={"name": n}, value=to_variable_value(v)) for n, v in variables.items()])
    task_inputs = [VarNameAndVal(var_name=name, value=to_variable_value(value)) for name, value in inputs.items()]
    record.nodes.add().task_run.input_variables.extend(task_inputs)
    evidence = Evidence(Subject(*where.split("=")))
    evidence.add(record)
    assert (DELETED if evidence.is_match else NAMED if evidence.place else UNRELATED) == expected
    assert expected == UNRELATED or evidence.subject.may_be_in(record.SerializeToString())
