"""Declares what an interface can be asked to do. A subclass supports the operations whose methods it overrides.

The released client imports this file too, so it uses only the SDK's public names.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path

from littlehorse.config import LHConfig
from tests.conformance.releases import Release
from tests.conformance.samples import Fields, Sample

YEARLY = "0 0 1 1 *"
EVENT = "amended"
REQUEST = "amend"
USER = "ada"
WAIT_SECONDS = 60.0


class Refused(Exception):
    """The product has refused an operation, with this message."""


@dataclass(frozen=True)
class Access:
    """How one caller reaches one tenant. The provider of the tests gives each principal its name as its token."""

    address: str
    tenant: str = ""
    certificate: Path | None = None
    token_url: str = ""
    principal: str = ""

    def settings(self) -> dict[str, str]:
        """Returns the variables of a client."""
        host, _, port = self.address.rpartition(":")
        settings = {"LHC_API_HOST": host, "LHC_API_PORT": port, "LHC_TENANT_ID": self.tenant}
        if self.certificate is None:
            return settings
        return settings | {
            "LHC_API_PROTOCOL": "TLS",
            "LHC_CA_CERT": str(self.certificate),
            "LHC_OAUTH_CLIENT_ID": self.principal,
            "LHC_OAUTH_CLIENT_SECRET": "secret",
            "LHC_OAUTH_ACCESS_TOKEN_URL": self.token_url,
        }

    def config(self) -> LHConfig:
        """Returns the configuration of a client."""
        config = LHConfig()
        config.load(self.settings())
        return config


@dataclass(frozen=True)
class Target:
    """What a start names: a workflow or the task of a job, the parameter for the claim, and all other inputs."""

    name: str = "main"
    is_job: bool = False
    parameter: str = "claim"
    constants: Mapping[str, str] = field(default_factory=dict)

    @property
    def workflow(self) -> str:
        """The workflow of its runs."""
        return f"task-{self.name}" if self.is_job else self.name

    def inputs(self, claim: object) -> dict[str, object]:
        """Returns all inputs."""
        return {**self.constants, self.parameter: claim}


@dataclass(frozen=True)
class Address:
    """A run, with its key if it has one."""

    id: str
    key: str | None = None


class Interface:
    """A way to operate on the runs of `target`. Each method raises Refused if the product refuses."""

    checks_mistakes = False
    """Whether people write JSON for it, so that it has to refuse their mistakes."""
    sends_keys = True
    """Whether its starts carry the key, and not only the id that it derives from the key."""

    def __init__(self, access: Access, target: Target, folder: Path, stack: ExitStack) -> None:
        self.access = access
        self.target = target
        self.folder = folder
        self.stack = stack

    @classmethod
    def supports(cls, method: str) -> bool:
        """Returns whether this interface has an operation."""
        return getattr(cls, method) is not getattr(Interface, method)

    def start(self, key: str, claim: Sample) -> Address:
        """Starts a run."""
        raise NotImplementedError

    def schedule(self, key: str, claim: Sample) -> Address:
        """Creates a schedule, lets it start one run at once, and deletes it."""
        raise NotImplementedError

    def send_event(self, run: Address, claim: Sample) -> None:
        """Sends EVENT to a run."""
        raise NotImplementedError

    def send_early_event(self, run: Address, claim: Sample) -> None:
        """Sends EVENT to a run that does not exist yet."""
        raise NotImplementedError

    def send_keyed_event(self, key: str, claim: Sample) -> None:
        """Sends EVENT to a correlation key."""
        raise NotImplementedError

    def request(self, run: Address, claim: Sample) -> None:
        """Sends REQUEST to a run."""
        raise NotImplementedError

    def answer(self, user_task: str, claim: Sample | None) -> None:
        """Completes a form with a claim, or else approves it."""
        raise NotImplementedError

    def correct(self, run: Address, claim: Sample) -> None:
        """Sets the variable `claim`."""
        raise NotImplementedError

    def supply(self, run: Address, claim: Sample) -> None:
        """Rescues a run with the result of its failed task."""
        raise NotImplementedError

    def read(self, run: Address, release: Release) -> Fields:
        """Returns the result of a completed run. It names the run by its key if there is one."""
        raise NotImplementedError

    def search(self, path: str, value: object) -> set[str]:
        """Returns the ids of the runs with this value."""
        raise NotImplementedError


def answers_in_json(claim: Sample | None) -> dict[str, object]:
    """Returns the answers for `Interface.answer`."""
    return {"approved": True} if claim is None else claim.json(has_aliases=False)
