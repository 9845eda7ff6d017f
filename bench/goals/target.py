"""Describes the servers under test, and the options of all cases."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from bench.clusters.workers import address_settings
from bench.process import cpu_seconds
from littlehorse.config import LHConfig


@dataclass(frozen=True)
class Options:
    """The options of the command line, whose `--help` describes them."""

    seconds: float
    warmup: float
    worker_age: float
    in_flight: int | None
    capacity_rate: float
    runs: int | None
    memory_mib: int
    folder: Path
    lh: Path
    driver: Path


@dataclass(frozen=True)
class Target:
    """Running servers."""

    addresses: Sequence[str]
    process_ids: Sequence[int] = ()
    """Empty for an existing cluster."""
    settings: Mapping[str, str] = field(default_factory=dict)
    """Further `LHC_` settings of its clients, such as certificates."""

    def config_for(self, address: str) -> LHConfig:
        """Returns the configuration of a client of one server."""
        config = LHConfig()
        config.load({**self.settings, **address_settings([address])})
        return config

    def processor_seconds(self) -> list[float]:
        """Returns the processor time of each server so far; nothing for an existing cluster, or without /proc."""
        return [seconds for seconds in map(cpu_seconds, self.process_ids) if seconds is not None]
