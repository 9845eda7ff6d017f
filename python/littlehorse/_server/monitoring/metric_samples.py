"""Gives access to the engine's metrics by name and label."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

Sample = tuple[str, list[tuple[str, str]], float]
"""Name, labels and value, as in Prometheus."""


class MetricSamples:
    """All samples of one moment."""

    def __init__(self, samples: Iterable[Sample] = ()) -> None:
        self._samples = list(samples)

    def __iter__(self) -> Iterator[Sample]:
        return iter(self._samples)

    def by_name(self, name: str) -> Iterator[tuple[dict[str, str], float]]:
        """Yields labels and values of the samples with this name."""
        return ((dict(labels), value) for sample, labels, value in self._samples if sample == name)

    def total(self, name: str, **labels: str) -> float:
        """Returns the sum of the samples with this name and at least these labels; 0 if there is none."""
        return sum(value for found, value in self.by_name(name) if labels.items() <= found.items())
