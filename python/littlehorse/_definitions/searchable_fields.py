"""Names the fields of records by which runs can be searched, such as `order.customer.email` (07/E-2613)."""

from __future__ import annotations

from typing import NamedTuple

from littlehorse.model import WfSpec


class SearchableField(NamedTuple):
    """A variable of the entrypoint thread, and the keys that lead to a value in its JSON."""

    variable: str
    keys: tuple[str, ...]

    @property
    def index_name(self) -> str:
        """The name that SearchVariable and the index have for it (07/V-2.7)."""
        return ".".join([f"{self.variable}_$", *self.keys])


def searchable_fields(wf_spec: WfSpec) -> dict[str, SearchableField]:
    """Returns the fields by the names that filters use."""
    thread = wf_spec.thread_specs.get(wf_spec.entrypoint_thread_name)
    found = {}
    for variable in thread.variable_defs if thread else ():
        name = variable.var_def.name
        for index in variable.json_indexes:
            if index.field_path.startswith("$."):
                keys = tuple(index.field_path.split(".")[1:])
                found[".".join([name, *keys])] = SearchableField(name, keys)
    return found
