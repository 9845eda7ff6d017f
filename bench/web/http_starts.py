"""Runs the case `http_starts`: starts over the HTTP API, compared with an empty route on the same ASGI server.

`ratio_to_empty` compares the requests per second of the web process's processor time. For `ratio_to_guarded`, the empty
route goes through the checks of the web process.
"""

import asyncio
import json
import re
import statistics
import subprocess
import sys
import time
import uuid
from dataclasses import dataclass
from datetime import date
from decimal import Decimal

from bench.cases.throughput import progress
from bench.driver import ROOT
from bench.process import cpu_seconds
from bench.server import BenchError, running_server
from bench.setting import Setting
from bench.summary import Summary, single_server
from littlehorse.config import LHConfig
from littlehorse.durable import deploy, workflow

CONNECTIONS = 64
BODY = json.dumps({"customer": "ada", "order": {"item": "tea", "count": 2, "price": "9.90", "day": "2026-12-24"}})
REQUEST = (
    "POST /v1/workflows/bench-order/runs HTTP/1.1\r\nHost: localhost\r\nUser-Agent: bench\r\nAccept: */*\r\n"
    f"Content-Type: application/json\r\nContent-Length: {len(BODY)}\r\nIdempotency-Key: KEY\r\n\r\n{BODY}"
).encode()
_LENGTH = re.compile(rb"content-length: (\d+)", re.IGNORECASE)


@dataclass
class Order:
    """An input with fields that need a conversion."""

    item: str
    count: int
    price: Decimal
    day: date


@workflow
async def bench_order(customer: str, order: Order) -> int:
    """Completes without a task."""
    return order.count


def http_starts(setting: Setting) -> Summary:
    """Sends the same requests to the routes of one process, alternately."""
    out, effort = setting.out, setting.effort
    with running_server(out / "http-data", setting.shards, out / "http-server.log", setting.lh) as server:
        host, _, port = server.address.rpartition(":")
        with LHConfig() as config:
            config.load({"LHC_API_HOST": host, "LHC_API_PORT": port})
            deploy(bench_order, config=config)
        command = [sys.executable, "-m", "bench.web.routes_process", server.address]
        with subprocess.Popen(command, cwd=ROOT, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as web:
            assert web.stdout is not None
            ports = [int(each) for each in web.stdout.readline().split()]
            if not ports:
                raise BenchError("the web process did not start")
            for each in ports:
                _measure(each, web.pid, effort.warmup_s)
            rounds = []
            for number in range(1, effort.rounds + 1):
                start, empty, guarded = (_measure(each, web.pid, effort.window_s) for each in ports)
                rounds.append((*start, *empty, guarded[1]))
                progress(f"round {number}/{effort.rounds}  {start[1]:.0f} µs per start, {empty[1]:.0f} µs if empty")
    names = ("starts_per_s", "web_cpu_us_per_start", "empty_per_s", "web_cpu_us_per_empty")
    return {
        **single_server(setting.shards).as_keys(),
        **{name: round(statistics.median(one[at] for one in rounds), 1) for at, name in enumerate(names)},
        "ratio_to_empty": round(statistics.median(one[3] / one[1] for one in rounds), 3),
        "ratio_to_guarded": round(statistics.median(one[4] / one[1] for one in rounds), 3),
        "errors": 0,
        "problems": [],
    }


def _measure(port: int, process_id: int, seconds: float) -> tuple[float, float]:
    """Returns the requests per second, and the µs of the web process's processor for each, on open connections."""

    async def measure() -> tuple[float, float]:
        connections = [await asyncio.open_connection("127.0.0.1", port) for _ in range(CONNECTIONS)]
        try:
            await asyncio.gather(*(_send(*each, 0) for each in connections))
            before, began = cpu_seconds(process_id), time.monotonic()
            count = sum(await asyncio.gather(*(_send(*each, began + seconds) for each in connections)))
            after, duration = cpu_seconds(process_id), time.monotonic() - began
        finally:
            for _, writer in connections:
                writer.close()
        if before is None or after is None:
            raise BenchError("http_starts needs /proc")
        return count / duration, max(after - before, 0.01) / count * 1e6  # the clock of /proc has steps of 10 ms

    return asyncio.run(measure())


async def _send(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, end: float) -> int:
    """Sends requests on one connection until a time, at least one; returns their number."""
    count = 0
    while not count or time.monotonic() < end:
        writer.write(REQUEST.replace(b"KEY", uuid.uuid4().hex.encode()))
        head = await reader.readuntil(b"\r\n\r\n")
        length = _LENGTH.search(head)
        body = await reader.readexactly(int(length[1]) if length else 0)
        if not head.startswith(b"HTTP/1.1 201"):
            raise BenchError(f"a start has failed: {head[:40]!r} {body!r}")
        count += 1
    return count
