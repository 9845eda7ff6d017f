"""Prints what this build compiles from the programs in the current folder.

    python dump.py [--whole] PATH...

A path is a module's file, or the folder of a project whose module is `flows`. Each workflow gets a line with the
digests of the parts that a deployment stores; with `--whole`, the parts themselves follow, for a comparison with
`diff`. This file imports nothing of `tests`, because the programs have a package of that name.
"""

import argparse
import hashlib
import importlib
import json
import sys
from collections.abc import Iterator
from pathlib import Path
from types import ModuleType
from typing import TYPE_CHECKING

from google.protobuf.json_format import MessageToDict

from littlehorse.durable import CompileError, WorkflowDefinition

if TYPE_CHECKING:
    from littlehorse.durable.compiler import CompiledWorkflow


def parts_of(compiled: "CompiledWorkflow") -> dict[str, object]:
    """Returns what a deployment of a workflow stores, as JSON, except for what makes no version."""
    assert compiled.code is not None
    assert compiled.source is not None
    bundle = compiled.code.bundle
    source = MessageToDict(compiled.source)
    source.pop("formDescriptions", None)
    return {
        "code": bundle.code,
        "data": bundle.data,
        "wf_spec": compiled.request.SerializeToString(deterministic=True).hex(" ", 32).split(),
        "source": source,
        "definitions": [request.SerializeToString(deterministic=True).hex() for request in compiled.definitions],
    }


def lines_of(path: str, module: ModuleType, is_whole: bool) -> Iterator[str]:
    """Yields the output for the workflows that a module defines, unless the compiler refuses them."""
    for name, definition in list(vars(module).items()):
        if not isinstance(definition, WorkflowDefinition) or definition.function.__module__ != module.__name__:
            continue
        try:
            compiled = definition.compile()
        except CompileError:
            continue
        texts = {part: json.dumps(value, indent=1, sort_keys=True) for part, value in parts_of(compiled).items()}
        digests = [f"{part}={hashlib.sha256(text.encode()).hexdigest()[:12]}" for part, text in texts.items()]
        yield f"{path}:{name} {' '.join(digests)}"
        if is_whole:
            yield from texts.values()


def dump(path: str, is_whole: bool) -> None:
    """Prints the output for a module or a project."""
    if path.endswith(".py"):
        module = importlib.import_module(path.removesuffix(".py").replace("/", "."))
        print(*lines_of(path, module, is_whole), sep="\n")
        return
    folder = str(Path(path).absolute())
    sys.path.insert(0, folder)
    print(*lines_of(path, importlib.import_module("flows"), is_whole), sep="\n")
    sys.path.remove(folder)
    for name, module in list(sys.modules.items()):
        if any(folder in str(vars(module).get(place)) for place in ("__file__", "__path__")):
            del sys.modules[name]


if __name__ == "__main__":
    sys.path[0] = str(Path.cwd())
    parser = argparse.ArgumentParser()
    parser.add_argument("--whole", action="store_true")
    parser.add_argument("paths", nargs="+")
    arguments = parser.parse_args()
    for program in arguments.paths:
        dump(program, arguments.whole)
