"""Runs the cases with the settings of production: TLS and tokens, encrypted data, and several servers."""

import contextlib
import secrets
from collections.abc import Iterator
from dataclasses import replace

from bench.cases.cluster import SERVERS, SHARDS, three_servers
from bench.peers.python import application_on, compare, own_application, tuned_restate
from bench.server import running_server
from bench.setting import Setting
from bench.summary import Summary


def secured(setting: Setting) -> Summary:
    """Compares one server that has TLS and tokens with a plain one."""
    data, log = setting.out / "secured-data", setting.out / "secured.log"
    with (
        _security(setting) as (flags, environment),
        running_server(data, setting.shards, log, setting.lh, flags=flags) as server,
        own_application(setting) as plain,
    ):
        return compare("order", {"own": application_on([server], setting, environment), "plain": plain}, setting)


def encrypted(load: str, setting: Setting) -> Summary:
    """Compares one server that encrypts its data with a plain one."""
    data, log, key = setting.out / "encrypted-data", setting.out / "encrypted.log", setting.out / "encrypted.key"
    key.write_text(secrets.token_hex(32))
    with (
        running_server(data, setting.shards, log, setting.lh, flags=[f"--encryption-key-file={key}"]) as server,
        own_application(setting) as plain,
    ):
        return compare(load, {"own": application_on([server], setting), "plain": plain}, setting)


def cluster(setting: Setting) -> Summary:
    """Compares three such servers, which also use TLS among themselves, with one plain server."""
    setting = replace(setting, shards=SHARDS)
    with (
        _security(setting) as (flags, environment),
        three_servers(setting, flags, environment) as servers,
        own_application(setting) as plain,
    ):
        sides = {"own": application_on(servers, setting, environment), "plain": plain}
        return compare("order", sides, setting) | {"replication_factor": SERVERS}


def replicated(setting: Setting) -> Summary:
    """Compares the order on three servers with three nodes of Restate, and with one server."""
    setting = replace(setting, shards=SHARDS)
    with (
        tuned_restate("order", setting, nodes=SERVERS) as restate,
        three_servers(setting) as servers,
        own_application(setting) as one,
    ):
        sides = {"restate": restate, "own": application_on(servers, setting), "one": one}
        return compare("order", sides, setting, with_single_runs=True) | {"replication_factor": SERVERS}


@contextlib.contextmanager
def _security(setting: Setting) -> Iterator[tuple[list[str], dict[str, str]]]:
    """Starts an identity provider. Yields the flags of a server, and the settings of its clients."""
    from tests.server.security.certificates import Authority  # needs a library that other cases do without
    from tests.server.security.provider import Provider

    authority = Authority(setting.out / "tls-certificates")
    certificate, key = authority.issue("server", "server")
    flags = [f"--tls-cert={certificate}", f"--tls-key={key}"]
    flags += [f"--peer-cert={certificate}", f"--peer-key={key}", f"--peer-ca={authority.certificate}"]
    with Provider() as provider:
        environment = {
            "LHC_API_PROTOCOL": "TLS",
            "LHC_CA_CERT": str(authority.certificate),
            "LHC_OAUTH_CLIENT_ID": "shop",
            "LHC_OAUTH_CLIENT_SECRET": "secret",
            "LHC_OAUTH_ACCESS_TOKEN_URL": f"{provider.url}/token",
        }
        yield [*flags, *provider.flags], environment
