"""Takes each sample over each boundary, and prints what breaks a rule. It runs where the test has installed `shop`."""

import base64
import json
from collections.abc import Callable, Iterator
from inspect import Signature
from typing import Any

from shop.samples import CREDENTIAL, SAMPLES, SECRET  # type: ignore[import-not-found]

from littlehorse._connection.admin.admin_pb2 import ReportExtension
from littlehorse._values.compiled import converter_for
from littlehorse._values.errors import MissingPart
from littlehorse._values.notes.annotations import AnyArgument, is_passable
from littlehorse._values.notes.messages import Unpassable
from littlehorse._values.notes.secrets import has_secret_notes
from littlehorse._values.passing.contents import content_of, read_data
from littlehorse._values.passing.losses import Unstorable
from littlehorse._values.passing.sending import send_content, send_for_display
from littlehorse.durable import task, workflow
from littlehorse.durable.activation.rendering import rendered
from littlehorse.model import ScheduledTask, VariableValue
from littlehorse.worker.calling.exception_details import describe
from littlehorse.worker.checkpoints import values as checkpoint_values
from tests.durable.simulated.runs import Failed, simulate
from tests.durable.simulated.workers import Mode
from tests.durable.values.boundaries import as_argument, as_result

REFUSALS = ("cannot be passed", "has stayed in the task", "has not come with the exception")
stored: list[VariableValue] = []


def store(message: VariableValue) -> VariableValue:
    stored.append(message)
    return VariableValue.FromString(message.SerializeToString())


def as_checkpoint(value: object) -> object:
    message, label = checkpoint_values.encode_checkpoint(value, Any, ScheduledTask())
    return checkpoint_values.restore(json.loads(store(VariableValue(str=json.dumps(label))).str), store(message), Any)


def as_event(value: object) -> object:
    """The annotation of its receiver decides whether a record gets its class."""
    has_fields = is_passable(type(value)) and not isinstance(value, (str, dict))
    return read_data(content_of(store(send_content(value))), type(value) if has_fields else Any, "it")


_ANY = converter_for(Any)
BOUNDARIES: dict[str, Callable[[object], object]] = {
    "argument": lambda value: converter_for(AnyArgument).read(store(as_argument(Any, value))),
    "result": lambda value: _ANY.read_in_workflow(store(as_result(Any, value))),
    "part of a result": lambda value: converter_for(dict).read_in_workflow(store(as_result(dict, {"a": [value]})))["a"][
        0
    ],
    "unannotated result": lambda value: _ANY.read_in_workflow(store(as_result(Signature.empty, value))),
    "run result": lambda value: _ANY.read_in_client(
        store(VariableValue.FromString(_ANY.run_result_writer("it")(value)))
    ),
    "checkpoint": as_checkpoint,
    "event": as_event,
}
SHOWN: dict[str, Callable[[object], VariableValue]] = {
    "progress": send_for_display,
    "variable": rendered,
    "report": lambda value: VariableValue(str=ReportExtension.FromString(describe(KeyError(value))).exception.fields),
}


@task
async def fetch(name: str, raises: bool):  # type: ignore[no-untyped-def]
    if raises:
        raise KeyError("carrier", SAMPLES[name].value)
    return SAMPLES[name].value


@task
async def pause() -> None: ...


def ask(name: str, value: object) -> str:
    from shop import samples

    return repr(samples.SAMPLES[name].ask(value))


@workflow
async def hold(name: str, raises: bool) -> str:
    try:
        value = await fetch(name, raises)
    except KeyError as error:
        value = error.args[1]
    await pause()
    return ASK.call(name, value)


class Asker:
    """Stays an object of the worker, so that the samples are not frozen with the workflow."""

    def __init__(self) -> None:
        self.call = ask
        self.lock = SAMPLES["lock"].value


ASK = Asker()


def encodings(text: str) -> Iterator[bytes]:
    yield from (text.encode(), text.encode().hex().encode())
    for offset in range(3):
        yield base64.b64encode(text[offset:].encode())[:-4]


def leaks() -> Iterator[str]:
    while stored:
        message = stored.pop()
        whole = message.SerializeToString()
        if has_secret_notes(message):
            message.DiscardUnknownFields()
        for text, data in ((CREDENTIAL, whole), (SECRET, message.SerializeToString())):
            if any(encoded in data for encoded in encodings(text)):
                yield f"it has {text}"


def faults(name: str, boundary: str) -> Iterator[str]:
    sample = SAMPLES[name]
    try:
        if boundary in SHOWN:
            store(SHOWN[boundary](sample.value))
            return
        if boundary in BOUNDARIES:
            answer = ask(name, BOUNDARIES[boundary](sample.value))
        else:
            answer = simulate(hold, name, boundary == "exception", mode=Mode.RELOADED)
        if answer != ask(name, sample.value):
            yield f"it answers {answer}"
    except (MissingPart, Unstorable, Unpassable, Failed) as error:
        # An exception brings only the data of its objects, and their classes if the workflow names them.
        must_arrive = sample.must_arrive and (boundary != "exception" or name in ("plain class", "header", "stripe"))
        if must_arrive or not any(refusal in str(error) for refusal in REFUSALS):
            yield f"it raises {error!r}"


def main() -> None:
    boundaries = [*BOUNDARIES, *SHOWN, "held", "exception"]
    for name in SAMPLES:
        for boundary in boundaries:
            for fault in (*faults(name, boundary), *leaks()):
                print(f"{name} as {boundary}: {fault}")
    print(len(SAMPLES) * len(boundaries), "crossings")
