"""Writes the page of an exported case. It has no script, and loads nothing.

The page is built as a tree of elements, whose serializer escapes every text and attribute. Only the paths of the
archive's own documents become links, so a value that merely looks like the description of a file stays text.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from importlib.resources import files
from typing import Any
from urllib.parse import quote
from xml.etree.ElementTree import Element, SubElement, tostring

from littlehorse._text.json_numbers import write_json
from littlehorse.client.case_export.documents import Documents
from littlehorse.client.catalog.later_calls.verdicts import Outcome

_TEXT_LENGTH_MAX = 10_000
"""A longer text is cut on the page, because it would hide the steps around it. `case.json` has all of it."""
_DEPTH_MAX = 12
"""Deeper values are shown as JSON, because their tables would have no room."""
_HIDDEN = re.compile("[\0-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f\u061c\u200e\u200f\u202a-\u202e\u2066-\u2069\ud800-\udfff]")
"""Characters that a browser drops, or that reorder the text around them, such as the digits of an account."""
_POLICY = "default-src 'none'; style-src 'unsafe-inline'; base-uri 'none'; form-action 'none'"
_EXPLANATION = (
    "A case is a run of a workflow, with the runs that it has started as its children. Times are in UTC. "
    "Arguments of calls are compared with what the signers saw, which cannot show what a signer meant a call to get. "
    "***** stands for a masked value. case.json has this page as data, signatures.csv has its signatures as a table, "
    "and SHA256SUMS has the hash of every file in this archive."
)
_USER_DATA = frozenset([
    "inputs", "result", "variables", "content", "answer", "values", "replaced_prefill", "before", "value",
])  # fmt: skip
"""Below these facts, the names are those of the workflow, and are shown exactly."""
_LABELS = {
    "is_changed_after_signature": "Changed after the signature",
    "unchecked": "Not checked",
    "values": "Shown",
    "later_calls_verdict": "Later calls",
    "unused_by_later_calls": "Seen, but in no later call",
    "later_calls": "Calls until the next signature",
}
_VERDICTS: dict[Outcome, str] = {
    "different": "The signature does not cover an argument",
    "mixed": "A call combines values of different positions or forms",
    "inconclusive": "Inconclusive; see the summary",
    "only_seen_values": "Each argument equals a value that a signer saw or entered",
    "no_calls": "None",
}
_WITHOUT_REVIEW = "only_seen_values", "no_calls"


def page_of(case: Mapping[str, Any], documents: Documents) -> str:
    """Returns the HTML for the content of `case.json`."""
    html = Element("html", lang="en")
    head = SubElement(html, "head")
    SubElement(head, "meta", charset="utf-8")
    SubElement(head, "meta", {"http-equiv": "Content-Security-Policy", "content": _POLICY})
    SubElement(head, "meta", name="viewport", content="width=device-width, initial-scale=1")
    SubElement(head, "title").text = _visible(f"Case {case['case']}")
    SubElement(head, "style").text = files(__package__).joinpath("page.css").read_text("utf-8")
    _Body(SubElement(html, "body"), documents).fill(case)
    return f"<!doctype html>\n{tostring(html, encoding='unicode', method='html')}\n"


def _visible(text: str) -> str:
    return _HIDDEN.sub(lambda found: f"\\u{ord(found[0]):04x}", text)


def _add_text(parent: Element, text: str) -> None:
    SubElement(parent, "bdi").text = _visible(text[:_TEXT_LENGTH_MAX])
    if len(text) > _TEXT_LENGTH_MAX:
        SubElement(parent, "em").text = f" ({len(text) - _TEXT_LENGTH_MAX:,} further characters are in case.json)"


class _Body:
    def __init__(self, body: Element, documents: Documents) -> None:
        self._body, self._documents = body, documents

    def fill(self, case: Mapping[str, Any]) -> None:
        _add_text(SubElement(self._body, "h1"), f"Case {case['case']}")
        self._add(self._body, {name: case[name] for name in ("exported_at", "exported_by")})
        SubElement(self._body, "p").text = _EXPLANATION
        changed = (it for it in case["signatures"] if it["is_changed_after_signature"])
        self._section("Changes after a signature", (_change_text(it) for it in changed), "warning")
        doubtful = (it for it in case["signatures"] if it["later_calls_verdict"] not in _WITHOUT_REVIEW)
        summaries = (f"{_signing_text(it)}. {it['later_calls_summary']}" for it in doubtful)
        self._section("Later calls that need a review", summaries, "warning")
        self._section("What this export lacks", case["omissions"], "warning")
        self._section("Signatures", map(_signature_facts, case["signatures"]))
        self._section("Legal holds", case["holds"])
        self._section("Documents", ({"file": it, "SHA-256": it["sha256"]} for it in case["documents"]))
        for run in case["runs"]:
            _add_text(SubElement(self._body, "h2"), f"Run {run['run']} of {run['workflow']}")
            self._add(self._body, {name: it for name, it in run.items() if name not in ("run", "workflow")})

    def _section(self, title: str, items: Iterable[object], style: str = "") -> None:
        if listed := list(items):
            section = SubElement(self._body, "section", {"class": style} if style else {})
            SubElement(section, "h2").text = title
            self._add(section, listed)

    def _add(self, parent: Element, data: object, is_user_data: bool = False, depth: int = 0) -> None:
        if isinstance(data, dict) and self._is_document(data):
            _add_text(SubElement(parent, "a", href=quote(data["path"]), download=""), data["name"] or data["path"])
            SubElement(parent, "span").text = f" ({data['size']:,} bytes)"
        elif isinstance(data, dict) and data and depth < _DEPTH_MAX:
            table = SubElement(parent, "table")
            for name, item in data.items():
                if is_user_data or item not in (None, [], {}):
                    row = SubElement(table, "tr")
                    _add_text(SubElement(row, "th", scope="row"), name if is_user_data else _label(name))
                    self._add(SubElement(row, "td"), item, is_user_data or name in _USER_DATA, depth + 1)
        elif isinstance(data, list) and data and depth < _DEPTH_MAX:
            items = SubElement(parent, "ol")
            for item in data:
                self._add(SubElement(items, "li"), item, is_user_data, depth + 1)
        elif isinstance(data, bool):
            _add_text(parent, "yes" if data else "no")
        else:
            _add_text(parent, data if isinstance(data, str) else write_json(data))

    def _is_document(self, data: Mapping[str, object]) -> bool:
        return isinstance(path := data.get("path"), str) and self._documents.listed.get(path) == data


def _label(name: str) -> str:
    words = _LABELS.get(name) or name.removeprefix("is_").replace("_", " ")
    return words[0].upper() + words[1:]


def _change_text(signature: Mapping[str, Any]) -> str:
    """Names the changes after a signature. An operator's change counts even if it is not that of a shown value."""
    changes = [it for it in signature["changes"] if it["is_after_signature"] and it["kind"] != "uncovered_correction"]
    shown = {name.partition(".")[0] for name in signature["values"] or ()}
    set_variables = (it["name"] for it in changes if it["kind"] in ("correction", "rerun") and shown)
    others = dict.fromkeys(name for name in set_variables if name not in shown)
    names = dict.fromkeys(it["name"] for it in changes if it["name"] not in others)
    parts = [f"this changed: {', '.join(names)}"] if names else []
    if others:
        parts.append(f"an operator set {', '.join(others)}, which the form did not show under that name")
    return f"After {_signing_text(signature)}, {'; and '.join(parts)}."


def _signature_facts(signature: Mapping[str, Any]) -> dict[str, object]:
    """Returns the facts of a signature, with one phrase for the people who have given it."""
    people = {"signer": _signer_text(signature), "actor": None, "is_by_deputy": None}
    return {**signature, **people, "later_calls_verdict": _VERDICTS[signature["later_calls_verdict"]]}


def _signer_text(signature: Mapping[str, Any]) -> str:
    relation = "as the deputy of" if signature["is_by_deputy"] else "on behalf of"
    return f"{signature['actor']} {relation} {signature['signer']}" if signature["actor"] else str(signature["signer"])


def _signing_text(signature: Mapping[str, Any]) -> str:
    return f"{_signer_text(signature)} had signed at {signature['time']}"
