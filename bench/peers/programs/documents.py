"""Defines the steps that fetch, clean and store a text, so that every system executes the same functions."""

import functools
import random
import string

SIZES = {"documents_1k": 1_000, "documents_30k": 30_000, "documents_300k": 300_000}
"""The sizes of the texts in bytes, by the names of their loads."""

_CORPUS_BYTES = 4 << 20
_random = random.Random(7)


@functools.cache
def _corpus() -> str:
    """Returns lines of words with the frequencies of a language, which compress and need escapes as real text does."""
    words = ["".join(_random.choices(string.ascii_letters, k=_random.randint(2, 9))) for _ in range(20_000)]
    chosen = _random.choices(words, [1 / rank for rank in range(1, len(words) + 1)], k=_CORPUS_BYTES // 5)
    return "\n".join(" ".join(chosen[start : start + 12]) for start in range(0, len(chosen), 12))


async def fetch_text(size: int) -> str:
    """Returns a text that has this size once it is stripped. Each call returns another one."""
    start = _random.randrange(len(_corpus()) - size)
    return f"<{_corpus()[start : start + size - 2]}>\n"


async def clean_text(page: str) -> str:
    """Returns a different text of the same size."""
    return page.lower()


async def store_text(page: str) -> int:
    """Returns the stored size."""
    return len(page)
