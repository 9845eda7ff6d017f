"""Saves the definitions of an application, and a run that has the first of its two signatures."""

from pathlib import Path

from littlehorse.client import Client, UserTask
from littlehorse.durable import deploy
from tests.released.noted.scenes import serving
from tests.released.owned import program
from tests.released.saving import saved_server
from tests.support.driver import eventually

ENDS = ("stopped", "crashed")


def archive_of(commit: str, end: str) -> Path:
    """Returns the path of a saved directory."""
    return Path(__file__).with_name(f"{end}-{commit}.tar.xz")


def form_of(client: Client, group: str) -> UserTask:
    """Waits for the only form of a group."""
    (form,) = eventually(lambda: list(client.user_tasks(group=group)) or None, f"the form of {group}")
    return form


def save(commit: str) -> None:
    """Writes an archive for each way in which a server ends."""
    for end in ENDS:
        with saved_server(archive_of(commit, end)) as server:
            deploy(program.payout)
            with Client() as client, serving(program.payout.task_functions()):
                client.workflow(program.payout, key="payout")("requester")
                form_of(client, "finance").complete("controller", program.SignOff(True))
                form_of(client, "legal")
            if end == "stopped":
                assert server.terminate() == 0, server.log()
