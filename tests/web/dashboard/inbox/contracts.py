"""Workflows that take scanned contracts as inputs, events and answers."""

from dataclasses import dataclass, field
from typing import Any

from littlehorse.durable import File, ask, ask_signed, receive, task, workflow


@dataclass
class Contract:
    customer: str
    scan: File


@dataclass
class Annexes:
    annexes: list[File] = field(default_factory=list)


@dataclass
class Consent:
    agreed: bool


@task
async def stamp(scan: File) -> File:
    return File.upload(b"stamped" * 1000, "stamp.txt")


@workflow
async def file_contract(scan: File, group: str) -> list[File]:
    stamped = await stamp(scan)
    answer = await ask(Annexes, group=group)
    return [stamped, *answer.annexes]


@workflow
async def sign_contract(contract: Contract, group: str) -> bool:
    return (await ask_signed(Consent, group=group, shows=["contract.scan"])).answer.agreed


@workflow
async def await_contract() -> list[int]:
    scan = await receive("scanned", File)
    contract = await receive("countersigned", Contract)
    return [scan.size, contract.scan.size]


@workflow(masked=["scan"])
async def hide_contract(scan: File) -> None:
    await stamp(scan)


ALL: list[Any] = [file_contract, sign_contract, await_contract, hide_contract, stamp]
