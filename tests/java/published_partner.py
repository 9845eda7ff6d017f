"""Does what `Partner.java` does, with the published Python client. Its argument is a file of settings."""

import asyncio
import os
import sys
from typing import Any

import littlehorse
from littlehorse.config import LHConfig
from littlehorse.lh_struct import lh_struct_def
from littlehorse.model import LHStatus, RunWfRequest, VariableId, VariableValue
from littlehorse.utils import extract_value, to_variable_value
from littlehorse.worker import LHTaskWorker
from littlehorse.workflow import Workflow, WorkflowThread

config = LHConfig()
config.load(sys.argv[1])


@lh_struct_def(name="parcel")
class Parcel:
    net_grams: int


async def rate(items: list[Any], stock: dict[str, Any]) -> dict[str, Any]:
    return {"riskScore": len(items) * 10 + stock["tea"]}


async def pack(parcel: Parcel) -> Parcel:
    return Parcel(net_grams=parcel.net_grams + 10)


def basket(thread: WorkflowThread) -> None:
    items = thread.declare_json_arr("items")
    items.assign(thread.execute("doubled", items))


async def run(name: str, **inputs: Any) -> Any:
    variables = {key: it if isinstance(it, VariableValue) else to_variable_value(it) for key, it in inputs.items()}
    started = config.stub().RunWf(RunWfRequest(wf_spec_name=name, variables=variables))
    while (ended := config.stub().GetWfRun(started.id)).status == LHStatus.RUNNING:  # noqa: ASYNC110
        await asyncio.sleep(0.02)
    if name == "basket":
        return extract_value(config.stub().GetVariable(VariableId(wf_run_id=started.id, name="items")).value)
    return ended.thread_runs[0].error_message or extract_value(ended.thread_runs[0].output)


async def main() -> None:
    littlehorse.create_struct_def(Parcel, config)
    for task in (rate, pack):
        littlehorse.create_task_def(task, task.__name__, config)
    print("registered", flush=True)
    await asyncio.to_thread(input)
    workers = [asyncio.create_task(LHTaskWorker(task, task.__name__, config).start()) for task in (rate, pack)]
    littlehorse.create_workflow_spec(Workflow("basket", basket), config)
    transfer, parcel = VariableValue(json_obj='{"coins": 1.123456789012345678}'), Parcel(net_grams=5)
    print(*await run("ship", items=["tea"], stock={"tea": 3}, transfer=transfer, parcel=parcel), sep=", ")
    print((await run("repack", parcel=parcel))["netGrams"])
    print(*await run("copied", items=["tea"]), sep=", ")
    print(*await run("basket", items=["tea"]), sep=", ")
    print((await run("due")).date())
    print(await run("forwarded", parcels={"a": [{"netGrams": 5}, {"netGrams": 6}]}))
    print(await run("packed-twice", parcel=parcel))
    print(await run("stamped"), await run("scanned"), flush=True)
    os._exit(not workers)  # the workers never end


asyncio.run(main())
