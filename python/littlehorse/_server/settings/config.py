"""Defines every setting of the server, with its default, unit and reason.

The command line, `--help`, environment variables, settings files and the documentation are derived from this table;
`python -m littlehorse._server.settings.config` prints it as Markdown. To add a setting:

1. add a row to `SETTINGS` and a field of the same name, at the same position, to `ServerConfig`;
2. put what the command above prints into docs/reference/server-settings.md.
"""

from __future__ import annotations

import argparse
import os
import textwrap
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Any

from littlehorse._server.settings import legacy_variables
from littlehorse._server.settings.cluster_settings import CLUSTER_SETTINGS, REPLACE_AFTER_SECONDS
from littlehorse._server.settings.dashboard_settings import DASHBOARD, DASHBOARD_SETTINGS
from littlehorse._server.settings.identity_settings import (
    ALL_ADDRESSES,
    DEFAULT_LISTENERS,
    GROUPS_CLAIMS,
    IDENTITY_SETTINGS,
    USER_CLAIM,
    list_items,
)
from littlehorse._server.settings.setting import (
    CONNECTIONS_MAX,
    SHARDS_MAX,
    THREADS_MAX,
    Setting,
    parse_address,
    parse_address_or_off,
    parse_bytes,
    parse_count,
    parse_log_format,
    parse_seconds,
    parse_switch,
    parse_trace_url,
)
from littlehorse._server.settings.setting_sources import InvalidSetting, Variables, of_environment, of_file


def default_threads(processors: int) -> int:
    """Returns half of the processors, at least one: the log, the stores and Python need the other half."""
    return max(processors // 2, 1)


CONFIG = Setting(
    "config", "FILE", None, Path, "file",
    "A file with further settings, one VARIABLE=VALUE on each line, with the variables of this list. A flag overrides "
    "the environment, and the environment overrides the file.",
)  # fmt: skip

SETTINGS: tuple[Setting, ...] = (
    Setting(
        "data_dir", "DIR", "lh-data", Path, "directory",
        "Directory for all persistent data.", {"LHS_STATE_DIR": str},
    ),
    Setting(
        "listen", "HOST:PORT", "127.0.0.1:2023", parse_address, "address",
        "Address where clients connect. By default only this machine can, because the server does not authenticate "
        "callers. Port 0 = any free port.",
    ),
    Setting(
        "advertise", "HOST:PORT", None, parse_address, "address",
        "Address that the server gives to task workers. Unset = the address it listens on; if that is 0.0.0.0 or "
        "[::], the one that the worker called.",
    ),
    Setting(
        "shards", "N", None, partial(parse_count, SHARDS_MAX), "count",
        "Minimum number of shards that runs are divided into. Raising it adds shards, and runs move to them without "
        "interruption. Use the same value on all servers of a cluster. Unset = the number of threads.",
        {"LHS_CLUSTER_PARTITIONS": str},
    ),
    Setting(
        "split", "on/off", "on", parse_switch, "switch",
        "Add shards automatically: one per thread if --shards is unset, one whenever a shard exceeds 20 GB and, with "
        "--copies, enough to give every server a shard.",
    ),
    Setting(
        "scrub", "on/off", "on", parse_switch, "switch",
        "Read all tables after the start and once a day, to find damage early.",
    ),
    Setting(
        "encryption_key_file", "FILE", None, Path, "file",
        "Encrypt the data and the backups with the first key in this file. Further lines have earlier keys. The server "
        "reads the file again when it changes.",
    ),
    Setting(
        "encryption_key_command", "COMMAND", None, str, "shell command",
        "A command that prints such keys, for example from a key service. The server runs it once a minute.",
    ),
    Setting(
        "threads", "N", None, partial(parse_count, THREADS_MAX), "count",
        "Number of threads that shards and connections are spread over. More threads than shards bring little "
        "benefit. Unset = half of the processors that the process may use, at least 1.",
    ),
    Setting(
        "memory_limit", "SIZE", None, parse_bytes, "bytes",
        "Limit for the memory of the process, at least 256MiB. Written as 512MB, 1G or 1.5GiB; unset = half of the "
        "memory of the machine or container, at most 512MiB plus 512MiB for each of --threads.",
    ),
    Setting(
        "max_connections", "N", "10000", partial(parse_count, CONNECTIONS_MAX), "count",
        "The server refuses connections above this number. Each takes about 30 KB and an open file; the system may "
        "allow fewer.",
    ),
    Setting(
        "time_zone", "ZONE", "UTC", str, "IANA name",
        "Time zone for the cron expressions of new schedules, e.g. Europe/Berlin. Existing schedules keep theirs.",
    ),
    Setting(
        "drain_seconds", "SECONDS", "5", parse_seconds, "seconds",
        "How long calls in progress, and the running tasks of a single server, get to finish after SIGTERM. Shutdown "
        "takes a moment longer, and Docker kills the process after 10 seconds.",
    ),
    DASHBOARD,
    Setting(
        "health", "HOST:PORT", None, parse_address_or_off, "address",
        "Address for probes and Prometheus, or off. It requires no login. Unset = port 1822 of the host in "
        "--listen; any free port if --listen has port 0. If other machines can reach that host, it then answers only "
        "probes, unless the network is trusted.",
        {"LHS_HEALTH_SERVICE_PORT": legacy_variables.address_of_port},
    ),
    Setting(
        "cluster_id", "NAME", "cluster1", str, "name",
        "The label lh_cluster_id of every metric, so that one Prometheus can tell several servers apart.",
    ),
    Setting(
        "log_file", "FILE", None, Path, "file",
        "File for the log, instead of standard error. The server reopens it on SIGHUP, for logrotate.",
    ),
    Setting(
        "log_format", "FORMAT", "text", parse_log_format, "text or json",
        "Format of each line of the log: text or a JSON object."
    ),
    Setting(
        "audit_log", "FILE", None, Path, "file",
        "File for the audit log: who changed definitions, identities and runs by hand, and which calls the server "
        "refused, as lines of JSON. The server reopens it on SIGHUP.",
    ),
    Setting(
        "trace_url", "TEMPLATE", None, parse_trace_url, "URL",
        "Address of the page that shows a trace, with {trace_id} in place of its id. The dashboard links to it. The "
        "standard OpenTelemetry variables enable tracing.",
    ),
    Setting(
        "movable_clock", "on/off", "off", parse_switch, "switch; the flag alone means on",
        "For tests: anyone who can reach the server may move its clock ahead. A data directory whose clock was moved "
        "opens only with this flag.",
    ),
    CONFIG,
    *DASHBOARD_SETTINGS,
    *IDENTITY_SETTINGS,
    *CLUSTER_SETTINGS,
)  # fmt: skip


@dataclass(frozen=True, slots=True)
class ServerConfig:
    """The settings of one server process; see `SETTINGS` for each. None = unset."""

    data_dir: Path
    listen: str
    advertise: str | None
    shards: int | None
    split: bool
    scrub: bool
    encryption_key_file: Path | None
    encryption_key_command: str | None
    threads: int | None
    memory_limit: int | None
    max_connections: int
    time_zone: str
    drain_seconds: float
    dashboard: str | None
    health: str | None
    cluster_id: str
    log_file: Path | None
    log_format: str
    audit_log: Path | None
    trace_url: str | None
    movable_clock: bool
    config: Path | None
    dashboard_url: str | None = None
    dashboard_tls_cert: Path | None = None
    dashboard_tls_key: Path | None = None
    dashboard_client_id: str | None = None
    dashboard_client_secret: str | None = None
    dashboard_scopes: str | None = None
    inbound_webhooks: Path | None = None
    tls_cert: Path | None = None
    tls_key: Path | None = None
    client_ca: Path | None = None
    oauth_issuer: str | None = None
    oauth_user_claim: str = USER_CLAIM
    oauth_groups_claims: str = GROUPS_CLAIMS
    oauth_introspect_url: str | None = None
    oauth_client_id: str | None = None
    oauth_client_secret: str | None = None
    oauth_audience: str | None = None
    admin: str | None = None
    trusted_network: bool = False
    listeners: str | None = None
    listeners_protocol_map: str | None = None
    listeners_authentication_map: str | None = None
    advertised_listeners: str | None = None
    join: str | None = None
    servers: str | None = None
    zone: str = ""
    copies: int | None = None
    replace_after: int = REPLACE_AFTER_SECONDS
    peer_listen: str | None = None
    peer_advertise: str | None = None
    peer_cert: Path | None = None
    peer_key: Path | None = None
    peer_ca: Path | None = None
    peer_plain_text: bool = False
    listener_files: Mapping[str, str] = field(default_factory=dict)
    """The variables `LHS_LISTENER_<NAME>_CERT` and `_KEY`."""

    @property
    def checks_tokens(self) -> bool:
        """Whether the server has a way to identify bearer tokens."""
        return bool(self.oauth_issuer or self.oauth_introspect_url)


@dataclass(frozen=True, slots=True)
class ResolvedConfig:
    """Settings, with a summary and warnings for the log."""

    config: ServerConfig
    summary: str
    """Every setting that differs from the default, with its value and source."""
    warnings: list[str]
    """Names of variables that have no effect."""


# Marks flags that are not on the command line.
_UNSET = object()


class _Parser(argparse.ArgumentParser):
    def error(self, message: str) -> Any:
        raise InvalidSetting(f"{message} (see: {self.prog} --help)")


def _argument_type(setting: Setting) -> Callable[[str], Any]:
    def parse(text: str) -> Any:
        try:
            return setting.parse(text)
        except ValueError as error:
            raise argparse.ArgumentTypeError(str(error)) from error

    return parse


def parser(program: str) -> argparse.ArgumentParser:
    """Creates the command-line parser from `SETTINGS`."""
    arguments = _Parser(
        prog=program,
        description="Start a server. It prints `ready HOST:PORT` once it accepts calls.",
        epilog=f"example: {program} --data-dir lh-data",
    )
    for setting in SETTINGS:
        default = "" if setting.default is None else f" Default: {setting.default}."
        alone: dict[str, Any] = {"nargs": "?", "const": True} if setting.parse is parse_switch else {}
        arguments.add_argument(
            setting.flag,
            **alone,
            metavar=setting.value,
            type=_argument_type(setting),
            default=_default(setting),
            help=f"{setting.reason}{default} Variable: {' or '.join(_variables(setting))}.".replace("%", "%%"),
        )
    return arguments


def from_arguments(arguments: Sequence[str], program: str) -> ServerConfig:
    """Reads a command line and the environment. Raises InvalidSetting; exits only for `--help`."""
    return resolve_settings(arguments, program, os.environ).config


def resolve_settings(arguments: Sequence[str], program: str, environment: Mapping[str, str]) -> ResolvedConfig:
    """Determines the value of every setting. Raises InvalidSetting; exits only for `--help`."""
    flags = argparse.Namespace(**{setting.name: _UNSET for setting in SETTINGS})
    given = vars(parser(program).parse_args(arguments, flags))
    sources = [of_environment(SETTINGS, environment)]
    warnings = sources[0].unknown
    path = _resolve_setting(CONFIG, given, sources)[0]
    if path is not None:
        sources.append(of_file([setting for setting in SETTINGS if setting is not CONFIG], path))
    values, summary = {}, []
    for setting in SETTINGS:
        values[setting.name], source = _resolve_setting(setting, given, sources)
        if source is not None:
            text = "******" if _is_secret(setting) else values[setting.name]
            summary.append(f"{setting.name}={text} ({source})")
    if ignored := [name for source in sources for name in source.ignored_variables]:
        warnings.append(f"settings without effect on this server: {', '.join(ignored)}")
    files = {name: path for source in reversed(sources) for name, path in source.listener_files.items()}
    config = ServerConfig(**values, listener_files=files)
    priorities = {setting.name: _source_priority(setting, given, sources) for setting in SETTINGS}
    # A lower number wins. The bound `len(sources)` keeps the default of `listen` from winning over anything.
    config = _with_one_listen_setting(
        config, listen_has_priority=priorities["listen"] <= min(priorities["listeners"], len(sources))
    )
    return ResolvedConfig(config, ", ".join(summary) or "all defaults", warnings)


def _with_one_listen_setting(config: ServerConfig, *, listen_has_priority: bool) -> ServerConfig:
    """Returns the same settings with either `listen` or `listeners`; `listen` then has the first address.

    Settings that protect a listener are never ignored, whatever other sources say (08/L-5).
    """
    maps = (config.listeners_protocol_map, config.listeners_authentication_map)
    values = {item.rpartition(":")[2].strip().upper() for text in maps for item in list_items(text)}
    if not values - {"PLAIN", "NONE"} and (listen_has_priority or not config.listeners):
        return replace(config, listeners=None)
    listeners = config.listeners or DEFAULT_LISTENERS
    first = listeners.partition(",")[0].rpartition(":")[2].strip()
    return replace(config, listeners=listeners, listen=f"{ALL_ADDRESSES}:{first}")


def _resolve_setting(
    setting: Setting, given: Mapping[str, Any], sources: Sequence[Variables]
) -> tuple[Any, str | None]:
    """Returns the value of a setting and its source; the source of a default is None."""
    if given[setting.name] is not _UNSET:
        return given[setting.name], setting.flag
    return next(filter(None, (source.find(setting) for source in sources)), (_default(setting), None))


def _source_priority(setting: Setting, given: Mapping[str, Any], sources: Sequence[Variables]) -> int:
    """Returns the number of sources that take precedence over that of the setting; defaults have the highest number."""
    if given[setting.name] is not _UNSET:
        return 0
    return next((priority for priority, source in enumerate(sources, 1) if source.find(setting)), len(sources) + 1)


def _is_secret(setting: Setting) -> bool:
    return any(word in setting.name for word in ("secret", "password", "command"))


def _default(setting: Setting) -> Any:
    return None if setting.default is None else setting.parse(setting.default)


def _variables(setting: Setting) -> list[str]:
    """Returns the setting's own variable, then its equivalents in existing LittleHorse deployments."""
    return [setting.variable, *setting.existing]


def markdown() -> str:
    """Returns the settings as a Markdown list."""
    items = []
    for setting in SETTINGS:
        default = "" if setting.default in (None, "") else f"; default `{setting.default}`"
        variables = ", ".join(f"`{name}`" for name in _variables(setting))
        item = f"* **`{setting.flag}`** {setting.value} ({setting.unit}{default}), or {variables}. {setting.reason}"
        items.append(textwrap.fill(item, 120, subsequent_indent="  ", break_on_hyphens=False))
    return "\n".join(items)


if __name__ == "__main__":
    print(markdown())
