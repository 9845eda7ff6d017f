"""Runs the workflows of shop.py on a test server, or with the argument `direct` as plain Python."""

import asyncio
import sys
from unittest import mock

import shop

from littlehorse.client import Client
from littlehorse.testing import Server

WORKFLOWS = shop.order, shop.chain, shop.mixed

if "direct" in sys.argv:
    with mock.patch.object(shop, "asyncio", mock.AsyncMock()):
        print([asyncio.run(workflow(50)) for workflow in WORKFLOWS])
else:
    with Server() as server, server.redirect_clients(), server.workers(*WORKFLOWS), Client() as client:
        runs = []
        for workflow in WORKFLOWS:  # one at a time, because a debugger that continues one thread continues all
            runs.append(client.start(workflow, 50))
            server.skip(hours=1)
        print([run.result(timeout=0) for run in runs])
