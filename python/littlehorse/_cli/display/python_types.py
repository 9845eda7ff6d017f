"""Shows the inputs of Python workflows and tasks with their annotations, which the stored JSON Schemas describe."""

from __future__ import annotations

import json
from collections.abc import Collection, Mapping

from littlehorse._cli.display.output import Table
from littlehorse._values.schemas.annotations import Schema, annotation_text


def inputs_table(inputs: Schema, masked: Collection[str], defaults: Mapping[str, str]) -> Table:
    """Returns the parameters of a function. `defaults` has those that the schema lacks."""
    table = Table(["INPUT", "TYPE", "DEFAULT"])
    for name, schema in inputs["properties"].items():
        annotation = annotation_text(schema, inputs)
        default = json.dumps(schema["default"], ensure_ascii=False) if "default" in schema else defaults.get(name, "")
        table.rows.append([name, f"{annotation} (masked)", ""] if name in masked else [name, annotation, default])
    return table
