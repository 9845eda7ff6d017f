"""Requests of clients of LittleHorse 1.4 lose nothing silently."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import grpc
import pytest
from google.protobuf.message import Message

from littlehorse import model
from littlehorse.workflow import Workflow
from tests.support.driver import ServerProcess, eventually


@pytest.fixture(scope="module")
def served(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[ServerProcess, Any]]:
    """A server, and its stub."""
    server = ServerProcess(tmp_path_factory.mktemp("later") / "data", "--health", "off", "--dashboard", "off")
    try:
        with grpc.insecure_channel(server.start()) as channel:
            yield server, model.LittleHorseStub(channel)
    finally:
        server.kill()


def add_field(message: Message, number: int) -> None:
    """Adds a field with a number below 16 that the contract does not have."""
    message.MergeFromString(bytes([number << 3 | 2, 3, 0x0A, 1]) + b"x")


def requests() -> Iterator[tuple[str, Message, Message, int]]:
    """Yields an RPC, its request, and the message and number of a field of LittleHorse 1.4."""
    for number in (4, 5):
        form = model.PutUserTaskDefRequest(name="form")
        yield "PutUserTaskDef", form, form, number
    answers = model.CompleteUserTaskRunRequest(user_id="ann", results={"a": model.VariableValue(str="b")})
    yield "CompleteUserTaskRun", answers, answers, 4
    draft = model.SaveUserTaskRunProgressRequest(user_id="ann", policy="IGNORE_CLAIM")
    yield "SaveUserTaskRunProgress", draft, draft, 5
    struct = model.PutStructDefRequest(name="answer")
    yield "PutStructDef", struct, struct.struct_def.fields["a"], 5
    task = model.PutTaskDefRequest(name="inline")
    yield "PutTaskDef", task, task.input_vars.add(name="a").type_def.inline_struct_def.fields["a"], 5
    spec = Workflow("ask", lambda thread: thread.assign_user_task("form", user_id="ann") and None).compile()
    [node] = [it for it in spec.thread_specs["entrypoint"].nodes.values() if it.HasField("user_task")]
    yield "PutWfSpec", spec, node.user_task, 8


def test_features_are_refused_by_their_names(served: tuple[ServerProcess, Any]) -> None:
    """The error names the feature, and nothing is registered."""
    _, stub = served
    for rpc, request, part, number in requests():
        add_field(part, number)
        with pytest.raises(grpc.RpcError) as refused:
            getattr(stub, rpc)(request)
        assert refused.value.code() is grpc.StatusCode.UNIMPLEMENTED, rpc
        feature = "OneOf groups" if rpc in ("PutStructDef", "PutTaskDef") else "user tasks whose result is a Struct"
        assert f"does not support {feature}" in refused.value.details()
        assert f"field {number} of {part.DESCRIPTOR.name}" in refused.value.details()
    assert not stub.SearchUserTaskDef(model.SearchUserTaskDefRequest(name="form")).results


def test_other_fields_are_logged_once(served: tuple[ServerProcess, Any]) -> None:
    """The definitions are registered without their effect."""
    server, stub = served
    for name, number in (("first", 14), ("second", 14), ("third", 15)):
        request = model.PutTaskDefRequest(name=name)
        variable = request.input_vars.add(name="a", type_def=model.TypeDefinition(primitive_type="STR"))
        add_field(variable, number)
        assert stub.PutTaskDef(request).id.name == name
    eventually(lambda: "field 15 of VariableDef" in server.log(), "the last field is logged")
    assert server.log().count("PutTaskDef has field 14 of VariableDef") == 1
