"""Keeps masked inputs out of the stored state of a graph, which every reader of the run sees (11/E-5615)."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Sequence

from littlehorse.agents.dependencies import InvalidDeps
from littlehorse.model import VarNameAndVal
from littlehorse.worker.calling.masked_texts import MaskedTexts

_LENGTH_MIN = 8
"""Shorter texts occur by chance, such as in the names of fields, where a corrected input must not replace them."""


class MaskedInputs:
    """Replaces the masked texts of the prompt and the dependencies by their paths in the inputs of the task."""

    def __init__(self, inputs: Sequence[VarNameAndVal]) -> None:
        self._texts: dict[str, str] = {}
        for name, each in zip(("prompt", "deps"), inputs, strict=False):
            value = json.loads(each.value.json_obj) if each.value.json_obj else each.value.str
            self._texts.update(_texts_by_path(value, name))
        masked = MaskedTexts(inputs).texts
        # If the masked texts are not known (None), every text of the inputs is hidden.
        hidden = {text for text in (self._texts.values() if masked is None else masked) if len(text) >= _LENGTH_MIN}
        self._paths = {text: path for path, text in self._texts.items() if text in hidden}
        longest_first = sorted(self._paths, key=len, reverse=True)
        self._pattern = re.compile(f"({'|'.join(map(re.escape, longest_first))})")

    def split(self, text: str) -> list[str]:
        """Returns the readable parts of a text, with the path of a masked text between each two."""
        parts = self._pattern.split(text) if self._paths else [text]
        parts[1::2] = [self._paths[each] for each in parts[1::2]]
        return parts

    def join(self, parts: list[str]) -> str:
        """Reverses `split`. Raises InvalidDeps."""
        if missing := set(parts[1::2]) - self._texts.keys():
            raise InvalidDeps(f"The state of the graph needs the masked text {min(missing)}, which has been removed")
        return "".join(self._texts[part] if index % 2 else part for index, part in enumerate(parts))


def _texts_by_path(value: object, path: str) -> Iterator[tuple[str, str]]:
    if isinstance(value, str):
        yield path, value
    elif isinstance(value, dict | list):
        for key, item in value.items() if isinstance(value, dict) else enumerate(value):
            yield from _texts_by_path(item, f"{path}[{json.dumps(key)}]")
