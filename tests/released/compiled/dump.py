"""Prints what this build compiles from the programs in the current folder.

    python dump.py [--whole] PATH...

A path is a module's file, or the folder of a project whose module is `flows`. Each workflow gets a line with the
digests of its parts; with `--whole`, the parts themselves follow, for a comparison with `diff`. This file imports
nothing of `tests`, because the programs have a package of that name.
"""

import hashlib
import importlib
import json
import sys
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from types import ModuleType

from google.protobuf.json_format import MessageToDict

from littlehorse.durable import CompileError, WorkflowDefinition


def parts_of(definition: WorkflowDefinition[..., object]) -> dict[str, object]:
    """Returns what a deployment of a workflow stores, as JSON."""
    compiled = definition.compile()
    earlier = getattr(compiled.code, "earlier", None)
    if earlier is not None:  # its workers serve that form too
        from littlehorse.durable.compiler.frozen_workflow import FreezingChoices
        from littlehorse.durable.compiler.pipeline import apply_passes

        compiled = replace(apply_passes(definition, FreezingChoices(goes_by_folders=True)), code=earlier.forms[-1])
    assert compiled.code is not None
    assert compiled.source is not None
    bundle = compiled.code.bundle
    source = MessageToDict(compiled.source)
    source.pop("formDescriptions", None)  # later releases add these; they are in no digest and make no version
    return {
        "code": bundle.code,
        "data": bundle.data,
        "lines": bundle.lines,
        "wf_spec": compiled.request.SerializeToString(deterministic=True).hex(" ", 32).split(),
        "source": source,
        "definitions": [request.SerializeToString(deterministic=True).hex() for request in compiled.definitions],
    }


def lines_of(path: str, module: ModuleType, is_whole: bool) -> Iterator[str]:
    """Yields the output for the workflows that a module defines."""
    for name, definition in list(vars(module).items()):
        if not isinstance(definition, WorkflowDefinition) or definition.function.__module__ != module.__name__:
            continue
        try:
            parts = parts_of(definition)
        except CompileError:  # no run depends on it, and a later release may accept it
            continue
        texts = {part: json.dumps(value, indent=1, sort_keys=True) for part, value in parts.items()}
        digests = (f"{part}={hashlib.sha256(text.encode()).hexdigest()[:12]}" for part, text in texts.items())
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
    for argument in sys.argv[1:]:
        if argument != "--whole":
            dump(argument, is_whole="--whole" in sys.argv)
