"""Prints what this build compiles from the programs in the current folder.

    python dump.py [--whole] [--forms] [--earlier-rules] PATH...

A path is a module's file, or the folder of a project whose module is `flows`. Each workflow gets a line with the
digests of its parts; with `--whole`, the parts themselves follow, for a comparison with `diff`. This file imports
nothing of `tests`, because the programs have a package of that name.

The parts are those of the oldest variant. With `--forms`, they are those that a deployment stores, and the line also
has `form=CODE/DATA` for every variant that a worker accepts as its own. With `--earlier-rules`, the deployment
finds the same code from a release up to 0.4.0, and keeps its rules (03/E-6450).
"""

import argparse
import copy
import hashlib
import importlib
import json
import sys
from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from types import ModuleType
from typing import TYPE_CHECKING

from google.protobuf.json_format import MessageToDict

from littlehorse.durable import CompileError, WorkflowDefinition

if TYPE_CHECKING:
    from littlehorse.durable.compiler.pipeline import CompiledWorkflow
    from littlehorse.durable.format.own_code import OwnCode


def variants_of(code: "OwnCode") -> Sequence["OwnCode"]:
    """Returns the variants of a workflow's code. This file also runs under 0.3.0 and earlier, which have `forms`."""
    return code.variants if hasattr(type(code), "variants") else code.forms


def oldest_variant(definition: WorkflowDefinition[..., object]) -> "CompiledWorkflow":
    """Compiles a workflow as a59bcc16 did."""
    compiled = definition.compile()
    earlier = getattr(compiled.code, "earlier", None)
    if earlier is not None:  # its workers serve that variant too
        from littlehorse.durable.compiler.frozen_workflow import FreezingChoices
        from littlehorse.durable.compiler.pipeline import apply_passes

        compiled = replace(
            apply_passes(definition, FreezingChoices(goes_by_folders=True)), code=variants_of(earlier)[-1]
        )
    return compiled


def with_earlier_rules(compiled: "CompiledWorkflow") -> "CompiledWorkflow":
    """Returns a workflow with the schemas that a deployment stores if a release up to 0.4.0 has deployed its code."""
    from littlehorse._definitions.spec_schemas import schemas_of, set_schemas
    from littlehorse.durable.deploying.registration import keep_earlier_rules

    request = copy.deepcopy(compiled.request)
    schemas = schemas_of(request)
    keep_earlier_rules(schemas)
    set_schemas(request, schemas)
    return replace(compiled, request=request)


def served_variants(compiled: "CompiledWorkflow") -> list[str]:
    """Returns the digests of the versions that a worker without a key executes."""
    assert compiled.code is not None
    return [
        f"form={variant.bundle.code_digest[:12]}/{variant.bundle.data_digest[:12]}"
        for variant in variants_of(compiled.code)
    ]


def parts_of(compiled: "CompiledWorkflow") -> dict[str, object]:
    """Returns what a deployment of a workflow stores, as JSON."""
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


def lines_of(path: str, module: ModuleType, options: argparse.Namespace) -> Iterator[str]:
    """Yields the output for the workflows that a module defines."""
    for name, definition in list(vars(module).items()):
        if not isinstance(definition, WorkflowDefinition) or definition.function.__module__ != module.__name__:
            continue
        try:
            compiled = definition.compile() if options.forms else oldest_variant(definition)
        except CompileError:  # no run depends on it, and a later release may accept it
            continue
        if options.earlier_rules:
            compiled = with_earlier_rules(compiled)
        texts = {part: json.dumps(value, indent=1, sort_keys=True) for part, value in parts_of(compiled).items()}
        if options.forms:
            del texts["lines"]  # no digest covers them
        digests = [f"{part}={hashlib.sha256(text.encode()).hexdigest()[:12]}" for part, text in texts.items()]
        if options.forms:
            digests += served_variants(compiled)
        yield f"{path}:{name} {' '.join(digests)}"
        if options.whole:
            yield from texts.values()
        if options.whole and options.forms:
            for variant in variants_of(compiled.code)[1:]:
                yield json.dumps([variant.bundle.code, variant.bundle.data], indent=1, sort_keys=True)


def dump(path: str, options: argparse.Namespace) -> None:
    """Prints the output for a module or a project."""
    if path.endswith(".py"):
        module = importlib.import_module(path.removesuffix(".py").replace("/", "."))
        print(*lines_of(path, module, options), sep="\n")
        return
    folder = str(Path(path).absolute())
    sys.path.insert(0, folder)
    print(*lines_of(path, importlib.import_module("flows"), options), sep="\n")
    sys.path.remove(folder)
    for name, module in list(sys.modules.items()):
        if any(folder in str(vars(module).get(place)) for place in ("__file__", "__path__")):
            del sys.modules[name]


if __name__ == "__main__":
    sys.path[0] = str(Path.cwd())
    parser = argparse.ArgumentParser()
    parser.add_argument("--whole", action="store_true")
    parser.add_argument("--forms", action="store_true")
    parser.add_argument("--earlier-rules", action="store_true")
    parser.add_argument("paths", nargs="+")
    arguments = parser.parse_args()
    for program in arguments.paths:
        dump(program, arguments)
