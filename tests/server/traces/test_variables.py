"""The standard variables of OpenTelemetry, and the server's own setting."""

import pytest

from littlehorse._server.settings.config import resolve_settings
from littlehorse._server.settings.setting_sources import InvalidSetting
from littlehorse._server.traces.variables import QUEUE_SPANS, read_trace_settings

OTLP = "OTEL_EXPORTER_OTLP_"
COLLECTOR = {f"{OTLP}ENDPOINT": "http://collector:4318"}


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ({"ENDPOINT": "http://a:4318"}, "http://a:4318/v1/traces"),
        ({"ENDPOINT": "https://a/otlp/"}, "https://a/otlp/v1/traces"),
        ({"ENDPOINT": "http://a", "TRACES_ENDPOINT": "http://b/spans"}, "http://b/spans"),
        ({"TRACES_ENDPOINT": "a:4317", "PROTOCOL": "grpc"}, "https://a:4317"),
        ({"TRACES_ENDPOINT": "a:4317", "PROTOCOL": "grpc", "INSECURE": "TRUE"}, "http://a:4317"),
        ({"ENDPOINT": "a:4318"}, None),
        ({"ENDPOINT": "http://a:port"}, None),
        ({"ENDPOINT": " "}, None),
        ({"METRICS_ENDPOINT": "http://a"}, None),
    ],
)
def test_the_address_of_the_collector(options: dict[str, str], expected: str | None) -> None:
    """Only the general variable gets the path of traces."""
    settings = read_trace_settings({OTLP + name: value for name, value in options.items()})
    assert (settings and settings.collector.url.geturl()) == expected


@pytest.mark.parametrize("switch", [{"OTEL_SDK_DISABLED": "true"}, {"OTEL_TRACES_EXPORTER": "none"}])
def test_traces_can_be_switched_off(switch: dict[str, str]) -> None:
    """The collector may be meant for other programs."""
    assert read_trace_settings(COLLECTOR | switch) is None


def test_invalid_values_get_a_warning_and_their_default(caplog: pytest.LogCaptureFixture) -> None:
    """The warning names the variable, and does not quote headers."""
    invalid = {
        "OTEL_TRACES_SAMPLER": "jaeger_remote",
        "OTEL_BSP_MAX_QUEUE_SIZE": "0",
        "OTEL_SERVICE_NAME": "\udcff",
        f"{OTLP}PROTOCOL": "http/json",
        f"{OTLP}HEADERS": "Bearer secret",
        f"{OTLP}CERTIFICATE": "missing.pem",
    }
    settings = read_trace_settings(COLLECTOR | invalid)
    assert settings is not None
    assert (settings.tracer.ratio, settings.tracer.follows_parent, settings.tracer.queue_spans) == (
        1,
        True,
        QUEUE_SPANS,
    )
    assert {line.partition(" is ignored: ")[0] for line in caplog.messages} == invalid.keys()
    assert "secret" not in caplog.text


@pytest.mark.parametrize("url", ["https://jaeger.example.com/trace/", "jaeger/trace/{trace_id}"])
def test_the_address_of_a_trace_needs_a_scheme_and_the_id(url: str) -> None:
    """The dashboard makes a link of it."""
    with pytest.raises(InvalidSetting, match=r"--trace-url.*such as https://jaeger.example.com/trace/\{trace_id\}"):
        resolve_settings(["--trace-url", url], "lh server start", {})
