"""A file stays as long as anything has it, however it has got there, and no longer (03/E-9403, E-9404)."""

import random
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from datetime import timedelta
from typing import Any

import pytest

from littlehorse._cli.main import main
from littlehorse.agents import DurableLoop, Loop
from littlehorse.client import Client, InvalidRequest, Run, RunFailed
from littlehorse.durable import CONTEXT, File, ask, ask_signed, emit, on_request, receive, send_event, task, workflow
from littlehorse.exceptions import LHTaskException
from littlehorse.worker import WorkerContext
from tests.conformance.files.support import connected, content, is_stored, working
from tests.conformance.sites import Site, open_site
from tests.durable.signed_forms.forms import open_form
from tests.faults.disks import contains
from tests.support.driver import DEADLINE_SECONDS, eventually

LEASES = timedelta(days=2)
"""Longer than any lease, and shorter than the retention of runs."""
SIZE = 300_000


@dataclass
class Scan:
    file: File


@task
def produce(seed: str) -> File:
    return File.upload(content(seed, SIZE), "made.bin")


@task
def refuse(seed: str) -> None:
    raise LHTaskException("refused", "see the protocol", File.upload(content(seed, SIZE), "protocol.bin"))


@workflow
async def keeping(file: File | None = None) -> File | None:
    await receive("end", str)
    return file


@workflow
async def receiving(number: str | None = None) -> File:
    return await (receive("sent", File) if number is None else receive("keyed", File, key=number))


@workflow
async def producing(seed: str) -> File:
    return await produce(seed)


@workflow
async def refusing(seed: str) -> None:
    await refuse(seed)


@workflow
async def delegating(seed: str, fails: bool) -> Any:
    return await (refusing(seed) if fails else producing(seed))


@workflow
async def distributing(files: list[File]) -> list[str]:
    return [await keeping.start(file) for file in files]


@workflow
async def asking() -> File:
    return (await ask(Scan, group="clerks")).file


@workflow(retention=timedelta(days=20))
async def signing(contract: File) -> None:
    await ask_signed(Scan, group="clerks", shows="contract")


@workflow
async def renewing(files: list[File]) -> None:
    if len(files) > 1:
        await emit("published", files[1])
        renewing.continue_as_new(files[2:])
    await receive("end", str)


@workflow
async def relay(name: str) -> None:
    """Sends the files that it gets to other relays, by the key or the id of their runs."""
    while True:
        file, target, is_by_key = await receive("forward", tuple[File, str, bool], key=name)
        if is_by_key:
            await send_event("forward", (file, "", False), key=target)
        elif target:
            await send_event("stored", file, run_id=target)
        await emit("forwarded", file.name)


@workflow
async def storing() -> None:
    await receive("stored", File)


@workflow
async def about(person: str, file: File) -> None:
    pass


@workflow
async def exchanging() -> None:
    @on_request("exchange")
    async def exchange(file: File) -> list[File]:
        return [file, await produce("exchanged")]

    await receive("end", str)


MADE: list[File] = []
"""Files that are in no result. The workers of these tests run in the same process."""


@task
def stage(context: WorkerContext = CONTEXT) -> None:
    MADE.append(context.checkpoint(lambda _: File.upload(content("staged", SIZE), "staged.bin"), key="upload"))


@dataclass
class Desk:
    files: list[File]


async def drafting(loop: Loop[Desk], prompt: str) -> str:
    def draft() -> File | None:
        MADE.append(file := File.upload(content(prompt, SIZE), "draft.bin"))
        return file if prompt == "return it" else loop.deps.files.append(file)

    await loop.tool("draft", {}, draft)
    await loop.approve("send", {})
    return "sent"


drafter = DurableLoop(drafting, name="drafter", approvers="office", deps_type=Desk)


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    with open_site(tmp_path_factory.mktemp("data")) as site:
        yield site


@pytest.fixture(scope="module")
def client(site: Site) -> Iterator[Client]:
    workflows = keeping, receiving, delegating, distributing, asking, signing, renewing, relay, storing, about
    with connected(site.server.address) as client, working(*workflows, exchanging, stage, drafter):
        yield client


def uploaded(client: Client, seed: object) -> File:
    return client.upload(content(seed, SIZE), f"{seed}.bin")


def result_of(run: Run[Any]) -> Any:
    return run.result(timeout=DEADLINE_SECONDS)


Holder = tuple[File, Callable[[], object]]
"""A file, and what deletes the only thing that has it."""


def as_input(client: Client) -> Holder:
    run = client.start(keeping, file := uploaded(client, "input"))
    return file, lambda: run.delete(force=True)


def as_event(client: Client) -> Holder:
    run = client.start(receiving)
    run.send_event("sent", uploaded(client, "event"))
    return result_of(run), run.delete


def as_early_event(client: Client) -> Holder:
    client.run("early").send_event("sent", uploaded(client, "early"), if_missing="keep")
    run = client.workflow(receiving, key="early")()
    return result_of(run), run.delete


def as_unread_early_event(client: Client) -> Holder:
    client.run("unread").send_event("sent", file := uploaded(client, "unread"), if_missing="keep")
    run = client.workflow(keeping, key="unread")()
    return file, lambda: run.delete(force=True)


def as_event_with_key(client: Client) -> Holder:
    client.send_event("keyed", "k1", uploaded(client, "keyed"))
    run = client.start(receiving, "k1")
    return result_of(run), run.delete


def as_result_of_task(client: Client) -> Holder:
    run = client.start(producing, "task")
    return result_of(run), run.delete


def as_result_of_deleted_child(client: Client) -> Holder:
    run = client.start(delegating, "child", False)
    file = result_of(run)
    [child] = (it for it in client.runs(producing) if it.id.startswith(run.id))
    child.delete()
    return file, run.delete


def as_failure_of_deleted_child(client: Client) -> Holder:
    run = client.start(delegating, "failure", True)
    with pytest.raises(RunFailed) as failure:
        result_of(run)
    [child] = client.runs(refusing)
    child.delete(force=True)
    return File(**failure.value.content), lambda: run.delete(force=True)


def as_answer(client: Client) -> Holder:
    run = client.start(asking)
    open_form(run, "clerks").complete("ann", Scan(uploaded(client, "answer")))
    return result_of(run), run.delete


def as_draft(client: Client) -> Holder:
    run = client.start(asking)
    open_form(run, "clerks").save("ann", Scan(file := uploaded(client, "draft")))
    return file, lambda: run.delete(force=True)


def as_correction(client: Client) -> Holder:
    run = client.start(keeping)
    eventually(lambda: run.waits_for("end"), "it waits")
    run.set_variable("file", file := uploaded(client, "correction"))
    return file, lambda: run.delete(force=True)


def as_history_of_rerun(client: Client) -> Holder:
    origin = client.start(keeping, file := uploaded(client, "rerun"))
    origin.send_event("end", "now")
    result_of(origin)
    run = origin.rerun("end")
    origin.delete()
    return file, lambda: run.delete(force=True)


def as_input_of_schedule(client: Client) -> Holder:
    file = uploaded(client, "schedule")
    return file, client.schedule(keeping, every=timedelta(days=300), key="rare", inputs={"file": file}).delete


def as_request(client: Client) -> Holder:
    run = client.start(exchanging)
    run.request("exchange", file := uploaded(client, "request"))
    return file, lambda: run.delete(force=True)


def as_reply(client: Client) -> Holder:
    run = client.start(exchanging)
    return run.request("exchange", File("a.txt", b"a"), reply=list[File])[1], lambda: run.delete(force=True)


def as_checkpoint_of_job(client: Client) -> Holder:
    result_of(job := client.run_task(stage))
    return MADE.pop(), job.delete


def made_by_agent(client: Client, prompt: str) -> Holder:
    run = client.start(drafter, prompt, deps=Desk([]))
    open_form(run, "office")
    return MADE.pop(), lambda: run.delete(force=True)


def as_result_of_tool(client: Client) -> Holder:
    return made_by_agent(client, "return it")


def as_change_by_tool(client: Client) -> Holder:
    return made_by_agent(client, "leave it on the desk")


WAYS = [way for name, way in list(globals().items()) if name.startswith("as_")]


@pytest.mark.parametrize("way", WAYS, ids=lambda way: way.__name__)
def test_a_file_goes_with_its_only_holder(site: Site, client: Client, way: Callable[[Client], Holder]) -> None:
    file, delete = way(client)
    site.skip(LEASES)
    assert len(file.content) == SIZE
    delete()
    assert not is_stored(file)


def test_an_unused_upload_goes_after_a_day_and_is_then_refused(site: Site, client: Client) -> None:
    file = uploaded(client, "unused")
    site.skip(timedelta(hours=23))
    assert is_stored(file)
    site.skip(timedelta(hours=2))
    assert not is_stored(file)
    with pytest.raises(InvalidRequest, match="does not have this file"):
        client.start(keeping, file)
    with pytest.raises(InvalidRequest, match="does not have this file"):
        open_form(asked := client.start(asking), "clerks").complete("ann", Scan(file))
    asked.delete(force=True)


def test_each_child_holds_only_its_own_file(site: Site, client: Client) -> None:
    files = [uploaded(client, f"share-{number}") for number in range(3)]
    parent = client.start(distributing, files)
    children = [client.run(id) for id in result_of(parent)]
    site.skip(LEASES)
    parent.delete()
    children[1].delete(force=True)
    assert [is_stored(file) for file in files] == [True, False, True]


def test_a_new_generation_keeps_its_inputs_and_the_emitted_files(site: Site, client: Client) -> None:
    files = [uploaded(client, f"generation-{number}") for number in range(5)]
    run = client.start(renewing, files)
    eventually(lambda: run.waits_for("end"), "it waits")
    site.skip(LEASES)
    assert [is_stored(file) for file in files] == [False, True, False, True, True]
    run.delete(force=True)
    assert not any(map(is_stored, files))


def test_a_signature_keeps_its_answer_beyond_its_run(site: Site, client: Client) -> None:
    """06/E-6520. Of the files that were shown, it keeps only the digests."""
    files = uploaded(client, "contract"), uploaded(client, "signed")
    run = client.start(signing, files[0])
    open_form(run, "clerks").complete("ann", Scan(files[1]))
    result_of(run)
    run.delete()
    site.skip(timedelta(days=19))
    assert [is_stored(file) for file in files] == [False, True]
    site.skip(LEASES)
    assert not any(map(is_stored, files))


def test_an_erasure_does_not_wait_for_the_lease(site: Site, client: Client) -> None:
    """07/T-10."""
    marker = content("marker", 16).hex()
    file = client.upload(content("erased", SIZE) + marker.encode(), "passport.pdf")
    unrelated = uploaded(client, "not yet used")
    result_of(client.start(about, "ann-17", file))
    assert contains(site.server.data_dir, [marker])
    assert main(["erase", "--where", "person=ann-17"]) == 0
    assert (is_stored(file), is_stored(unrelated)) == (False, True)
    site.skip(timedelta(days=1))
    eventually(lambda: not contains(site.server.data_dir, [marker]), "the marker leaves the files", pause=0.5)


@pytest.mark.parametrize("seed", range(3))
def test_files_follow_a_model_as_runs_pass_them_on(site: Site, client: Client, seed: int) -> None:
    """The oracle is a set of files for each run. Its ids spread the runs, keys and blobs over both shards."""
    choices = random.Random(seed)
    runs: dict[str, Run[None]] = {}
    holdings: dict[str, list[File]] = {}
    files: list[File] = []
    for step in range(25):
        while len(runs) < 3:
            name = f"relay-{seed}-{step}-{len(runs)}"
            runs[name], holdings[name] = client.workflow(relay, key=name)(name), []
        source, target = choices.sample(sorted(runs), 2)
        if choices.random() < 0.25:
            runs.pop(source).delete(force=True)
            del holdings[source]
        else:
            held = [file for own in holdings.values() for file in own]
            if is_new := not held or choices.random() < 0.4:
                files.append(client.upload(content((seed, step), 10), f"{step}.bin"))
            forward(client, runs, (source, target), file := files[-1] if is_new else choices.choice(held), choices)
            holdings[source].append(file)
            holdings[target].append(file)
        site.skip(timedelta(minutes=6))
        held = [file for own in holdings.values() for file in own]
        assert [is_stored(file) for file in files] == [file in held for file in files], f"after step {step}"


def forward(
    client: Client, runs: dict[str, Run[None]], way: tuple[str, str], file: File, choices: random.Random
) -> None:
    (source, target), is_by_key = way, choices.random() < 0.5
    involved = [source, target] if is_by_key else [source]
    before = [len(list(runs[name].events())) for name in involved]
    client.send_event("forward", source, (file, target, is_by_key))
    for name, count in zip(involved, before, strict=True):
        eventually(lambda: len(list(runs[name].events())) > count, "it has the file")  # noqa: B023
