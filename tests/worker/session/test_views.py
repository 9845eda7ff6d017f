"""The views through which a worker reads and writes messages have the wire format of those messages."""

import re
from pathlib import Path

import pytest
from google.protobuf.descriptor import Descriptor, FieldDescriptor

from littlehorse import model
from littlehorse._connection.admin import admin_pb2, worker_views_pb2

ORIGINALS = {
    "SessionNews": admin_pb2.WorkerSessionResponse,
    "StreamNews": admin_pb2.PollStreamResponse,
    "TaskDelivery": model.PollTaskResponse,
    "DeliveredTask": model.ScheduledTask,
    "TaskPreview": model.ScheduledTask,
    "MergedInputs": model.VarNameAndVal,
    "MergedValues": model.VariableValue,
    "EncodedReport": model.ReportTaskRun,
}
DELIMITED = (FieldDescriptor.TYPE_BYTES, FieldDescriptor.TYPE_STRING, FieldDescriptor.TYPE_MESSAGE)


def added_fields(repository: Path, message: Descriptor, types: str) -> dict[str, int]:
    """Returns the numbers of the fields of these types that our server adds to a message of the contract."""
    source = (repository / "rust/lh_proto/build.rs").read_text()
    found = re.findall(rf'\("{message.name}", "(\w+)", (\d+), Type::(?:{types})\)', source)
    return {name: int(number) for name, number in found}


@pytest.mark.parametrize("name", worker_views_pb2.DESCRIPTOR.message_types_by_name)
def test_a_view_has_fields_of_its_message(name: str, repository: Path) -> None:
    original = ORIGINALS[name].DESCRIPTOR
    for field in getattr(worker_views_pb2, name).DESCRIPTOR.fields:
        if (own := original.fields_by_name.get(field.name)) is None:
            types = {FieldDescriptor.TYPE_BOOL: "Bool", **dict.fromkeys(DELIMITED, "String|Bytes")}[field.type]
            assert added_fields(repository, original, types)[field.name] == field.number
            continue
        is_merged = field.message_type is worker_views_pb2.MergedInputs.DESCRIPTOR
        assert (field.number, field.is_repeated or is_merged) == (own.number, own.is_repeated)
        assert field.type == own.type or (field.type == FieldDescriptor.TYPE_BYTES and own.type in DELIMITED)
        if field.message_type is not None and field.message_type is not own.message_type:
            assert ORIGINALS[field.message_type.name].DESCRIPTOR is own.message_type


def test_a_preview_has_both_inputs_and_gives_the_rest_of_its_task_back() -> None:
    task = model.ScheduledTask(
        task_run_id={"wf_run_id": {"id": "order-7"}},
        task_def_id={"name": "step"},
        source={"wf_spec_id": {"name": "order", "revision": 3}},
        variables=[{"value": {"str": "header"}}, {"value": {"bytes": b"request"}, "masked": True}],
    )
    preview = worker_views_pb2.TaskPreview.FromString(task.SerializeToString())
    assert (preview.variables.value.str, preview.variables.value.bytes) == ("header", b"request")
    del task.variables[0]
    assert model.ScheduledTask.FromString(preview.SerializeToString()) == task
