"""Encodes the names that people give to tasks, workflows and events as names of the contract (02/E-3330).

A valid name stays as it is, so encoding twice is harmless.
"""

import re

_NOT_IN_NAMES = re.compile(r"[^A-Za-z0-9-]")
_NOT_IN_EVENT_NAMES = re.compile(r"[^A-Za-z0-9._-]|\A[._-]|[._-]\Z")


def definition_name(name: str) -> str:
    """Returns the name of a task or a workflow on the server: `billing.send_mail` becomes `billing-send-mail`."""
    return _NOT_IN_NAMES.sub(_in_definition_name, name).strip("-")


def event_name(name: str) -> str:
    """Returns the name of an event on the server: `app/user.created` becomes `app--user.created`.

    Senders do not deploy, so nothing could refuse a collision among their names. Each character therefore has an
    encoding of its own.
    """
    return _NOT_IN_EVENT_NAMES.sub(_in_event_name, name)


def folded_name(name: str) -> str:
    """Returns the same text for the spellings of a name in all languages: `order_id`, `orderId` and `order-id`."""
    return name.replace("_", "").replace("-", "").lower()


def _in_definition_name(found: re.Match[str]) -> str:
    return "-" if found[0].isascii() else _code_point(found[0])


def _in_event_name(found: re.Match[str]) -> str:
    is_inside = 0 < found.start() < len(found.string) - 1
    if not is_inside:
        return _code_point(found[0])
    return "--" if found[0] == "/" else f"-{_code_point(found[0])}-"


def _code_point(character: str) -> str:
    return f"u{ord(character):04x}"
