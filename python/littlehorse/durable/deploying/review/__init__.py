"""Shows an operator the code and the constants that a signature of a stored version vouches for (03/E-2452).

Signing a version lets workers execute it, so the operator must see what it really does. The server also stores the
source text of a version, but no digest covers that text, and a deployer can store any text beside any code. This
package therefore recovers the source from the syntax trees that workers execute. It never executes them itself.

| File | Contents |
|---|---|
| `units.py` | the globals and the definitions of each module |
| `constants.py` | the text of a stored value |
| `definitions.py`, `control_flow.py`, `temporaries.py` | reverse the lowering of a function |
"""

from __future__ import annotations

import contextlib
import importlib
import inspect
from collections import defaultdict
from collections.abc import Iterator

from littlehorse.durable.analysis.sources import LIBRARY, Project
from littlehorse.durable.compiler.bundling import store_code
from littlehorse.durable.compiler.freezing.freezer import Freezer
from littlehorse.durable.compiler.freezing.unit_table import Revisions
from littlehorse.durable.compiler.spec.call_sites import CallSites
from littlehorse.durable.compiler.spec.signing_calls import find_signing_calls
from littlehorse.durable.deploying.review.constants import plain_name
from littlehorse.durable.deploying.review.units import FROM_WORKER, Paragraph, Units
from littlehorse.durable.format.bundle import Bundle, digests_in
from littlehorse.durable.library import primitives


def verified(header: str, stored: bytes) -> Bundle:
    """Parses a stored bundle. Raises ValueError unless it has the digests that `header` names."""
    bundle = Bundle.from_bytes(stored)
    if (bundle.code_digest, bundle.data_digest) != digests_in(header):
        raise ValueError("it does not match the digests in its WfSpec")
    return bundle


def stored_values(bundle: Bundle) -> Iterator[str]:
    """Yields a line for each constant that the deploying machine has computed."""
    units = Units(bundle.code["units"], bundle.code["namespaces"], bundle.data)
    for entry, rows in bundle.data.items():
        yield f"{units.name_of(entry)} = {units.constant(rows)}"


def listing(bundle: Bundle) -> Iterator[str]:
    """Yields the source of a version line by line, grouped by module.

    Frozen code from the SDK's library is left out if it equals that of this SDK.
    """
    code = bundle.code
    units = Units(code["units"], code["namespaces"], bundle.data)
    trusted = _own_library(bundle)
    by_module: dict[str, list[str]] = defaultdict(list)
    for paragraph in dict.fromkeys(units.paragraphs()):
        if paragraph not in trusted:
            by_module[paragraph.module].append(paragraph.text)
    yield f"# A run calls {units.name_of(code['main'])}: {units.constant(code['signature'])}"
    if code["types"]:
        types = (f"{plain_name(name)}: {units.constant(rows)}" for name, rows in code["types"].items())
        yield f"# Its variables: {', '.join(types)}"
    if taken := [*by_module.pop(FROM_WORKER, ()), *map(plain_name, code["packages"])]:
        yield f"# It takes from its worker: {', '.join(sorted(taken))}"
    for module in sorted(by_module, key=lambda module: module.startswith(LIBRARY)):
        remark = ", where it differs from this release" if module.startswith(LIBRARY) else ""
        yield ""
        yield f"# Module {plain_name(module)}{remark}" if module else "# Other objects"
        for text in sorted(by_module[module], key=lambda text: "\n" in text):
            if "\n" in text:
                yield ""
            yield from text.split("\n")


def _own_library(bundle: Bundle) -> set[Paragraph]:
    """Returns the paragraphs that this SDK would freeze for the library functions and classes that a bundle names.

    A bundle may claim that any code comes from the library, so only paragraphs that equal these can be left out.
    """
    freezer = Freezer(primitives.current_run, Project("littlehorse"), Revisions())
    for unit in bundle.code["units"]:
        if unit["kind"] == "function" or unit["kind"] == "class":
            module = bundle.code["namespaces"][unit["namespace"]]["module"]
            own = _library_object(module, unit.get("qualname", ""))
            if (inspect.isfunction(own) or inspect.isclass(own)) and own.__module__ == module:
                freezer.entry_of(own, None, None)
    freezer.finish()
    data = {unit.entry: unit.data for unit in freezer.units if unit.data is not None}
    call_sites = CallSites(freezer)
    code = store_code(freezer, {}, call_sites, find_signing_calls(call_sites))
    return set(Units(code.units, freezer.namespaces, data).paragraphs())


def _library_object(module: str, name: str) -> object:
    """Returns an object of this SDK's library; None if there is no such object, or its module cannot be imported."""
    if module.startswith(LIBRARY):
        with contextlib.suppress(ImportError):
            return getattr(importlib.import_module(module), name, None)
    return None
