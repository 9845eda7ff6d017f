"""Defines Locust's users: clients that start runs of `program.py` and wait for their end."""

import argparse
import itertools
import uuid

from locust import LoadTestShape, User, constant_throughput, events, task

from littlehorse._connection.admin.run_start_pb2 import RunAndAwaitWfRequest
from littlehorse.model import LHStatus, RunWfRequest, SearchWfRunRequest, VariableValue, WfRun
from loadtest.channel import Channel
from loadtest.profiles import PROFILES

NAME = "locust-run"
RUNS_PER_SECOND = 2.0
"""Runs per second of each user, as long as the server is fast enough."""
RUN_TIMEOUT_MS = 20_000

_user_numbers = itertools.count()


@events.init_command_line_parser.add_listener
def add_options(parser: argparse.ArgumentParser) -> None:
    """Adds options, which `locust --help` shows, too."""
    parser.add_argument("--load", choices=list(PROFILES), default="steady", help="number of users over time")
    parser.add_argument("--peak", type=int, default=50, help="maximum number of users")


class Profile(LoadTestShape):
    """Follows the profile of `--load`."""

    def tick(self) -> tuple[int, float] | None:
        """Returns the number of users and how many may start or stop per second; None ends the load at `--run-time`."""
        options = self.runner.environment.parsed_options
        if options.run_time and self.get_run_time() >= options.run_time:
            return None
        users = PROFILES[options.load](self.get_run_time(), options.peak)
        return users, float(options.peak)


class Person(User):
    """A client that starts runs, waits for their end, and searches sometimes."""

    wait_time = constant_throughput(RUNS_PER_SECOND)

    def on_start(self) -> None:
        """Connects to the next of the listed servers."""
        addresses = self.environment.host.split(",")
        self.channel = Channel(addresses[next(_user_numbers) % len(addresses)], self.environment.events.request.fire)

    @task(20)
    def process(self) -> None:
        """Measures a whole run. The server answers at its end, so no polling adds to the time."""
        request = RunAndAwaitWfRequest(run=_new_run(), wait_ms=RUN_TIMEOUT_MS)
        self.channel.call("RunAndAwaitWf", request, "run of 3 tasks", _failure_of)

    @task(2)
    def start_and_read(self) -> None:
        """Starts a run without waiting, and reads it once."""
        if run := self.channel.call("RunWf", _new_run()):
            self.channel.call("GetWfRun", run.id)

    @task(1)
    def search(self) -> None:
        """Searches for the newest runs."""
        self.channel.call("SearchWfRun", SearchWfRunRequest(wf_spec_name=NAME, limit=20))


def _new_run() -> RunWfRequest:
    return RunWfRequest(wf_spec_name=NAME, variables={"value": VariableValue(str=uuid.uuid4().hex)})


def _failure_of(run: WfRun) -> Exception | None:
    return None if run.status == LHStatus.COMPLETED else RuntimeError(f"{run.id.id} is {LHStatus.Name(run.status)}")
