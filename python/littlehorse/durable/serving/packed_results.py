"""Packs the result of an activation, so that its report has a large value only once (03/E-6100).

A task's result usually occurs three more times in the activation that follows: among the rows, as a Variable, and as an
argument of the next task. The search for such repeats takes a few samples, and extends each one that it finds earlier.
It knows nothing about the fields of a result, so it also finds parts of a value, such as a stripped text.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from littlehorse._connection.admin.workflow_activation_pb2 import ActivationResult, PackedResult
from littlehorse.model import VariableValue

PACKED_SIZES = range(16 << 10, (12 << 20) + 1)
"""Sizes of the results that are packed. Smaller ones are quicker to send, and the server unpacks no larger ones."""

_SAMPLE_BYTES = 64
"""Size of a sample. It rarely occurs by chance."""

_REPEAT_BYTES_MIN = 1 << 10
"""Size from which a repeat is worth a copy, which is also the least distance between two samples."""

_SAMPLES_MAX = 96
"""Number of samples after which the rest stays as it is. Each may have to be compared with all earlier bytes."""


def pack_result(result: ActivationResult, serialized: bytes, output: VariableValue) -> PackedResult:
    """Packs a result, and adds the nodes for which the server claims tasks."""
    packed = pack(serialized, output)
    packed.node_names.extend(step.node_name for step in result.steps)
    return packed


def pack(result: bytes, output: VariableValue) -> PackedResult:
    """Returns a serialized result without the bytes that the report's `output`, or the result itself, has earlier."""
    content = output.bytes or (output.str or output.json_obj or output.json_arr).encode()
    data = content + result
    packed = PackedResult()
    literals = []
    done = len(content)  # the bytes before this position are literals or copies
    sampled = done
    for _ in range(_SAMPLES_MAX):
        # The distance grows while nothing is found, because a long new value is followed by repeats of the same size.
        sampled += max(_REPEAT_BYTES_MIN, (sampled - done) // 4)
        if sampled + _SAMPLE_BYTES > len(data):
            break
        if (repeat := _repeat_around(data, sampled, done, len(content))) is None:
            continue
        source, start, length = repeat
        is_from_output = source < len(content)
        offset = source if is_from_output else source - len(content)
        packed.copies.add(preceding_literals=start - done, is_from_output=is_from_output, offset=offset, length=length)
        literals.append(data[done:start])
        done = sampled = start + length
    packed.literals = b"".join((*literals, data[done:]))
    return packed


class _Repeat(NamedTuple):
    """A range of the data that equals an earlier one."""

    source: int
    start: int
    length: int


def _repeat_around(data: bytes, sampled: int, done: int, result_start: int) -> _Repeat | None:
    """Returns a repeat that contains a sample; None if there is none.

    The repeat begins at `done` or later. Its source ends before it, and does not cross `result_start`.
    """
    found = data.find(data[sampled : sampled + _SAMPLE_BYTES], 0, sampled)
    if found < 0:
        return None
    view = memoryview(data)
    first, end = (0, result_start) if found < result_start else (result_start, sampled)
    after = _equal_length(
        lambda skipped, size: data.startswith(view[found + skipped : found + skipped + size], sampled + skipped),
        end - found,
    )
    before = _equal_length(
        lambda skipped, size: data.endswith(view[found - skipped - size : found - skipped], 0, sampled - skipped),
        min(found - first, sampled - done, sampled - found - after),
    )
    return _Repeat(found - before, sampled - before, before + after) if before + after >= _REPEAT_BYTES_MIN else None


def _equal_length(are_equal: Callable[[int, int], bool], most: int) -> int:
    """Returns how many bytes of two sequences are equal, by bisection. `are_equal` compares some after the first."""
    length = 0
    while length < most:
        size = (most - length + 1) // 2
        if are_equal(length, size):
            length += size
        else:
            most = length + size - 1
    return length
