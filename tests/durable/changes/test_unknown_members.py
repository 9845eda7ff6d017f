"""An old run passes a new member of an enum on, and fails as soon as its code examines it (03/E-2460)."""

import pytest

from littlehorse.client import RunFailed
from tests.durable.changes.company import WORLD, Company, result_of

pytestmark = pytest.mark.anyio

PROGRAM = """
class Verdict(BASE):
    CLEAN = "clean"
    FRAUD = "fraud"
    # more

@dataclass
class Report:
    verdict: Verdict

@task
async def screen_N() -> Verdict:
    return list(Verdict)[-1]

@task
async def report_N() -> Report:
    return Report(list(Verdict)[-1])

@task
async def file_N(report: Report) -> str:
    WORLD.call("file", report.verdict.name)
    return report.verdict.name

def is_fraud(verdict):
    match verdict:
        case Verdict.FRAUD:
            return True
    return False

@workflow
async def main_N(case: int) -> str:
    await receive("go-N", bool)
CASES    return "held"
"""
CASE = """\
    if case == {number}:
        verdict, report = await screen_N(), await report_N()
        if not ({test}):
            return await file_N(Report(verdict))
"""
NEW_MEMBER = {"# more": 'SANCTIONED = "sanctioned"'}

EXAMINING = (
    "verdict is Verdict.FRAUD",
    "not verdict is not Verdict.FRAUD",
    "verdict == Verdict.FRAUD",
    "Verdict.FRAUD == report.verdict",
    "verdict in (Verdict.FRAUD,)",
    "verdict in {Verdict.FRAUD: 1}",
    "verdict == 'fraud'",
    "verdict.value == 'fraud'",
    "verdict.name == 'FRAUD'",
    "'fraud' in f'{verdict}'.lower()",
    "report == Report(Verdict.FRAUD)",
    "is_fraud(verdict)",
    "not verdict",
)
PASSING = ("verdict is None", "not isinstance(verdict, Verdict)", "len([verdict, report.verdict]) > 2")


def program(base: str, tests: tuple[str, ...]) -> str:
    cases = "".join(CASE.format(number=number, test=test) for number, test in enumerate(tests))
    return PROGRAM.replace("BASE", base).replace("CASES", cases)


@pytest.mark.parametrize("base", ["Enum", "str, Enum"])
async def test_only_a_run_that_examines_the_member_fails(company: Company, base: str) -> None:
    company.program = program(base, EXAMINING + PASSING)
    await company.deploy()
    runs = {test: await company.start(case=number) for number, test in enumerate(EXAMINING + PASSING)}
    await company.deploy(NEW_MEMBER)
    outcomes = {}
    async with company.workers(NEW_MEMBER):
        for test, run in runs.items():
            await run.send_event(company.name("go"), True)
            try:
                outcomes[test] = await result_of(run)
            except RunFailed as error:
                outcomes[test] = "failed" if "Verdict.SANCTIONED is newer than the code" in str(error) else error
    assert outcomes == dict.fromkeys(EXAMINING, "failed") | dict.fromkeys(PASSING, "SANCTIONED")
    assert WORLD.subjects("file") == ["SANCTIONED"] * len(PASSING)


@pytest.mark.parametrize("test", ["verdict == Verdict.FRAUD", "is_fraud(verdict)"], ids=["shortcut", "worker"])
async def test_such_a_run_is_rescued_with_the_new_code(company: Company, test: str) -> None:
    company.program = program("Enum", (test,))
    await company.deploy()
    run = await company.start(case=0)
    edits = NEW_MEMBER | {f"if not ({test})": "if not (verdict != Verdict.CLEAN)"}
    await company.deploy(edits)
    async with company.workers(edits):
        await run.send_event(company.name("go"), True)
        with pytest.raises(RunFailed, match="lh runs rescue --migrate"):
            await result_of(run)
        await company.lh("runs", "rescue", run.id, "--migrate")
        assert await result_of(run) == "held"


async def test_a_new_member_of_an_enum_that_stays_with_the_worker_is_refused(company: Company) -> None:
    company.program = "def remember(name):\n    Verdict.seen = name\n" + program("Enum", EXAMINING[:1])
    await company.deploy()
    await company.start(case=0)
    assert 'may be "sanctioned"' in await company.deploy(NEW_MEMBER, exit_code=1)
