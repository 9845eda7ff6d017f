"""Warns if a version has stored other values for its settings than this worker has (03/E-2482)."""

from __future__ import annotations

import json
import logging
import re

from littlehorse.durable.format.bundle import Bundle
from littlehorse.durable.format.own_code import OwnCode

_log = logging.getLogger("littlehorse.workflow")

_ENTRY = re.compile(r'"u:\d+')
"""The numbers of classes differ between versions."""


def warn_of_other_values(version: str, stored: Bundle, own: OwnCode) -> None:
    """Logs the names of the settings that differ. Their values may be secrets."""
    theirs = _values(stored)
    ours = {name: value for form in own.forms for name, value in _values(form.bundle).items()}
    if differing := sorted(name for name in theirs.keys() & ours.keys() if theirs[name] != ours[name]):
        _log.warning(
            "The runs of %s use the values that its deployment has stored for %s, which differ from those of this "
            "worker. To change that, deploy with --migrate",
            version,
            ", ".join(differing),
        )


def _values(bundle: Bundle) -> dict[str, str]:
    """Returns the computed constants by the paths under which the code reads them."""
    return {
        f"{namespace['module']}.{name.replace('__', '.')}": _ENTRY.sub("", json.dumps(bundle.data[entry]))
        for namespace in bundle.code["namespaces"]
        for name, entry in namespace["names"].items()
        if entry in bundle.data
    }
