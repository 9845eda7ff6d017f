"""Executes generated programs on a server, and compares them with plain Python in the environment of the workers."""

import json
import sys
from dataclasses import dataclass, field
from pathlib import Path

from littlehorse.client import Client, ClientError
from tests.durable.calls.company import Company, company_in
from tests.durable.calls.generator import SHARED_MODULES, Program
from tests.support.driver import eventually

ROLES = Path(__file__).with_name("roles.py")
SECRET = "planted-secret"


@dataclass
class Verdicts:
    """What has happened to the seeds that have not given Python's result. A failed run counts as wrong."""

    wrong: dict[int, str] = field(default_factory=dict)
    refused: dict[int, str] = field(default_factory=dict)


def compare(seeds: range, folder: Path, is_installed: bool) -> Verdicts:
    programs = list(map(Program, seeds))
    of_deployer = {program.variable: f"{SECRET}-{program.seed}." for program in programs if program.is_set_for_deployer}
    of_workers = {program.variable: f"worker-{program.seed}" for program in programs}
    modules = {f"seed_{program.seed}": program.source for program in programs}
    entries = {name: "caller" if "def caller" in source else "target" for name, source in modules.items()}
    app = "".join(f"from shop.{name} import {entry} as {name}\n" for name, entry in entries.items())
    with company_in(folder) as company:

        def play(role: str, variables: dict[str, str]) -> dict[int, str]:
            printed = company.run(sys.executable, "-P", ROLES, role, *map(str, seeds), variables=variables).stdout
            return {int(seed): text for seed, text in json.loads(printed).items()}

        company.write({**SHARED_MODULES, **modules, "app": app})
        expected = play("oracle", of_workers)
        company.deploy(**of_deployer)
        verdicts = Verdicts(refused=play("client", of_deployer))
        root = company.installed if is_installed else company.checkout
        with company.working(root, **of_workers), company.client() as client:
            for seed in sorted(set(seeds) - verdicts.refused.keys()):
                result = result_of(seed, company, client)
                if result is None:
                    verdicts.refused[seed] = "the worker has declined its version"
                elif result != expected[seed]:
                    verdicts.wrong[seed] = f"{result} instead of {expected[seed]}"
        assert company.has_stored(f"shop-seed-{seeds[0]}"), "the search cannot read the server's files"
        if company.has_stored(SECRET):
            verdicts.wrong |= {seed: "it stores a secret" for seed in seeds if company.has_stored(f"{SECRET}-{seed}.")}
    return verdicts


def result_of(seed: int, company: Company, client: Client) -> str | None:
    """Returns the result or the error of a run; None if its worker has declined it, and has said why."""
    run = client.run(f"seed-{seed}")
    reason = f"of caller-{seed}: the environment has given"
    eventually(lambda: run.status() != "RUNNING" or reason in company.worker_log() or None, f"seed {seed}", 300, 0.1)
    try:
        return None if run.status() == "RUNNING" else str(run.result())
    except ClientError as error:
        return repr(error)
