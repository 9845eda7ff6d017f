"""The processes that import the generated package: `python roles.py ROLE SEED...`. Each prints JSON by seed.

This file imports nothing of `tests`, and the oracle nothing of the engine.
"""

import asyncio
import importlib
import inspect
import json
import sys
from collections.abc import Callable
from types import ModuleType, SimpleNamespace
from typing import Any


def module_of(seed: str) -> ModuleType:
    return importlib.import_module(f"shop.seed_{seed}")


def oracle(seeds: list[str]) -> dict[str, str]:
    """Returns the results in plain Python, where a decorator only makes its function awaitable."""

    def awaitable(function: Callable[..., Any]) -> Callable[..., Any]:
        async def call(*args: object, **kwargs: object) -> object:
            result = function(*args, **kwargs)
            return await result if inspect.isawaitable(result) else result

        return call

    plain: Any = SimpleNamespace(task=lambda name, reveals=False: awaitable, workflow=lambda name: awaitable)
    plain.emit = plain.receive = awaitable(lambda *_: None)
    sys.modules["littlehorse"] = sys.modules["littlehorse.durable"] = plain
    results = {}
    for seed in seeds:
        module = module_of(seed)
        if hasattr(module, "flow"):
            results[seed] = asyncio.run(module.flow())
            continue
        call = module.caller() if module.ROUTE == "call" else module.target(*module.CALL[0], **module.CALL[1])
        results[seed] = asyncio.run(call)
    return results


def client(seeds: list[str]) -> dict[str, str]:
    """Starts each call by its route. Returns the refusals; each other seed has a run with the key `seed-N`."""
    from littlehorse.client import Client, ClientError

    refusals = {}
    with Client() as connected:
        for seed in seeds:
            try:
                start(connected, module_of(seed), seed)
            except (ClientError, TypeError) as error:
                refusals[seed] = str(error)
    return refusals


def start(connected: Any, module: ModuleType, seed: str) -> None:
    from littlehorse.durable import TaskDefinition
    from littlehorse.outbox.message import Message
    from littlehorse.outbox.sender import Sender
    from littlehorse.outbox.writer import OutboxWriter

    def send(message: Message) -> None:
        for error in Sender(None, 60).send({1: Message.decode(message.encode())}, {}).refused.values():
            raise error

    key = f"seed-{seed}"
    if module.ROUTE == "call":
        connected.start(module.caller, key=key)
        return
    args, kwargs = module.CALL
    if module.ROUTE == "schedule":
        connected.schedule(module.target, "0 0 29 2 *", inputs=kwargs).run_now(key=key)
        return
    sender = OutboxWriter(send) if "outbox" in module.ROUTE else connected
    starter = sender.task if isinstance(module.target, TaskDefinition) else sender.workflow
    starter(f"shop.seed_{seed}" if "name" in module.ROUTE else module.target, key=key)(*args, **kwargs)


if __name__ == "__main__":
    print(json.dumps({"oracle": oracle, "client": client}[sys.argv[1]](sys.argv[2:])))
