"""A workflow of the builder, whose claim is plain JSON. `CONFORMANCE_WAIT` says what it waits for."""

import os

import ledger
from durations import TASK_SECONDS, TIMER_SECONDS

from littlehorse.model import CorrelatedEventConfig, VariableType, WorkflowRetentionPolicy
from littlehorse.workflow import Workflow, WorkflowThread

Content = dict


def open_claim(claim: dict) -> None:
    ledger.book("opened", ledger.fields_in_json(claim))


def close_claim(claim: dict) -> dict:
    ledger.book("closed", ledger.fields_in_json(claim))
    return claim


def assess() -> dict:
    raise ConnectionError("the assessor's reply was lost")


TASKS = {"open-claim": open_claim, "close-claim": close_claim, "assess": assess}


def entrypoint(thread: WorkflowThread) -> None:
    claim = thread.declare_json_obj("claim").required()
    claim.searchable_on("$.number", VariableType.STR).searchable_on("$.customer", VariableType.STR)
    number = thread.declare_str("number")
    number.assign(claim.with_json_path("$.number"))
    thread.execute("open-claim", claim, timeout_seconds=TASK_SECONDS)
    thread.sleep(TIMER_SECONDS)
    match os.environ["CONFORMANCE_WAIT"]:
        case "for_event":
            claim.assign(thread.wait_for_event("amended", return_type=dict))
        case "for_keyed_event":
            claim.assign(
                thread.wait_for_event(
                    "amended", return_type=dict, correlation_id=number, correlated_event_config=CorrelatedEventConfig()
                )
            )
        case "for_supplied_result":
            claim.assign(thread.execute("assess"))
        case _:
            thread.wait_for_event("proceed", return_type=dict)
    thread.complete(thread.execute("close-claim", claim, timeout_seconds=TASK_SECONDS))


main = Workflow("main", entrypoint).with_retention_policy(WorkflowRetentionPolicy(seconds_after_wf_termination=86400))
