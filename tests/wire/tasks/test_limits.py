"""Workers obey the limits of the server without a change, those of the published client included."""

import asyncio
import os
import subprocess
from collections import Counter

from littlehorse.workflow import WorkflowThread
from tests.support.driver import LH, Client

CUSTOMERS = ("ann", "bob")


def put_limit(client: Client, name: str, *flags: str) -> None:
    """Runs `lh limits put`, because the contract has no limits."""
    host, _, port = client.address.rpartition(":")
    environment = os.environ | {"LHC_API_HOST": host, "LHC_API_PORT": port}
    subprocess.run([LH, "limits", "put", client.name(name), *flags], env=environment, check=True, timeout=60)


def test_a_worker_gets_no_more_tasks_than_allowed(client: Client) -> None:
    """04/L-5: in total and for each customer; the limits are reached, and all tasks are executed."""
    running: Counter[str] = Counter()
    most: Counter[str] = Counter()
    is_full = asyncio.Event()

    async def charge(customer: str) -> str:
        for name in (customer, "all"):
            running[name] += 1
            most[name] = max(most[name], running[name])
        if running["all"] == 3:
            is_full.set()
        await asyncio.wait_for(is_full.wait(), 30)
        await asyncio.sleep(0.01)
        for name in (customer, "all"):
            running[name] -= 1
        return customer

    task_def = client.register("charge", charge)

    def order(thread: WorkflowThread) -> None:
        thread.execute(task_def, thread.declare_str("customer"))

    wf_spec = client.deploy("order", order)
    put_limit(client, "bank", "--task", task_def, "--running", "3")
    put_limit(client, "customer", "--task", task_def, "--by", "customer", "--running", "2")
    runs = [client.start(wf_spec, customer=customer) for customer in CUSTOMERS * 10]
    client.serve(task_def, charge)
    for run in runs:
        client.wait(run)
    assert most["all"] == 3
    assert max(most[customer] for customer in CUSTOMERS) == 2
