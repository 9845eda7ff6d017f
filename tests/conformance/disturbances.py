"""The table of disturbances: what happens to a row while its first run is open."""

from __future__ import annotations

import time
from collections.abc import Callable
from dataclasses import dataclass
from datetime import timedelta
from enum import Enum

from littlehorse.client import ClientError
from tests.conformance.releases import NEW_FIELD, RENAMED_FIELD, UNEDITED, Edit
from tests.conformance.stage import Stage
from tests.faults import disks
from tests.support.driver import eventually

OUTAGE_TASK_SECONDS = 10
"""The timeout of a task that an outage outlasts. A busy machine needs a few seconds to begin the outage."""
_CLOCK_ERROR = timedelta(hours=2)
_FREE_BYTES = 20 * disks.MIB


class Moment(Enum):
    """Where the first run is when a disturbance strikes."""

    EFFECT = "its first effect has begun"
    TIMER = "its timer is set"
    WAIT = "it waits"


class Server(Enum):
    """The server that a row needs."""

    SHARED = "without authentication"
    SECURED = "with TLS and tokens"
    OWN = "that no other row uses"
    ON_SMALL_DISK = "the same, on a file system of its own"


def _nothing(stage: Stage) -> None:
    """Leaves the stage alone."""


@dataclass(frozen=True)
class Disturbance:
    """What happens before the deployment, at a moment of the first run, and when both runs have ended."""

    before: Callable[[Stage], None] = _nothing
    strike: Callable[[Stage], None] = _nothing
    after: Callable[[Stage], None] = _nothing
    moment: Moment = Moment.WAIT
    server: Server = Server.SHARED
    edit: Edit = UNEDITED
    """What the second release changes."""
    migrates: bool = False


def _deploy_neighbour(stage: Stage) -> None:
    stage.deploy_other("neighbour.py")


def _migrate(stage: Stage) -> None:
    stage.roll_out()
    stage.migrate()


def _replace_worker(stage: Stage) -> None:
    stage.kill_worker()
    stage.start_worker()


def _outlast_task(stage: Stage) -> None:
    """Lets the effect end in time, and waits until its timeout has passed."""
    end = time.monotonic() + OUTAGE_TASK_SECONDS + 1
    stage.finish_effect()
    eventually(lambda: time.monotonic() > end, "the timeout has passed", pause=0.5)


def _kill_server(stage: Stage) -> None:
    stage.site.server.kill()
    _outlast_task(stage)
    stage.restart_server()


def _fill_disk(stage: Stage) -> None:
    def refusal() -> str:
        """Returns why the server refuses a start. With enough space, it misses the workflow."""
        try:
            stage.client.start("no-such-workflow")
        except ClientError as error:
            return str(error)
        raise AssertionError("a workflow that does not exist has started")

    def is_full() -> bool:
        disks.fill(disk, _FREE_BYTES)  # the server may have deleted files meanwhile
        return "is full" in refusal()

    disk = stage.site.server.data_dir.parent
    filler = disks.fill(disk, _FREE_BYTES)
    eventually(is_full, "the server has noticed the full disk", pause=0.1)
    _outlast_task(stage)
    filler.unlink()
    eventually(lambda: "full" not in refusal(), "the server has noticed the free space", pause=0.1)


def _set_clock_wrong(stage: Stage) -> None:
    stage.site.skip(_CLOCK_ERROR)


def _correct_clock(stage: Stage) -> None:
    stage.site.server.kill()
    (stage.site.server.data_dir / "CLOCK_AHEAD_US").unlink()
    stage.restart_server()


def _outlive_children(stage: Stage) -> None:
    stage.site.skip(timedelta(hours=1))


DISTURBANCES = {
    "none": Disturbance(),
    "unchanged deployment": Disturbance(strike=Stage.deploy),
    "renamed field": Disturbance(strike=Stage.roll_out, edit=RENAMED_FIELD),
    "new field": Disturbance(strike=Stage.roll_out, edit=NEW_FIELD),
    "migration": Disturbance(strike=_migrate, edit=RENAMED_FIELD, migrates=True),
    "neighbour": Disturbance(before=_deploy_neighbour),
    "killed worker": Disturbance(strike=_replace_worker),
    "killed server": Disturbance(strike=_kill_server, moment=Moment.EFFECT),
    "full disk": Disturbance(strike=_fill_disk, moment=Moment.EFFECT, server=Server.ON_SMALL_DISK),
    "corrected clock": Disturbance(_set_clock_wrong, _correct_clock, moment=Moment.TIMER, server=Server.OWN),
    "minimal rights": Disturbance(server=Server.SECURED),
    "retention": Disturbance(strike=_outlive_children, after=_outlive_children),
}
