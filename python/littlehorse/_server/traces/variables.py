"""Reads the standard variables of OpenTelemetry.

They are often set for all programs of a machine, so an invalid value gets a warning and never prevents a start.
"""

from __future__ import annotations

import re
import socket
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import TypeVar
from urllib.parse import SplitResult, unquote, urlsplit

from littlehorse._process.loggers import logger_of
from littlehorse._server.internal.engine_settings_pb2 import TracerSettings
from littlehorse._server.settings.setting import parse_count

logger = logger_of(__name__)

T = TypeVar("T")

SERVICE_NAME = "littlehorse"
# Four times as many spans in a request, and 16 times as many in the queue, as by the standard's defaults: a server ends
# more spans than an application does.
BATCH_SPANS = 2_048
QUEUE_SPANS = 32_768
# A fifth of the standard's default, so that the link to a trace works as soon as the dashboard shows it.
DELAY_MS = 1_000
TIMEOUT_MS = 10_000
NUMBER_MAX = 2**31 - 1

# The share of traces that each sampler takes; None = that of OTEL_TRACES_SAMPLER_ARG.
_RATIOS = {"always_on": 1.0, "always_off": 0.0, "traceidratio": None}
_PARENT_BASED = "parentbased_"
_HEADER_NAME = re.compile(r"[a-z0-9_.-]+")
_number = partial(parse_count, NUMBER_MAX)


@dataclass(frozen=True, slots=True)
class Collector:
    """The receiver of spans, and how it is called."""

    url: SplitResult
    uses_grpc: bool = False
    headers: Mapping[str, str] = field(default_factory=dict, repr=False)
    timeout_seconds: float = TIMEOUT_MS / 1000
    uses_gzip: bool = False
    certificate: Path | None = None
    """The authority that signs the collector's certificate; None = the public ones."""
    client_files: tuple[Path, Path] | None = None
    """The certificate that the server presents, and its key."""

    @property
    def address(self) -> str:
        """Host and port, without a password."""
        return self.url.netloc.rpartition("@")[2]


@dataclass(frozen=True, slots=True)
class TraceSettings:
    """What a server that exports spans needs."""

    collector: Collector
    tracer: TracerSettings
    delay_ms: int
    """Longest time for which a span waits for others to fill its request."""


def read_trace_settings(environment: Mapping[str, str]) -> TraceSettings | None:
    """Returns the settings; None if no usable collector is named, or traces are switched off."""
    variables = _Variables(environment)
    exporters = variables.get("OTEL_TRACES_EXPORTER", str.lower, "otlp").replace(" ", "").split(",")
    if variables.get("OTEL_SDK_DISABLED", _is_true, False) or "otlp" not in exporters:
        return None
    collector = _collector(variables)
    if collector is None:
        return None
    samplers = [prefix + name for prefix in (_PARENT_BASED, "") for name in _RATIOS]
    sampler = variables.get("OTEL_TRACES_SAMPLER", _one_of(*samplers), samplers[0])
    ratio = _RATIOS[sampler.removeprefix(_PARENT_BASED)]
    resource = {"service.name": SERVICE_NAME, "host.name": socket.gethostname()}
    resource |= variables.get("OTEL_RESOURCE_ATTRIBUTES", _pairs, dict[str, str]())
    resource["service.name"] = variables.get("OTEL_SERVICE_NAME", str, resource["service.name"])
    tracer = TracerSettings(
        ratio=variables.get("OTEL_TRACES_SAMPLER_ARG", _ratio, 1.0) if ratio is None else ratio,
        follows_parent=sampler.startswith(_PARENT_BASED),
        queue_spans=variables.get("OTEL_BSP_MAX_QUEUE_SIZE", _number, QUEUE_SPANS),
        batch_spans=variables.get("OTEL_BSP_MAX_EXPORT_BATCH_SIZE", _number, BATCH_SPANS),
        resource=resource,
    )
    return TraceSettings(collector, tracer, variables.get("OTEL_BSP_SCHEDULE_DELAY", _number, DELAY_MS))


class _Variables:
    def __init__(self, environment: Mapping[str, str]) -> None:
        self._texts = {name: text.strip() for name, text in environment.items() if text.strip()}

    def get(self, name: str, parse: Callable[[str], T], default: T) -> T:
        """Returns the value of a variable, or the default if it is unset or invalid."""
        if name not in self._texts:
            return default
        try:
            self._texts[name].encode()  # the environment may have bytes that are no UTF-8
            return parse(self._texts[name])
        except ValueError as error:
            logger.warning("%s is ignored: %s", name, error)
            return default

    def otlp_name(self, option: str) -> str:
        """Returns the variable of an option of the exporter: the one for traces if it is set, else the general one."""
        specific = f"OTEL_EXPORTER_OTLP_TRACES_{option}"
        return specific if specific in self._texts else f"OTEL_EXPORTER_OTLP_{option}"

    def otlp(self, option: str, parse: Callable[[str], T], default: T) -> T:
        """Returns the value of an option of the exporter."""
        return self.get(self.otlp_name(option), parse, default)


def _collector(variables: _Variables) -> Collector | None:
    if not variables.otlp("ENDPOINT", str, ""):
        return None
    uses_grpc = variables.otlp("PROTOCOL", _one_of("http/protobuf", "grpc"), "") == "grpc"
    scheme = "" if not uses_grpc else "http://" if variables.otlp("INSECURE", _is_true, False) else "https://"
    url = variables.otlp("ENDPOINT", lambda text: _url(text if "://" in text else scheme + text), None)
    if url is None:
        return None
    if "TRACES" not in variables.otlp_name("ENDPOINT"):
        url = url._replace(path=url.path.rstrip("/") + "/v1/traces")
    certificate, key = (variables.otlp(option, _file, None) for option in ("CLIENT_CERTIFICATE", "CLIENT_KEY"))
    if (certificate is None) != (key is None):
        logger.warning("OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE and _CLIENT_KEY are ignored: each needs the other")
    return Collector(
        url,
        uses_grpc,
        headers=variables.otlp("HEADERS", _headers, {}),
        timeout_seconds=variables.otlp("TIMEOUT", _number, TIMEOUT_MS) / 1000,
        uses_gzip=variables.otlp("COMPRESSION", _one_of("none", "gzip"), "") == "gzip",
        certificate=variables.otlp("CERTIFICATE", _file, None),
        client_files=(certificate, key) if certificate and key else None,
    )


def _url(text: str) -> SplitResult:
    url = urlsplit(text)
    if url.scheme not in ("http", "https") or not url.hostname or url.port == 0:
        raise ValueError("it is not an address like http://collector:4318")
    return url


def _one_of(*choices: str) -> Callable[[str], str]:
    def parse(text: str) -> str:
        if text.lower() not in choices:
            raise ValueError(f"the server supports {', '.join(choices)}, but not {text!r}")
        return text.lower()

    return parse


def _is_true(text: str) -> bool:
    return _one_of("true", "false")(text) == "true"


def _ratio(text: str) -> float:
    if not 0 <= float(text) <= 1:
        raise ValueError(f"{text!r} is not a number from 0 to 1")
    return float(text)


def _file(text: str) -> Path:
    try:
        Path(text).read_bytes()
    except OSError as error:
        raise ValueError(f"{text}: {error.strerror}") from error
    return Path(text)


def _pairs(text: str) -> dict[str, str]:
    """Parses `key=value,key=value` with percent-encoded parts. The error does not quote it: it may have a secret."""
    items = [item.partition("=") for item in text.split(",") if item.strip()]
    if not all(key.strip() and separator for key, separator, _ in items):
        raise ValueError("it is not a list like key=value,key=value")
    return {unquote(key.strip()): unquote(value.strip()) for key, _, value in items}


def _headers(text: str) -> dict[str, str]:
    headers = {name.lower(): value.strip() for name, value in _pairs(text).items()}
    if not all(_HEADER_NAME.fullmatch(name) and it.isascii() and it.isprintable() for name, it in headers.items()):
        raise ValueError("a name or a value has a character that no header can have")
    return headers
