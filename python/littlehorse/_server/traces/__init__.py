"""Sends the spans of traced runs to an OpenTelemetry collector (docs/connect/traces.md).

```text
exporter.py     the thread that takes encoded batches from the engine, repeats requests, and counts lost spans
transports.py   one request, over HTTP or gRPC
errors.py       the error of a request
variables.py    the standard variables `OTEL_*`
```

The engine samples runs and encodes spans, so Python does no work per span.
"""
